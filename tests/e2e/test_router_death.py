"""An answer outlives its router: the client comes to another one, and gets what it would have had."""

import json
import subprocess

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.event_client import come_back, events_of, open_stream, said

CHAT = {"messages": [{"role": "user", "content": "Tell me of the small fish."}]}
ASKED = {
    "chat": ("/chat/completions", {**CHAT, "temperature": 0.9, "stream_options": {"include_usage": True}}),
    "logprobs": ("/completions", {"prompt": "The small fish", "temperature": 0.7, "logprobs": 2}),
    "json": ("/chat/completions", {**CHAT, "response_format": {"type": "json_schema", "json_schema": {
        "name": "fish", "schema": {"type": "array", "minItems": 20, "items": {"type": "integer"}}}}}),
    "tools": ("/chat/completions", {**CHAT, "tool_choice": "required", "tools": [{"type": "function", "function": {
        "name": "swim", "parameters": {"type": "object", "required": ["to"], "additionalProperties": False,
                                       "properties": {"to": {"type": "string", "minLength": 200}}}}}]}),
    "several": ("/chat/completions", {**CHAT, "n": 3, "temperature": 0.9}),
    "responses": ("/responses", {"input": "Tell me of the small fish.", "instructions": "Be brief."}),
    # Its last event repeats the request's tools, which coding agents have many of. This one stays out of the prompt.
    "long responses": ("/responses", {"input": "Tell me of the small fish.", "ignore_eos": True, "tools": [
        {"type": "web_search", "filters": {"allowed_domains": [f"bay{number}.example" for number in range(10000)]}}]}),
    "messages": ("/messages", CHAT),
}
TOKENS = {"/responses": "max_output_tokens"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow_model):
    cluster = Cluster(tmp_path_factory.mktemp("routers"), slow_model, "--nodes", 2, "--coordinators", 1, "--routers", 2).up()
    cluster.ready(2)
    yield cluster
    cluster.down()


def urls(cluster):
    port = int(cluster.url.split(":")[2].split("/")[0])
    return [f"http://127.0.0.1:{port + router}/v1" for router in range(2)]


def body_of(cluster, path, members, tokens=200):
    name = TOKENS.get(path, "max_tokens")
    is_bound = "tools" in members or "response_format" in members
    return {"model": cluster.model_name, "stream": True, "seed": 5, "ignore_eos": not is_bound, name: tokens, **members}


def kill_router(cluster, name="r1"):
    old = cluster.child(name)
    cluster.kill(old)
    return old


@pytest.mark.parametrize("kind", ASKED)
def test_the_rest_comes_from_another_router(cluster, kind):
    path, members = ASKED[kind]
    first, second = urls(cluster)
    wait_for("the first router", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
    body = body_of(cluster, path, members)
    expected = list(events_of(open_stream(second, cluster.api_key, path, body)))

    def is_cut():
        """An engine that is quicker than this client has ended the stream before the kill."""
        wait_for("the first router", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
        response = open_stream(first, cluster.api_key, path, body)
        stream = response.getheader("x-shoal-stream")
        had = []
        for event in events_of(response):
            had.append(event)
            if len(had) == 20:
                kill_router(cluster)
        rest = come_back(second, cluster.api_key, stream, had) if len(had) < len(expected) else []
        assert len(had) >= 20 and said(had + rest) == said(expected)
        return rest

    wait_for("a kill in the middle of a stream", is_cut)


def cost(cluster, tenant):
    rows = json.loads(cluster.shoal("cost", "-o", "json", "--by", "tenant", "--since", "1d").stdout)["rows"]
    return next(((row["input_tokens"], row["output_tokens"]) for row in rows if row["tenant"] == tenant), (0, 0))


def test_nothing_is_counted_twice(cluster):
    """Whether its router died in the middle, or when all was said."""
    first, second = urls(cluster)
    cluster.shoal("tenant add", "paying")
    key = cluster.shoal("key create", "--tenant", "paying").stdout.strip()
    cluster.shoal("budget set", "--tenant", "paying", "--tokens-total", "1M")
    for url in (first, second):
        wait_for("the key", lambda url=url: open_stream(url, key, "/models").status == 200)
    body = body_of(cluster, "/completions", {"prompt": "The small fish", "stream_options": {"include_usage": True}})
    response = open_stream(second, key, "/completions", body)
    whole = list(events_of(response))
    usage, length = json.loads(whole[-2].data)["usage"], len(whole)
    used = usage["prompt_tokens"], usage["completion_tokens"]

    def counted():
        return cost(cluster, "paying")

    wait_for("the cost of an undisturbed answer", lambda: counted() == used)
    response = open_stream(first, key, "/completions", body)
    stream, had = response.getheader("x-shoal-stream"), list(events_of(response))
    kill_router(cluster)
    assert said(come_back(second, key, stream, had[:20])) == said(had[20:])
    wait_for("the cost of one that came in two parts", lambda: counted() == tuple(2 * number for number in used))
    wait_for("the first router", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
    response = open_stream(first, key, "/completions", body)
    stream, had = response.getheader("x-shoal-stream"), []
    for event in events_of(response):
        had.append(event)
        if len(had) == 20:
            kill_router(cluster)
    assert json.loads(come_back(second, key, stream, had[:length - 2])[-2].data)["usage"]["completion_tokens"] == used[1]
    wait_for("the first router", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
    for url in (first, second):  # what they tell last
        assert list(events_of(open_stream(url, key, "/completions", {**body, "max_tokens": 1})))
    wait_for("the cost of everything", lambda: counted()[0] == 5 * used[0])
    third = counted()[1] - 2 * used[1] - 2
    assert 20 <= third <= used[1]  # what was on its way to the router when that died is on nobody's bill


def test_a_client_comes_back_to_a_router_that_lives(cluster):
    """Its connection broke: what it had is taken from the router that still sends."""
    wait_for("the first router", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
    body = body_of(cluster, "/chat/completions", CHAT, 300)
    first, second = urls(cluster)
    expected = list(events_of(open_stream(second, cluster.api_key, "/chat/completions", body)))

    def is_taken_over():
        """An engine that is quicker than this client has sent all of it to the first connection."""
        response = open_stream(first, cluster.api_key, "/chat/completions", body)
        events = events_of(response)
        had = [next(events) for _ in range(10)]
        rest = come_back(first, cluster.api_key, response.getheader("x-shoal-stream"), had)
        assert said(had + rest) == said(expected)
        return len(had) + len(list(events)) < len(expected)

    wait_for("a return in the middle of a stream", is_taken_over)


def refusal(url, key, stream, last=None):
    response = open_stream(url, key, f"/streams/{stream}", last=last)
    error = json.loads(response.read())["error"]
    return response.status, error["code"], error["message"].replace(stream, "ID")


def test_what_was_never_sent_is_refused(cluster):
    first, second = urls(cluster)
    cluster.shoal("tenant add", "other")
    others = cluster.shoal("key create", "--tenant", "other").stdout.strip()
    body = body_of(cluster, "/completions", {"prompt": "The small fish"}, 30)
    streams, last = [], []
    for _ in range(2):
        response = open_stream(first, cluster.api_key, "/completions", body)
        streams.append(response.getheader("x-shoal-stream"))
        last.append(list(events_of(response))[9].id)
    unknown = refusal(second, cluster.api_key, "cmpl-" + 32 * "0")
    assert unknown[:2] == (404, "stream_not_found")
    wait_for("the other tenant's key", lambda: open_stream(second, others, "/models").status == 200)
    assert refusal(second, others, streams[0], last[0]) == unknown
    assert refusal(second, others, streams[0]) == unknown
    for wrong in (last[1], last[0].replace("/1", "/2"), last[0][:-1], "17", "x" * 3000):
        status, code, message = refusal(second, cluster.api_key, streams[0], wrong)
        assert (status, code) == (400, "invalid_value") and "Last-Event-ID" in message
    assert open_stream(second, cluster.api_key, f"/streams/{streams[0]}", last=last[0]).status == 200


def test_a_chat_at_the_terminal_goes_on(cluster):
    """`shoal chat` comes back by itself."""
    def chat(seed):
        return subprocess.Popen([BIN / "shoal", "chat", "--dir", cluster.folder, "--temperature", "1", "--seed", str(seed),
                                 "Tell me of the small fish."], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)

    wait_for("the first router", lambda: cluster.metric_or_none("shoal_replicas_serving") == 2)
    seed, expected = next((seed, text) for seed in range(100) if len(text := chat(seed).communicate()[0]) > 80)
    asked = chat(seed)
    had = asked.stdout.read(8)
    kill_router(cluster)
    assert had + asked.communicate()[0] == expected
    assert asked.returncode == 0
