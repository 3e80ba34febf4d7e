"""Three real llama-servers, of which one is throttled or has damaged weights."""

import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import openai

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.engines.servers import ANSWER_S, START_S, fetched


@contextlib.contextmanager
def attached(folder, first_model):
    def is_healthy(url):
        with contextlib.suppress(OSError):
            return urllib.request.urlopen(url + "/health", timeout=10).status == 200

    program, model, ports = fetched("fetch-engine", "llama.cpp"), fetched("fetch-model"), [free_port() for _ in range(3)]
    with contextlib.ExitStack() as stack:
        servers = []
        for path, port in zip((first_model, model, model), ports):
            servers.append(subprocess.Popen([program, "-m", path, "-t", "1", "-c", "2048", "--offline", "--host", "127.0.0.1", "--port", str(port)],
                                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(servers[-1].kill)
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        wait_for("the servers", lambda: all(map(is_healthy, urls)), START_S, every=0.5)
        cluster = Cluster(folder / "state", model, "--nodes=1", "--coordinators=1", "--engine=llama.cpp", *(f"--url={url}" for url in urls)).up()
        stack.callback(cluster.down)
        cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=ANSWER_S)
        yield cluster, servers[0]


def count(cluster, at_once):
    def ask(_):
        return cluster.client.completions.create(model=cluster.model_name, prompt="1, 2, 3,", max_tokens=12, temperature=0).choices[0].text

    with ThreadPoolExecutor(at_once) as pool:
        assert list(pool.map(ask, range(at_once))) == [" 4, 5, 6, 7,"] * at_once
    return True


def sick_ones(cluster):
    return [(name[-1], row["reason"]) for name, row in cluster.rows("replica").items() if row["state"] == "sick"]


def test_a_server_with_damaged_weights_is_named_and_avoided(tmp_path):
    damaged = shutil.copy(fetched("fetch-model"), tmp_path)
    with open(damaged, "r+b") as file:
        file.seek(os.path.getsize(damaged) // 3)
        file.write(b"\x11\x35" * (1 << 20))
    with attached(tmp_path, damaged) as (cluster, _):
        (number, reason), = wait_for("the verdict", lambda: sick_ones(cluster), 30, every=1)
        assert number == "1" and "its answer to a test prompt differs" in reason
        count(cluster, 6)


def test_a_throttled_server_is_named_and_avoided_until_it_recovers(tmp_path):
    def throttle():
        for number, seconds in itertools.cycle([(signal.SIGSTOP, 0.09), (signal.SIGCONT, 0.01)]):
            server.send_signal(number)
            if is_over.wait(seconds) and number == signal.SIGCONT:
                return

    is_over = threading.Event()
    with attached(tmp_path, fetched("fetch-model")) as (cluster, server):
        slowdown = f'shoal_replica_slowdown_ratio{{replica="{cluster.model_name}/1"}}'
        wait_for("a past to compare with", lambda: count(cluster, 3) and cluster.metrics()[slowdown] > 0)
        threading.Thread(target=throttle, daemon=True).start()
        (number, reason), = wait_for("the verdict", lambda: count(cluster, 3) and sick_ones(cluster))
        assert number == "1" and "as long as it used to" in reason
        count(cluster, 2)
        assert f"replica={cluster.model_name}/1 " not in "".join((cluster.folder / "logs/r1.log").read_text().splitlines()[-2:])
        is_over.set()
        wait_for("the recovery", lambda: not sick_ones(cluster), every=1)
