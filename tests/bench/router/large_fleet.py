"""large_fleet: one router before hundreds of stub engines (bench_replicas), on real sockets. Each model has 15 replicas.

    .venv/bin/python tests/bench/router/large_fleet.py [--only start,queue,others,wide,agents] [--replicas N] [--router PROGRAM] [-- OPTIONS]

    start    the longest /health, and the memory, while the router learns caches of 2 million tokens each
    queue    its processor time while 200 requests wait for two full models, against none waiting
    others   a small request's processor time beside 3,000 replicas that have no endpoint, and beside 300 dead ones
    wide     the same with 500 replicas of its model, against 15
    agents   how many of 4,000 requests of 365 KB stay open, and their memory
"""

import argparse
import contextlib
import dataclasses
import hashlib
import json
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.bench.processes import cpu_s, resident_mib, tiny_model  # noqa: E402
from tests.bench.router.router import TEXT, Server, in_turns, write_request  # noqa: E402
from tests.e2e.cluster import BIN, wait_for  # noqa: E402
from tests.e2e.fleet import KEYS, Fleet, free_port  # noqa: E402
from tests.support import frames  # noqa: E402

EACH, BLOCKS = 15, 125_000


@dataclasses.dataclass
class Shape:
    live: int
    full: int = 0
    blocks: int = 0
    dead: int = 0
    absent: int = 0
    each: int = EACH


class LargeFleet(Fleet):
    def __init__(self, folder: Path, options: argparse.Namespace, shape: Shape) -> None:
        self.options, self.shape = options, shape
        super().__init__(folder, options.model or tiny_model(folder), engines=0)
        self.pid = self.processes["r1"].pid

    def _write_view(self) -> None:
        shape = self.shape
        words = [BIN / "bench_replicas", self.folder / "n1.key", self.folder / "members.json", shape.live, shape.full, shape.blocks]
        stub = self.processes["engines"] = subprocess.Popen(list(map(str, words)), stdout=subprocess.PIPE, text=True)
        assert stub.stdout
        endpoints = [stub.stdout.readline().strip() for _ in range(shape.live)]
        endpoints += [f"tcp://127.0.0.1:{free_port()}"] * shape.dead + [""] * shape.absent
        replicas = [(f"e{i}", f"m{i // shape.each}", 1, endpoint, self.node_key) for i, endpoint in enumerate(endpoints)]
        key = hashlib.blake2b(KEYS["default"].encode(), digest_size=32).digest()
        (self.folder / "r1").mkdir(mode=0o700)
        (self.folder / "r1/view").write_bytes(frames.view(
            1, [(one[1], self.model) for one in replicas[::shape.each]], replicas, [("default", bytes(32))], [(key, "default", {})]))

    def start_router(self, number: int = 0) -> None:
        self._start("r1", self.options.router, "--identity", self.folder / "r1.key", "--members", self.folder / "members.json",
                    "--state", self.folder / "r1", "--listen", f"127.0.0.1:{self.router_ports[number]}", *self.options.more)

    def wait_serving(self, count: int, timeout: float = 120) -> None:
        wait_for(f"{count} replicas", lambda: self.health().get("replicas_serving", -1) >= count, timeout)

    def send(self, request: Path) -> socket.socket:
        client = socket.create_connection(("127.0.0.1", self.router_port))
        client.sendall(request.read_bytes())
        return client

    def cores(self) -> float:
        before = cpu_s(self.pid)
        time.sleep(self.options.seconds)
        return float((cpu_s(self.pid) - before) / self.options.seconds)


@contextlib.contextmanager
def started(options: argparse.Namespace, shape: Shape) -> Iterator[LargeFleet]:
    with tempfile.TemporaryDirectory() as folder:
        fleet = LargeFleet(Path(folder), options, shape)
        try:
            yield fleet
        finally:
            for process in fleet.processes.values():
                process.kill()
                process.wait()


def measure_start(options: argparse.Namespace) -> None:
    with started(options, Shape(options.replicas, blocks=BLOCKS)) as fleet:
        begin, longest, serving_s = time.monotonic(), 0.0, float("inf")
        while (asked := time.monotonic()) < begin + options.replicas / 20:
            if fleet.health().get("replicas_serving") == options.replicas:
                serving_s = min(serving_s, time.monotonic() - begin)
            longest = max(longest, time.monotonic() - asked)
            time.sleep(0.01)
        print(f"start: all {options.replicas} serve after {serving_s:.1f} s; longest /health {1000 * longest:.0f} ms; "
              f"{resident_mib(fleet.pid) / options.replicas:.2f} MiB a replica",
              *(f"{name} {value:.0f}" for name, value in fleet.metrics().items() if name.startswith("shoal_prefix_index")), sep="\n  ")


def measure_queue(options: argparse.Namespace) -> None:
    """Each round has a new router: one that has seen nobody get a place sheds requests."""
    rounds = []
    for _ in range(options.rounds):
        with started(options, Shape(options.replicas, full=2 * EACH)) as fleet, contextlib.ExitStack() as clients:
            fleet.wait_serving(options.replicas)
            idle = fleet.cores()
            for i in range(200):
                clients.enter_context(fleet.send(write_request(fleet.folder, 1, False, model=f"m{i % 2}", temperature=1)))
            wait_for("200 waiting requests", lambda fleet=fleet: fleet.metric("shoal_waiting_streams") == 200)
            rounds.append((fleet.cores() / idle, idle))
    print("queue: {:.2f} times the {:.2f} cores with none waiting".format(*statistics.median_low(rounds)))


def compare(options: argparse.Namespace, shapes: dict[str, Shape]) -> str:
    with contextlib.ExitStack() as stack:
        fleets = {name: stack.enter_context(started(options, shape)) for name, shape in shapes.items()}
        for fleet in fleets.values():
            fleet.wait_serving(fleet.shape.live)
        found = in_turns({name: Server(fleet.pid, fleet.router_port) for name, fleet in fleets.items()}, options.rounds,
                         write_request(fleets["alone"].folder, 1, False, model="m0"), 12, options.seconds)
    return json.dumps({name: round(figures["cpu_us"] / found["alone"]["cpu_us"], 2) for name, figures in found.items()})


def measure_others(options: argparse.Namespace) -> None:
    print("others:", compare(options, {"alone": Shape(EACH), "3,000 others": Shape(EACH, absent=3000), "300 dead": Shape(EACH, dead=300)}))


def measure_wide(options: argparse.Namespace) -> None:
    print("wide:", compare(options, {"alone": Shape(EACH), "500 replicas": Shape(500, each=500)}))


def measure_agents(options: argparse.Namespace) -> None:
    with started(options, Shape(EACH)) as fleet, contextlib.ExitStack() as clients:
        fleet.wait_serving(EACH)
        messages = [{"role": ("user", "assistant")[i % 2], "content": TEXT * 5} for i in range(81)]
        request, before = write_request(fleet.folder, 2, False, model="m0", messages=messages, temperature=1), resident_mib(fleet.pid)
        for _ in range(4000):
            clients.enter_context(fleet.send(request))
        wait_for("every request to be sent on or refused",
                 lambda: fleet.metric("shoal_replica_own_streams") + fleet.metric("shoal_requests_total") >= 4000, 300)
        print(f"agents: {fleet.health()['open_requests']} of {request.stat().st_size // 1000} KB are open, "
              f"in {resident_mib(fleet.pid) - before:.0f} MiB")


def main() -> None:
    parts = {"start": measure_start, "queue": measure_queue, "others": measure_others, "wide": measure_wide, "agents": measure_agents}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=",".join(parts))
    parser.add_argument("--router", type=Path, default=BIN / "shoal-router", help="another release's, to compare")
    parser.add_argument("--model", type=Path, help="default: a tiny one; agents needs a real vocabulary")
    parser.add_argument("--replicas", type=int, default=300)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("more", nargs="*", metavar="OPTIONS", help="for the router")
    options = parser.parse_args()
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    for name in options.only.split(","):
        parts[name](options)


if __name__ == "__main__":
    main()
