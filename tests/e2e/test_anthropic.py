"""/v1/messages through the official client: text, thoughts and tools, whole and streamed, and the loop of a call whose
blocks go back as they came. The model's answers are given."""

import sys

import anthropic
import pytest

from tests.e2e.chat_samples import SCRIPTS, TEMPLATE, WEATHER
from tests.e2e.cluster import ROOT
from tests.e2e.fleet import KEYS, Fleet

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402

TOOLS = [{"name": name, "description": "d", "input_schema": {"type": "object"}} for name in ("get_weather", "get_time")]
THINKING = {"type": "enabled", "budget_tokens": 1024}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("anthropic")
    ScriptModel(SCRIPTS, TEMPLATE).write(folder / "script.gguf")
    fleet = Fleet(folder, folder / "script.gguf", engines=1)
    yield fleet
    fleet.stop()


@pytest.fixture(scope="module")
def client(fleet):
    return anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, timeout=90)


def asked(content, **fields):
    messages = content if isinstance(content, list) else [{"role": "user", "content": content}]
    return {"model": "tiny", "messages": messages, "max_tokens": 500, "extra_body": {"temperature": 0}, **fields}


def checked(message):
    """Every member is what the client's own types say."""
    return type(message).model_validate(message.model_dump(), strict=True)


def test_a_text(client):
    answer = checked(client.messages.create(**asked("E", system="Be brief.", metadata={"user_id": "u"})))
    assert (answer.type, answer.role, answer.model, answer.stop_reason) == ("message", "assistant", "tiny", "end_turn")
    assert [block.text for block in answer.content] == [SCRIPTS["E"]]
    counted = client.messages.count_tokens(model="tiny", system="Be brief.", messages=[{"role": "user", "content": "E"}])
    usage = answer.usage
    assert counted.input_tokens == usage.input_tokens + usage.cache_read_input_tokens + usage.cache_creation_input_tokens
    assert usage.output_tokens > 1
    raw = client.messages.with_raw_response.create(**asked("E"))
    assert raw.headers["request-id"] == raw.headers["x-request-id"] == raw.parse()._request_id


def test_why_an_answer_ends(client):
    assert client.messages.create(**asked("E", max_tokens=1)).stop_reason == "max_tokens"
    stopped = client.messages.create(**asked("E", stop_sequences=["never", " o'clock"]))
    assert (stopped.stop_reason, stopped.stop_sequence, stopped.content[0].text) == (
        "stop_sequence", " o'clock", SCRIPTS["E"].split(" o'clock")[0])
    begun = client.messages.create(**asked([{"role": "user", "content": "A"}, {"role": "assistant", "content": "xE"}]))
    assert begun.content[0].text == SCRIPTS["E"]


def test_thoughts_and_calls(client):
    answer = checked(client.messages.create(**asked("A", tools=TOOLS, thinking=THINKING)))
    thought, text, first, second = answer.content
    assert (thought.type, thought.thinking, bool(thought.signature)) == ("thinking", "The weather, then.", True)
    assert (text.text, answer.stop_reason) == ("Let me look.", "tool_use")
    assert (first.name, first.input, second.name, second.input) == ("get_weather", WEATHER, "get_time", {})
    quiet = client.messages.create(**asked("A", tools=TOOLS))
    assert [block.type for block in quiet.content] == ["text", "tool_use", "tool_use"]
    assert answer.usage.output_tokens_details.thinking_tokens > 0


def test_the_stream_builds_the_same(client):
    """The client's own accumulator, which is strict about order."""
    whole = client.messages.create(**asked("A", tools=TOOLS, thinking=THINKING))
    with client.messages.stream(**asked("A", tools=TOOLS, thinking=THINKING)) as stream:
        events = [event for event in stream if event.type.startswith(("message", "content"))]
        final = checked(stream.get_final_message())
    assert [(block.type, block.model_dump(exclude={"id"})) for block in final.content] == [
        (block.type, block.model_dump(exclude={"id"})) for block in whole.content]
    assert (final.stop_reason, final.usage.output_tokens) == (whole.stop_reason, whole.usage.output_tokens)
    start = events[0].message.usage
    assert start.input_tokens + start.cache_read_input_tokens == (
        final.usage.input_tokens + final.usage.cache_read_input_tokens) > 0
    assert [event.type for event in events if event.type != "content_block_delta"] == [
        "message_start", *["content_block_start", "content_block_stop"] * 4, "message_delta", "message_stop"]


@pytest.mark.parametrize("display", ["summarized", "omitted"])
def test_the_blocks_go_back_as_they_came(client, display):
    thinking = {"type": "adaptive", "display": display}
    answer = client.messages.create(**asked("A", tools=TOOLS, thinking=thinking))
    assert (answer.content[0].thinking == "") == (display == "omitted")
    results = [{"type": "tool_result", "tool_use_id": block.id, "content": [{"type": "text", "text": "E-result"}]}
               for block in answer.content if block.type == "tool_use"]
    raw = client.messages.with_raw_response.create(**asked(
        [{"role": "user", "content": "A"}, {"role": "assistant", "content": answer.content},
         {"role": "user", "content": results}], tools=TOOLS, thinking=thinking))
    assert raw.parse().content[-1].text == SCRIPTS["E"]
    assert "x-shoal-ignored" not in raw.headers


def test_errors_have_the_clients_classes(fleet, client):
    with pytest.raises(anthropic.NotFoundError) as missing:
        client.messages.create(**asked("E", model="other"))
    assert missing.value.type == "not_found_error" and missing.value.request_id
    with pytest.raises(anthropic.BadRequestError, match="prompt is too long: [0-9]+ tokens > [0-9]+ maximum"):
        client.messages.create(**asked("long " * 2000))
    with pytest.raises(anthropic.AuthenticationError):
        anthropic.Anthropic(base_url=fleet.url, api_key="sk-no", max_retries=0).messages.create(**asked("E"))
    bearer = anthropic.Anthropic(base_url=fleet.url, auth_token=KEYS["default"], max_retries=0)
    assert [checked(model).id for model in bearer.models.list()] == ["tiny"]
    assert bearer.models.retrieve("tiny").max_input_tokens > 0
