"""KServe's V2 protocol and Triton's generate: over plain HTTP, and through three clients as they come from PyPI."""

import http.client
import json
import os
import subprocess

import numpy as np
import pytest

from tests.e2e.embedders import TEXTS, model  # noqa: F401 (a fixture)
from tests.e2e.fleet import KEYS, Fleet
from tests.e2e.tools import fetched_tool

AUTHORIZATION = {"Authorization": f"Bearer {KEYS['default']}"}


@pytest.fixture(scope="module")
def writer(tmp_path_factory, tiny_model):
    fleet = Fleet(tmp_path_factory.mktemp("writer"), tiny_model, engines=1, router_options=["--body-mib-max", 1])
    yield fleet
    fleet.stop()


@pytest.fixture(scope="module")
def embedder(tmp_path_factory, model):  # noqa: F811
    fleet = Fleet(tmp_path_factory.mktemp("embedder"), model, engines=1)
    yield fleet
    fleet.stop()


def ask(fleet, path, body=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", fleet.router_port, timeout=90)
    connection.request("GET" if body is None else "POST", path, body and json.dumps(body), {**AUTHORIZATION, **headers})
    with connection.getresponse() as answer:
        text = answer.read().decode()
    connection.close()
    events = [json.loads(event.removeprefix("data: ")) for event in text.split("\n\n") if event]
    return answer.status, events if text.startswith("data: ") else events[0]


def completed(fleet, prompt, **options):
    return fleet.complete(prompt, **{"temperature": 0, "max_tokens": 8, **options}).choices[0].text


def embedded(fleet, **options):
    return np.float32([one.embedding for one in fleet.client().embeddings.create(model="tiny", input=TEXTS, **options).data])


def test_generate_gives_the_completions_text(writer):
    body = {"text_input": TEXTS[0], "parameters": {"temperature": 0, "ignore_eos": True}}
    expected = completed(writer, TEXTS[0], max_tokens=20, extra_body={"ignore_eos": True})
    status, answer = ask(writer, "/v2/models/tiny/generate", body, **{"Content-Type": "application/x-www-form-urlencoded"})
    assert (status, answer["text_output"], answer["usage"]["completion_tokens"]) == (200, expected, 20)
    status, events = ask(writer, "/v2/models/tiny/versions/1/generate_stream", body)
    assert "".join(event["text_output"] for event in events) == expected and events[-1]["finish_reason"] == "length"
    assert ask(writer, "/v2/models/tiny/generate", {**body, "exclude_input_in_output": False})[1]["text_output"] == TEXTS[0] + expected


def test_details_have_each_token_and_why_they_end(writer):
    def generate(path="generate", **more):
        return ask(writer, f"/v2/models/tiny/{path}", {"text_input": TEXTS[0], "temperature": "0", "details": True, **more})[1]

    answer = generate(ignore_eos=True)
    tokens = answer["details"]["logprobs"]
    [expected] = writer.complete(TEXTS[0], temperature=0, max_tokens=20, logprobs=0, extra_body={"ignore_eos": True}).choices
    assert [token["logprob"] for token in tokens] == expected.logprobs.token_logprobs
    assert answer["details"]["finish_reason"] == "length" and set(tokens[0]) == {"id", "text", "logprob", "special"}
    events = generate("generate_stream", ignore_eos=True)
    assert [event["details"]["token"] for event in events if event["details"]["token"]] == tokens
    assert [event["details"]["finish_reason"] for event in events] == [None] * (len(events) - 1) + ["length"]
    assert "".join(event["text_output"] for event in events) == answer["text_output"]
    ended = generate(end_id=tokens[0]["id"])
    assert (ended["details"]["finish_reason"], ended["usage"]["completion_tokens"]) == ("eos_token", 1)
    assert generate(ignore_eos=True, stop=answer["text_output"][:2])["details"]["finish_reason"] == "stop_sequence"
    assert generate(echo=True)["details"]["logprobs"][0]["logprob"] is None
    assert "details" not in generate(details=False)


def test_a_client_may_apply_the_template_itself(writer):
    answer = ask(writer, "/v2/models/tiny/generate", {"text_input": "<|im_start|><|im_end|>", "max_tokens": 1})[1]
    assert answer["usage"]["prompt_tokens"] == 2


def test_infer_gives_the_embeddings(embedder):
    tensor = {"name": "input_text", "datatype": "BYTES", "shape": [3], "data": TEXTS}
    [output] = ask(embedder, "/v2/models/tiny/infer", {"inputs": [tensor], "parameters": {"dimensions": 8}})[1]["outputs"]
    assert np.array_equal(np.float32(output["data"]).reshape(output["shape"]), embedded(embedder, dimensions=8))
    assert ask(embedder, "/v2/models/tiny")[1]["outputs"] == [{"name": "embedding", "datatype": "FP32", "shape": [-1, 64]}]
    assert ask(embedder, "/v2/models/tiny/generate", {"text_input": "a"}) == (
        400, {"error": "The model `tiny` is an embedding model and does not generate text: use 'input_text'."})


@pytest.mark.parametrize("status, headers", [(413, {"Content-Length": 2 << 20}), (415, {"Content-Encoding": "gzip"}),
                                             (400, {"Inference-Header-Content-Length": "x"})])
def test_a_bad_head_is_refused_in_the_protocols_form(writer, status, headers):
    got, answer = ask(writer, "/v2/models/tiny/generate", {"text_input": "a"}, **headers)
    assert got == status and isinstance(answer["error"], str)


def run_client(name, script, writer, embedder):
    """Runs the script in the client's own environment, and returns its `result`."""
    given = {"WRITER": writer.url, "EMBEDDER": embedder.url, "AUTH": AUTHORIZATION, "TEXTS": TEXTS}
    start = "".join(f"{key} = {value!r}\n" for key, value in given.items())
    environment = {**os.environ, "LITELLM_LOCAL_MODEL_COST_MAP": "True", "HF_HUB_OFFLINE": "1", "DO_NOT_TRACK": "1"}
    done = subprocess.run([fetched_tool(name), "-c", f"{start}{script}\nimport json; print('\\n' + json.dumps(result))"],
                          env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout.splitlines()[-1])


TRITONCLIENT = """
import numpy as np, tritonclient.http as triton
writer, embedder = (triton.InferenceServerClient(url.removeprefix("http://")) for url in (WRITER, EMBEDDER))
def tensor(name, kind, values, binary):
    return triton.InferInput(name, list(values.shape), kind).set_data_from_numpy(values, binary_data=binary)
result = {"up": [writer.is_server_live(), writer.is_server_ready(), writer.is_model_ready("tiny", "1", headers=dict(AUTH)),
                 writer.is_model_ready("other", headers=dict(AUTH))],
          "names": [writer.get_server_metadata()["name"], writer.get_model_metadata("tiny", headers=dict(AUTH))["inputs"][0]["name"]],
          "texts": [], "vectors": []}
for binary in (True, False):
    texts = np.array(TEXTS, dtype=object)
    inputs = [tensor("max_tokens", "INT32", np.int32([8]), binary), tensor("text_input", "BYTES", texts.reshape(3, 1), binary),
              tensor("temperature", "FP32", np.float32([0]), True)]
    outputs = None if binary else [triton.InferRequestedOutput("text_output", binary_data=False)]
    answer = writer.infer("tiny", inputs, outputs=outputs, headers=dict(AUTH), request_id="mine")
    assert answer.get_response()["id"] == "mine" and ("data" in answer.get_output("text_output")) != binary
    result["texts"].append([text.decode() if binary else text for [text] in answer.as_numpy("text_output")])
    answer = embedder.infer("tiny", [tensor("input_text", "BYTES", texts, binary)], headers=dict(AUTH),
                            outputs=[triton.InferRequestedOutput("embedding", binary_data=binary)])
    result["vectors"].append(answer.as_numpy("embedding").tolist())
try:
    writer.infer("other", inputs, headers=dict(AUTH))
except triton.InferenceServerException as error:
    result["error"] = [error.status(), error.message()]
"""

KSERVE = """
import asyncio, httpx, numpy as np
from kserve import InferenceRESTClient, InferInput, InferRequest, RESTConfig
def request(name, binary, **parameters):
    texts = InferInput(name, [3], "BYTES")
    texts.set_data_from_numpy(np.array(TEXTS, dtype=object), binary_data=binary)
    return InferRequest("tiny", [texts], parameters={"binary_data_output": binary, **parameters})
async def main():
    client = InferenceRESTClient(RESTConfig(protocol="v2"))
    result = {"up": [await client.is_server_live(WRITER), await client.is_server_ready(WRITER),
                     await client.is_model_ready(WRITER, "tiny", headers=AUTH)], "texts": [], "vectors": []}
    for binary in (True, False):
        answer = await client.infer(WRITER, request("text_input", binary, max_tokens=8, temperature=0), "tiny", dict(AUTH))
        result["texts"].append([text.decode() if isinstance(text, bytes) else text for text in answer.outputs[0].as_numpy()])
        answer = await client.infer(EMBEDDER, request("input_text", binary), "tiny", dict(AUTH))
        result["vectors"].append(answer.outputs[0].as_numpy().tolist())
    try:
        await client.infer(WRITER, request("text_input", False), "other", dict(AUTH))
    except httpx.HTTPStatusError as error:
        result["error"] = str(error)
    return result
result = asyncio.run(main())
"""

LITELLM = """
import asyncio, litellm
litellm.telemetry, litellm.disable_aiohttp_transport = False, True
WRITER, EMBEDDER = (url.replace("//", f"//shoal:{AUTH['Authorization'].split()[1]}@") for url in (WRITER, EMBEDDER))
def chat(path, model="tiny", call=litellm.completion, **options):
    return call("triton/tiny", [{"role": "user", "content": TEXTS[0]}], api_base=f"{WRITER}/v2/models/{model}/{path}",
                max_tokens=8, temperature=0, allowed_openai_params=["temperature"], **options)
chunks = [chunk.choices[0] for chunk in chat("generate", stream=True)]
result = {"texts": [chat("generate").choices[0].message.content, "".join(chunk.delta.content or "" for chunk in chunks),
                    chat("infer").choices[0].message.content], "finish": chunks[-1].finish_reason}
result["texts"].append(asyncio.run(chat("generate", call=litellm.acompletion)).choices[0].message.content)
answer = litellm.embedding("triton/tiny", TEXTS, api_base=f"{EMBEDDER}/v2/models/tiny/infer")
result["vectors"] = [one["embedding"] for one in answer.data]
try:
    chat("generate", "other")
except Exception as error:
    result["error"] = str(error)
"""
NO_MODEL = "The model `other` does not exist or you do not have access to it."


@pytest.mark.long
@pytest.mark.outside
@pytest.mark.timeout(900)
def test_tritonclient(writer, embedder):
    result = run_client("tritonclient", TRITONCLIENT, writer, embedder)
    assert result["up"] == [True, True, True, False] and result["names"] == ["shoal", "text_input"]
    assert result["texts"] == 2 * [[completed(writer, text) for text in TEXTS]]
    assert np.array_equal(np.float32(result["vectors"]), 2 * [embedded(embedder)])
    assert result["error"] == ["404", NO_MODEL]


@pytest.mark.long
@pytest.mark.outside
@pytest.mark.timeout(900)
def test_kserves_client(writer, embedder):
    result = run_client("kserve", KSERVE, writer, embedder)
    assert result["up"] == [True, True, True] and NO_MODEL in result["error"]
    assert result["texts"] == 2 * [[completed(writer, text) for text in TEXTS]]
    assert np.array_equal(np.float32(result["vectors"]), 2 * [embedded(embedder)])


@pytest.mark.long
@pytest.mark.outside
@pytest.mark.timeout(900)
def test_litellms_provider(writer, embedder):
    result = run_client("litellm", LITELLM, writer, embedder)
    assert result["texts"] == 4 * [completed(writer, TEXTS[0])] and result["finish"] == "length"
    assert np.array_equal(np.float32(result["vectors"]), embedded(embedder)) and NO_MODEL in result["error"]
