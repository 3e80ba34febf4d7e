"""A log that nobody reads and a frozen disk stop no stream, and budgets stay hard."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import subprocess

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.event_client import events_of, open_stream
from tests.e2e.fleet import Fleet


@pytest.mark.long
def test_a_router_serves_while_nobody_reads_its_log(tmp_path, tiny_model):
    reader, writer = os.pipe()

    class Unread(Fleet):
        def _start(self, name, *argv):
            self.processes[name] = subprocess.Popen(list(map(str, argv)), stderr=writer, stdin=subprocess.DEVNULL)

    fleet = Unread(tmp_path, tiny_model, engines=1, engine_options=("--log-level", "debug"))
    connection = http.client.HTTPConnection("127.0.0.1", fleet.router_port, timeout=30)

    def fill():
        for _ in range(500):
            connection.request("POST", "/v1/completions", headers={"x-request-id": "x" * 60})
            connection.getresponse().read()
        return fleet.metric("shoal_log_lines_dropped_total")

    with os.fdopen(reader) as log:
        try:
            dropped = wait_for("dropped lines", fill)
            assert fleet.stream_text("The fish", max_tokens=4)[1]
            told = next(found for line in log if (found := re.search(r"event=lines_dropped count=(\d+)", line)))
            assert int(told[1]) >= dropped
        finally:
            connection.close()
            fleet.stop()
            os.close(writer)


@pytest.fixture
def disk(tmp_path):
    """A file system of the test's own."""
    image, folder = tmp_path / "image", tmp_path / "disk"
    folder.mkdir()
    for command in (["/sbin/mkfs.ext4", "-q", image, "256M"], ["mount", "-o", "loop", image, folder]):
        if os.geteuid() != 0 or subprocess.run(command, capture_output=True, check=False).returncode != 0:
            pytest.skip("needs root and a loop device")
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


@contextlib.contextmanager
def frozen(folder):
    """The shell thaws it when its input ends, and so even if this process is killed."""
    assert folder.is_mount()
    script = '/sbin/fsfreeze -f "$0" && echo frozen && read -r _; /sbin/fsfreeze -u "$0"'
    with subprocess.Popen(["sh", "-c", script, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdout.readline() == b"frozen\n"
        yield


@pytest.mark.long
def test_only_requests_under_a_budget_wait_for_a_frozen_disk(disk, tiny_model):
    """The router's, the agent's and the engine's folders are on it, and all logs."""
    home = disk.parent / "cluster"
    cluster = Cluster(home, tiny_model, "--nodes", 1, "--coordinators", 1).up()
    cluster.down()
    for name in ("r1", "n1", "logs"):
        subprocess.run(["cp", "-a", home / name, disk], check=True)
        subprocess.run(["mount", "--bind", disk / name, home / name], check=True)

    def ask(key):
        body = {"model": cluster.model_name, "prompt": "The fish", "max_tokens": 5, "ignore_eos": True, "stream": True}
        response = open_stream(cluster.url, key, "/completions", body)
        return list(events_of(response))[-1].data if response.status == 200 else json.load(response)["error"]["code"]

    def counted():
        rows = json.loads(cluster.shoal("cost", "-o", "json", "--by", "tenant", "--since", "1d").stdout)["rows"]
        return sum(row["output_tokens"] for row in rows)

    try:
        cluster.up()
        cluster.shoal("tenant add", "paying")
        cluster.shoal("budget set", "--tenant", "paying", "--tokens-total", "1M")
        key = cluster.shoal("key create", "--tenant", "paying").stdout.strip()
        wait_for("the key", lambda: ask(key) == "[DONE]")
        wait_for("its usage", lambda: counted() == 5)
        engine, answers = cluster.engine("n1"), []
        with concurrent.futures.ThreadPoolExecutor() as pool, frozen(disk):
            paid = pool.submit(ask, key)
            wait_for("a warning", lambda: answers.append(ask(cluster.api_key)) or "usage journal" in json.dumps(cluster.status()))
            assert ask(key) == "budget_unavailable"
            cluster.shoal("model restart", cluster.model_name, "--timeout", 3, check=False)  # the agent has something to write
            answers += [ask(cluster.api_key) for _ in range(20)]
            assert set(answers) == {"[DONE]"} and cluster.engine("n1") == engine
            assert not paid.done()
        assert paid.result() == "[DONE]"
        wait_for("budgets again", lambda: ask(key) == "[DONE]")
        cluster.kill(cluster.child("r1"))
        wait_for("all usage", lambda: counted() == 5 * (len(answers) + 3))
    finally:
        cluster.shoal("down", check=False)
        subprocess.run(["umount", "--lazy", home / "r1", home / "n1", home / "logs"], check=True)
