"""Builds shoal for release, measures it beside its peers, and prints the table that opens docs/BENCHMARKS.md.

The table goes to standard output, and progress and details to standard error. Peers are installed into the user's cache;
llama-server needs micromamba. What no package provides is named by a path, and left out without one. Nothing else should run
on the machine. Each measurement's method is at the top of its script in tests/bench:

  kill, cache, overhead   other_engines.py
  routing                 routing/peers.py
  vllm                    bare_vllm/compare.py
  scaling                 scaling.py; only if it is named, since its peers are simulated
  requests, turn          router/router.py, router/turns.py
  neighbours              router/neighbours.py
  engine, depth           engine.py
  serving                 serving.py
  commits                 commits.py
"""

import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import traceback
from argparse import Namespace
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.bench import commits, engine, other_engines, scaling, serving  # noqa: E402
from tests.bench.bare_vllm import verdicts  # noqa: E402
from tests.bench.other_engines import fetched  # noqa: E402
from tests.bench.router import neighbours, router, turns  # noqa: E402
from tests.bench.routing import peers as routing  # noqa: E402
from tests.e2e.cluster import BIN  # noqa: E402
from tests.support.gateways import TITLES  # noqa: E402

PROGRAMS = ["e2e_programs", "bench_engine", "bench_commits", "bench_load", "bench_stub"]
CHATS = "mooncake-conversation-first20min.jsonl.gz"
TRACES = [CHATS, "AzureLLMInferenceTrace_code.csv.gz", "servegen-language-m-small.tar.gz"]
VLLM = "Bare vLLM, asked in turn"
BUSY_CORES = 0.2  # more than an idle machine uses
SAME = 1.05  # a ratio below this is noise


@dataclass(frozen=True)
class Row:
    what: str
    form: str  # of a figure
    ours: float
    peer: str
    theirs: float
    less_is_better: bool = False

    def verdict(self) -> str:
        low, high = sorted((self.ours, self.theirs))
        if high <= low * SAME:
            return "Same"
        ratio = "" if low == 0 else f", {high / low:.{1 if high < 10 * low else 0}f}×"
        return f"Better{ratio}" if (self.ours < self.theirs) == self.less_is_better else f"**Worse{ratio}**"

    def __str__(self) -> str:
        return f"| {self.what} | {self.form.format(self.ours)} | {self.peer}: {self.form.format(self.theirs)} | {self.verdict()} |"


def tool(name: str) -> str:
    return str(fetched("fetch-test-tool", name))


def beside_gateways(what: str, form: str, ours: float, figures: Mapping[str, float], less_is_better: bool = False) -> Row:
    """The peer is the better of SMG and vllm-router."""
    peer = (min if less_is_better else max)(TITLES, key=lambda title: figures[title])
    return Row(what, form, ours, peer, figures[peer], less_is_better)


def simulate(*words: object) -> dict[str, Any]:
    """By policy."""
    lines = subprocess.check_output([str(word) for word in (BIN / "shoal", "simulate", *words, "-o", "json")], text=True)
    print(lines, end="")
    return {row["policy"]: row for row in map(json.loads, lines.splitlines())}


def measure_kill(_options: Namespace) -> Iterator[Row]:
    whole = other_engines.kill(Namespace())
    yield beside_gateways("Streams that finish when one of two servers is killed", f"{{}} of {other_engines.KILL_STREAMS}", whole["shoal"], whole)


def measure_cache(_options: Namespace) -> Iterator[Row]:
    tokens = other_engines.cache(Namespace(rounds=None, tiny=True))
    shares = {name: 100 * count / tokens["possible"] for name, count in tokens.items()}
    yield beside_gateways("Chat history found in the caches of four servers", "{:.0f} %", shares["shoal"], shares)


def measure_routing(options: Namespace) -> Iterator[Row]:
    results = routing.measure_all(options.traces, ["chats-70", "chats-100", "agents"], ["shoal", *routing.DYNAMO])
    for what, setting, figure in (("p90 TTFT of real chats at 70 % of capacity", "chats-70", "p90"),
                                  ("p90 TTFT of real chats at full capacity", "chats-100", "p90"), ("p99 TTFT of those", "chats-100", "p99")):
        yield Row(what, "{:.1f} s", results[setting, "shoal"][figure], "Dynamo", routing.best(results, setting, routing.DYNAMO, figure),
                  less_is_better=True)
    yield Row("Turns of agents whose contexts overflow the caches", "{:,}", results["agents", "shoal"]["turns"],
              "Dynamo's ThunderAgent", routing.best(results, "agents", routing.DYNAMO, "turns"))


def measure_vllm(_options: Namespace) -> Iterator[Row]:
    """The figures count whatever the script's own verdict is."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([sys.executable, ROOT / "tests/bench/bare_vllm/compare.py", "burst", "agents", "--records", folder], stdout=sys.stderr, check=False)
        burst, agents = ([json.loads(Path(folder, f"{load}-{side}-seed1-times1.json").read_text()) for side in ("shoal", "direct")]
                         for load in ("burst", "agents"))
    yield Row("Tokens/s in bursts of 600 short prompts, at a third of a GPU's pace", "{:,.0f}", verdicts.tokens_per_s(burst[0]), VLLM, verdicts.tokens_per_s(burst[1]))
    ours, theirs = (verdicts.percentile([one for one in run["requests"] if one["kind"] == "agent"], "ttft_s", 0.9) for run in agents)
    yield Row("p90 TTFT of agents on two servers", "{:.2f} s", ours, VLLM, theirs, less_is_better=True)


def measure_scaling(options: Namespace) -> Iterator[Row]:
    """Beside the best of the other policies."""
    peers = {"hpa": "Kubernetes HPA", "knative": "Knative", "knative-rate": "Knative by rate"}
    with tempfile.TemporaryDirectory() as scratch:
        rows = simulate("scale", *scaling.loads(options.traces, Path(scratch))["daily"], "--start=2m")
    assert rows["shoal"]["in_time"] >= scaling.IN_TIME, "shoal misses the latency target"
    replicas, peer = min((rows[policy]["replicas_mean"], name) for policy, name in peers.items())
    yield Row("Mean replicas for a daily load (simulated)", "{:.1f}", rows["shoal"]["replicas_mean"], peer, replicas, less_is_better=True)


def measure_overhead(_options: Namespace) -> Iterator[Row]:
    through, direct = other_engines.overhead(Namespace(rounds=None))
    yield Row("Tokens/s of one stream from a server at a GPU's pace", "{:.1f}", through[1], "Asked directly", direct[1])
    yield Row("TTFT of that stream", "{:.1f} ms", through[0], "Asked directly", direct[0], less_is_better=True)


def measure_requests(_options: Namespace) -> Iterator[Row]:
    asked = Namespace(model=Path(fetched("fetch-model")), rounds=5, seconds=2, nginx=None, haproxy=tool("haproxy"), litellm=None)
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {router.OTHER_CORE})
    try:
        found = router.measure_requests(asked)
    finally:
        os.sched_setaffinity(0, cores)
    rates = {name: figures["rate"] for name, figures in found.items()}
    yield beside_gateways("Requests/s of a router on one core", "{:,.0f}", rates["shoal"], rates)


def measure_turn(_options: Namespace) -> Iterator[Row]:
    turn, small = turns.measure_all(Namespace(model=Path(fetched("fetch-model")), programs=[BIN], rounds=7, dynamo=None), ["later", "small"])
    for what, form, ms, side in (("CPU time to route a chat of 1 KB to another server, with the proxy", "{:.2f} ms", small, ""),
                                 ("CPU time to pass a chat of 1 KB with `--pass chat`", "{:.2f} ms", small, ", passed"),
                                 ("CPU time to route a coding agent's turn of 375 KB", "{:.1f} ms", turn, ""),
                                 ("That turn with `--pass chat`", "{:.1f} ms", turn, ", passed")):
        yield beside_gateways(what, form, ms[f"both of {BIN}{side}"], ms, less_is_better=True)


def measure_neighbours(_options: Namespace) -> Iterator[Row]:
    worst = neighbours.measure_all(Namespace(seeds=24, seconds=3))
    for at, what in enumerate(("p99 TTFT", "gap between tokens")):
        ms = {name: both[at] for name, both in worst.items()}
        yield beside_gateways(f"Added {what} beside another tenant's largest requests", "{:,.0f} ms", ms["shoal"], ms, less_is_better=True)


def peer_of(program: str) -> str:
    said = subprocess.run([program, "--help"], capture_output=True, text=True, check=False)
    return "ik_llama.cpp" if "-rtr" in said.stdout + said.stderr else "llama.cpp"


def beside_llama_bench(options: Namespace, model: str, prefill: int, runs: int, phases: dict[str, str]) -> Iterator[Row]:
    peer = peer_of(options.llama_bench)
    ours, theirs = engine.run_both(Namespace(
        model=model, bench=BIN / "bench_engine", threads=2, prefill=prefill, decode=64, streams=1, runs=runs, llama_python=None,
        llama_bench=options.llama_bench, setting=["-fa 0", "-fa 1"] if peer == "llama.cpp" else ["-rtr 0", "-rtr 1", "-rtr 1 -fa 0"]))
    for phase, text in phases.items():
        what = f"{phase}_tok_s"
        engine.compare(what, ours, theirs)
        yield Row(f"Tokens/s of the CPU engine, {text}", "{:,.0f}", statistics.median(run[what] for run in ours),
                  peer, statistics.median(run[what] for run in engine.best_setting(what, theirs)))


def measure_engine(options: Namespace) -> Iterator[Row]:
    """In Q4_K, which people serve, and with layers as wide as a 1B model's."""
    with tempfile.TemporaryDirectory() as folder:
        model = f"{folder}/wide.gguf"
        subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", model, *engine.WIDE.split()], check=True, stdout=sys.stderr)
        yield from beside_llama_bench(options, model, 512, 5, {"prefill": "prefill", "decode": "decode"})


def measure_depth(options: Namespace) -> Iterator[Row]:
    yield from beside_llama_bench(options, fetched("fetch-model"), 6144, 3, {"decode": "decode behind 6,144 tokens"})


def measure_serving(options: Namespace) -> Iterator[Row]:
    rates = serving.measure_all(Namespace(model=None, llama_server=options.llama_server, requests=serving.REQUESTS, setting=None))
    for load, (ours, theirs) in rates.items():
        yield Row(f"Tokens/s of {serving.USERS} chats at once on Granite 1B, {load}", "{:,.0f}", ours, peer_of(options.llama_server), theirs)


def measure_commits(_options: Namespace) -> Iterator[Row]:
    rates = commits.beside_etcd(Namespace(etcd=tool("etcd"), rounds=3, seconds=2))
    for writers, text in ((1, "one writer"), (64, "64 writers")):
        yield Row(f"Commits/s of the control plane, {text}", "{:,.0f}", rates["shoal", writers], "etcd", rates["etcd", writers])


# Each with the option that it needs.
MEASUREMENTS = {"kill": (measure_kill, None), "cache": (measure_cache, None), "routing": (measure_routing, "traces"),
                "vllm": (measure_vllm, None),
                "scaling": (measure_scaling, "traces"), "overhead": (measure_overhead, None), "requests": (measure_requests, None),
                "turn": (measure_turn, None), "neighbours": (measure_neighbours, None),
                "engine": (measure_engine, "llama-bench"), "depth": (measure_depth, "llama-bench"),
                "serving": (measure_serving, "llama-server"), "commits": (measure_commits, None)}


def busy_cores() -> float:
    """Over one second."""
    def ticks() -> int:
        user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
        return user + nice + system

    before = ticks()
    time.sleep(1)
    return (ticks() - before) / os.sysconf("SC_CLK_TCK")


def read_options() -> Namespace:
    parser = argparse.ArgumentParser("tools/benchmarks", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help="run only these measurements")
    parser.add_argument("--llama-bench", metavar="PROGRAM", help="of ik_llama.cpp or llama.cpp, built for this processor")
    parser.add_argument("--llama-server", metavar="PROGRAM", help="likewise")
    parser.add_argument("--traces", type=Path, metavar="FOLDER", help=f"has {', '.join(TRACES)}; docs/BENCHMARKS.md names their sources")
    options = parser.parse_args()
    if unknown := set(options.names) - set(MEASUREMENTS):
        parser.error(f"there is no measurement '{min(unknown)}'; choose from {', '.join(MEASUREMENTS)}")
    for flag, program in (("--llama-bench", options.llama_bench), ("--llama-server", options.llama_server)):
        if program and not shutil.which(program):
            parser.error(f"{flag}: {program} is not a program")
    if absent := [name for name in TRACES if options.traces and not (options.traces / name).is_file()]:
        parser.error(f"--traces: {options.traces} has no {absent[0]}; docs/BENCHMARKS.md names its source")
    return options


def build() -> None:
    for command in (["cmake", "--preset", "release", "--log-level=WARNING", "-DSHOAL_TESTS=ON"], ["ninja", "-C", "build/release", *PROGRAMS]):
        if subprocess.run(command, cwd=ROOT, stdout=sys.stderr, check=False).returncode != 0:
            sys.exit("benchmarks: the build failed; see above")


def main() -> int:
    options, rows, notes, status = read_options(), [], [], 0
    if "SHOAL_BIN" not in os.environ:
        build()
    names = options.names or [name for name in MEASUREMENTS if name != "scaling"]
    for number, name in enumerate(names, 1):
        measure, needs = MEASUREMENTS[name]
        if needs and not getattr(options, needs.replace("-", "_")):
            notes.append(f"{name}: not measured; it needs --{needs}.")
            continue
        print(f"== {name} ({number} of {len(names)})", file=sys.stderr)
        if (busy := busy_cores()) > BUSY_CORES:
            notes.append(f"{name}: other programs used {busy:.1f} cores; measure it again on an idle machine.")
        try:
            with contextlib.redirect_stdout(sys.stderr):
                rows += list(measure(options))
        except (Exception, SystemExit):  # the other rows are still worth having
            traceback.print_exc()
            notes.append(f"{name}: failed; see above.")
            status = 1
    version = subprocess.check_output([BIN / "shoal", "--version"], text=True).splitlines()[0]
    print("| Measurement | shoal | Peer | shoal is |", "|---|---|---|---|", *rows, "",
          f"{version} on {engine.cpu_name()}, {len(os.sched_getaffinity(0))} cores.", *notes, sep="\n")
    return status


if __name__ == "__main__":
    sys.exit(main())
