"""A compaction is a cache hit, its summary stands for the conversation, and a failed one takes nothing from the client."""

import anthropic
import openai
import pytest

from tests.e2e.agent_cluster import PATHS, serving_agents, turns
from tests.support.scripted_agent import TASK

TOOLS = [{"type": "function", "name": "exec_command", "parameters": {"type": "object"}}]
ITEMS = [{"role": "developer", "content": "Be kind."}, {"role": "user", "content": f"{TASK} STEP-7-DONE " + "Old news. " * 1000}]
TRIGGER = {"type": "compaction_trigger"}
ASKED = {"model": "coder", "tools": TOOLS}


@pytest.fixture(scope="module", params=PATHS)
def cluster(request, tmp_path_factory):
    with serving_agents(tmp_path_factory.mktemp("compaction"), request.param, "--replicas", 1) as cluster:
        cluster.claude = anthropic.Anthropic(base_url=cluster.url.removesuffix("/v1"), api_key=cluster.api_key, max_retries=0)
        yield cluster


def assert_goes_on(cluster):
    last = turns(cluster)[-1]
    assert "' 8 0" in last["answer"] and "Old news." not in last["prompt"] and "Be kind." in last["prompt"]


def by_trigger(client, **fields):
    return client.responses.create(input=[*ITEMS, TRIGGER], tool_choice="required", **ASKED, **fields)


def by_stream(client, **fields):
    events = list(by_trigger(client, stream=True, **fields))
    assert [event.item for event in events if event.type == "response.output_item.done"] == events[-1].response.output
    assert not any("delta" in event.type for event in events)
    return events[-1].response


def by_endpoint(client):
    return client.responses.compact(input=ITEMS, **ASKED)


@pytest.mark.parametrize("compact", [by_trigger, by_stream, by_endpoint])
def test_a_summary_replaces_the_conversation(cluster, compact):
    before = cluster.client.responses.create(input=ITEMS, **ASKED).usage.input_tokens
    compacted = compact(cluster.client)
    assert compacted.usage.input_tokens_details.cached_tokens >= before - 32
    items = [item.to_dict(warnings=False) for item in compacted.output]
    assert [item.get("role") or item["type"] for item in items] == ["developer"] * (compact is by_endpoint) + ["compaction"]
    cluster.client.responses.create(input=[ITEMS[0], items[-1]], **ASKED)
    assert_goes_on(cluster)


def test_a_stored_compaction_replaces_what_it_has_summarized(cluster):
    cluster.shoal("tenant add", "storing")
    cluster.shoal("tenant set", "storing", "--store-responses", "1d")
    client = cluster.client.with_options(api_key=cluster.shoal("key create", "--tenant", "storing").stdout.strip())
    client.responses.create(input="Go on.", previous_response_id=by_trigger(client).id, **ASKED)
    assert_goes_on(cluster)


@pytest.mark.parametrize("compact", [by_trigger, by_stream])
def test_a_summary_that_is_cut_off_fails(cluster, compact):
    response = compact(cluster.client, max_output_tokens=5)
    assert (response.status, response.output) == ("failed", []) and "cut off" in response.error.message


def test_the_endpoint_fails_with_an_error(cluster):
    with pytest.raises(openai.InternalServerError, match="cut off"):
        cluster.client.responses.compact(input=ITEMS, extra_body={"max_output_tokens": 5}, **ASKED)


@pytest.mark.parametrize("streams", [False, True])
def test_messages_are_compacted_likewise(cluster, streams):
    def ask(messages, **fields):
        fields = {"model": "coder", "system": "Be kind.", "tools": [{"name": "Bash", "input_schema": {"type": "object"}}], "max_tokens": 500, **fields}
        if not streams:
            return cluster.claude.beta.messages.create(messages=messages, **fields)
        with cluster.claude.beta.messages.stream(messages=messages, **fields) as stream:
            return stream.get_final_message()

    messages, summarize = [*ITEMS[1:], {"role": "assistant", "content": "I see."}], {"compaction": {"type": "summarize"}}
    ask(messages[:1])
    compacted = ask(messages, **summarize)
    (block,) = compacted.content
    assert (block.type, compacted.stop_reason) == ("compaction", "compaction") and compacted.usage.cache_read_input_tokens > 10000
    ask([{"role": "assistant", "content": [block]}, {"role": "user", "content": "Go on."}])
    assert_goes_on(cluster)
    assert [block.content for block in ask(messages, max_tokens=5, **summarize).content] == [None]
    ask(messages, compaction={"type": "summarize", "instructions": "In verse."})
    assert "In verse." in turns(cluster)[-1]["prompt"] and "summarize this" not in turns(cluster)[-1]["prompt"]


def test_another_agents_message_is_the_users(cluster):
    parts = [{"type": "input_text", "text": "Task:\n"}, {"type": "encrypted_content", "encrypted_content": "Count the herons."}]
    response = cluster.client.responses.create(input=[{"type": "agent_message", "author": "/lead", "recipient": "/lead/count", "content": parts}], **ASKED)
    assert response.output_text == "There are 7 herons." and "<|user|>Task:" in turns(cluster)[-1]["prompt"]


@pytest.mark.parametrize("path", ["/responses", "/chat/completions", "/messages", "/embeddings"])
def test_a_compressed_body_is_refused_for_its_encoding(cluster, path):
    with pytest.raises(openai.APIStatusError, match="Content-Encoding") as refused:
        cluster.client.post(path, content=b"\x28\xb5\x2f\xfd", cast_to=object, options={"headers": {"Content-Encoding": "zstd"}})
    assert refused.value.status_code == 415
