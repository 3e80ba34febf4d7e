"""Requests as widely used clients send them: what they get from a model whose template knows nothing of tools."""

import http.client
import json
import subprocess

import openai
import pytest

from tests.e2e.chat_samples import ASK, CALC, send
from tests.e2e.cluster import BIN
from tests.e2e.fleet import Fleet

CALL = {"id": "c1", "type": "function", "function": {"name": "calc", "arguments": "{\"e\":\"2+2\"}"}}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory, tiny_model):
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), tiny_model, engines=1,
                  router_options=("--cors-origin", "https://chat.example.com"))
    yield fleet
    fleet.stop()


def chat(fleet, **fields):
    return send(fleet, "POST", "/v1/chat/completions", {"model": "tiny", "max_tokens": 4, "messages": [ASK], **fields})


@pytest.mark.parametrize("content", [{"content": None}, {}, {"content": "So:"}])
def test_the_second_turn_of_a_tool_loop(fleet, content):
    turn = [ASK, {"role": "assistant", **content, "tool_calls": [CALL]},
            {"role": "tool", "tool_call_id": "c1", "content": "4"}]
    status, _, body = chat(fleet, messages=turn, tools=[CALC])
    assert status == 200, body


@pytest.mark.parametrize("choice", ["required", {"type": "function", "function": {"name": "calc"}}])
def test_a_call_can_be_forced_on_any_model(fleet, choice):
    answer = fleet.client().chat.completions.create(model="tiny", messages=[ASK], tools=[CALC], tool_choice=choice,
                                                    parallel_tool_calls=False, seed=1, temperature=0.8)
    call, = answer.choices[0].message.tool_calls
    assert call.function.name == "calc" and list(json.loads(call.function.arguments)) == ["e"]


LOAD = {"model": "tiny", "stream": True}
LOADS = {
    "vllm-bench": ("completions", {"prompt": "One, two,", "temperature": 0.0, "repetition_penalty": 1.0, "max_tokens": 6,
                                   "logprobs": None, "stream_options": {"include_usage": True}, "ignore_eos": True}),
    "vllm-bench-chat": ("chat/completions", {"messages": [{"role": "user", "content": [{"type": "text", "text": "2+2?"}]}],
                                             "temperature": 0.0, "max_completion_tokens": 6, "ignore_eos": True,
                                             "stream_options": {"include_usage": True}}),
    "guidellm": ("completions", {"prompt": "One, two,", "max_tokens": 6, "stop": None, "ignore_eos": True,
                                 "stream_options": {"include_usage": True, "continuous_usage_stats": True}})}


@pytest.mark.parametrize("name", LOADS)
def test_who_measures_gets_as_many_tokens_as_it_asks_for(fleet, name):
    """In chunks that say something, then their number in one without choices."""
    path, fields = LOADS[name]
    status, _, body = send(fleet, "POST", f"/v1/{path}", {**LOAD, **fields})
    *chunks, last, done = [line.removeprefix("data: ") for line in body.decode().splitlines() if line.startswith("data:")]
    assert status == 200 and done == "[DONE]" and all(json.loads(chunk)["choices"] for chunk in chunks)
    assert json.loads(last)["choices"] == [] and json.loads(last)["usage"]["completion_tokens"] == 6


def test_what_nobody_knows_is_named_in_the_head(fleet):
    message = {**ASK, "id": "u1", "opts": {"visible": False}, "timestamp": 1}
    status, headers, _ = chat(fleet, messages=[message], num_gpu=1, num_ctx=4096, keep_alive="5m")
    assert status == 200
    assert set(headers["x-shoal-ignored"].split(", ")) == {
        "messages[0].id", "messages[0].opts", "messages[0].timestamp", "num_gpu", "num_ctx", "keep_alive"}
    assert "x-shoal-ignored" not in chat(fleet)[1]


def test_it_is_an_error_where_fields_are_strict(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=1, router_options=("--fields", "strict"))
    try:
        status, _, body = chat(fleet, num_ctx=4096)
        assert status == 400 and json.loads(body)["error"]["param"] == "num_ctx"
        assert chat(fleet, verbosity="low")[0] == 200  # a hint is only named
        assert json.loads(chat(fleet, verbosity="low", num_ctx=4096)[2])["error"]["param"] == "num_ctx"
        assert chat(fleet)[0] == 200
    finally:
        fleet.stop()


def test_the_reasoning_effort_is_the_templates(fleet):
    assert chat(fleet, reasoning_effort="low")[0] == 200


def test_head_is_a_get_without_its_body(fleet):
    status, headers, body = send(fleet, "HEAD", "/v1/models")
    _, whole, models = send(fleet, "GET", f"http://127.0.0.1:{fleet.router_port}/v1/models")
    assert (status, body) == (200, b"") and headers["Content-Length"] == whole["Content-Length"] == str(len(models))
    assert headers["Date"].endswith(" GMT")


def test_idle_connections_are_kept_for_a_while(tmp_path, tiny_model):
    """For 120 s unsaid, since clients pool theirs for 90, or as --idle-s has it."""
    said = subprocess.run([BIN / "shoal-router", "--help"], capture_output=True, text=True, check=True).stdout
    assert "(default: 120)" in " ".join(said[said.index("--idle-s"):].split()[:30])
    fleet = Fleet(tmp_path, tiny_model, engines=1, router_options=("--idle-s", "1"))
    try:
        connection = http.client.HTTPConnection("127.0.0.1", fleet.router_port, timeout=60)
        for _ in range(2):
            connection.request("GET", "/health")
            assert b"ok" in connection.getresponse().read()
        assert connection.sock.recv(1) == b""
        assert chat(fleet)[0] == 200
    finally:
        fleet.stop()


def test_pages_of_the_origin_may_ask(fleet):
    asked = {"Origin": "https://chat.example.com", "Access-Control-Request-Method": "POST",
             "Access-Control-Request-Headers": "authorization, x-stainless-lang"}
    status, headers, _ = send(fleet, "OPTIONS", "/v1/chat/completions", **asked)
    assert status == 204 and "POST" in headers["Access-Control-Allow-Methods"]
    assert headers["Access-Control-Allow-Headers"] == "authorization, x-stainless-lang"
    assert chat(fleet)[1]["Access-Control-Allow-Origin"] == headers["Access-Control-Allow-Origin"] == asked["Origin"]


def complete(fleet, **fields):
    return fleet.client().completions.create(model="tiny", prompt="One, two,", seed=3, temperature=0, **fields)


def test_a_bias_decides(fleet):
    answers = {complete(fleet, max_tokens=8, logit_bias={str(id_): 100}).choices[0].text for id_ in (70, 80)}
    assert len(answers) == 2 and all(len(set(text)) == 1 for text in answers), answers


def test_penalties_keep_it_from_repeating(fleet):
    """With a bias for two ids, a penalty lets them take turns."""
    biases = {"70": 60, "80": 55}
    bored = complete(fleet, max_tokens=12, logit_bias=biases).choices[0].text
    assert len(set(bored)) == 1
    for penalty in ({"frequency_penalty": 2}, {"extra_body": {"repetition_penalty": 1.5}}):
        assert len(set(complete(fleet, max_tokens=12, logit_bias=biases, **penalty).choices[0].text)) == 2


def test_stop_ids_end_an_answer_but_not_too_soon(fleet):
    fields = {"max_tokens": 10, "logit_bias": {"70": 100}}
    stopped = complete(fleet, **fields, extra_body={"stop_token_ids": [70]})
    assert (stopped.choices[0].text, stopped.choices[0].finish_reason) == ("", "stop")
    assert stopped.usage.completion_tokens == 1
    later = complete(fleet, **fields, extra_body={"stop_token_ids": [70], "min_tokens": 4})
    assert later.choices[0].finish_reason == "stop" and later.usage.completion_tokens == 5


def test_ids_outside_the_vocabulary_are_named(fleet):
    with pytest.raises(openai.BadRequestError, match="4000000 is not in the model's vocabulary") as refused:
        complete(fleet, logit_bias={"4000000": 1})
    assert refused.value.param == "logit_bias"


def chat_logprobs(fleet, **fields):
    return fleet.client().chat.completions.create(model="tiny", messages=[ASK], seed=5, temperature=1.2, max_tokens=12,
                                                  logprobs=True, **fields)


def test_logprobs_of_a_chat(fleet):
    choice = chat_logprobs(fleet, top_logprobs=5).choices[0]
    scores = choice.logprobs.content
    assert len(scores) == 12 and b"".join(bytes(score.bytes) for score in scores).decode(errors="replace") == \
        choice.message.content
    for score in scores:
        tops = [top.logprob for top in score.top_logprobs]
        assert len(tops) == 5 and tops == sorted(tops, reverse=True) and score.logprob <= tops[0] < 0
        assert score.logprob in [top.logprob for top in score.top_logprobs if top.token == score.token] or \
            score.logprob <= tops[-1]
    streamed = [score for chunk in chat_logprobs(fleet, top_logprobs=5, stream=True) for choice in chunk.choices
                if choice.logprobs for score in choice.logprobs.content]
    assert streamed == scores
    assert [s.logprob for s in chat_logprobs(fleet).choices[0].logprobs.content] == [s.logprob for s in scores]


def test_logprobs_of_a_completion(fleet):
    choice = fleet.client().completions.create(model="tiny", prompt="One, two,", seed=3, temperature=1.2, max_tokens=9,
                                               logprobs=2).choices[0]
    scores = choice.logprobs
    assert "".join(scores.tokens) == choice.text or "bytes:" in "".join(scores.tokens)
    assert len(scores.tokens) == len(scores.token_logprobs) == len(scores.top_logprobs) == len(scores.text_offset) == 9
    for token, logprob, tops in zip(scores.tokens, scores.token_logprobs, scores.top_logprobs, strict=True):
        assert tops[token] == logprob and 2 <= len(tops) <= 3


def test_several_answers(fleet):
    client = fleet.client()
    fields = {"model": "tiny", "prompt": ["One, two,", "Red, blue,"], "n": 2, "seed": 4, "temperature": 1.2, "max_tokens": 6}
    answer = client.completions.create(**fields)
    assert [choice.index for choice in answer.choices] == [0, 1, 2, 3]
    assert len({choice.text for choice in answer.choices}) == 4 and answer.usage.completion_tokens == 24
    alone = client.completions.create(**{**fields, "prompt": "Red, blue,", "n": 1})
    assert alone.choices[0].text == answer.choices[2].text
    texts = [""] * 4
    for chunk in client.completions.create(**fields, stream=True):
        for choice in chunk.choices:
            texts[choice.index] += choice.text
    assert texts == [choice.text for choice in answer.choices]
    chat = client.chat.completions.create(model="tiny", messages=[ASK], n=3, seed=5, temperature=1.2, max_tokens=8)
    assert len({choice.message.content for choice in chat.choices}) == 3


def test_the_best_of_several(fleet):
    def mean(choice):
        return sum(choice.logprobs.token_logprobs) / len(choice.logprobs.tokens)

    fields = {"model": "tiny", "prompt": "One, two,", "seed": 4, "temperature": 1.2, "max_tokens": 6, "logprobs": 0}
    candidates = fleet.client().completions.create(**fields, n=5).choices
    best = fleet.client().completions.create(**fields, best_of=5, n=2)
    assert [choice.text for choice in best.choices] == [
        choice.text for choice in sorted(candidates, key=mean, reverse=True)][:2]
    assert best.usage.completion_tokens == 30


def greedy_ids(model, prompt, count):
    """What the model answers to a prompt of ids, as ids."""
    line = json.dumps({"ids": prompt, "max_tokens": count, "ignore_eos": True})
    done = subprocess.run([BIN / "shoal", "run", model, "--jsonl"], input=line, check=True, capture_output=True, text=True)
    return json.loads(done.stdout)["ids"]


def test_a_prompt_is_scored_as_if_it_was_the_answer(fleet):
    """Evaluation tools compare the log-likelihoods of texts: those of an answer, and of the same ids in a prompt, are one."""
    client, fields = fleet.client(), {"model": "tiny", "temperature": 0, "logprobs": 1}
    prompt = [5, 70, 80, 75, 90, 33, 41]
    whole = prompt + greedy_ids(fleet.model, prompt, 40)
    made = client.completions.create(prompt=prompt, max_tokens=40, extra_body={"ignore_eos": True}, **fields).choices[0]
    for max_tokens in (0, 1):
        scored = client.completions.create(prompt=whole, max_tokens=max_tokens, echo=True, **fields)
        scores = scored.choices[0].logprobs
        assert scored.usage.completion_tokens == max_tokens and len(scores.tokens) == len(whole) + max_tokens
        assert scores.token_logprobs[0] is None and scores.top_logprobs[0] is None and scores.text_offset[0] == 0
        assert scores.token_logprobs[len(prompt):len(whole)] == made.logprobs.token_logprobs
        assert made.text in scored.choices[0].text
    again = client.completions.create(prompt="One, two,", max_tokens=3, echo=True, model="tiny").choices[0]
    assert again.text.startswith("One, two,") and again.logprobs is None
