"""What else happens to a fleet in a year, in that order and on one fleet; what disturbs a cluster does so under streams."""

import json
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.fleet.installed import Load, make_package
from tests.fleet.machines import COORDINATORS, HOSTS, PAGER_KEY, ROUTERS, Machines

GROUPS = {"coordinators": COORDINATORS, "routers": ROUTERS, "workers": ["h2", "h3"], "monitoring": ["h3"]}
JOINED = {**GROUPS, "routers": [*GROUPS["routers"], "h4"], "workers": [*GROUPS["workers"], "h4"]}


@pytest.fixture(scope="module")
def machines(tmp_path_factory, slow_model):  # noqa: F811
    with Machines.booted(tmp_path_factory.mktemp("fleet"), HOSTS) as machines:
        yield machines.build(make_package(tmp_path_factory.mktemp("older"), "-D", "CPACK_PACKAGE_VERSION=0.0.1"), slow_model, GROUPS)


def test_preflight_names_what_is_unfit_and_changes_nothing(machines):
    said = machines.play("preflight", fails=True)
    assert re.search(r"h3 has [12]\.", said) and "preflight_disk_gib" in said and "Preflight failed on: h1, h2, h3" in said
    assert not any(machines.play("preflight", "-e", "preflight_disk_gib=0").values())
    assert machines.contents() == machines.bare


def test_site_makes_a_cluster_that_is_watched(machines):
    machines.play("site", "--check")
    assert machines.contents() == machines.bare
    machines.play("site")
    machines.shoal("tenant", "add", "team")
    machines.make_key()
    assert machines.ask("Once") == 8
    assert not any(machines.play("monitoring").values())


def test_the_cluster_is_watched_and_only_that_host_reads_its_metrics(machines):
    def health():
        question = "import urllib.request; print(urllib.request.urlopen('http://127.0.0.1:9090/api/v1/targets').read().decode())"
        return [target["health"] for target in json.loads(machines.on("h3", "python3", "-c", question))["data"]["activeTargets"]]

    wait_for("Prometheus to read every program", lambda: health() == ["up"] * 7, 60)
    settings = "--config.file=/etc/prometheus/shoal/alertmanager.yml"
    assert machines.on("h3", "amtool", "config", "routes", "test", settings, "severity=page").strip() == "pagerduty"
    assert machines.on("h3", "cat", "/etc/prometheus/pagerduty.key") == PAGER_KEY
    with pytest.raises(TimeoutError):
        socket.create_connection((machines.hosts["h1"], 7491), timeout=2)


def test_a_backup_brings_back_what_it_has(machines):
    machines.play("backup")
    [first] = machines.desk.glob("backups/*")
    machines.shoal("tenant", "add", "between")
    machines.play("backup")
    machines.shoal("tenant", "add", "later")
    assert "backup_confirmed" in machines.play("restore", fails=True)
    assert "later" in machines.shoal("tenant", "ls")
    machines.play("restore", "-e", "backup_confirmed=true")
    assert re.findall("between|later", machines.shoal("tenant", "ls")) == ["between"]
    machines.play("restore", "-e", "backup_confirmed=true", "-e", f"backup_file={first.name}")
    assert re.findall("between|later|team", machines.shoal("tenant", "ls")) == ["team"]
    assert machines.ask("Once") == 8


def test_a_machine_joins_and_nothing_else_starts_again(machines):
    before = machines.main_pids("coordinator", "router", "worker")
    machines.write_inventory(JOINED)
    with Load(machines):
        machines.play("site")
    after = machines.main_pids("coordinator", "router", "worker")
    assert [place for place, pid in before.items() if pid != "0" and after[place] != pid] == []
    assert after["h4", "router"] != "0" != after["h4", "worker"]
    assert machines.on("h4", "pgrep", "shoal-engine")


def test_new_weights_under_the_old_name_roll_and_survive_a_restart(machines, slow_model):  # noqa: F811
    def shown():
        return json.loads(machines.shoal("model", "show", "tiny", "-o", "json"))

    def ask():
        while not is_over.wait(0.2):
            assert machines.ask("Once") == 8

    first, is_over = shown(), threading.Event()
    weights = bytearray(slow_model.read_bytes())
    weights[-100] ^= 1
    (machines.desk / "tiny.gguf").write_bytes(weights)
    with ThreadPoolExecutor() as pool:
        asking = pool.submit(ask)
        try:
            machines.play("site")
        finally:
            is_over.set()
        asking.result()
    assert shown()["files"] != first["files"]
    for host in JOINED["workers"]:
        assert machines.file_of(host, first["path"]).read_bytes() == slow_model.read_bytes()
        assert machines.file_of(host, shown()["path"]).read_bytes() == weights
    machines.on("h4", "systemctl", "restart", "shoal-worker")
    assert not any(machines.play("site").values())  # which waits for all replicas


def test_an_upgrade_takes_the_leader_last_and_never_the_last_ready_replica(machines, tmp_path):
    def workers():
        return {row["name"]: row["state"] for row in machines.status()["rows"] if row["role"] == "node"}

    def elections(host):
        return machines.on(host, "journalctl", "--unit=shoal-coordinator", "--output=cat").count("leading=1")

    machines.take_package(make_package(tmp_path))
    with Load(machines):
        machines.play("drain", "--limit", "h3,h4")
        assert workers() == {"h2": "up", "h3": "drained", "h4": "drained"}
        engines = machines.on("h2", "pgrep", "shoal-engine")
        won, leader = {host: elections(host) for host in COORDINATORS}, machines.status()["leader"]
        said = machines.play("upgrade", fails=True)
        assert "the last ready replica of tiny" in said and machines.on("h2", "pgrep", "shoal-engine") == engines
        machines.play("undrain", "--limit", "h3,h4")
        assert set(workers().values()) == {"up"}
    order = re.findall(r"TASK \[Run the new coordinator\].*?changed: \[(h\d)\]", said, re.DOTALL)
    assert sorted(order) == COORDINATORS
    assert order[-1] == leader or elections(order[-1]) > won[order[-1]]  # a busy machine may have elected it meanwhile


def test_an_upgrade_stops_at_a_host_that_does_not_come_back_and_goes_on_there(machines):
    settings = machines.file_of("h4", "/etc/shoal/worker.conf")
    right = settings.read_text()
    settings.write_text(right + "colour = green\n")
    with Load(machines):
        assert "the last ready replica of tiny" in machines.play("upgrade", "-e", "upgrade_batch=100%", fails=True)
        said = machines.play("upgrade", "-e", "upgrade_batch=2", fails=True)
        assert said.count("PLAY [Upgrade the workers]") == 2
        assert "shoal-worker.service on h4" in said and "unknown key" in said
        settings.write_text(right)
        assert {host for host, changes in machines.play("upgrade").items() if changes} == {"h4"}
    assert not any(machines.play("site").values())


def test_a_machine_that_was_lost_comes_back_newly_installed(machines):
    with Load(machines):
        machines.reinstall("h4")
        machines.let_in((machines.desk / "id.pub").read_text())
        machines.play("site")
        assert machines.on("h4", "pgrep", "shoal-engine")


def names_h4(table):
    """In its first column. A member's random key may have those letters too."""
    return re.search(r"(?m)^(\w+/)?h4\b", table)


def test_a_machine_that_does_not_come_back_is_forgotten(machines):
    machines.reinstall("h4")
    machines.wait_state("node", "h4", "down")
    machines.shoal("node", "remove", "h4", "--dead", "--yes")
    for role in ("node", "router"):
        machines.shoal("member", "remove", f"{role}/h4", "--yes")
    assert not names_h4(machines.shoal("member", "ls") + machines.shoal("node", "ls"))
    assert machines.ask("Once") == 8
    machines.let_in((machines.desk / "id.pub").read_text())
    machines.play("site")  # its name is free for another
    assert machines.ask("Once", "h4") == 8


def test_a_lost_coordinator_is_replaced(machines):
    machines.reinstall("h1")
    machines.let_in((machines.desk / "id.pub").read_text())
    machines.play("site")
    wait_for("h1 to vote", lambda: [one["role"] for one in json.loads(machines.shoal("coordinator", "ls", "-o", "json"))] == ["votes"] * 3, 60)
    assert machines.ask("Once") == 8


def test_keys_are_replaced_while_clients_are_served(machines):
    def keys():
        members = json.loads(machines.shoal("member", "ls", "-o", "json"))
        return {(one["role"], one["name"]): one["key"] for one in members if one["role"] != "coordinator"}

    before = keys()
    with Load(machines):
        machines.play("rotate", "-e", "host_key_age=1s")
    after = keys()
    assert after.keys() == before.keys() and not set(after.values()) & set(before.values())
    assert not any(machines.play("rotate").values())


def test_a_machine_leaves_nothing_and_joins_without_a_look_at_the_others(machines):
    with Load(machines):
        machines.play("remove", "--limit", "h4")
        assert machines.files("h4") == machines.bare["h4"]
        assert not names_h4(machines.shoal("member", "ls"))
        assert machines.play("site", "--limit", "h4").keys() == {"h4"}
        machines.wait_state("node", "h4", "up")
    assert machines.ask("Once", "h4") == 8


def test_the_cluster_goes_only_when_all_hosts_are_named(machines):
    assert "Choose the hosts with --limit" in machines.play("remove", fails=True)
    machines.remove_all()
    assert machines.contents() == machines.bare
