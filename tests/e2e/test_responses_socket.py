"""Responses over a WebSocket are the requests that POST /v1/responses makes of the same conversation."""

import json
import signal

import openai
import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from tests.e2e.agent_cluster import PATHS, SCRIPT, serving_agents, turns
from tests.e2e.cluster import wait_for
from tests.support.scripted_agent import TASK

TOOLS = [{"type": "function", "name": "exec_command", "parameters": {"type": "object"}}]
ASKED = {"model": "coder", "tools": TOOLS, "instructions": 'Be brief. é "x" ' * 2000, "store": False}
ENDS = ("response.completed", "response.incomplete", "response.failed", "response.steer.failed", "error")


@pytest.fixture(scope="module", params=PATHS)
def cluster(request, tmp_path_factory):
    with serving_agents(tmp_path_factory.mktemp("socket"), request.param, "--replicas", 1) as cluster:
        cluster.shoal("price set", "coder", "--input", 3, "--cached", 1, "--output", 7)
        yield cluster


def opened(cluster, key=None):
    return connect(cluster.url.replace("http", "ws") + "/responses", additional_headers={"Authorization": f"Bearer {key or cluster.api_key}"},
                   max_size=None, proxy=None)


def events_of(socket):
    events = [json.loads(socket.recv(60))]
    while events[-1]["type"] not in ENDS:
        events.append(json.loads(socket.recv(60)))
    return events


def ask(socket, **fields):
    socket.send(json.dumps({"type": "response.create", **ASKED, **fields}))
    return events_of(socket)[-1]


def key_of(cluster, tenant):
    cluster.shoal("tenant add", tenant)
    return cluster.shoal("key create", "--tenant", tenant).stdout.strip()


def result_of(response, step):
    return {"type": "function_call_output", "call_id": response.output[-1].call_id, "output": f"STEP-{step}-DONE"}


def test_a_conversation_has_the_same_prompts_and_bills_as_over_http(cluster):
    before, items, usages = len(turns(cluster)), [{"role": "user", "content": TASK}], []
    client = cluster.client.with_options(api_key=key_of(cluster, "posts"))
    for step in range(1, 6):
        response = client.responses.create(input=items, **ASKED)
        items += [*(item.to_dict() for item in response.output), result_of(response, step)]
        usages.append(response.usage)
    with cluster.client.with_options(api_key=key_of(cluster, "sockets")).responses.connect() as connection:
        new, previous = TASK, None
        for step, usage in enumerate(usages, 1):
            connection.response.create(input=new, previous_response_id=previous, **ASKED)
            response = next(event for event in connection if event.type in ENDS).response
            assert (response.usage, response.previous_response_id) == (usage, previous)
            new, previous = [result_of(response, step)], response.id
    prompts = [turn["prompt"] for turn in turns(cluster)[before:]]
    assert prompts[:5] == prompts[5:] and "STEP-4-DONE" in prompts[-1]

    # A request is counted with its first token, so five requests alone don't say that the last one's bill is whole.
    told = {"requests": 5, "input_tokens": sum(usage.input_tokens for usage in usages), "output_tokens": sum(usage.output_tokens for usage in usages),
            "cached_tokens": sum(usage.input_tokens_details.cached_tokens for usage in usages)}

    def bills():
        rows = {row.pop("tenant"): row for row in json.loads(cluster.shoal("cost", "--by", "tenant", "-o", "json", "--since", "1d").stdout)["rows"]}
        both = [rows.get(name, {}) for name in ("posts", "sockets")]
        return both if all(told.items() <= row.items() for row in both) else None
    posts, sockets = ({name: row[name] for name in row if "tokens" in name or name == "amount"} for row in wait_for("both bills", bills))
    assert posts == sockets and float(posts["amount"]) > 0


def test_a_turn_that_does_not_generate_fills_the_cache(cluster):
    with opened(cluster, key_of(cluster, "warming")) as socket:
        warmed = ask(socket, input=[{"role": "developer", "content": "Be kind."}], generate=False, max_output_tokens=500)["response"]
        assert (warmed["status"], warmed["output"], warmed["usage"]["output_tokens"]) == ("completed", [], 0)
        usage = ask(socket, input=TASK, previous_response_id=warmed["id"])["response"]["usage"]
    assert usage["input_tokens_details"]["cached_tokens"] > 0.99 * usage["input_tokens"] and "Be kind." in turns(cluster)[-1]["prompt"]


def test_lanes_run_side_by_side_and_each_in_its_order(cluster):
    with opened(cluster) as socket:
        root = ask(socket, input="The root.", stream_id="a")["response"]["id"]
        cluster.script(**SCRIPT, step_s=0.3)
        for lane, text in (("b", "A fork."), ("c", "Another fork."), ("c", "Its second.")):
            socket.send(json.dumps({"type": "response.create", **ASKED, "input": text, "stream_id": lane, "previous_response_id": root}))
        wait_for("two turns at once", lambda: cluster.metric("shoal_open_streams") == 2)
        cluster.script(**SCRIPT)
        events = [(event["stream_id"], event["type"]) for _ in range(3) for event in events_of(socket)]
    assert [kind for lane, kind in events if lane == "c" and kind in ("response.created", *ENDS)] == ["response.created", "response.completed"] * 2
    assert all("The root." in turn["prompt"] for turn in turns(cluster)[-3:]) and "fork" not in turns(cluster)[-1]["prompt"]


def test_errors_leave_the_connection_and_its_conversation(cluster):
    with opened(cluster) as socket:
        first = ask(socket, input="The first.")["response"]["id"]
        assert ask(socket, input="x", previous_response_id="resp_1")["error"]["code"] == "previous_response_not_found"
        refused = ask(socket, input="Lost.", previous_response_id=first, model="none")
        assert (refused["status"], refused["error"]["code"]) == (404, "model_not_found")
        assert ask(socket, type="response.steer", input="x", previous_response_id=first)["error"]["code"] == "steering_not_supported"
        for text in ("", "[]", '{"type": "response.create", "input": [}', '{"type": "response.create", "stream_id": "b", "model": nope}',
                     '{"type": "other"}', '{"type": "response.create", "input": 5}', '{"type": "response.create", "stream_id": 5}'):
            socket.send(text)
            assert events_of(socket)[-1]["status"] == 400, text
        socket.send(iter(json.dumps({"type": "response.create", **ASKED, "input": "In parts.", "previous_response_id": first}).partition("brief")))
        assert events_of(socket)[-1].get("error") is None
        assert socket.ping().wait(60)
        socket.send(b"binary")
        with pytest.raises(ConnectionClosed, match="1003"):
            socket.recv(60)
    prompt = turns(cluster)[-1]["prompt"]
    assert "The first." in prompt and "In parts." in prompt and "Lost." not in prompt


def test_another_connection_has_no_access_to_a_conversation(cluster):
    with opened(cluster) as one, opened(cluster) as other:
        first = ask(one, input="Mine.")["response"]["id"]
        assert ask(other, input="x", previous_response_id=first)["error"]["code"] == "previous_response_not_found"


def test_a_stored_response_is_continued_from_the_store(cluster):
    key = key_of(cluster, "storing")
    cluster.shoal("tenant set", "storing", "--store-responses", "1d")
    with opened(cluster, key) as one, opened(cluster, key) as other:
        first = ask(one, input="Stored.", store=True)["response"]
        assert ask(other, input="Next.", previous_response_id=first["id"], store=True)["response"]["previous_response_id"] == first["id"]
    assert first["store"] and "Stored." in turns(cluster)[-1]["prompt"]


def test_the_key_is_checked_at_the_opening_and_for_each_turn(cluster):
    with pytest.raises(InvalidStatus, match="401"), opened(cluster, "wrong"):
        pass
    with opened(cluster, key_of(cluster, "revoked")) as socket:
        assert ask(socket, input="x")["type"] == "response.completed"
        (key,) = [one for one in json.loads(cluster.shoal("key list", "-o", "json").stdout) if one["tenant"] == "revoked"]
        cluster.shoal("key revoke", key["id"], "--yes")
        assert ask(socket, input="x")["status"] == 401
        with pytest.raises(ConnectionClosed):
            socket.recv(60)


def test_a_get_without_an_upgrade_is_told_to_post(cluster):
    with pytest.raises(openai.APIStatusError) as refused:
        cluster.client.get("/responses", cast_to=object)
    assert refused.value.status_code == 426


def test_a_client_that_leaves_ends_its_turn(cluster):
    cluster.script(**SCRIPT, step_s=5)
    with opened(cluster) as socket:
        socket.send(json.dumps({"type": "response.create", **ASKED, "input": TASK}))
        wait_for("the request", lambda: cluster.metric("shoal_open_streams") == 1)
    wait_for("its end", lambda: cluster.metric("shoal_open_streams") == 0)
    cluster.script(**SCRIPT)


def test_a_router_that_stops_finishes_the_turn_and_then_closes(cluster):
    cluster.script(**SCRIPT, step_s=0.02)
    with opened(cluster) as socket:
        socket.send(json.dumps({"type": "response.create", **ASKED, "input": TASK}))
        wait_for("the request", lambda: cluster.metric("shoal_open_streams") == 1)
        cluster.kill(cluster.child("r1"), signal.SIGTERM)
        assert events_of(socket)[-1]["type"] == "response.completed"
        with pytest.raises(ConnectionClosed, match="1001"):
            socket.recv(60)
