"""Names, dates and spellings at the edge of what commands and fleet files take."""

import json

import jsonschema
import openai
import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("odd"), tiny_model, "--nodes", 1, "--replicas", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


def complete(cluster, key):
    return openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0).completions.create(model="tiny", prompt="a", max_tokens=1)


def test_cost_skips_the_centuries_without_usage(cluster):
    def rows(by, *words):
        return json.loads(cluster.shoal("cost", "-o", "json", "--by", by, *words).stdout)["rows"]

    complete(cluster, cluster.api_key)
    for by in ("hour", "day", "month"):
        assert wait_for("the usage", lambda by=by: rows(by, "--since", "1d")) == rows(by, "--since", "1971-01-01", "--until", "9999-01-01")


@pytest.mark.parametrize("name, folder", [("team/eu", "team,2Feu"), ("..", ",2E,2E")])
def test_a_tenant_of_any_name_is_recorded(cluster, name, folder):
    path = cluster.folder / "r1/recordings" / folder
    cluster.shoal("tenant add", name)
    cluster.shoal("tenant set", name, "--record", "1h")
    complete(cluster, cluster.shoal("key create", "--tenant", name).stdout.strip())
    wait_for("a recording", lambda: list(path.glob("*.jsonl")))
    cluster.shoal("tenant set", name, "--record", "off")
    wait_for("its deletion", lambda: not path.exists())


def test_fleet_files_take_percentages_and_lists_of_shares(cluster, tmp_path):
    fleet, file = yaml.safe_load(cluster.shoal("export").stdout), tmp_path / "fleet.yaml"
    fleet["models"]["tiny"] |= {"price": {"batch_discount": "50%"}, "rollout": {"canary": ["10%", "50%"], "shadow": 0.1}}
    jsonschema.validate(fleet, json.loads(cluster.shoal("export", "--schema").stdout))
    file.write_text(yaml.safe_dump(fleet))
    cluster.shoal("apply", file)
    model = yaml.safe_load(cluster.shoal("export").stdout)["models"]["tiny"]
    assert (model["price"]["batch_discount"], model["rollout"]["canary"]) == (50, "10%,50%")
    file.write_text(file.read_text().replace("10%", "90%"))
    assert "must be rising shares" in cluster.shoal("plan", file, check=False).stderr


def test_plan_prints_no_terminal_escapes(cluster, tmp_path):
    file = tmp_path / "fleet.yaml"
    file.write_text(json.dumps({"models": {"other": {"path": "/no/\x1b[2J.gguf"}}}))
    plan = cluster.shoal("plan", file, check=False)
    assert "does not exist" in plan.stdout and "\x1b" not in plan.stdout + plan.stderr
