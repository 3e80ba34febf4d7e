"""A wrong clock, a restore and a failed write cost clients nothing, and `status` names them. The programs run as services, each with its own clock."""

import contextlib
import json
import re
import shlex
import shutil
import signal
import subprocess

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.members import make_certificate, make_key
from tests.e2e.services import Service

YEAR_S = 365 * 86400


@pytest.fixture(scope="module")
def site(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("site")
    cluster = Cluster(folder / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1).up()
    cluster.down()
    site, keys = Cluster(folder / "operator", tiny_model), cluster.folder / "keys"
    shutil.copytree(keys, site.folder / "keys")
    site.url, site.api_key, site.states = cluster.url, cluster.api_key, cluster.folder
    site.services = {name: Service(folder, name, identity=keys / f"{name}.key", members=keys / "members.json", state=cluster.folder / name)
                     for name in ("c1", "r1", "n1")}
    site.services["n1"].write(no_preflight="true")
    site.services["r1"].write(listen=cluster.url.split("/")[2])
    try:
        for service in site.services.values():
            service.start().hear("READY=1", 60)
        yield site
    finally:
        for service in site.services.values():
            service.stop()
        while pid := cluster.engine("n1"):  # an agent leaves its engines running
            cluster.kill(pid)


def restart(service):
    service.stop()
    service.start().hear("READY=1", 60)


@pytest.mark.parametrize("name", ["c1", "r1"])
def test_a_clock_that_leaps_a_year_deletes_nothing(site, monkeypatch, name):
    def is_named():
        return f"{name}: the clock shows" in site.shoal("status", check=False).stdout

    key = site.shoal("key create", "--tenant", "default", "--expires", "30d", "--timeout", 60).stdout.strip()
    client = openai.OpenAI(base_url=site.url, api_key=key, max_retries=0, timeout=60)
    line = json.dumps({"custom_id": "a", "method": "POST", "url": "/v1/completions", "body": {"model": "tiny", "prompt": "a"}})
    file = client.files.create(file=("lines.jsonl", line.encode()), purpose="batch")
    site.shoal("tenant set", "default", "--record", "7d", "--timeout", 60)
    recordings = wait_for("a recording", lambda: client.completions.create(model="tiny", prompt="a", max_tokens=1)
                          and list(site.states.glob("r1/recordings/*/*")))
    with monkeypatch.context() as ahead:
        ahead.setenv("SHOAL_CLOCK_AHEAD_S", str(YEAR_S))
        restart(site.services[name])
    wait_for("status to name the clock", is_named)
    restart(site.services[name])
    wait_for("status to accept the clock", lambda: not is_named())
    assert client.files.content(file.id).text == line
    assert all(path.exists() for path in recordings)


def test_a_leap_of_all_clocks_can_be_set_back(site, monkeypatch):
    def ask(key):
        with contextlib.suppress(openai.APIStatusError):
            return openai.OpenAI(base_url=site.url, api_key=key, max_retries=0).completions.create(model="tiny", prompt="a", max_tokens=2)

    def restart_all():
        for service in site.services.values():
            restart(service)

    site.shoal("tenant add", "daily", "--timeout", 60)
    site.shoal("budget set", "--tenant", "daily", "--tokens-day", 500, "--timeout", 60)
    lasting, expiring = (site.shoal("key create", "--tenant", "daily", *flags).stdout.strip() for flags in ([], ["--expires", "30d"]))
    assert "not ahead" in site.shoal("coordinator reset-time", "--yes", check=False).stderr
    with monkeypatch.context() as ahead:
        ahead.setenv("SHOAL_CLOCK_AHEAD_S", str(YEAR_S))
        restart_all()
    wait_for("the key to expire", lambda: not ask(expiring), every=0.5)
    wait_for("a lease of next year", lambda: ask(lasting))
    restart_all()
    wait_for("the advice", lambda: "reset-time" in site.shoal("status", check=False).stdout)
    site.shoal("coordinator reset-time", "--yes", "--timeout", 60)
    wait_for("the key and the budget to work", lambda: ask(expiring))
    assert "reset-time" not in site.shoal("status", check=False).stdout
    site.shoal("tenant remove", "daily", "--yes", "--timeout", 60)


def test_a_restore_keeps_matching_engines_and_its_advice_admits_a_rotated_node(site, tiny_model, tmp_path):
    def answers(model):
        return client.completions.create(model=model, prompt="They swim", max_tokens=2).usage.total_tokens

    def tiny_engine():
        [pid] = [one["pid"] for one in json.loads((site.states / "n1/agent.json").read_text())["engines"] if "tiny/" in json.dumps(one)]
        return pid

    def advice():
        return re.search("shoal member add (.*)", "\n".join(node.hear_more()))

    client = openai.OpenAI(base_url=site.url, api_key=site.api_key, max_retries=0, timeout=60)
    coordinator, node = site.services["c1"], site.services["n1"]
    public, file = make_key(tmp_path / "backup.key"), tmp_path / "state.backup"
    site.shoal("model add", tiny_model, "--name", "changed", "--timeout", 60)
    site.ready(2)
    assert answers("tiny")
    wait_for("the router's journal in the state", lambda: json.loads(site.shoal("cost", "--since", "2d", "-o", "json").stdout)["rows"])
    site.shoal("backup", file, "--for", public, "--timeout", 60)
    taken = site.shoal("member add", "--role", "node", "--name", "n1", "--key", public, "--replace", check=False)
    assert "is using its present key" in taken.stderr
    site.shoal("model remove", "changed", "--yes", "--timeout", 60)
    site.shoal("model add", tiny_model, "--name", "changed", "--context", 64, "--timeout", 60)
    site.shoal("member rotate", site.states / "keys/n1.key", "--timeout", 60)
    restart(node)
    engine = tiny_engine()

    coordinator.stop()
    shutil.rmtree(site.states / "c1")
    subprocess.run([*coordinator.words, "--restore", file, "--restore-key", tmp_path / "backup.key"], check=True, capture_output=True)
    coordinator.start().hear("READY=1", 60)
    words = wait_for("the node's advice", lambda: answers("tiny") and advice())[1]
    refused = shlex.split(words)[5]
    wait_for("status to name it", lambda: f"'{refused}', while n1 is missing" in " ".join(site.shoal("status", check=False).stdout.split()))
    site.shoal("member add", *shlex.split(words), "--timeout", 60)
    site.ready(2)
    assert answers("changed") and answers("tiny")
    assert tiny_engine() == engine


def test_a_router_saves_its_view_once_it_can(site):
    view = site.states / "r1/view"
    site.services["r1"].process.send_signal(signal.SIGSTOP)
    view.unlink()
    view.mkdir()  # no file can take its place
    site.services["r1"].process.send_signal(signal.SIGCONT)
    site.shoal("tenant add", "latest", "--timeout", 60)
    wait_for("status to name the router", lambda: "can't save its view" in site.shoal("status", check=False).stdout)
    view.rmdir()
    wait_for("the newest view on disk", lambda: view.exists() and b"latest" in view.read_bytes())


def test_a_name_that_does_not_resolve_is_named(site, tiny_model, tmp_path):
    keys = shutil.copytree(site.folder / "keys", tmp_path / "keys", ignore=shutil.ignore_patterns("coordinators"))
    (keys / "members.json").write_text((keys / "members.json").read_text().replace("127.0.0.1", "no..host"))  # no server is asked
    assert "its name does not resolve" in Cluster(tmp_path, tiny_model).shoal("status", "--timeout", 0.2, check=False).stderr


@pytest.mark.long
def test_status_names_the_lease_of_a_rebooted_router(site, monkeypatch):
    def advice():
        return re.search(r"budget\s+release\s+([0-9a-f]{32})", site.shoal("status", check=False).stdout)

    site.shoal("budget set", "--tenant", "default", "--tokens-total", 4000, "--timeout", 60)
    openai.OpenAI(base_url=site.url, api_key=site.api_key, max_retries=0).completions.create(model="tiny", prompt="a", max_tokens=2)
    site.services["r1"].stop(signal.SIGKILL)
    monkeypatch.setenv("SHOAL_BOOT_ID", "7" * 32)
    restart(site.services["r1"])
    site.shoal("budget release", wait_for("status to name the journal", advice, every=0.5)[1], "--accept", "0.00", "--timeout", 60)
    assert not advice()


def test_status_names_a_certificate_that_expires_soon(site, tmp_path):
    certificate, key = make_certificate(tmp_path, "short", days=13)
    site.services["r1"].write(tls_cert=certificate, tls_key=key)
    restart(site.services["r1"])
    wait_for("the warning", lambda: "its TLS certificate expires at" in site.shoal("status", check=False).stdout)
    assert "certificate expires at" in " ".join(site.shoal("doctor", check=False).stdout.split())
