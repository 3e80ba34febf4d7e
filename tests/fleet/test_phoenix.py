"""Arize Phoenix, which takes only protobuf, shows shoal's spans with their tokens, cost and errors."""

import json
import os
import subprocess

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.e2e.tools import fetched_tool, ran_without_network
from tests.fleet import kubernetes

URL = "http://127.0.0.1:6006"


def roots():
    spans = json.loads(kubernetes.request(f"{URL}/v1/projects/default/spans"))["data"]
    return {span["attributes"]["http.response.status_code"]: (span, {one["name"] for one in spans if one["parent_id"] == span["context"]["span_id"]})
            for span in spans if span["attributes"].get("shoal.tenant") == "traced"}


@pytest.mark.timeout(900)
def test_phoenix_shows_the_spans(request, tmp_path, tiny_model, monkeypatch):  # noqa: F811
    program = fetched_tool("arize-phoenix")
    if ran_without_network(request, tmp_path):
        return
    for name, value in {"OTEL_EXPORTER_OTLP_ENDPOINT": URL, "OTEL_TRACES_SAMPLER": "always_on", "no_proxy": "127.0.0.1"}.items():
        monkeypatch.setenv(name, value)
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1)
    phoenix = subprocess.Popen([program, "serve"], env={
        "PATH": os.environ["PATH"], "HOME": tmp_path, "PHOENIX_HOST": "127.0.0.1", "PHOENIX_TELEMETRY_ENABLED": "false",
        "PHOENIX_ALLOW_EXTERNAL_RESOURCES": "false"})
    try:
        wait_for("Phoenix", lambda: phoenix.poll() is not None or kubernetes.responds(f"{URL}/healthz"), timeout=150, every=1)
        cluster.up()
        cluster.shoal("price set", "tiny", "--input", 1000, "--output", 1000)
        cluster.shoal("tenant add", "traced")
        cluster.shoal("tenant set", "traced", "--log-users", "on")
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.shoal("key create", "--tenant", "traced").stdout.strip())
        used = client.chat.completions.create(model="tiny", messages=[{"role": "user", "content": "Hi"}], max_tokens=5, seed=-7,
                                              user="ada").usage
        with pytest.raises(openai.BadRequestError):
            client.completions.create(model="tiny", prompt="fish " * 50_000)
        wait_for("both traces", lambda: len(roots()) == 2, every=1)
        (served, phases), (refused, _) = roots()[200], roots()[400]
    finally:
        cluster.shoal("down", check=False)
        phoenix.kill()
        phoenix.wait()
    assert served["name"] == "chat tiny" and {"admit", "prefill", "decode"} <= phases
    assert (served["status_code"], refused["status_code"]) == ("UNSET", "ERROR")
    expected = {"llm.token_count.prompt": used.prompt_tokens, "llm.token_count.completion": used.completion_tokens, "user.id": "ada",
                "gen_ai.request.seed": -7, "shoal.cost": used.total_tokens / 1000, "llm.cost.total": used.total_tokens / 1000}
    assert {name: served["attributes"].get(name) for name in expected} == expected
