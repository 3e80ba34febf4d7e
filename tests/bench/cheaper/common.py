"""Loads on the paced vLLM, for the benchmarks beside this file."""

import asyncio
import contextlib
import random
import statistics
import tempfile
from pathlib import Path

from tests.bench.bare_vllm.compare import Run
from tests.bench.bare_vllm.loads import Client, Turn, arrivals, ids
from tests.engines.paced_cluster import Paced
from tests.engines.servers import fetched

TOKEN_BYTES = 256  # of the paced server's KV cache


@contextlib.contextmanager
def paced(setup, kind=Paced):
    with tempfile.TemporaryDirectory() as folder, kind(Path(folder), fetched("fetch-engine", "vllm"), setup) as cluster:
        yield cluster


def host_mib(tokens):
    return -(-int(tokens * TOKEN_BYTES) // 2**20)


def agents(dice, count, tokens, until_s):
    return [Client("agent", [Turn(at_s, ids(dice, tokens), 40), *(Turn(1, ids(dice, 50), 40) for _ in range(100))], until_s=until_s)
            for at_s in arrivals(dice, 0.5, 0, count / 2)]


def questions(dice, every_s, until_s, prompt, answer):
    return [Client("question", [Turn(at_s, ids(dice, *prompt), dice.randint(*answer))]) for at_s in arrivals(dice, every_s, 0, until_s)]


def play(cluster, load, side="shoal", seed=1):
    """What each request got. Another seed gives other prompts, which no cache has."""
    run = Run(cluster, "", side, 1)
    asyncio.run(run.converse_all(load(random.Random(seed))))
    assert [one["error"] for one in run.requests if one["error"]] == []
    return run.requests


def mean_s(requests):
    """Without the first third, in which caches and queues fill."""
    since_s = max(one["sent_s"] for one in requests) / 3
    return statistics.mean(one["finish_s"] for one in requests if one["sent_s"] >= since_s)
