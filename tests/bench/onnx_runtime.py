#!/usr/bin/env python3
"""onnx_runtime: ONNX Runtime beside our own encoder: texts a second, in turns, and how far the vectors are apart.

Usage: .venv/bin/python tests/bench/onnx_runtime.py FOLDER GRAPH... [--bench build/release/bin/bench_encoder]

FOLDER is the model for our own encoder, and each GRAPH an export of it. Both sides get the same 32 slices of this
repository's manual: of 16 tokens, of 128, and of any length up to 128, for which ONNX Runtime needs padding. The median
of the rounds counts.
"""

import argparse
import random
import statistics
import subprocess
from pathlib import Path

import numpy as np
from tokenizers import Tokenizer

ROOT = Path(__file__).resolve().parents[2]
TEXTS = 32
CASES = [("16 tokens, one at a time", [16] * TEXTS, 1), ("16 tokens, 32 at once", [16] * TEXTS, TEXTS),
         ("128 tokens, 32 at once", [128] * TEXTS, TEXTS),
         ("8 to 128 tokens, 32 at once", random.Random(1).choices(range(8, 129), k=TEXTS), TEXTS)]


def read_ids(folder: str) -> list[int]:
    tokenizer = Tokenizer.from_file(f"{folder}/tokenizer.json")
    tokenizer.no_truncation()
    return list(tokenizer.encode((ROOT / "docs/ARCHITECTURE.md").read_text()).ids)


def run(command: list[str], lines: str) -> tuple[float, np.ndarray]:
    out = subprocess.run(command, input=lines, check=True, capture_output=True, text=True).stdout.splitlines()
    return float(out[0].split()[0]), np.loadtxt(out[1:])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder")
    parser.add_argument("graphs", nargs="+")
    parser.add_argument("--bench", default="build/release/bin/bench_encoder")
    parser.add_argument("--threads", default="2")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    library = subprocess.check_output([ROOT / "tools/fetch-test-tool", "onnxruntime"], text=True).strip()
    sides = {"shoal": [options.folder], **{Path(graph).name: ["--onnx", library, graph] for graph in options.graphs}}
    ids = read_ids(options.folder)
    for name, lengths, together in CASES:
        texts = [[ids[0], *ids[1 + 100 * i:100 * i + length - 1], ids[-1]] for i, length in enumerate(lengths)]
        lines = "".join(" ".join(map(str, text)) + "\n" for text in texts)
        command = [options.bench, "-t", options.threads, "-b", str(together), "-r", "3"]
        rounds = [{side: run(command + words, lines) for side, words in sides.items()} for _ in range(options.rounds)]
        rates = {side: together / statistics.median(each[side][0] for each in rounds) for side in sides}
        for side, rate in rates.items():
            apart = np.abs(rounds[0][side][1] - rounds[0]["shoal"][1]).max()
            print(f"{name}: {side} {rate:.0f} texts/s, ratio {rate / rates['shoal']:.2f}, apart by {apart:.1e}", flush=True)


if __name__ == "__main__":
    main()
