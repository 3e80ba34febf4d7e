"""How fast a model's files reach 27 nodes, how a copy's work is spread over threads, and how fast one large object comes from a store. The
timed links are limited, so that the host's speed matters little. It takes eight minutes, and 5 GB of disk.

    python -m tests.bench.files
"""

import tempfile
import time
from pathlib import Path

from tests.e2e.cluster import wait_for
from tests.e2e.swarm import ShardedNodes
from tests.e2e.throttled import Throttled

NODES, SHARDS, RATE_MIB = 27, 40, 1
STORE_MIB = 2


def one_object() -> None:
    with tempfile.TemporaryDirectory() as folder, Throttled(Path(folder), 256, STORE_MIB << 20) as store:
        print(f"one object: {256 / STORE_MIB / store.pull():.1f} times one connection's rate", flush=True)


def threads() -> None:
    with tempfile.TemporaryDirectory() as folder, ShardedNodes(Path(folder), 2, 8, 1000, shard_mib=128) as nodes:
        seen: dict[str, dict[str, tuple[int, int]]] = {"n1": {}, "n2": {}}

        def has_all() -> bool:
            for node, own in seen.items():
                own.update(nodes.threads(node))
            return len(nodes.shards("n2")) == 8

        nodes.spread("wide", 2, "--detach")
        wait_for("all shards", has_all, 1200, 0.02)
        for role, own in zip(("seeder", "taker"), seen.values(), strict=True):
            print(f"{role}:", ", ".join(f"{ticks} ticks at nice {nice}" for ticks, nice in sorted(own.values(), reverse=True) if ticks), flush=True)


def many_nodes() -> None:
    with tempfile.TemporaryDirectory() as folder, ShardedNodes(Path(folder), NODES, SHARDS, RATE_MIB) as nodes:
        begin = time.monotonic()
        nodes.spread("wide", NODES, "--detach")
        wait_for("all shards", lambda: all(len(nodes.shards(node)) == SHARDS for node in list(nodes.workers)[1:]), 1200, 1)
        print(f"{NODES} nodes: {(time.monotonic() - begin) / (4 * SHARDS / RATE_MIB):.2f} copies' time")


if __name__ == "__main__":
    one_object()
    threads()
    many_nodes()
