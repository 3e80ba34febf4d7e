"""Tools and reasoning through the official client, on a model whose answers are given: calls whole and streamed, in every
format, thoughts apart from the answer, and the history of a call back into the template."""

import json
import subprocess
import sys

import openai
import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.e2e.fleet import Fleet
from tests.e2e.chat_samples import SCRIPTS, TEMPLATE, WEATHER

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402

TOOLS = [{"type": "function", "function": {"name": name, "description": "d", "parameters": {"type": "object"}}}
         for name in ("get_weather", "get_time")]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tools")
    ScriptModel(SCRIPTS, TEMPLATE).write(folder / "script.gguf")
    fleet = Fleet(folder, folder / "script.gguf", engines=1)
    yield fleet
    fleet.stop()


def ask(fleet, content, **fields):
    messages = content if isinstance(content, list) else [{"role": "user", "content": content}]
    return fleet.client().chat.completions.create(**{"model": "tiny", "messages": messages, "temperature": 0, **fields})


def joined(chunks):
    """What a client makes of the deltas: (content, reasoning, calls, finish)."""
    content, reasoning, calls, finish = "", "", [], None
    for chunk in chunks:
        for choice in chunk.choices:
            assert finish is None
            delta, finish = choice.delta, choice.finish_reason
            content += delta.content or ""
            reasoning += getattr(delta, "reasoning_content", None) or ""
            for call in delta.tool_calls or []:
                if call.index == len(calls):
                    assert call.type == "function" and call.function.name and call.function.arguments == ""
                    calls.append({"id": call.id, "name": call.function.name, "arguments": ""})
                else:
                    assert call.id is None and call.type is None and call.function.name is None
                    assert call.index == len(calls) - 1 and call.function.arguments
                calls[call.index]["arguments"] += call.function.arguments
    return content, reasoning, calls, finish


def test_calls_and_thoughts_in_a_whole_answer(fleet):
    answer = ask(fleet, "A", tools=TOOLS)
    choice = answer.choices[0]
    assert choice.finish_reason == "tool_calls"
    assert choice.message.content == "Let me look."
    assert choice.message.reasoning_content == "The weather, then."
    first, second = choice.message.tool_calls
    assert (first.type, first.function.name, json.loads(first.function.arguments)) == ("function", "get_weather", WEATHER)
    assert (second.function.name, second.function.arguments) == ("get_time", "{}")
    assert first.id != second.id and first.id.startswith("call_")
    assert 1 <= answer.usage.completion_tokens_details.reasoning_tokens < answer.usage.completion_tokens


def test_the_stream_says_the_same(fleet):
    message = ask(fleet, "A", tools=TOOLS).choices[0].message
    chunks = list(ask(fleet, "A", tools=TOOLS, stream=True))
    assert chunks[0].choices[0].delta.role == "assistant" and chunks[0].choices[0].delta.content is None
    content, reasoning, calls, finish = joined(chunks)
    assert (content, reasoning, finish) == (message.content, message.reasoning_content, "tool_calls")
    assert [(c["name"], c["arguments"]) for c in calls] == [
        (c.function.name, c.function.arguments) for c in message.tool_calls]
    assert sum(len(chunk.choices[0].delta.tool_calls or []) for chunk in chunks) > 5  # the arguments came in pieces


@pytest.mark.parametrize("stream", [False, True])
def test_the_other_formats(fleet, stream):
    for content, name, zone in (("B", "mistral", "UTC"), ("C", "llama3", "CET")):
        answer = ask(fleet, content, tools=TOOLS, stream=stream, extra_body={"tool_call_format": name})
        if stream:
            text, _, calls, finish = joined(answer)
        else:
            choice = answer.choices[0]
            text, finish = choice.message.content or "", choice.finish_reason
            calls = [{"id": c.id, "name": c.function.name, "arguments": c.function.arguments}
                     for c in choice.message.tool_calls]
        assert (text, finish) == ("", "tool_calls")
        assert [(c["name"], json.loads(c["arguments"])) for c in calls] == [("get_time", {"zone": zone})]
        assert name != "mistral" or (len(calls[0]["id"]) == 9 and calls[0]["id"].isalnum())


def test_what_only_looks_like_a_call_is_content(fleet):
    for stream in (False, True):
        answer = ask(fleet, "D", tools=TOOLS, stream=stream)
        content, finish = (joined(answer)[0::3] if stream else
                           (answer.choices[0].message.content, answer.choices[0].finish_reason))
        assert (content, finish) == (SCRIPTS["D"], "stop")


def test_without_tools_nothing_is_parsed(fleet):
    text = SCRIPTS["A"].split("</think>\n\n")[1]
    for fields in ({}, {"tools": TOOLS, "tool_choice": "none"}, {"tools": TOOLS, "extra_body": {"tool_call_format": "none"}}):
        choice = ask(fleet, "A", **fields).choices[0]
        assert (choice.message.content, choice.finish_reason, choice.message.tool_calls) == (text, "stop", None)
    raw = ask(fleet, "A", extra_body={"reasoning_format": "none"}).choices[0].message
    assert raw.content == SCRIPTS["A"] and getattr(raw, "reasoning_content", None) is None


def test_one_call_where_parallel_calls_are_off(fleet):
    for stream in (False, True):
        answer = ask(fleet, "A", tools=TOOLS, parallel_tool_calls=False, stream=stream)
        if stream:
            _, _, calls, finish = joined(answer)
            names = [call["name"] for call in calls]
        else:
            names = [call.function.name for call in answer.choices[0].message.tool_calls]
            finish = answer.choices[0].finish_reason
        assert (names, finish) == (["get_weather"], "tool_calls")


def test_a_cut_call_says_length(fleet):
    whole = ask(fleet, "A", tools=TOOLS).usage.completion_tokens
    choice = ask(fleet, "A", tools=TOOLS, max_tokens=whole - 8).choices[0]
    assert choice.finish_reason == "length"


def test_the_result_goes_back_to_the_model(fleet):
    """The whole loop: call, result, answer; the template saw tools, calls and their arguments as objects."""
    call = ask(fleet, "A", tools=TOOLS).choices[0].message
    messages = [{"role": "user", "content": "A"}, call.model_dump(exclude_none=True),
                *({"role": "tool", "tool_call_id": c.id, "content": "E-result"} for c in call.tool_calls)]
    answer = ask(fleet, messages, tools=TOOLS)
    assert answer.choices[0].message.content == SCRIPTS["E"]
    bare = ask(fleet, [*messages[:1], *messages[2:]], tools=TOOLS)
    assert answer.usage.prompt_tokens > bare.usage.prompt_tokens + 10


def test_chats_with_tools_take_the_template_named_tool_use(tmp_path):
    ScriptModel({"A": "No tools.", "B": '[TOOL_CALLS][{"name": "get_time", "arguments": {}}]'}, "{{ messages[0].content }}",
                tool_template="{#- [TOOL_CALLS] #}{{ messages[0].content }}{{ tools[0].function.name }}B").write(
                    tmp_path / "two.gguf")
    fleet = Fleet(tmp_path, tmp_path / "two.gguf", engines=1)
    try:
        assert ask(fleet, "A").choices[0].message.content == "No tools."
        assert ask(fleet, "A", tools=TOOLS, tool_choice="none").choices[0].finish_reason == "stop"
        call, = ask(fleet, "A", tools=TOOLS).choices[0].message.tool_calls
        assert (call.function.name, call.function.arguments) == ("get_time", "{}")
    finally:
        fleet.stop()
    for tools, text in ((None, "A"), (TOOLS, "Aget_weatherB")):
        done = subprocess.run([BIN / "shoal", "render", tmp_path / "two.gguf"], capture_output=True, text=True,
                              input=json.dumps({"messages": [{"content": "A"}], "tools": tools}))
        assert (done.returncode, done.stdout) == (0, text)


def test_continue_final_message(fleet):
    messages = [{"role": "user", "content": "A"}, {"role": "assistant", "content": "xE"}]
    answer = ask(fleet, messages, extra_body={"continue_final_message": True, "add_generation_prompt": False})
    assert answer.choices[0].message.content == SCRIPTS["E"]
    with pytest.raises(openai.BadRequestError, match="continue_final_message"):
        ask(fleet, "A", extra_body={"continue_final_message": True})
