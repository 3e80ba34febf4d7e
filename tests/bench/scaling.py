"""scaling: the replicas that each scaling policy pays for on three public loads, and whether shoal's meets its aims.

    .venv/bin/python tests/bench/scaling.py TRACES [--load daily mixed bursts] [--start 10s 2m] [--policy shoal]

TRACES is a folder with Azure's AzureLLMInferenceTrace_code.csv.gz and ServeGen's servegen-language-m-small.tar.gz. Nothing is
timed. The load `mixed` has half a billion requests, and takes about four minutes for each start-up time.
SHOAL_BIN names the programs.

daily    a sixteenth of the total rate of ServeGen's `m-small` clients, with the lengths of Azure's code trace
mixed    the 32 clients that have their own lengths, at four times their rate
bursts   the hour of Azure's trace, repeated, at eight times its rate. It had a part in choosing the policy's constants
"""

import argparse
import csv
import gzip
import json
import math
import subprocess
import sys
import tarfile
import tempfile
from collections import defaultdict
from datetime import datetime
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import BIN  # noqa: E402

IN_TIME = 0.99
AIMS = {"daily": (0.8, 2.0), "mixed": (0.55, 2.0), "bursts": (1.0, float("inf"))}  # of the fixed size; turns an hour


def repeat(hour: Path, to: Path, times: int = 72) -> Path:
    with gzip.open(hour, "rt") as file:
        rows = [(datetime.fromisoformat(row[0][:26]).timestamp(), row[1], row[2]) for row in list(csv.reader(file))[1:]]
    first_s, span_s = rows[0][0], math.ceil(rows[-1][0] - rows[0][0])
    to.write_text("TIMESTAMP,ContextTokens,GeneratedTokens\n" + "".join(
        f"{at_s - first_s + lap * span_s:.3f},{prompt},{answer}\n" for lap in range(times) for at_s, prompt, answer in rows))
    return to


def add_up(clients: Path, to: Path, cv: float = 1.5) -> Path:
    """One client with a sixteenth of the rate of all."""
    rates: defaultdict[str, float] = defaultdict(float)
    for path in clients.glob("chunk-*-trace.csv"):
        for row in csv.reader(path.read_text().splitlines()):
            rates[row[0]] += float(row[1])
    to.mkdir()
    (to / "chunk-0-trace.csv").write_text("".join(f"{at_s},{rate / 16},{cv}\n" for at_s, rate in rates.items()))
    return to


def loads(traces: Path, scratch: Path) -> dict[str, list[object]]:
    """Days 6 to 8 had no part in choosing the policy's constants."""
    with tarfile.open(traces / "servegen-language-m-small.tar.gz") as archive:
        for member in archive:
            if (file := archive.extractfile(member)) is not None:
                (scratch / Path(member.name).name).write_bytes(file.read())
    azure, days = traces / "AzureLLMInferenceTrace_code.csv.gz", ["--from", "6d", "--for", "3d"]
    return {"daily": ["--trace", add_up(scratch, scratch / "all"), *days, "--lengths", azure],
            "mixed": ["--trace", scratch, *days, "--growth", 4],
            "bursts": ["--trace", repeat(azure, scratch / "bursts.csv"), "--growth", 8]}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("traces", type=Path)
    parser.add_argument("--load", nargs="+", choices=list(AIMS), default=list(AIMS))
    parser.add_argument("--start", nargs="+", default=["10s", "2m"])
    parser.add_argument("--policy", nargs="+", default=[])
    asked, missed = parser.parse_args(), 0
    with tempfile.TemporaryDirectory() as scratch:
        options = loads(asked.traces, Path(scratch))
        for load in asked.load:
            for start in asked.start:
                command = [str(BIN / "shoal"), "simulate", "scale", *map(str, options[load]), "--start", start, "-o", "json"]
                command += [f"--policy={policy}" for policy in asked.policy]
                print(f"{load}, a replica starts in {start}")
                for row in map(json.loads, subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout.splitlines()):
                    is_met = row["in_time"] >= IN_TIME and row["of_fixed"] <= AIMS[load][0] and row["turns_per_h"] <= AIMS[load][1]
                    verdict = "" if row["policy"] != "shoal" else "aims met" if is_met else "aims MISSED"
                    missed += row["policy"] == "shoal" and not is_met
                    print(f"  {row['policy']:12} {row['replicas_mean']:6.1f}  {row['of_fixed']:.2f} of fixed  {row['in_time']:7.2%} in time"
                          f"  {row['turns_per_h']:5.1f} turns/h  {verdict}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
