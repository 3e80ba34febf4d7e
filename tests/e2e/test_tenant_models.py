"""What tenants see of models and their own keys, without any identity provider."""

import time

import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.people import apply, call, complete, listed, whose


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("tenant-models"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        apply(cluster, {"tenants": {"legal": None}, "models": {"tiny": {"aliases": ["chat"]}, "contracts": {"path": str(tiny_model), "tenants": ["legal"]}}})
        cluster.ready(2)
        yield cluster
    finally:
        cluster.down()


def new_key(cluster, *options):
    return listed(cluster, "key create", "--tenant", "legal", *options)


def models(cluster, key):
    return {model["id"]: model for model in call("GET", f"{cluster.url}/models", key).body["data"]}


def test_a_model_for_some_tenants_is_neither_listed_nor_served_to_others(cluster):
    assert complete(cluster, new_key(cluster)["key"], "contracts").status == 200
    named = cluster.shoal("key create", "--tenant", "default", "--models", "contracts").stdout.strip()
    for key in (cluster.api_key, named):
        assert "contracts" not in models(cluster, key)
        assert complete(cluster, key, "contracts").status == call("GET", f"{cluster.url}/models/contracts", key).status == 404
    assert "lists tenant legal" in cluster.shoal("tenant remove", "legal", "--yes", check=False).stderr
    assert "legal" in cluster.shoal("model set", "contracts", "--tenants", "legl", check=False).stderr


def test_a_key_for_an_alias_follows_it_and_the_bill_keeps_label_and_alias(cluster):
    key = new_key(cluster, "--models", "chat", "--label", "first")
    assert list(models(cluster, key["key"])) == ["chat"]
    assert [complete(cluster, key["key"], name).status for name in ("chat", "tiny")] == [200, 404]
    assert "absent_models" not in cluster.shoal("export").stdout
    apply(cluster, {"models": {"tiny": {"aliases": []}, "contracts": {"aliases": ["chat"]}}})
    assert complete(cluster, key["key"], "chat").status == 200
    assert "Alias" in cluster.shoal("requests", complete(cluster, key["key"], "chat").headers["x-request-id"]).stdout
    cluster.shoal("key set", "first", "--models", "*")
    assert complete(cluster, key["key"], "tiny").status == 200
    cluster.shoal("key revoke", key["id"], "--yes")

    def rows():
        return {(row["label"], row["model"], row["alias"]) for row in listed(cluster, "cost", "--by", "key,model,alias")["rows"] if row["key"] == key["id"]}

    wait_for("the bill", lambda: rows() == {("first", "tiny", "chat"), ("first", "contracts", "chat"), ("first", "tiny", None)})
    assert "first" in cluster.shoal("cost", "-o", "focus").stdout


def test_a_cached_price_follows_the_input_price_until_it_is_given(cluster):
    def cached():
        return models(cluster, cluster.api_key)["tiny"]["price"]["cached"]

    cluster.shoal("price set", "tiny", "--input", 100)
    cluster.shoal("price set", "tiny", "--input", 10)
    assert cached() == "10.00"
    exported = yaml.safe_load(cluster.shoal("export").stdout)
    apply(cluster, exported, "--prune", command="plan")
    exported["models"]["tiny"]["price"]["input"] = 5
    apply(cluster, exported)
    assert cached() == "5.00"
    apply(cluster, {"models": {"tiny": {"price": {"cached": 5}}}})
    assert "costs more" in cluster.shoal("price set", "tiny", "--input", 1).stderr
    assert cached() == "5.00"


def test_tenants_see_abilities_and_an_announced_end(cluster):
    cluster.shoal("model set", "tiny", "--retires", "2031-12-05", "--tool-calls", "hermes")
    model = wait_for("the date", lambda: (one := models(cluster, cluster.api_key)["tiny"]).get("retires") and one)
    assert (model["task"], model["tools"], model["reasoning"], model["retires"]) == ("chat", True, False, "2031-12-05T00:00:00Z")
    assert complete(cluster, cluster.api_key).headers["Sunset"] == "Fri, 05 Dec 2031 00:00:00 GMT"
    assert "not a date" in cluster.shoal("model set", "tiny", "--retires", "soon", check=False).stderr


def test_a_key_says_when_it_expired_and_a_rotation_promises_no_more(cluster):
    key = new_key(cluster, "--expires", "1h")
    rotated = cluster.shoal("key rotate", key["id"])
    cluster.shoal("key set", key["id"], "--expires", "never", "--label", "renamed")
    row = next(one for one in listed(cluster, "key ls") if one["label"] == "renamed")
    assert row["expires"] is None and f"valid until {row['former_expires']}" in rotated.stderr
    cluster.shoal("key set", key["id"], "--expires", "2s")
    for secret in (key["key"], rotated.stdout.strip()):
        wait_for("its end", lambda secret=secret: f"expired at {time.gmtime().tm_year}" in whose(cluster, secret))


def test_clients_may_retry_a_limit_per_minute(cluster):
    key = new_key(cluster)
    cluster.shoal("limit set", "--key", key["id"], "--requests", "1/min")
    refused = wait_for("the limit", lambda: (one := complete(cluster, key["key"])).status == 429 and int(one.headers["Retry-After"]) > 5 and one)
    assert int(refused.headers["Retry-After"]) <= 60 and "x-should-retry" not in refused.headers


def test_the_console_has_a_tenants_key_budgets_and_leaves_no_request_records(cluster):
    key, viewer, base = new_key(cluster), new_key(cluster, "--scope", "view"), cluster.url.removesuffix("/v1")
    assert "already used" not in cluster.shoal("budget set", "--key", key["id"], "--month", 5).stderr
    assert [one["owner"] for one in call("GET", f"{base}/ui/budgets?tenant=legal", viewer["key"]).body] == [f"key/{key['id']}"]
    assert call("GET", f"{base}/ui/budgets", new_key(cluster)["key"]).body == []
    assert call("GET", f"{base}/ui/usage", key["key"]).body["data"] == []
    assert "usage" not in cluster.shoal("requests", "-o", "json").stdout
