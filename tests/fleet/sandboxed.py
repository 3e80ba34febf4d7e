"""For tests that run in tests/fleet/sandbox, whose end stops whatever they have started."""

import concurrent.futures
import contextlib
import json
import os
import shutil
import subprocess
import sys
import threading

from tests.e2e.cluster import ROOT
from tests.e2e.lab import need_lab
from tests.e2e.tools import fetched_tool
from tests.fleet.kubernetes import request

ADDRESS = "10.77.0.1"


def ran_in_sandbox(test, folder, usr, *tools):
    """Outside the sandbox: fetches the tools, runs the calling test again inside, and returns True."""
    if "SHOAL_TEST_SANDBOX" in os.environ:
        return False
    need_lab()
    for tool in tools:
        fetched_tool(tool)
    done = subprocess.run([ROOT / "tests/fleet/sandbox", folder / "host", fetched_tool(usr), sys.executable, "-m", "pytest", "-qs",
                           "--tb=short", "--basetemp", folder / "t", test.node.nodeid], cwd=ROOT, check=False)
    shutil.rmtree(folder / "host/var/lib")
    assert done.returncode == 0, f"the logs are in {folder}"
    return True


def sh(script, text="", **how):
    done = subprocess.run(["sh", "-ec", script], input=text, capture_output=True, text=True, check=False, **how)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout


def start(name, command):
    sh(f"({command}) </dev/null >/var/log/{name}.log 2>&1 &")


def complete(url, key, model):
    body = {"model": model, "prompt": "A shoal", "max_tokens": 100, "ignore_eos": True, "seed": 1, "stream": True}
    text = request(f"{url}/v1/completions", "POST", body, {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
    *events, last = [line.removeprefix("data: ") for line in text.split("\n\n") if line.startswith("data: ")]
    assert last == "[DONE]"
    return "".join(json.loads(event)["choices"][0]["text"] for event in events)


@contextlib.contextmanager
def no_request_fails(*where):
    """Streams run during the block, and each equals the undisturbed one. Takes the arguments of `complete`."""
    over, answers, expected = threading.Event(), [], complete(*where)

    def client():
        while not over.wait(0.1):
            answers.append(complete(*where))

    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        clients = [pool.submit(client) for _ in range(2)]
        try:
            yield
        finally:
            over.set()
    for one in clients:
        one.result()
    print(f"{len(answers)} streams")
    assert set(answers) == {expected}
