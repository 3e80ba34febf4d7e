"""host_tier.py [supervised|attached] [SIZE…]: agents that need 2.5 times a paced vLLM's cache, with host tiers of 0.5, 2 and 4 times that.

A size passes if the agents get 0.95 of the turns of the better of the bare server and of shoal without a tier, and if the p90 TTFT of
short chats beside them is at most 1.15 times the bare server's plus 0.1 s. Exit status: 0 passed, 1 failed.
"""

import statistics
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))
from tests.bench.bare_vllm.loads import chats
from tests.bench.cheaper.common import TOKEN_BYTES, agents, paced, play
from tests.engines.paced_cluster import Setup

POOL_TOKENS, LOAD_S = 49152, 75


def load(dice):
    return agents(dice, 16, 7000, LOAD_S) + chats(dice, 1, 15, LOAD_S)


def measure(cluster, side, seed):
    """The agents' turns, and the chats' p90 TTFT."""
    requests = play(cluster, load, side, seed)
    turns = sum(one["kind"] == "agent" and one["sent_s"] + one["finish_s"] <= LOAD_S for one in requests)
    return turns, statistics.quantiles([one["ttft_s"] for one in requests if one["kind"] == "chat"], n=10)[-1]


def setup(is_attached, size):
    flags = (f"--kv-offloading-size={size * POOL_TOKENS * TOKEN_BYTES / 2**30}",) if size else ()
    return Setup(1, is_attached, {"pool_tokens": POOL_TOKENS}, flags)


def main(mode="supervised", *sizes):
    with paced(setup(mode == "attached", 0)) as cluster:
        without, _ = measure(cluster, "shoal", 1)
    print(f"{mode}, no tier: {without} turns", flush=True)
    passes = True
    for size in map(float, sizes or (0.5, 2, 4)):
        with paced(setup(mode == "attached", size)) as cluster:
            turns, chats_s = measure(cluster, "shoal", 1)
            row = next(iter(cluster.rows("replica").values()))
            bare, bare_chats_s = measure(cluster, "direct", 2)
        print(f"{mode}, {size:g} times ({row.get('host_tokens', 0)} tokens): {turns} turns, bare {bare}; "
              f"chats' p90 TTFT {chats_s:.2f} s, bare {bare_chats_s:.2f} s", flush=True)
        passes &= turns >= 0.95 * max(bare, without) and chats_s <= 1.15 * bare_chats_s + 0.1
    return 0 if passes else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
