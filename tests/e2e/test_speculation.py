"""Speculative decoding as clients and operators see it: the same answers, counts in usage and metrics, and its settings."""

import json
import subprocess

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for

TOKENS = 120
PATTERN = {"guided_regex": "([a-z]{3,6} ){40}"}
REQUESTS = [
    {"temperature": 0},
    {"temperature": 0.9, "logprobs": 2},
    {"temperature": 0.9, "frequency_penalty": 0.4, "presence_penalty": 0.3},
    {"temperature": 1, "extra_body": PATTERN},
    {"temperature": 1, "extra_body": PATTERN, "stop": ["e "]},
]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--coordinators", 1, "--speculation", "off",
                      "--layout", "pp=2").up()
    cluster.shoal("model add", tiny_model, "--name", "drafting", "--layout", "pp=2")
    cluster.ready(2)
    yield cluster
    cluster.down()


def complete(cluster, model, seed, extra_body=None, **request):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    extra_body = extra_body or {"ignore_eos": True}
    answer = client.completions.create(model=model, prompt="Once upon a time", max_tokens=TOKENS, seed=seed,
                                       extra_body=extra_body, **request)
    choice = answer.choices[0]
    return (choice.text, choice.finish_reason, choice.logprobs, answer.usage.completion_tokens), \
        answer.usage.completion_tokens_details.model_dump()


def counted(cluster, result):
    return cluster.metrics()[f'shoal_draft_tokens_total{{model="drafting",result="{result}"}}']


def test_answers_are_the_same_and_drafts_are_counted(cluster):
    before = {result: counted(cluster, result) for result in ("accepted", "rejected")}
    told = dict.fromkeys(before, 0)
    for seed, request in enumerate(REQUESTS):
        expected, details = complete(cluster, cluster.model_name, seed, **request)
        assert "accepted_draft_tokens" not in details
        for _ in range(2):  # the second time, the tenant's first answer is the draft
            answer, details = complete(cluster, "drafting", seed, **request)
            assert answer == expected
            assert details["accepted_prediction_tokens"] == details["rejected_prediction_tokens"] == 0
            told = {result: count + details.get(f"{result}_draft_tokens", 0) for result, count in told.items()}
    assert told["accepted"] > TOKENS
    assert {result: counted(cluster, result) - count for result, count in before.items()} == told


@pytest.mark.parametrize("seed, form", [(100, "text"), (101, "parts"), (102, "unreadable")])
def test_a_prediction_is_a_draft(cluster, seed, form):
    pattern = {"guided_choice": ["".join(f"{(seed * i * i) % 997} " for i in range(25))]}
    expected, _ = complete(cluster, cluster.model_name, seed, pattern, temperature=0)
    text = expected[0]
    content = {"text": text, "parts": [{"type": "text", "text": text[:9]}, {"type": "text", "text": text[9:]}],
               "unreadable": 7}[form]
    answer, details = complete(cluster, "drafting", seed, {**pattern, "prediction": {"type": "content", "content": content}},
                               temperature=0)
    assert answer == expected
    assert (details["accepted_prediction_tokens"] > 0) == (form != "unreadable")


def test_a_draft_model_is_served_and_a_missing_one_is_named(cluster, tiny_model):
    cluster.shoal("model add", tiny_model, "--name", "guided", "--draft", tiny_model)
    cluster.ready(3)
    assert complete(cluster, "guided", 7, temperature=0.9)[0] == complete(cluster, cluster.model_name, 7, temperature=0.9)[0]
    cluster.shoal("model add", tiny_model, "--name", "lost", "--draft", "/nowhere/draft.gguf", check=False)
    wait_for("the reason", lambda: "the draft model: can't open /nowhere/draft.gguf" in json.dumps(cluster.status()))
    refused = cluster.shoal("model add", tiny_model, "--name", "other", "--engine", "vllm", "--draft", tiny_model, check=False)
    assert refused.returncode != 0 and "does not support --draft" in refused.stderr


def test_run_says_the_same_with_and_without(tiny_model):
    def run(*options):
        return subprocess.run([BIN / "shoal", "run", tiny_model, "Once", "--raw", "--ignore-eos", "-n", str(TOKENS),
                               "--threads", "1", "--stats", "-o", "json", *options], capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, check=False)

    plain = run("--speculation", "off")
    assert plain.returncode == 0 and "; 0 of 0 drafts accepted" in plain.stderr
    assert run().stdout == run("--draft", tiny_model).stdout == plain.stdout
    assert run("--draft", tiny_model, "--speculation", "off").returncode == 2
