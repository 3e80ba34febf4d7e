"""A router in a fleet's daily life: its end loses no request, and its log tells of each one by the client's own name."""

import concurrent.futures
import contextlib
import http.client
import json
import signal
import subprocess
import time

import anthropic
import openai
import pytest

from tests.e2e.cluster import BIN, wait_for
from tests.e2e.fleet import KEYS, Fleet, stream_all


@pytest.fixture
def fleet(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=1)
    yield fleet
    fleet.stop()


def dial(fleet):
    return http.client.HTTPConnection("127.0.0.1", fleet.router_port, timeout=30)


def ask(connection, path="/v1/models", body=None, **headers):
    """(status, the answer's headers, its body)."""
    headers = {"Authorization": f"Bearer {KEYS['default']}", "Content-Type": "application/json",
               **{name.replace("_", "-"): value for name, value in headers.items()}}
    connection.request("GET" if body is None else "POST", path, body and json.dumps(body), headers)
    answer = connection.getresponse()
    return answer.status, answer.headers, answer.read().decode()


def test_the_last_request_of_a_kept_connection_is_answered(fleet):
    kept = dial(fleet)
    status, headers, _ = ask(kept)
    assert status == 200 and headers["Connection"] != "close"
    fleet.processes["r1"].send_signal(signal.SIGTERM)
    wait_for("the router to stop listening", lambda: fleet.health() == {})
    status, headers, _ = ask(kept)
    assert status == 200 and headers["Connection"] == "close"
    assert fleet.processes["r1"].wait(60) == 0


def test_open_requests_have_their_time(tmp_path, slow_model):
    """And no more than that."""
    fleet = Fleet(tmp_path, slow_model, engines=1, router_options=("--drain-s", 1))
    try:
        stream = dial(fleet)
        stream.request("POST", "/v1/completions", json.dumps({"model": "tiny", "prompt": "a", "max_tokens": 2000,
                                                              "stream": True, "ignore_eos": True}),
                       {"Authorization": f"Bearer {KEYS['default']}", "Content-Type": "application/json"})
        answer = stream.getresponse()
        assert answer.readline().startswith(b"data:")
        fleet.kill("e0", signal.SIGSTOP)  # so that the answer does not end
        told = time.monotonic()
        fleet.processes["r1"].send_signal(signal.SIGTERM)
        assert fleet.processes["r1"].wait(60) == 0
        assert time.monotonic() - told >= 0.9
        with pytest.raises(http.client.IncompleteRead):
            answer.read()
    finally:
        fleet.stop()


@pytest.mark.long
def test_they_have_it_after_a_load_balancer_had_its_own(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, engines=1, router_options=("--leave-s", 1, "--drain-s", 300), coordinators=1)
    try:
        requests = [{"prompt": f"a {number}", "max_tokens": 1000, "ignore_eos": True} for number in range(8)]

        def end_router():
            wait_for("the streams", lambda: fleet.health()["open_requests"] == len(requests))
            fleet.processes["r1"].send_signal(signal.SIGTERM)

        done = stream_all(fleet, requests, end_router)
        assert [finish for _, finish in done] == ["length"] * len(requests)
        assert fleet.processes["r1"].wait(60) == 0
    finally:
        fleet.stop()


CHAT = {"model": "tiny", "max_tokens": 40, "messages": [{"role": "user", "content": "Tell a story."}],
        "extra_body": {"temperature": 0}}
NO_RETRIES = {"api_key": KEYS["default"], "max_retries": 0, "timeout": 120}


def by_openai(port):
    with openai.OpenAI(base_url=f"http://127.0.0.1:{port}/v1", **NO_RETRIES) as client:
        return "".join(chunk.choices[0].delta.content or "" for chunk in client.chat.completions.create(stream=True, **CHAT))


def by_anthropic(port):
    with anthropic.Anthropic(base_url=f"http://127.0.0.1:{port}", **NO_RETRIES) as client:
        with client.messages.stream(**CHAT) as stream:
            return "".join(stream.text_stream)


def probe(port, path):
    """The status and the body; None: nobody listens."""
    try:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())
    except OSError:
        return None, None


def test_all_routers_restart_one_after_the_other(tmp_path, slow_model):
    """Both official clients, without retries, as behind a load balancer: it takes a moment to notice that a router is not
    ready, and then sends everything to the other one."""
    fleet = Fleet(tmp_path, slow_model, engines=1, routers=2, router_options=("--leave-s", 3600, "--drain-s", 300))
    asks = [by_openai, by_anthropic] * 4

    def wait_ready():
        wait_for("both routers", lambda: all(probe(port, "/ready?model=tiny")[0] == 200 for port in fleet.router_ports))

    def restart(number, pool):
        router, port, other = fleet.processes[f"r{number + 1}"], fleet.router_ports[number], fleet.router_ports[1 - number]
        fleet.kill("e0", signal.SIGSTOP)  # so that the answers are still open when their router stops listening
        answers = [pool.submit(ask, port) for ask in asks[:4]]
        router.send_signal(signal.SIGTERM)
        wait_for("the router to leave", lambda: probe(port, "/ready")[0] == 503)
        answers += [pool.submit(ask, port) for ask in asks[:2]]
        wait_for("its requests", lambda: probe(port, "/health")[1]["open_requests"] == 6)
        router.send_signal(signal.SIGINT)  # the balancer's time is over
        wait_for("its port to close", lambda: probe(port, "/health")[0] is None)
        answers += [pool.submit(ask, other) for ask in asks[:2]]
        fleet.kill("e0", signal.SIGCONT)
        texts = [answer.result() for answer in answers]
        assert router.wait(60) == 0
        fleet.start_router(number)
        wait_ready()
        return texts

    try:
        wait_ready()
        known = [ask(fleet.router_port) for ask in asks]
        with concurrent.futures.ThreadPoolExecutor(len(asks)) as pool:
            assert all(known) and [restart(number, pool) for number in range(2)] == [known, known]
    finally:
        fleet.stop()


def lines_of(fleet, name):
    log = (fleet.folder / "r1.log").read_text().splitlines()
    return [dict(word.split("=", 1) for word in line.split(" ") if "=" in word) for line in log if f"req={name} " in line]


def test_each_request_has_one_line_by_the_clients_name(fleet):
    body = {"model": "tiny", "prompt": "Once upon a time", "max_tokens": 5, "temperature": 0}
    status, headers, text = ask(dial(fleet), "/v1/completions", body, x_request_id="order-4711/a")
    assert status == 200 and headers["x-request-id"] == "order-4711/a"
    wait_for("the line", lambda: lines_of(fleet, "order-4711/a"))
    line, = lines_of(fleet, "order-4711/a")
    usage = json.loads(text)["usage"]
    assert {"event": "request", "status": "200", "tenant": "default", "path": "/v1/completions", "model": "tiny",
            "prompt": str(usage["prompt_tokens"]), "completion": str(usage["completion_tokens"]), "replica": "tiny/0",
            "attempts": "1"}.items() <= line.items()
    assert 0 <= int(line["queue_ms"]) <= int(line["first_ms"]) <= int(line["total_ms"])
    assert "Once" not in (fleet.folder / "r1.log").read_text()


def test_a_request_goes_on_with_its_clients_trace(fleet):
    trace, body = "4bf92f3577b34da6a3ce929d0e0e4736", {"model": "tiny", "prompt": "a", "max_tokens": 1}
    for name, parent in {"given": f"00-{trace}-00f067aa0ba902b7-01", "wrong": f"00-{trace}"}.items():
        assert ask(dial(fleet), "/v1/completions", body, x_request_id=name, traceparent=parent)[0] == 200
        wait_for("the line", lambda name=name: lines_of(fleet, name))
    assert lines_of(fleet, "given")[0]["trace"] == trace
    begun = lines_of(fleet, "wrong")[0]["trace"]
    assert len(begun) == 32 and begun != trace


def test_refused_requests_have_a_line_too(fleet):
    assert ask(dial(fleet), "/v1/completions?secret", {"model": "none", "prompt": ""}, x_request_id="a")[0] == 404
    assert ask(dial(fleet), "/v1/nothing", x_request_id="b")[0] == 404
    assert ask(dial(fleet), Authorization="Bearer no", x_request_id="c")[0] == 401
    assert ask(dial(fleet), x_request_id="d")[0] == 200
    assert ask(dial(fleet), "/health", x_request_id="e")[0] == 200
    wait_for("the last line", lambda: lines_of(fleet, "d"))
    found = {name: [(line["event"], line["status"], line.get("path")) for line in lines_of(fleet, name)] for name in "abcde"}
    assert ("request", "404", "/v1/completions") in found.pop("a")
    assert found == {"b": [("request", "404", "/v1/nothing")], "c": [("request", "401", "/v1/models")],
                     "d": [("request", "200", "/v1/models")], "e": []}  # nobody wants a line a second from a probe


def test_an_id_that_is_none_is_replaced(fleet):
    for wrong in ("two words", "x" * 129, ""):
        _, headers, _ = ask(dial(fleet), x_request_id=wrong)
        assert headers["x-request-id"].startswith("req_")


def test_shoal_chat_says_that_a_port_is_plain_http(fleet):
    done = subprocess.run([BIN / "shoal", "chat", "--url", f"https://127.0.0.1:{fleet.router_port}/v1", "--key", "x", "Hi"],
                          capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=120)
    assert done.returncode == 1 and "write http://" in done.stderr
