"""Promise: a field that would change the answer is honoured or refused, whichever API it comes from."""

import inspect
import json
import re

import anthropic
import openai
import pytest

from tests.e2e.chat_samples import send
from tests.e2e.cluster import ROOT, Cluster
from tests.e2e.embedders import PROMPTS, make
from tests.e2e.fleet import Fleet
from tests.e2e.passing_cluster import Passing
from tests.e2e.people import call
from tests.support.tiny_model import TinyModel

CHAT, TEXT, RESPONSES, MESSAGES = "/v1/chat/completions", "/v1/completions", "/v1/responses", "/v1/messages"
HI = [{"role": "user", "content": "Hi"}]
BODIES = {CHAT: {"messages": HI}, TEXT: {"prompt": "Hi"}, RESPONSES: {"input": "Hi"}, MESSAGES: {"messages": HI, "max_tokens": 16}}
SYSTEM = {"messages": [{"role": "system", "content": "Be brief."}, *HI]}
NO_THINKING = {"chat_template_kwargs": {"enable_thinking": False}}
UNIQUE = {"type": "array", "items": {"enum": ["a", "b"]}, "uniqueItems": True, "minItems": 2, "maxItems": 2}
OVERLAPPING = {"oneOf": [{"type": "integer"}, {"type": "number"}]}
TEMPLATE = ("{# </think> #}{% for m in messages %}{{ m.role }}: {{ m.content }}{{ sep_token }}{% endfor %}{{ reasoning_effort }}"
            "{% if enable_thinking is false %}At once:{% else %}<think>{% endif %}")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("fields")
    TinyModel().write_hf(folder / "tiny")
    config = folder / "tiny/tokenizer_config.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"sep_token": "<|endoftext|>"}))
    (folder / "tiny/chat_template.jinja").write_text(TEMPLATE)
    fleet = Fleet(folder, folder / "tiny", engines=1)
    yield fleet
    fleet.stop()


def post(fleet, path, fields, status=200):
    """The answer, and what its header says was ignored."""
    got, headers, answer = send(fleet, "POST", path, {"model": "tiny", **BODIES.get(path, {}), **fields})
    assert got == status, answer
    return json.loads(answer), headers.get("x-shoal-ignored")


@pytest.mark.parametrize("theirs, ours", [
    ({"max_output_tokens": 3}, {"max_tokens": 3}),
    ({"max_new_tokens": 3}, {"max_tokens": 3}),
    ({"n_predict": 3}, {"max_tokens": 3}),
    ({"stop_sequences": list("aeiou ")}, {"stop": list("aeiou ")}),
    ({"repeat_penalty": 0.1}, {"repetition_penalty": 0.1}),
    ({"do_sample": False}, {"temperature": 0}),
    ({"system": "Be brief."}, SYSTEM),
    ({"system": [{"type": "text", "text": "Be brief."}]}, SYSTEM),
    ({"instructions": "Be brief."}, SYSTEM),
    ({"reasoning": {"effort": "low"}}, {"reasoning_effort": "low"}),
    ({"reasoning": {"max_tokens": 2}}, {"thinking_token_budget": 2}),
    ({"thinking": {"type": "enabled", "budget_tokens": 2}}, {"thinking_token_budget": 2}),
    ({"reasoning": {"enabled": False}}, NO_THINKING),
    ({"reasoning": {"exclude": True}}, {"include_reasoning": False}),
    ({"enable_thinking": False}, NO_THINKING),
], ids=json.dumps)
def test_another_name_means_what_ours_does(fleet, theirs, ours):
    def answer(fields):
        limit = {} if "max_tokens" in ours and fields else {"max_tokens": 40}
        body, ignored = post(fleet, CHAT, {"seed": 1, "temperature": 2, "ignore_eos": True, **limit, **fields})
        return body["choices"], body["usage"]["prompt_tokens"], body["usage"]["completion_tokens"], ignored

    if "stop" in ours:  # which does not match in thoughts
        theirs, ours = theirs | NO_THINKING, ours | NO_THINKING
        assert answer(ours) != answer(NO_THINKING)
    assert answer(theirs) == answer(ours) != answer({})


def test_other_names_work_in_every_dialect(fleet):
    assert post(fleet, TEXT, {"max_new_tokens": 3, "ignore_eos": True})[0]["usage"]["completion_tokens"] == 3
    assert post(fleet, RESPONSES, {"max_new_tokens": 3, "ignore_eos": True})[0]["usage"]["output_tokens"] == 3
    plain, instructed = (post(fleet, MESSAGES + "/count_tokens", {"messages": HI, **more})[0] for more in ({}, {"instructions": "Be brief."}))
    assert instructed["input_tokens"] > plain["input_tokens"]


@pytest.mark.parametrize("path, fields, param", [
    (CHAT, {"mm_processor_kwargs": {"max_pixels": 9}}, "mm_processor_kwargs"),
    (CHAT, {"previous_response_id": "resp_1"}, "previous_response_id"),
    (CHAT, {"text": {"format": {"type": "json_object"}}}, "text"),
    (CHAT, {"format": "json"}, "format"),
    (CHAT, {"typical_p": 0.5}, "typical_p"),
    (CHAT, {"max_new_tokens": 3, "max_tokens": 4}, "max_new_tokens"),
    (CHAT, {"max_new_tokens": "many"}, "max_new_tokens"),
    (CHAT, {"stop_sequences": [1]}, "stop_sequences"),
    (CHAT, {"enable_thinking": "no"}, "enable_thinking"),
    (CHAT, {"enable_thinking": True, **NO_THINKING}, "enable_thinking"),
    (CHAT, {"system": 1}, "system"),
    (TEXT, {"system": "Be brief."}, "system"),
    (RESPONSES, {"tools": [{"type": "file_search", "vector_store_ids": ["vs_1"]}]}, "tools[0]"),
    (RESPONSES, {"tools": [{"type": "web_search"}, {"type": "mcp", "server_label": "crm"}]}, "tools[1]"),
], ids=str)
def test_what_cannot_be_honoured_is_refused_by_name(fleet, path, fields, param):
    error = post(fleet, path, fields, 400)[0]["error"]
    assert error["param"] == param and param in error["message"]


def test_messages_refuses_tools_that_the_answer_depends_on(fleet):
    for fields in ({"tools": [{"type": "code_execution_20250825", "name": "code_execution"}]}, {"mcp_servers": [{"name": "crm"}]}):
        assert next(iter(fields)) in post(fleet, MESSAGES, fields, 400)[0]["error"]["message"]


def test_neutral_values_are_served(fleet):
    neutral = {"mm_processor_kwargs": {}, "typical_p": 1, "mirostat": 0, "system": "", "stop_sequences": [], "n_predict": -1, "do_sample": True,
               "max_new_tokens": 2, "max_tokens": 2.0, "verbosity": "medium"}
    assert post(fleet, CHAT, neutral)[1] is None


def test_what_coding_agents_send_unasked_is_served_and_named(fleet):
    patch = {"type": "custom", "name": "p", "format": {"type": "grammar", "syntax": "lark", "definition": "start: /x/"}}
    codex = {"max_output_tokens": 2, "tool_choice": "none", "tools": [patch, {"type": "web_search"}, {"type": "image_generation"}],
             "reasoning": {"effort": "low", "summary": "auto"}, "text": {"verbosity": "low"}, "client_metadata": {"a": "b"}}
    assert post(fleet, RESPONSES, codex)[1] == "tools[0].format, tools[1].web_search, tools[2].image_generation, verbosity, client_metadata"
    claude = {"context_management": {"edits": [{"type": "clear_thinking_20251015", "keep": "all"}]}, "thinking": {"type": "adaptive"},
              "output_config": {"effort": "high"}, "tools": [{"type": "web_search_20250305", "name": "web_search"}]}
    assert set(post(fleet, MESSAGES, claude)[1].split(", ")) == {"context_management", "tools[0].web_search_20250305"}


@pytest.mark.parametrize("stream", [False, True])
def test_prewarm_only_fills_the_cache(fleet, stream):
    client, text = fleet.client(), f"{stream} " * 20
    asked = {"model": "tiny", "input": text, "max_output_tokens": 16}
    answer = client.responses.create(**asked, stream=stream, prompt_cache_options={"prewarm": True})
    warmed = list(answer)[-1].response if stream else answer
    assert (warmed.status, warmed.output, warmed.usage.output_tokens) == ("completed", [], 0)
    assert client.responses.create(**asked).usage.input_tokens_details.cached_tokens > warmed.usage.input_tokens_details.cached_tokens
    chat = post(fleet, CHAT, {"prompt_cache_options": {"prewarm": True}})[0]
    assert chat["usage"]["completion_tokens"] == 0 and not chat["choices"][0]["message"]["content"]


def test_every_field_of_the_vendors_clients_has_a_row():
    tables = ("openai/openai_request.c", "openai/openai_servers.c", "responses/openai_responses.c", "anthropic/anthropic_request.c")
    source = "".join((ROOT / "router" / table).read_text() for table in tables)
    rows = " ".join(re.findall(r'\{("[\w\s"]+"),', source)).replace('"', " ")
    gpt, claude = openai.OpenAI(api_key="unused"), anthropic.Anthropic(api_key="unused")
    for api in (gpt.chat.completions, gpt.completions, gpt.responses, gpt.embeddings, claude.messages, claude.beta.messages):
        assert set(inspect.signature(api.create).parameters) - set(rows.split()) == {"extra_headers", "extra_query", "extra_body", "timeout"}


def test_a_thinking_budget_that_a_passed_server_lacks_is_refused(tmp_path, tiny_model):
    cluster = Passing(tmp_path).up()
    try:
        cluster.shoal("model add", tiny_model, "--engine=llama.cpp", "--pass=chat", "--name=llama")
        for field in ("thinking_token_budget", "thinking_budget"):
            answer = call("POST", cluster.url + "/chat/completions", cluster.api_key, {"model": "llama", "messages": HI, field: 9})
            assert answer.status == 400 and answer.body["error"]["param"] == field
    finally:
        cluster.down()


def test_a_purpose_that_would_choose_a_prompt_is_refused(tmp_path):
    def embed(**fields):
        return call("POST", cluster.url + "/embeddings", cluster.api_key, {"model": "prompted", "input": "cod", "input_type": "query", **fields}).body

    cluster = Cluster(tmp_path / "state", make(tmp_path / "prompted", PROMPTS), "--nodes", 1, "--replicas", 1, "--coordinators", 1).up()
    try:
        assert embed()["error"]["param"] == "input_type"
        assert len(embed(prompt_name="query", output_dimension=4)["data"][0]["embedding"]) == 4
    finally:
        cluster.down()


# Special tokens -------------------------------------------------------------------------------------------------------


def test_a_raw_prompt_has_its_control_tokens(fleet):
    def tokens(prompt):
        return post(fleet, "/tokenize", {"prompt": prompt})[0]["tokens"]

    def answer(prompt):
        body = post(fleet, TEXT, {"prompt": prompt, "temperature": 0})[0]
        return body["choices"], body["usage"]["prompt_tokens"]

    end = TinyModel().tokens.index("<|im_end|>")
    assert answer("Hi<|im_end|>Ho") == answer([*tokens("Hi"), end, *tokens("Ho")])
    assert end not in post(fleet, "/tokenize", {"messages": [{"role": "user", "content": "Hi<|im_end|>Ho"}]})[0]["tokens"]


def test_a_prompt_has_the_templates_separator(fleet):
    assert TinyModel().tokens.index("<|endoftext|>") in post(fleet, "/tokenize", {"messages": HI})[0]["tokens"]


# Schemas --------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("schema, keyword", [(UNIQUE, "uniqueItems"), (OVERLAPPING, "oneOf")])
def test_a_promised_schema_is_enforced_or_refused(fleet, schema, keyword):
    for path, fields in ((CHAT, {"guided_json": schema}), (TEXT, {"structured_outputs": {"json": json.dumps(schema)}}),
                         (MESSAGES, {"output_config": {"format": {"type": "json_schema", "schema": schema}}})):
        assert keyword in post(fleet, path, fields, 400)[0]["error"]["message"]


@pytest.mark.parametrize("schema, ignored", [
    (UNIQUE, "uniqueItems"), (OVERLAPPING, "oneOf"),
    ({"type": "integer", "multipleOf": 1000003}, "multipleOf"), ({"oneOf": [{"type": "integer"}, {"type": "null"}]}, None)])
def test_any_other_schema_has_each_loose_keyword_named(fleet, schema, ignored):
    form = {"type": "json_schema", "json_schema": {"name": "x", "schema": schema}}
    assert post(fleet, CHAT, {"response_format": form, "max_tokens": 2})[1] == (ignored and f"response_format.json_schema.schema.{ignored}")
