"""Hosts that come and go without an operator, as pods do: one token for all, a stop that drains, and removal when they stay away."""

import json
import signal
import subprocess
import types
import urllib.error
import urllib.request

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.services import Host, Service
from tests.e2e.streams import requests_of, run, until


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 1, "--coordinators", 1)
    yield cluster.up()
    cluster.down()


def listed(cluster, command):
    return json.loads(cluster.shoal(command, "-o", "json", "--timeout", 60).stdout)


def members(cluster):
    return {f"{one['role']}/{one['name']}": one for one in listed(cluster, "member ls")}


def audit(cluster):
    return [(entry["action"], entry["target"], entry["detail"]) for entry in listed(cluster, "audit")]


def create(cluster, *words):
    return json.loads(cluster.shoal("token create", "-o", "json", "--timeout", 60, *words).stdout)


def join(token, folder, name, *words):
    return subprocess.run([BIN / "shoal", "join", "--if-needed", "--out", folder, "--name", name, *words, "-"], input=token["token"],
                          capture_output=True, text=True, timeout=90)


def probe(service, path):
    try:
        with urllib.request.urlopen(f"http://{service.options['metrics']}{path}", timeout=30) as answer:
            return answer.status
    except urllib.error.HTTPError as refusal:
        return refusal.code


@pytest.mark.parametrize(("words", "said"), [
    (["--role", "node", "--uses", "0"], "--uses must be a number"),
    (["--role", "node", "--uses=-1"], "--uses must be a number"),
    (["--role", "node", "--uses", "2", "--name", "n9"], "--name is for one member"),
    (["--role", "node", "--ephemeral", "soon"], "--ephemeral must be a duration"),
    (["--role", "node", "--ttl", "1.5s"], "--ttl must be a duration"),
    (["--role", "operator", "--uses", "2"], "operators with --access operate or read"),
    (["--role", "coordinator", "--ephemeral", "1h"], "are for routers, nodes"),
])
def test_tokens_that_make_no_sense_are_refused(cluster, words, said):
    done = cluster.shoal("token create", *words, check=False)
    assert done.returncode == 2 and said in done.stderr, done.stderr


def test_durations_may_have_fractions_that_come_to_whole_seconds(cluster):
    token = create(cluster, "--role", "node", "--ttl", "1.5h", "--ephemeral", "0.5m")
    listed = json.loads(cluster.shoal("token ls", "-o", "json", "--timeout", "1m").stdout)
    cluster.shoal("token remove", token["id"])
    assert [each["ephemeral_s"] for each in listed if each["id"] == token["id"]] == [30]


def test_one_token_admits_several(cluster, tmp_path):
    token = create(cluster, "--role", "router", "--uses", 2)
    assert "there is a router/r1 already" in join(token, tmp_path / "r1", "r1").stderr
    assert [join(token, tmp_path / name, name).returncode for name in ("ra", "rb", "ra")] == [0, 0, 0]
    assert "the token is used up" in join(token, tmp_path / "rc", "rc").stderr
    row = next(one for one in listed(cluster, "token ls") if one["id"] == token["id"])
    assert (row["uses"], row["uses_max"], row["used_by"], row["ephemeral_s"]) == (2, 2, "rb", None)
    assert {("token.create", f"token/{token['id']}", "role=router ttl_s=3600 uses=2"),
            ("member.join", "router/rb", f"token={token['id']}")} <= set(audit(cluster))
    cluster.shoal("token remove", token["id"])
    assert join(token, tmp_path / "ra", "ra").stdout == "router ra is a member\n"  # a restart needs no valid token
    for name in ("ra", "rb"):
        cluster.shoal("member remove", f"router/{name}", "--yes")


def test_a_stop_drains_and_the_next_agent_is_in_service(cluster, tmp_path):
    token = create(cluster, "--role", "node", "--uses", "unlimited", "--ephemeral", "1h")
    assert join(token, tmp_path, "n2").returncode == 0
    worker = Service(tmp_path, "n2", identity=tmp_path / "worker.key", no_preflight="true", on_term="drain",
                     metrics=f"127.0.0.1:{free_port()}")
    requests = list(requests_of(cluster, 2, max_tokens=60))
    expected = run(cluster, requests)

    def state():
        return cluster.rows("node").get("n2", {}).get("state")

    async def stop(streams, _tasks):
        await until("streams under way", lambda: streams.started > 0)
        worker.process.send_signal(signal.SIGTERM)
        await until("the agent's exit", lambda: worker.process.poll() is not None)

    try:
        worker.start().hear("READY=1", 60)
        wait_for("n2 to be up", lambda: state() == "up")
        cluster.shoal("node drain", "n1", "--timeout", 60)
        cluster.shoal("node undrain", "n1")
        assert probe(worker, "/ready") == 200
        assert run(cluster, requests, stop).texts == expected.texts
        assert worker.stop() == 0 and "event=drain_over why=drained engines=0" in worker.log.read_text()
        assert cluster.engine("n1") and ("node.stop", "node/n2", None) in audit(cluster)
        wait_for("n2 to be stopped", lambda: state() == "stopped")
        worker.start("--host", "127.0.0.2")
        wait_for("n2 to be up again", lambda: state() == "up")
    finally:
        worker.stop()


def test_a_router_that_stays_away_is_removed_and_its_accounts_stay(cluster, tmp_path):
    token = create(cluster, "--role", "router", "--uses", "unlimited", "--ephemeral", "3s")
    router = Service(tmp_path, "r2", identity=tmp_path / "router.key", listen=f"127.0.0.1:{free_port()}",
                     metrics=f"127.0.0.1:{free_port()}")
    client = types.SimpleNamespace(url=f"http://{router.options['listen']}/v1", api_key=cluster.api_key, model_name=cluster.model_name)
    cluster.shoal("budget set", "--tenant", "default", "--tokens-total", "100M")
    try:
        assert join(token, tmp_path, "r2").returncode == 0
        router.start().hear("READY=1", 60)
        assert members(cluster)["router/r2"]["ephemeral"] and not members(cluster)["router/r1"]["ephemeral"]
        assert probe(router, "/member") == 200
        run(client, requests_of(client, 1, max_tokens=4))
        router.process.send_signal(signal.SIGSTOP)
        try:
            wait_for("its removal", lambda: "router/r2" not in members(cluster), every=0.3)
        finally:
            router.process.send_signal(signal.SIGCONT)
        detail = next(detail for action, target, detail in audit(cluster) if (action, target) == ("member.expire", "router/r2"))
        journal = detail.removeprefix("silent_s=3 leases_held=")
        assert f"shoal budget release {journal}" in (cluster.folder / "logs/c1.log").read_text()
        assert journal in cluster.shoal("budget show", "-o", "json").stdout
        wait_for("its probe to fail", lambda: probe(router, "/member") == 503)
        assert "has joined" in join(token, tmp_path, "r2").stdout
        wait_for("its probe to pass", lambda: probe(router, "/member") == 200)
    finally:
        router.stop()


def test_a_router_that_stops_holds_up_no_command(cluster, tmp_path):
    assert join(create(cluster, "--role", "router", "--ephemeral", "1h"), tmp_path, "r3").returncode == 0
    router = Service(tmp_path, "r3", identity=tmp_path / "router.key", listen=f"127.0.0.1:{free_port()}", leave_s=1)
    try:
        router.start().hear("READY=1", 60)
    finally:
        router.stop()
    wait_for("its removal", lambda: [name for name in members(cluster) if name.startswith("router/")] == ["router/r1"], every=0.3)
    assert ("member.expire", "router/r3", "reason=stopped") in audit(cluster)
    cluster.shoal("key create", "--tenant", "default", "--timeout", 60)  # waits for every router


@pytest.mark.parametrize("is_interrupted", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_drain_without_a_leader_ends(tmp_path, is_interrupted):
    worker = Host(tmp_path).worker
    try:
        worker.start("--on-term", "drain").hear("STATUS=waiting for the leader")
        worker.process.send_signal(signal.SIGTERM)
        worker.hear("STOPPING=1")
        if is_interrupted:
            worker.process.send_signal(signal.SIGINT)
        assert worker.process.wait(60) == 0
        assert ("why=no_leader_drains" in worker.log.read_text()) != is_interrupted
    finally:
        worker.stop()
