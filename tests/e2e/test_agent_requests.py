"""What agents and editors send beyond a plain chat: no tool is dropped, no text is lost, and no hint is refused."""

import json
import sys

import anthropic
import openai
import pytest

from tests.e2e.chat_samples import send
from tests.e2e.cluster import ROOT
from tests.e2e.fleet import KEYS, Fleet

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402
from tiny_model import TinyModel  # noqa: E402

CHAT, RESPONSES, MESSAGES = "/v1/chat/completions", "/v1/responses", "/v1/messages"
SCHEMA = {"type": "object", "properties": {"port": {"enum": ["Hull"]}}, "required": ["port"], "additionalProperties": False}
TIDE = {"type": "function", "name": "tide", "description": "Tides", "parameters": SCHEMA}
COAST = {"type": "namespace", "name": "mcp__coast", "description": "The coast", "tools": [TIDE, {"type": "custom", "name": "log"}]}
UNIFIED = "--- a/f\n+++ b/f\n@@ -1,2 +1,2 @@\n a\n-b\n+B\n\\ No newline at end of file\n"


def call(name, arguments):
    return f"<tool_call>\n{json.dumps({'name': name, 'arguments': arguments})}\n</tool_call>"


SCRIPTS = {
    "A": call("mcp__coast__tide", {"port": "Hull"}),
    "B": call("log", {"input": "ebb"}),
    "C": call("tool_search", {"query": "tides"}),
    "D": call("apply_patch", {"type": "update_file", "path": "f", "diff": UNIFIED}),
    "E": call("apply_patch", {"type": "create_file", "path": "f", "diff": "--- /dev/null\n+++ b/f\n@@ -0,0 +1 @@\n+a\n"}),
    "F": "<think>\nI need it.\n" + call("tide", {"port": "Hull"}),
    "G": "<think>QQQQQQQQQQ</think>Soon enough.",
    "H": '<tool_call>\n{"name": "tide", "arguments": {"port": "Hull\nold"}}\n</tool_call>',
}
# It takes one system message, at the start. What the last message ends with decides.
TEMPLATE = (
    "{#- <tool_call> </think> #}{% for t in tools or [] %}{{ t.function.name }}: {{ t.function.description }}\n{% endfor %}"
    "{% if enable_thinking is false %}(no thinking){% endif %}"
    "{% for m in messages %}{% if m.role == 'system' and not loop.first %}{{ raise_exception('too late') }}{% endif %}"
    "{{ m.role }}: {{ m.reasoning_content }}{{ m.content }}{% for c in m.tool_calls or [] %}{{ c.function.name }}"
    "{{ c.function.arguments | tojson }}{% endfor %};{% endfor %}|{{ messages[-1].content[-1:] }}"
)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("requests")
    scripts = {last: text + " " * number * (last != "G") for number, (last, text) in enumerate(SCRIPTS.items())}  # no two end alike
    ScriptModel(scripts, TEMPLATE, context=32768).write(folder / "script.gguf")
    fleet = Fleet(folder, folder / "script.gguf", engines=1, engine_options=("--pool-tokens", 32768))
    yield fleet
    fleet.stop()


def post(fleet, path, status=200, **body):
    """The answer, and what its header says was ignored."""
    got, headers, answer = send(fleet, "POST", path, {"model": "tiny", **body})
    assert got == status, answer
    return json.loads(answer), {name.lower(): value for name, value in dict(headers).items()}.get("x-shoal-ignored")


def prompt_of(fleet, **body):
    return post(fleet, "/detokenize", tokens=post(fleet, "/tokenize", **body)[0]["tokens"])[0]["prompt"]


def outputs(fleet, text, **fields):
    """The output, whole and streamed, under the SDK's strict validation."""
    client = openai.OpenAI(base_url=fleet.url + "/v1", api_key=KEYS["default"], max_retries=0, _strict_response_validation=True)
    asked = {"model": "tiny", "input": text, "temperature": 0, **fields}
    events = client.responses.create(**asked, stream=True)
    streamed = [event.item for event in events if event.type == "response.output_item.done"]
    return [[item.to_dict() for item in items] for items in (client.responses.create(**asked).output, streamed)]


def test_a_namespaces_calls_have_two_names(fleet):
    for (item,) in outputs(fleet, "A", tools=[COAST]):
        assert (item["type"], item["namespace"], item["name"]) == ("function_call", "mcp__coast", "tide")
    brought = [{"type": "additional_tools", "role": "developer", "tools": [COAST]}, {"role": "user", "content": "B"}]
    for (item,) in outputs(fleet, brought):  # the model leaves the namespace out
        assert (item["type"], item["namespace"], item["name"], item["input"]) == ("custom_tool_call", "mcp__coast", "log", "ebb")


def test_a_search_for_tools_runs_at_the_client(fleet):
    for (item,) in outputs(fleet, "C", tools=[{"type": "tool_search", "execution": "client"}]):
        assert (item["type"], item["execution"], item["arguments"]) == ("tool_search_call", "client", {"query": "tides"})


def test_a_unified_diff_becomes_what_clients_apply(fleet):
    for text, diff in (("D", "@@\n a\n-b\n+B\n"), ("E", "+a\n")):
        for (item,) in outputs(fleet, text, tools=[{"type": "apply_patch"}]):
            assert item["operation"]["diff"] == diff


def test_a_call_that_ends_open_thoughts_is_a_call(fleet):
    for thought, item in outputs(fleet, "F", tools=[TIDE]):
        assert (thought["content"][0]["text"], item["name"]) == ("I need it.", "tide")
    choice, = post(fleet, CHAT, messages=[{"role": "user", "content": "F"}], temperature=0,
                   tools=[{"type": "function", "function": {"name": "tide"}}])[0]["choices"]
    assert (choice["finish_reason"], choice["message"]["reasoning_content"]) == ("tool_calls", "I need it.")


def test_a_raw_line_break_spoils_no_input(fleet):
    answer, _ = post(fleet, MESSAGES, messages=[{"role": "user", "content": "H"}], max_tokens=99, temperature=0,
                     tools=[{"name": "tide", "input_schema": SCHEMA}])
    assert answer["content"][0]["input"] == {"port": "Hull\nold"}


def test_log_probabilities_are_the_contents(fleet):
    asked = {"model": "tiny", "messages": [{"role": "user", "content": "G"}], "logprobs": True, "temperature": 0}
    create = fleet.client().chat.completions.create
    chunks = [chunk.choices[0] for chunk in create(**asked, stream=True)]
    assert not any(choice.logprobs for choice in chunks if getattr(choice.delta, "reasoning_content", None))
    streamed = [entry for choice in chunks if choice.logprobs for entry in choice.logprobs.content]
    assert streamed == create(**asked).choices[0].logprobs.content
    text = b"".join(bytes(entry.bytes) for entry in streamed)
    assert text.endswith(b"Soon enough.") and b"QQ" not in text and b"<th" not in text


def test_a_thousand_tools(fleet):
    tools = [{"type": "function", "name": f"t{number}", "parameters": SCHEMA, "strict": True} for number in range(1000)]
    one = post(fleet, RESPONSES + "/input_tokens", input="G", tools=tools[:1])[0]
    assert one["object"] == "response.input_tokens"
    assert post(fleet, RESPONSES + "/input_tokens", input="G", tools=tools)[0]["input_tokens"] > one["input_tokens"] + 2000
    theirs = [{"name": tool["name"], "input_schema": {"type": "object"}} for tool in tools]
    answer, ignored = post(fleet, MESSAGES, messages=[{"role": "user", "content": "G"}], tools=theirs, max_tokens=40,
                           tool_choice={"type": "any", "disable_parallel_tool_use": True}, seed=1)
    assert (answer["content"][0]["type"], ignored) == ("tool_use", "tools.parameters")  # too many schemas for a grammar
    assert post(fleet, RESPONSES, 400, input="G", tools=tools)[0]["error"]["param"] == "tools"  # strict ones must all be bound


def test_a_stream_with_many_tools_and_stops_is_resumed(fleet):
    brought = {"type": "additional_tools", "role": "developer",
               "tools": [COAST] + [{"type": "function", "name": f"t{number}"} for number in range(130)]}
    asked = {"model": "tiny", "input": [brought, {"role": "user", "content": "A"}], "temperature": 0, "stream": True,
             "stop": [f"<{number}>" for number in range(128)]}
    _, headers, events = send(fleet, "POST", RESPONSES, asked)
    status, _, again = send(fleet, "GET", "/v1/streams/" + dict(headers)["x-shoal-stream"])
    assert status == 200 and again.count(b'"namespace":"mcp__coast"') == events.count(b'"namespace":"mcp__coast"') > 0


def test_no_tokens_only_warm_the_cache(fleet):
    client = anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, _strict_response_validation=True)
    asked = {"model": "tiny", "messages": [{"role": "user", "content": "warm " * 60 + "G"}]}
    warmed = client.messages.create(**asked, max_tokens=0)
    with client.messages.stream(**asked, max_tokens=0) as stream:
        streamed = stream.get_final_message()
    for message in (warmed, streamed):
        assert (message.content, message.stop_reason, message.usage.output_tokens) == ([], "max_tokens", 0)
    assert streamed.usage.cache_read_input_tokens > warmed.usage.cache_read_input_tokens


def test_every_text_reaches_the_model(fleet):
    messages = [{"role": "system", "content": "one"}, {"role": "developer", "content": "two"}, {"role": "user", "content": "q"},
                {"role": "assistant", "content": [{"type": "refusal", "refusal": "No."}], "reasoning": "Hm."},
                {"role": "user", "content": "Why?"}, {"role": "assistant", "content": None, "refusal": "Just no."},
                {"role": "system", "content": "three"}]
    assert prompt_of(fleet, messages=messages, reasoning_effort="none") == (
        "(no thinking)system: one\n\ntwo;user: q;assistant: Hm.No.;user: Why?;assistant: Just no.;user: three;|e")


def test_hints_are_passed_over(fleet):
    assert post(fleet, RESPONSES, input="G", truncation="auto", text={"verbosity": "low"}, service_tier="fast")[1] == "verbosity"


def test_what_needs_the_vendor_is_refused_by_name(fleet):
    for fields, name in (({"input": [{"type": "item_reference", "id": "msg_1"}]}, "item_reference"),
                         ({"input": [{"type": "compaction", "encrypted_content": "x"}]}, "compaction"),
                         ({"input": "G", "tools": [{"type": "programmatic_tool_calling"}]}, "programmatic_tool_calling")):
        error = post(fleet, RESPONSES, 400, **fields)[0]["error"]
        assert error["code"] == "unsupported_parameter" and name in error["message"]
    assert post(fleet, "/v1/completions", 400, prompt="a", suffix="b")[0]["error"]["param"] == "suffix"


@pytest.fixture(scope="module")
def coder(tmp_path_factory):
    """Its vocabulary has marks for filling in the middle."""
    marks = ["<|fim_prefix|>", "<|fim_suffix|>", "<|fim_middle|>", "<|file_sep|>"]
    model, folder = TinyModel(1), tmp_path_factory.mktemp("coder")
    model.tokens[-len(marks):], model.kinds[-len(marks):] = marks, [3] * len(marks)
    del model.merges[-len(marks):]
    model.write(folder / "model.gguf")
    fleet = Fleet(folder, folder / "model.gguf", engines=1)
    fleet.ids = {piece: number for number, piece in enumerate(model.tokens)}
    yield fleet
    fleet.stop()


def test_a_suffix_asks_for_the_middle(coder):
    assert prompt_of(coder, prompt="def f(", suffix="):").endswith("<|fim_prefix|>def f(<|fim_suffix|>):<|fim_middle|>")
    assert post(coder, "/tokenize", prompt="<|fim_middle|>", suffix="<|fim_middle|>")[0]["tokens"].count(coder.ids["<|fim_middle|>"]) == 1
    choice, = post(coder, "/v1/completions", prompt="a", suffix="b", logit_bias={coder.ids["<|file_sep|>"]: 100})[0]["choices"]
    assert (choice["text"], choice["finish_reason"]) == ("", "stop")


def test_a_schema_inside_json_object_binds(coder):
    answer, _ = post(coder, CHAT, messages=[{"role": "user", "content": "a"}], max_tokens=60,
                     response_format={"type": "json_object", "json_schema": {"name": "w", "schema": SCHEMA}})
    assert json.loads(answer["choices"][0]["message"]["content"]) == {"port": "Hull"}
