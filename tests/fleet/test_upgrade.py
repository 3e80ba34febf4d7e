"""A fleet of the last release, installed from its package by its own collection, is upgraded by today's under streams and faults.

The tests follow each other on one fleet.
"""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from tests.e2e.cluster import BIN, ROOT, wait_for
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.e2e.tools import fetched_tool
from tests.fleet.installed import Load, built_release, make_package
from tests.fleet.machines import COORDINATORS, FLEET, GROUPS, HOSTS, ROUTERS, Machines
from tests.releases import COMMITS, LAST


@pytest.fixture(scope="module")
def machines(tmp_path_factory, slow_model):  # noqa: F811
    release = built_release(LAST)
    with Machines.booted(tmp_path_factory.mktemp("fleet"), HOSTS) as machines:
        (machines.desk / "fleet.yaml").write_text(FLEET)
        machines.take_collection(release / "ansible")
        machines.build(next(release.glob("shoal_*.deb")), slow_model, GROUPS)
        machines.write_inventory(GROUPS, router_plain_http=False)  # an inventory of that release does not ask for it
        machines.play("site")
        machines.make_key()
        yield machines


def check_no_false_verdict(machines):
    """A replica that was killed, or whose host was lost, is not sick. The leader logs verdicts only once every member is
    upgraded; until then, routers act on their own findings."""
    events = json.loads(machines.shoal("events", "--warnings", "-o", "json"))
    assert events, "the faults have left no event"
    assert [event for event in events if event["event"] == "sick"] == []
    for host in ROUTERS:
        log = machines.on(host, "journalctl", "--unit=shoal-router", "--output=cat")
        assert "event=request" in log
        assert re.findall(r"event=replica_sick.*", log) == []


def test_an_upgrade_loses_no_stream_whatever_dies(machines, tmp_path):
    """The playbook ends well, or stops and names the host that is missing; then it goes on when it is run again."""
    package = make_package(tmp_path)
    version = package.name.split("_")[1]
    subprocess.run(["dpkg", "--compare-versions", machines.version("h1"), "lt", version], check=True)
    machines.take_package(package)
    machines.take_collection(ROOT / "ansible")
    with Load(machines) as load, ThreadPoolExecutor() as pool:
        upgrade = pool.submit(machines.try_play, "upgrade")
        wait_for("the first new coordinator", lambda: upgrade.done() or version in map(machines.version, COORDINATORS), 300, 0.5)
        machines.kill(wait_for("a leader", lambda: machines.status()["leader"]), "coordinator")
        machines.kill("h2", "engine")
        load.wait_answered(1)
        machines.fault("h3", "cut")
        machines.wait_state("node", "h3", "down")
        load.wait_answered(1)
        machines.fault("h3", "clear")
        machines.wait_state("node", "h3", "up", "drained")
        machines.fault("h4", "kill")  # a power cut
        load.wait_answered(1)
        status, said = upgrade.result()
        machines.boot("h4")
        assert status == 0 or re.search(r"fatal: \[h\d", said), said
        status, said = machines.try_play("upgrade")
        assert status == 0, said
    assert {machines.version(host) for host in HOSTS} == {version}
    assert all(map(machines.has_libcurl, HOSTS))
    assert all("plain-http = true" in machines.file_of(host, "/etc/shoal/router.conf").read_text() for host in ROUTERS)
    assert "keeps serving without TLS" in said
    assert not any(machines.play("site").values())
    check_no_false_verdict(machines)


def test_removing_takes_what_the_last_release_installed_too(machines):
    machines.remove_all()
    assert machines.contents() == machines.bare


def test_a_helm_release_of_0_8_keeps_serving_plain_http_and_is_told_so(tmp_path):
    older = subprocess.run(["git", "show", f"{COMMITS['0.8.0']}:packaging/kubernetes/chart/values.yaml"], cwd=ROOT, capture_output=True,
                           text=True, check=False)
    if older.returncode != 0:
        pytest.skip("this clone lacks the history")
    said = subprocess.run([fetched_tool("helm"), "install", "shoal", ROOT / "packaging/kubernetes/chart", "--dry-run=client",
                           "--set", "image=shoal", "-f", "-"], input=older.stdout, env={"HOME": str(tmp_path)},
                          stdout=subprocess.PIPE, text=True, check=True).stdout
    manifests, notes = said.split("MANIFEST:\n")[1].split("\nNOTES:\n")
    router, = (one for one in yaml.safe_load_all(manifests) if one and one["metadata"]["name"] == "shoal-router" and "template" in one["spec"])
    words = [word.replace("$(POD_NAMESPACE)", "shoal") for word in router["spec"]["template"]["spec"]["containers"][0]["args"]]
    subprocess.run([BIN / "shoal-router", *words, "--check"], check=True)
    assert "--plain-http" in words and "--plain-http" in notes
