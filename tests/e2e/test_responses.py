"""/v1/responses through the official client: text, thoughts and calls, whole and streamed, and the loop of a call whose
items go back as they came. The model's answers are given."""

import json
import sys

import openai
import pydantic
import pytest

from tests.e2e.chat_samples import SCRIPTS, TEMPLATE, WEATHER
from tests.e2e.cluster import ROOT
from tests.e2e.fleet import Fleet

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402

TOOLS = [{"type": "function", "name": name, "description": "d", "parameters": {"type": "object"}, "strict": False}
         for name in ("get_weather", "get_time")]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("responses")
    ScriptModel(SCRIPTS, TEMPLATE).write(folder / "script.gguf")
    fleet = Fleet(folder, folder / "script.gguf", engines=1)
    yield fleet
    fleet.stop()


def ask(fleet, question, **fields):
    return fleet.client().responses.create(**{"model": "tiny", "input": question, "temperature": 0, **fields})


def test_a_text(fleet):
    answer = ask(fleet, "E", instructions="Be brief.", metadata={"a": "b"})
    assert (answer.status, answer.output_text, answer.object) == ("completed", SCRIPTS["E"], "response")
    assert (answer.instructions, answer.metadata, answer.error) == ("Be brief.", {"a": "b"}, None)
    usage = answer.usage
    assert usage.input_tokens > 0 and usage.output_tokens > 1
    assert usage.total_tokens == usage.input_tokens + usage.output_tokens
    chat = fleet.client().chat.completions.create(
        model="tiny", temperature=0, messages=[{"role": "system", "content": "Be brief."}, {"role": "user", "content": "E"}])
    assert (chat.usage.prompt_tokens, chat.choices[0].message.content) == (usage.input_tokens, SCRIPTS["E"])


def test_a_cut_text_is_incomplete(fleet):
    answer = ask(fleet, "E", max_output_tokens=1)
    assert (answer.status, answer.incomplete_details.reason) == ("incomplete", "max_output_tokens")
    assert answer.usage.output_tokens == 1 and SCRIPTS["E"].startswith(answer.output_text)


def kinds(answer):
    return [item.type for item in answer.output]


def test_thoughts_and_calls(fleet):
    answer = ask(fleet, "A", tools=TOOLS)
    assert kinds(answer) == ["reasoning", "message", "function_call", "function_call"]
    thought, text, first, second = answer.output
    assert thought.content[0].text == "The weather, then."
    assert text.content[0].text == answer.output_text == "Let me look."
    assert (first.name, json.loads(first.arguments)) == ("get_weather", WEATHER)
    assert (second.name, second.arguments) == ("get_time", "{}")
    assert len({item.id for item in answer.output}) == 4 and first.call_id != second.call_id
    assert answer.usage.output_tokens_details.reasoning_tokens > 0


def test_the_stream_builds_the_same(fleet):
    """The client's own accumulator, which is strict about order and ids."""
    whole = ask(fleet, "A", tools=TOOLS)
    with fleet.client().responses.stream(model="tiny", input="A", temperature=0, tools=TOOLS) as stream:
        events = list(stream)
        final = stream.get_final_response()
    assert [event.sequence_number for event in events] == list(range(len(events)))
    assert [event.type for event in events][:2] == ["response.created", "response.in_progress"]
    assert events[-1].type == "response.completed"
    assert kinds(final) == kinds(whole) and final.output_text == whole.output_text
    assert final.usage.output_tokens == whole.usage.output_tokens

    def pieces(kind, index):
        return "".join(event.delta for event in events if event.type == kind and event.output_index == index)

    assert pieces("response.reasoning_text.delta", 0) == whole.output[0].content[0].text
    assert pieces("response.output_text.delta", 1) == whole.output_text
    assert pieces("response.function_call_arguments.delta", 2) == whole.output[2].arguments
    ends = {(event.type, event.output_index): event for event in events if event.type.endswith(".done")}
    assert ends["response.reasoning_text.done", 0].text == whole.output[0].content[0].text
    assert ends["response.function_call_arguments.done", 2].arguments == whole.output[2].arguments
    added = {event.output_index: event.item.id for event in events if event.type == "response.output_item.added"}
    done = {event.output_index: event.item.id for event in events if event.type == "response.output_item.done"}
    assert added == done == {index: item.id for index, item in enumerate(final.output)}


def texts_scores(answer):
    return [score.to_dict() for item in answer.output if item.type == "message" for score in item.content[0].logprobs]


def test_log_probabilities_are_those_of_the_text(fleet):
    """Not those of thoughts and calls around it; where one token has some of either, it counts."""
    fields = {"tools": TOOLS, "include": ["message.output_text.logprobs"], "top_logprobs": 3}
    whole = ask(fleet, "A", **fields)
    scores = texts_scores(whole)
    assert whole.output_text == "Let me look." and whole.output_text in "".join(score["token"] for score in scores)
    assert len(scores) < 6
    assert whole.top_logprobs == 3 and all(len(score["top_logprobs"]) == 3 for score in scores)
    with fleet.client().responses.stream(model="tiny", input="A", temperature=0, **fields) as stream:
        events = list(stream)
        final = stream.get_final_response()
    assert texts_scores(final) == scores and kinds(final) == kinds(whole)
    deltas = [score.to_dict() for event in events if event.type == "response.output_text.delta" for score in event.logprobs]
    done = [score.to_dict() for event in events if event.type == "response.output_text.done" for score in event.logprobs]
    assert deltas == done == scores
    assert texts_scores(ask(fleet, "A", tools=TOOLS)) == []


@pytest.mark.parametrize("include", [[], ["reasoning.encrypted_content"]])
def test_the_items_go_back_as_they_came(fleet, include):
    answer = ask(fleet, "A", tools=TOOLS, store=False, include=include)
    items = [item.model_dump(exclude_none=True) for item in answer.output]
    if include:
        del items[0]["content"]  # clients that keep only what they take for a secret
        assert items[0]["encrypted_content"]
    results = [{"type": "function_call_output", "call_id": item["call_id"], "output": "E-result"} for item in items[2:]]
    raw = fleet.client().responses.with_raw_response.create(
        model="tiny", temperature=0, tools=TOOLS, input=[{"role": "user", "content": "A"}, *items, *results])
    assert raw.parse().output_text == SCRIPTS["E"]
    assert "x-shoal-ignored" not in raw.headers


def test_a_bound_answer_is_parsed(fleet):
    class Answer(pydantic.BaseModel):
        ok: bool

    answer = fleet.client().responses.parse(model="tiny", input="E", text_format=Answer, max_output_tokens=200, extra_body={"seed": 1})
    assert isinstance(answer.output_parsed, Answer)


def test_refusals_are_in_its_own_words(fleet):
    for fields, param in (({"previous_response_id": "resp_1"}, "previous_response_id"),
                          ({"text": {"format": {"type": "json_schema", "name": "s", "strict": True, "schema":
                                                {"type": "array", "uniqueItems": True}}}}, "text.format.schema"),
                          ({"max_output_tokens": 10**8}, "input")):
        with pytest.raises(openai.BadRequestError) as refused:
            ask(fleet, "E", **fields)
        assert refused.value.param.startswith(param), refused.value
        assert "response_format" not in refused.value.message
