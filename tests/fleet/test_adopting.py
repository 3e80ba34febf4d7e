"""A cluster of the last release, run by hand on several machines, is taken over by the playbooks while clients are served."""

import json
import re
import shutil
import subprocess
import urllib.request

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.fleet.installed import Load, built_release, make_package
from tests.fleet.machines import Machines
from tests.releases import LAST

PLACES = {"h1": {"coordinator": "c1", "router": "r1"}, "h2": {"coordinator": "c2", "router": "r2", "worker": "n1"},
          "h3": {"coordinator": "c3", "worker": "n2"}}
GROUPS = {f"{program}s": [host for host, names in PLACES.items() if program in names] for program in ("coordinator", "router", "worker")}
MODEL = "/srv/tiny.gguf"
MORE = {"coordinator": "", "router": "--listen 0.0.0.0:8000", "worker": "--host {address}"}
UNIT = """[Service]
Environment=LD_LIBRARY_PATH=/opt/serving/lib
ExecStart=/opt/serving/bin/shoal-{program} --identity /srv/serving/keys/{name}.key --members /srv/serving/keys/members.json \
--state /srv/serving/{name} {more}
Restart=always
[Install]
WantedBy=multi-user.target
"""


def make_state(folder, older, model, addresses):
    """What `shoal up` of that release has stored, with the machines' addresses; the model is where they will have it."""
    (folder / "srv").mkdir()
    shutil.copy(model, folder / "srv/tiny.gguf")
    cluster = Cluster(folder / "state", MODEL, "--nodes", 2, "--routers", 2)
    cluster.folder.mkdir(mode=0o700)
    (cluster.folder / "hosts.json").write_text(json.dumps({
        name: {"address": addresses[host], "enter": ["env"]} for host, names in PLACES.items() for name in names.values()}))
    cluster.bin = older
    words = ["mount --bind", f"{folder}/srv", "/srv && ip link set lo up && ip link add ours type bridge && ip link set ours up"]
    words += [f"&& ip address add {address}/32 dev ours" for address in addresses.values()]
    cluster.within = ["unshare", "--mount", "--net", "sh", "-c", " ".join([*words, '&& exec "$@"']), "sh"]
    cluster.up()
    cluster.down()
    return cluster


class ByHand(Machines):
    """Programs of another release under units of somebody's own."""

    def lay(self, older, cluster):
        needed = subprocess.run(["ldd", *older.glob("shoal-*")], check=True, capture_output=True, text=True).stdout
        for host, names in PLACES.items():
            shutil.copytree(older, self.file_of(host, "/opt/serving/bin"))
            self.file_of(host, "/opt/serving/lib").mkdir()
            for library in set(re.findall(r"=> (/\S+)", needed)):
                if "/libc." not in library and not self.file_of(host, library).exists():
                    shutil.copy(library, self.file_of(host, "/opt/serving/lib"))
            keys = self.file_of(host, "/srv/serving/keys")
            keys.mkdir(parents=True)
            shutil.copy(cluster.folder / "keys/members.json", keys)
            shutil.copy(cluster.folder.parent / "srv/tiny.gguf", self.file_of(host, MODEL))
            for program, name in names.items():
                shutil.copytree(cluster.folder / name, self.file_of(host, f"/srv/serving/{name}"))
                shutil.copy(cluster.folder / f"keys/{name}.key", keys)
                unit = UNIT.format(program=program, name=name, more=MORE[program].format(address=self.hosts[host]))
                self.file_of(host, f"/etc/systemd/system/our-{program}.service").write_text(unit)
        shutil.copy(cluster.folder / "keys/operator.key", self.file_of("h1", "/srv/serving/keys"))
        for host, names in PLACES.items():
            self.on(host, "systemctl", "enable", "--now", *(f"our-{program}" for program in names))
        self.api_key = cluster.api_key

    def describe(self):
        """The inventory, with the names and ports that the cluster has."""
        members = json.loads(self.file_of("h1", "/srv/serving/keys/members.json").read_text())["coordinators"]
        ports = {member["name"]: int(member["endpoint"].rsplit(":", 1)[1]) for member in members}
        self.write_inventory(GROUPS, shoal_model=MODEL, places={
            host: {"names": names, "port": ports[names["coordinator"]]} for host, names in PLACES.items()},
            host_names="{{ places[inventory_hostname].names }}", coordinator_port="{{ places[inventory_hostname].port }}")

    def serves(self):
        """Both routers have both replicas."""
        try:
            for host in GROUPS["routers"]:
                with urllib.request.urlopen(f"http://{self.hosts[host]}:8000/metrics", timeout=10) as answer:
                    if "\nshoal_replicas_serving 2\n" not in answer.read().decode():
                        return False
        except OSError:
            return False
        return True


@pytest.fixture
def machines(tmp_path, slow_model):  # noqa: F811
    older = built_release(LAST) / "bin"
    with ByHand.booted(tmp_path, list(PLACES)) as machines:
        machines.take_package(make_package(tmp_path))
        machines.lay(older, make_state(tmp_path, older, slow_model, machines.hosts))
        machines.describe()
        wait_for("the former programs to serve", machines.serves, 60)
        yield machines


def test_programs_that_were_set_up_by_hand_are_taken_over(machines):
    with Load(machines, probe="/health"):
        machines.play("adopt")
        machines.play("site")
    assert not any(machines.play("site").values())
    assert machines.shoal("tenant", "ls").split()[3:4] == ["default"]
    for host in PLACES:
        assert "/opt/serving" not in machines.on(host, "ps", "-e", "-o", "args")
