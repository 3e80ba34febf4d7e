"""A rollout measures what the same work costs on real servers, and --max-cost rolls a dearer version back."""

import asyncio
import contextlib
import json
import random

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.model_changes import await_one_version
from tests.e2e.rollouts import Traffic, post
from tests.engines.paced.paced import WORDS
from tests.engines.paced_cluster import Paced, Setup
from tests.engines.servers import fetched
from tests.support.tiny_model import Shape, TinyModel

pytestmark = pytest.mark.timeout(1800)


class TwoPaces(Paced):
    """A server with the argument --seed=14 takes 1.4 times as long."""

    def install(self, number):
        program, slow = super().install(number), self.pace(14, times=1.4)
        head, usual = program.read_text().splitlines()
        program.write_text(f'{head}\ncase "$*" in *--seed=14*) {usual.replace(str(self.pace(number)), str(slow))};; esac\n{usual}\n')
        return program


def canary_of(cluster, ask, clients, *words):
    with contextlib.ExitStack() as stack:
        traffic = [stack.enter_context(Traffic(ask)) for _ in range(clients)]
        done = cluster.shoal("deploy", cluster.model_name, "--canary", "25%", "--max-cost", "1.2", "--timeout", 800, "-o", "json", *words,
                             check=False, timeout=900)
        await_one_version(cluster)
    print(done.stderr)
    assert not any(one.refusals for one in traffic)
    rollout = json.loads(done.stdout)
    return rollout, next(step for step in rollout["steps"] if step["phase"] == "canary")


def test_a_slower_vllm_is_rolled_back_although_it_has_less_load(tmp_path):
    def ask():
        assert not asyncio.run(cluster.router.ask(random.choices(WORDS, k=random.randint(50, 1500)), random.randint(10, 40))).error

    with TwoPaces(tmp_path, fetched("fetch-engine", "vllm"), Setup(1)) as cluster:
        kept = [f"--engine-arg={flag}" for flag in cluster.flags]
        rollout, step = canary_of(cluster, ask, 10, *kept, "--engine-arg=--seed=14")
        assert (rollout["state"], rollout["signal"]) == ("rolled back", "cost") and step["cost_low"] < 1.4 < step["cost_high"], rollout
        rollout, step = canary_of(cluster, ask, 10, *kept, "--engine-arg=--seed=1")
        assert rollout["state"] == "done" and step["cost_low"] < 1 < step["cost_high"], rollout


def test_a_llama_server_that_computes_prompts_token_by_token_is_rolled_back(tmp_path):
    def ask():
        words = random.choices(["fish", "sea", "small", "swims", "the"], k=random.randint(10, 40))
        return post(cluster, "/completions", prompt=" ".join(words), max_tokens=random.randint(2, 8), ignore_eos=True)

    one_thread = "--engine-arg=--threads=1"
    model = tmp_path / "small.gguf"  # a verdict needs 1,600 requests, which take a real model half an hour
    TinyModel(shape=Shape(dim=256, heads=4, kv_heads=2, head_dim=64, ffn=1024, layers=4, context=512)).write_gguf(model, "Q4_1")
    cluster = Cluster(tmp_path / "cluster", model, "--coordinators", 1, "--nodes", 1, "--context", 512, "--engine", "llama.cpp",
                      one_thread, "--engine-path", f"llama.cpp={fetched('fetch-engine', 'llama.cpp')}").up("--timeout", 300)
    try:
        rollout, _ = canary_of(cluster, ask, 2, one_thread, "--engine-arg=--ubatch-size=1")
        assert (rollout["state"], rollout["signal"]) == ("rolled back", "cost"), rollout
        rollout, _ = canary_of(cluster, ask, 2, one_thread, "--engine-arg=--ubatch-size=511")
        assert rollout["state"] == "done", rollout
    finally:
        cluster.down()
