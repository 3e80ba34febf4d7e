"""Puts shoal, Dynamo, SMG and vllm-router in front of the same scripted servers (servers.py), and prints what their clients get.

Each run has a network namespace without a route out. Runs mostly wait, so several play at once; `lag_p99_s` in a run's result tells
how late the host woke its servers. A request that fails has an infinite TTFT. A percentile can differ by half between two runs, so
each figure is the median of --rounds runs. Dynamo runs with each of its tunings, and the table has its best value of each
percentile; for agents, the tuning with the most turns.
No constant of shoal may be tuned on the setting `held-out`.
"""

import argparse
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.support.gateways import GATEWAYS  # noqa: E402

MODEL = "https://huggingface.co/HuggingFaceTB/SmolLM2-135M-Instruct/resolve/main/"
CHATS, CODE, SYNTHETIC = "mooncake-conversation-first20min.jsonl.gz", "AzureLLMInferenceTrace_code.csv.gz", "mooncake-synthetic.jsonl.gz"
ROUNDS, FIGURES = 3, ("p50", "p90", "p99", "turns", "turn_p90", "late")


@dataclass(frozen=True)
class Setting:
    trace: str = ""
    speed: float = 1
    agents: int = 0
    seconds: float = 360
    routers: int = 1
    events: bool = True
    slowness: tuple[float, ...] = (1, 1, 1, 1)  # of each server
    pool: int = 1_000_000
    scale: int = 32
    burst_s: float = 0.2


SETTINGS = {
    "chats-70": Setting(CHATS, 0.525, scale=1, burst_s=0),
    "chats-100": Setting(CHATS, 0.75),
    "chats-five": Setting(CHATS, 0.9, slowness=(1, 1, 1, 1, 1)),
    "chats-mixed": Setting(CHATS, 0.5, routers=4, events=False, slowness=(1, 1, 2, 2)),
    "code": Setting(CODE, 2, routers=4, slowness=(2, 2, 2, 2), scale=8),
    "agents": Setting(agents=54, slowness=(1, 1, 1), pool=200_000),
    "agents-70": Setting(agents=70, pool=190_000),
    "held-out": Setting(SYNTHETIC, 0.9, events=False),
}
DYNAMO = {
    "dynamo": "--router-prefill-load-scale 4",
    "dynamo-queue": "--router-prefill-load-scale 4 --router-queue-threshold 4",
    "dynamo-wspt-1": "--router-prefill-load-scale 4 --router-queue-threshold 1 --router-queue-policy wspt",
    "dynamo-wspt-4": "--router-prefill-load-scale 4 --router-queue-threshold 4 --router-queue-policy wspt",
    "thunderagent": "--router-policy-config agents.yaml --router-session-affinity-ttl-secs 1800 --router-session-affinity-mode soft",
}


def routers_of(setting):
    tunings = ["dynamo", "thunderagent"] if setting.agents else [name for name in DYNAMO if name != "thunderagent"]
    return ["shoal", *GATEWAYS, *tunings]


def fetch_model(folder):
    """Its tokenizer, with a context that holds every prompt of the traces."""
    for name in ("config.json", "tokenizer.json", "tokenizer_config.json"):
        with urllib.request.urlopen(MODEL + name, timeout=60) as answer, open(folder / name, "wb") as file:
            shutil.copyfileobj(answer, file)
    for name, key in (("config.json", "max_position_embeddings"), ("tokenizer_config.json", "model_max_length")):
        (folder / name).write_text(json.dumps({**json.loads((folder / name).read_text()), key: 1 << 18}))


def medians(results: list[dict[str, float]]) -> dict[str, float]:
    """Failed requests are summed: a median would hide one bad run."""
    found = {figure: statistics.median(result[figure] for result in results) for figure in FIGURES if figure in results[0]}
    return found | {"failed": sum(result["failed"] for result in results)}


def measure_all(traces, settings=SETTINGS, routers=None, at_once=6, rounds=ROUNDS):
    """Median figures by setting and router."""
    def play(run):
        said = subprocess.check_output([ROOT / "tests/isolated", pythons["ai-dynamo"], "-m", "tests.bench.routing.play", *run, model, traces.resolve(),
                                        pythons.get(run[1], "")], cwd=ROOT, text=True).splitlines()[-1]
        print(*run, said, file=sys.stderr, flush=True)
        return json.loads(said)

    runs = [(name, router) for name in settings for router in routers_of(SETTINGS[name]) if not routers or router in routers]
    pythons = {name: subprocess.check_output([ROOT / "tools/fetch-test-tool", name], text=True).strip()
               for name in {"ai-dynamo", *(router for _, router in runs if router in GATEWAYS)}}
    print(f"{len(runs) * rounds} runs of about 7 minutes, {at_once} at once", file=sys.stderr, flush=True)
    with tempfile.TemporaryDirectory() as model, ThreadPoolExecutor(at_once) as pool:
        fetch_model(Path(model))
        played = list(pool.map(play, runs * rounds))
    return {run: medians(played[at::len(runs)]) for at, run in enumerate(runs)}


def best(results, setting, routers, figure):
    found = [results[setting, router] for router in routers if (setting, router) in results]
    if found and SETTINGS[setting].agents:
        return max(found, key=lambda result: result["turns"])[figure]
    return min((result[figure] for result in found), default=float("nan"))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("traces", type=Path, help=f"a folder with {CHATS}, {CODE} and {SYNTHETIC}")
    parser.add_argument("--setting", action="append", choices=SETTINGS)
    parser.add_argument("--router", action="append", choices=["shoal", *GATEWAYS, *DYNAMO])
    parser.add_argument("--at-once", type=int, default=6)
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    options = parser.parse_args()
    results = measure_all(options.traces, options.setting or SETTINGS, options.router, options.at_once, options.rounds)
    print("| TTFT in seconds: p50, p90, p99 | shoal | Dynamo | SMG | vllm-router |\n|---|---|---|---|---|")
    for name in options.setting or SETTINGS:
        cells = [", ".join(f"{best(results, name, routers, figure):.1f}" for figure in ("p50", "p90", "p99")) +
                 (f"; {best(results, name, routers, 'turns')} turns, {best(results, name, routers, 'late'):.1%} over 5 s" if SETTINGS[name].agents else "")
                 for routers in (["shoal"], DYNAMO, *([name] for name in GATEWAYS))]
        print("|", " | ".join([name, *cells]), "|")
    for (name, router), result in results.items():
        if result["failed"]:
            print(f"{name}: {result['failed']} requests failed with {router}, in all runs together")


if __name__ == "__main__":
    main()
