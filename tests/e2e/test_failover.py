"""The router holds the stream: whatever dies behind it, every stream ends normally, with the undisturbed run's text.

Each kill round asserts that the victim was in the middle of at least ten streams and that the router resumed as many.
"""

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, PATIENCE, ROOT, Cluster, wait_for
from tests.e2e.streams import requests_of, run, until
from tests.e2e.kills import kill_round


@pytest.fixture(scope="module")
def tiny(tmp_path_factory):
    """A tiny model that is slow enough to be killed in the middle of: wider and deeper than the default."""
    path = tmp_path_factory.mktemp("model") / "tiny.gguf"
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", path, "--seed", "7", "--type", "Q8_0",
                    "--dim", "512", "--heads", "8", "--kv-heads", "4", "--head-dim", "64", "--ffn", "1024",
                    "--layers", "4"], check=True, stdout=subprocess.DEVNULL)
    return path


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny).up()
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def undisturbed(cluster):
    cluster.ready(2)
    return run(cluster, requests_of(cluster))


KINDS = ["engine", "agent", "both"]


@pytest.mark.parametrize("kind", KINDS)
def test_streams_survive_a_killed_worker(cluster, undisturbed, kind):
    kill_round(cluster, undisturbed, kind)


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_streams_survive_round_after_round_of_kills(cluster, undisturbed, kind):
    for _ in range(int(os.environ.get("SHOAL_TEST_ROUNDS", "4"))):
        kill_round(cluster, undisturbed, kind)


@pytest.fixture(scope="module")
def real_cluster(tmp_path_factory):
    model = os.environ.get("SHOAL_DEMO_MODEL")
    if not model:
        pytest.skip("the demo model is not here: tools/fetch-model")
    cluster = Cluster(tmp_path_factory.mktemp("real"), model, "--context", 1024).up()
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def real_undisturbed(real_cluster):
    real_cluster.ready(2)
    return run(real_cluster, requests_of(real_cluster, max_tokens=48))


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_streams_of_the_real_model_survive_kills(real_cluster, real_undisturbed, kind):
    kill_round(real_cluster, real_undisturbed, kind)


def replace_leader(cluster):
    """Kills the leading coordinator; the seconds until `shoal status` names another."""
    wait_for("three coordinators up",
             lambda: sum(r["state"] in ("leader", "follower") for r in cluster.rows("coordinator").values()) == 3)
    old = cluster.leader()

    def new_leader():
        done = subprocess.run([BIN / "shoal", "status", "--dir", cluster.folder, "-o", "json", "--timeout", "1"],
                              capture_output=True, text=True, stdin=subprocess.DEVNULL)
        return done.returncode == 0 and json.loads(done.stdout)["leader"] not in (old, "")

    os.kill(cluster.child(old), signal.SIGKILL)
    killed = time.monotonic()
    wait_for("a new leader", new_leader, every=0)
    return time.monotonic() - killed


def test_killed_leader_goes_unnoticed_and_is_replaced(cluster, undisturbed):
    cluster.ready(2)
    engines = [cluster.engine(node) for node in ("n1", "n2")]

    async def disturb(round_, tasks):
        await until("most streams have begun", lambda: round_.started >= len(tasks) * 0.84)
        await asyncio.get_running_loop().run_in_executor(None, replace_leader, cluster)

    disturbed = run(cluster, undisturbed.requests, disturb)
    assert disturbed.texts == undisturbed.texts
    assert [cluster.engine(node) for node in ("n1", "n2")] == engines


@pytest.mark.long
@pytest.mark.alone
def test_a_killed_leader_is_replaced_within_a_second(cluster):
    """Votes can split, so the quickest of three counts."""
    took = [replace_leader(cluster) for _ in range(3)]
    assert min(took) <= PATIENCE, took


def test_serving_goes_on_without_any_coordinator(cluster, undisturbed):
    """The supervisor is stopped meanwhile, so that it starts nothing again; streams and new requests are served, even by
    a router that starts during the outage: it has the last view on disk."""
    cluster.ready(2)
    wait_for("the router's view of both", lambda: cluster.metric("shoal_replicas_serving") == 2)
    supervisor = json.loads((cluster.folder / "supervisor.json").read_text())["pid"]
    os.kill(supervisor, signal.SIGSTOP)
    router = cluster.child("r1")
    command = Path(f"/proc/{router}/cmdline").read_bytes().decode().rstrip("\0").split("\0")
    late = None
    try:
        for name in ("c1", "c2", "c3"):
            os.kill(cluster.child(name), signal.SIGKILL)
        served = run(cluster, undisturbed.requests)
        assert served.texts == undisturbed.texts
        assert cluster.shoal("status", "--timeout", 1, check=False).returncode == 4
        cluster.kill(router)  # until it is gone: it has the port
        with (cluster.folder / "logs/late-router.log").open("ab") as log:
            late = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def late_serves():
            assert late.poll() is None, cluster.logs()
            return cluster.metric_or_none("shoal_replicas_serving") == 2

        wait_for("the late router to serve", late_serves)
        served = run(cluster, undisturbed.requests)
        assert served.texts == undisturbed.texts
    finally:
        if late is not None:
            late.kill()
            late.wait()
        os.kill(supervisor, signal.SIGCONT)
    wait_for("a leader again", cluster.leader)
    wait_for("the router again", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
    cluster.ready(2)
