"""Programs of each release beside today's: a cluster that the former `shoal up` has made, in which one program after the
other is replaced, in either order, while clients are served.

Its supervisor is the former one all the time, and starts again whatever ends from the folder where it lies itself.
"""

import json
import os
import shutil
import signal
import subprocess

import httpx2
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.e2e.swarm import ShardedNodes
from tests.e2e.tools import ran_without_network
from tests.fleet.installed import Load, built_release
from tests.releases import COMMITS
from tests.support import many_keys
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel

KINDS = ["coordinator", "router", "worker", "engine"]
COORDINATORS, ROUTERS, NODES = ["c1", "c2", "c3"], ["r1", "r2"], ["n1", "n2"]


class Mixed(Cluster):
    def __init__(self, folder, older, model):
        super().__init__(folder / "state", model, "--nodes", len(NODES), "--routers", len(ROUTERS))
        self.bin = folder / "bin"
        shutil.copytree(older, self.bin)

    def urls(self):
        first = int(self.url.split(":")[2].split("/")[0])
        return [self.url.replace(str(first), str(first + number)) for number in range(len(ROUTERS))]

    def lay(self, program):
        """Puts today's program in the place of the former one. What runs goes on."""
        shutil.copy(BIN / program, self.bin / "new")
        os.replace(self.bin / "new", self.bin / program)

    def restart(self, name, number=signal.SIGTERM):
        before = self.child(name)
        self.kill(before, number)
        wait_for(f"{name} to be started again", lambda: self.child(name) not in (None, before), 60)

    def replace(self, kind, load):
        self.lay(f"shoal-{kind}")
        {"coordinator": self.new_coordinators, "router": self.new_routers, "worker": self.new_workers,
         "engine": self.new_engines}[kind](load)

    def new_coordinators(self, load):
        for name in COORDINATORS:
            self.restart(name)
            wait_for("all coordinators to be heard", lambda: self.all_heard(), 60)
            load.wait_answered(1)

    def all_heard(self):
        rows = self.rows("coordinator").values()
        return len(rows) == len(COORDINATORS) and all(row["state"] != "silent" for row in rows)

    def await_present_level(self):
        wait_for("level 8", lambda: self.status()["format_level"] == 8, 60)
        assert "format level" not in self.shoal("status").stdout

    def new_routers(self, load):
        for name, url in zip(ROUTERS, self.urls(), strict=True):
            load.avoid(url)
            self.restart(name)
            wait_for(f"{name} to serve", lambda url=url: self.serves(url), 60)
            load.avoid(None)
            load.wait_answered(1)

    def serves(self, url):
        try:
            return self.get("/v1/models", url.removesuffix("/v1"))[0] == 200
        except OSError:
            return False

    def new_workers(self, load):
        for name in NODES:
            engine = self.engine(name)
            self.restart(name, signal.SIGKILL)  # at SIGTERM this one would end its engine, too
            wait_for(f"{name} to adopt its engine", lambda name=name, engine=engine: self.engine(name) == engine, 60)
            self.ready(len(NODES))
            load.wait_answered(1)

    def new_engines(self, load):
        for name in NODES:
            before = self.engine(name)
            self.kill(before)
            wait_for(f"{name} to have another engine", lambda name=name, before=before: self.engine(name) not in (None, before), 60)
            self.ready(len(NODES))
            load.wait_answered(1)


@pytest.mark.parametrize("order", [KINDS, KINDS[::-1]], ids=["coordinators-first", "engines-first"])
@pytest.mark.parametrize("release", COMMITS)
def test_programs_of_both_releases_serve_side_by_side(tmp_path, release, slow_model, order):  # noqa: F811
    cluster = Mixed(tmp_path, built_release(release) / "bin", slow_model)
    try:
        cluster.up()
        cluster.ready(len(NODES))
        with Load(cluster, cluster.urls(), "/health") as load:
            for kind in order:
                cluster.replace(kind, load)
            pids = [*map(cluster.child, [*COORDINATORS, *ROUTERS, *NODES]), *map(cluster.engine, NODES)]
            assert not [pid for pid in pids if os.readlink(f"/proc/{pid}/exe").endswith(" (deleted)")]  # all are today's
        cluster.lay("shoal")
        cluster.await_present_level()
        cluster.shoal("tenant add", "team")
        cluster.api_key = cluster.shoal("key create", "--tenant", "team").stdout.strip()
        assert cluster.get("/v1/models")[0] == 200
    finally:
        cluster.shoal("down", check=False)


def test_more_keys_wait_for_the_last_old_program(tmp_path, slow_model):  # noqa: F811
    older, file = built_release("0.2.0") / "bin", tmp_path / "keys.yaml"
    cluster = Mixed(tmp_path, older, slow_model)

    def knows(number, url):
        cluster.api_key = many_keys.key(number)
        return cluster.serves(url)

    def replace(program, names, number=signal.SIGTERM):
        cluster.lay(program)
        for name in names:
            cluster.restart(name, number)
            wait_for("all coordinators to be heard", cluster.all_heard, 60)

    try:
        cluster.up()
        replace("shoal-coordinator", COORDINATORS[:2])
        replace("shoal-router", ROUTERS[:1])
        cluster.lay("shoal")
        file.write_text(many_keys.fleet_file(2000, 10))
        cluster.shoal("apply", file, "--timeout", 60)
        assert all(knows(1999, url) for url in cluster.urls())
        file.write_text(many_keys.fleet_file(9000, 10))
        assert "at most 8,192 API keys until all its members run" in cluster.shoal("plan", file, "--timeout", 60, check=False).stderr

        replace("shoal-coordinator", COORDINATORS[2:])
        replace("shoal-router", ROUTERS[1:])
        replace("shoal-worker", NODES, signal.SIGKILL)
        wait_for("room for more keys", lambda: cluster.shoal("plan", file, "--timeout", 60, check=False).returncode == 3)
        cluster.shoal("apply", file, "--timeout", 60)
        assert all(knows(8999, url) for url in cluster.urls())
        assert not any("state_differs" in path.read_text() for path in cluster.folder.glob("logs/c*.log"))
        listed = subprocess.check_output([older / "shoal", "key", "ls", "--dir", cluster.folder, "-o", "json", "--timeout", "60"])
        assert len(json.loads(listed)) == 9001

        (cluster.bin / "shoal-router").unlink()
        shutil.copy(older / "shoal-router", cluster.bin)
        cluster.restart("r2")
        wait_for("the warning", lambda: "too old for this many keys" in cluster.rows("router")["r2"]["reason"])
    finally:
        cluster.shoal("down", check=False)


def test_changes_roll_once_the_last_old_member_has_gone(tmp_path, slow_model):  # noqa: F811
    cluster = Mixed(tmp_path, built_release("0.2.0") / "bin", slow_model)

    def replace(program, names, number=signal.SIGTERM):
        cluster.lay(program)
        for name in names:
            cluster.restart(name, number)
            wait_for("all coordinators to be heard", cluster.all_heard, 60)

    def change(context):
        said = cluster.shoal("model set", cluster.model_name, "--context", context, "--timeout", 90).stderr
        wait_for("the new context", lambda: json.loads(cluster.get("/v1/models/tiny")[1]).get("max_model_len") == context)
        return said

    try:
        cluster.up()
        cluster.lay("shoal")
        assert "Warning" in change(1024)
        replace("shoal-coordinator", COORDINATORS)
        replace("shoal-router", ROUTERS)
        assert "Warning" in change(900) and set(cluster.rows("replica")) == {"tiny/1", "tiny/2"}
        wait_for("the old node to be named", lambda: "node n1 is too old" in cluster.shoal("status").stdout)
        assert cluster.status()["format_level"] == 1
        replace("shoal-worker", NODES, signal.SIGKILL)
        cluster.await_present_level()
        cluster.lay("shoal-engine")  # the old replicas' engines are still the former release's
        with Load(cluster, cluster.urls(), "/health"):
            assert "Warning" not in change(800)
            wait_for("the old replicas to leave", lambda: set(cluster.rows("replica")) == {"tiny/3", "tiny/4"}, 90)
    finally:
        cluster.shoal("down", check=False)


@pytest.mark.parametrize("programs", [["shoal-engine"], ["shoal-engine", "shoal-worker"]], ids=["engine", "node"])
def test_the_last_release_refuses_sparse_attention(tmp_path, slow_model, programs):  # noqa: F811
    """A node may go back to it after the format level has risen. Its agent skips the setting, which it does not know."""
    older = built_release("0.2.0") / "bin"
    cluster = Cluster(tmp_path / "state", slow_model, "--nodes", 1, "--coordinators", 1)
    cluster.bin = tmp_path / "bin"
    cluster.bin.mkdir()
    for name in ["shoal", *(f"shoal-{kind}" for kind in KINDS)]:
        shutil.copy(BIN / name, cluster.bin)
    try:
        cluster.up()
        for name in programs:
            (cluster.bin / name).unlink()
            shutil.copy(older / name, cluster.bin)
        Mixed.restart(cluster, "n1")
        cluster.shoal("model add", slow_model, "--name", "long", "--attention", "sparse", "--detach")
        wait_for("the refusal", lambda: cluster.rows("replica").get("long/1", {}).get("state") == "failed")
    finally:
        cluster.shoal("down", check=False)


def test_no_old_program_serves_the_base_under_an_adapters_name(tmp_path):
    model, older = TinyModel(3), built_release("0.2.0") / "bin"
    model.write(tmp_path / "base.gguf")
    add = ("model add", TinyAdapter(model).write(tmp_path / "red"), "--base", "base", "--timeout", 60)
    cluster = Mixed(tmp_path, older, tmp_path / "base.gguf")

    def replace(program, names, number=signal.SIGTERM):
        cluster.lay(program)
        for name in names:
            cluster.restart(name, number)
            wait_for("all coordinators to be heard", cluster.all_heard, 60)

    def ask(name, url):
        """The text, or the error's message."""
        body = {"model": name, "prompt": "The small fish", "max_tokens": 16, "temperature": 0, "ignore_eos": True}
        answer = httpx2.post(f"{url}/completions", json=body, headers={"Authorization": f"Bearer {cluster.api_key}"}, timeout=60).json()
        return answer["choices"][0]["text"] if "choices" in answer else answer["error"]["message"]

    try:
        cluster.up()
        first, second = cluster.urls()
        cluster.lay("shoal")
        assert "0.3.0" in cluster.shoal(*add, check=False).stderr
        replace("shoal-coordinator", COORDINATORS)
        replace("shoal-worker", NODES, signal.SIGKILL)
        assert "0.3.0" in cluster.shoal(*add, check=False).stderr and "red" not in cluster.shoal("model ls").stdout
        replace("shoal-router", ROUTERS)
        cluster.await_present_level()
        cluster.shoal(*add)
        wait_for("the old engines to be named", lambda: "LoRA" in ask("red", first))
        cluster.lay("shoal-engine")
        cluster.kill(cluster.engine("n1"))
        line = json.dumps({"id": 1, "prompt": "The small fish", "max_tokens": 16, "temperature": 0, "ignore_eos": True})
        red = json.loads(subprocess.check_output([BIN / "shoal", "run", tmp_path / "base.gguf", "--adapter", add[1], "--jsonl"],
                                                 input=line, text=True))["text"]
        wait_for("the new engine", lambda: ask("red", first) == red)
        assert {ask("red", first) for _ in range(20)} == {red} != {ask("base", first)}

        (cluster.bin / "shoal-router").unlink()
        shutil.copy(older / "shoal-router", cluster.bin)
        cluster.restart("r2")
        wait_for("the old router", lambda: cluster.serves(second) and ask("base", second) == ask("base", first))
        assert ask("red", second) != ask("base", first)
    finally:
        cluster.shoal("down", check=False)


def test_nodes_that_seed_only_whole_models_give_and_take_shards(tmp_path):
    with ShardedNodes(tmp_path, count=3, shards=3, rate_mib=100) as sharded:
        old, first = sharded.workers["n2"], sharded.workers["n1"]
        old.stop()
        old.words[old.words.index(BIN / "shoal-worker")] = built_release("0.6.0") / "bin/shoal-worker"
        sharded.join("n2")
        sharded.operator.shoal("node cordon", "n3")
        sharded.spread("wide", 2)
        first.stop()
        first.write(models_rate_mib=0)
        first.start()
        sharded.operator.shoal("node uncordon", "n3")
        sharded.spread("wide", 3)
        assert sharded.has_all("n2") and sharded.has_all("n3")


@pytest.mark.parametrize("release", ["0.1.0", "0.2.0"])  # from before regions
def test_an_older_router_rejects_a_tenant_that_must_stay_in_a_region(tmp_path, release, slow_model):  # noqa: F811
    """It can't keep the rule. Here it starts from the view that a newer one has saved."""
    cluster = Cluster(tmp_path / "state", slow_model, "--coordinators", 1, "--nodes", 1).up()
    try:
        cluster.shoal("tenant add", "clinic")
        cluster.shoal("tenant set", "clinic", "--within", "region=eu")
        key = cluster.shoal("key create", "--tenant", "clinic").stdout.strip()
    finally:
        cluster.down()
    router = subprocess.Popen([built_release(release) / "bin/shoal-router", "--identity", cluster.folder / "keys/r1.key", "--members",
                               cluster.folder / "keys/members.json", "--state", cluster.folder / "r1", "--listen",
                               cluster.url.split("/")[2]])

    def status(api_key):
        try:
            return httpx2.get(f"{cluster.url}/models", headers={"Authorization": f"Bearer {api_key}"}).status_code
        except httpx2.TransportError:
            return None

    try:
        wait_for("it serves other tenants", lambda: status(cluster.api_key) == 200)
        assert status(key) == 401
    finally:
        router.kill()
        router.wait()


def test_up_keeps_a_plain_listener_of_0_8_and_says_so(request, tmp_path, slow_model):  # noqa: F811
    if ran_without_network(request, tmp_path):
        return
    cluster = Cluster(tmp_path / "state", slow_model, "--coordinators", 1, "--nodes", 1, "--listen", "0.0.0.0")
    cluster.bin = built_release("0.8.0") / "bin"
    cluster.up().down()
    cluster.bin = BIN
    try:
        assert "serving with --plain-http" in cluster.shoal("up", "--listen", "0.0.0.0").stderr
        assert cluster.get("/v1/models")[0] == 200
    finally:
        cluster.down()
