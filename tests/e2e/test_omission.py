"""Nothing is deleted or opened by omission: not by a fleet file, a revert or a restore, and not by a router that missed a change."""

import json
import shutil
import signal

import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.members import make_key
from tests.e2e.people import Signer, admin_api, apply, call, free_port, listed

HASH = "5e" * 32
BOUNDED = {"store_responses_s": 86400, "record_s": 3600, "budget": {"month": 5}, "limits": {"requests": 60},
           "keys": [{"hash": HASH, "models": ["tiny"], "expires": "2099-01-01"}]}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("omission"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        apply(cluster, {"tenants": {"shop": BOUNDED}, "nodes": {"n1": {"price": 2}},
                        "models": {"tiny": {"price": {"input": 1, "output": 2}, "tenants": ["shop"], "aliases": ["small"]}}})
        yield cluster
    finally:
        cluster.down()


@pytest.fixture
def own(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1, "--routers", 2).up()
    cluster.routers = [cluster.rows("router")[name]["address"] for name in ("r1", "r2")]
    yield cluster
    if cluster.child("c1"):
        cluster.kill(cluster.child("c1"), signal.SIGCONT)
    cluster.shoal("down", check=False)


def unconfirmed(cluster, fleet, *options):
    file = cluster.folder / "fleet.yaml"
    file.write_text(fleet if isinstance(fleet, str) else yaml.safe_dump(fleet))
    return cluster.shoal("apply", file, *options, check=False)


def export(cluster):
    return yaml.safe_load(cluster.shoal("export").stdout)


def answer(router, key):
    try:
        return call("POST", f"{router}/v1/completions", key, {"model": "tiny", "prompt": "They swim", "max_tokens": 1}).status
    except OSError:
        return None


def create_key(cluster, tenant, label):
    return cluster.shoal("key create", "--tenant", tenant, "--label", label).stdout.strip()


def id_of(cluster, label):
    return next(key["id"] for key in listed(cluster, "key ls") if key["label"] == label)


@pytest.mark.parametrize("line, said", [
    ("store_responses_s", "Tenant shop will lose stored responses"), ("record_s", "lose recorded ones"), ("budget", "lose a budget"),
    ("limits", "lose a rate limit"), ("models: [", "be valid for more models"), ("expires", "be valid for longer"),
    ("price: {", "Model tiny will have no price"), ("tenants: [", "be open to more tenants"), ("price: 2", "Node n1 will have no price")])
def test_a_missing_line_is_asked_about(cluster, line, said):
    before = cluster.shoal("export").stdout
    without = "".join(one for one in before.splitlines(keepends=True) if not one.strip().startswith(line))
    done = unconfirmed(cluster, without, "--prune")
    assert (done.returncode, said in done.stderr, "pass --yes" in done.stderr) == (1, True, True), done.stderr
    assert said in json.loads(cluster.shoal("plan", cluster.folder / "fleet.yaml", "--prune", "-o", "json", check=False).stdout)["risks"]
    assert cluster.shoal("export").stdout == before


def test_only_the_looser_direction_is_asked_about(cluster):
    def exit_of(tenant):
        return unconfirmed(cluster, {"tenants": {"shop": tenant}}).returncode

    earlier = listed(cluster, "history")[0]["index"]
    assert exit_of({"store_responses_s": 90000, "budget": {"month": 9}, "keys": [{"hash": HASH, "expires": "2098-01-01"}]}) == 0
    for looser in [{"store_responses_s": 60}, {"record_s": 7200}, {"log_users": "on"}, {"keys": [{"hash": HASH, "scope": "view"}]},
                   {"keys": [{"hash": HASH, "models": ["tiny", "small"]}]}, {"keys": [{"hash": HASH, "expires": "2098-06-01"}]}]:
        assert exit_of(looser) == 1, looser
    refused = cluster.shoal("revert", earlier, check=False)
    assert (refused.returncode, "lose stored responses" in refused.stderr) == (1, True)
    cluster.shoal("revert", earlier, "--yes")
    assert export(cluster)["tenants"]["shop"]["store_responses_s"] == 86400


def test_only_a_looser_reading_of_special_tokens_is_asked_about(cluster):
    def exit_of(word, *options):
        return unconfirmed(cluster, {"models": {"tiny": {"client_specials": word}}}, *options).returncode

    assert [exit_of("tokens"), exit_of("text"), exit_of("auto"), exit_of("tokens")] == [1, 0, 1, 1]
    assert [exit_of("tokens", "--yes"), exit_of("auto")] == [0, 0]


def test_an_empty_list_or_a_limit_of_0_is_refused(cluster):
    for fleet in [{"models": {"tiny": {"tenants": []}}}, {"tenants": {"shop": {"limits": {"requests": 0}}}},
                  {"tenants": {"shop": {"keys": [{"hash": HASH, "models": []}]}}}]:
        done = apply(cluster, fleet, check=False)
        assert (done.returncode, "write null" in done.stderr) == (1, True)


def test_the_admin_api_opens_no_key_for_an_empty_list(own):
    with Signer() as signer:
        apply(own, {"issuers": {"company": signer.issuer}})
        with admin_api(own, free_port()) as api:
            def put(body, path="tenants/portal/keys/ci"):
                return call("PUT", f"{api}/v1/{path}", signer.token("root", "platform", aud="shoal-api"), body).status

            wait_for("the signing keys", lambda: put({}, "tenants/portal") < 300)
            assert [put({"models": []}), put({"models": ["tiny"]}), put({"models": []}), put({"limits": {"requests": 0}})] == [400, 201, 400, 400]
            assert [put({"models": None}), put({"models": []})] == [200, 200]  # the second is what a GET gives


def restore(cluster, tmp_path):
    cluster.down()
    said = cluster.shoal("restore", tmp_path / "state.backup", "--key", tmp_path / "backup.key", "--yes").stderr
    cluster.up()
    return said


def test_a_restore_keeps_what_was_revoked_blocked_or_restricted_since(own, tmp_path):
    with Signer() as signer:
        apply(own, {"issuers": {"company": {**signer.issuer, "other_audiences": ["old"]}},
                    "tenants": {"shop": {"members": ["company/staff"], "limits": {"requests": 9000}}, "bank": {"record_s": 3600}}})
        revoked, rotated, narrowed, confined = (create_key(own, tenant, label) for tenant, label in [
            ("shop", "revoked"), ("shop", "rotated"), ("shop", "narrowed"), ("bank", "confined")])
        wait_for("the signing keys", lambda: answer(own.routers[0], signer.token("lee", "staff")) == 200)
        own.shoal("backup", tmp_path / "state.backup", "--for", make_key(tmp_path / "backup.key"))
        older = own.shoal("export").stdout
        own.shoal("key revoke", id_of(own, "revoked"), "--yes")
        renewed = own.shoal("key rotate", id_of(own, "rotated"), "--overlap", 0, "--yes").stdout.strip()
        apply(own, {"models": {"tiny": {"price": {"input": 1, "output": 2}}},
                    "tenants": {"bank": {"within": "region=eu", "record_s": None, "store_responses_s": 86400},
                                "shop": {"limits": {"requests": 6000}, "per_model": {"tiny": {"limits": {"streams": 50}}}}},
                    "issuers": {"company": {"other_audiences": None}}})
        own.shoal("limit set", "--key", id_of(own, "narrowed"), "--streams", 9)
        own.shoal("key set", id_of(own, "narrowed"), "--expires", "2099-01-01")
        own.shoal("person block", "company/lee", "--yes")
        wanted = own.shoal("export").stdout
        own.shoal("tenant set", "shop", "--weight", 5)
        said = restore(own, tmp_path)

        def statuses(router):
            return [answer(router, key) for key in (revoked, rotated, signer.token("lee", "staff"), confined)]

        for router in own.routers:
            first = wait_for("the router", lambda router=router: None not in (got := statuses(router)) and got)
            assert first[:3] == [401, 401, 403] and first[3] != 200
        later = create_key(own, "shop", "later")
        for router in own.routers:
            wait_for("the restored view", lambda router=router: [answer(router, key) for key in (later, renewed, narrowed)] == [200] * 3)
            assert statuses(router)[:3] == [401, 401, 403]
        own.shoal("key revoke", "later", "--yes")
        assert own.shoal("export").stdout == wanted
        assert "routers bring back" in said
        assert "could not bring back" not in own.shoal("status", check=False).stdout
        assert apply(own, older).stderr.count("is skipped") == 2


def test_a_restore_shuts_out_a_removed_tenant_and_names_a_lost_budget(own, tmp_path):
    with Signer() as signer:
        apply(own, {"issuers": {"company": signer.issuer}, "tenants": {"shop": {"members": ["company/staff"]}, "bank": {}}})
        callers = [create_key(own, "shop", "gone"), signer.token("lee", "staff")]
        wait_for("the signing keys", lambda: [answer(own.routers[0], one) for one in callers] == [200, 200])
        own.shoal("backup", tmp_path / "state.backup", "--for", make_key(tmp_path / "backup.key"))
        own.shoal("tenant remove", "shop", "--yes")
        apply(own, {"tenants": {"bank": {"budget": {"tokens_day": 1000}}}})
        restore(own, tmp_path)
        wait_for("the warning", lambda: "a budget of tenant/bank" in " ".join(own.shoal("status", check=False).stdout.split()))
        later = create_key(own, "shop", "later")
        wait_for("the restored view", lambda: answer(own.routers[0], later) == 200)
        assert [answer(own.routers[0], one) for one in callers] == [401, 403]


def test_a_restore_says_what_it_cannot_know_without_a_router(own, tmp_path):
    own.shoal("backup", tmp_path / "state.backup", "--for", make_key(tmp_path / "backup.key"))
    own.down()
    for name in ("r1", "r2"):
        shutil.rmtree(own.folder / name)
    refused = own.shoal("restore", tmp_path / "state.backup", "--key", tmp_path / "backup.key", check=False)
    assert (refused.returncode, "No router's state has survived" in refused.stderr) == (1, True)


def test_a_router_learns_from_its_engine_what_it_has_missed(own):
    with Signer() as signer:
        apply(own, {"issuers": {"company": signer.issuer}, "tenants": {"shop": {"members": ["company/staff"]}}})
        key, tokens = create_key(own, "shop", "leaked"), [signer.token(name, "staff") for name in ("lee", "kim")]
        wait_for("the signing keys", lambda: answer(own.routers[1], tokens[0]) == 200)
        create_key(own, "shop", "saved")
        wait_for("the saved view", lambda: id_of(own, "saved").encode() in (own.folder / "r2/view").read_bytes())
        stale = own.child("r2")
        own.kill(stale, signal.SIGSTOP)
        own.shoal("key revoke", id_of(own, "leaked"), "--yes", "--timeout", 1, check=False)
        own.shoal("person block", "company/lee", "--yes", "--timeout", 1, check=False)
        wait_for("the other router", lambda: [answer(own.routers[0], one) for one in (key, tokens[0])] == [401, 403])
        own.kill(own.child("c1"), signal.SIGSTOP)
        own.kill(stale)
        wait_for("the router to serve without a coordinator", lambda: answer(own.routers[1], own.api_key) == 200)
        assert [answer(own.routers[1], one) for one in (key, *tokens)] == [401, 403, 200]
