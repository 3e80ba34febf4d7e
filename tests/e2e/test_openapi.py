"""Every answer has the form that OpenAI's own description of its API gives it, which typed clients are generated from."""

import gzip
import json

import jsonschema
import pytest

from tests.e2e.chat_samples import ASK, CALC, send
from tests.e2e.fleet import Fleet
from tests.support.shared_data import shared

CHAT, COMPLETION = "/v1/chat/completions", "/v1/completions"


def nullable(schema):
    """OpenAPI's older word for a null that is allowed."""
    if isinstance(schema, list):
        return [nullable(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    made = {key: nullable(value) for key, value in schema.items() if key != "nullable"}
    return {"anyOf": [made, {"type": "null"}]} if schema.get("nullable") is True else made


@pytest.fixture(scope="module")
def validator():
    path = shared("api/openai-openapi.yaml.gz")
    yaml = pytest.importorskip("yaml")
    with gzip.open(path) as file:
        schemas = nullable(yaml.load(file, getattr(yaml, "CSafeLoader", yaml.SafeLoader))["components"]["schemas"])
    whole = {"components": {"schemas": schemas}}
    return lambda name: jsonschema.Draft202012Validator({"$ref": f"#/components/schemas/{name}", **whole})


@pytest.fixture(scope="module")
def fleet(tmp_path_factory, tiny_model):
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), tiny_model, engines=1)
    yield fleet
    fleet.stop()


def without_known_nulls(body):
    """What the description forgets: an echo's first token has no log-probability, a completion's chunk no end and no usage."""
    for choice in body.get("choices", []):
        logprobs = choice.get("logprobs") or {}
        for name, instead in (("token_logprobs", 0), ("top_logprobs", {})):
            if (logprobs.get(name) or [0])[0] is None:
                logprobs[name][0] = instead
        if body["object"] == "text_completion" and choice["finish_reason"] is None:
            choice["finish_reason"] = "stop"
    if body.get("object") == "text_completion" and body.get("usage", 0) is None:
        del body["usage"]
    return body


def complaints(validator, body):
    return [f"{error.json_path}: {error.message[:200]}" for error in validator.iter_errors(without_known_nulls(body))]


ANSWERS = [
    (CHAT, {}),
    (CHAT, {"logprobs": True, "top_logprobs": 2}),
    (CHAT, {"n": 2, "temperature": 1, "seed": 3, "stop": ["e"]}),
    (CHAT, {"tools": [CALC], "tool_choice": "required", "max_tokens": 60}),
    (CHAT, {"response_format": {"type": "json_object"}, "max_tokens": 40}),
    (COMPLETION, {}),
    (COMPLETION, {"logprobs": 2, "echo": True}),
    (COMPLETION, {"prompt": ["a", "b"], "n": 2, "best_of": 3}),
]


def body_of(path, fields):
    asked = {"messages": [ASK]} if path == CHAT else {"prompt": "Once upon"}
    return {"model": "tiny", "max_tokens": 6, **asked, **fields}


def ask(fleet, path, fields, **more):
    status, _, body = send(fleet, "POST", path, {**body_of(path, fields), **more})
    assert status == 200, body
    return body.decode()


def test_whole_answers(fleet, validator):
    for path, fields in ANSWERS:
        one = validator("CreateChatCompletionResponse" if path == CHAT else "CreateCompletionResponse")
        assert complaints(one, json.loads(ask(fleet, path, fields))) == [], fields


def test_chunks(fleet, validator):
    for path, fields in ANSWERS:
        if "best_of" in fields:
            continue  # never streamed
        events = ask(fleet, path, fields, stream=True, stream_options={"include_usage": True}).split("\n\n")
        assert events[-2:] == ["data: [DONE]", ""]
        one = validator("CreateChatCompletionStreamResponse" if path == CHAT else "CreateCompletionResponse")
        assert [complaint for event in events[:-2] for complaint in complaints(one, json.loads(event[6:]))] == [], fields


def test_the_rest(fleet, validator):
    assert complaints(validator("ListModelsResponse"), json.loads(send(fleet, "GET", "/v1/models")[2])) == []
    assert complaints(validator("Model"), json.loads(send(fleet, "GET", "/v1/models/tiny")[2])) == []
    for body in ({"model": "tiny"}, body_of(CHAT, {"temperature": 9}), body_of(CHAT, {"model": "nobody"})):
        status, _, error = send(fleet, "POST", CHAT, body)
        assert status >= 400 and complaints(validator("ErrorResponse"), json.loads(error)) == []
