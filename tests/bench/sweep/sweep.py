"""sweep: times every feature through the interfaces that users call, and prints a table with the worst ratio first.

    .venv/bin/python tests/bench/sweep/sweep.py [--llama FOLDER] [PART…]

A row has the median times, by the clock, of shoal and of the fastest peer, which take turns. The ratio is the peer's time
over ours, so 2 means twice as fast. Where no peer runs here, the row has a floor: a part of the same work, which we can
approach but not beat. Texts are drawn from the manual, differently in each run. Peers and models are fetched first, and
then everything runs without a network. Nothing else should run on the machine. SHOAL_BIN names the programs.

FOLDER has llama-server, llama-quantize and llama-perplexity, built for this processor. Without it, their rows are left out:
the packaged builds use no vector instructions, and would flatter us tenfold.
"""

import argparse
import json
import os
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.bench.other_engines import fetched  # noqa: E402
from tests.bench.sweep import commands, console, encoders, gateway, text  # noqa: E402
from tests.bench.sweep.rows import Row, run  # noqa: E402
from tests.e2e.cluster import BIN  # noqa: E402
from tests.support.gateways import GATEWAYS, python_of  # noqa: E402

PARTS = {"encoders": encoders.measure, "text": text.measure, "starts": text.measure_starts, "stores": gateway.measure_stores,
         "passing": gateway.measure_passing, "pull": commands.measure_pull, "quantize": commands.measure_quantize,
         "eval": commands.measure_eval, "capacity": commands.measure_capacity, "fleet": commands.measure_fleet, "console": console.measure}
BESIDE_LLAMA = {"text", "starts", "quantize", "eval"}
MODELS = {"embed": "sentence-transformers/all-MiniLM-L6-v2", "embed-onnx": "Xenova/all-MiniLM-L6-v2 --engine onnx"}


def fetch_all() -> dict[str, str]:
    """The paths of the peers and the models."""
    return {"chat": fetched("fetch-model"), "onnxruntime": fetched("fetch-test-tool", "onnxruntime"),
            **{package: python_of(package) for package in GATEWAYS},
            **{name: run(BIN / "shoal", "pull", *words.split()).strip() for name, words in MODELS.items()}}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)} (default: all)")
    parser.add_argument("--llama", type=Path, metavar="FOLDER")
    parser.add_argument("--fetched", type=json.loads, help=argparse.SUPPRESS)
    options, rows = parser.parse_args(), list[Row]()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"there is no part '{min(unknown)}'; choose from {', '.join(PARTS)}")
    if options.fetched is None:
        os.execv(ROOT / "tests/isolated", ["isolated", sys.executable, __file__, *sys.argv[1:], "--fetched", json.dumps(fetch_all())])
    for name in options.parts or PARTS:
        if name in BESIDE_LLAMA and options.llama is None:
            print(f"{name}: not measured; it needs --llama", file=sys.stderr)
            continue
        with tempfile.TemporaryDirectory() as folder:
            for row in PARTS[name](Path(folder), options.fetched | {"llama": str(options.llama)}):
                print(f"{name}: {row}", file=sys.stderr, flush=True)
                rows.append(row)
    print("| Ratio | Measurement | shoal | The other | Which is |", "|---|---|---|---|---|", *sorted(rows, key=lambda row: (row.is_floor, row.ratio)), sep="\n")


if __name__ == "__main__":
    main()
