"""Ubuntu 24.04, as most GPU fleets run it: the package built on Debian 12, installed by the collection on hosts that boot."""

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.fleet.installed import make_package
from tests.fleet.machines import COORDINATORS, ROUTERS, Machines

GROUPS = {"coordinators": COORDINATORS, "routers": ROUTERS, "workers": ["h2", "h3"]}


@pytest.fixture(scope="module")
def machines(tmp_path_factory, tiny_model):  # noqa: F811
    with Machines.booted(tmp_path_factory.mktemp("fleet"), COORDINATORS, "ubuntu24.04") as machines:
        (machines.desk / "fleet.yaml").write_text("models:\n  tiny: {replicas: 2}\ntenants:\n  team: {}\n")
        yield machines.build(make_package(tmp_path_factory.mktemp("package")), tiny_model, GROUPS)


def test_site_leads_from_bare_machines_to_an_answer(machines):
    assert "Ubuntu 24.04" in machines.on("h1", "cat", "/etc/os-release")
    machines.write_inventory(GROUPS, router_labels={"region": "eu"})
    machines.play("site")
    assert [row["labels"] for row in machines.status()["rows"] if row["role"] == "router"] == [{"region": "eu"}] * 2
    machines.make_key()
    assert [machines.ask("Once", router) for router in ROUTERS] == [8, 8]
    assert all(map(machines.has_libcurl, COORDINATORS))


def test_a_second_run_changes_nothing(machines):
    assert machines.play("site") == dict.fromkeys(COORDINATORS, 0)


def test_a_host_serves_again_after_a_reboot(machines):
    machines.reboot("h2")
    machines.fault("h3", "kill")
    machines.wait_state("node", "h3", "down")
    wait_for("a replica", lambda: any((row["role"], row["state"]) == ("replica", "ready") for row in machines.status()["rows"]), 60, 0.5)
    assert machines.ask("Once", "h2") == 8
