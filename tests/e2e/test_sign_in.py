"""Signing in at a real provider, glewlwyd: from a terminal, and in Chromium."""

import os
import urllib.parse
from pathlib import Path

import pytest

from tests.e2e.browser import CHROMIUM, Browser, Tab
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.people import SECRET, admin_api, apply, call, complete, free_port, glewlwyd, listed, logging_in, whose

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    folder, port = tmp_path_factory.mktemp("provider"), free_port()
    (folder / "secret").write_text(SECRET + "\n")
    with glewlwyd(folder, f"http://127.0.0.1:{port}/") as provider:
        cluster = Cluster(tmp_path_factory.mktemp("sign-in"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
        try:
            cluster.provider = provider
            apply(cluster, {"issuers": {"company": {"url": provider.url, "audience": "shoal", "groups": "groups", "sign_in": f"http://127.0.0.1:{port}"}},
                            "models": {"tiny": {"price": {"input": 1000, "output": 4000}, "aliases": ["chat"], "retires": "2031-03-01"}},
                            "tenants": {"search": {"members": ["company/search"], "leads": ["company/search-leads"], "budget": {"month": 500},
                                                   "each_person": {"budget": {"month": 50}},
                                                   "keys": [{"label": "indexer", "issuer": "company", "claims": {"client_id": "indexer"}}]}}})
            job = provider.access_token("indexer", "shoal")
            wait_for("the job's answer", lambda: complete(cluster, job).status == 200, 10)
            with admin_api(cluster, port, "--client-secret-file", folder / "secret", "--scopes", "openid", "--audience", "shoal-admin",
                           "--portal", "portal") as cluster.api:
                yield cluster
        finally:
            cluster.down()


def login(cluster, session, *options):
    with logging_in(cluster, cluster.api, *options) as process:
        assert "confirm the code" in process.stderr.readline()
        call("GET", process.stderr.readline().strip() + "&g_continue", headers=session)
        return process.communicate(timeout=60)


def test_a_person_gets_a_key_is_blocked_and_stays_on_the_bill(cluster):
    session = cluster.provider.person("ada", "staff", "search")
    out, said = login(cluster, session)
    assert f"export OPENAI_BASE_URL='{cluster.url}'" in out, said
    key, token = out.split("'")[3], cluster.provider.access_token("portal", "shoal", "ada")
    assert whose(cluster, token) == whose(cluster, key) == listed(cluster, "person ls")[0]["key"]
    assert login(cluster, session)[0] == out
    assert complete(cluster, key).status == 200

    cluster.shoal("person block", "ada@example.com", "--yes")
    assert (complete(cluster, key).status, complete(cluster, token).status) == (401, 403)
    assert "blocked" in login(cluster, session)[1] and "blocked" in cluster.shoal("person ls").stdout
    finance = login(cluster, cluster.provider.person("fin", "finance"), "--token")[0].strip()
    wait_for("her name on the bill", lambda: "ada@example.com" in call("GET", f"{cluster.api}/v1/costs.csv", finance).body)

    cluster.shoal("person unblock", "ada@example.com")
    assert [complete(cluster, one).status for one in (login(cluster, session)[0].split("'")[3], token, key)] == [200, 200, 401]


def test_a_portal_uses_its_own_identity(cluster):
    for client, scope, status in (("portal", "shoal-admin", 200), ("indexer", "shoal-admin", 403), ("portal", "shoal", 401)):
        assert call("GET", f"{cluster.api}/v1/tenants", cluster.provider.access_token(client, scope)).status == status


def test_a_code_is_good_only_for_the_sign_in_that_asked_for_it(cluster):
    session = cluster.provider.person("bob", "search")
    flows = [call("POST", f"{cluster.api}/v1/sign-in/browser").body for _ in range(2)]
    mine, other = ({"verifier": flow["verifier"], **dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(
        call("GET", flow["url"] + "&g_continue", headers=session).headers["Location"]).query))} for flow in flows)
    assert mine["state"] != other["state"]
    grants = [{**mine, "state": other["state"]}, {**mine, "code": other["code"]}, mine, mine]
    assert [call("POST", f"{cluster.api}/v1/sign-in/token", None, grant).status for grant in grants] == [400, 400, 200, 400]


@pytest.mark.skipif(not CHROMIUM, reason="no Chromium (tools/deps --browser)")
def test_the_pages(cluster, tmp_path):
    """With SHOAL_SCREENSHOTS, that folder gets a picture of each."""
    name, value = cluster.provider.person("grace", "search-leads", "platform")["Cookie"].split("=", 1)
    browser = Browser(tmp_path)
    try:
        tab = Tab(browser, height=760)

        def click(text, *then):
            tab.value(f"confirm = () => true; [...document.querySelectorAll('button, a')].find((one) => one.innerText === {text!r}).click()")
            tab.shows(*then)

        def fill(**values):
            for field, text in values.items():
                tab.value(f"document.querySelector('input[name={field}]').value = {text!r}")

        def sign_in():
            click("Sign in")
            wait_for("the provider's page", lambda: "login.html" in tab.call("Target.getTargetInfo")["targetInfo"]["url"])  # no script runs meanwhile
            tab.open([url for url in tab.requests() if "code_challenge=" in url][-1] + "&g_continue")  # as its button does

        def look(page):
            assert tab.faults() == []
            (Path(os.environ.get("SHOAL_SCREENSHOTS", tmp_path)) / f"{page}.png").write_bytes(tab.screenshot())

        tab.call("Network.setCookie", name=name, value=value, url=cluster.provider.api)
        tab.open(cluster.api)
        tab.shows("Sign in")
        look("sign-in")
        sign_in()
        tab.shows("no key in this tenant")
        click("Get my key", "shown only now", "valid until")
        assert complete(cluster, tab.text("pre").split("=")[-1]).status == 200 and "code" not in tab.value("location.href")
        console = tab.value("document.querySelector('a.primary').href")
        look("my-keys")

        click("Team search", "New service key")
        fill(name="<b>nightly", month="20", models="chat")
        click("Create", "The secret of <b>nightly", "20.00")
        click("Edit", "Change <b>nightly")
        fill(month="25")
        tab.value("sessionStorage.setItem('token', 'expired')")
        click("Save", "Sign in again")
        sign_in()
        tab.shows("Change <b>nightly")
        click("Save", "25.00")
        look("team")
        click("Tenants", "New tenant")
        fill(name="legal", members="legal")
        click("Create", "must be ISSUER/GROUP")
        fill(members="company/legal")
        click("Create", "company/legal")
        look("tenants")
        wait_for("her usage", lambda: "grace" in cluster.shoal("cost", "--by", "key").stdout)
        click("Costs", "Download CSV", "indexer")
        look("costs")
        click("People", "active")
        look("people")
        tab.value("Object.assign(document.getElementById('find'), {value: 'nobody'}).dispatchEvent(new Event('input', {bubbles: true}))")
        tab.shows("Nothing matches")
        click("My keys", "of 50.00", cluster.url, "curl", "chat", "Console")
        look("returning")
        click("Sign out", "company account")

        tab.open(console)
        tab.shows("Playground", "My keys")
        tab.go("catalog", "alias of tiny", "4000.00", "2031-03-01")
        look("models")
        tab.go("tenants", "50.00")
        look("limits")
        tab.value("document.querySelector('[data-click=out]').click()")
        tab.shows("company account")
        look("console-sign-in")
        viewer = cluster.shoal("key create", "--tenant", "default", "--scope", "view").stdout.strip()
        tab.open("about:blank")
        tab.open(f"{console.partition('#')[0]}#key={viewer}")
        tab.shows("Changes")
        tab.go("changes", "legal", "· grace@example.com ·")
        look("changes")
    finally:
        browser.close()
