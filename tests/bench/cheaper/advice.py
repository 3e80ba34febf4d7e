"""advice.py [FLEET…]: plants one waste in a fleet of paced vLLM servers, follows the first advice, and compares the gain with its prediction.

A fleet passes if the advice names its waste, a request's mean time afterwards is within a quarter of the predicted one, and no
further advice follows.
A sound fleet passes if it gets no advice. Each takes about four minutes. Exit status: 0 passed, 1 failed.
"""

import json
import shlex
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))
from tests.bench.bare_vllm.loads import Client, Turn, arrivals, ids
from tests.bench.cheaper.common import agents, host_mib, mean_s, paced, play, questions
from tests.bench.other_engines import tiny_model
from tests.e2e.cluster import wait_for
from tests.e2e.model_changes import await_one_version
from tests.e2e.scripted_cluster import running
from tests.engines.paced_cluster import START_S, Setup

LOAD_S = 60


def documents(dice):
    texts = [ids(dice, 5000) for _ in range(12)]
    return [Client("question", [Turn(at_s, dice.choice(texts) + ids(dice, 30), 10)]) for at_s in arrivals(dice, 0.7, 0, LOAD_S)]


def chats(every_s):
    return lambda dice: questions(dice, every_s, LOAD_S, (100, 400), (30, 90))


def long_prompts(every_s):
    return lambda dice: questions(dice, every_s, LOAD_S, (3000, 5000), (5, 15))


FLEETS = {  # the lever that cures it, its servers, and its load
    "agents": ("cache", Setup(1, pace={"pool_tokens": 32000}), lambda dice: agents(dice, 10, 5000, LOAD_S)),
    "three-replicas": ("cache", Setup(3, pace={"pool_tokens": 32000}), lambda dice: agents(dice, 22, 5000, LOAD_S)),
    "documents": ("cache", Setup(1, pace={"pool_tokens": 20000}), documents),
    "two-slots": ("slots", Setup(1, flags=("--max-num-seqs=2",)), chats(0.65)),
    "agents-slots": ("slots", Setup(1, flags=("--max-num-seqs=4",)), lambda dice: agents(dice, 16, 1500, LOAD_S)),
    "short-steps": ("step_tokens", Setup(1, flags=("--max-num-batched-tokens=256", "--max-num-seqs=64")), long_prompts(0.78)),
    "idle": ("replicas", Setup(4), chats(0.7)),
    "overloaded": ("replicas", Setup(2), long_prompts(0.42)),
    "sound-chats": (None, Setup(1), chats(0.3)),
    "sound-agents": (None, Setup(1), lambda dice: agents(dice, 10, 5000, LOAD_S)),
    "sound-prompts": (None, Setup(1), long_prompts(0.85)),
    "sound-pair": (None, Setup(2), long_prompts(0.45)),
}


def follow(cluster, change):
    """Without a canary, and with exact sizes: no GPU tells the size of a token here, and a range would shrink only after minutes.
    tests/e2e/test_advice.py runs the commands as they are printed."""
    words = {"cache": ["--kv-host-memory", f"{host_mib(change['value'])}MiB"], "replicas": ["--replicas", change["value"]]}
    cluster.shoal("model set", cluster.model_name, "--timeout", START_S, *words.get(change["lever"], shlex.split(change["command"])[3:]))
    await_one_version(cluster)


def holds_with_wakes():
    """On the scripted vLLM, which loads in 8 s and wakes in 1 s. So this checks the finding, and not that ratio of the two."""
    def play_bursts():
        def ask(_):
            began = time.monotonic()
            cluster.chat(max_tokens=20)
            return time.monotonic() - began

        seconds = []
        for _ in range(4):
            cluster.shoal("model rest", cluster.model_name)
            wait_for("its rest", lambda: not cluster.rows("replica") and len(cluster.status().get("warm", ())) == is_warm)
            with ThreadPoolExecutor(20) as pool:
                seconds += pool.map(ask, range(20))
            time.sleep(3)
        return statistics.mean(seconds)

    with tempfile.TemporaryDirectory() as folder, running(Path(folder), tiny_model(folder), "vllm") as cluster:
        cluster.script(load_s=8, wake_s=1, step_s=0.02)
        cluster.shoal("model set", cluster.model_name, "--replicas", "0..1")
        is_warm = False
        before_s = play_bursts()
        print(cluster.shoal("advise").stdout, end="", flush=True)
        change = json.loads(cluster.shoal("advise", cluster.model_name, "-o", "json").stdout)["advice"][0]
        cluster.shoal("model set", *shlex.split(change["command"])[3:])
        await_one_version(cluster)
        is_warm = True
        after_s = play_bursts()
    return change["lever"] == "keep_warm" and is_as_predicted("wakes", change, before_s, after_s)


def is_as_predicted(name, change, before_s, after_s):
    print(f"{name}: {change['lever']} {change['value']}; {before_s:.2f} s became {after_s:.2f} s, and {change['mean_s']:.2f} s were predicted")
    return abs(after_s / change["mean_s"] - 1) <= 0.25


def holds(name):
    lever, setup, load = FLEETS[name]
    with paced(setup) as cluster:
        if name == "overloaded":  # its second node is spare
            cluster.shoal("model set", cluster.model_name, "--replicas", 1)
            await_one_version(cluster)
        before_s = mean_s(play(cluster, load))
        print(cluster.shoal("advise").stdout, end="", flush=True)
        found = json.loads(cluster.shoal("advise", cluster.model_name, "-o", "json").stdout)
        if lever is None or not found["advice"] or (change := found["advice"][0])["lever"] != lever:
            print(f"{name}: {found['verdict']}, {[one['lever'] for one in found['advice']]}; planted: {lever}")
            return lever is None and found["verdict"] == "nothing"
        follow(cluster, change)
        after_s = mean_s(play(cluster, load, seed=2))
        further = json.loads(cluster.shoal("advise", cluster.model_name, "-o", "json").stdout)["advice"]
    print(f"{name}: asked again, it advises {[one['command'] for one in further]}")
    return is_as_predicted(name, change, before_s, after_s) and not further


if __name__ == "__main__":
    failed = [name for name in sys.argv[1:] or [*FLEETS, "wakes"] if not (holds(name) if name != "wakes" else holds_with_wakes())]
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)
