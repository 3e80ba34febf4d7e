"""serving: tokens/s of 16 chats at once, through shoal's router and from the server of llama.cpp or ik_llama.cpp.

    .venv/bin/python tests/bench/serving.py --llama-server PROGRAM [--model GGUF] [--setting='-fa on']... [--requests N]

Both get the same GGUF, two threads, 16 streams and 1,024 tokens of context for each. The default model is Granite 3.1 1B-A400M,
which is downloaded and rounded to Q4_K_M once. `shoal bench` keeps 16 requests open until it has sent --requests, with the same
answer lengths of 32 to 96 tokens for both: once with prompts of 256 new tokens, and once with 64 new tokens behind a shared prefix of
512. The result is the generated tokens divided by the time of the whole run. Prompts are random words, so shoal runs without
speculation. They go to /v1/completions, since ik_llama.cpp's server exits when a chat's answer is not UTF-8. The peer runs once
for each --setting with the first load, and its best setting also serves the second.

Without --llama-server, shoal's default steps are compared with steps of 100 ms. Each line has the pauses between tokens, too.
"""

import argparse
import contextlib
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.bench.other_engines import get, listening  # noqa: E402
from tests.e2e.cluster import BIN, Cluster, wait_for  # noqa: E402

MODEL = "ibm-granite/granite-3.1-1b-a400m-instruct"
USERS, THREADS, CONTEXT, REQUESTS = 16, 2, 1024, 32
LOADS = {"new prompts": ["--prompt", "256"], "shared prefix": ["--prompt", "576", "--prefix", "512"]}


def default_model() -> Path:
    path = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "shoal/models/granite-3.1-1b-a400m-Q4_K_M.gguf")
    if not path.exists():
        subprocess.run([BIN / "shoal", "quantize", MODEL, "--type", "Q4_K_M", "--quick", "-o", path], check=True, stdout=sys.stderr)
    return path


def tokens_per_s(name: str, load: str, requests: int, *server: str) -> float:
    words = (BIN / "shoal", "bench", *server, *LOADS[load], "--answer", "32..96", "--users", USERS, "--api", "completions",
             "--requests", requests, "-o", "json")
    begin = time.monotonic()
    report = json.loads(subprocess.check_output([str(word) for word in words], stderr=subprocess.DEVNULL))
    assert report["requests"]["failed"] == 0, report["failures"]
    rate = float(report["tokens"]["answer"]["actual"]) * requests / (time.monotonic() - begin)
    print(f"{load}: {rate:6.1f} tokens/s  {name}  {json.dumps(report['tokens'])}  {json.dumps(report['pause_ms'])}", flush=True)
    return rate


def measure_shoal(model: Path, load: str, requests: int, *options: str) -> float:
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, model, "--nodes", 1, "--coordinators", 1, "--context", CONTEXT, "--pool-tokens", USERS * CONTEXT,
                          "--speculation", "off", *options).up()
        try:
            return tokens_per_s(" ".join(["shoal", *options]), load, requests, "--dir", folder)
        finally:
            cluster.down()


def measure_peer(program: str, setting: str, model: Path, load: str, requests: int) -> float:
    with contextlib.ExitStack() as stack:
        port, _ = listening(stack, program, "--model", str(model), "--threads", str(THREADS), "--parallel", str(USERS),
                            "--ctx-size", str(USERS * CONTEXT), "--log-disable", *shlex.split(setting))
        wait_for("the server", lambda: get(port, "/health"), 300)
        return tokens_per_s(f"llama-server {setting}", load, requests, "--url", f"http://127.0.0.1:{port}/v1")


def measure_all(options: argparse.Namespace) -> dict[str, tuple[float, float]]:
    """For each load, the tokens/s of shoal and of the peer."""
    model, rates = options.model or default_model(), {}
    is_fork = "-rtr" in subprocess.run([options.llama_server, "--help"], capture_output=True, text=True, check=False).stdout
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:THREADS])  # shoal's engine takes all that it may use
    settings = options.setting or (["-fa on -rtr", "-fa off -rtr"] if is_fork else ["-fa on", "-fa off"])
    for load in LOADS:
        ours = measure_shoal(model, load, options.requests)
        theirs, best = max((measure_peer(options.llama_server, setting, model, load, options.requests), setting) for setting in settings)
        rates[load], settings = (ours, theirs), [best]
        print(f"{load}: shoal is {ours / theirs:.2f} times as fast as llama-server {best}")
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--llama-server", metavar="PROGRAM")
    parser.add_argument("--model", type=Path, metavar="GGUF")
    parser.add_argument("--setting", action="append")
    parser.add_argument("--requests", type=int, default=REQUESTS)
    options = parser.parse_args()
    if options.llama_server:
        measure_all(options)
        return
    for load in LOADS:
        now, fixed = (measure_shoal(options.model or default_model(), load, options.requests, *more) for more in ((), ("--step-budget", "100ms")))
        print(f"{load}: the default gives {now / fixed:.2f} times the tokens/s")


if __name__ == "__main__":
    main()
