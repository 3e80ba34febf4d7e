"""load: whether `shoal bench` tells the truth, and how much load it can make.

    .venv/bin/python tests/bench/load/load.py [delays] [find] [alarms] [speed] [rates] [shoal] [llama] [--rounds N]

delays  a scripted server's known delays must come out within 2 ms at p50 and p90, and its stall of 2 s must show in the p99
find    --find must end just below the known capacity of a scripted server
alarms  of 100 comparisons of equal runs at most 5 may fail; those with a slower server should
speed   requests and events a second on one core, beside GuideLLM with one worker process
rates   5,000 requests/s and 100,000 events/s in an open loop, without being limited by the client
shoal   medians must be within 5 % of GuideLLM's, against shoal with the demo model
llama   the same against llama-server

SHOAL_BIN names the programs, and must have bench_scripted. Exits with 1 if a requirement is missed.
On a busy machine, run `delays` and `alarms` under `chrt -r 1`: a wait for a core is a true delay of some milliseconds.
"""

import argparse
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import BIN, PATIENCE, Cluster, wait_for  # noqa: E402
from tests.e2e.fleet import free_port  # noqa: E402

CLIENT_CORE, SERVER_CORE = sorted(os.sched_getaffinity(0))[:2]
ON_CLIENT_CORE, ON_SERVER_CORE = ["taskset", "-c", str(CLIENT_CORE)], ["taskset", "-c", str(SERVER_CORE)]
GUIDELLM_SETTINGS = {"HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1", "DO_NOT_TRACK": "1", "GUIDELLM__MAX_WORKER_PROCESSES": "1"}
TOKENIZER = "HuggingFaceTB/SmolLM2-135M-Instruct"
ANSWER_TOKENS = 16  # against real servers
missed: list[str] = []


def require(holds: bool, what: str) -> None:
    print(f"{'ok    ' if holds else 'MISSED'}  {what}", flush=True)
    if not holds:
        missed.append(what)


def fetched(tool: str, *words: str) -> Path:
    return Path(subprocess.check_output([ROOT / "tools" / tool, *words], text=True).splitlines()[-1])


@contextmanager
def scripted(ttft_ms: float, tpot_ms: float, slots: int = 0, jitter: float = 0) -> Iterator[tuple[str, int]]:
    """Its URL and process id."""
    words = [*ON_SERVER_CORE, BIN / "bench_scripted", ttft_ms * 1000, tpot_ms * 1000, slots, jitter]
    with subprocess.Popen(list(map(str, words)), stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            yield f"http://127.0.0.1:{int(server.stdout.readline())}/v1", server.pid
        finally:
            server.kill()


def bench(url: str, options: str, key: str = "none") -> Any:
    done = subprocess.run([*ON_CLIENT_CORE, BIN / "shoal", "bench", "--url", url, "--key", key, "-o", "json", *options.split()],
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def guidellm(url: str, profile: str, requests: int, lengths: tuple[int, int], seed: int = 1, key: str = "none") -> Any:
    """The metrics of its one benchmark. It has several processes, and may use both cores: confined to one, it did not finish."""
    program = fetched("fetch-test-tool", "guidellm")
    download = f"import huggingface_hub as h; print(h.snapshot_download('{TOKENIZER}', allow_patterns=['*.json', '*.txt']))"
    tokenizer = subprocess.check_output([program.with_name("python"), "-c", download], text=True, stderr=subprocess.DEVNULL,
                                        env={**os.environ, "HF_HUB_DISABLE_TELEMETRY": "1"}).strip()
    with tempfile.TemporaryDirectory() as folder:
        done = subprocess.run(
            ["timeout", "-k", "5", f"{120 * PATIENCE:.0f}", program, "run",
             "--backend", f"kind=openai_http,target={url.removesuffix('/v1')},api_key={key}",
             "--profile", profile, "--constraint", f"kind=max_requests,count={requests}", "--seed", f"kind=static,value={seed}",
             "--data", f"kind=synthetic_text,prompt_tokens={lengths[0]},output_tokens={lengths[1]}",
             "--tokenizer", f"kind=hf_auto,model={tokenizer}", "--output", f"kind=json,path={folder}/result.json",
             "--disable-console"], capture_output=True, text=True, cwd=folder, env={**os.environ, **GUIDELLM_SETTINGS}, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(Path(folder, "result.json").read_text())["benchmarks"][0]["metrics"]


def delays(_rounds: int) -> None:
    for ttft_ms, tpot_ms, tokens, load in ((100, 10, 21, "--rate 100"), (7.5, 2.5, 5, "--rate 500"), (50, 5, 11, "--users 8")):
        with scripted(ttft_ms, tpot_ms) as (url, _):
            result = bench(url, f"{load} --prompt 1000 --answer {tokens} --for 4s")
        known = {"ttft_ms": ttft_ms, "tpot_ms": tpot_ms, "latency_ms": ttft_ms + (tokens - 1) * tpot_ms}
        for name, value in known.items():
            errors = [result[name][at] - value for at in ("p50", "p90", "p99")]
            # The p99 is shown but not required: it has the moments in which the machine ran neither server nor client.
            require(max(map(abs, errors[:2])) < 2, f"{load}: {name} is {value:g}; p50, p90 and p99 are off by "
                    + ", ".join(f"{error:+.2f}" for error in errors))
    for load, shows in (("--rate 50", True), ("--users 1", False)):
        with scripted(10, 1) as (url, pid):
            threading.Timer(3, os.kill, (pid, signal.SIGSTOP)).start()
            threading.Timer(5, os.kill, (pid, signal.SIGCONT)).start()
            ttft = bench(url, f"{load} --answer 11 --for 8s")["ttft_ms"]
        said = f"{load}: with a stall of 2 s, the first token's p50 is {ttft['p50']:.0f} ms and its p99 {ttft['p99']:.0f} ms"
        if shows:
            require(ttft["p99"] > 1800 and ttft["p50"] < 12, said)
        else:
            print(f"        {said} (a closed loop hides it)")


def find(_rounds: int) -> None:
    with scripted(20, 2, slots=4) as (url, _):  # 40 ms in each of four slots: 100 requests/s
        result = bench(url, "--find --ttft 200ms --arrivals even --answer 11")["find"]
    require(result["confirmed"] and 94 <= result["rate_low"] <= 103,
            f"a capacity of 100 requests/s is found at {result['rate_low']} to {result['rate_high']}, "
            f"in {len(result['steps'])} steps")


def alarms(_rounds: int) -> None:
    """The server is 60 % busy and its times vary, so requests queue and slow ones come in runs."""
    def compare(number: int, slowdown: float) -> tuple[bool, bool]:
        with tempfile.TemporaryDirectory() as folder:
            files = [Path(folder, "before.json"), Path(folder, "after.json")]
            for side, file in enumerate(files):
                factor = slowdown if side == 1 else 1
                seed = 2 * number + 1 + side * (number % 2)  # every other pair differs in its arrivals, too
                with scripted(15 * factor, 3 * factor, slots=4, jitter=0.8) as (url, _):
                    file.write_text(json.dumps(bench(url, f"--rate 100 --prompt 16 --answer 4 --for 6s --seed {seed}")))
            usual, strict = (subprocess.run([BIN / "shoal", "bench", "compare", *files, *more], capture_output=True, text=True,
                                            check=False) for more in ([], ["--tolerance", "0"]))
            assert {usual.returncode, strict.returncode} <= {0, 1}
            if usual.returncode == 1 and slowdown == 1:
                print(f"a false alarm in pair {number}:\n{usual.stdout}{usual.stderr}", flush=True)
            return usual.returncode == 1, strict.returncode == 1

    with ThreadPoolExecutor(20) as pool:
        equal = list(pool.map(compare, range(100), [1] * 100))
        slower = list(pool.map(compare, range(20), [1.3] * 20))
    failed, failed_strictly = (sum(column) for column in zip(*equal, strict=True))
    require(failed <= 5, f"{failed} of 100 comparisons of equal runs fail; {failed_strictly} with --tolerance 0")
    found = sum(fails for fails, _ in slower)
    require(found >= 18, f"{found} of 20 comparisons with a server that is 30 % slower fail")


def speed(_rounds: int) -> None:
    with scripted(0, 0) as (url, _):
        ours = bench(url, "--users 64 --prompt 256 --answer 8 --for 3s")["throughput"]["requests_per_s"]
        theirs = guidellm(url, "kind=concurrent,streams=64", 600, (256, 8))["requests_per_second"]["successful"]["mean"]
    require(ours >= 10 * theirs, f"requests/s of 8 tokens: {ours:,.0f}; GuideLLM {theirs:,.0f} ({ours / theirs:.0f} times)")
    with scripted(0, 1) as (url, _):
        ours = bench(url, "--users 256 --prompt 256 --answer 200 --for 3s")["throughput"]["answer_tokens_per_s"]
        theirs = guidellm(url, "kind=concurrent,streams=256", 512, (256, 200))["output_tokens_per_second"]["successful"]["mean"]
    require(ours >= 10 * theirs, f"events/s: {ours:,.0f}; GuideLLM {theirs:,.0f} ({ours / theirs:.0f} times)")


def rates(_rounds: int) -> None:
    for rate, tokens, tpot_ms in ((5000, 8, 0), (5000, 20, 10), (500, 200, 10)):
        with scripted(10, tpot_ms) as (url, _):
            result = bench(url, f"--rate {rate} --prompt 256 --answer {tokens} --for 5s")
        served = result["throughput"]
        require(not result["client"]["limited"] and result["requests"]["failed"] == 0 and served["requests_per_s"] > 0.95 * rate,
                f"open loop: {served['requests_per_s']:,.0f} requests/s and {served['answer_tokens_per_s']:,.0f} events/s, "
                f"with a send delay of {result['send_delay_ms']['p99']:.2f} ms at p99")


class Server(NamedTuple):
    url: str
    key: str = "none"
    logs: Path | None = None  # the folder with a router's log


@contextmanager
def shoal_server(model: Path) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, model, "--nodes", 1, "--coordinators", 1, "--port", free_port())
        cluster.within = ON_SERVER_CORE
        cluster.up()
        try:
            yield Server(cluster.url, cluster.api_key, cluster.folder / "logs")
        finally:
            cluster.down()


@contextmanager
def llama_server(model: Path) -> Iterator[Server]:
    port = free_port()
    words = [*ON_SERVER_CORE, fetched("fetch-engine", "llama.cpp"), "-m", model, "--host", "127.0.0.1", "--port", port,
             "--threads", 1, "--parallel", 1, "--ctx-size", 1024, "--cache-ram", 0]

    def is_up() -> bool:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/health", timeout=5):
                return True
        except OSError:
            return False

    with subprocess.Popen(list(map(str, words)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            wait_for("llama-server", is_up)
            yield Server(f"http://127.0.0.1:{port}/v1")
        finally:
            server.kill()


def logged(logs: Path, count: int) -> dict[str, list[float]]:
    """The router's own times of the answers of ANSWER_TOKENS, once there are so many."""
    def rows() -> list[tuple[str, str]] | None:
        text = "".join(path.read_text() for path in logs.glob("r*.log"))
        found = re.findall(rf"event=request .* completion={ANSWER_TOKENS} .*first_ms=(\d+) total_ms=(\d+)", text)
        return found if len(found) >= count else None

    first, total = ([float(ms) for ms in column] for column in zip(*wait_for("the router's log", rows), strict=True))
    return {"ttft_ms": first, "latency_ms": total,
            "tpot_ms": [(end - begin) / (ANSWER_TOKENS - 1) for begin, end in zip(first, total, strict=True)]}


def require_alike(what: str, pairs: list[tuple[float, float]]) -> None:
    ours, theirs = (statistics.median(column) for column in zip(*pairs, strict=True))
    require(abs(ours / theirs - 1) <= 0.05, f"{what} {ours:.4g}; GuideLLM {theirs:.4g} ({ours / theirs - 1:+.1%}); rounds: "
            + ", ".join(f"{a:.4g}/{b:.4g}" for a, b in pairs))


def beside_guidellm(start: Callable[[Path], AbstractContextManager[Server]], requests: int, rounds: int) -> None:
    """One user, so that both make the same load. The two take turns, and ours asks for the prompt length that theirs got.

    A shared machine changes its speed by more than 5 % between turns. Dividing each median by the router's own, of the same
    requests, tells that apart from a difference between the tools."""
    names = {"ttft_ms": ("time_to_first_token_ms", 1), "tpot_ms": ("inter_token_latency_ms", 1),
             "latency_ms": ("request_latency", 1000)}
    pairs: dict[str, list[tuple[float, float]]] = {name: [] for name in names}
    with start(fetched("fetch-model")) as server:
        for number in range(rounds):
            theirs = guidellm(server.url, "kind=synchronous", requests, (64, ANSWER_TOKENS), seed=number + 1, key=server.key)
            prompt = round(theirs["prompt_token_count"]["successful"]["median"])
            ours = bench(server.url, f"--users 1 --prompt {prompt} --answer {ANSWER_TOKENS} --requests {requests}", server.key)
            for name, (their_name, scale) in names.items():
                pairs[name].append((ours[name]["p50"], theirs[their_name]["successful"]["median"] * scale))
        own = logged(server.logs, 2 * rounds * requests) if server.logs is not None else {}
    for name, values in pairs.items():
        require_alike(name, values)
    for name, times in own.items():
        assert len(times) == 2 * rounds * requests
        turns = [statistics.median_low(times[at:at + requests]) for at in range(0, len(times), requests)]
        require_alike(f"{name} over the router's own", [(ours_ms / turns[2 * number + 1], theirs_ms / turns[2 * number])
                                                        for number, (ours_ms, theirs_ms) in enumerate(pairs[name])])


def shoal(rounds: int) -> None:
    beside_guidellm(shoal_server, 25, rounds)


def llama(rounds: int) -> None:
    beside_guidellm(llama_server, 12, rounds)


def main() -> int:
    parts = {part.__name__: part for part in (delays, find, alarms, speed, rates, shoal, llama)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--rounds", type=int, default=2, help="of shoal and llama")
    options = parser.parse_args()
    if set(options.parts) - set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    for name in options.parts or parts:
        print(name, flush=True)
        parts[name](options.rounds)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
