"""Sparse attention as a setting of a model, of `shoal run` and of `shoal eval`: it changes answers, and always in the same way."""

import json
import random
import subprocess

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.conftest import make_model

PROMPT = random.Random(1).choices(range(10, 250), k=2100)
REQUEST = {"max_tokens": 60, "seed": 3, "temperature": 1}


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    """Two ranks split the query heads of its second KV head."""
    return make_model(tmp_path_factory, "--seed", "5", "--dim", "96", "--heads", "6", "--kv-heads", "3", "--head-dim", "16",
                      "--layers", "4", "--context", "4096")


def shoal(*words, stdin=""):
    return subprocess.run([BIN / "shoal", *words], input=stdin, capture_output=True, text=True, check=False)


def run(model, *options):
    done = shoal("run", model, "--jsonl", "--ignore-eos", "--threads", "1", *options,
                 stdin=json.dumps({"id": 1, "ids": PROMPT, **REQUEST}))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["text"]


def complete(cluster, name, **more):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    return client.completions.create(model=name, prompt=PROMPT, extra_body={"ignore_eos": True}, **{**REQUEST, **more})


@pytest.mark.long
def test_a_cluster_answers_as_run_does_in_every_layout_and_after_a_change(tmp_path, model):
    dense, sparse = run(model), run(model, "--attention", "sparse")
    assert dense != sparse
    cluster = Cluster(tmp_path, model, "--coordinators", 1, "--attention", "sparse", "--layout", "tp=2,pp=2").up()
    try:
        first = complete(cluster, cluster.model_name)
        assert first.choices[0].text == sparse
        assert "attention: sparse" in cluster.shoal("export").stdout
        cluster.shoal("model add", model, "--name", "other")
        cluster.ready(2)
        before = complete(cluster, "other")
        assert before.choices[0].text == dense and before.system_fingerprint != first.system_fingerprint
        cluster.shoal("model set", "other", "--attention", "sparse")
        wait_for("the change", lambda: complete(cluster, "other", max_tokens=1).system_fingerprint != before.system_fingerprint)
        assert complete(cluster, "other").choices[0].text == sparse
        refused = cluster.shoal("model add", model, "--name", "third", "--engine", "vllm", "--attention", "sparse", check=False)
        assert refused.returncode != 0 and "does not support sparse attention" in refused.stderr
    finally:
        cluster.down()


@pytest.mark.long
def test_a_stream_is_the_same_after_its_engine_is_killed(tmp_path, model):
    cluster = Cluster(tmp_path, model, "--coordinators", 1, "--attention", "sparse-half", "--kv-type", "int8",
                      "--speculation", "off").up()
    try:
        cluster.ready(2)
        expected = complete(cluster, cluster.model_name, max_tokens=1900).choices[0].text
        engines, pieces = [cluster.engine(node) for node in ("n1", "n2")], []
        for chunk in complete(cluster, cluster.model_name, max_tokens=1900, stream=True):
            pieces.append(chunk.choices[0].text)
            while engines:
                cluster.kill(engines.pop())
        assert "".join(pieces) == expected
        assert cluster.metric("shoal_streams_resumed_total") > 0
    finally:
        cluster.down()


def test_eval_takes_it_for_either_side_and_needs_long_chunks(tmp_path, model):
    text = tmp_path / "text.txt"
    text.write_text(" ".join(map(str, PROMPT)))

    def evaluate(*options):
        return shoal("eval", model, "--against", model, "--text", text, "--chunks", "1", "--threads", "1", "-o", "json", *options)

    assert evaluate("-c", "2200", "--attention", "sparse", "--against-attention", "sparse", "--max-kl", "0").returncode == 0
    assert json.loads(evaluate("-c", "2200", "--against-attention", "sparse", "--max-kl", "0").stdout)["passed"] is False
    short = evaluate("--attention", "sparse")
    assert short.returncode == 1 and "sparse only after 2048 tokens" in short.stderr
