"""An engine that is told to stop hands its streams over: their blocks are copied, not computed, and the texts go on."""

import json
import os
import re
import signal
import time

import pytest

from tests.e2e.cluster import Cluster, is_alive, wait_for
from tests.e2e.fleet import Fleet
from tests.e2e.streams import run, until

STREAMS = 8
WORDS = "the small fish swim together in the cold clear water of the bay ".split()


def requests(fleet):
    for i in range(STREAMS):
        text = f"Story {i}. " + " ".join(WORDS[(j * (i + 1) + j // 5) % len(WORDS)] for j in range(200))
        yield {"model": fleet.model_name, "prompt": text, "max_tokens": 600, "stream": True, "seed": i,
               "temperature": 0.9 * (i % 2), "ignore_eos": True}


class Target:
    def __init__(self, fleet):
        self.url, self.api_key, self.model_name = f"{fleet.url}/v1", "sk-test-default", fleet.model_name


@pytest.fixture(scope="module")
def expected(tmp_path_factory, slow_model):
    fleet = Fleet(tmp_path_factory.mktemp("alone"), slow_model, engines=1)
    yield run(Target(fleet), requests(fleet)).texts
    fleet.stop()


@pytest.fixture
def fleet(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, engines=2, links=True, engine_options=("--log-level", "debug"))
    yield fleet
    fleet.stop()


@pytest.mark.parametrize("late_s", [0, 1.2])
def test_a_draining_engines_blocks_are_copied(fleet, expected, late_s):
    """A busy host may stand still before the router has heard of the drain."""
    victim = None

    async def drain(_run, _tasks):
        nonlocal victim
        begun = lambda n: fleet.of_replica("shoal_replica_own_begun", n) or 0  # noqa: E731
        await until("streams in the middle", lambda: max(begun(0), begun(1)) >= STREAMS // 2)
        victim = max((0, 1), key=begun)
        router, engine = fleet.processes["r1"], fleet.processes[f"e{victim}"]
        router.send_signal(signal.SIGSTOP)
        engine.send_signal(signal.SIGTERM)
        await until("the drain", lambda: "state=draining" in (fleet.folder / f"e{victim}.log").read_text())
        began_s = time.monotonic()
        await until("the engine's first look at its streams", lambda: time.monotonic() >= began_s + late_s / 20)
        engine.send_signal(signal.SIGSTOP)  # or the streams would end meanwhile
        await until("the end of the pause", lambda: time.monotonic() >= began_s + late_s)
        engine.send_signal(signal.SIGCONT)
        router.send_signal(signal.SIGCONT)

    assert run(Target(fleet), requests(fleet), drain).texts == expected
    wait_for("the drained engine's end", lambda: fleet.processes[f"e{victim}"].poll() == 0)
    other = (fleet.folder / f"e{1 - victim}.log").read_text()
    copied = re.findall(rf"event=fetched from=tiny/{victim} blocks=(\d+)", other)
    assert sum(map(int, copied)) > 0, other[-3000:]


@pytest.fixture
def chains(tmp_path, slow_model):
    """Two replicas of two stages each."""
    cluster = Cluster(tmp_path, slow_model, "--nodes", 4, "--coordinators", 1, "--layout", "pp=2").up()
    cluster.ready(2)
    wait_for("both served", lambda: len(begun(cluster)) == 2)
    yield cluster
    cluster.down()


def begun(cluster):
    """{replica: streams of the router's that have begun there}"""
    return {series.split('"')[1]: value for series, value in cluster.metrics().items()
            if series.startswith("shoal_replica_own_begun")}


def pids_of(cluster, replica):
    """The processes of its stages, in order."""
    engines = [engine for path in cluster.folder.glob("n*/agent.json")
               for engine in json.loads(path.read_text())["engines"]]
    return [engine["pid"] for engine in sorted(engines, key=lambda engine: engine["running"]["stage"])
            if engine["running"]["replica"] == replica]


@pytest.mark.long  # not with sanitizers: a chain that is ten times as slow ends before its successor has asked for blocks
def test_a_draining_chains_blocks_are_copied(chains, expected):
    """One of its stages is told to stop. The head, which has the streams, hands them over, then all its stages end."""
    victim, pids = None, []

    async def drain(_run, _tasks):
        nonlocal victim, pids
        await until("streams in the middle", lambda: max(begun(chains).values()) >= STREAMS // 2)
        victim = max(begun(chains), key=begun(chains).get)
        pids = pids_of(chains, victim)
        os.kill(pids[1], signal.SIGTERM)

    assert run(chains, requests(chains), drain).texts == expected
    wait_for("the end of all its stages", lambda: not any(is_alive(pid) for pid in pids))
    wait_for("blocks that were pulled", lambda: sum(
        value for series, value in chains.metrics().items()
        if series.startswith("shoal_replica_pulled_blocks_total") and f'"{victim}"' not in series))
