"""fallback: the share of requests that get their first token in time at three times a model's capacity.

    .venv/bin/python tests/bench/fallback.py LARGE SMALL [--ttft 2s] [--seconds 20]

Starts `shoal up` with a node for each model, finds the large one's throughput on a burst of requests, and has
`shoal bench` offer three times that, with and without the fallback and the tenant's target. SHOAL_BIN names the programs.
"""

import argparse
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.e2e.cluster import Cluster

OVERLOAD = 3
WORKLOAD = ("--prompt", "32..96", "--answer", "8")


def bench(cluster: Cluster, model: str, *options: object) -> Any:
    done = cluster.shoal("bench", "-m", model, "-o", "json", *WORKLOAD, *options, timeout=600)
    return json.loads(done.stdout)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("large", type=Path)
    parser.add_argument("small", type=Path)
    parser.add_argument("--ttft", default="2s")
    parser.add_argument("--seconds", type=int, default=20)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(Path(folder) / "cluster", options.large, "--nodes", 2, "--replicas", 1, "--coordinators", 1).up()
        try:
            large = cluster.model_name
            cluster.shoal("model add", options.small, "--name", "small")
            cluster.shoal("model set", large, "--ttft", options.ttft, "--fallback", "small")
            bench(cluster, "small", "--users", 4, "--for", "3s")  # its engine learns how long its steps take
            capacity = bench(cluster, large, "--requests", 24, "--rate", 1000)["throughput"]["requests_per_s"]
            print(f"capacity {capacity:.2f} requests/s\n| Tenant | In time | Refused | From the fallback | TTFT p99 |\n" + "|---" * 5 + "|")
            for ttft, fallback in ((options.ttft, "on"), ("", "on"), (options.ttft, "off"), ("", "off")):
                cluster.shoal("tenant set", "default", "--ttft", ttft, "--fallback", fallback)
                before = cluster.metric("shoal_fallbacks_total")
                result = bench(cluster, large, "--rate", OVERLOAD * capacity, "--for", f"{options.seconds}s", "--ttft", options.ttft)
                sent, fell = result["requests"]["sent"], cluster.metric("shoal_fallbacks_total") - before
                print(f"| --ttft '{ttft}' --fallback {fallback} | {result['in_time']['share']:.0%} of {sent} "
                      f"| {result['requests']['failed'] / sent:.0%} | {fell / sent:.0%} | {result['ttft_ms']['p99'] / 1000:.1f} s |", flush=True)
        finally:
            cluster.down()


if __name__ == "__main__":
    main()
