"""A wrong clock and a restore cost clients nothing. The programs run as services, each with its own clock."""

import json
import shutil

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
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
    with monkeypatch.context() as ahead:
        ahead.setenv("SHOAL_CLOCK_AHEAD_S", str(YEAR_S))
        restart(site.services[name])
    wait_for("status to name the clock", is_named)
    restart(site.services[name])
    wait_for("status to accept the clock", lambda: not is_named())
    assert client.files.content(file.id).text == line
