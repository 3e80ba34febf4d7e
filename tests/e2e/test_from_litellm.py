"""docs/guides/start/from-litellm.md: keys from a PostgreSQL with LiteLLM's tables, and clients that change only the address."""

import hashlib
import json
import subprocess

import anthropic
import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, wait_for
from tests.e2e.tools import fetched_tool
from tests.support.postgres import postgres

TERMS = "max_budget float8, budget_duration text, rpm_limit bigint, tpm_limit bigint, max_parallel_requests int"
OWN = f"{TERMS}, models text[] DEFAULT '{{}}', spend float8 DEFAULT 0"
TABLES = f"""
CREATE TABLE "LiteLLM_BudgetTable" (budget_id text, {TERMS});
CREATE TABLE "LiteLLM_TeamTable" (team_id text, team_alias text, blocked bool DEFAULT false, {OWN});
CREATE TABLE "LiteLLM_UserTable" (user_id text, user_alias text, user_email text, {OWN});
CREATE TABLE "LiteLLM_VerificationToken" (token text, key_alias text, team_id text, user_id text, budget_id text, blocked bool,
    expires timestamp(3), allowed_routes text[] DEFAULT '{{}}', {OWN});
"""
OWNERS = """
INSERT INTO "LiteLLM_BudgetTable" (budget_id, max_budget, budget_duration, rpm_limit) VALUES ('tier', 70, '7d', 600);
INSERT INTO "LiteLLM_TeamTable" (team_id, team_alias, models, max_budget, budget_duration, blocked) VALUES
    ('t1', 'Search & Ads', '{ch*,gpt-5}', 500, '1mo', false), ('t2', 'Lab', '{}', NULL, NULL, false),
    ('t3', 'lab', '{chat}', NULL, NULL, false),
    ('t5', 'hosted', '{gpt-5}', NULL, NULL, false), ('t4', 'gone', '{}', NULL, NULL, true);
INSERT INTO "LiteLLM_UserTable" (user_id, user_email, max_budget, spend) VALUES ('u1', 'ada@example.com', 20, 5.5);
"""
WORKING = {"web": {"team_id": "t1", "models": "{all-team-models}", "budget_id": "tier", "key_alias": 'the "web" sïte'},
           "lab": {"team_id": "t2", "expires": "2099-01-01"}, "ada": {"user_id": "u1", "allowed_routes": "{llm_api_routes}"}, "loose": {},
           "other-lab": {"team_id": "t3"}}
REFUSED = {"blocked": {"blocked": "true"}, "expired": {"expires": "2020-01-01"}, "console": {"team_id": "litellm-dashboard"},
           "blocked-team": {"team_id": "t4"}, "manages": {"allowed_routes": "{management_routes}"}, "none": {"rpm_limit": "0"},
           "disjoint": {"team_id": "t5", "models": "{chat}"}, "hosted": {"team_id": "t5"}}
ASKED = {"model": "chat", "messages": [{"role": "user", "content": "Hello"}], "max_tokens": 4}


def key(name):
    return f"sk-{name:_<22}"


def sha256(name):
    return hashlib.sha256(key(name).encode()).hexdigest()


@pytest.fixture(scope="module")
def exported(tmp_path_factory):
    file = tmp_path_factory.mktemp("litellm") / "keys.json"
    rows = "".join(f"""INSERT INTO "LiteLLM_VerificationToken" ({", ".join(["token", *row])}) VALUES """
                   f"""('{"', '".join([sha256(name), *row.values()])}');\n""" for name, row in (WORKING | REFUSED).items())
    python = str(fetched_tool("pgvector"))
    with postgres(python) as variables:
        psql = [python.removesuffix("python") + "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-v", "models=chat", "-f"]
        subprocess.run([*psql, "-"], input=(TABLES + OWNERS + rows).encode(), env=variables, check=True)
        file.write_bytes(subprocess.check_output([*psql, ROOT / "examples/litellm/keys.sql"], env=variables))
    return file


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, demo_model):
    cluster = Cluster(tmp_path_factory.mktemp("moved") / "cluster", demo_model, "--coordinators", 1, "--nodes", 1).up()
    try:
        cluster.shoal("model set", cluster.model_name, "--alias", "chat")
        cluster.shoal("price set", cluster.model_name, "--input", 1, "--output", 2)
        yield cluster
    finally:
        cluster.down()


def client(cluster, api_key):
    return openai.OpenAI(base_url=cluster.url.removesuffix("/v1"), api_key=api_key, max_retries=0)


@pytest.mark.long
def test_owners_become_tenants_with_their_budgets(exported):
    tenants = json.loads(exported.read_text())["tenants"]
    assert sorted(name.split("-")[0] for name in tenants) == ["ada", "lab", "lab", "litellm", "search"]
    assert tenants["ada-example-com"]["budget"] == {"total": 14.5}
    assert tenants["search-ads"]["budget"] == {"month": 500}
    assert tenants["search-ads"]["keys"] == [{"hash": sha256("web"), "label": 'the "web" s?te', "models": ["chat"],
                                              "budget": {"day": 10}, "limits": {"requests": 600}}]


@pytest.mark.long
def test_no_key_gains_a_right(cluster, exported):
    cluster.shoal("apply", exported)
    for name in WORKING:
        assert client(cluster, key(name)).chat.completions.create(**ASKED).usage.completion_tokens > 0
    for api_key in [*map(key, REFUSED), sha256("web")]:
        with pytest.raises(openai.AuthenticationError):
            client(cluster, api_key).models.list()
    with pytest.raises(openai.NotFoundError):
        client(cluster, key("web")).chat.completions.create(**ASKED | {"model": cluster.model_name})


def test_a_client_keeps_its_key_and_its_paths(cluster, tmp_path):
    (tmp_path / "keys.json").write_text(json.dumps({"tenants": {"old": {"keys": [{"hash": sha256("old"), "models": ["chat"]}]}}}))
    cluster.shoal("apply", tmp_path / "keys.json")
    bare = client(cluster, key("old"))
    assert [model.id for model in bare.models.list()] == ["chat"] and bare.models.retrieve("chat").id == "chat"
    assert bare.responses.create(model="chat", input="Hello", max_output_tokens=16).output_text
    messages = anthropic.Anthropic(base_url=cluster.url.removesuffix("/v1"), api_key=key("old"), max_retries=0)
    assert messages.post("/messages", body=ASKED, cast_to=anthropic.types.Message).content
    with pytest.raises(openai.NotFoundError, match="Unknown request URL: GET /nothing"):
        bare.get("/nothing", cast_to=object)


@pytest.mark.long
def test_an_imported_key_is_revoked_by_its_text_and_stays_so(cluster, exported):
    cluster.shoal("apply", exported)
    cluster.shoal("key revoke", key("loose"), "--yes")
    cluster.shoal("apply", exported)
    with pytest.raises(openai.AuthenticationError):
        client(cluster, key("loose")).models.list()


def test_an_alias_with_a_star_takes_the_names_that_reach_no_other_model(cluster):
    def root(asking, name):
        return asking.models.retrieve(name).root

    cluster.shoal("model add", cluster.model, "--name", "wide", "--alias", "c*", "--alias", "gpt-*", "--replicas", "0..1")
    cluster.shoal("model set", cluster.model_name, "--alias", "chat", "--alias", "claude-*haiku*")
    narrow = client(cluster, cluster.shoal("key create", "--tenant", "default", "--models", "claude-*haiku*").stdout.strip())
    assert [root(client(cluster, cluster.api_key), name) for name in ("chat", "claude-haiku-5", "claude-opus-5", "gpt-5")] == [cluster.model_name] * 2 + ["wide"] * 2
    assert narrow.chat.completions.create(**ASKED | {"model": "claude-3-haiku"}).model == "claude-3-haiku"
    for name in ("claude-opus-5", "chat", 'claude-haiku"', "claude-haiku" + "x" * 90):
        with pytest.raises(openai.NotFoundError):
            narrow.chat.completions.create(**ASKED | {"model": name})
    wait_for("its bill", lambda: "claude-*haiku*" in cluster.shoal("cost", "--by", "alias", "--since", "1d").stdout)
