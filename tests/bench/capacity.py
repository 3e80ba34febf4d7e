"""capacity: what `shoal capacity` predicts, beside what `shoal bench --find` and its own --check measure.

    .venv/bin/python tests/bench/capacity.py shoal|llama.cpp [--model FILE] [--prompt LENGTH] [--answer LENGTH]
                                             [--ttft TIME] [--find] [--check SECONDS] [--rounds N]

One replica computes on one thread, which leaves a core to the router and the client. The check runs at 60 % of the
predicted highest rate. Without --model it is a seeded one of a size at which a search takes two
minutes. SHOAL_BIN names the programs; --client another `shoal` for the two commands.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import BIN, Cluster  # noqa: E402

SHAPES = {"shoal": "--dim 384 --heads 6 --kv-heads 2 --head-dim 64 --ffn 1024 --layers 6",
          "llama.cpp": "--dim 128 --heads 2 --kv-heads 2 --head-dim 64 --ffn 384 --layers 4"}
# A seeded model writes any bytes, and servers hold back half a character. So it writes only letters.
ONLY_TEXT = {"logit_bias": {str(token): 100 for token in range(104, 120)}}


def start(folder: Path, engine: str, model: Path | None) -> Cluster:
    if model is None:
        model = folder / "seeded.gguf"
        subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", model, "--type", "Q8_0", *SHAPES[engine].split()],
                       check=True, stdout=subprocess.DEVNULL)
    options = ["--nodes", "2", "--replicas", "1", "--coordinators", "1"]  # on two cores, a node has one
    if engine == "llama.cpp":
        program = subprocess.check_output([ROOT / "tools/fetch-engine", engine], text=True).splitlines()[-1]
        options += ["--engine", engine, "--engine-path", f"{engine}={program}", "--engine-arg=--threads=1",
                    "--engine-arg=--parallel=4", "--context", "2048"]
    return Cluster(folder / "cluster", model, *options).up()


def compare(name: str, predicted: float, measured: float) -> None:
    print(f"{name:22} predicted {predicted:8.2f}  measured {measured:8.2f}  error {predicted / measured - 1:+.0%}", flush=True)


def measure(cluster: Cluster, options: argparse.Namespace, calibration: Path, seed: int) -> None:
    def shoal(command: str, *words: object) -> Any:
        common = ["--dir", cluster.folder, "--prompt", options.prompt, "--answer", options.answer, "--ttft", options.ttft,
                  "--seed", seed, "--extra", json.dumps({} if options.model else ONLY_TEXT)]
        return json.loads(subprocess.check_output([options.client, command, *map(str, [*common, *words]), "-o", "json"]))

    plan = shoal("capacity", "--rate", 0.05, "--requests", 5000, "--save", calibration)
    assert plan["replicas"] == 1, "one replica is too slow for this --ttft"
    print(json.dumps(plan["calibration"]), f"highest rate {plan['rate_max']:.2f}", sep="\n", flush=True)
    if options.check:
        check = shoal("capacity", "--calibration", calibration, "--rate", 0.6 * plan["rate_max"], "--for", f"{options.check}s",
                      "--check")["check"]
        for time, percentile in ("ttft_ms", "p50"), ("ttft_ms", "p90"), ("tpot_ms", "p50"):
            compare(f"{time} {percentile}", check["predicted"][time][percentile], check["measured"][time][percentile])
    if options.find:
        found = shoal("bench", "--find")["find"]
        print("steps:", *(f"{step['rate']:g}{'' if step['passed'] else ' (failed)'}" for step in found["steps"]), sep="  ")
        compare("highest rate", plan["rate_max"], found["rate_low"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("engine", choices=["shoal", "llama.cpp"])
    parser.add_argument("--model", type=Path)
    parser.add_argument("--prompt", default="48..112")
    parser.add_argument("--answer", default="6..14")
    parser.add_argument("--ttft", default="300ms")
    parser.add_argument("--find", action="store_true")
    parser.add_argument("--check", type=int, default=20, metavar="SECONDS")
    parser.add_argument("--rounds", type=int, default=1, help="each with a calibration and arrivals of its own")
    parser.add_argument("--client", default=BIN / "shoal")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cluster = start(Path(folder), options.engine, options.model)
        try:
            for seed in range(1, options.rounds + 1):
                measure(cluster, options, Path(folder, "replica.json"), seed)
        finally:
            cluster.down()


if __name__ == "__main__":
    main()
