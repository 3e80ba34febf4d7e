"""media.py [video] [crowd]: what passed chats with large media cost the router and the proxy, before a scripted vLLM.

video  CPU time for a chat with 8 MiB, and the growth of the peak memory for one with 20 MiB
crowd  200 chats with 2 MiB each arrive at once, while another tenant sends small chats
"""

import base64
import collections
import http.client
import json
import os
import re
import sys
import tempfile
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))
from tests.bench.other_engines import processor_s
from tests.e2e.passing_cluster import Passing

MIB, ROUNDS = 1 << 20, 20


def body_of(mib):
    video = {"type": "video_url", "video_url": {"url": "data:video/mp4;base64," + base64.b64encode(os.urandom(mib * MIB * 3 // 4)).decode()}}
    parts = [{"type": "text", "text": "What is it?"}, *[video][:mib]]
    return json.dumps({"model": "new", "max_tokens": 2, "messages": [{"role": "user", "content": parts}]}).encode()


def post(cluster, body, key=None):
    """Its status and its seconds."""
    began, connection = time.monotonic(), http.client.HTTPConnection(urllib.parse.urlsplit(cluster.url).netloc, timeout=300)
    connection.request("POST", "/v1/chat/completions", body, {"Authorization": f"Bearer {key or cluster.api_key}", "Content-Type": "application/json"})
    response = connection.getresponse()
    said = response.read()
    connection.close()
    if response.status != 200:
        print(said[:300], file=sys.stderr)
    return response.status, time.monotonic() - began


def memory(pid, name):
    return int(re.search(rf"{name}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024


def video(cluster):
    pids, body = (cluster.child("r1"), cluster.engine("n1")), body_of(8)
    before = [memory(pid, "VmRSS") for pid in pids]
    assert post(cluster, body_of(20))[0] == 200
    print("20 MiB: the router grew by {:.1f} times that, and the proxy by {:.1f}".format(
        *((memory(pid, "VmHWM") - then) / (20 * MIB) for pid, then in zip(pids, before, strict=True))))
    before = [processor_s(pid) for pid in pids]
    assert {post(cluster, body)[0] for _ in range(ROUNDS)} == {200}
    print("8 MiB: {:.0f} ms in the router, and {:.0f} ms in the proxy".format(
        *(1000 * (processor_s(pid) - then) / ROUNDS for pid, then in zip(pids, before, strict=True))), flush=True)


def crowd(cluster):
    cluster.shoal("tenant add", "other")
    key, small, large, waits = cluster.shoal("key create", "--tenant", "other").stdout.strip(), body_of(0), body_of(2), []
    with ThreadPoolExecutor(200) as pool:
        chats = [pool.submit(post, cluster, large) for _ in range(200)]
        while not all(chat.done() for chat in chats):
            waits.append(post(cluster, small, key))
    print(f"crowd: statuses {dict(collections.Counter(chat.result()[0] for chat in chats))} within {max(chat.result()[1] for chat in chats):.1f} s; "
          f"the other tenant got {set(dict(waits))} within {max(seconds for _, seconds in waits):.2f} s")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        (passing := Passing(Path(folder))).options.insert(0, "--nodes=1")
        passing.up()
        try:
            for name in sys.argv[1:] or ("video", "crowd"):
                {"video": video, "crowd": crowd}[name](passing)
        finally:
            passing.down()
