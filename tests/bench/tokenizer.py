#!/usr/bin/env python3
"""tokenizer: shoal's tokenizers beside the Python packages `tokenizers` and `tiktoken`, one thread each, in one run.

Usage: tokenizer.py --bench build/release/bin/bench_tokenizer --peers VENV/bin/python [--runs 5]
                     --model FOLDER [--model FOLDER ...] FILE...

Times are the encoding thread's CPU time on all sides, so that a machine that others use tells the truth, nearly; loading is
by the clock. Every FOLDER holds a tokenizer.json; a *.tiktoken beside it (ranks) is run through tiktoken with the folder's own Split
pattern. Runs alternate; the best of each is compared, and the ids must be the same. Then, per model, three texts that
are hard on purpose: one letter, spaces, and combining marks, 1 MB and 2 MB of each.

The virtual environment: python3 -m venv VENV && VENV/bin/pip install tokenizers==0.23.3 tiktoken==0.14.0. Texts must not
repeat themselves (all sides cache words): 1 MB of WikiText-2's test set, of the C files of a Debian source package
(libuv1), and of the Chinese lines of Debian's manpages-zh will do.
"""
import argparse
import json
import os
import subprocess
import sys
import tempfile

PEER = r"""
import base64, glob, json, os, sys, time
folder, runs, files = sys.argv[1], int(sys.argv[2]), sys.argv[3:]
os.environ["TOKENIZERS_PARALLELISM"] = "false"
import tokenizers, tiktoken
begin = time.perf_counter()
peer = tokenizers.Tokenizer.from_file(folder + "/tokenizer.json")
print(json.dumps({"load_ms": (time.perf_counter() - begin) * 1e3}))
ranks = glob.glob(folder + "/*.tiktoken")
other = None
if ranks:
    table = {base64.b64decode(a): int(b) for a, b in (line.split() for line in open(ranks[0], "rb") if line.strip())}
    rules = json.load(open(folder + "/tokenizer.json"))["pre_tokenizer"]
    gpt2 = r"'(?:[sdmt]|ll|ve|re)| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+"
    pattern = gpt2 if rules["type"] == "ByteLevel" else rules["pretokenizers"][0]["pattern"]["Regex"]
    other = tiktoken.Encoding("peer", pat_str=pattern, mergeable_ranks=table, special_tokens={})

def total(ids):
    value = 0
    for i in ids:
        value = (value * 1000003 + i) % 2147483647
    return value

def best(encode, text):
    times = []
    for _ in range(runs):
        begin = time.thread_time()
        ids = encode(text)
        times.append((time.thread_time() - begin) * 1e3)
    return min(times), total(ids if isinstance(ids, list) else ids.ids)

for file in files:
    text = open(file, encoding="utf-8").read()
    ms, value = best(lambda t: peer.encode(t, add_special_tokens=False), text)
    row = {"file": file, "tokenizers_ms": ms, "tokenizers_sum": value}
    if other:
        try:
            row["tiktoken_ms"], row["tiktoken_sum"] = best(other.encode_ordinary, text)
        except BaseException as why:
            row["tiktoken_error"] = repr(why)[:60]
    print(json.dumps(row), flush=True)
"""


def lines(command):
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    return [json.loads(line) for line in done.stdout.splitlines()]


def hard_texts(folder):
    """Files of one letter, of spaces and of combining marks (U+0301 behind one letter), 1 and 2 MB."""
    files = []
    for name, unit in (("letter", "a"), ("spaces", " "), ("marks", "\u0301")):
        for size in (1, 2):
            path = os.path.join(folder, f"{name}-{size}MB")
            with open(path, "w", encoding="utf-8") as file:
                file.write(unit * (size * 1000000 // len(unit.encode())))
            files.append(path)
    return files


def compare(options, model, files, runs):
    ours, theirs = [], []
    for _ in range(2):
        ours.append(lines([options.bench, "-r", str(runs), model] + files))
        if options.peers:
            theirs.append(lines([options.peers, "-c", PEER, model, str(max(1, runs // 2))] + files))
    load = f"{os.path.basename(model)}: load {min(rows[0]['load_ms'] for rows in ours):.0f} ms, {ours[0][0]['added_mib']:.0f} MiB"
    if theirs:
        load += f"; tokenizers {min(rows[0]['load_ms'] for rows in theirs):.0f} ms"
    print(load)
    same = True
    for i, row in enumerate(ours[0][1:], 1):
        mine = min(rows[i]["ms"] for rows in ours)
        line = f"  {os.path.basename(row['file'])}: shoal {mine:.1f} ms, {row['bytes'] / mine / 1e3:.1f} MB/s"
        for peer in ("tokenizers", "tiktoken"):
            times = [rows[i][peer + "_ms"] for rows in theirs if peer + "_ms" in rows[i]]
            if not times:
                continue
            equal = theirs[0][i][peer + "_sum"] == row["sum"]
            same = same and equal
            line += f"; {peer} {min(times):.1f} ms, ratio {min(times) / mine:.2f}" + ("" if equal else " IDS DIFFER")
        print(line, flush=True)
    return same


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bench", default="build/release/bin/bench_tokenizer")
    parser.add_argument("--peers")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--model", action="append", required=True)
    parser.add_argument("--no-hard", action="store_true")
    parser.add_argument("files", nargs="*")
    options = parser.parse_args()
    print(f"load average {os.getloadavg()[0]:.1f}")
    same = True
    with tempfile.TemporaryDirectory() as folder:
        for model in options.model:
            same = compare(options, model, options.files, options.runs) and same
            if not options.no_hard:
                same = compare(options, model, hard_texts(folder), 2) and same
    return 0 if same else 1


if __name__ == "__main__":
    sys.exit(main())
