"""What a cluster serves, to whom and at what price, is one file: exported, looked at, applied whole, taken back."""

import json
import subprocess

import jsonschema
import openai
import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.support.examples import examples

KEY = "vault-" + "5e" * 24


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 2, "--replicas", 1, "--coordinators", 1)
    cluster.up()
    try:
        wait_for("both nodes", lambda: [row["state"] for row in cluster.rows("node").values()] == ["up", "up"])
        yield cluster
    finally:
        cluster.down()


def ends_with(code, cluster, command, *words):
    done = cluster.shoal(command, *words, "--timeout", 60, check=False)
    assert done.returncode == code, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done


def places(cluster):
    """The nodes of the new model's replicas; - for one that waits."""
    return sorted((row.get("node") or "-" for row in cluster.rows("replica").values() if row["model"] == "second"))


def test_a_file_makes_the_cluster(cluster, tiny_model, tmp_path):
    before, wanted = tmp_path / "before.yaml", tmp_path / "wanted.yaml"
    before.write_text(ends_with(0, cluster, "export").stdout)
    ends_with(0, cluster, "plan", before)
    hashed = subprocess.run([BIN / "shoal", "key", "hash"], input=KEY + "\n", capture_output=True, text=True, check=True)
    wanted.write_text(f"""
models:
  second: {{path: {tiny_model}, replicas: 3, aliases: [other], price: {{input: 0.15, output: 0.60}}}}
tenants:
  search: {{limits: {{streams: 8}}, keys: [{{label: vault, hash: "{hashed.stdout.strip()}", models: [second]}}]}}
""")
    plan = json.loads(ends_with(3, cluster, "plan", wanted, "-o", "json").stdout)
    assert {(change["kind"], change["action"]) for change in plan["changes"]} == {
        ("model", "create"), ("tenant", "create"), ("key", "create")}

    ends_with(0, cluster, "apply", wanted, "--check-index", plan["index"])
    wait_for("replicas where the plan said", lambda: places(cluster) == sorted(
        row["to"] or "-" for row in plan["replicas"]))
    client = openai.OpenAI(base_url=cluster.url, api_key=KEY, max_retries=0)
    assert {model.id for model in client.models.list()} == {"second", "other"}
    cluster.ready(3)
    assert client.completions.create(model="other", prompt="They swim", max_tokens=2, temperature=0).usage.completion_tokens == 2

    index = json.loads(ends_with(0, cluster, "plan", wanted, "-o", "json").stdout)["index"]
    ends_with(0, cluster, "apply", wanted)  # once more: nothing to do, and nothing in the log
    assert json.loads(ends_with(0, cluster, "plan", wanted, "-o", "json").stdout)["index"] == index
    ends_with(5, cluster, "apply", before, "--prune", "--yes", "--check-index", plan["index"])

    def owes():
        rows = json.loads(ends_with(0, cluster, "cost", "--by", "tenant", "-o", "json").stdout)["rows"]
        return any(row["tenant"] == "search" and float(row["amount"]) > 0 for row in rows)

    wait_for("what the tenant spent", owes)
    refused = ends_with(1, cluster, "apply", before, "--prune", "--yes")  # a bill is not to be lost by a short file
    assert "tenant search would be removed, but has spent money this month" in refused.stderr
    ends_with(0, cluster, "plan", wanted)
    cluster.shoal("tenant remove", "search", "--yes", "--timeout", 60)
    assert "These will be permanently removed: model second" in ends_with(1, cluster, "apply", before, "--prune").stderr
    ends_with(0, cluster, "apply", before, "--prune", "--yes")
    assert ends_with(0, cluster, "export").stdout == before.read_text()
    with pytest.raises(openai.AuthenticationError):
        client.models.list()


def test_the_example_of_the_page(cluster, tmp_path):
    (example,) = [example for example in examples(ROOT / "docs/guides/operate/fleet-file.md") if example.language == "yaml"]
    file, schema = tmp_path / "fleet.yaml", json.loads(cluster.shoal("export", "--schema").stdout)
    file.write_text(example.text)
    plan = json.loads(ends_with(3, cluster, "plan", file, "-o", "json").stdout)
    assert [(change["kind"], change["name"]) for change in plan["changes"]] == [
        ("model", "qwen3-8b"), ("tenant", "search"), ("key", "9f2c51d0c6a8"), ("node", "n1"),
        ("defaults", "*"), ("allowance", "tenant/search on qwen3-8b")]
    jsonschema.validate({"models": {"a": {"path": "/a", "replicas": 2, "layout": {"tp": 2}, "price": {"input": 0.15}}},
                         "tenants": {"t": {"budget": {"month": 500, "tokens_day": "20M"}, "keys": [{"hash": "9f" * 32}],
                                           "per_model": {"a": {"limits": {"requests": 60}}}}},
                         "defaults": {"budget": {"alert_url": "https://a.example"}}},
                        schema)
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate({"models": {"a": {"replica": 2}}}, schema)


def test_a_change_is_taken_back(cluster):
    before = ends_with(0, cluster, "export").stdout
    index = json.loads(ends_with(0, cluster, "history", "-n", 1, "-o", "json").stdout)[0]["index"]
    cluster.shoal("tenant add", "passing", "--timeout", 60)
    cluster.shoal("limit set", "--tenant", "passing", "--streams", 3, "--timeout", 60)
    newest, older = json.loads(ends_with(0, cluster, "history", "-n", 2, "-o", "json").stdout)
    assert newest["changes"] == [{"kind": "tenant", "name": "passing", "action": "change",
                                  "fields": {"limits.streams": {"from": 0, "to": 3}}}]
    assert (older["who"], older["changes"][0]["action"]) == ("operator", "create")
    ends_with(0, cluster, "revert", older["index"], "--yes")
    assert json.loads(ends_with(0, cluster, "limit show", "--tenant", "passing", "-o", "json").stdout) == []
    assert "tenant passing" in ends_with(1, cluster, "revert", index).stderr  # nobody said yes
    ends_with(0, cluster, "revert", index, "--yes")
    assert ends_with(0, cluster, "export").stdout == before


def test_an_older_file_restores_a_pruned_key_but_no_ended_secret(cluster, tmp_path):
    def works(key):
        try:
            return bool(openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0).models.list())
        except openai.AuthenticationError:
            return False

    without, older = tmp_path / "without.yaml", tmp_path / "older.yaml"
    without.write_text(ends_with(0, cluster, "export").stdout)
    revoked, rotated, pruned = (ends_with(0, cluster, "key create", "--tenant", "default").stdout.strip() for _ in range(3))
    ends_with(0, cluster, "limit set", "--key", revoked, "--model", "tiny", "--streams", 2)
    assert "Created the view key" in ends_with(0, cluster, "ui").stderr
    older.write_text(ends_with(0, cluster, "export").stdout)
    assert "shoal ui" not in older.read_text()
    ends_with(0, cluster, "plan", older, "--prune")

    ends_with(0, cluster, "key revoke", revoked, "--yes")
    renewed = ends_with(0, cluster, "key rotate", rotated, "--overlap", "0", "--yes").stdout.strip()
    assert ends_with(0, cluster, "plan", older).stdout.count("is skipped") == 2
    assert ends_with(0, cluster, "apply", older).stderr.count("is skipped") == 2
    assert [works(key) for key in (revoked, rotated, renewed)] == [False, False, True]

    ends_with(0, cluster, "apply", without, "--prune", "--yes")
    assert not works(pruned)
    assert ends_with(0, cluster, "apply", older).stderr.count("is skipped") == 2
    assert [works(key) for key in (revoked, rotated, pruned)] == [False, False, True]


def test_a_long_question_is_shown_whole(cluster, tmp_path):
    file, names = tmp_path / "fleet.yaml", [f"confined-{i}" for i in range(70)]
    before = ends_with(0, cluster, "export").stdout
    file.write_text(json.dumps({"tenants": {name: {"within": "region=eu"} for name in names}}))
    ends_with(0, cluster, "apply", file, "--yes")
    file.write_text(json.dumps({"tenants": {name: {"within": None} for name in names}}))
    said = ends_with(1, cluster, "apply", file).stderr
    assert all(f"Tenant {name} will no longer stay within region=eu." in said for name in names) and "pass --yes" in said
    file.write_text(before)
    assert ends_with(1, cluster, "apply", file, "--prune").stderr.partition("permanently removed")[2].count("confined-") == len(names)
    ends_with(0, cluster, "apply", file, "--prune", "--yes")


def test_every_tenant_that_would_be_cut_off_is_named(cluster, tmp_path):
    file, names = tmp_path / "fleet.yaml", [f"stranded-{i}" for i in range(70)]
    file.write_text(json.dumps({"nodes": {"n1": {"labels": ["region=eu"]}}, "tenants": {name: {"within": "region=eu"} for name in names}}))
    ends_with(0, cluster, "apply", file, "--yes")
    file.write_text(json.dumps({"nodes": {"n1": {"labels": ["region=us"]}}}))
    said = ends_with(1, cluster, "apply", file).stderr
    assert said.count("Warning: tenant stranded-") == said.count("Tenant stranded-") == len(names)
