"""The web console: who may see what, `shoal ui`, and the page itself in Chromium."""

import json
import re
import signal
import stat
import urllib.error
import urllib.request

import openai
import pytest

from tests.e2e.browser import CHROMIUM, Browser, Tab
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.conftest import ROOT, make_model
from tests.e2e.shared_gpu import WARM, SharedGpu

MARKUP = "<script>"
PAGES = {"overview": "Replicas ready", "models": "serving", "nodes": "Coordinators and routers", "costs": "Budgets",
         "changes": "Created tenant", "playground": "Requests are real", "requests": "Latest", "events": "placed",
         "replicas": "KV cache", "tenants": "wall", "tenants?name=platform": "Rate limits", "batches": "Unfinished",
         "nodes?name=n1": "Memory placed", "replicas?name=tiny/1": "Runs on"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("console"), tiny_model, "--nodes", 2, "--replicas", 1, "--routers", 2).up()
    try:
        cluster.base = cluster.url.removesuffix("/v1")
        cluster.shoal("price set", cluster.model_name, "--input", 1000, "--output", 1000)
        cluster.shoal("tenant add", MARKUP)
        cluster.shoal("tenant add", "platform")
        cluster.marked_key = cluster.shoal("key create", "--tenant", MARKUP).stdout.strip()
        cluster.view_key = cluster.shoal("key create", "--tenant", "platform", "--scope", "view", "--label", "wall").stdout.strip()
        yield cluster
    finally:
        cluster.down()


class FollowsPermanentRedirects(urllib.request.HTTPRedirectHandler):
    """Python does so by itself from 3.11 on."""

    def http_error_308(self, request, file, _code, message, headers):
        return self.http_error_307(request, file, 307, message, headers)


def ask(url, key=None, body=None, **more):
    headers = {**more, "Content-Type": "application/json", **({"Authorization": f"Bearer {key}"} if key else {})}
    try:
        request = urllib.request.Request(url, body and json.dumps(body).encode(), headers)
        with urllib.request.build_opener(FollowsPermanentRedirects).open(request, timeout=30) as answer:
            return answer.status, answer.headers, answer.read().decode()
    except urllib.error.HTTPError as refused:
        return refused.code, refused.headers, refused.read().decode()


def complete(cluster, key, base=None):
    status, _, text = ask(f"{base or cluster.base}/v1/completions", key,
                          {"model": cluster.model_name, "prompt": "fish", "max_tokens": 4, "ignore_eos": True})
    assert status == 200, text


def read(cluster, path, key=None):
    status, _, text = ask(f"{cluster.base}/ui/{path}", key or cluster.view_key)
    assert status == 200, text
    return json.loads(text)


def fleet(cluster, query="", until=lambda answer: True):
    def look():
        answer = json.loads(ask(f"{cluster.base}/ui/fleet?{query}", cluster.view_key)[2])
        return "age_ms" in answer and until(answer) and answer
    return wait_for("the leader's answers", look)


def test_the_files_need_no_key_and_have_a_strict_policy(cluster):
    size = 0
    for path in ("/ui", "/ui/console.js", "/ui/console.css", "/ui/console.svg"):
        status, headers, text = ask(cluster.base + path)
        policy = headers["Content-Security-Policy"]
        assert status == 200 and "default-src 'none'" in policy and "unsafe" not in policy
        size += len(text.encode())
    assert size < 100_000
    assert ask(f"{cluster.base}/ui/")[2] == ask(f"{cluster.base}/ui")[2]
    assert ask(f"{cluster.base}/ui/other.js")[0] == 404
    assert ask(f"{cluster.base}/", Accept="text/html")[2] == ask(f"{cluster.base}/ui")[2] and ask(f"{cluster.base}/")[0] == 404


def test_only_a_view_key_sees_the_fleet(cluster):
    counted = cluster.metric("shoal_model_requests_total")
    for path in ("/ui/fleet", "/ui/costs", "/ui/costs?nodes=1", "/ui/events", "/ui/gpu-time?model=tiny", "/ui/gpu-time?model=none"):
        assert [ask(cluster.base + path, key)[0] for key in (None, "wrong", cluster.api_key, cluster.view_key)] == [401, 401, 403, 200]
    for path in ("requests", "tenants", "budgets", "batches", "models"):
        assert [ask(f"{cluster.base}/ui/{path}", key)[0] for key in (None, cluster.api_key)] == [401, 200]
    for query in ("requests?name=%ff", "requests?only=x", "events?name=" + "n" * 200, "budgets?tenant=%ff"):
        assert ask(f"{cluster.base}/ui/{query}", cluster.view_key)[0] == 400
    assert "--scope view" in ask(f"{cluster.base}/ui/fleet", cluster.api_key)[2]
    for query in ("from=x", "find=%zz", "model=" + "m" * 200):
        assert ask(f"{cluster.base}/ui/fleet?{query}", cluster.view_key)[0] == 400
    assert cluster.metric("shoal_model_requests_total") == counted  # looking is not traffic


def test_the_sums_are_of_all_routers_and_tenants(cluster):
    routers = [row["address"] for row in cluster.rows("router").values()]
    for router, key in zip(routers, (cluster.api_key, cluster.marked_key), strict=True):
        complete(cluster, key, router)
    seen = fleet(cluster, until=lambda answer: answer["latency"].get("minute", {}).get("requests") == 2)
    assert sorted(seen["node_map"]) == ["i", "s"] and seen["models"][0]["minute"]["p50_us"] > 0

    def costs():
        rows = json.loads(ask(f"{cluster.base}/ui/costs", cluster.view_key)[2])["rows"]
        return {row["tenant"] for row in rows} == {"default", MARKUP} and sum(row.get("output_tokens", 0) for row in rows) == 8 and rows
    report = wait_for("both tenants' usage", costs)
    assert sum(row["amount"] for row in report) == sum(row["input_tokens"] + row["output_tokens"] for row in report) * 10**7
    assert json.loads(ask(f"{cluster.base}/v1/usage", cluster.view_key)[2])["data"] == []
    spent = read(cluster, "gpu-time?model=tiny")
    assert (spent["requests"], spent["answered"], spent["routers"]) == (2, 2, 2)
    assert sum(part["seconds"] for part in spent["parts"]) == pytest.approx(spent["held_s"], abs=0.01) and spent["held_s"] > 0


def test_lists_are_filtered_and_paged(cluster):
    cluster.shoal("node set", "n2", "--label", "rack=East")
    found = fleet(cluster, "list=nodes&find=east", lambda answer: answer["nodes"]["count"] == 1)["nodes"]
    assert [row["name"] for row, *_ in found["rows"]] == ["n2"]
    page = fleet(cluster, "list=nodes&from=1")["nodes"]
    assert page["count"] == 2 and [row["name"] for row, *_ in page["rows"]] == ["n2"]
    assert fleet(cluster, "list=replicas&model=other")["replicas"] == {"rows": [], "count": 0}
    for sort, replicas in (("memory", [0, 1]), ("-memory", [1, 0])):
        rows = fleet(cluster, f"list=nodes&sort={sort}", lambda answer: any(row[2] for row in answer["nodes"]["rows"]))["nodes"]["rows"]
        assert [node.get("replicas", 0) for _, node, _ in rows] == replicas == [placed > 0 for *_, placed in rows]


def test_changes_have_numbers_but_no_paths_or_urls(cluster):
    cluster.shoal("budget set", "--tenant", "platform", "--month", 500, "--alert-url", "http://127.0.0.1:1/hidden")
    cluster.shoal("model set", cluster.model_name, "--ttft", "3s", "--from", cluster.model.parent)
    seen = fleet(cluster, "list=replicas&model=tiny", lambda answer: "ttft_ms" in json.dumps(answer["changes"][0]))
    assert "ttft_ms 0 → 3000" in seen["changes"][0]["things"][0]["detail"]
    assert {"kind": "tenant", "name": MARKUP, "action": "created"} in [change["things"][0] for change in seen["changes"]]
    assert "hidden" not in json.dumps(seen) and str(cluster.model.parent) not in json.dumps(seen)


def test_budgets_come_without_their_webhooks(cluster):
    cluster.shoal("budget set", "--tenant", MARKUP, "--month", 500, "--alert-url", "http://127.0.0.1:1/hook")
    cluster.shoal("budget set", "--tenant", MARKUP, "--model", cluster.model_name, "--tokens-day", 1000)
    complete(cluster, cluster.marked_key)
    answer = fleet(cluster, until=lambda answer: len([one for one in answer["budgets"] if one.get("spent")]) == 2)
    assert {one.get("model") for one in answer["budgets"]} == {None, cluster.model_name} and "hook" not in json.dumps(answer)


def test_an_ordinary_key_gets_only_its_own(cluster):
    cluster.shoal("tenant add", "own")
    key, sibling = (cluster.shoal("key create", "--tenant", "own", "--label", label).stdout.strip() for label in ("mine", "sibling"))
    cluster.shoal("budget set", "--tenant", "own", "--tokens-day", 777)
    for router in cluster.rows("router").values():
        for one in (key, sibling, cluster.api_key):
            complete(cluster, one, router["address"])

    def requests(query, key=None):
        return [one for part in read(cluster, f"requests?{query}", key)["parts"] for one in part.get("requests", [])]
    assert sorted(one["router"] for one in requests("tenant=own")) == ["r1", "r1", "r2", "r2"]
    own = requests("tenant=default", key)
    assert [one["key"] for one in own] == [read(cluster, "key", key)["id"]] * 2 and not {"router", "attempts"} & set(own[0])
    assert requests(f"name={own[0]['id']}")[0]["attempts"] and not requests(f"name={own[0]['id']}", sibling)
    seen = read(cluster, "tenants?name=default", key)
    assert [one["name"] for one in seen["tenants"]] == ["own"] and [one["label"] for one in seen["keys"]] == ["mine"]
    assert not seen["allowances"] and [one["limit"] for one in read(cluster, "budgets?tenant=platform", key)] == [777]
    everything = json.dumps(read(cluster, "tenants"))
    assert "sibling" in everything and "hash" not in everything and "secret" not in everything


def test_batches_come_without_their_contents(cluster):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key)
    line = {"custom_id": "private", "method": "POST", "url": "/v1/completions", "body": {"model": "unplaced", "prompt": "private"}}
    file = client.files.create(file=("private.jsonl", json.dumps(line).encode()), purpose="batch")
    cluster.shoal("model add", cluster.model, "--name", "unplaced", "--on", "rack=none", "--detach")
    wait_for("the model", lambda: "unplaced" in read(cluster, "models"))
    batch = client.batches.create(input_file_id=file.id, endpoint=line["url"], completion_window="24h", metadata={"a": "private"})
    unfinished = read(cluster, "batches")
    client.batches.cancel(batch.id)
    cluster.shoal("model remove", "unplaced", "--yes")
    assert [(one["record"]["id"], unfinished[one["folder"]]) for one in unfinished["batches"]] == [(batch.id, "default")]
    assert "private" not in json.dumps(unfinished) and len(read(cluster, "batches?tenant=default")["batches"]) == 1
    assert read(cluster, "batches?tenant=default", cluster.marked_key) == read(cluster, "batches", cluster.marked_key) == {"batches": []}


@pytest.mark.long
def test_reasons_have_no_paths(cluster, tmp_path):
    file = tmp_path / "private.gguf"
    file.write_bytes(cluster.model.read_bytes())
    cluster.shoal("model add", file, "--name", "gone")
    file.unlink()
    cluster.shoal("model set", "gone", "--replicas", 2, "--detach")
    wait_for("the failure", lambda: str(file) in cluster.shoal("events", "gone").stdout)
    seen = [fleet(cluster, "list=replicas&model=gone", lambda answer: answer["problems"]["count"]), read(cluster, "events")]
    cluster.shoal("model remove", "gone", "--yes")
    assert all("[hidden]" in text and "private" not in text for text in map(json.dumps, seen))


def test_the_problems_are_those_of_status_without_keyless_requests(cluster):
    assert ask(f"{cluster.url}/completions", "wrong", {"model": "tiny"})[0] == 401
    cluster.shoal("model add", cluster.model, "--name", "nowhere", "--on", "rack=none", "--detach")

    def agree():
        seen = fleet(cluster, until=lambda answer: any(one["status"] == 401 for one in answer["counts"]))
        shown = [(f"{one['subject']}: {one['text']}".removeprefix(": "), one["next"]) for one in seen["attention"]]
        told = json.loads(cluster.shoal("status", "-o", "json", check=False).stdout)["problems"]
        return len(shown) >= 2 and [text for text, _ in shown] == [one["text"] for one in told if one["names"]] and shown
    assert ("Model nowhere: no replica is ready", "shoal events nowhere") in wait_for("the same problems", agree)
    cluster.shoal("model remove", "nowhere", "--yes")


def test_the_scope_is_in_lists_and_fleet_files(cluster, tmp_path):
    assert [key["label"] for key in json.loads(cluster.shoal("key ls", "-o", "json").stdout) if key["scope"] == "view"] == ["wall"]
    assert "scope view" in cluster.shoal("key ls").stdout
    exported = cluster.shoal("export").stdout
    for text, status in ((exported.replace("scope: view", "scope: models"), 403), (exported, 200)):
        (tmp_path / "fleet.yaml").write_text(text)
        cluster.shoal("apply", tmp_path / "fleet.yaml", "--yes")
        assert ask(f"{cluster.base}/ui/fleet", cluster.view_key)[0] == status


def test_shoal_ui_opens_a_private_file_and_reuses_its_key(cluster, tmp_path, monkeypatch):
    assert f"{cluster.base}/ui" in cluster.shoal("up").stdout
    browser, opened = tmp_path / "browser", tmp_path / "opened"
    browser.write_text(f'#!/bin/sh\necho "$@" > {opened}\n')
    browser.chmod(0o755)
    monkeypatch.setenv("BROWSER", str(browser))
    link = cluster.shoal("ui").stdout.strip()
    address, _, key = link.partition("#key=")
    assert address == f"{cluster.base}/ui" and ask(f"{address}/fleet", key)[0] == 200
    file = cluster.folder / "console.html"
    assert wait_for("the browser", lambda: opened.exists() and opened.read_text().strip()) == str(file)
    assert link in file.read_text() and stat.S_IMODE(file.stat().st_mode) == 0o600
    assert cluster.shoal("ui", "--print").stdout.strip() == link
    cluster.shoal("key revoke", key, "--yes")
    assert cluster.shoal("ui", "--print").stdout.strip() != link
    assert "--url must be" in cluster.shoal("ui", "--url", "llm", check=False).stderr


# ---- in Chromium


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    if CHROMIUM is None:
        pytest.skip("Chromium is not installed (tools/deps --browser)")
    browser = Browser(tmp_path_factory.mktemp("chromium"))
    yield browser
    browser.close()


@pytest.fixture
def tab(browser, cluster):
    tab = Tab(browser)
    yield tab
    assert not tab.faults()
    assert not [url for url in tab.requests() if not url.startswith((f"{cluster.base}/", "file:"))]
    tab.close()


def sign_in(tab, cluster, key=None):
    tab.open(f"{cluster.base}/ui#key={key or cluster.view_key}")
    tab.shows("Spent" if key else "Live")


@pytest.mark.long
def test_the_file_of_shoal_ui_signs_in_and_every_page_fits_a_phone(tab, cluster):
    cluster.shoal("ui", "--print")
    tab.resize(360, 740)
    tab.open((cluster.folder / "console.html").as_uri())
    tab.shows("Live")
    assert "key" not in tab.value("location.href")
    for page, text in {**PAGES, f"models?model={cluster.model_name}": "Price per million"}.items():
        tab.go(page, text)
        assert not tab.value("[...document.querySelectorAll('html, .scroll')].filter(e => e.scrollWidth > e.clientWidth).length"), page
    tab.shows("What limits it", "shoal advise", "Where its GPU time went", "Held, and idle")


@pytest.mark.long
def test_names_are_text(tab, cluster):
    complete(cluster, cluster.marked_key)
    wait_for("its usage", lambda: MARKUP in cluster.shoal("cost", "--since", "1d").stdout)
    sign_in(tab, cluster)
    for page, text in (("costs", MARKUP), ("changes", f"Created tenant {MARKUP}"),
                       ("requests", MARKUP), (f"tenants?name={MARKUP}", f"shoal budget set --tenant '{MARKUP}'")):
        tab.go(page, text)
        assert tab.value("document.scripts.length") == 1


@pytest.mark.long
def test_an_ordinary_key_sees_its_own_usage_alone(tab, cluster):
    complete(cluster, cluster.marked_key)
    sign_in(tab, cluster, cluster.marked_key)
    tab.go("nodes", "with this key", cluster.model_name)
    assert tab.text("nav").split() == ["Costs", "Models", "Limits", "Requests", "Batches", "Playground"] and "default" not in tab.text()
    for page, text in (("tenants", "Rate limits"), ("requests", "4 out"), ("batches", "There are none")):
        tab.go(page, text)
        assert "default" not in tab.text()
    assert not [url for url in tab.requests() if "/ui/fleet" in url or "/ui/costs" in url]


def tab_to(tab, condition):
    for _ in range(40):
        tab.press("Tab")
        if tab.value(f"(e => {condition})(document.activeElement)"):
            return
    raise AssertionError(f"Tab never reaches {condition}")


@pytest.mark.long
def test_the_keyboard_signs_in_filters_and_chats(tab, cluster):
    tab.open(f"{cluster.base}/ui")
    for key, text in (("wrong", "Incorrect API key"), (cluster.view_key, "Live")):
        wait_for("the focus", lambda: tab.value("document.activeElement?.id") == "key")
        tab.type(key)
        tab.press("Enter")
        tab.shows(text)
    tab_to(tab, "e.innerText == 'Nodes'")
    tab.press("Enter")
    tab.shows("n1", "n2", selector="table")
    tab.press("/")
    tab.type("n2")
    polls = len(tab.requests())
    wait_for("two refreshes", lambda: len(tab.requests()) > polls + 1)
    assert "n1" not in tab.text("table") and tab.value("[document.activeElement.id, document.activeElement.value]") == ["find", "n2"]
    tab_to(tab, "e.innerText == 'n2'")
    tab.press("Enter")
    tab.shows("Disk free", "Preflight")
    tab_to(tab, "e.innerText.trim() == 'shoal node drain n2'")
    tab.press("Enter")
    tab.shows("Copied", selector="#toast")
    tab_to(tab, "e.innerText == 'Playground'")
    tab.press("Enter")
    tab.shows("Requests are real")
    tab_to(tab, "e.id == 'prompt'")
    tab.type("<b>Name a fish.")
    tab.press("Enter")
    tab.shows("<b>Name a fish.", "tokens/s", selector=".chat")
    assert tab.text(".assistant span")


def click(tab, text):
    wait_for(text, lambda: tab.value(f"""[...document.querySelectorAll('main a, main button')]
        .filter(e => e.innerText.startsWith({json.dumps(text)})).slice(0, 1).map(e => e.click()).length"""))


def write(tab, field, text):
    tab.value(f"document.getElementById('{field}').focus()")
    tab.type(text)


@pytest.mark.long
def test_the_playground_has_settings_code_and_new_models(tab, cluster):
    sign_in(tab, cluster)
    tab.go("playground", "Requests are real")
    cluster.shoal("model add", ROOT / "tests/unit/worker/encoders/bert", "--name", "a-bert")
    tab.shows("a-bert", selector="#model")
    for field, text in (("system", "Be brief."), ("max_tokens", "1"), ("prompt", "Run `it`:\n```sh\necho <b>\n```\nNow.")):
        write(tab, field, text)
    tab.press("Enter")
    tab.shows("1 token ·", '"model": "tiny"', '"content":"Be brief."')
    assert tab.text(".user pre") == "echo <b>" and "`" not in tab.text(".user")
    tab.go("playground?model=a-bert", "v1/embeddings")
    write(tab, "prompt", "cod\neel")
    tab.press("Enter")
    tab.shows("1.000  cod", "dimensions")
    tab.go("models?sort=-model", "a-bert")
    assert tab.text("td a") == "tiny"
    click(tab, "Model")
    assert tab.text("td a") == "a-bert"
    cluster.shoal("model remove", "a-bert", "--yes")


@pytest.mark.long
def test_refusals_and_crashes_lead_from_the_overview_to_their_cause(tab, cluster):
    cluster.shoal("tenant add", "spent")
    cluster.shoal("budget set", "--tenant", "spent", "--tokens-day", 1)
    key = cluster.shoal("key create", "--tenant", "spent").stdout.strip()
    assert ask(f"{cluster.url}/completions", key, {"model": "tiny", "prompt": "one fish, two fish"})[0] == 429
    sign_in(tab, cluster)
    tab.shows("1 of 1 requests failed", "429 insufficient_quota")
    assert "problem" in tab.text(".title .bad")
    click(tab, "Requests of spent")
    click(tab, "req_")
    tab.shows("Refused at the budget gate")
    replica, = cluster.rows("replica").values()
    for restarts in (1, 2):
        cluster.kill(cluster.engine(replica["node"]))
        wait_for("its restart", lambda restarts=restarts: cluster.rows("replica")[replica["name"]]["restarts"] == restarts)
        cluster.ready(1)
    tab.go("overview", "1 crashing")
    click(tab, f"Replica {replica['name']}")
    tab.shows("2 restarts", "Last exit", "signal 9", "--previous")


@pytest.mark.long
def test_a_model_is_green_only_with_all_replicas_and_free_slots(tab, cluster):
    sign_in(tab, cluster)
    states = {"serving": (3, 0, "flex"), "full": (3, 0, "default"), "degraded": (2, 1, "flex"), "starting": (0, 3, "flex"), "unavailable": (0, 0, "flex")}
    told = fleet(cluster)
    told["models"] = [{**told["models"][0], "name": f"m{number}", "base": "", "restarts": 0, "wanted": 3, "ready": ready, "starting": starting}
                      for number, (ready, starting, _) in enumerate(states.values())]
    told["holdings"] = [{"model": f"m{number}", "tier": tier, "waiting": 6} for number, (_, _, tier) in enumerate(states.values())]
    tab.value(f"real = fetch, fetch = (path, more) => path.includes('fleet') ? new Response({json.dumps(json.dumps(told))}) : real(path, more), 0")
    tab.go("models", "m4", "6 waiting")
    assert dict(re.findall(r"m(\d)\s+shoal\s+(\w+)", tab.text("main"))) == {str(number): state for number, state in enumerate(states)}


@pytest.mark.long
def test_light_and_dark(tab, cluster):
    def is_dark():
        return int(tab.value("getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0]")) < 128
    sign_in(tab, cluster)
    for scheme in ("light", "dark"):
        tab.prefer(scheme)
        assert is_dark() == (scheme == "dark")
    tab_to(tab, "e.dataset.click == 'theme'")
    tab.press("Enter")
    assert not is_dark()


@pytest.mark.long
def test_scaling_and_a_rollout_show_their_reasons(tab, cluster, tmp_path_factory):
    name = cluster.model_name
    sign_in(tab, cluster)
    cluster.shoal("model set", name, "--replicas", "1..2")
    tab.shows("of 1–2", f"shoal model set {name} --replicas MIN..MAX")
    cluster.shoal("deploy", name, "--path", make_model(tmp_path_factory, "--seed", "4"), "--canary", "10%", "--detach")
    tab.shows("canary 10%", "Rollout of change")
    cluster.shoal("deploy abort", name, check=False)
    tab.shows("rolled back", "aborted")


@pytest.mark.long
def test_a_lost_leader(tab, cluster):
    sign_in(tab, cluster)
    stopped = []
    try:
        first = cluster.leader()
        stopped.append(cluster.child(first))
        cluster.kill(stopped[-1], signal.SIGSTOP)
        second = wait_for("another leader", lambda: (leader := cluster.leader()) != first and leader)
        tab.shows(f"leader {second}", f"Coordinator {first}", "Silent")
        stopped.append(cluster.child(second))
        cluster.kill(stopped[-1], signal.SIGSTOP)
        tab.shows("No leader has answered", "last known state", cluster.model_name)
    finally:
        for pid in stopped:
            cluster.kill(pid, signal.SIGCONT)
    tab.shows("Live")
    assert "No leader" not in tab.text()


@pytest.mark.long
def test_opened_without_a_quorum(browser, tmp_path, tiny_model):
    cluster, tab = Cluster(tmp_path, tiny_model, "--nodes", 1, "--replicas", 1).up(), Tab(browser)
    stopped = [cluster.child(name) for name in cluster.rows("coordinator")]
    try:
        key = cluster.shoal("key create", "--tenant", "default", "--scope", "view").stdout.strip()
        for pid in stopped:
            cluster.kill(pid, signal.SIGSTOP)
        tab.open(f"{cluster.url.removesuffix('/v1')}/ui#key={key}")
        tab.shows("last known state", "tiny/1", "ready", "n1")
        assert "Loading" not in tab.text() and not tab.faults()
    finally:
        for pid in stopped:
            cluster.kill(pid, signal.SIGCONT)
        tab.close()
        cluster.down()


@pytest.mark.long
def test_a_models_page_shows_where_it_is_warm(browser, tmp_path, tiny_model):
    with SharedGpu(tmp_path, tiny_model) as cluster:
        cluster.add("coder", *WARM)
        cluster.rest("coder")
        key = cluster.shoal("key create", "--tenant", "default", "--scope", "view").stdout.strip()
        tab = Tab(browser)
        tab.open(f"{cluster.url.removesuffix('/v1')}/ui#key={key}")
        tab.shows("Live")
        tab.go("models?model=coder", "A server sleeps on n1, GPU 0, and wakes in about", "shoal model wake coder")
        tab.go("nodes?name=n1", "GPU 0", "coder is warm, and keeps", "25% busy", "61 °C")
        assert "NaN" not in tab.text() and not tab.faults()
        tab.close()
