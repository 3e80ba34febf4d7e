"""A cluster of `shoal up` takes other machines, and then does without its first one. 127.0.0.2 stands for that one's other address."""

import contextlib
import json
import subprocess

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import coordinators, join_coordinator, join_operator
from tests.e2e.services import Service

OTHER = "127.0.0.2"


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "state", tiny_model, "--nodes", 1)
    yield cluster
    cluster.down()


def ask(cluster, url):
    client = openai.OpenAI(base_url=url, api_key=cluster.api_key, max_retries=0)
    client.chat.completions.create(model=cluster.model_name, messages=[{"role": "user", "content": "Fish"}], max_tokens=2)


def requests(cluster):
    return sum(row["requests"] for row in json.loads(cluster.shoal("cost", "--since", "1d", "-o", "json").stdout)["rows"])


def join(cluster, folder, role, name, **options):
    token = cluster.shoal("token create", "--role", role, "--name", name).stdout.strip()
    subprocess.run([BIN / "shoal", "join", token, "--out", folder], check=True, capture_output=True, timeout=60)
    assert "127.0.0.1" not in (folder / "members.json").read_text()
    return Service(folder, name, identity=next(folder.glob("*.key")), **options)


def test_keys_and_usage_outlast_the_first_machine(cluster, tmp_path):
    ask(cluster.up(), cluster.url)
    assert "stop it first" in cluster.shoal("up", "--advertise", OTHER, check=False).stderr
    cluster.down()
    cluster.up("--advertise", OTHER)
    assert all(f"//{OTHER}:" in row["endpoint"] for row in json.loads(cluster.shoal("coordinator ls", "-o", "json").stdout))
    assert f"endpoint=tcp://{OTHER}:" in cluster.shoal("logs", f"{cluster.model_name}/1").stdout
    assert all(target.startswith("127.0.0.1:") for one in json.loads((cluster.folder / "metrics.json").read_text()) for target in one["targets"])
    cluster.down()
    cluster.shoal("up")
    ask(cluster, cluster.url)

    port, operator = free_port(), join_operator(cluster, tmp_path / "operator", "ada", "admin")
    services = [join(cluster, tmp_path / "node", "node", "n2", no_preflight="true", on_term="stop"),
                join(cluster, tmp_path / "router", "router", "r2", listen=f"127.0.0.1:{port}"),
                join_coordinator(cluster, tmp_path / "coordinator", "c4", free_port())]
    with contextlib.ExitStack() as stack:
        for service in services:
            stack.callback(service.start().stop)
            service.hear("READY=1", 60)
        wait_for("c4 to vote", lambda: coordinators(operator).get("c4", [""])[0] == "votes")
        for name in ("c1", "c2", "c3"):
            operator.shoal("coordinator remove", name, "--yes")
        operator.shoal("node drain", "n1", "--timeout", 60)
        cluster.down()
        ask(cluster, f"http://127.0.0.1:{port}/v1")
        wait_for("all usage", lambda: requests(operator) == 3)


@pytest.mark.parametrize("host", ["", "0.0.0.0", "127.0.0.2:7401", "lo"])
def test_an_address_that_others_cannot_use_is_refused(cluster, host):
    done = cluster.shoal("up", "--advertise", host, check=False)
    assert done.returncode != 0 and "other machines can't reach" in done.stderr
