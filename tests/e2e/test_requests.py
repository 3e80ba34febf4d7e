"""Recent requests of two routers, from the home of an operator who has only joined, with read access."""

import concurrent.futures
import json
import shutil
import signal
import urllib.error
import urllib.request

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.members import join_operator


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 1, "--routers", 2).up()
    try:
        cluster.routers = {name: row["address"] for name, row in cluster.rows("router").items()}
        yield cluster
    finally:
        cluster.down()


@pytest.fixture(scope="module")
def rita(cluster, tmp_path_factory):
    return join_operator(cluster, tmp_path_factory.mktemp("rita"), "rita", "read")


def new_tenant(cluster, name, *words):
    cluster.shoal("tenant add", name)
    return cluster.shoal("key create", "--tenant", name, *words).stdout.strip()


def send(cluster, router, key, path="/v1/chat/completions", headers=(), **fields):
    """Returns the status, the request's ID and the body."""
    body = {"model": "tiny", "max_tokens": 3, "messages": [{"role": "user", "content": "MARKER " * 8}], **fields}
    request = urllib.request.Request(cluster.routers[router] + path, json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {key}", "Content-Type": "application/json", **dict(headers)})
    try:
        answer = urllib.request.urlopen(request, timeout=60)
    except urllib.error.HTTPError as refused:
        answer = refused
    with answer:
        return answer.status, answer.headers["x-request-id"], answer.read().decode()


def requests(home, *words, check=True):
    return home.shoal("requests", "--timeout", 60, *words, check=check)


def listed(home, *words):
    return json.loads(requests(home, "-o", "json", *words).stdout)


def follow_advice(home, story):
    words = next(line for line in story.splitlines() if line.startswith("Next")).split()[2:]
    return home.shoal(" ".join(words[:words.index("--dir")]), "--timeout", 60).stdout


def test_both_routers_are_merged_and_a_spent_budget_is_plain(cluster, rita):
    key = new_tenant(cluster, "lab")
    cluster.shoal("price set", "tiny", "--input", 0, "--output", 10000)
    ids = [send(cluster, router, key, ignore_eos=True)[1] for router in ("r1", "r2", "r1")]
    served = listed(rita, "--tenant", "lab", "--model", "tiny")
    assert [one["id"] for one in served] == ids and served[1]["router"] == "r2"
    assert served[2]["cached_tokens"] > 0 and served[2]["cost"] == "0.03" and served[2]["attempts"][0]["replica"] == "tiny/1"
    assert listed(rita, "-n", 2) == served[1:] and listed(rita, "--since", "2100-01-01") == []
    cluster.shoal("budget set", "--tenant", "lab", "--tokens-day", 1)
    status, refused, _ = send(cluster, "r2", key)
    _, row = requests(rita, "--failed", "--tenant", "lab").stdout.splitlines()
    assert status == 429 and refused in row and "is used up" in row
    story = requests(rita, refused).stdout
    assert "429 insufficient_quota, refused by the budget check" in story and "lab" in follow_advice(rita, story)
    assert "no router has a request" in requests(rita, "nope", check=False).stderr
    assert requests(rita, "x" * 129, check=False).returncode == 2


@pytest.mark.long
def test_an_expired_key_is_named_after_the_leader_has_removed_it(cluster, rita):
    key = new_tenant(cluster, "late", "--label", "nightly", "--expires", "3s")
    wait_for("its removal", lambda: "nightly" not in cluster.shoal("key ls", "--timeout", 60).stdout, every=0.3)
    cluster.shoal("key create", "--tenant", "late", "--label", "successor")
    status, refused, body = send(cluster, "r1", key)
    story = requests(rita, refused).stdout
    assert status == 401 and "expired at 20" in body and "nightly" not in body
    assert 'The API key "nightly" expired at 20' in story and "successor" in follow_advice(rita, story)


def test_nothing_of_a_prompt_is_kept(cluster, rita):
    for path, fields in [("/v1/chat/completions", {"messages": [{"role": "MARKER", "content": "a"}]}),
                         ("/v1/chat/completions", {"model": "Dear MARKER"}),
                         ("/v1/chat/completions", {"structured_outputs": {"grammar": "root ::= MARKER"}}),
                         ("/v1/messages", {"messages": [{"role": "user", "content": [{"type": "MARKER"}]}]})]:
        status, name, body = send(cluster, "r1", cluster.api_key, path, **fields)
        assert "MARKER" in body and listed(rita, name)[0]["status"] == status
    _, name, _ = send(cluster, "r1", cluster.api_key, messages=[{"role": "user", "content": "MARKER " * 5000}])
    assert listed(rita, name)[0]["code"] == "context_length_exceeded"
    wait_for("its line", lambda: any(name in line and " completion=0 " in line for line in cluster.history().splitlines()))
    assert "MARKER" not in json.dumps(listed(rita, "-n", 1000))


def test_a_body_that_is_never_read_is_listed(cluster, rita):
    status, name, _ = send(cluster, "r2", cluster.api_key, headers={"Content-Length": str(1 << 40)})
    assert status == 413 and listed(rita, name)[0]["gate"] == "http"


def test_a_router_may_ask_for_requests_but_not_for_logs(cluster, rita, tmp_path):
    home = Cluster(shutil.copytree(rita.folder, tmp_path / "home"), cluster.model)
    shutil.copy(cluster.folder / "keys/r1.key", home.folder / "keys/operator.key")
    assert listed(home, send(cluster, "r2", cluster.api_key)[1])
    refused = home.shoal("logs", "r2", "--timeout", 0.5, check=False)
    assert refused.returncode != 0 and refused.stdout == ""


def test_a_slow_request_shows_while_it_waits_and_a_silent_router_is_named(cluster, rita):
    stopped = [cluster.child("n1"), cluster.engine("n1"), cluster.child("r1")]  # the agent first: it kills a stopped engine
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            for pid in stopped:
                cluster.kill(pid, signal.SIGSTOP)
            sent = pool.submit(send, cluster, "r2", cluster.api_key, headers={"x-request-id": "ticket-7"})
            wait_for("the open request", lambda: any(one["status"] is None for one in listed(rita, "--slow")))
            partial = requests(rita, "ticket-7")
            assert "r1 is not reporting" in partial.stderr and " so far" in partial.stdout
        finally:
            for pid in reversed(stopped):
                cluster.kill(pid, signal.SIGCONT)
        assert sent.result()[0] == 200
    [slow] = listed(rita, "ticket-7")
    assert sum(wait["took_us"] for wait in slow["waits"]) == slow["ttft_us"] > 2e6
    assert "It missed its TTFT target" in requests(rita, "ticket-7").stdout


def test_counts_are_summed_whoever_leads(cluster, rita):
    def is_counted():
        return {"model": None, "tenant": "typo", "status": 404, "code": "model_not_found", "count": 3} in rita.status(60)["request_counts"]

    key = new_tenant(cluster, "typo")
    for router in ("r1", "r2", "r2"):
        send(cluster, router, key, model="tiyn")
    wait_for("the sum", is_counted)
    cluster.kill(cluster.child(cluster.leader()))
    wait_for("the same from the next leader", is_counted)
