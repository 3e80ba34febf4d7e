"""/tokenize and /detokenize, in vLLM's shapes; /version and /ready, which load balancers ask."""

import signal
import subprocess
import time
import urllib.error

import openai
import pytest

from tests.e2e.cluster import BIN, wait_for
from tests.e2e.fleet import Fleet

TEXT = "Grüße, 世界! <|im_end|> 1234"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory, tiny_model):
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), tiny_model, engines=1, other_models=["later"])
    yield fleet
    fleet.stop()


def ask(fleet, endpoint, **body):
    root = fleet.client().with_options(base_url=fleet.url)
    return root.post(endpoint, cast_to=dict, body={"model": "tiny", **body})


def test_a_prompts_ids_are_those_that_it_is_continued_from(fleet):
    told = ask(fleet, "/tokenize", prompt=TEXT, return_token_strs=True)
    done = fleet.complete(TEXT, max_tokens=1)
    assert told["count"] == len(told["tokens"]) == len(told["token_strs"]) == done.usage.prompt_tokens
    assert told["max_model_len"] == next(model for model in fleet.client().models.list() if model.id == "tiny").max_model_len
    assert fleet.complete(told["tokens"], max_tokens=8, temperature=0).choices[0].text == \
        fleet.complete(TEXT, max_tokens=8, temperature=0).choices[0].text
    assert ask(fleet, "/detokenize", tokens=told["tokens"])["prompt"].endswith(TEXT)
    bare = ask(fleet, "/tokenize", prompt=TEXT, add_special_tokens=False)
    assert ask(fleet, "/detokenize", tokens=bare["tokens"]) == {"prompt": TEXT}
    by_tool = subprocess.run([BIN / "shoal", "tokenize", "--no-special", fleet.model, TEXT], capture_output=True, text=True,
                             timeout=60, check=True)
    assert [int(word) for word in by_tool.stdout.replace(",", " ").strip("[] \n").split()] == bare["tokens"]


def test_a_chat_is_counted_with_the_body_that_is_sent(fleet):
    body = {"messages": [{"role": "system", "content": "Be brief."}, {"role": "user", "content": TEXT}]}
    done = fleet.client().chat.completions.create(model="tiny", max_tokens=1, **body)
    assert ask(fleet, "/tokenize", max_tokens=1, **body)["count"] == done.usage.prompt_tokens


def test_long_texts_are_no_exception(fleet):
    text = "a word and another, " * 20000
    told = ask(fleet, "/tokenize", prompt=text, add_special_tokens=False)
    assert told["count"] > told["max_model_len"]  # counting is not serving
    assert ask(fleet, "/detokenize", tokens=told["tokens"])["prompt"] == text


def test_the_tokenizer_is_described_as_lm_eval_reads_it(fleet):
    root = fleet.client().with_options(base_url=fleet.url)
    info = root.get("/tokenizer_info?model=tiny", cast_to=dict)
    assert "messages" in info["chat_template"]
    (end,) = ask(fleet, "/tokenize", prompt=info["eos_token"], add_special_tokens=False)["tokens"]
    assert ask(fleet, "/detokenize", tokens=[end])["prompt"] == info["eos_token"]
    assert end not in ask(fleet, "/tokenize", prompt="a " + info["eos_token"][:-1])["tokens"]
    assert end in ask(fleet, "/tokenize", prompt="a " + info["eos_token"])["tokens"]
    with pytest.raises(openai.BadRequestError, match="--models"):  # the key has two
        root.get("/tokenizer_info", cast_to=dict)
    with pytest.raises(openai.NotFoundError):
        root.get("/tokenizer_info?model=nobody", cast_to=dict)


def test_a_prompt_to_continue_keeps_its_end(fleet):
    def complete(prompt, **fields):
        done = fleet.complete(prompt, max_tokens=4, temperature=0, extra_body={"ignore_eos": True, **fields})
        return done.usage.prompt_tokens, done.choices[0].text

    assert complete([9, 8, 7, 6, 5], truncate_prompt_tokens=3) == complete([7, 6, 5])
    context = ask(fleet, "/tokenize", prompt="a")["max_model_len"]
    assert ask(fleet, "/tokenize", prompt="a b " * context, max_tokens=4, truncate_prompt_tokens=-1)["count"] == context - 4
    with pytest.raises(openai.BadRequestError) as refused:
        complete([[5], [5] * context])
    assert refused.value.param == "prompt[1]"


def test_wrong_bodies_are_named(fleet):
    for endpoint, body, param in (("/tokenize", {}, "prompt"), ("/detokenize", {"tokens": [10**9]}, "tokens"),
                                  ("/detokenize", {"tokens": ["a"]}, "tokens")):
        with pytest.raises(openai.BadRequestError) as refused:
            ask(fleet, endpoint, **body)
        assert refused.value.param == param


def status_of(fleet, path):
    try:
        fleet.get(path)
        return 200
    except urllib.error.HTTPError as refused:
        return refused.code


def test_version_and_ready(fleet):
    version = subprocess.run([BIN / "shoal", "version"], capture_output=True, text=True, timeout=60, check=True).stdout
    assert f'"{version.split()[1]}"' in fleet.get("/version")
    assert [status_of(fleet, path) for path in ("/ready", "/ready?model=tiny", "/ready?model=later")] == [200, 200, 503]


def test_a_router_that_leaves_says_so_first(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=0, router_options=("--leave-s", 4))
    try:
        assert status_of(fleet, "/ready") == 200
        told = time.monotonic()
        fleet.processes["r1"].send_signal(signal.SIGTERM)
        wait_for("/ready to say 503", lambda: status_of(fleet, "/ready") == 503)
        assert fleet.client().models.list().data  # it serves on
        assert fleet.processes["r1"].wait(60) == 0
        assert time.monotonic() - told >= 3.9
    finally:
        fleet.stop()
