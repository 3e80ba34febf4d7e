"""A limit holds for all routers together: what one has let through, the other refuses."""

import json
import signal

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1, "--routers", 2).up()
    yield cluster
    cluster.down()


def test_a_limit_holds_at_all_routers(cluster):
    cluster.shoal("tenant add", "search")
    key = cluster.shoal("key create", "--tenant", "search").stdout.strip()
    cluster.shoal("limit set", "--tenant", "search", "--requests", "1/min", "--timeout", 60)
    assert json.loads(cluster.shoal("limit show -o json").stdout) == [
        {"owner": "tenant/search", "requests": 1, "tokens": None, "streams": None}]
    port = int(cluster.url.split(":")[2].split("/")[0])
    clients = [openai.OpenAI(base_url=f"http://127.0.0.1:{port + router}/v1", api_key=key, max_retries=0)
               for router in range(2)]

    def ask(client):
        """Why it was refused; None: it was not."""
        try:
            client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=1)
        except openai.RateLimitError as error:
            return error
        return None

    def refusals():
        found = [ask(client) for client in clients]
        return found if all(found) else None

    for error in wait_for("refusals by both", refusals):
        assert error.code == "rate_limit_exceeded"
        assert error.response.headers["x-ratelimit-limit-requests"] == "1"
        assert int(error.response.headers["retry-after"]) > 0
    cluster.shoal("limit remove", "--tenant", "search", "--yes", "--timeout", 60)
    wait_for("no refusals", lambda: not any([ask(client) for client in clients]))


@pytest.mark.long
def test_a_limit_holds_without_a_leader(cluster):
    def passes(router):
        client = openai.OpenAI(base_url=f"http://127.0.0.1:{port + router}/v1", api_key=key, max_retries=0)
        try:
            return bool(client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=1))
        except openai.RateLimitError:
            return False

    cluster.shoal("tenant add", "search")
    key = cluster.shoal("key create", "--tenant", "search").stdout.strip()
    cluster.shoal("limit set", "--tenant", "search", "--requests", "10/min", "--timeout", 60)
    port, coordinator = int(cluster.url.split(":")[2].split("/")[0]), cluster.child("c1")
    cluster.kill(coordinator, signal.SIGSTOP)
    try:
        assert [sum(passes(router) for _ in range(12)) for router in range(2)] == [5, 5]
    finally:
        cluster.kill(coordinator, signal.SIGCONT)


def test_limits_and_budgets_for_one_model(cluster, tmp_path):
    model = cluster.model_name
    cluster.shoal("model add", cluster.model, "--name", "other", "--timeout", 60)
    cluster.shoal("tenant add", "search")
    key = cluster.shoal("key create", "--tenant", "search", "--label", "ci").stdout.strip()
    client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0)

    def refusal(name):
        try:
            client.completions.create(model=name, prompt=[5] * 20, max_tokens=1)
        except openai.RateLimitError as error:
            return error.body["message"]
        return None

    assert "there is no model" in cluster.shoal("limit set", "-t", "search", "-m", "nope", "--streams", 1, check=False).stderr
    cluster.shoal("limit set", "--tenant", "search", "--model", model, "--requests", "1/min", "--timeout", 60)
    assert f"tenant `search` on model `{model}`" in wait_for("a refusal", lambda: refusal(model))
    assert [refusal("other") for _ in range(3)] == [None] * 3
    cluster.shoal("budget set", "--key", "ci", "--model", "other", "--tokens-total", 50, "--timeout", 60)
    assert "on model `other`" in wait_for("a refusal", lambda: refusal("other"))
    (budget,) = json.loads(cluster.shoal("budget show", "--key", "ci", "-o", "json").stdout)
    assert budget["model"] == "other" and 0 < budget["spent"] <= 50
    assert f"tenant/search on {model}" in cluster.shoal("limit show", "--tenant", "search").stdout

    exported = cluster.shoal("export").stdout
    cluster.shoal("limit remove", "--tenant", "search", "--model", model, "--yes", "--timeout", 60)
    wait_for("an answer despite the other model's budget", lambda: not refusal(model))
    cluster.shoal("budget remove", "--key", "ci", "--model", "other", "--tokens-total", "--yes", "--timeout", 60)
    assert "per_model" in exported and "per_model" not in cluster.shoal("export").stdout
    (tmp_path / "fleet.yaml").write_text(exported)
    print(exported, cluster.shoal("plan", tmp_path / "fleet.yaml", check=False).stdout)
    cluster.shoal("apply", tmp_path / "fleet.yaml", "--timeout", 60)
    assert cluster.shoal("export").stdout == exported and refusal("other")
