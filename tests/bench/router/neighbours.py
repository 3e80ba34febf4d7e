"""neighbours: how much one tenant's large requests delay the streams of a second tenant.

    .venv/bin/python tests/bench/router/neighbours.py [--seeds 40] [--seconds 5]

Each seed draws a request of tests/e2e/large_requests.py, which another process sends again and again. Prints by how much the second
tenant's p99 TTFT and longest gap between tokens grow, for each seed and at worst. SHOAL_BIN names the programs.

SMG and vllm-router get the same requests, but their stub (bench_stub) gives only short answers. Paths that they lack get 404.
"""

import argparse
import concurrent.futures
import contextlib
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))

from tests.bench.router.router import StubbedFleet
from tests.e2e.instant_fleet import TOKENS, InstantFleet, second_tenant, send
from tests.e2e.large_requests import draw
from tests.support.gateways import all_gateways

STEP_US = 5000  # as in instant_engine


def flood(port: int, request: tuple[str, bytes] | None, seconds: float) -> set[int]:
    """The statuses that it got; 0 stands for a broken connection."""
    statuses, end = set(), time.monotonic() + seconds
    while request and time.monotonic() < end:
        try:
            statuses.add(send(port, *request)[0])
        except ConnectionError:
            statuses.add(0)
    time.sleep(max(0.0, end - time.monotonic()))
    return statuses


def waits_ms(port: int, request: tuple[str, bytes] | None, seconds: float) -> tuple[float, float, set[int]]:
    with concurrent.futures.ProcessPoolExecutor(1) as pool:
        flooding = pool.submit(flood, port, request, seconds)
        with second_tenant(port) as waits:
            statuses = flooding.result()
    return 1000 * sorted(waits.ttfts_s)[len(waits.ttfts_s) * 99 // 100], 1000 * max(waits.gaps_s), statuses


def measure(name: str, port: int, options: argparse.Namespace) -> tuple[float, float]:
    waits_ms(port, None, 1)  # tokenizers may still be loading
    ttft_alone, gap_alone, _ = waits_ms(port, None, options.seconds)
    print(f"{name} alone: p99 TTFT {ttft_alone:.0f} ms, longest gap {gap_alone:.0f} ms")
    ttfts, gaps = [], []
    for seed in range(options.seeds):
        path, large, body = draw(seed)
        ttft, gap, statuses = waits_ms(port, (path, body), options.seconds)
        ttfts.append(ttft - ttft_alone)
        gaps.append(gap - gap_alone)
        print(f"{seed:4} {ttfts[-1]:+6.0f} ms {gaps[-1]:+6.0f} ms  {path} {' '.join(large)} {sorted(statuses)}", flush=True)
    print(f"{name} at worst: p99 TTFT {max(ttfts):+.0f} ms, longest gap {max(gaps):+.0f} ms")
    return max(ttfts), max(gaps)


def measure_all(options: argparse.Namespace) -> dict[str, tuple[float, float]]:
    """The worst growth of TTFT and of the gap, in ms, for shoal and each gateway."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        fleet = InstantFleet(folder)
        stack.callback(fleet.stop)
        worst = {"shoal": measure("shoal", fleet.router_port, options)}
        (folder / "peer").mkdir()
        stubbed = StubbedFleet(folder / "peer", folder / "tiny", TOKENS, STEP_US)
        stack.callback(stubbed.stop)
        return worst | {name: measure(name, server.port, options) for name, server in all_gateways(stack, [stubbed.stub_port]).items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=40)
    parser.add_argument("--seconds", type=float, default=5, help="for each seed")
    measure_all(parser.parse_args())


if __name__ == "__main__":
    main()
