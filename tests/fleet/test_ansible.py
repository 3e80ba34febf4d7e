"""The collection from bare machines to bare machines: installed, checked, run twice, removed.

The tests follow each other on one fleet, with as few runs of playbooks as show that. test_upgrade.py and test_year.py
have the rest of a fleet's life.
"""

import json
import os
import re
import shutil
import socket
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.e2e.conftest import slow_model  # noqa: F401
from tests.e2e.traces import TRACES, Desk
from tests.fleet.installed import make_package
from tests.fleet.machines import COORDINATORS, FLEET, GROUPS, HOSTS, ROUTERS, Machines, ansibles, run_tool


@pytest.fixture(scope="module")
def machines(tmp_path_factory, slow_model):  # noqa: F811
    with Machines.booted(tmp_path_factory.mktemp("fleet"), HOSTS) as machines:
        (machines.desk / "fleet.yaml").write_text(FLEET)
        yield machines.build(make_package(tmp_path_factory.mktemp("package")), slow_model, GROUPS)


def test_ansible_lint_has_nothing_against_it(tmp_path):
    linting = [ansible for ansible in ansibles() if os.path.exists(os.path.join(ansible, "ansible-lint"))]
    if not linting:
        pytest.skip("there is no ansible-lint")
    run_tool(tmp_path, linting[0], "ansible-galaxy", "collection", "install", ROOT / "ansible")  # its own names are looked up
    copy = tmp_path / "fleet"  # and its root is looked for by git; with a path, one file would be checked
    shutil.copytree(ROOT / "ansible", copy)
    subprocess.run(["git", "init", "--quiet", copy], check=True)
    status, said = run_tool(tmp_path, linting[0], "ansible-lint", "--offline", "--strict", cwd=copy)
    assert status == 0 and "Profile 'production' was required, and it passed" in said, said


def test_the_collection_comes_from_a_git_url_too(tmp_path):
    subprocess.run(["git", "clone", "--quiet", "--depth=1", f"file://{ROOT}", tmp_path / "clone"], check=True)
    status, said = run_tool(tmp_path, ansibles()[0], "ansible-galaxy", "collection", "install", "--collections-path", tmp_path,
                            f"git+file://{tmp_path}/clone#/ansible/")
    assert status == 0 and (tmp_path / "ansible_collections/shoal/fleet/playbooks/site.yml").exists(), said


def test_check_mode_on_bare_machines_does_nothing(machines):
    changes = machines.play("site", "--check")
    assert changes.keys() == set(HOSTS) and all(changes.values())
    assert machines.contents() == machines.bare
    assert not any(map(machines.has_libcurl, HOSTS))


def test_a_new_fleet_needs_a_certificate_or_the_word_for_plain_http(machines):
    machines.write_inventory(GROUPS, router_plain_http=False)
    said = machines.play("site", "--check", fails=True)
    machines.write_inventory(GROUPS)
    assert "Set router_tls_pem, or router_plain_http: true" in " ".join(said.split())


def test_site_leads_from_bare_machines_to_an_answer(machines):
    machines.play("site")
    machines.make_key()  # for the tenant of fleet.yaml
    assert [machines.ask("Once", router) for router in ROUTERS] == [8, 8]
    assert sum(row["role"] == "replica" for row in machines.status()["rows"]) == 3
    assert not any(row.get("pull_trouble") for row in machines.status()["rows"])


def test_the_package_brings_what_its_programs_load(machines):
    assert all(map(machines.has_libcurl, HOSTS))


def test_a_router_has_no_weights(machines):
    files = [path for path in machines.file_of("h1", "/var/lib/shoal").rglob("*.gguf*") if path.is_file()]
    assert 0 < sum(path.stat().st_blocks * 512 for path in files) < (machines.desk / "tiny.gguf").stat().st_size / 2


def test_a_coordinator_without_engines_beside_it_misses_its_leader_sooner(machines):
    settings = [machines.file_of(host, "/etc/shoal/coordinator.conf").read_text() for host in COORDINATORS]
    assert [re.findall(r"election-ms = (\d+)", text) for text in settings] == [["200"], ["300"], ["300"]]


def test_no_secret_leaves_its_host(machines):
    texts = {host: [path.read_text() for path in machines.file_of(host, "/etc/shoal").iterdir()] for host in COORDINATORS}
    for host, its in texts.items():
        secrets = [text.split('"secret": "')[1][:40] for text in its if '"secret"' in text]
        others = "".join(text for other, these in texts.items() if other != host for text in these)
        assert secrets and not any(secret in others for secret in secrets)


def test_the_firewall_closes_what_only_hosts_need(machines):
    inner, outer = (machines.hosts["h1"], 7401), (machines.hosts["h1"], 8000)
    socket.create_connection(outer, timeout=60).close()
    with pytest.raises(TimeoutError):
        socket.create_connection(inner, timeout=2)
    machines.on("h2", "python3", "-c", f"import socket; socket.create_connection({inner})")
    assert "tcp dport 9 drop" in machines.on("h1", "nft", "list", "table", "inet", "theirs")


def test_a_second_run_changes_nothing_with_any_ansible(machines):
    assert not any(machines.play("site", ansible=ansibles()[-1]).values())  # the system's; all other runs are ours
    assert not any(machines.play("site", "--check").values())


def test_trouble_is_traced_from_another_machines_home(machines, tmp_path):
    def shoal(*words):
        done = subprocess.run([BIN / "shoal", *words], env={"HOME": str(tmp_path)}, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    machines.write_inventory(GROUPS, firewall_operators=[f"10.{machines.subnet}.255.254"])
    (machines.desk / "admit.yml").write_text(json.dumps([{"hosts": "all", "roles": ["shoal.fleet.host", "shoal.fleet.firewall"]}]))
    machines.play("admit.yml")
    shoal("join", machines.shoal("token", "create", "--role", "operator", "--name", "dave", "--access", "admin").strip())
    desk = Desk(shoal, f"http://{machines.hosts['h1']}:8000/v1", lambda node: machines.kill(node, "engine"))
    for trace in TRACES:
        trace(desk)


def test_a_host_runs_a_second_router_and_the_admin_api(machines):
    options = {"issuer": "company", "client-id": "shoal-api", "url": "http://127.0.0.1:8100", "router-url": "http://127.0.0.1:8000"}
    machines.write_inventory({**GROUPS, "api": ["h1"]}, router_count=2, api_options=options)
    (machines.desk / "more.yml").write_text(json.dumps([{"hosts": "h1", "roles": ["shoal.fleet.host", "shoal.fleet.router", "shoal.fleet.api"]}]))
    assert machines.play("more.yml", "--check")["h1"] > 0
    machines.play("more.yml")
    assert machines.play("more.yml") == {"h1": 0}
    assert "h1-r2" in [row["name"] for row in machines.status()["rows"] if row["role"] == "router"]
    assert [machines.ask("Once", "h1") for _ in range(8)] == [8] * 8
    for url in ("7472/metrics", "8100/openapi.json"):
        machines.on("h1", "python3", "-c", f"import urllib.request; urllib.request.urlopen('http://127.0.0.1:{url}')")


def test_removing_leaves_the_machines_bare(machines):
    machines.remove_all()
    assert [(host, item) for host, found in machines.contents().items() for item in found ^ machines.bare[host]] == []
