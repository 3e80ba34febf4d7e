"""A budget holds: what its clients get costs no more than its limit, however many ask at once."""

import json
import signal
import threading
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for

CLIENTS = 4
TOKENS = 1500  # of an answer: more than the whole budget has
PRICE = Decimal("0.001")  # of a token
LIMIT = 600 * PRICE  # two can begin at once


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


class Client(threading.Thread):
    """Asks until it is refused, as whoever retries would."""

    def __init__(self, cluster, key):
        super().__init__()
        self.client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0, timeout=120)
        self.model, self.answers, self.refusal = cluster.model_name, [], None

    def is_refused(self):
        try:
            stream = self.client.completions.create(
                model=self.model, prompt="They swim together.", max_tokens=TOKENS, stream=True,
                stream_options={"include_usage": True}, extra_body={"ignore_eos": True})
            chunks = list(stream)
            self.answers.append((chunks[-1].usage, chunks[-2].choices[0].finish_reason))
        except openai.RateLimitError as error:
            self.refusal = error
        except openai.InternalServerError as error:  # no coordinator answered in time
            assert error.code == "budget_unavailable"
        return self.refusal

    def run(self):
        wait_for("a refusal", self.is_refused)


def test_a_budget_ends_in_the_middle_of_streams(cluster):
    price = PRICE * 1000000
    cluster.shoal("price set", cluster.model_name, "--input", price, "--cached", price, "--output", price)
    cluster.shoal("tenant add", "search")
    key = cluster.shoal("key create", "--tenant", "search").stdout.strip()
    cluster.shoal("budget set", "--tenant", "search", "--total", LIMIT)
    clients = [Client(cluster, key) for _ in range(CLIENTS)]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    assert all(client.refusal.code == "insufficient_quota" for client in clients)
    answers = [answer for client in clients for answer in client.answers]
    spent = PRICE * sum(usage.total_tokens for usage, _ in answers)
    assert 0 < spent <= LIMIT
    assert all(reason == "length" and usage.completion_tokens < TOKENS for usage, reason in answers)
    other = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    assert other.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=3).usage.total_tokens > 0

    def shown():
        return json.loads(cluster.shoal("budget show", "--tenant", "search", "-o", "json", "--timeout", 60).stdout)[0]

    wait_for("what the answers cost", lambda: Decimal(shown()["spent"]) == spent)
    lower = cluster.shoal("budget set", "--tenant", "search", "--total", spent / 2, "--timeout", 60, check=False)
    assert (lower.returncode, Decimal(shown()["limit"])) == (1, LIMIT)
    assert "Nothing was done: pass --yes to confirm" in lower.stderr


def release_lost(cluster):
    """Waits until a ledger that holds something is silent, and releases it."""

    def lost():
        [budget] = json.loads(cluster.shoal("budget show", "-o", "json", "--timeout", 60).stdout)
        return [router["ledger"] for router in budget["routers"] if router["held"] > 0 and not router["heard"]]

    def release(*accepted):  # refused while the leader can't be sure of the silence
        return cluster.shoal("budget release", ledger, *accepted, check=False).stderr

    [ledger] = wait_for("a lost ledger", lost)
    wait_for("the price of a release", lambda: "Nothing was done: pass --accept 0.00 to confirm" in release())
    wait_for("the ledger as before", lambda: lost() == [ledger])
    wait_for("a release", lambda: release("--accept", "0.00") and not lost())


def test_what_a_lost_router_held_is_released(cluster):
    cluster.shoal("budget set", "--tenant", "default", "--tokens-total", "1M", "--timeout", 60)
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=5)
    assert client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=3).usage.total_tokens > 0
    (cluster.folder / "r1/ledger").unlink()
    cluster.kill(cluster.child("r1"))
    release_lost(cluster)


def test_a_router_that_was_taken_for_lost_serves_on(cluster):
    cluster.shoal("budget set", "--tenant", "default", "--tokens-total", "1M", "--timeout", 60)
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=120)

    def ask():
        try:
            return client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=3).usage
        except openai.InternalServerError as error:  # no coordinator answered in time
            assert error.code == "budget_unavailable"
        return None

    wait_for("an answer", ask)
    router = cluster.child("r1")
    cluster.kill(router, signal.SIGSTOP)
    try:
        release_lost(cluster)
    finally:
        cluster.kill(router, signal.SIGCONT)
    wait_for("another answer", ask)
    assert cluster.child("r1") == router


class Receiver(ThreadingHTTPServer):
    """Takes alerts from when it is willing on."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Alert)
        self.url = f"http://127.0.0.1:{self.server_port}/alerts"
        self.refused, self.taken, self.is_willing = 0, [], False

    def marks(self):
        return {alert["mark"] for alert in self.taken}


class Alert(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.is_willing:
            self.server.taken.append(body)
        else:
            self.server.refused += 1
        self.send_response(204 if self.server.is_willing else 503)
        self.end_headers()

    def log_message(self, *args):
        pass


@pytest.fixture
def receiver():
    with Receiver() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def three(tmp_path, tiny_model):
    three = Cluster(tmp_path, tiny_model, "--nodes", 1).up()
    yield three
    three.down()


def test_alerts_outlive_their_leader(three, receiver):
    """Nobody takes them until the leader that first told them is gone."""
    three.shoal("budget set", "--tenant", "default", "--tokens-total", 400, "--alert-url", receiver.url)
    client = openai.OpenAI(base_url=three.url, api_key=three.api_key, max_retries=0, timeout=120)

    def ask():
        try:
            client.completions.create(model=three.model_name, prompt="They swim", max_tokens=8)
        except (openai.RateLimitError, openai.InternalServerError) as error:
            assert error.code in ("insufficient_quota", "budget_unavailable")

    wait_for("an alert", lambda: ask() or receiver.refused)
    three.kill(three.child(wait_for("a leader", three.leader)))
    receiver.is_willing = True
    wait_for("all alerts", lambda: ask() or receiver.marks() == {50, 80, 100}, 120)
    for alert in receiver.taken:
        assert (alert["tenant"], alert["budget"], alert["limit"], alert["renews"]) == (
            "default", "tokens-total", 400, None)
        assert alert["mark"] * 400 <= (alert["spent"] + 20) * 100  # what is less than a request is used up, too


def test_budgets_hold_and_serve_without_a_quorum(three, tmp_path):
    """No tenant has made a request before. A token costs 1."""
    limit, grace = 200, 150
    three.shoal("budget set", "--tenant", "default", "--month", 1000000)
    assert f"Model {three.model_name} has no price" in three.shoal("budget show").stderr
    three.shoal("price set", three.model_name, "--input", 1000000, "--output", 1000000)
    assert three.shoal("budget show").stderr == ""
    keys = {"default": three.api_key}
    for name in ("strict", "lenient"):
        keys[name] = three.shoal("key create", "--tenant", "default", "--label", name).stdout.strip()
        three.shoal("budget set", "--key", name, "--total", limit)
    three.shoal("budget set", "--key", "lenient", "--grace", 1)
    (tmp_path / "fleet.yaml").write_text(three.shoal("export").stdout.replace("grace: 1.00", f"grace: {grace}"))
    assert f"budget.grace 1.00 -> {grace}.00" in three.shoal("apply", tmp_path / "fleet.yaml").stderr
    sent = dict.fromkeys(keys, 0)

    def shown(*owner):
        return json.loads(three.shoal("budget show", *owner, "-o", "json", "--timeout", 60).stdout)

    def is_served(name):
        client = openai.OpenAI(base_url=three.url, api_key=keys[name], max_retries=0, timeout=120)
        try:
            sent[name] += client.completions.create(model=three.model_name, prompt="They swim", max_tokens=20).usage.total_tokens
        except openai.InternalServerError as error:
            assert error.code == "budget_unavailable"
            return False
        return True

    wait_for("a standing share of each budget", lambda: all(Decimal(budget["held"]) > 0 for budget in shown()))
    three.shoal("key set", "strict", "--tier", "flex")  # the router has answered since it was granted the last share
    stopped = [three.child(name) for name in ("c1", "c2", "c3")]
    for pid in stopped:
        three.kill(pid, signal.SIGSTOP)
    try:
        assert is_served("default")
        router = three.child("r1")
        three.kill(router)
        wait_for("the next router", lambda: three.child("r1") not in (None, router)
                 and three.metric_or_none("shoal_replicas_serving"))
        assert is_served("default")
        for name in ("strict", "lenient"):
            while is_served(name):
                pass
    finally:
        for pid in stopped:
            three.kill(pid, signal.SIGCONT)
    assert 0 < sent["strict"] <= limit < sent["lenient"] <= limit + grace
    wait_for("all that was spent", lambda: all(Decimal(shown("--key", name)[0]["spent"]) == sent[name] for name in ("strict", "lenient")))
    three.shoal("budget set", "--key", "strict", "--total", sent["strict"], "--yes", "--timeout", 60)
    assert f"grace of {grace}.00" in three.shoal("budget show").stdout


def test_an_unused_budget_is_lowered_without_a_question(cluster):
    def held():
        return json.loads(cluster.shoal("budget show", "-o", "json", "--timeout", 60).stdout)[0]["held"]

    cluster.shoal("budget set", "--tenant", "default", "--tokens-day", "1M")
    wait_for("a standing share", held)
    assert "by 2000 tokens" in cluster.shoal("budget set", "--tenant", "default", "--tokens-day", 10, "--grace", "2k").stderr
    assert held() <= 10


def test_a_new_model_that_gets_past_budgets_is_named(cluster):
    assert "no price" not in cluster.shoal("model add", cluster.model, "--name", "before", "--detach").stderr
    cluster.shoal("budget set", "--tenant", "default", "--month", 5)
    assert "Model after has no price" in cluster.shoal("model add", cluster.model, "--name", "after", "--detach").stderr
    assert cluster.shoal("budget show").stderr.startswith(f"Models after, before, {cluster.model_name} have no price")
    assert cluster.shoal("budget show").stderr.endswith("\n")


def test_a_first_budget_counts_its_whole_period(cluster):
    def ask():
        client.completions.create(model=cluster.model_name, prompt=[5] * 30, max_tokens=3, extra_body={"ignore_eos": True})

    def spent():
        return {row["budget"]: row["spent"] for row in json.loads(cluster.shoal("budget show", "--tenant", "search", "-o", "json").stdout)}

    cluster.shoal("price set", cluster.model_name, "--input", 1000000, "--output", 1000000)
    cluster.shoal("tenant add", "search")
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.shoal("key create", "--tenant", "search").stdout.strip(), max_retries=0)
    ask()
    ask()
    wait_for("the usage", lambda: sum(row["input_tokens"] + row["output_tokens"] for row in
                                      json.loads(cluster.shoal("cost", "--since", "1d", "-o", "json").stdout)["rows"]) == 66)
    told = cluster.shoal("budget set", "--tenant", "search", "--tokens-total", 1000).stderr
    assert "already used 66 tokens" in told and "refused" not in told
    assert "already used 66.00 of --total, so its requests are refused" in cluster.shoal("budget set", "--tenant", "search", "--total", 50).stderr
    with pytest.raises(openai.RateLimitError, match="total budget .* is used up"):
        ask()
    cluster.shoal("budget remove", "--tenant", "search", "--total", "--yes")
    ask()
    wait_for("each token once", lambda: spent() == {"tokens-total": 99})
