"""A router that is reloaded hands its clients to its successor: none of them notices, and nothing is counted twice or not
at all.
"""

import json
import os
import re
import signal
import ssl
import threading

import httpx2
import pytest

from tests.e2e.cluster import Cluster, NotYet, is_alive, wait_for
from tests.e2e.members import make_certificate

CLIENTS, RELOADS = 12, 4


class Reloaded:
    """The router of a cluster, whichever process it is."""

    def __init__(self, cluster):
        self.cluster, self.pid = cluster, cluster.child("r1")

    def said(self, event):
        return re.findall(rf"event={event} (.*)", (self.cluster.folder / "logs/r1.log").read_text())

    def reload(self):
        """Returns when the successor serves, with its predecessor's pid."""
        before, old = len(self.said("succeeded")), self.pid
        os.kill(old, signal.SIGUSR2)
        wait_for("a successor", lambda: len(self.said("succeeded")) > before)
        self.pid = int(self.said("succeeded")[-1].removeprefix("pid="))
        return old


@pytest.fixture(params=["http", pytest.param("https", marks=pytest.mark.long)])
def cluster(request, tmp_path, slow_model, monkeypatch):
    options = []
    if request.param == "https":
        certificate, key = make_certificate(tmp_path, "own")
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
        options = ["--tls-cert", certificate, "--tls-key", key]
    cluster = Cluster(tmp_path / "state", slow_model, "--nodes", 2, "--coordinators", 1, *options).up()
    assert cluster.url.startswith(f"{request.param}://")
    yield cluster
    cluster.down()


def test_no_client_notices_a_reload(cluster):
    """Streams of known text through the official client, all the while: half of them over HTTP/2."""
    from openai import OpenAI
    cluster.ready(2)
    prompts = [f"Story {number}: once upon a time" for number in range(5)]
    usages, wrong, enough = [], [], threading.Event()
    clients = [OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0,
                      http_client=httpx2.Client(http1=number % 2 == 0, http2=number % 2 == 1, timeout=120,
                                                verify=ssl.create_default_context()))
               for number in range(CLIENTS)]

    def ask(number):
        answer = clients[number].completions.create(
            model=cluster.model_name, prompt=prompts[number % 5], max_tokens=60, temperature=0, stream=True,
            stream_options={"include_usage": True}, extra_body={"ignore_eos": True})
        chunks = list(answer)
        usages.append(chunks[-1].usage)
        return "".join(chunk.choices[0].text for chunk in chunks if chunk.choices)

    known = [ask(number) for number in range(5)]
    counts = [0] * CLIENTS

    def go_on(number):
        while not enough.is_set() and not wrong:
            try:
                said = ask(number)
                if said != known[number % 5]:
                    wrong.append((said, known[number % 5]))
            except Exception as problem:  # whatever it is, it is a request that failed
                wrong.append(problem)
            counts[number] += 1

    threads = [threading.Thread(target=go_on, args=(number,)) for number in range(CLIENTS)]
    router, old = Reloaded(cluster), []
    for thread in threads:
        thread.start()
    try:
        for _ in range(RELOADS):
            then = list(counts)
            old.append(router.reload())
            wait_for("an answer for each", lambda then=then: wrong or all(a > b for a, b in zip(counts, then)), 120)
    finally:
        enough.set()
        for thread in threads:
            thread.join()
    assert not wrong, wrong[0]
    for pid in old:
        wait_for(f"the end of {pid}", lambda pid=pid: not is_alive(pid))
    wait_for("the supervisor to know the successor", lambda: cluster.child("r1") == router.pid)
    told = {"requests": len(usages), "input_tokens": sum(usage.prompt_tokens for usage in usages),
            "output_tokens": sum(usage.completion_tokens for usage in usages)}
    seen = []

    def is_all_there():
        seen.append(cost(cluster))
        return seen[-1] == told

    try:
        wait_for("the cost of every answer", is_all_there)
    except NotYet as missing:
        raise NotYet(f"{missing}: {told}, not {seen[-1]}") from None


def cost(cluster):
    told = json.loads(cluster.shoal("cost", "-o", "json", "--since", "1d").stdout)["total"]
    return {name: told[name] for name in ("requests", "input_tokens", "output_tokens")}
