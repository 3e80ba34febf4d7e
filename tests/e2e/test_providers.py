"""The guide's recipes, against the imitation in providers.py and a real Kubernetes."""

import base64
import contextlib
import dataclasses
import json
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from tests.e2e.browser import CHROMIUM, Browser, Tab
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.people import SECRET, admin_api, apply, call, complete, free_port, listed, logging_in, whose
from tests.e2e.providers import ADA, HABITS, Provider, recipe
from tests.e2e.tools import fetched_tool
from tests.fleet.kubernetes import ControlPlane


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("providers"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        cluster.empty, cluster.issuers = yaml.safe_load(cluster.shoal("export").stdout), 0
        (cluster.folder / "secret").write_text(SECRET + "\r\n", encoding="utf-16")  # as PowerShell writes it
        yield cluster
    finally:
        cluster.down()


def install(cluster, fleet):
    """People outlive their issuer, so each test's gets another name."""
    cluster.issuers += 1
    cluster.issuer = f"company{cluster.issuers}"
    fleet = json.loads(json.dumps(fleet).replace("company", cluster.issuer))
    apply(cluster, {**cluster.empty, **fleet, "tenants": cluster.empty["tenants"] | fleet["tenants"]}, "--prune")


@contextlib.contextmanager
def following(cluster, name, issuer=None, **changes):
    with Provider(dataclasses.replace(HABITS[name], **changes)) as provider:
        provider.fleet = recipe(name, provider.origin, json.dumps(provider.key_set))
        next(iter(provider.fleet["issuers"].values())).update(issuer or {})
        install(cluster, provider.fleet)
        provider.access = provider.signed(provider.habits.access)
        wait_for("an answer", lambda: complete(cluster, provider.access).status == 200)
        yield provider


def service(cluster, *options):
    return admin_api(cluster, free_port(), "--client-secret-file", cluster.folder / "secret", *options, issuer=cluster.issuer)


def login(cluster, api, *options, browse=lambda address: address):
    with logging_in(cluster, api, *options) as process:
        said = ""
        for line in process.stderr:
            said += line
            if line.startswith("  ") and (address := call("GET", line.strip()).body):
                print(browse(address), file=process.stdin, flush=True)
        return process.stdout.read(), said, process.wait()


@pytest.mark.parametrize("name", [name for name, habits in HABITS.items() if habits.identity])
def test_a_person_is_served_and_then_blocked(cluster, name):
    with following(cluster, name) as provider, service(cluster) as api:
        apply(cluster, cluster.shoal("export").stdout, "--prune", command="plan")
        out, said, status = login(cluster, api)
        assert status == 0 and ("has no device flow" in said) == ("paste" in said) == (provider.habits.device == "refused"), said
        key = out.split("'")[3]
        assert complete(cluster, key).status == 200 and whose(cluster, key) == whose(cluster, provider.access)
        cluster.shoal("person block", f"{cluster.issuer}/{ADA}", "--yes")
        assert (complete(cluster, key).status, complete(cluster, provider.access).status) == (401, 403)
        assert "blocked" in login(cluster, api, "--paste")[1]


@pytest.mark.parametrize(("name", "label", "stranger"), [
    ("Kubernetes", "pod", {"sub": "system:serviceaccount:other:indexer"}), ("GitHub Actions", "ci", {"repository_id": "75"})])
def test_a_job_is_served_and_then_revoked(cluster, name, label, stranger):
    with following(cluster, name) as provider:
        apply(cluster, cluster.shoal("export").stdout, "--prune", command="plan")
        assert complete(cluster, provider.signed(provider.habits.access, **stranger)).status == 403
        cluster.shoal("key revoke", label, "--yes")
        install(cluster, provider.fleet)
        assert complete(cluster, provider.access).status == 403


@pytest.mark.long
@pytest.mark.parametrize("habit", [{"methods": ("client_secret_post",)}, {"link": "verification_url"}, {"drops_a_poll": True}, {"device": "none"},
                                   {"device": "refused late"}, {"refuses_two_names": True, "methods": ("client_secret_basic",)}], ids=str)
def test_other_habits(cluster, habit):
    with following(cluster, "Keycloak", **habit), service(cluster) as api:
        out, said, _ = login(cluster, api)
        assert out and ("paste" in said) == ("device" in habit), said


def test_client_id_is_an_audience_only_if_the_issuer_says_so(cluster):
    access = {**HABITS["Keycloak"].access, "aud": None, "client_id": "shoal"}
    with following(cluster, "Keycloak", {"audience_claim": "client_id"}, access=access) as provider:
        for other in ({"client_id": "other"}, {"client_id": None}, {"aud": "other"}):
            assert "(aud)" in whose(cluster, provider.signed(access, **other))
        apply(cluster, {"issuers": {cluster.issuer: {"audience_claim": "aud"}}})
        assert "(aud)" in whose(cluster, provider.access)


def test_a_second_shell_gets_the_key_and_a_second_instance_the_session(cluster, tmp_path, monkeypatch):
    (tmp_path / "shared").write_text("x" * 32)
    shared = "--session-key-file", tmp_path / "shared"
    with following(cluster, "Okta"), service(cluster, *shared) as api, service(cluster, *shared) as second:
        out, said, _ = login(cluster, api)
        kept = cluster.folder / said.split()[-1]
        assert login(cluster, api)[0] == out == kept.read_text() and kept.stat().st_mode & 0o777 == 0o600
        session = login(cluster, api, "--token")[0].strip()
        rotated = call("POST", f"{second}/v1/tenants/search/my-key", session).body["secret"]
        monkeypatch.setenv("OPENAI_API_KEY", cluster.api_key)
        out, said, status = login(cluster, api)
        assert (out, status) == ("", 0) and "--rotate" in said  # it has extended the key
        monkeypatch.setenv("OPENAI_API_KEY", rotated)
        assert rotated in login(cluster, api)[0] and rotated in kept.read_text()
        token, signed = session.split("~")
        for changed in (signed[:64] + base64.b64encode(b'{"groups":["platform"]}').decode(), signed[:10], ""):
            assert call("GET", f"{api}/v1/me", f"{token}~{changed}").status == 401


def test_keys_and_blocks_follow_a_new_subject_and_a_new_issuer_name(cluster):
    with following(cluster, "Entra", {"subject": ["sub"]}) as provider:
        bob = {"sub": "bobs", "oid": "0-2", "preferred_username": "Bob"}
        with service(cluster) as api:
            tokens = [provider.signed(provider.habits.identity, aud="shoal-api", **who) for who in ({}, bob)]
            key, _ = (call("POST", f"{api}/v1/tenants/search/my-key", token).body for token in tokens)
            cluster.shoal("person block", "Bob", "--yes")
            apply(cluster, {"issuers": {cluster.issuer: {"subject": ["oid", "sub"]}}})
            assert "The block of Bob may miss" in cluster.shoal("status", "--all").stdout
            assert "--also" in cluster.shoal("person block", "Bob", "--yes", check=False).stderr
            cluster.shoal("person block", "Bob", "--also", "0-2", "--yes")
            assert "The block of Bob" not in cluster.shoal("status", "--all").stdout
            assert [call("POST", f"{api}/v1/me/renew", token).status for token in tokens] == [200, 403]
        install(cluster, recipe("Entra", provider.origin))
        wait_for("her key", lambda: whose(cluster, provider.access) == whose(cluster, key["secret"]) == key["id"])
        assert "blocked" in whose(cluster, provider.signed(provider.habits.access, oid="0-2"))
        assert [one["person"] for one in listed(cluster, "person ls") if one["name"] == "Bob"] == [f"{cluster.issuer}/0-2"]
        cluster.shoal("person unblock", "Bob")
        assert complete(cluster, provider.signed(provider.habits.access, **bob)).status == 200


@pytest.mark.long
def test_waiting_terminals_do_not_hold_up_a_browser(cluster):
    with following(cluster, "Keycloak") as provider, service(cluster) as api, ThreadPoolExecutor(30) as pool:
        flow, discoveries = call("POST", f"{api}/v1/sign-in/browser").body, provider.discoveries
        grant = dict(urllib.parse.parse_qsl(call("GET", flow["url"]).body.split("?")[1]))
        provider.answers_polls.clear()
        try:
            polls = [pool.submit(call, "POST", f"{api}/v1/sign-in/token", None, {"device_code": "x"}) for _ in range(30)]
            wait_for("the polls", lambda: len(provider.polls) >= 12)
            assert call("POST", f"{api}/v1/sign-in/token", None, {**grant, "verifier": flow["verifier"]}).status == 200
            assert not any(poll.done() for poll in polls) and provider.discoveries == discoveries
        finally:
            provider.answers_polls.set()


@pytest.mark.long
@pytest.mark.skipif(not CHROMIUM, reason="no Chromium (tools/deps --browser)")
def test_the_page_shows_the_code_to_paste(cluster, tmp_path):
    with following(cluster, "Google"), service(cluster) as api, contextlib.closing(Browser(tmp_path)) as browser:
        def browse(address):
            tab = Tab(browser)
            tab.open(address)
            tab.shows("Paste this")
            return tab.text("pre")

        assert login(cluster, api, browse=browse)[2] == 0


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_real_kubernetes(tmp_path, tiny_model):
    plane = ControlPlane(tmp_path, fetched_tool("kubectl"))
    cluster = Cluster(tmp_path / "shoal", tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        plane.up(f"--service-account-issuer={plane.url}", f"--service-account-jwks-uri={plane.url}/openid/v1/jwks")
        wait_for("the namespace", lambda: plane.call("namespaces/default"))
        plane.sh("kubectl create serviceaccount indexer")
        token = plane.sh("kubectl create token indexer --audience shoal").stdout.strip()
        url = json.loads(plane.sh("kubectl get --raw /.well-known/openid-configuration").stdout)["issuer"]
        apply(cluster, recipe("Kubernetes", url, plane.sh("kubectl get --raw /openid/v1/jwks").stdout))
        wait_for("an answer", lambda: complete(cluster, token).status == 200)
        assert "(aud)" in whose(cluster, plane.sh("kubectl create token indexer").stdout.strip())

        def status():
            return " ".join(cluster.shoal("status", check=False).stdout.split())

        apply(cluster, {"issuers": {"cluster": {"keys": None, "ca": (tmp_path / "tls.crt").read_text()}}})
        wait_for("the advice", lambda: "give the issuer its `keys`" in status())
        plane.sh("kubectl create clusterrolebinding discovery --clusterrole system:service-account-issuer-discovery --group system:unauthenticated")
        wait_for("the fetched keys", lambda: "issuer" not in status())
        assert complete(cluster, token).status == 200
        cluster.shoal("key revoke", "pod", "--yes")
        assert complete(cluster, token).status == 403
    finally:
        plane.down()
        cluster.down()
