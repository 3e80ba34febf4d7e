"""Tokens as keys, and the admin API, with an issuer that signs whatever a test asks for. test_sign_in.py has a real provider."""

import base64
import hmac
import json
import os
import re
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
import pytest
import yaml

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.people import Signer, admin_api, apply, b64, call, certificate_in, complete, free_port, listed, public_jwk, whose
from tests.e2e.tools import fetched_tool

TENANTS = {
    "search": {"members": ["company/search"], "leads": ["company/search-leads"], "budget": {"month": 500},
               "each_person": {"budget": {"month": 50}, "limits": {"requests": 1000}},
               "keys": [{"label": "indexer", "issuer": "company", "claims": {"sub": "indexer", "run.id": 7}}]},
    "legal": {"members": ["company/legal"], "log_users": "on"}}


@pytest.fixture(scope="module")
def signer():
    with Signer() as signer:
        yield signer


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model, signer):
    cluster = Cluster(tmp_path_factory.mktemp("people"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        cluster.fleet = {"issuers": {"company": {**signer.issuer, "sign_in": "https://keys.example.com"}}, "tenants": TENANTS}
        apply(cluster, cluster.fleet)
        wait_for("the signing keys", lambda: complete(cluster, signer.token("lee", "legal")).status == 200)
        with admin_api(cluster, free_port()) as cluster.api:
            yield cluster
    finally:
        cluster.down()


@pytest.fixture(scope="module")
def as_(cluster, signer):
    def person(sub, *groups, **claims):
        token = signer.token(sub, *groups, **{"aud": "shoal-api", **claims})
        return lambda method, path, body=None, headers=None: call(method, f"{cluster.api}/v1/{path}", token, body, headers)

    return person


def id_of(cluster, label):
    return next(key["id"] for key in listed(cluster, "key ls") if key["label"] == label)


def audit(cluster):
    return cluster.shoal("audit", "-o", "json").stdout


# ---- tokens at routers


def test_a_jobs_token_is_its_key_in_every_dialect(cluster, signer):
    token, base = signer.token("indexer", kid="ec", run={"id": "7"}), cluster.url.removesuffix("/v1")
    assert whose(cluster, token) == id_of(cluster, "indexer")
    chat = {"model": "tiny", "max_tokens": 2, "messages": [{"role": "user", "content": "hi"}]}
    basic = {"Authorization": "Basic " + base64.b64encode(f"any:{token}".encode()).decode()}
    assert call("POST", f"{base}/v1/chat/completions", token, chat).status == 200
    assert call("POST", f"{base}/v1/messages", None, chat, {"x-api-key": token}).status == 200
    assert call("POST", f"{base}/v1/responses", token, {"model": "tiny", "input": "hi", "max_output_tokens": 16}).status == 200
    assert call("POST", f"{base}/v2/models/tiny/generate", None, {"text_input": "hi", "parameters": {"max_tokens": 2}}, basic).status == 200
    assert "matches no key" in whose(cluster, signer.token("indexer", run={"id": "8"}))
    assert whose(cluster, signer.token("indexer", "legal", run={"id": "7"}), tenant="legal").startswith("403")
    assert "no secret" in cluster.shoal("key rotate", "indexer", check=False).stderr


def test_bad_tokens_are_refused_with_their_reason(cluster, signer):
    def token(**changes):
        return signer.token("lee", "legal", **changes)

    good = token()
    head, claims, signature = good.split(".")
    symmetric = f"{b64({'alg': 'HS256', 'kid': 'rsa'})}.{claims}"
    public = json.dumps(public_jwk("rsa", signer.keys["rsa"])).encode()
    assert whose(cluster, good) == whose(cluster, token(aud=["other", "shoal"])) == id_of(cluster, "members")
    for bad, reason in [
            (token(aud=None), "(aud)"), (token(aud="other"), "(aud)"), (token(aud=["shoal2"]), "(aud)"), (token(aud="shoal-api"), "(aud)"),
            (token(iss=None), "(iss)"), (token(iss=signer.url + "/"), "(iss)"), (token(exp=None), "(exp)"), (token(exp="9999999999"), "(exp)"),
            (token(exp=int(time.time()) - 1), "expired"), (token(nbf=int(time.time()) + 600), "(nbf)"), (signer.token(None, "legal"), "(sub)"),
            (signer.token("lee\0x", "legal"), "(sub)"), (token(header={"crit": ["x"]}), "(crit)"), (token(pad="x" * 16384), "16 KiB"),
            (f"{b64({'alg': 'none', 'kid': 'rsa'})}.{claims}.", "not a signed"), (token(header={"alg": "none"}), "algorithm"),
            (f"{symmetric}.{b64(hmac.digest(public, symmetric.encode(), 'sha256'))}", "algorithm"),
            (token(kid="weak", header={"kid": "rsa", "jwk": public_jwk("rsa", signer.keys["weak"])}), "signature"), (token(kid="weak"), "unknown signing key"),
            (good[:-8], "signature"), (good[:-8] + "A" * 8, "signature"),  # they begin as one that is cached
            (f"{head}.{signer.token('eve', 'legal').split('.')[1]}.{signature}", "signature"),
            (f"{token(kid='ec').rsplit('.', 1)[0]}.{b64(bytes(64))}", "signature")]:
        said = whose(cluster, bad)
        assert said.startswith("401") and reason in said, (reason, said)
    assert "(aud)" in cluster.shoal("requests", complete(cluster, token(aud="other")).headers["x-request-id"]).stdout


def test_a_persons_tenant_is_never_guessed(cluster, signer, as_):
    both = signer.token("pat", "search", "legal")
    assert whose(cluster, both, tenant="legal") == id_of(cluster, "members")
    assert "x-shoal-tenant" in whose(cluster, both)
    assert whose(cluster, both, tenant="default").startswith("403")
    assert "sign in at https://keys.example.com" in whose(cluster, both, tenant="search")
    own = as_("pat", "search")("POST", "tenants/search/my-key").body
    assert whose(cluster, both, tenant="search") == whose(cluster, own["secret"]) == own["id"]
    assert "sign in" in whose(cluster, signer.token("another", "search", email="pat@example.com"))
    assert "pat@example.com" in cluster.shoal("requests", complete(cluster, both, x_shoal_tenant="legal").headers["x-request-id"]).stdout
    overage = {"_claim_names": {"groups": "src1"}}
    assert "overage" in whose(cluster, signer.token("pat", **overage))
    assert "overage" in as_("pat", **overage)("POST", "me/renew").body["error"]["message"]
    assert whose(cluster, own["secret"]) == own["id"]


def test_a_batch_belongs_to_the_key_and_not_to_the_token(cluster, signer):
    first, second = (openai.OpenAI(base_url=cluster.url, api_key=signer.token("indexer", run={"id": "7"}, jti=jti)) for jti in "ab")
    line = {"custom_id": "a", "method": "POST", "url": "/v1/completions", "body": {"model": "tiny", "prompt": "hi", "max_tokens": 2}}
    file = first.files.create(file=("in.jsonl", json.dumps(line).encode()), purpose="batch")
    batch = first.batches.create(input_file_id=file.id, endpoint="/v1/completions", completion_window="24h")
    wait_for("its line", lambda: second.batches.retrieve(batch.id).request_counts.completed == 1)


def test_a_fleet_file_has_issuers_and_people(cluster):
    exported = cluster.shoal("export").stdout
    assert "each_person: {budget: {month: 50.00}, limits: {requests: 1000}}" in exported and "label: members" not in exported
    apply(cluster, exported, "--prune", command="plan")
    apply(cluster, cluster.fleet, command="plan")
    assert "issuer company" in cluster.shoal("history").stdout
    for fleet, said in [
            ("issuers: {x: {url: 'http://id.example.com', audience: a}}", "https://"), ("issuers: {x: {url: 'https://id.example.com'}}", "audience"),
            ("issuers: {x: {url: 'http://localhost.example.com', audience: a}}", "https://"), ("tenants: {x: {members: [search]}}", "ISSUER/GROUP"),
            ("tenants: {x: {keys: [{label: a, issuer: company, claims: {}}]}}", "at least one"), ("tenants: {x: {keys: [{label: a, issuer: company}]}}", "both"),
            ("tenants: {x: {each_person: {budget: {monht: 1}}}}", "did you mean month")]:
        assert said in apply(cluster, fleet, command="plan", check=False).stderr


def test_pruning_adds_a_jobs_key(cluster, signer):
    fleet = yaml.safe_load(cluster.shoal("export").stdout)
    fleet["tenants"]["search"]["keys"].append({"label": "crawler", "issuer": "company", "claims": {"sub": "crawler"}})
    apply(cluster, fleet, "--prune")
    assert whose(cluster, signer.token("crawler")) == id_of(cluster, "crawler")
    apply(cluster, fleet, "--prune", command="plan")


@pytest.mark.long
def test_routers_go_on_without_the_provider_and_the_leader(tmp_path, tiny_model):
    certificate = certificate_in(tmp_path)
    cluster = Cluster(tmp_path / "c", tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        with Signer(certificate) as signer:
            def works(**changes):
                return complete(cluster, signer.token("lee", "legal", **changes)).status == 200

            def status():
                return " ".join(cluster.shoal("status", check=False).stdout.split())

            apply(cluster, {"issuers": {"company": signer.issuer}, "tenants": {"legal": TENANTS["legal"]}})
            wait_for("the private CA in status", lambda: "give the issuer its `ca`" in status())
            assert complete(cluster, signer.token("lee", "legal")).status == 503
            apply(cluster, {"issuers": {"company": {"ca": certificate[0].read_text()}}})
            wait_for("the keys", works)
            apply(cluster, cluster.shoal("export").stdout, command="plan")
            retired = signer.token("lee", "legal", kid="ec")
            signer.keys["new"], signer.is_down = signer.keys.pop("ec"), True
            assert not works(kid="new")
            wait_for("the failure in status", lambda: "the last ones stay in use" in status())
            assert complete(cluster, retired).status == 200
            signer.is_down = False
            wait_for("the new key", lambda: works(kid="new"))
            assert complete(cluster, retired).status == 401 and "issuer" not in status() and signer.fetches == 2
            with admin_api(cluster, free_port()) as api:
                own = call("POST", f"{api}/v1/tenants/legal/my-key", signer.token("lee", "legal", aud="shoal-api")).body
        wait_for("the saved view", lambda: any(own["id"].encode() in path.read_bytes() for path in (cluster.folder / "r1").glob("view*") if not path.suffix))
        cluster.kill(cluster.child("c1"), signal.SIGSTOP)
        cluster.kill(cluster.child("r1"))
        wait_for("a new router", lambda: cluster.metric_or_none("any") is not None)
        assert whose(cluster, signer.token("lee", "legal", jti="fresh")) == whose(cluster, own["secret"]) == own["id"] and works()
    finally:
        cluster.kill(cluster.child("c1"), signal.SIGCONT)
        cluster.down()


# ---- the admin API

# Who may, in their own tenant. In another, members and leads are strangers.
MAY = {"get_me": "stranger member lead finance admin", "renew_my_keys": "stranger member lead finance admin",
       "list_tenants": "finance admin", "get_tenant": "lead finance admin", "put_tenant": "admin", "create_my_key": "member lead",
       "list_keys": "lead admin", "put_key": "lead admin", "get_key": "lead admin", "rotate_key": "lead admin", "delete_key": "lead admin",
       "get_tenant_costs": "lead finance admin", "get_costs": "finance admin", "get_costs_csv": "finance admin",
       "get_my_costs": "member lead", "list_people": "admin", "list_blocks": "admin", "block": "admin", "unblock": "admin", "delete_tenant": "admin"}


def test_every_role_against_every_operation(cluster, as_):
    described = {one["operationId"]: (method.upper(), path) for path, methods in call("GET", f"{cluster.api}/openapi.json").body["paths"].items()
                 for method, one in methods.items() if one["security"]}
    assert set(described) == set(MAY)
    every = ("own", "own-leads", "finance", "platform")
    callers = {"stranger": as_("s", "unrelated"), "member": as_("m", "own"), "lead": as_("l", "own-leads"), "finance": as_("f", "finance"),
               "blocked": as_("b", *every), "401 for routers": as_("a", *every, aud="shoal"), "401 for both": as_("a", *every, aud=["shoal-api", "shoal"]),
               "401 expired": as_("a", *every, exp=1), "401 key": lambda method, path, body: call(method, f"{cluster.api}/v1/{path}", cluster.api_key, body),
               "admin": as_("a", "platform")}
    cluster.shoal("person block", "company/b", "--yes")
    for tenant in ("own", "other"):
        body = {"members": [f"company/{tenant}"], "leads": [f"company/{tenant}-leads"]}
        assert callers["admin"]("PUT", f"tenants/{tenant}", body).status == 201
    for tenant in ("other", "own"):
        for role, ask in callers.items():
            for operation, roles in MAY.items():
                method, path = described[operation]
                acts_as = "stranger" if tenant == "other" and role in ("member", "lead") else role
                answer = ask(method, path[4:].format(tenant=tenant, key="k", subject="x"), {} if method == "PUT" else None)
                expected = (200, 201, 204) if acts_as in roles.split() else (401,) if role.startswith("401") else (403,)
                assert answer.status in expected, (tenant, role, operation, answer)


def test_a_lead_gains_no_rights(cluster, as_):
    lead, keys = as_("lea", "search-leads"), "tenants/search/keys"
    for body in ({"tier": "priority"}, {"scope": "view"}, {"issuer": "company", "claims": {"aud": "shoal"}}):
        assert lead("PUT", f"{keys}/more", body).status == 403
    for body in ({"hash": "0" * 64}, {"tenant": "legal"}, {"budget": {"alert_url": "https://example.com"}}, {"budget": {"grace": 1}}):
        assert lead("PUT", f"{keys}/more", body).status == 400
    viewer, others = (listed(cluster, "key create", "--tenant", *more)["id"] for more in (("search", "--scope", "view"), ("legal",)))
    own = lead("POST", "tenants/search/my-key").body["id"]
    for key, status in ((viewer, 403), (own, 403), (id_of(cluster, "indexer"), 403), (others, 404)):
        assert lead("POST", f"{keys}/{key}/rotate").status == lead("PUT", f"{keys}/{key}", {"budget": {"month": 999}}).status == status
    assert lead("DELETE", f"{keys}/{others}").status == 404
    assert {row["tenant"] for row in lead("GET", "tenants/search/costs").body["rows"]} <= {"search"}
    assert "by=lea@example.com person=company/lea" in audit(cluster)


def test_a_block_finds_its_person_by_address_or_says_that_it_does_not(cluster, as_):
    admin = as_("a", "platform")

    def key_of(sub, email):
        return as_(sub, "legal", email=email)("POST", "tenants/legal/my-key").body["secret"]

    ida, twin, namesake, impostor = (key_of(*person) for person in (
        ("u1", "ida@example.com"), ("u2", "twin@example.com"), ("u3", "twin@example.com"), ("u4", "u2")))
    mistaken = admin("PUT", "blocks/company%2Fidda@example.com")
    assert mistaken.status == 204
    assert admin("PUT", "blocks/ida@example.com").status == 204 and complete(cluster, ida).status == 401
    assert "neither a key nor a block" in mistaken.headers["x-shoal-warning"]
    assert [admin("PUT", f"blocks/{name}").status for name in ("ida@example.com", "nobody@example.com", "twin@example.com", "u2")] == [204, 404, 400, 204]
    assert [complete(cluster, key).status for key in (twin, namesake, impostor)] == [401, 200, 200]
    for name in ("company%2Fidda@example.com", "ida@example.com", "u2"):
        assert admin("DELETE", f"blocks/{name}").status == 204
    assert complete(cluster, key_of("u1", "ida@example.com")).status == 200


def test_names_harm_no_terminal_and_no_spreadsheet(cluster, as_):
    admin = as_("a", "platform")
    for path in ("a%20b", "search/keys/a%1Bb"):
        assert admin("PUT", f"tenants/{path}", {}).status == 400, path
    assert complete(cluster, admin("PUT", "tenants/legal/keys/sum", {"label": "=1+1"}).body["secret"]).status == 200
    assert "'=1+1" in wait_for("the bill", lambda: "=1+1" in (text := admin("GET", "costs.csv").body) and text)


def test_the_services_own_key_changes_only_tenants(cluster):
    service = Cluster(next(cluster.folder.glob("api-*")), cluster.model)
    for words in (("model remove", "tiny", "--yes"), ("tenant set", "legal", "--record", "1d"), ("tenant set", "legal", "--within", "")):
        assert "has tenants access" in service.shoal(*words, check=False).stderr
    assert "has tenants access" in apply(service, {"tenants": {"x": None}, "issuers": {"company": {"audience": "x"}}}, check=False).stderr


def test_put_can_be_repeated_read_back_and_guarded(cluster, as_):
    admin, before = as_("a", "platform"), cluster.shoal("export").stdout
    for path, body in (("tenants/portal", {"budget": {"month": 12.5}, "each_person": {"limits": {"streams": 2}}, "log_users": True}),
                       ("tenants/portal/keys/ci", {"models": ["tiny"], "expires": "2099-01-01", "budget": {"tokens_day": 0}})):
        first = admin("PUT", path, body, {"If-None-Match": "*"})
        assert first.status == 201 and bool(first.body.pop("secret", None)) == ("keys" in path)
        log, tag = audit(cluster), {"If-Match": first.headers["ETag"]}
        assert admin("PUT", path, body)[:2] == admin("GET", path)[:2] == admin("PUT", path, first.body, tag)[:2] == (200, first.body)
        assert audit(cluster) == log
        assert admin("PUT", path, body, {"If-None-Match": "*"}).status == 412
        assert not any(admin("PUT", path, {}, tag).body["budget"].values())
        assert admin("PUT", path, body, tag).status == admin("DELETE", path, None, tag).status == 412
    apply(cluster, before, "--prune", command="plan")
    page = admin("GET", "tenants?limit=2").body
    rest = admin("GET", f"tenants?after={page['next']}").body
    assert [one["name"] for one in page["data"] + rest["data"]] == list(yaml.safe_load(cluster.shoal("export").stdout)["tenants"]) and rest["next"] is None


def test_a_new_secret_is_no_new_budget(cluster, as_):
    as_("a", "platform")("PUT", "tenants/thrifty", {"members": ["company/thrifty"], "each_person": {"budget": {"tokens_month": 20}}})
    ask = as_("tom", "thrifty")
    first = ask("POST", "tenants/thrifty/my-key").body
    wait_for("an answer", lambda: complete(cluster, first["secret"]).status == 200)
    wait_for("a spent budget", lambda: "insufficient_quota" in str(complete(cluster, first["secret"]).body))
    rotated = ask("POST", "tenants/thrifty/my-key").body
    assert (complete(cluster, first["secret"]).status, complete(cluster, rotated["secret"]).status) == (401, 429)
    cluster.shoal("key revoke", first["id"], "--yes")
    again = ask("POST", "tenants/thrifty/my-key").body
    assert again["id"] == first["id"] and complete(cluster, again["secret"]).status == 429
    apply(cluster, {"tenants": {"thrifty": {"owner": "file", "each_person": {"budget": {"tokens_month": 2000}}}}})
    wait_for("the higher budget", lambda: complete(cluster, again["secret"]).status == 200)


def test_leavers_lose_their_keys_and_sign_ins_store_nothing(cluster, as_):
    apply(cluster, {"tenants": {"old": {"members": ["company/old"]}}})
    ask = as_("max", "search", "legal", "old")
    secrets = [ask("POST", f"tenants/{tenant}/my-key").body["secret"] for tenant in ("search", "legal", "old")]
    log = audit(cluster)
    assert all(one["expires"] for one in ask("POST", "me/renew").body["tenants"]) and audit(cluster) == log
    as_("max", "search", "old")("POST", "me/renew")
    apply(cluster, {"tenants": {"old": {"members": []}}})
    assert [whose(cluster, secret).startswith("401 ") for secret in secrets] == [False, True, True]


def own_key(ask, tenant):
    answer = ask("POST", f"tenants/{tenant}/my-key")
    assert answer.status == 200, answer
    return answer.body


def test_a_block_reaches_other_subjects_and_people_without_a_key(cluster, signer, as_):
    own_key(as_("A", "legal", oid="X", email="eve@example.com"), "legal")
    made = as_("L", "search-leads", name="Lou Lead")("PUT", "tenants/search/keys/lous", {}).body
    tokens = [signer.token("B", "legal", oid="X", email=None), signer.token("L", "legal", email=None), signer.token("T", "legal", email="Tia@example.com")]
    assert [complete(cluster, token).status for token in tokens] == [200] * 3 and made["made_by"] == "company/L"
    assert "pass company/tia@example.com" in cluster.shoal("person block", "tia@example.com", "--yes", check=False).stderr
    said = [cluster.shoal("person block", name, "--yes").stderr for name in ("EVE@example.com", "Lou Lead", "company/tia@example.com")]
    assert [complete(cluster, token).status for token in tokens] == [403] * 3 and made["id"] in said[1]
    assert made["id"] in as_("a", "platform")("PUT", "blocks/L").headers["x-shoal-warning"]
    cluster.shoal("person unblock", "eve@example.com")
    assert complete(cluster, tokens[0]).status == 200
    as_("C", "legal", oid="X")("GET", "me")  # so this oid may be an organization's
    assert "`subject`" in cluster.shoal("person block", "company/A", "--yes", check=False).stderr


def test_a_mistake_in_a_group_can_be_mended_and_exceptions_stay(cluster, as_):
    admin, team = as_("a", "platform"), {"leads": ["company/mend"], "each_person": {"budget": {"tokens_month": 60}}}
    admin("PUT", "tenants/mend", team)
    people = [as_(name, "mend") for name in ("plain", "rich", "poor")]
    plain, rich, poor = keys = [own_key(ask, "mend") for ask in people]
    assert admin("PUT", f"tenants/mend/keys/{rich['id']}", {"budget": {"tokens_month": 5000}}).status == 200
    assert admin("PUT", f"tenants/mend/keys/{rich['id']}", {"scope": "view"}).status == 403
    cluster.shoal("budget set", "--key", poor["id"], "--tokens-month", 0)
    cluster.shoal("key set", poor["id"], "--expires", "2099-01-01")
    assert people[2]("DELETE", f"tenants/mend/keys/{poor['id']}").status == 204
    admin("PUT", "tenants/mend", {"budget": {"month": 200}})
    assert "suspended" in whose(cluster, plain["secret"]) and people[0]("POST", "me/renew").body["suspended"] == ["mend"]
    assert "Tenant mend has 2 suspended personal keys" in cluster.shoal("status", "--all").stdout
    admin("PUT", "tenants/mend", {**team, "each_person": {"budget": {"tokens_month": 70}}})
    assert "Tenant mend has" not in cluster.shoal("status", "--all").stdout
    assert [whose(cluster, key["secret"]) == key["id"] for key in keys] == [True, True, False]
    assert own_key(people[2], "mend")["expires"].startswith("2099")
    assert [ask("POST", "me/renew").body["tenants"][0]["budgets"][0]["limit"] for ask in people] == ["70", "5000", "0"]


def test_a_token_is_no_way_around_the_exceptions_of_a_revoked_key(cluster, signer, as_):
    assert as_("a", "platform")("PUT", "tenants/open", {"leads": ["company/open"], "weight": 3}).body["weight"] == 3
    for name, bound in (("free", ()), ("capped", ("budget set", "--tokens-month", 0)), ("slowed", ("limit set", "--model", "tiny", "--streams", 1))):
        key = own_key(as_(name, "open"), "open")
        if bound:
            cluster.shoal(*bound, "--key", key["id"])
        assert as_(name, "open")("DELETE", f"tenants/open/keys/{key['id']}").status == 204
        assert [complete(cluster, one).status for one in (key["secret"], signer.token(name, "open"))] == [401, 403 if bound else 200]
    own_key(as_("capped", "open"), "open")
    assert complete(cluster, signer.token("capped", "open")).status == 429


def test_a_pruned_tenants_secrets_stay_revoked_and_a_file_replaces_them(cluster):
    fleet = yaml.safe_load(cluster.shoal("export").stdout)
    cluster.shoal("tenant add", "brief")
    ended, moved = (cluster.shoal("key create", "--tenant", "brief", "--label", label).stdout.strip() for label in ("ended", "moved"))
    older = yaml.safe_load(cluster.shoal("export").stdout)
    keys = {key["label"]: key for key in older["tenants"]["brief"]["keys"]}
    fleet["tenants"]["heir"] = {"keys": [keys["moved"]]}
    apply(cluster, fleet, "--prune")
    assert apply(cluster, older, "--prune").stderr.count("is skipped") == 1
    assert whose(cluster, ended).startswith("401 ") and whose(cluster, moved) == id_of(cluster, "moved")

    fresh = ended[:-8] + "0" * 8
    keys["ended"]["hash"] = subprocess.run([BIN / "shoal", "key", "hash"], input=fresh, capture_output=True, text=True, check=True).stdout.strip()
    apply(cluster, older)
    assert whose(cluster, fresh) == id_of(cluster, "ended")


def test_only_a_later_sign_in_undoes_leaving(cluster, as_):
    earlier = as_("lev", "legal", iat=100)
    key = own_key(earlier, "legal")
    assert as_("lev", iat=150)("POST", "me/renew").body["has_groups"] is False and whose(cluster, key["secret"]) == key["id"]
    assert as_("lev", "/legal", iat=200)("POST", "me/renew").body["groups"] == ["/legal"]
    assert earlier("POST", "tenants/legal/my-key").status == 403 and earlier("POST", "me/renew").body["suspended"] == ["legal"]
    assert "suspended" in whose(cluster, key["secret"])
    as_("lev", "legal", iat=300)("POST", "me/renew")
    assert whose(cluster, key["secret"]) == key["id"]


def test_the_file_and_the_api_leave_each_other_alone(cluster, as_):
    admin, lead = as_("a", "platform"), as_("lea", "search-leads")
    price = {"models": {"tiny": {"price": {"input": 1}}}}
    index = json.loads(apply(cluster, price, "-o", "json", command="plan", check=False).stdout)["index"]
    admin("PUT", "tenants/shop", {})
    shops, leads = admin("PUT", "tenants/shop/keys/k", {}).body, lead("PUT", "tenants/search/keys/k", {"budget": {"month": 9}}).body
    assert listed(cluster, "history")[0]["person"] == "lea@example.com"
    apply(cluster, price, "--check-index", index)
    assert apply(cluster, price, "--check-index", index, check=False).returncode == 5
    cluster.shoal("revert", index, "--yes")
    assert [whose(cluster, key["secret"]) for key in (shops, leads)] == [shops["id"], leads["id"]]

    exported = cluster.shoal("export").stdout
    assert yaml.safe_load(exported)["tenants"]["shop"]["owner"] == "api" and "price" not in exported
    admin("DELETE", "tenants/shop")
    lead("PUT", "tenants/search/keys/k", {"budget": {"month": 1}})
    assert "as the admin API left it" in apply(cluster, exported, "--prune").stderr
    assert admin("GET", "tenants/shop").status == admin("GET", "tenants/shop/costs").status == 404
    apply(cluster, re.sub(r" +owner: api\n", "", exported), "--prune")  # as earlier releases wrote it
    assert whose(cluster, shops["secret"]).startswith("401 ") and lead("GET", "tenants/search/keys/k").body["budget"]["month"] == "1.00"

    key = next(key for key in yaml.safe_load(exported)["tenants"]["search"]["keys"] if key.get("label") == "k")
    apply(cluster, {"tenants": {"search": {"keys": [{**key, "owner": "file"}]}}})
    assert lead("GET", "tenants/search/keys/k").body["budget"]["month"] == "9.00"
    assert [lead(method, f"tenants/search/keys/k{more}", {}).status for method, more in (("PUT", ""), ("POST", "/rotate"), ("DELETE", ""))] == [403, 403, 204]
    assert "fleet file" in admin("PUT", "tenants/shop", {}).headers["x-shoal-warning"]


def test_addresses_switches_and_numbers_match_and_slips_are_named(cluster, signer, as_):
    apply(cluster, {"tenants": {"few": {"members": ["company/Una@example.com"], "keys": [
        {"label": "runner", "issuer": "company", "claims": {"protected": True, "runner_id": 5}}]}}})
    assert [complete(cluster, signer.token("una", email_verified=said)).status for said in (True, "true", False, None)] == [200, 200, 403, 403]
    assert [complete(cluster, signer.token("r", protected=one, runner_id=other)).status for one, other in ((True, 5), (False, 5), (True, 55))] == [200, 403, 403]
    assert "/search, staff" in whose(cluster, signer.token("kim", "/search", "staff"))
    assert "/search" in as_("kim", "/search")("GET", "tenants").body["error"]["message"]
    assert "one group" in apply(cluster, "tenants:\n  x:\n    members: company/a, company/b", command="plan", check=False).stderr
    assert "JWK Set" in apply(cluster, {"issuers": {"company": {"keys": "keys.json"}}}, command="plan", check=False).stderr
    said = cluster.shoal("api", "--check", "--issuer", "company", "--client-id", "c", "--url", cluster.api, "--router-url", cluster.url,
                         "--admins", "company/ops", "--finance", "ops, finance").stderr
    assert "without company/" in said and "one group" in said


def test_the_service_speaks_https(cluster, tmp_path):
    certificate, key = certificate_in(tmp_path)
    with admin_api(cluster, free_port(), "--tls-cert", certificate, "--tls-key", key) as url:
        assert call("GET", f"{url}/health").status == 400
        subprocess.run(["curl", "-sSf", "--noproxy", "*", "--cacert", certificate, url.replace("http", "https") + "/health"], check=True)
    assert "needs https" in subprocess.run([BIN / "shoal", "login", "http://keys.invalid"], capture_output=True, text=True).stderr


@pytest.mark.long
def test_a_frozen_router_delays_only_changes_and_probes_tell_of_the_leader(cluster, as_):
    cluster.kill(cluster.child("r1"), signal.SIGSTOP)
    try:
        with ThreadPoolExecutor(10) as pool:
            calls = [pool.submit(as_(f"crowd{i}", "legal"), "POST", "tenants/legal/my-key") for i in range(10)]
            wait_for("a read that has all ten keys", lambda: sum(
                "crowd" in (key["label"] or "") for key in as_("a", "platform")("GET", "tenants/legal/keys").body["data"]) == 10)
            assert not all(one.done() for one in calls)
            assert all("some routers" in one.result().headers["x-shoal-warning"] for one in calls)
        assert call("GET", f"{cluster.api}/ready").status == 200
        cluster.kill(cluster.child("c1"), signal.SIGSTOP)
        wait_for("the probe", lambda: call("GET", f"{cluster.api}/ready").status == 503)
        assert 'shoal_api_requests_total{operation="ready",status="503"} 1' in call("GET", f"{cluster.api}/metrics").body
    finally:
        for name in ("r1", "c1"):
            cluster.kill(cluster.child(name), signal.SIGCONT)
    wait_for("the leader", lambda: call("GET", f"{cluster.api}/ready").status == 200)
    wait_for("a change that routers confirm", lambda: "x-shoal-warning" not in as_("a", "platform")("DELETE", "blocks/crowd0").headers)


# ---- last in this file: the generated requests act as an admin, and may delete any tenant that an answer has named

CLIENT = """
import sys
from made import AuthenticatedClient
from made.api.default import delete_tenant, get_costs, get_tenant, list_keys, put_key, put_tenant
from made.models import Key, Tenant, TenantBudget
client = AuthenticatedClient(sys.argv[1], token=sys.argv[2])
assert put_tenant.sync("made", client=client, body=Tenant(budget=TenantBudget(month=5))).budget.month == "5.00"
read = get_tenant.sync_detailed("made", client=client)
assert put_tenant.sync_detailed("made", client=client, body=read.parsed, if_match=read.headers["etag"]).status_code == 200
assert put_key.sync("made", "ci", client=client, body=Key()).secret.startswith("sk-shoal-")
assert [key.label for key in list_keys.sync("made", client=client).data] == ["ci"]
assert get_costs.sync(client=client, month="2001-01").total.requests == 0
assert delete_tenant.sync_detailed("made", client=client).status_code == 204
"""


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("service", ["admin", "router"])
def test_the_openapi_description_is_valid_and_true(cluster, signer, tmp_path, service):
    tools = Path(fetched_tool("schemathesis")).parent
    url, token = (cluster.api, signer.token("fuzzer", "platform", aud="shoal-api")) if service == "admin" else (cluster.url.removesuffix("/v1"), cluster.api_key)

    def run(program, *words):
        subprocess.run([tools / program, *words], cwd=tmp_path, check=True, stderr=sys.stdout, env={**os.environ, "PATH": f"{tools}:{os.environ['PATH']}"})

    (tmp_path / "api.json").write_text(json.dumps(call("GET", f"{url}/openapi.json").body))
    run("openapi-spec-validator", "api.json")
    if service == "admin":
        run("openapi-python-client", "generate", "--path", "api.json", "--meta", "none", "--output-path", "made", "--fail-on-warning")
        run("python", "-c", CLIENT, url, token)
    (tmp_path / "schemathesis.toml").write_text('[phases.coverage]\nunexpected-methods = ["PATCH"]\n')  # an unknown one rightly gets 501
    # This issuer signs nobody in, and /ready answers 503 for an unknown model.
    run("schemathesis", "run", "api.json", "--url", url, "-H", f"Authorization: Bearer {token}", "--seed", "1", "--max-examples", "15",
        "--phases", "coverage,fuzzing" if service == "admin" else "fuzzing", "--exclude-path-regex", "sign-in|^/ready", "--suppress-health-check", "all",
        "--checks", "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance,ignored_auth")
