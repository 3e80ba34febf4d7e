"""Structured output through a real client: whatever a model of random weights would say, what ends is a document of the
schema, a match of the regex, one of the choices, a sentence of the grammar, or a call of a tool."""

import asyncio
import json
import re
from decimal import Decimal
from typing import Literal

import jsonschema
import openai
import pydantic
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import Fleet, stream_all

SCHEMA = {
    "type": "object",
    "properties": {
        "name": {"type": "string", "maxLength": 12},
        "age": {"type": "integer", "minimum": 0, "maximum": 120},
        "kind": {"enum": ["fish", "bird"]},
        "tags": {"type": "array", "items": {"type": "string", "maxLength": 6}, "maxItems": 3},
        "at": {"type": "string", "format": "date"},
    },
    "required": ["name", "age", "kind", "tags", "at"],
    "additionalProperties": False,
}
FORMAT = {"type": "json_schema", "json_schema": {"name": "animal", "schema": SCHEMA, "strict": True}}


def tool(name, strict=False):
    return {"type": "function", "function": {"name": name, "strict": strict, "parameters": {
        "type": "object", "properties": {"place": {"type": "string", "maxLength": 10}, "unit": {"enum": ["C", "F"]}},
        "required": ["place", "unit"], "additionalProperties": False}}}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory, tiny_model):
    fleet = Fleet(tmp_path_factory.mktemp("structured"), tiny_model, engines=2)
    yield fleet
    fleet.stop()


def chat(fleet, text="hi", **options):
    options.setdefault("max_tokens", 400)
    options.setdefault("seed", 1)
    return fleet.client().chat.completions.create(
        model=fleet.model_name, messages=[{"role": "user", "content": text}], **options)


def refused(fleet, **options):
    with pytest.raises(openai.BadRequestError) as caught:
        chat(fleet, **options)
    return caught.value


def valid(text, schema=None):
    value = json.loads(text)
    jsonschema.validate(value, schema or SCHEMA, format_checker=jsonschema.FormatChecker())
    return value


@pytest.mark.parametrize("seed", range(6))
def test_documents_validate(fleet, seed):
    choice = chat(fleet, response_format=FORMAT, seed=seed, temperature=0 if seed % 3 == 0 else 1.5).choices[0]
    assert choice.finish_reason == "stop"
    assert list(valid(choice.message.content)) == list(SCHEMA["properties"])  # in the schema's order


def test_a_class_of_the_client_is_parsed(fleet):
    class Animal(pydantic.BaseModel):
        name: Literal["a", "bc"]
        legs: Literal[2, 4]

    answer = fleet.client().beta.chat.completions.parse(
        model=fleet.model_name, messages=[{"role": "user", "content": "hi"}], max_tokens=300, seed=1,
        response_format=Animal)
    assert answer.choices[0].message.parsed.legs in (2, 4)


def test_white_space_is_settable(fleet):
    texts = {space: chat(fleet, response_format=FORMAT, seed=4, temperature=1.5,
                         extra_body={"json_whitespace": space}).choices[0].message.content
             for space in ("compact", "lines")}
    for text in texts.values():
        valid(text)
    outside = re.sub(r'"(?:[^"\\]|\\.)*"', "", texts["compact"])
    assert not re.search(r"\s", outside)


def test_other_forms(fleet):
    def content(seed, **body):
        return chat(fleet, seed=seed, temperature=1.5, extra_body=body).choices[0].message.content

    for seed in range(4):
        assert re.fullmatch(r"[a-c]{2,5}-\d{3}", content(seed, guided_regex=r"[a-c]{2,5}-\d{3}"))
        assert content(seed, guided_choice=["yes", "no", "maybe so"]) in ("yes", "no", "maybe so")
        assert re.fullmatch(r"(ab|c)!", content(seed, guided_grammar='root ::= ("ab" | "c") "!"'))
        valid(content(seed, guided_json=SCHEMA))
        valid(content(seed, structured_outputs={"json": SCHEMA}))
        assert content(seed, structured_outputs={"choice": ["x"]}) == "x"
    plain = fleet.complete("hi", max_tokens=60, seed=1, extra_body={"guided_regex": "[0-9]{7}"}).choices[0]
    assert re.fullmatch("[0-9]{7}", plain.text) and plain.finish_reason == "stop"


def test_long_patterns(fleet):
    """Their length is bounded by the source's 64 KiB, not by how many parts stand side by side."""
    words = [f"item-{i}" for i in range(4000)]
    body = {"guided_regex": "|".join(words)}
    assert chat(fleet, seed=1, temperature=1.5, extra_body=body).choices[0].message.content in words
    schema = {"type": "string", "pattern": f"^(?:{'|'.join(words)})$", "maxLength": 9}
    assert json.loads(chat(fleet, seed=2, temperature=1.5, extra_body={"guided_json": schema}
                           ).choices[0].message.content) in words


def test_what_generators_write(fleet):
    """Null for what is left out, 5.0 for 5, the schema in the place where other servers have it, members of others'."""
    inner = {"type": "object", "required": ["s"], "description": None, "additionalProperties": False,
             "properties": {"s": {"type": "string", "maxLength": 5.0, "enum": None}}}
    for form in ({"type": "json_object", "schema": inner}, {"type": "json_schema", "schema": inner},
                 {"type": "json_schema", "json_schema": {"name": "x", "schema": inner, "$defs": {}}}):
        raw = fleet.client().chat.completions.with_raw_response.create(
            model=fleet.model_name, messages=[{"role": "user", "content": "hi"}], max_tokens=100, seed=5,
            response_format=form)
        value = json.loads(raw.parse().choices[0].message.content)
        assert list(value) == ["s"] and len(value["s"]) <= 5
        assert raw.headers.get("x-shoal-ignored") == ("response_format.json_schema.$defs" if "json_schema" in form
                                                      else None)
    form = {"type": "json_schema", "json_schema": {"name": "x"}}
    assert chat(fleet, response_format=form, max_tokens=5).choices[0].message.content.startswith("{")
    nothing = {"type": "function", "function": {"name": "f", "parameters": {
        "type": "object", "required": None, "properties": {}, "additionalProperties": False}}}
    call = chat(fleet, tools=[nothing], tool_choice="required", parallel_tool_calls=False).choices[0].message.tool_calls[0]
    assert json.loads(call.function.arguments) == {}


def test_what_a_hint_cannot_bind_is_named(fleet):
    """A schema that is not strict binds as far as it can; the header says where it doesn't."""
    loose = {"type": "object", "required": ["n"], "additionalProperties": False, "properties": {
        "n": {"type": "number", "multipleOf": 0.25, "maximum": 1}, "odd name\n": {"contains": {}, "type": "array"}}}
    raw = fleet.client().chat.completions.with_raw_response.create(
        model=fleet.model_name, messages=[{"role": "user", "content": "hi"}], max_tokens=60, seed=1, extra_body={"num_ctx": 5},
        response_format={"type": "json_schema", "json_schema": {"name": "x", "schema": loose}})
    named = ", ".join(raw.headers.get_list("x-shoal-ignored")).split(", ")
    at = "response_format.json_schema.schema.properties"
    assert sorted(named) == ["num_ctx", f"{at}.n.multipleOf", f"{at}.odd%20name%20.contains"]
    with pytest.raises(openai.BadRequestError, match="enforced"):
        chat(fleet, response_format={"type": "json_schema", "json_schema": {"name": "x", "strict": True, "schema": loose}})


class Closed(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(extra="forbid")


class Cat(Closed):
    kind: Literal["cat"] = "cat"
    lives: Literal[7, 9]


class Dog(Closed):
    kind: Literal["dog"] = "dog"
    good: bool


class Order(Closed):
    pet: Cat | Dog = pydantic.Field(discriminator="kind")
    tags: set[Literal["a", "b"]] = pydantic.Field(max_length=2)
    price: Decimal = pydantic.Field(json_schema_extra={
        "anyOf": None, "type": "string", "pattern": "^(?!^[-+.]*$)[+-]?0*\\d*\\.?\\d*$", "maxLength": 8})
    link: str = pydantic.Field(max_length=9, json_schema_extra={"format": "uri", "x-order": 1, "nullable": False})


def test_annotations_do_not_bind(fleet):
    """What classes of Python say beyond what a grammar can: the answer still reads as one of them."""
    schema = Order.model_json_schema()
    schema["required"] = list(schema["properties"])
    form = {"type": "json_schema", "json_schema": {"name": "order", "schema": schema}}
    for seed in range(4):
        answer = chat(fleet, response_format=form, seed=seed, temperature=1.3).choices[0].message.content
        value = json.loads(answer)
        value["tags"] = sorted(set(value["tags"]))
        Order.model_validate(value)


def test_json_object_is_one(fleet):
    choice = chat(fleet, response_format={"type": "json_object"}, max_tokens=900, seed=3).choices[0]
    if choice.finish_reason == "stop":  # random weights may write a long one
        assert isinstance(json.loads(choice.message.content), dict)
    assert choice.message.content.startswith("{")


def test_max_tokens_and_stop_strings_still_end_it(fleet):
    cut = chat(fleet, response_format=FORMAT, max_tokens=5, seed=2).choices[0]
    assert cut.finish_reason == "length" and cut.message.content.startswith("{")
    stopped = chat(fleet, response_format=FORMAT, seed=2, stop=['"age"']).choices[0]
    assert stopped.finish_reason == "stop" and '"age"' not in stopped.message.content


@pytest.mark.parametrize("form", ["hermes", "mistral", "llama3"])
def test_tools_that_must_be_called(fleet, form):
    tools = [tool("weather"), tool("tide")]
    body = {"tool_call_format": form}
    for seed in range(3):
        choice = chat(fleet, tools=tools, tool_choice="required", seed=seed, temperature=1.2, extra_body=body,
                      parallel_tool_calls=False, max_tokens=300).choices[0]
        assert choice.finish_reason == "tool_calls" and len(choice.message.tool_calls) == 1
        call = choice.message.tool_calls[0].function
        assert call.name in ("weather", "tide")
        valid(call.arguments, tool("x")["function"]["parameters"])
    named = chat(fleet, tools=tools, tool_choice={"type": "function", "function": {"name": "tide"}}, seed=1,
                 temperature=1.2, extra_body=body).choices[0]
    assert named.finish_reason == "stop" and [c.function.name for c in named.message.tool_calls] == ["tide"]
    pieces, name = "", ""
    for chunk in chat(fleet, tools=tools, tool_choice="required", parallel_tool_calls=False, seed=2, temperature=1.2,
                      extra_body=body, stream=True):
        for call in chunk.choices[0].delta.tool_calls or []:
            name += call.function.name or ""
            pieces += call.function.arguments or ""
    assert name in ("weather", "tide")
    valid(pieces, tool("x")["function"]["parameters"])


@pytest.mark.parametrize("form", ["hermes", "mistral", "llama3"])
def test_arguments_are_an_object(fleet, form):
    """Whatever `parameters` look like: absent and empty mean none, and without a type it is an object's properties."""
    properties = {"properties": {"unit": {"enum": ["C"]}}, "additionalProperties": False}
    for parameters in (None, {}, properties):
        function = {"name": "now"} | ({} if parameters is None else {"parameters": parameters})
        for seed in range(3):
            message = chat(fleet, tools=[{"type": "function", "function": function}], tool_choice="required", seed=seed,
                           temperature=1.5, parallel_tool_calls=False, extra_body={"tool_call_format": form}
                           ).choices[0].message
            assert not message.content and message.tool_calls[0].function.name == "now"
            assert json.loads(message.tool_calls[0].function.arguments) in ([{}, {"unit": "C"}] if parameters else [{}])


@pytest.mark.parametrize("form", ["hermes", "mistral", "llama3"])
def test_a_call_or_a_document(fleet, form):
    """Agents with an output type: the answer calls a tool, or is of that type, and nothing else."""
    kinds, schema = set(), {"type": "object", "properties": {"legs": {"enum": [2, 4]}}, "required": ["legs"],
                            "additionalProperties": False}
    output = {"type": "json_schema", "json_schema": {"name": "x", "schema": schema, "strict": True}}
    for seed in range(60):
        stream = chat(fleet, f"{seed} " * seed, tools=[tool("weather")], response_format=output, seed=seed,
                      temperature=2, parallel_tool_calls=False, extra_body={"tool_call_format": form}, stream=True)
        content, arguments, finish = "", "", None
        for chunk in stream:
            choice = chunk.choices[0]
            content += choice.delta.content or ""
            arguments += "".join(call.function.arguments or "" for call in choice.delta.tool_calls or [])
            finish = choice.finish_reason or finish
        assert (content == "") == (finish == "tool_calls")
        valid(content or arguments, schema if content else tool("x")["function"]["parameters"])
        kinds.add(finish)
        if len(kinds) == 2:
            break
    assert kinds == {"stop", "tool_calls"}


def test_what_cannot_be_is_a_400_that_names_it(fleet):
    def schema(inner):
        return {"type": "json_schema", "json_schema": {"name": "x", "schema": inner, "strict": True}}

    error = refused(fleet, response_format=schema({"type": "array", "uniqueItems": True}))
    assert "uniqueItems" in error.message and error.param == "response_format.json_schema.schema"
    strict = tool("f", strict=True)
    strict["function"]["parameters"]["properties"]["place"]["format"] = "uri"
    assert "#/properties/place" in refused(fleet, tools=[strict], tool_choice="required").message
    assert "guided_regex" in refused(fleet, extra_body={"guided_regex": r"(a)\1"}).message
    assert "65536" in refused(fleet, extra_body={"guided_choice": ["x" * 70000]}).message
    wrong = schema({"type": "text"})
    assert refused(fleet, tools=[tool("f")], response_format=wrong).param == "response_format.json_schema.schema"
    assert refused(fleet, tools=[strict], response_format=FORMAT).param == "tools"
    loose = tool("f")
    loose["function"]["parameters"]["type"] = "text"
    assert chat(fleet, tools=[loose], response_format=FORMAT, max_tokens=3).choices[0].finish_reason == "length"
    none = {"tool_call_format": "none"}
    assert refused(fleet, tools=[tool("f")], tool_choice="required", extra_body=none).param == "tool_choice"
    assert refused(fleet, response_format=FORMAT, extra_body={"ignore_eos": True}).param == "ignore_eos"
    never = schema({"type": "string", "enum": []})
    assert refused(fleet, response_format=never).param == "response_format.json_schema.schema"
    assert chat(fleet, max_tokens=3).choices[0].message is not None  # and it serves on


def test_many_at_once(fleet):
    async def one(client, seed):
        answer = await client.chat.completions.create(
            model=fleet.model_name, messages=[{"role": "user", "content": f"number {seed}"}], max_tokens=400, seed=seed,
            temperature=1.5, response_format=FORMAT)
        return answer.choices[0].message.content

    async def everything():
        client = openai.AsyncOpenAI(base_url=f"{fleet.url}/v1", api_key="sk-test-default", max_retries=0, timeout=120)
        texts = await asyncio.gather(*[one(client, seed) for seed in range(32)])
        again = await asyncio.gather(*[one(client, seed) for seed in range(32)])
        await client.close()
        return texts, again

    texts, again = asyncio.run(everything())
    assert texts == again
    assert len({valid(text)["name"] for text in texts}) > 8


@pytest.fixture
def slow_fleet(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, engines=2)
    yield fleet
    fleet.stop()


def test_an_engines_death_in_the_middle_of_a_document(slow_fleet):
    """The others go on with it where it was: the texts are those of an undisturbed run."""
    fleet = slow_fleet
    schema = {"type": "array", "minItems": 60, "maxItems": 60, "items": {"type": "string", "minLength": 20,
                                                                        "maxLength": 20}}
    requests = [{"prompt": f"Words {i}:", "max_tokens": 1900, "seed": i, "temperature": 1.1, "guided_json": schema}
                for i in range(8)]
    undisturbed = stream_all(fleet, requests)
    for text, _ in undisturbed:
        valid(text, schema)

    def begun(number):
        """As the router sees it: a client may be far behind."""
        return fleet.of_replica("shoal_replica_own_begun", number) or 0

    def kill_where_streams_are():
        """Once is enough, unless all of them ended just before the blow."""
        number = max((0, 1), key=begun)
        if begun(number) > 2:
            fleet.kill(f"e{number}")
            fleet.wait_serving(1)
            fleet.start_engine(number)
            fleet.wait_serving(2)
        return fleet.metric("shoal_streams_resumed_total") > 0

    def kill():
        wait_for("streams that go on elsewhere", kill_where_streams_are)

    assert stream_all(fleet, requests, kill) == undisturbed


def test_a_chain_of_stages_writes_the_same(tmp_path, tiny_model):
    """The last stage draws under masks that the head made."""
    texts = {}
    for layout in ("tp=1,pp=1", "tp=2,pp=2"):
        cluster = Cluster(tmp_path / layout, tiny_model, "--replicas", 1, "--layout", layout).up()
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        texts[layout] = [client.completions.create(
            model=cluster.model_name, prompt=f"number {seed}", max_tokens=300, seed=seed, temperature=1.2 * (seed % 2),
            extra_body={"guided_json": SCHEMA}).choices[0].text for seed in range(4)]
        cluster.down()
    for text in texts["tp=1,pp=1"]:
        valid(text)
    assert texts["tp=2,pp=2"] == texts["tp=1,pp=1"]
