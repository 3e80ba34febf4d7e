"""Programs of the last release beside today's: a cluster that the former `shoal up` has made, in which one program after the
other is replaced, in either order, while clients are served.

Its supervisor is the former one all the time, and starts again whatever ends from the folder where it lies itself.
"""

import os
import shutil
import signal
import subprocess

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.e2e.tools import ran_without_network
from tests.fleet.installed import Load, built_release
from tests.releases import BELOW_FLOOR, LAST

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
def test_programs_of_both_releases_serve_side_by_side(tmp_path, slow_model, order):  # noqa: F811
    cluster = Mixed(tmp_path, built_release(LAST) / "bin", slow_model)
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


def test_before_the_last_releases_leader_changes_go_ahead_without_a_forecast(tmp_path, slow_model):  # noqa: F811
    cluster = Mixed(tmp_path, built_release(LAST) / "bin", slow_model)
    try:
        cluster.up()
        cluster.lay("shoal")
        (tmp_path / "fleet.yaml").write_text("tenants: {team: {}}")
        planned = cluster.shoal("plan", tmp_path / "fleet.yaml", check=False)
        assert planned.returncode == 3 and "no forecast" in planned.stdout
        assert "no forecast" in cluster.shoal("apply", tmp_path / "fleet.yaml").stderr
        assert "no forecast" in cluster.shoal("model set", cluster.model_name, "--context", 900, "--timeout", 90).stderr
    finally:
        cluster.shoal("down", check=False)


def test_a_cluster_below_the_floor_is_told_what_to_do_and_then_works(tmp_path, slow_model):  # noqa: F811
    older = built_release(BELOW_FLOOR) / "bin"
    cluster = Mixed(tmp_path, older, slow_model)

    def put_back(program, name):
        (cluster.bin / program).unlink()
        shutil.copy(older / program, cluster.bin)
        cluster.restart(name, signal.SIGKILL)

    try:
        cluster.up()
        cluster.shoal("tenant add", "team")
        key = cluster.shoal("key create", "--tenant", "team").stdout.strip()
        cluster.lay("shoal")
        refused = cluster.shoal("tenant add", "other", check=False)
        assert refused.returncode == 1 and all(words in refused.stderr for words in (BELOW_FLOOR, LAST, "stop them all")), refused.stderr

        cluster.down()
        for kind in KINDS:
            cluster.lay(f"shoal-{kind}")
        cluster.up().ready(len(NODES))
        cluster.await_present_level()
        cluster.api_key = key
        assert cluster.get("/v1/models")[0] == 200

        old = subprocess.run([older / "shoal", "tenant", "add", "other", "--dir", cluster.folder], capture_output=True, text=True, check=False)
        assert old.returncode == 1 and BELOW_FLOOR in old.stderr and "other" not in cluster.shoal("tenant ls").stdout
        put_back("shoal-router", "r2")
        put_back("shoal-worker", "n2")
        for member in ("r2", "n2"):
            said = f"{member}: gets no updates, because it runs shoal {BELOW_FLOOR}"
            wait_for(f"{member} to be named", lambda said=said: said in " ".join(cluster.shoal("status").stdout.split()))
    finally:
        cluster.shoal("down", check=False)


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
