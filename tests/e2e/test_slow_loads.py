"""A loaded replica is kept while its substitute loads. The scripted server's new processes never finish loading here.

tests/cluster/scripts has the cases that take minutes, on virtual time.
"""

import signal

import pytest

from tests.e2e.cluster import Deadline, wait_for
from tests.e2e.model_changes import TIMEOUT, Traffic, answer, await_one_version, start
from tests.support import scripted_server


@pytest.fixture(scope="module")
def shared(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("slow")
    program = scripted_server.install(folder, "vllm")
    scripted_server.script(folder, load_s=3)
    cluster = start(folder, tiny_model, "--coordinators", 1, "--nodes", 2, "--replicas", 1, "--engine", "vllm",
                    "--engine-path", f"vllm={program}")
    yield cluster
    cluster.down()


@pytest.fixture
def cluster(shared):
    await_one_version(shared)
    scripted_server.script(shared.folder.parent, load_s=3600)
    return shared


def serving(cluster):
    (row,) = cluster.ready(1)
    return row["node"], cluster.engine(row["node"])


def test_a_silent_agent_keeps_its_server(cluster):
    node, engine = serving(cluster)
    with Traffic(cluster, tokens=8):
        cluster.kill(cluster.child(node), signal.SIGSTOP)
        try:
            wait_for("a substitute", lambda: any(row["state"] == "starting" for row in cluster.rows("replica").values()))
            silence = Deadline(6)  # longer than an agent lets an engine be silent
            while not silence.has_passed():
                answer(cluster, 8)
        finally:
            cluster.kill(cluster.child(node), signal.SIGCONT)
        await_one_version(cluster)
    assert serving(cluster) == (node, engine)


def test_a_restart_that_hangs_is_withdrawn_and_another_rolls(cluster):
    before, name = serving(cluster), cluster.model_name
    cluster.shoal("model set", name, "--start-limit", "2s", *TIMEOUT)
    with Traffic(cluster, tokens=8):
        hung = cluster.shoal("model restart", name, *TIMEOUT, check=False)
        assert hung.returncode == 6 and "start limit of 2 s" in hung.stderr, hung.stderr
        assert serving(cluster) == before
        scripted_server.script(cluster.folder.parent, load_s=3)
        cluster.shoal("model set", name, "--start-limit", "30m", *TIMEOUT)
        cluster.shoal("model restart", name, *TIMEOUT)
        await_one_version(cluster)
    assert serving(cluster)[1] != before[1]
    assert "model.restart" in cluster.shoal("audit").stdout


def test_a_deadline_shorter_than_a_load_gets_a_warning_and_status_6(cluster):
    scripted_server.script(cluster.folder.parent, load_s=3)
    node, _ = serving(cluster)
    done = cluster.shoal("node drain", node, "--deadline", "2s", check=False)
    cluster.shoal("node undrain", node)
    assert done.returncode == 6 and "s to load" in done.stderr, done.stderr
