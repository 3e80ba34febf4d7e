#!/usr/bin/env python3
"""What groups cost, beside what was promised: `groups.py BUILD --model GGUF [--prefix-model GGUF] [--only PART…]`.

Every figure is a ratio of two things that took turns in one run, medians over the rounds; what it is held against is
measured, too. Parts: gather (own and Open MPI's), ranks (two ranks and two threads), stages (a pipeline of two, and two
engines side by side, which is its floor: bench_pipe), prompts (how much of a long prompt's time the stages work),
message (net/link and ucx_perftest, package ucx-utils), pull (KV
blocks and ucx_perftest), encryption (pulls with and without),
prefix (a pulled prompt and a computed one; --prefix-model). The load average and the time that
others had the cores are printed: figures taken beside other work mean little. Ends with 1 when a promise is missed.
"""
import argparse
import os
import re
import statistics
import subprocess
import sys
import time

UCX = {"UCX_TLS": "tcp", "UCX_NET_DEVICES": "lo", "UCX_TCP_TX_SEG_SIZE": "512k", "UCX_TCP_RX_SEG_SIZE": "512k"}
BLOCKS = ["22", "4", "64", "2000"]  # layers, kv heads, head size, tokens: the KV blocks of a 1.1B Llama's prefix
BLOCK_BYTES = 22 * 4 * 64 * 16 * 2 * 2
BLOCKS_COUNT = 2000 // 16


class Bench:
    def __init__(self, options):
        self.options = options
        self.ports = iter(range(18000 + os.getpid() % 900, 20000, 2))
        self.missed = 0

    def program(self, name, *arguments, **more):
        path = os.path.join(self.options.build, "bin", name)
        return subprocess.run([path, *map(str, arguments)], capture_output=True, text=True, timeout=900, check=True,
                              **more).stdout

    def say(self, what, measured, promised=None, at_most=False, detail=""):
        if promised is None:
            print(f"       {what}: {measured:.3g}{detail}", flush=True)
            return
        kept = measured <= promised if at_most else measured >= promised
        self.missed += not kept
        sign = "≤" if at_most else "≥"
        print(f"{'ok    ' if kept else 'MISSED'} {what}: {measured:.3g} (promised {sign} {promised}){detail}", flush=True)


def figures(text, name):
    return [float(found) for found in re.findall(rf"\b{name}=([0-9.]+)", text)]


def ratio(text, one, other):
    """The median of the rounds' ratios."""
    return statistics.median(a / b for a, b in zip(figures(text, one), figures(text, other)))


def wait_for_port(port):
    """Until somebody listens there."""
    needle = f":{port:04X} "
    end = time.monotonic() + 10
    while time.monotonic() < end:
        with open("/proc/net/tcp", encoding="ascii") as file:
            if any(needle in line and " 0A " in line for line in file):
                return
        time.sleep(0.01)
    sys.exit(f"nobody listens on port {port}")


def pair(server, client, port, environment):
    """Runs both; the client's output."""
    with subprocess.Popen(server, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as background:
        try:
            wait_for_port(port)
            return subprocess.run(client, env=environment, capture_output=True, text=True, timeout=120, check=True).stdout
        finally:
            background.terminate()


def perftest(test, size, count, port, warm=100):
    """ucx_perftest's typical latency in µs, and its average bandwidth in MB/s."""
    arguments = ["ucx_perftest", "-t", test, "-s", str(size), "-n", str(count), "-w", str(warm), "-p", str(port)]
    text = pair(arguments, arguments[:1] + ["127.0.0.1"] + arguments[1:], port, dict(os.environ, **UCX))
    numbers = re.search(r"Final:\s+(.*)", text).group(1).split()
    return float(numbers[1]), float(numbers[5]) * 1.048576


def gather(bench):
    root = ["--allow-run-as-root"] if os.geteuid() == 0 else []
    text = subprocess.run(["mpirun", *root, "--bind-to", "none", "-np", "2",
                           os.path.join(bench.options.build, "bin", "bench_gather")], capture_output=True, text=True,
                          timeout=300, check=True).stdout
    for line, promised in zip(text.splitlines(), (3, 1.5, 1.2)):
        numbers = dict(re.findall(r"(\w+)=([0-9.]+)", line.split("best:")[0]))
        detail = ", µs: floor {floor}, own {own}, all-gather {allgather}, all-reduce {allreduce}".format(**numbers)
        own = float(numbers["own"])
        bench.say(f"gather of {numbers['bytes']} B against an all-gather", float(numbers["allgather"]) / own, promised,
                  detail=detail)
        bench.say(f"gather of {numbers['bytes']} B against an all-reduce", float(numbers["allreduce"]) / own, promised)


def ranks(bench):
    for streams, steps in ((1, 64), (8, 32)):
        text = bench.program("bench_ranks", bench.options.model, 512, steps, streams, bench.options.rounds)
        if streams == 1:
            bench.say("prefill of 512 tokens on two ranks against two threads",
                      ratio(text, "ranks_prefill", "threads_prefill"),
                      detail=f", {statistics.median(figures(text, 'ranks_prefill')):.0f} tokens/s")
        bench.say(f"decode of {streams} streams on two ranks against two threads",
                  ratio(text, "ranks_decode", "threads_decode"),
                  detail=f", {statistics.median(figures(text, 'ranks_decode')):.0f} tokens/s")


def stages(bench):
    """Slices of a tenth of a second, so many that a busy moment of the machine moves no median."""
    for streams, steps in ((8, 16), (32, 8)):
        text = bench.program("bench_pipe", bench.options.model, streams, steps, max(10, 10 * bench.options.rounds),
                             next(bench.ports) + 2000)
        below, _, above = statistics.quantiles(figures(text, "ratio"), n=4)
        bench.say(f"decode of {streams} streams in two stages against the floor",
                  statistics.median(figures(text, "ratio")), 0.9,
                  detail=f", half of the pairs {below:.2f} to {above:.2f}, "
                         f"{statistics.median(figures(text, 'pipe_tok_s')):.0f} tokens/s; of a micro-batch's "
                         f"{statistics.median(figures(text, 'step_us')):.0f} µs the head waits "
                         f"{statistics.median(figures(text, 'head_waits_us')):.0f}, the tail "
                         f"{statistics.median(figures(text, 'tail_waits_us')):.0f}")


def prompts(bench):
    """A prompt of 16,384 tokens and width 8,192 on stages that sleep, and then one on real engines."""
    for count, delay_ms in ((2, 0), (4, 0), (2, 50)):
        text = bench.program("bench_stages", count, 16, 500, 32, delay_ms)
        bench.say(f"{count} stages at work, with activations of 16 MiB, steps of 500 ms and a delay of {delay_ms} ms",
                  figures(text, "works")[0])
    text = bench.program("bench_pipe", bench.options.model, "prompt", 4000, 1, next(bench.ports) + 2000)
    bench.say("2 real stages at work on 4,000 tokens, including the pipeline's filling", figures(text, "works")[0],
              detail=f", {figures(text, 'prompt_tok_s')[0]:.0f} tokens/s")


def message(bench):
    program = os.path.join(bench.options.build, "bin", "bench_link")
    for what, size in (("4 streams", 4 * 576 * 4), ("16 streams", 16 * 576 * 4), ("a chunk of 64", 64 * 576 * 4)):
        rounds = []
        for _ in range(bench.options.rounds):
            port = next(bench.ports)
            text = pair([program, "pong", str(port), "1000000"],
                        [program, "ping", str(port), "1000000", str(size), "4000"], port, dict(os.environ))
            rounds.append((figures(text, "median")[0], perftest("ucp_am_lat", size, 4000, next(bench.ports))[0]))
        own, ucx = (statistics.median(column) for column in zip(*rounds))
        bench.say(f"activations of {what} ({size} B) against UCX's own ping-pong", own / ucx, 1.5, at_most=True,
                  detail=f", {own:.1f} and {ucx:.1f} µs")


def pull(bench):
    """Ours and UCX's own in turn, in slices of a fraction of a second: what disturbs the machine meets both. The
    yardstick is UCX's transfer of as many distinct bytes (one message of them all); beside it, of pieces of a block's size,
    which are one piece of memory again and again and so may come from a cache. `ucp_get` is slower than `ucp_am_bw` with
    both. All are means, as ucx_perftest has them."""
    rounds = []
    for _ in range(max(20, bench.options.rounds)):
        whole = perftest("ucp_am_bw", BLOCK_BYTES * BLOCKS_COUNT, 15, next(bench.ports), warm=1)[1]
        text = bench.program("bench_pulls", "plain", *BLOCKS, 15)
        piece = perftest("ucp_am_bw", BLOCK_BYTES, 2000, next(bench.ports))[1]
        own, copy = (statistics.harmonic_mean(figures(text, name)) for name in ("pull_MB_s", "copy_MB_s"))
        rounds.append((own / whole, own / piece, own, whole, piece, copy))
    columns = list(zip(*rounds))
    _, _, own, whole, piece, copy = map(statistics.median, columns)
    for what, ratios, other in (("UCX's own transfer of as many bytes", columns[0], whole),
                                ("ucx_perftest's of one block", columns[1], piece)):
        low, middle, high = statistics.quantiles(ratios, n=4)
        bench.say(f"kv_pull's bandwidth against {what}", middle, 0.85,
                  detail=f", half of {len(ratios)} pairs from {low:.2f} to {high:.2f}, {own:.0f} and {other:.0f} MB/s "
                         f"(a copy in memory: {copy:.0f})")


def encryption(bench):
    rounds = [[statistics.median(figures(bench.program("bench_pulls", how, *BLOCKS, 15), "pull_MB_s"))
               for how in ("blocks", "plain")] for _ in range(max(9, bench.options.rounds))]
    encrypted, plain = map(statistics.median, zip(*rounds))
    bench.say("an encrypted pull's bandwidth against a plain one's", statistics.median(a / b for a, b in rounds),
              detail=f", {encrypted:.0f} and {plain:.0f} MB/s")


def prefix(bench):
    if not bench.options.prefix_model:
        print("       prefix: not measured, it needs --prefix-model")
        return
    text = bench.program("bench_pulls", "prefix", bench.options.prefix_model, 2000, 2)
    if "equal=0" in text:
        sys.exit("a pulled prefix gives another token")
    bench.say("first token behind a pulled prefix of 2,000 tokens against a computed one",
              statistics.median(figures(text, "share")),
              detail=f", {figures(text, 'pulled_ms')[-1]:.0f} and {figures(text, 'computed_ms')[-1]:.0f} ms")


PARTS = {part.__name__: part for part in (gather, ranks, stages, prompts, message, pull, encryption, prefix)}


def busy():
    """Seconds that all cores worked, and that our ended children did."""
    with open("/proc/stat", encoding="ascii") as file:
        numbers = [int(number) for number in file.readline().split()[1:]]
    return (sum(numbers[:3]) + sum(numbers[5:8])) / os.sysconf("SC_CLK_TCK"), sum(os.times()[:4])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--model", required=True)
    parser.add_argument("--prefix-model", help="of a size that makes prefill dear, such as WIDE of tests/bench/engine.py")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", nargs="*", default=list(PARTS), choices=list(PARTS))
    bench = Bench(parser.parse_args())
    for part in bench.options.only:
        begin, all_before, own_before = time.monotonic(), *busy()
        PARTS[part](bench)
        all_after, own_after = busy()
        others = (all_after - all_before - own_after + own_before) / (time.monotonic() - begin)
        print(f"       {part}: others had {max(0, others):.2f} cores, load {os.getloadavg()[0]:.1f}", flush=True)
    return 1 if bench.missed else 0


if __name__ == "__main__":
    sys.exit(main())
