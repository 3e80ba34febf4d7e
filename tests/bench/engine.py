#!/usr/bin/env python3
"""engine: the engine beside llama.cpp on one model, in alternating runs; medians and bests of both, and their ratios.

Usage: engine.py --model PATH [--shoal build/release/bin/shoal] [--bench build/release/bin/bench_engine]
                 [--llama-python VENV/bin/python] [--threads 2] [--prefill 512] [--decode 128] [--runs 5]
                 [--streams N | --depth N | --first] [--llama-bench PATH [--setting='-rtr 1']...]

Measures `shoal run` as a user has it (--shoal, the default), or the bare decoder (--bench), which also prints its share
of the machine's read bandwidth. Of one thread its CPU time counts then, for machines that others use. The peer is
--llama-python, or the llama-bench of llama.cpp or of a fork. Its first round tries each --setting, and the best
one for each phase runs in the others. Instead of a prompt and an answer (not with --llama-bench):

  --streams N   N streams at once, each of --prefill tokens in and --decode out: all tokens per second
  --depth N     decode behind N tokens, and attention's share of the read bandwidth; by the bare decoder
  --first       from the command to the first token after a prompt of --prefill tokens; the file is in the page cache

The virtual environment: python3 -m venv VENV && VENV/bin/pip install llama-cpp-python==0.3.36 (built natively from its
source, about 4 minutes on two cores). Several threads want an idle machine: llama.cpp's wait without sleeping.
"""
import argparse
import json
import os
import re
import shlex
import statistics
import subprocess
import sys
import time

BENCH = "build/release/bin/bench_engine"
# For tests/support/tiny_model.py: 690M random weights, far more than a processor's caches hold.
WIDE = "--type Q4_K --dim 2048 --heads 32 --kv-heads 8 --head-dim 64 --ffn 8192 --layers 8 --context 4096 --padding 49152"
WIDE_LAYERS_SHARE = 0.83  # of a step's weights; the rest are the output layer, which prefill skips


def figures_of(line):
    return {key: float(value) for key, value in re.findall(r"(\w+)=([0-9.]+)(?=\s)", line)}


def run_engine(options):
    out = figures_of(subprocess.run([options.bench, "-t", str(options.threads), "-p", str(options.prefill), "-d",
                                     str(options.decode), "-s", str(options.streams), "-r", "1", options.model],
                                    check=True, capture_output=True, text=True).stdout)
    seconds = options.prefill / out["prefill_tok_s"] + options.decode / out["decode_tok_s"]
    # A step must read the weights once, and multiplies at prefill's rate at best.
    share = max(out["decode_share_of_bandwidth"], out["decode_tok_s"] / (WIDE_LAYERS_SHARE * out["prefill_tok_s"]))
    return {"all_tok_s": (options.prefill + options.decode) / seconds, "decode_share_of_limit": share, **out}


def run_shoal(options):
    """Requests of plain ids through `shoal run`, greedy, end ids ignored; the rates are its own --stats."""
    decode = 1 if options.first else options.decode
    requests = [{"id": stream, "ids": [((i + stream) * 7919 + 13) % 32000 for i in range(options.prefill)],
                 "max_tokens": decode} for stream in range(options.streams)]
    begin = time.perf_counter()
    text = subprocess.run([options.shoal, "run", options.model, "--jsonl", "--ignore-eos", "--stats", "--threads",
                           str(options.threads)], input="".join(json.dumps(request) + "\n" for request in requests),
                          check=True, capture_output=True, text=True).stderr
    if options.first:
        return {"first_token_s": time.perf_counter() - begin}
    steps = re.findall(r"(prefill|decode) \d+ tokens in ([0-9.]+) s \(([0-9.]+) tok/s\)", text)
    seconds = sum(float(s) for _, s, _ in steps)
    return {"all_tok_s": options.streams * (options.prefill + decode) / seconds,
            **{f"{what}_tok_s": float(rate) for what, _, rate in steps}}


def llama_command(options):
    script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "yardstick.py")
    numbers = [options.threads, options.prefill, options.decode, "--streams", options.streams, "--depth", options.depth]
    own_time = options.threads == 1 and (options.bench or options.depth)
    return [options.llama_python, script, options.model, *map(str, numbers), *["--first"] * options.first,
            *["--cpu-time"] * bool(own_time)]


def run_llama(options):
    text = subprocess.run(llama_command(options), check=True, capture_output=True, text=True).stdout
    return json.loads(text.splitlines()[-1])


def run_llama_bench(options, setting):
    """It decodes behind the prompt, as we do: by -gp where it has that, and otherwise by -d."""
    usage = subprocess.run([options.llama_bench, "--help"], check=False, capture_output=True, text=True).stdout
    command = [options.llama_bench, "-m", options.model, "-t", str(options.threads), "-r", "1", "-o", "json",
               *shlex.split(setting)]
    prompt = ["-p", str(options.prefill), "-n", "0"]
    if "-gp " in usage:
        calls = [[*prompt, "-gp", f"{options.prefill},{options.decode}"]]
    else:
        calls = [prompt, ["-p", "0", "-n", str(options.decode), "-d", str(options.prefill)]]
    rows = []
    for call in calls:
        done = subprocess.run(command + call, check=False, capture_output=True, text=True)
        if done.returncode != 0:
            raise SystemExit(f"engine.py: {shlex.join(command + call)} failed: {done.stderr[-500:]}")
        rows += json.loads(done.stdout[done.stdout.index("["):])
    return {"setting": setting, **{"decode_tok_s" if row["n_gen"] else "prefill_tok_s": row["avg_ts"] for row in rows}}


def best_setting(what, runs):
    """The runs of the setting with the highest median, of those that are still in the race."""
    by_setting = {}
    for run in runs:
        by_setting.setdefault(run.get("setting"), []).append(run)
    return max(by_setting.values(), key=lambda some: (len(some), statistics.median(run[what] for run in some)))


class Waiting:
    """A program that has computed a long prompt and decodes a little for each line."""

    def __init__(self, command):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self):
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit(f"engine.py: {self.process.args[0]} ended early")
        return json.loads(line) if line.startswith("{") else figures_of(line)

    def end(self):
        self.process.stdin.close()
        self.process.wait()


def run_deep(options):
    """Each side's first run waits for its prompt, so the other's is not beside it."""
    sides = [Waiting([options.bench or BENCH, "-t", str(options.threads), "-d", str(options.decode), "-r",
                      str(options.runs + 1), "--depth", str(options.depth), options.model])]
    sides[0].run()
    if options.llama_python:
        sides.append(Waiting(llama_command(options)))
        sides[1].run()
    rounds = [[side.run() for side in sides] for _ in range(options.runs)]
    for side in sides:
        side.end()
    return [runs[0] for runs in rounds], [runs[1] for runs in rounds if len(runs) > 1]


def run_both(options):
    ours, theirs, settings = [], [], options.setting or [""]
    for _ in range(options.runs):
        ours.append(run_engine(options) if options.bench else run_shoal(options))
        if options.llama_python:
            theirs.append(run_llama(options))
        elif options.llama_bench:
            theirs += [run_llama_bench(options, setting) for setting in settings]
            settings = sorted({best_setting(what, theirs)[0]["setting"] for what in ("prefill_tok_s", "decode_tok_s")})
    return ours, theirs


def cpu_name():
    with open("/proc/cpuinfo", encoding="utf-8") as file:
        return next((line.split(":", 1)[1].strip() for line in file if line.startswith("model name")), "unknown")


def compare(what, ours, theirs):
    """Rates, or seconds, of which less is better; the ratio says how many times as fast we are."""
    best = min if what.endswith("_s") and not what.endswith("tok_s") else max
    ours = [run[what] for run in ours]
    line = f"{what}: shoal median {statistics.median(ours):.2f}, best {best(ours):.2f}"
    if theirs:
        theirs = best_setting(what, theirs)
        peer = f"llama-bench {theirs[0]['setting']}".strip() if "setting" in theirs[0] else "llama.cpp"
        theirs = [run[what] for run in theirs]
        ratios = [statistics.median(ours) / statistics.median(theirs), best(ours) / best(theirs)]
        medians, bests = ratios if best is max else [1 / ratio for ratio in ratios]
        line += (f"; {peer} median {statistics.median(theirs):.2f}, best {best(theirs):.2f}; ratio of medians "
                 f"{medians:.2f}, of bests {bests:.2f}")
    print(line)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", required=True)
    parser.add_argument("--shoal", default="build/release/bin/shoal")
    parser.add_argument("--bench")
    peer = parser.add_mutually_exclusive_group()
    peer.add_argument("--llama-python")
    peer.add_argument("--llama-bench")
    parser.add_argument("--setting", action="append")
    parser.add_argument("--threads", type=int, default=2)
    parser.add_argument("--prefill", type=int, default=512)
    parser.add_argument("--decode", type=int, default=128)
    parser.add_argument("--runs", type=int, default=5)
    work = parser.add_mutually_exclusive_group()
    work.add_argument("--streams", type=int, default=1)
    work.add_argument("--depth", type=int, default=0)
    work.add_argument("--first", action="store_true")
    options = parser.parse_args()
    if options.bench and options.first:
        parser.error("--first measures shoal run, not --bench")
    if options.llama_bench and (options.first or options.depth or options.streams > 1):
        parser.error("--llama-bench measures one prompt and its answer")
    ours, theirs = run_deep(options) if options.depth else run_both(options)
    print(f"cpu {cpu_name()}, {options.threads} threads, load {os.getloadavg()[0]:.1f}")
    if options.llama_python:
        print(f"llama-cpp-python {theirs[0]['version']}: {theirs[0]['system']}")
    wanted = (["first_token_s"] if options.first else ["all_tok_s"] if options.streams > 1 else ["decode_tok_s"]
              if options.depth else ["prefill_tok_s", "decode_tok_s"])
    for what in wanted:
        compare(what, ours, theirs)
    more = {"decoder_open_ms": "ms to open the decoder", "read_gb_s": "GB/s are read at most",
            "decode_share_of_bandwidth": "of that by decode", "attention_share_of_bandwidth": "of that by attention",
            "decode_share_of_limit": "of the limit that reading or multiplying sets, if the model is WIDE"}
    for what, meaning in more.items():
        if what in ours[0]:
            print(f"median {statistics.median(run[what] for run in ours):.2f} {meaning}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
