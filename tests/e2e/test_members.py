"""Who belongs to a cluster: keys that are made where they stay, and members that come and go while everything runs."""

import asyncio
import json
import shlex
import subprocess
import types

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.services import Service
from tests.e2e.streams import requests_of, run, until

STREAMS = 4


def shoal(*words):
    return subprocess.run([BIN / "shoal", *map(str, words)], capture_output=True, text=True, timeout=60,
                          stdin=subprocess.DEVNULL)


def test_a_key_is_made_once_and_stays_where_it_is(tmp_path):
    path = tmp_path / "worker.key"
    missing = shoal("identity", path)
    assert missing.returncode == 1 and "--name" in missing.stderr and not path.exists()

    made = shoal("identity", path, "--name", "n3")
    assert made.returncode == 0, made.stderr
    name, public = made.stdout.split()
    kept = json.loads(path.read_text())
    assert (name, public) == ("n3", kept["public"]) and kept["secret"] not in made.stdout + made.stderr
    assert path.stat().st_mode & 0o777 == 0o600

    again = json.loads(shoal("identity", path, "-o", "json").stdout)
    assert again == {"name": "n3", "key": public}
    other = shoal("identity", path, "--name", "n4")
    assert other.returncode == 1 and "is the key of n3, not n4" in other.stderr
    assert json.loads(path.read_text()) == kept


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), slow_model, "--nodes", 1)
    yield cluster.up()
    cluster.down()


@pytest.fixture(scope="module")
def host(cluster, tmp_path_factory):
    """Another machine, as far as the cluster can tell: it has the coordinators' addresses and keys, and nothing else."""
    folder = tmp_path_factory.mktemp("host")
    known = json.loads((cluster.folder / "keys/members.json").read_text())
    (folder / "members.json").write_text(json.dumps({name: known[name] for name in ("cluster_id", "coordinators")}))
    port = free_port()
    host = types.SimpleNamespace(folder=folder, router=Service(folder, "r2", listen=f"127.0.0.1:{port}"),
                                 worker=Service(folder, "n2", no_preflight="true"), port=port)
    yield host
    host.router.stop()
    host.worker.stop()
    subprocess.run([*host.worker.words, "--stop-engines"], check=True, timeout=60, capture_output=True)


def members(cluster):
    return {f"{one['role']}/{one['name']}": one["key"] for one in json.loads(cluster.shoal("member ls", "-o", "json").stdout)}


def pids(cluster):
    return {name: cluster.child(name) for name in ("c1", "c2", "c3", "r1", "n1")} | {"engine": cluster.engine("n1")}


def serving(host):
    """How many replicas the host's router serves with."""
    done = subprocess.run(["curl", "-sS", f"http://127.0.0.1:{host.port}/health"], capture_output=True, text=True, timeout=20)
    return json.loads(done.stdout)["replicas_serving"] if done.returncode == 0 else None


def refusal(service):
    """The command that lets it in, as its status says it."""
    wait_for(f"{service.name} to be refused",
             lambda: any(line.startswith("STATUS=refused by the coordinators: ") for line in service.hear_more()))
    said = next(line for line in reversed(service.said) if line.startswith("STATUS=refused"))
    return shlex.split(said.split(": ", 1)[1])[1:]


def test_a_running_cluster_gets_a_router_and_a_node(cluster, host):
    """Each starts before it is a member, and says the command that makes it one."""
    before, requests = pids(cluster), list(requests_of(cluster, STREAMS, max_tokens=80))
    expected = run(cluster, requests)

    def join():
        for service in (host.router, host.worker):
            assert shoal("identity", host.folder / f"{service.name}.key", "--name", service.name).returncode == 0
            service.start()
            group, what, *words = refusal(service)
            cluster.shoal(f"{group} {what}", *words, "--timeout", 60)
            service.hear("READY=1", 60)
        cluster.shoal("model set", cluster.model_name, "--replicas", 2, "--timeout", 120)
        wait_for("the new router to serve with both replicas", lambda: serving(host) == 2)

    async def join_beside_streams(streams, _tasks):
        await until("streams under way", lambda: streams.started > 0)
        await asyncio.to_thread(join)

    disturbed = run(cluster, requests, join_beside_streams)
    assert (disturbed.texts, disturbed.finish) == (expected.texts, expected.finish)
    assert pids(cluster) == before
    assert {"coordinator/c1", "router/r1", "router/r2", "node/n1", "node/n2", "operator/operator"} <= set(members(cluster))
    new = types.SimpleNamespace(url=f"http://127.0.0.1:{host.port}/v1", api_key=cluster.api_key, model_name=cluster.model_name)
    assert run(new, requests).texts == expected.texts


def rotate(path, *words):
    done = shoal("member", "rotate", path, "-o", "json", "--timeout", 60, *words)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_keys_change_beside_streams(cluster, host):
    """Each on its own host, without an operator. Engines and their streams go on, and the former keys are refused in the end."""
    requests = list(requests_of(cluster, STREAMS, max_tokens=80))
    expected, before, services = run(cluster, requests), pids(cluster), (host.worker, host.router)
    paths = {service: host.folder / f"{service.name}.key" for service in services}
    former = {service: path.read_bytes() for service, path in paths.items()}

    def change():
        for service, path in paths.items():
            new = rotate(path)
            assert new["changed"] and not new["settled"] and new["key"] == json.loads(path.read_text())["public"]
            assert rotate(path) == {**new, "changed": False}  # until its program has started with it
            service.stop()
            service.start().hear("READY=1", 60)
        for path in paths.values():
            assert rotate(path, "--wait")["settled"]

    async def change_beside_streams(streams, _tasks):
        await until("streams under way", lambda: streams.started > 0)
        await asyncio.to_thread(change)

    disturbed = run(cluster, requests, change_beside_streams)
    assert (disturbed.texts, disturbed.finish) == (expected.texts, expected.finish)
    assert pids(cluster) == before
    wait_for("the router to serve with both replicas", lambda: serving(host) == 2)
    assert not rotate(paths[host.worker], "--if-older", "1h")["changed"]
    for path in paths.values():
        assert members(cluster)[f"{'node' if path.stem[0] == 'n' else 'router'}/{path.stem}"] == json.loads(path.read_text())["public"]
    (host.folder / "former.key").write_bytes(former[host.worker])
    (host.folder / "former.key").chmod(0o600)
    refused = shoal("member", "rotate", host.folder / "former.key", "--timeout", 60)
    assert refused.returncode == 1 and "refuse the key of n2" in refused.stderr

    assert json.loads(cluster.shoal("member rotate", "-o", "json").stdout)["changed"]
    assert members(cluster)["operator/operator"] == json.loads((cluster.folder / "keys/operator.key").read_text())["public"]
    kept = shoal("member", "rotate", cluster.folder / "keys/c1.key")
    assert kept.returncode == 1 and "c1 is a coordinator" in kept.stderr


def test_engines_start_while_a_member_has_two_keys(cluster, host):
    def add(name):
        key = shoal("identity", host.folder / f"{name}.key", "--name", name).stdout.split()[1]
        cluster.shoal("member add", "--role", "router", "--name", name, "--key", key, "--timeout", 60)

    add("rotated")
    assert not rotate(host.folder / "rotated.key")["settled"]
    add("later")
    wait_for("the node to hear of both", lambda: '"later"' in (cluster.folder / "n1/guests.json").read_text())
    killed = cluster.engine("n1")
    cluster.kill(killed)
    wait_for("the next engine", lambda: cluster.engine("n1") not in (None, killed))
    wait_for("it to serve", lambda: serving(host) == 2, 10)
    for name in ("rotated", "later"):
        cluster.shoal("member remove", f"router/{name}", "--yes", "--timeout", 60)


def test_what_can_not_go_is_said(cluster, host):
    for name, said in (("node/n2", "shoal node drain n2"), ("operator/operator", "the last operator"),
                       ("router/r9", "did you mean router/r"), ("coordinator/c1", "shoal coordinator remove c1")):
        done = cluster.shoal("member remove", name, "--yes", check=False)
        assert done.returncode == 1 and said in done.stderr, done.stderr
    taken = cluster.shoal("member add", "--role", "node", "--name", "n3", "--key", members(cluster)["node/n2"], check=False)
    assert taken.returncode == 1 and "that key is node/n2's" in taken.stderr
    cut = cluster.shoal("member add", "--role", "node", "--name", "n3", "--key", "abc", check=False)
    assert cut.returncode == 2 and "40 characters" in cut.stderr


def test_a_removed_member_is_refused_at_once(cluster, host):
    asked = cluster.shoal("member remove", "router/r2", check=False)
    assert asked.returncode == 1 and "Nothing was done" in asked.stderr and "router/r2" in members(cluster)
    host.router.said.clear()
    cluster.shoal("member remove", "router/r2", "--yes")
    assert "router/r2" not in members(cluster) and "r2" not in cluster.rows("router")
    assert refusal(host.router)[:2] == ["member", "add"]  # by the coordinators,
    wait_for("the engines to refuse it, too", lambda: serving(host) == 0)
    cluster.shoal("tenant add", "later")  # nobody waits for a router that is none any more
    cluster.shoal("tenant remove", "later", "--yes")

    cluster.shoal("node drain", "n2", "--accept-loss", "--timeout", 60)
    host.worker.said.clear()
    cluster.shoal("member remove", "node/n2", "--yes")
    assert refusal(host.worker)[:2] == ["member", "add"]
    assert set(cluster.rows("node")) == {"n1"}

    leader = cluster.leader()  # members.json of the coordinators never had them, and the log has not forgotten
    cluster.kill(cluster.child(leader))
    wait_for("another leader", lambda: cluster.leader() not in (None, leader))
    assert {"router/r2", "node/n2"}.isdisjoint(members(cluster))


def create(cluster, *words):
    made = cluster.shoal("token create", "-o", "json", "--timeout", 60, *words)
    return json.loads(made.stdout)


def join(token, folder, *words):
    return shoal("join", token, "--out", folder, "--timeout", 60, *words)


def test_a_host_joins_by_a_token_and_serves(cluster, tmp_path):
    token = create(cluster, "--role", "node", "--name", "n5")
    joined = join(token["token"], tmp_path)
    assert joined.returncode == 0, joined.stderr
    key = json.loads((tmp_path / "worker.key").read_text())
    assert members(cluster)["node/n5"] == key["public"]
    assert set(json.loads((tmp_path / "members.json").read_text())) >= {"cluster_id", "coordinators"}

    command = shlex.split(joined.stdout.splitlines()[-1].removeprefix("next: "))  # as the command has it
    service = Service(tmp_path, "n5", identity=tmp_path / "worker.key", no_preflight="true")
    assert command[:5] == ["shoal-worker", "--identity", str(service.options["identity"]), "--members",
                           str(service.options["members"])]
    try:
        service.start().hear("READY=1", 60)
        wait_for("the node to be up", lambda: cluster.rows("node").get("n5", {}).get("state") == "up")
    finally:
        service.stop()

    again = join(token["token"], tmp_path)  # its answer may have been lost
    assert again.returncode == 0, again.stderr
    (tmp_path / "other").mkdir()
    other = join(token["token"], tmp_path / "other")
    assert other.returncode == 1 and "node n5 has joined with this token" in other.stderr
    assert not list((tmp_path / "other").iterdir())  # a key that nobody knows is not left behind
    used = next(one for one in json.loads(cluster.shoal("token ls", "-o", "json").stdout) if one["id"] == token["id"])
    assert (used["used_by"], used["role"]) == ("n5", "node")


def test_tokens_that_do_not_hold(cluster, tmp_path):
    whole = create(cluster, "--role", "router")
    for text, said in ((whole["token"][:-20], "copy all of it"), ("sk-shoal-1234", "a join token begins with")):
        done = join(text, tmp_path)
        assert done.returncode == 1 and said in done.stderr, done.stderr
    taken = join(whole["token"], tmp_path, "--name", "r1")
    assert taken.returncode == 1 and "there is a router/r1 already" in taken.stderr, taken.stderr

    expired = create(cluster, "--role", "router", "--ttl", "1s")
    wait_for("it to expire", lambda: "has expired" in join(expired["token"], tmp_path, "--name", "r1").stderr)

    for _ in range(3):  # some coordinators hear of it a moment later, when the host has just got through to them
        short = create(cluster, "--role", "router")
        cluster.shoal("token remove", short["id"])
        gone = join(short["token"], tmp_path, "--name", "r7")
        assert gone.returncode == 1 and "do not know this token" in gone.stderr, gone.stderr
    assert not list(tmp_path.iterdir()) and "router/r7" not in members(cluster)


def test_an_operator_joins(cluster, tmp_path):
    token = create(cluster, "--role", "operator", "--name", "alice")["token"]
    done = subprocess.run([BIN / "shoal", "join", "-", "--out", tmp_path], input=token + "\n", capture_output=True, text=True,
                          timeout=60)
    assert done.returncode == 0, done.stderr
    alice = Cluster(tmp_path, cluster.model)
    assert "operator/alice" in members(alice)
    alone = alice.shoal("member remove", "operator/alice", "--yes", check=False)
    assert alone.returncode == 1 and "can't remove itself" in alone.stderr
    cluster.shoal("member remove", "operator/alice", "--yes")
    refused = alice.shoal("member ls", "--timeout", 60, check=False)
    assert refused.returncode == 1 and "refuse the key of alice" in refused.stderr


def test_a_cluster_begins_with_keys_of_its_hosts(tmp_path):
    """Without `shoal up`: a coordinator, an operator, and a node that joins them."""
    home, port = tmp_path / "home", free_port()
    keys = {}
    for name, path in (("c1", tmp_path / "c1.key"), ("alice", home / "keys/operator.key")):
        made = shoal("identity", path, "--name", name, "-o", "json")
        assert made.returncode == 0, made.stderr
        keys[name] = json.loads(made.stdout)["key"]
    known = {"cluster_id": "6c1f0f6f1c8b4b0e9a4d1c52b7e3a990", "operators": [{"name": "alice", "key": keys["alice"]}],
             "coordinators": [{"name": "c1", "endpoint": f"tcp://127.0.0.1:{port}", "raft_id": 1, "key": keys["c1"]}]}
    for folder in (tmp_path, home / "keys"):
        (folder / "members.json").write_text(json.dumps(known))
    (tmp_path / "host").mkdir()
    coordinator = Service(tmp_path, "c1", first_start="true")
    worker = Service(tmp_path / "host", "n1", identity=tmp_path / "host/worker.key", no_preflight="true")
    alice = Cluster(home, tmp_path)
    try:
        coordinator.start().hear("READY=1")
        joined = join(create(alice, "--role", "node")["token"], tmp_path / "host", "--name", "n1")
        assert joined.returncode == 0, joined.stderr
        worker.start().hear("READY=1", 60)
        wait_for("the node to be up", lambda: alice.rows("node").get("n1", {}).get("state") == "up")
        assert set(members(alice)) == {"coordinator/c1", "node/n1", "operator/alice"}
    finally:
        worker.stop()
        coordinator.stop()
