"""Every format of tool calls against real processes: read in the three APIs, whole and streamed, chosen by the template,
written with control tokens, and forced on a model of random weights."""

import json
import subprocess
import sys

import anthropic
import jinja2
import jsonschema
import openai
import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.fleet import KEYS, Fleet
from tests.e2e.offline import shoal_run

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402
from tiny_model import TinyModel  # noqa: E402

TEMPLATES = {path.stem: path.read_text() for path in sorted((ROOT / "tests/unit/text/call_templates").glob("*.jinja"))}
SCHEMA = {
    "type": "object",
    "properties": {"zip": {"type": "string", "pattern": "^[0-9]{5}$"}, "days": {"type": "integer", "minimum": 1, "maximum": 9},
                   "note": {"type": "string", "maxLength": 6},
                   "at": {"type": "array", "items": {"enum": ["ebb", "flood"]}, "maxItems": 2}},
    "required": ["zip", "days", "note", "at"],
    "additionalProperties": False,
}
ARGUMENTS = {"zip": "29200", "days": 3, "note": '"é"\n', "at": ["ebb"]}
TOOLS = [{"type": "function", "function": {"name": "tide", "description": "d", "parameters": SCHEMA}}]
THOUGHTS = {
    "qwen-xml": "<think>Hm.</think>",
    "gemma4": "<|channel>thought\nHm.<channel|>",
    "muse": " to=self<|message|>Hm.<|eom|><|start|>assistant",
    "harmony": "<|channel|>analysis<|message|>Hm.<|end|><|start|>assistant",
}
CONTROL = 3


def written(form):
    """The call, as the format's template writes it."""
    call = {"id": "functions.tide:0", "function": {"name": "tide", "arguments": ARGUMENTS}}
    text = jinja2.Template(TEMPLATES[form]).render(tools=[], messages=[{"content": ""}, {"tool_calls": [call]}])
    return text.removeprefix("[]")


def serve(folder, model):
    model.write(folder / "model.gguf")
    return Fleet(folder, folder / "model.gguf", engines=1)


def chat(fleet, **fields):
    return fleet.client().chat.completions.create(model="tiny", messages=[{"role": "user", "content": "A"}], **fields)


def run_chat(folder, model, **fields):
    model.write(folder / "model.gguf")
    body = {"model": "model", "messages": [{"role": "user", "content": "A"}], "temperature": 0, "max_tokens": 99, **fields}
    done = shoal_run(folder / "model.gguf", lines=[{"custom_id": "1", "method": "POST", "url": "/v1/chat/completions", "body": body}])
    assert done.returncode == 0, done
    return json.loads(done.stdout)["response"]["body"]["choices"][0]


@pytest.fixture(scope="module", params=THOUGHTS)
def scripted(request, tmp_path_factory):
    """A model that thinks, then calls. Nothing but its template says in which format."""
    form = request.param
    template = "{# " + THOUGHTS[form] + " #}" + TEMPLATES[form]
    fleet = serve(tmp_path_factory.mktemp("calls"), ScriptModel({"A": THOUGHTS[form] + written(form)}, template))
    yield fleet
    fleet.stop()


def test_chat_completions(scripted):
    choice = chat(scripted, tools=TOOLS, temperature=0).choices[0]
    call, = choice.message.tool_calls
    assert (choice.finish_reason, choice.message.content, choice.message.reasoning_content) == ("tool_calls", None, "Hm.")
    assert (call.function.name, json.loads(call.function.arguments)) == ("tide", ARGUMENTS)
    deltas = [chunk.choices[0].delta for chunk in chat(scripted, tools=TOOLS, temperature=0, stream=True)]
    pieces = [part.function.arguments for delta in deltas for part in delta.tool_calls or []]
    assert "".join(pieces) == call.function.arguments and len(pieces) > 4
    assert not any(delta.content for delta in deltas)


def test_responses(scripted):
    asked = {"model": "tiny", "input": "A", "temperature": 0, "tools": [{"type": "function", **TOOLS[0]["function"]}]}
    with scripted.client().responses.stream(**asked) as stream:
        streamed = stream.get_final_response()
    for response in (scripted.client().responses.create(**asked), streamed):
        thought, call = response.output
        assert (thought.content[0].text, call.name, json.loads(call.arguments)) == ("Hm.", "tide", ARGUMENTS)


def test_messages(scripted):
    client = anthropic.Anthropic(base_url=scripted.url, api_key=KEYS["default"], max_retries=0, timeout=90)
    asked = {"model": "tiny", "messages": [{"role": "user", "content": "A"}], "max_tokens": 1100,
             "tools": [{"name": "tide", "description": "d", "input_schema": SCHEMA}],
             "thinking": {"type": "enabled", "budget_tokens": 1024}, "extra_body": {"temperature": 0}}
    with client.messages.stream(**asked) as stream:
        streamed = stream.get_final_message()
    for message in (client.messages.create(**asked), streamed):
        thought, call = message.content
        assert (message.stop_reason, thought.thinking, call.name, call.input) == ("tool_use", "Hm.", "tide", ARGUMENTS)


def test_the_tool_runner_of_anthropics_sdk_continues_without_threads(tmp_path):
    @anthropic.beta_tool
    def tide(zip: str, days: int, note: str, at: list[str]) -> str:
        """Tells the tide."""
        return "B" if {"zip": zip, "days": days, "note": note, "at": at} == ARGUMENTS else "C"

    template = "{# <tool_call> #}{{ tools | tojson }}{{ messages | tojson }}{{ messages[-1].content }}"
    call = f"<tool_call>{json.dumps({'name': 'tide', 'arguments': ARGUMENTS})}</tool_call>"
    fleet = serve(tmp_path, ScriptModel({"A": call, "B": "It ebbs."}, template))
    try:
        client = anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, timeout=90)
        for stream in (False, True):
            runner = client.beta.messages.tool_runner(model="tiny", messages=[{"role": "user", "content": "A"}], max_tokens=200,
                                                      tools=[tide], stream=stream, max_iterations=3, extra_body={"temperature": 0})
            assert runner.until_done().content[0].text == "It ebbs."
    finally:
        fleet.stop()


@pytest.fixture(scope="module")
def random_weights(tmp_path_factory):
    """Its vocabulary has some formats' marks as control tokens, as the real ones do."""
    marks = ["<|channel|>", "<|constrain|>", "<|message|>", "<|start|>", "<|end|>", "<|call|>", "<|return|>",
             "<|tool_call>", "<tool_call|>", '<|"|>', "<|tool_call|>", "<arg_key>", "</arg_value>", "｜DSML｜",
             "<|tool_calls_section_begin|>", "<|tool_call_begin|>", "<|tool_call_argument_begin|>", "<|tool_call_end|>"]
    model = TinyModel(1)
    model.tokens[-len(marks):], model.kinds[-len(marks):] = marks, [CONTROL] * len(marks)
    del model.merges[-len(marks):]
    fleet = serve(tmp_path_factory.mktemp("forced"), model)
    fleet.ids = {piece: number for number, piece in enumerate(model.tokens)}
    yield fleet
    fleet.stop()


@pytest.mark.parametrize("form", TEMPLATES)
def test_a_forced_call_fits_its_schema(random_weights, form):
    for seed in range(2):
        choice = chat(random_weights, tools=TOOLS, tool_choice="required", parallel_tool_calls=False, seed=seed,
                      max_tokens=900, extra_body={"tool_call_format": form}).choices[0]
        call, = choice.message.tool_calls
        assert (choice.finish_reason, choice.message.content, call.function.name) == ("tool_calls", None, "tide")
        jsonschema.validate(json.loads(call.function.arguments), SCHEMA)


@pytest.mark.parametrize("form", ["muse", "inkling"])
def test_a_forced_call_follows_the_header_of_its_message(random_weights, form):
    message = chat(random_weights, tools=TOOLS, tool_choice="required", parallel_tool_calls=False, seed=1, max_tokens=900, logprobs=True,
                   logit_bias={random_weights.ids["t"]: 100}, extra_body={"tool_call_format": form, "reasoning_format": form}).choices[0]
    assert "".join(one.token for one in message.logprobs.content).removeprefix(" to=").startswith("tide<|")
    assert message.message.content is None
    jsonschema.validate(json.loads(message.message.tool_calls[0].function.arguments), SCHEMA)


def test_an_unknown_format_is_never_silent(tmp_path, tiny_model):
    def ask(**fields):
        return openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key).chat.completions.with_raw_response.create(
            model="odd", messages=[{"role": "user", "content": "A"}], tools=TOOLS, temperature=0, **fields)

    path = tmp_path / "odd.gguf"
    ScriptModel({"A": "[tide()]"}, "{{ tools }}{{ messages }}{{ messages[-1].content }}").write(path)
    assert "--tool-calls" in subprocess.run([BIN / "shoal", "show", path], capture_output=True, text=True, check=True).stdout
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--replicas", 1).up()
    try:
        assert "--tool-calls" in cluster.shoal("model add", path, "--name", "odd").stderr
        cluster.shoal("model set", "odd", "--hedge", "on")  # a change keeps it refusing
        with pytest.raises(openai.BadRequestError, match="--tool-calls"):
            ask()
        assert ask(tool_choice="none").status_code == ask(extra_body={"tool_call_format": "none"}).status_code == 200
        wait_for("the warning", lambda: "tool calls of odd" in cluster.shoal("status", check=False).stdout)
        cluster.shoal("model set", "odd", "--tool-calls", "none")
        wait_for("no warning", lambda: "tool calls of odd" not in cluster.shoal("status", check=False).stdout)
        answer = ask()
        assert "not parsed" in answer.headers["x-shoal-warning"] and answer.parse().choices[0].message.content == "[tide()]"
    finally:
        cluster.down()


@pytest.mark.parametrize("thinks", [False, True])
@pytest.mark.parametrize("calls", [False, True])
def test_harmony_may_think_before_a_call_or_a_document(random_weights, thinks, calls):
    """The bias picks the first channel by its initial, and ends a thought at once."""
    bias = dict.fromkeys((random_weights.ids[piece] for piece in (["a"] if thinks else ["f", "c"])), 50)
    document = {"type": "json_schema", "json_schema": {"name": "x", "schema": SCHEMA, "strict": True}}
    fields = {"tools": TOOLS, "tool_choice": "required"} if calls else {"response_format": document}
    answer = chat(random_weights, seed=1, max_tokens=900, logit_bias=bias | {random_weights.ids["<|end|>"]: 100},
                  extra_body={"tool_call_format": "harmony", "reasoning_format": "harmony"}, **fields)
    message = answer.choices[0].message
    jsonschema.validate(json.loads(message.tool_calls[0].function.arguments if calls else message.content), SCHEMA)
    assert (answer.usage.completion_tokens_details.reasoning_tokens > 0) == thinks


def test_reasoning_with_a_schema_and_a_budget(tmp_path):
    thoughts = "Is </b> low water before noon, or much later?"
    template = "{# </think> #}{{ messages[-1].content }}"
    fleet = serve(tmp_path, ScriptModel({"A": f'<think>{thoughts}</think>\n\n"ebb"'}, template))
    schema = {"enum": ["flood", "ebb"]}
    asked = {"temperature": 0, "response_format": {"type": "json_schema", "json_schema": {"name": "x", "schema": schema}}}
    try:
        assert "reasoning_content" not in chat(fleet, **asked).choices[0].message.model_extra
        message = chat(fleet, reasoning_effort="low", **asked).choices[0].message
        assert (message.reasoning_content, message.content) == (thoughts, '"ebb"')
        thought, answer = anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0).messages.create(
            model="tiny", messages=[{"role": "user", "content": "A"}], max_tokens=99, thinking={"type": "enabled", "budget_tokens": 3},
            output_config={"format": {"type": "json_schema", "schema": schema}}, extra_body={"temperature": 0}).content
        assert thoughts[:-1].startswith(thought.thinking) and json.loads(answer.text) in schema["enum"]
    finally:
        fleet.stop()


def test_a_blank_line_may_follow_thoughts_that_the_prompt_opened(tmp_path):
    """The model would leave its script if the grammar forbade one token of it."""
    model = ScriptModel({">": 'Hm.</think>\n\n"low water"'}, "{# </think> #}{{ messages[-1].content }}<think>")
    message = run_chat(tmp_path, model, guided_json={"type": "string"})["message"]
    assert (message["reasoning_content"], message["content"]) == ("Hm.", '"low water"')


def test_shoal_run_keeps_a_thinking_budget(tmp_path):
    thoughts = "Is low water before noon, or much later?"
    model = ScriptModel({"A": f"<think>{thoughts}", ">": "It ebbs."}, "{# </think> #}{{ messages[-1].content }}")
    choice = run_chat(tmp_path, model, thinking_token_budget=3, return_token_ids=True)
    assert thoughts[:-1].startswith(choice["message"]["reasoning_content"]) and choice["message"]["content"] == "It ebbs."
    assert model.tokens.index(">") in choice["token_ids"]
    assert run_chat(tmp_path, model, thinking_token_budget=0, max_tokens=5)["finish_reason"] == "length"


def test_a_forced_call_invents_no_arguments(random_weights):
    tools = [{"type": "function", "function": {"name": "clock.now", "parameters": {"type": "object", "properties": {}}}}]
    call, = chat(random_weights, tools=tools, tool_choice="required", parallel_tool_calls=False, max_tokens=200, seed=1,
                 logit_bias={random_weights.ids['"']: 50}).choices[0].message.tool_calls
    assert (call.function.name, call.function.arguments) == ("clock.now", "{}")


def test_special_tokens_on_request(random_weights):
    usual, asked = (random_weights.client().completions.create(
        model="tiny", prompt="A", max_tokens=1, logit_bias={random_weights.ids["<arg_key>"]: 100},
        extra_body={"skip_special_tokens": on, "add_special_tokens": on, "return_token_ids": True}).choices[0] for on in (True, False))
    assert (usual.text, asked.text, asked.prompt_token_ids) == ("", "<arg_key>", [random_weights.ids["A"]])
