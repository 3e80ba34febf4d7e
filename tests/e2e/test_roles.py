"""Replicas with roles: long prompts are computed by one, pulled and gone on with by the other, and say the same."""

import asyncio
import itertools
import re
import signal

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.streams import until

WORDS = "the small fish swim together in the cold clear water of the bay ".split()
LONG = 6


def prompt(salt, count=220):
    return f"Story {salt}. " + " ".join(WORDS[(i * (salt + 1) + i // 5) % len(WORDS)] for i in range(count))


def metric(cluster, name, replica=None):
    text = cluster.get("/metrics")[1]
    pattern = name + (r'\{replica="' + replica + r'"\}' if replica else r"\S*") + r" ([0-9.]+)"
    found = re.search(pattern, text)
    return float(found.group(1)) if found else 0


class Streams:
    """Short streams that run on the decoding replica all the while, and long prompts one after the other."""

    def __init__(self, cluster, first=0):
        self.cluster, self.first = cluster, first
        self.tokens = 0

    async def short(self, client, salt):
        stream = await client.completions.create(model=self.cluster.model_name, prompt=f"Hello {salt}", stream=True,
                                                 max_tokens=1500, temperature=0, extra_body={"ignore_eos": True})
        async for chunk in stream:
            self.tokens += bool(chunk.choices)

    async def long(self, client, salt):
        answer = await client.completions.create(model=self.cluster.model_name, prompt=prompt(salt), max_tokens=24,
                                                 seed=salt, temperature=0 if salt % 2 else 0.8)
        return answer.choices[0].text, answer.choices[0].finish_reason, answer.usage.completion_tokens

    async def all(self, disturb):
        client = openai.AsyncOpenAI(base_url=self.cluster.url, api_key=self.cluster.api_key, max_retries=0, timeout=120)
        running = [asyncio.create_task(self.short(client, i)) for i in range(4)]
        await until("tokens of the short streams", lambda: self.tokens > 8)
        answers = []
        for salt in range(LONG):
            if disturb and salt == LONG // 2:
                disturb()
            answers.append(await self.long(client, self.first + salt))
        for task in running:
            task.cancel()
        await client.close()
        return answers


def ask(cluster, disturb=None):
    return asyncio.run(Streams(cluster).all(disturb))


@pytest.fixture(scope="module")
def expected(tmp_path_factory, slow_model):
    cluster = Cluster(tmp_path_factory.mktemp("plain"), slow_model, "--replicas", 1).up()
    yield ask(cluster)
    cluster.down()


@pytest.fixture
def cluster(tmp_path, slow_model):
    cluster = Cluster(tmp_path, slow_model, "--roles", "prefill=1,decode=1").up()
    cluster.ready(2)
    yield cluster
    cluster.down()


def role_of(cluster, detail):
    return next(row["name"] for row in cluster.rows("replica").values() if row["detail"] == detail)


def test_long_prompts_are_computed_elsewhere(expected, cluster):
    assert ask(cluster) == expected
    prefills, decodes = role_of(cluster, "prefill"), role_of(cluster, "decode")
    # Measured times decide who computes, so a few prompts may rightly stay where they are decoded.
    first = itertools.count(LONG, LONG)

    def pulled():
        if metric(cluster, "shoal_replica_pulled_blocks_total", decodes) >= LONG:
            return True
        asyncio.run(Streams(cluster, next(first)).all(None))
        return False

    wait_for("blocks that were pulled", pulled)
    wait_for("blocks that were lent", lambda: metric(cluster, "shoal_replica_lent_blocks_total", prefills))


def test_who_prefills_dies_and_nobody_notices(expected, cluster):
    victim = role_of(cluster, "prefill")
    node = next(name for name in ("n1", "n2") if cluster.replica_on(name) == victim)
    assert ask(cluster, lambda: cluster.kill(cluster.engine(node), signal.SIGKILL)) == expected
