"""`shoal bench` as people use it: against a cluster, and against servers that do what a cluster can't be made to.

Nothing here is timed; tests/bench/load checks that the times are true.
"""

import json
import os
import signal
import subprocess
import threading
import time

import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.conftest import make_model
from tests.e2e.fleet import free_port
from tests.e2e.load_target import Server
from tests.e2e.members import make_certificate
from tests.e2e.terminal import Terminal

BRIEFLY = ("--rate", 200, "--requests", 20, "--prompt", 40, "--answer", 3)


@pytest.fixture(autouse=True)
def without_a_default_cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("SHOAL_DIR", str(tmp_path / "none"))


@pytest.fixture
def never():
    """What a server waits for when it should not answer."""
    event = threading.Event()
    yield lambda: event.wait(60) and None
    event.set()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("bench"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


def bench(*words, code=0, **environment):
    done = subprocess.run([BIN / "shoal", "bench", *map(str, words)], capture_output=True, text=True, timeout=120,
                          stdin=subprocess.DEVNULL, env={**os.environ, **environment})
    assert done.returncode == code, done.stdout + done.stderr
    return done


def measured(*words, **more):
    return json.loads(bench(*words, "-o", "json", **more).stdout)


@pytest.mark.parametrize("api", ["chat", "completions"])
def test_a_cluster_gets_the_lengths_that_were_asked_for_and_new_prompts_each_time(cluster, api):
    for _ in range(2):
        result = measured("--dir", cluster.folder, "--api", api, "--rate", 100, "--requests", 12, "--prompt", 160, "--answer", 4)
        assert result["requests"] == {"sent": 12, "ok": 12, "failed": 0, "cancelled": 0}
        assert result["tokens"]["prompt"]["actual"] == pytest.approx(160, rel=0.05)
        assert result["tokens"]["answer"]["actual"] == 4 and result["tokens"]["cached"]["actual"] <= 16
    assert 0 < result["ttft_ms"]["p50"] <= result["ttft_ms"]["p90"] <= result["ttft_ms"]["p99"] <= result["latency_ms"]["p99"]


def test_a_shared_prefix_is_cached_as_expected(tmp_path_factory):
    """Every run draws new words. Without merges they all have five tokens, so the lengths don't depend on the draw."""
    model = make_model(tmp_path_factory, "--merges", "0")
    cluster = Cluster(tmp_path_factory.mktemp("prefix"), model, "--nodes", 1, "--coordinators", 1).up()
    try:
        # A chat template counts towards the prefix, but its last 13 tokens follow the request's own words: that costs a block.
        for api, cached in (("completions", 160), ("chat", 144)):
            result = measured("--dir", cluster.folder, "--api", api, "--users", 1, "--requests", 8, "--prompt", 200, "--prefix", 160,
                              "--answer", 2)
            assert result["loop"] == "closed" and result["tokens"]["cached"] == {"asked": 140, "actual": cached * 7 / 8}
    finally:
        cluster.down()


def test_a_trace_is_played_and_what_does_not_fit_fails(cluster, tmp_path):
    rows = [{"timestamp": 1000 * i, "input_length": length, "output_length": 2} for i, length in enumerate((60, 80, 100000))]
    (tmp_path / "day.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    result = measured("--trace", tmp_path / "day.jsonl", "--speed", 20, "--url", cluster.url,
                      OPENAI_BASE_URL=cluster.url, OPENAI_API_KEY=cluster.api_key)
    assert (result["requests"]["ok"], result["requests"]["failed"]) == (2, 1)
    assert result["failures"][0]["first"].startswith("HTTP 400: ")
    (tmp_path / "day.jsonl").write_text(json.dumps(rows[0]) + '\n{"timestamp": 5}\n')
    assert "day.jsonl:2: input_length" in bench("--trace", tmp_path / "day.jsonl", code=2).stderr


def test_the_table_and_the_page_have_the_cost_and_the_page_has_no_key(cluster):
    words = ("--url", cluster.url, "--key", cluster.api_key, *BRIEFLY, "--prompt", 80, "--price-hour", 2, "--ttft", "1m")
    table = bench(*words).stdout
    assert "20 ok, 0 failed" in table and "SLO met     100%" in table and "per 1,000 tokens" in table
    page = bench(*words, "-o", "html").stdout
    assert "<svg" in page and "Cost per 1,000 tokens" in page and "--key &#34;$KEY&#34; --rate 200" in page
    assert cluster.api_key not in page


def test_what_would_spoil_a_run_is_said_and_not_measured(cluster):
    with Server(has_usage=False) as silent, Server(models=("a", "b")) as several:
        for words, code, text in [
                (("--url", f"http://127.0.0.1:{free_port()}/v1"), 4, "can't connect"),
                ((), 4, "or give --url"),
                (("--url", cluster.url), 1, "needs an API key"),
                (("--url", cluster.url, "--key", "wrong"), 1, "refuses the API key"),
                (("--url", cluster.url, "--key", cluster.api_key, "--key", "wrong"), 1, "refuses API key number 2"),
                (("--dir", cluster.folder, "-m", "other"), 1, "HTTP 404"),
                (("--dir", cluster.folder, "--prompt", 1000000), 1, "has a context of"),
                (("--url", silent.url), 1, "no `usage`"),
                (("--url", several.url), 1, "choose one with -m: a, b"),
                (("--url", several.url, "--extra", '{"stream": false}'), 2, "--extra"),
                (("--url", "gpu1:8000"), 2, "the URL"),
                (("--find",), 2, "needs a target"),
                (("--ttft", "2"), 2, "such as 50ms"),
                (("--users", 2, "--rate", 3), 2, "leave out --rate"),
                (("--warmup", "1h"), 2, "lasts only")]:
            done = bench(*words, "--for", "10m", code=code)
            assert text in done.stderr and done.stdout == "", words


def test_the_loop_is_open():
    everybody = threading.Barrier(20)
    with Server(lambda _: everybody.wait(30) and None) as server:
        assert measured("--url", server.url, *BRIEFLY)["requests"]["ok"] == 20


def test_refusals_are_misses_and_are_not_retried():
    with Server(lambda number: 429 if number % 4 == 0 else None) as server:
        result = measured("--url", server.url, *BRIEFLY, "--key", "a", "--key", "b", "--extra", '{"temperature": 0}')
    assert result["failures"] == [{"kind": "refused", "count": 5, "first": "HTTP 429: too busy"}]
    assert result["in_time"]["share"] == 0.75 and result["tokens"]["answer"]["actual"] == 3
    assert sorted(key for _, key, _ in server.requests) == ["Bearer a"] * 10 + ["Bearer b"] * 10
    assert all(body["temperature"] == 0 and body["ignore_eos"] for body, _, _ in server.requests)


def test_a_silent_server_times_out(never):
    with Server(lambda _: never()) as server:
        result = measured("--url", server.url, *BRIEFLY, "--timeout", "2s", code=1)
    assert [(failure["kind"], failure["count"]) for failure in result["failures"]] == [("timeout", 20)]


def test_a_server_that_knows_only_openais_fields_is_asked_in_those():
    with Server(unknown=("ignore_eos", "max_tokens")) as server:
        assert measured("--url", server.url, *BRIEFLY)["requests"]["ok"] == 20


@pytest.mark.parametrize(("given", "base"), [("", "/v1"), ("/a/v1/", "/a/v1"), ("/api/v4/", "/api/v4")])
def test_the_url_is_taken_as_openais_clients_take_it(given, base):
    with Server() as server:
        bench("--url", server.url.removesuffix("/v1") + given, "--users", 1, "--requests", 1)
    assert server.paths == {base + "/chat/completions"}


def test_tls_connections_are_checked_and_reused(tmp_path):
    certificate, key = make_certificate(tmp_path, "server")
    with Server(tls=(certificate, key)) as server:
        assert "certificate" in bench("--url", server.url, code=4).stderr
        assert measured("--url", server.url, "--ca", certificate, "--users", 1, "--requests", 10)["requests"]["ok"] == 10
    assert len({address for _, _, address in server.requests}) < 5


def test_a_connection_that_is_closed_when_it_is_reused_is_no_failure():
    with Server(drops_reused=True) as server:
        result = measured("--url", server.url, "--users", 1, "--requests", 4)
    assert result["requests"]["ok"] == 4 and result["client"]["resent"] > 0


def test_an_interrupted_run_prints_what_it_has(never):
    with Server(lambda number: never() if number > 5 else None) as server:
        words = [BIN / "shoal", "bench", "--url", server.url, "--users", "1", "--for", "10m", "-o", "json"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as running:
            wait_for("the sixth request", lambda: len(server.requests) == 6)
            running.send_signal(signal.SIGINT)
            out, said = running.communicate(timeout=30)
    assert running.returncode == 130 and "interrupted" in said
    assert json.loads(out)["requests"] == {"sent": 6, "ok": 5, "failed": 0, "cancelled": 1}


def test_a_terminal_shows_progress_and_then_only_the_result(tmp_path, never):
    with Server(lambda number: never() if number > 5 else None) as server, \
            Terminal(tmp_path, [BIN / "shoal", "bench", "--url", server.url, "--users", 1, "--for", "10m"]) as terminal:
        wait_for("progress", lambda: "of 10 min  5 ok  0 failed  1 open" in terminal.tmux("capture-pane", "-p"))
        terminal.press("C-c")
        wait_for("the result", lambda: "5 ok, 0 failed, 1 cancelled" in terminal.tmux("capture-pane", "-p"))
        assert "1 open" not in terminal.tmux("capture-pane", "-p")


def test_compare_fails_for_a_regression_and_not_for_a_bad_file(tmp_path):
    before, after, bad = (tmp_path / name for name in ("before.json", "after.json", "bad.json"))
    for path, status_of in ((before, lambda _: None), (after, lambda number: 503 if number % 2 else None)):
        with Server(status_of) as server:
            path.write_text(bench("--url", server.url, "--rate", 400, "--requests", 100, "-o", "json").stdout)
    assert "No regression" in bench("compare", before, before).stdout
    assert "Regression" in bench("compare", before, after, code=1).stdout
    assert measured("compare", before, after, code=1)["comparison"]["measures"][-1]["verdict"] == "worse"
    bad.write_text('{"requests": {"sent": 1}}')
    assert 'bad.json: "failed" is missing' in bench("compare", before, bad, code=2).stderr


def test_against_gives_both_the_same_requests_in_turns():
    with Server(lambda number: 500 if number % 2 else None, models=("old", "new")) as server:
        result = measured("--url", server.url, "-m", "new", "--against-model", "old", "--rate", 20, "--arrivals", "even",
                          "--prompt", "20..200", "--for", "0.5s", "--tolerance", 1000)
    models = "".join(body["model"][0] for body, _, _ in server.requests)
    prompts = [body["messages"][0]["content"] for body, _, _ in server.requests]
    assert models == "onno" * 5 and result["before"]["model"] == "old" and result["comparison"]["paired"]
    assert list(map(len, prompts[::2])) == list(map(len, prompts[1::2])) and len(set(prompts)) == 20


def test_find_says_what_is_in_the_way_of_a_target():
    with Server(lambda _: time.sleep(0.02)) as server:
        assert "the first token takes" in bench("--url", server.url, "--find", "--ttft", "5ms", code=1).stderr


@pytest.mark.long
def test_find_ends_with_a_confirmed_range():
    slot = threading.Lock()

    def one_at_a_time(_):
        with slot:
            time.sleep(0.02)

    with Server(one_at_a_time) as server:
        result = measured("--url", server.url, "--find", "--ttft", "200ms", "--for", "1s", "--arrivals", "even")
    found = result["find"]
    assert found["confirmed"] and found["rate_low"] < found["rate_high"] <= 1.05 * found["rate_low"] < 70
    assert any("takes 299" in warning for warning in result["warnings"])


def run_example(cluster, tool, *words, key=None):
    program = subprocess.run([ROOT / "tools/fetch-test-tool", tool], capture_output=True, text=True)
    if program.returncode != 0:
        pytest.skip(program.stderr.strip())
    environment = {**os.environ, "OPENAI_BASE_URL": cluster.url, "OPENAI_API_KEY": key or cluster.api_key, "PROMPT_WORDS": "10",
                   "ANSWER_TOKENS": "8", "RATE": "4", "DURATION": "2s", "TTFT_MS": "60000", "PAUSE_MAX_S": "0.2",
                   **({"MODEL": cluster.model_name} if key else {})}
    return subprocess.run([program.stdout.strip(), *map(str, words)], env=environment, capture_output=True, text=True, timeout=120)


@pytest.mark.long
@pytest.mark.outside
@pytest.mark.timeout(600)
def test_the_k6_example(cluster, tmp_path):
    words = ("run", "--no-usage-report", "--address", "", "--summary-export", tmp_path / "k6.json", ROOT / "examples/load/k6.js")
    done = run_example(cluster, "k6", *words)
    assert done.returncode == 0, done.stdout + done.stderr
    metrics = json.loads((tmp_path / "k6.json").read_text())["metrics"]
    assert metrics["answer_tokens"]["count"] == 8 * metrics["iterations"]["count"] > 0 and metrics["ttft"]["med"] > 0
    assert run_example(cluster, "k6", *words, key="wrong").returncode != 0


# Not --run-time: that includes Locust's own imports, which can use all of it on a busy machine.
AFTER_TEN_CHATS = """
from locust import LoadTestShape

class TenChats(LoadTestShape):
    def tick(self):
        return (2, 2) if self.runner.stats.get("/v1/chat/completions", "POST").num_requests < 10 else None
"""


@pytest.mark.long
@pytest.mark.outside
@pytest.mark.timeout(600)
def test_the_locust_example(cluster, tmp_path):
    (tmp_path / "ten_chats.py").write_text(AFTER_TEN_CHATS)
    words = ("-f", f"{ROOT / 'examples/load/locustfile.py'},{tmp_path / 'ten_chats.py'}", "--headless",
             "--stop-timeout", 60, "--json")
    done = run_example(cluster, "locust", *words)
    assert done.returncode == 0, done.stdout + done.stderr
    counts = {row["name"]: row["num_requests"] - row["num_failures"] for row in json.loads(done.stdout)}
    assert counts["/v1/chat/completions"] == counts["first token"] == counts["per token"] >= 10
    assert run_example(cluster, "locust", *words, key="wrong").returncode != 0
