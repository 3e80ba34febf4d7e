"""No change takes a serving model down: changes roll under streams, a bad one is withdrawn, and weights have an identity.

tests/unit/coordinator/control/test_control_roll.c has the cases of placement, on virtual time.
"""

import json
import signal
import subprocess
import types
import urllib.parse

import pytest

from tests.e2e.cluster import BIN, wait_for
from tests.e2e.conftest import make_model
from tests.e2e.event_client import come_back, events_of, open_stream, said
from tests.e2e.hub import Hub
from tests.e2e.model_changes import TIMEOUT, Traffic, answer, await_one_version, body_of, replace, settings, start
from tests.e2e.swarm import nodes  # noqa: F401
from tests.e2e.terminal import Terminal
from tests.support import scripted_server


@pytest.fixture(scope="module")
def other_model(tmp_path_factory):
    """Other weights, and a vocabulary in which most ids of the first model mean nothing."""
    return make_model(tmp_path_factory, "--seed", "4", "--merges", "40")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = start(tmp_path_factory.mktemp("versions"), tiny_model, "--coordinators", 1)
    yield cluster
    cluster.down()


def test_a_change_of_settings_rolls_under_streams(cluster):
    expected = answer(cluster)
    with Traffic(cluster) as traffic:
        done = cluster.shoal("model set", cluster.model_name, "--context", 128, *TIMEOUT)
        await_one_version(cluster)
    assert "Warning" not in done.stderr and "2 old ones still serve" in done.stderr
    assert traffic.answers == {expected}
    assert json.loads(cluster.get(f"/v1/models/{cluster.model_name}")[1])["max_model_len"] == 128


def test_changes_that_cannot_work_are_withdrawn(cluster, tmp_path):
    before, engines = settings(cluster), [cluster.engine(node) for node in ("n1", "n2")]
    file = tmp_path / "fleet.yaml"
    file.write_text(cluster.shoal("export").stdout.replace("m.gguf", "m-v2.gguf"))
    plan = cluster.shoal("plan", file, check=False)
    assert plan.returncode == 3 and "m-v2.gguf does not exist on this machine, and no node is known to have it" in plan.stdout
    with Traffic(cluster):
        typo = cluster.shoal("apply", file, *TIMEOUT, check=False)
        huge = cluster.shoal("model set", cluster.model_name, "--pool-tokens", 1000000000, *TIMEOUT, check=False)
    assert typo.returncode == 6 and "the change was withdrawn" in typo.stderr and "No such file" in typo.stderr, typo.stderr
    assert huge.returncode == 6 and "the change was withdrawn" in huge.stderr and "GiB" in huge.stderr, huge.stderr
    assert "would be withdrawn" in huge.stderr
    # The leader lets its estimate of the memory lag by up to a twentieth, and makes it exact when an agent finds no room.
    after = settings(cluster)
    assert before["memory_bytes"] <= after["memory_bytes"] <= before["memory_bytes"] * 21 // 20
    assert after == before | {"memory_bytes": after["memory_bytes"]}
    assert [cluster.engine(node) for node in ("n1", "n2")] == engines
    assert "was withdrawn" in cluster.shoal("status").stdout
    assert "the cluster" in cluster.shoal("history", "-n", 1).stdout


def test_weights_have_an_identity(cluster, other_model):
    old = answer(cluster)
    replace(cluster.model, other_model)
    cluster.kill(cluster.engine("n1"))
    wait_for("word of it", lambda: "its weights differ from those of" in cluster.shoal("status").stdout)
    cluster.shoal("model set", cluster.model_name, "--path", cluster.model, *TIMEOUT)
    new = answer(cluster)
    assert new[0] != old[0] and new[1] != old[1]
    assert "differ" not in cluster.shoal("status").stdout


@pytest.mark.long
def test_up_follows_a_model_that_got_another_path(tmp_path, tiny_model, other_model):
    cluster = start(tmp_path, tiny_model, "--coordinators", 1, "--nodes", 1)
    try:
        name = cluster.model_name
        cluster.shoal("model set", name, "--path", other_model, *TIMEOUT)
        new = answer(cluster)
        cluster.shoal("down")
        cluster.model.unlink()
        cluster.shoal("up", *TIMEOUT)
        cluster.shoal("up", "--context", 128, *TIMEOUT)
        assert cluster.model_name == name and answer(cluster) == new
        refused = cluster.shoal("up", "--engine", "vllm", *TIMEOUT, check=False)
        assert refused.returncode == 1 and answer(cluster) == new, refused.stderr
    finally:
        cluster.down()


@pytest.mark.long
def test_a_file_takes_names_from_the_hub(cluster, other_model, tmp_path, monkeypatch):
    hub, file = Hub(), tmp_path / "fleet.yaml"
    hub.repos["team/named"] = {"named-Q8_0.gguf": other_model.read_bytes()}
    monkeypatch.setenv("HF_ENDPOINT", hub.url)
    monkeypatch.setenv("HF_HOME", str(tmp_path / "hf"))
    file.write_text("models: {named: {path: team/named}}")
    try:
        plan = cluster.shoal("plan", file, check=False)
        assert plan.returncode == 3 and "named/1" in plan.stdout and not hub.asked, plan.stdout + plan.stderr
        cluster.shoal("apply", file, *TIMEOUT)
        assert cluster.rows("replica")["named/1"]["state"] == "ready"
        monkeypatch.setenv("HF_HOME", str(tmp_path / "another machine"))
        assert cluster.shoal("plan", file).returncode == 0
        cluster.shoal("model remove", "named", "--yes")
    finally:
        hub.close()


@pytest.mark.long
def test_without_room_one_replica_goes_at_a_time_and_the_last_one_is_asked_for(nodes, tiny_model, other_model, tmp_path):  # noqa: F811
    operator = nodes.operator
    nodes.workers["n1"].stop()
    for name in ("n1", "n2"):
        nodes.workers[name].write(memory_mib=250)
    nodes.join("n1", "n2")
    operator.shoal("model add", tiny_model, "--replicas", 2, "--kv-type", "f32", "--pool-tokens", 200000, *TIMEOUT)  # 146 MiB each
    operator.shoal("tenant add", "default")
    api = types.SimpleNamespace(url=f"http://{nodes.router.options['listen']}/v1", model_name="tiny",
                                api_key=operator.shoal("key create", "--tenant", "default").stdout.strip())
    old = answer(api)
    with Traffic(api, pause_s=0) as traffic:
        assert "Warning" not in operator.shoal("model set", "tiny", "--path", other_model, *TIMEOUT).stderr
        new = answer(api)
        operator.shoal("model set", "tiny", "--replicas", 1, *TIMEOUT)
        operator.shoal("node drain", "n2", *TIMEOUT)
        with Terminal(tmp_path, [BIN / "shoal", "model", "set", "tiny", "--dir", operator.folder, "--context", 128]) as terminal:
            terminal.until("Continue?")
            terminal.press("n", "Enter")
            assert terminal.end() != 0
        for change in (("--context", 128), ("--path", tiny_model)):  # these load while requests can wait
            assert "will not serve until" in operator.shoal("model set", "tiny", *change, *TIMEOUT).stderr
    assert traffic.answers == {old, new}


# ---- with faults


@pytest.fixture
def large(tmp_path, slow_model):
    cluster = start(tmp_path, slow_model, "--coordinators", 3, "--routers", 2)
    yield cluster
    cluster.down()


@pytest.mark.long
def test_new_weights_roll_under_streams_and_leaders_that_die(large, other_model):
    old, index = answer(large, 100), json.loads(large.shoal("history", "-o", "json").stdout)[0]["index"]
    with Traffic(large, clients=4, tokens=100, pause_s=0) as traffic:
        command = subprocess.Popen([BIN / "shoal", "model", "set", large.model_name, "--dir", large.folder, "--path", other_model])
        for phase in ("trial", "retired"):
            wait_for(phase, lambda phase=phase: any(row.get("rollout") == phase for row in large.rows("replica").values()))
            large.kill(wait_for("a leader", lambda: large.child(large.leader())))
        assert command.wait() == 0
        new = answer(large, 100)
        await_one_version(large)
        large.shoal("revert", index)
        assert answer(large, 100) == old
        await_one_version(large)
        large.shoal("up", "--layout", "pp=2", "--replicas", 1, *TIMEOUT)
        await_one_version(large)
    assert new[0] != old[0] and new[1] != old[1] and traffic.answers == {old, new}


@pytest.mark.long
def test_a_stream_resumes_at_another_router_on_the_weights_that_it_began_with(large, other_model):
    second = large.url.replace(f":{(port := urllib.parse.urlsplit(large.url).port)}", f":{port + 1}")
    body = body_of(large, 200)
    expected = list(events_of(open_stream(second, large.api_key, "/completions", body)))
    response = open_stream(large.url, large.api_key, "/completions", body)
    had = []
    for event in events_of(response):
        had.append(event)
        if len(had) == 5:
            large.kill(large.child("r1"), signal.SIGKILL)
    assert len(had) < len(expected), "it was over before its router was killed"
    large.shoal("model set", large.model_name, "--path", other_model, *TIMEOUT)
    assert said(had + come_back(second, large.api_key, response.getheader("x-shoal-stream"), had)) == said(expected)


@pytest.mark.long
def test_another_server_rolls_too(tmp_path, tiny_model, other_model):
    program = scripted_server.install(tmp_path, "vllm")
    scripted_server.script(tmp_path)
    cluster = start(tmp_path, tiny_model, "--coordinators", 1, "--engine", "vllm", "--engine-path", f"vllm={program}")
    try:
        with Traffic(cluster, tokens=8):
            old = answer(cluster, 8)
            replace(cluster.model, other_model)
            cluster.shoal("model set", cluster.model_name, "--path", cluster.model, *TIMEOUT)
            assert answer(cluster, 8)[1] != old[1]
            await_one_version(cluster)
            refused = cluster.shoal("model set", cluster.model_name, "--engine-arg=--trust-remote-code", *TIMEOUT, check=False)
            scripted_server.script(tmp_path, crash="ValueError: no such dtype")
            failed = cluster.shoal("model set", cluster.model_name, "--engine-arg=--dtype=odd", *TIMEOUT, check=False)
        assert refused.returncode == 1 and "does not allow --trust-remote-code" in refused.stderr, refused.stderr
        assert failed.returncode == 6 and "the change was withdrawn" in failed.stderr, failed.stderr
    finally:
        cluster.down()
