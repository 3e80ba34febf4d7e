"""shoal's package and units under a real systemd, while clients are served."""

import json
import re

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.fleet.installed import PLACES, Installed, Load, make_keys, make_package

from booted import why_not  # isort: skip


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow_model):  # noqa: F811
    missing = why_not()
    if missing:
        pytest.skip(f"no hosts can be booted here: {missing}")
    folder = tmp_path_factory.mktemp("fleet")
    cluster = Installed(folder / "hosts")
    try:
        yield cluster.build(make_package(folder), make_keys(folder, slow_model), slow_model)
    finally:
        cluster.down()


def test_no_stream_notices_a_reload_or_a_restart(cluster):
    engines = {host: cluster.engines(host) for host in ("h2", "h3")}
    assert all(engines.values())
    with Load(cluster) as load:
        for name in PLACES:
            cluster.control(name, "reload")
            load.wait_answered(1)
            before = cluster.property(name, "MainPID")
            cluster.control(name, "restart")
            cluster.wait_active(name)
            assert cluster.property(name, "MainPID") != before
    assert {host: cluster.engines(host) for host in engines} == engines


def test_the_journal_has_each_line_with_its_level_and_the_engines_too(cluster):
    def lines():
        said = cluster.on("h2", "journalctl", "--unit=shoal-*", "--all", "--output=json", "--output-fields=MESSAGE,PRIORITY")
        entries = [entry for entry in map(json.loads, said.splitlines()) if " level=" in entry["MESSAGE"]]
        return {(*re.search(r" level=(\w+).* room=(\S+)", entry["MESSAGE"]).groups(), entry["PRIORITY"]) for entry in entries}

    engine, = cluster.engines("h2")
    assert "room=engine event=ready" in cluster.on("h2", "journalctl", "--unit=shoal-worker", "--priority=6..6", "--output=cat")
    cluster.on("h2", "kill", "-KILL", engine)
    wait_for("a warning", lambda: any(level == "warn" for level, _, _ in lines()))
    assert {(level, priority) for level, _, priority in lines()} <= {("info", "6"), ("warn", "4"), ("error", "3")}


def test_a_reboot_drains_the_engines_first(cluster):
    cluster.wait_ready()
    with Load(cluster):
        cluster.reboot("h3")
        cluster.wait_ready()
    before = cluster.on("h3", "journalctl", "--boot=-1", "--unit=shoal-*", "--no-pager", "--output=cat")
    assert "state=stopped" in before, before


def test_stopping_the_engines_unit_drains_them(cluster):
    cluster.wait_ready()
    with Load(cluster):
        cluster.on("h3", "systemctl", "stop", "shoal-engines")
        assert cluster.engines("h3") == []
        cluster.control("n2", "start")
        cluster.wait_ready()


def test_a_loop_that_hangs_is_restarted(cluster):
    drop_in = cluster.file_of("h1", "/etc/systemd/system/shoal-coordinator.service.d")
    drop_in.mkdir(exist_ok=True)
    (drop_in / "soon.conf").write_text("[Service]\nWatchdogSec=5\n")
    cluster.on("h1", "systemctl", "daemon-reload")
    cluster.control("c1", "restart")
    cluster.on("h1", "kill", "-STOP", cluster.property("c1", "MainPID"))
    wait_for("a restart", lambda: cluster.property("c1", "NRestarts") != "0", 120)
    cluster.wait_active("c1")


def test_removing_the_package_keeps_the_state_and_purging_takes_it(cluster):
    state = cluster.file_of("h1", "/var/lib/shoal")
    cluster.on("h1", "apt-get", "remove", "--yes", "shoal")
    assert cluster.on("h1", "sh", "-c", "pgrep shoal || true") == ""
    assert (state / "coordinator/first-start").exists()
    cluster.on("h1", "apt-get", "purge", "--yes", "shoal")
    assert not state.exists()
