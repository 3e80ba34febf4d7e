"""other_engines: what shoal costs and gains in front of another project's server.

    .venv/bin/python tests/bench/other_engines.py [overhead] [runner] [cache] [--rounds 30]

overhead  tokens/s and time to the first token through shoal, against the same llama-server asked directly
runner    shoal-engine's processor time for the tokens of a scripted server that computes nothing
cache     cached tokens of chats of many turns on four llama-servers: shoal's routing against round robin

Each comparison is made within one run, with its two sides taking turns. SHOAL_BIN names the programs.
"""

import argparse
import http.client
import json
import os
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import Cluster, wait_for  # noqa: E402
from tests.engines.servers import descendants  # noqa: E402
from tests.support import scripted_server  # noqa: E402

CHATS, TURNS, TURN_TOKENS, AT_ONCE = 12, 6, 48, 4


def fetched(*command):
    return subprocess.check_output([ROOT / "tools" / command[0], *command[1:]], text=True).splitlines()[-1]


@contextmanager
def cluster_of(model, kind, program, nodes, *options) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, model, "--nodes", nodes, "--engine", kind, "--engine-path", f"{kind}={program}", *options)
        cluster.up()
        try:
            wait_for("every replica", lambda: cluster.metric("shoal_replicas_serving") == nodes)
            yield cluster
        finally:
            cluster.down()


def llama_servers(nodes, *options):
    return cluster_of(fetched("fetch-model"), "llama.cpp", fetched("fetch-engine", "llama.cpp"), nodes,
                      "--engine-arg=--threads=1", "--engine-arg=--parallel=4", "--engine-arg=--ctx-size=4096", *options)


def post(connection, path, body, headers) -> tuple[float, float, bytes]:
    """Seconds to the first event and to the last one, and the answer."""
    started = time.perf_counter()
    connection.request("POST", path, json.dumps({**body, "stream": True, "temperature": 0, "ignore_eos": True}).encode(),
                       {"Content-Type": "application/json", **headers})
    response = connection.getresponse()
    assert response.status == 200, response.read()
    first = response.readline()
    first_s = time.perf_counter() - started
    answer = first + response.read()
    connection.close()
    return first_s, time.perf_counter() - started, answer


def ask_shoal(cluster, ids, tokens):
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(cluster.url).netloc)
    connection.connect()
    return post(connection, "/v1/completions", {"model": cluster.model_name, "prompt": ids, "max_tokens": tokens,
                                                "stream_options": {"include_usage": True}},
                {"Authorization": f"Bearer {cluster.api_key}"})


def ask_server(cluster, node, ids, tokens):
    connection = http.client.HTTPConnection("server")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(next((cluster.folder / f"n{node + 1}").glob("jobs/*/*.sock"))))
    return post(connection, "/completion", {"prompt": ids, "n_predict": tokens}, {})


def last_event(answer):
    return json.loads([line for line in answer.splitlines() if line.startswith(b"data: {")][-1][6:])


def processor_s(pid):
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def overhead(rounds):
    """The server's processor time depends least on what else the machine does."""
    def measure(ask):
        before_s = processor_s(server)
        first_s, last_s, _ = ask()
        return first_s, last_s, processor_s(server) - before_s

    tokens, ids, pairs = 32, list(range(5000, 5008)), []
    with llama_servers(1) as cluster:
        server, = descendants(cluster.engine("n1"))
        sides = [lambda: ask_shoal(cluster, ids, tokens), lambda: ask_server(cluster, 0, ids, tokens)]
        for number in range(rounds):
            order = 1 if number % 2 else -1
            pairs.append([measure(side) for side in sides[::order]][::order])
    for name, compare in [("ms more to the first token", lambda through, direct: 1000 * (through[0] - direct[0])),
                          ("tokens/s, shoal over direct", lambda through, direct: direct[1] / through[1]),
                          ("the same by the server's processor time", lambda through, direct: direct[2] / through[2])]:
        low, median, high = statistics.quantiles(compare(*pair) for pair in pairs)
        print(f"overhead: {name}: median {median:.3f}, quartiles {low:.3f} and {high:.3f}")


def runner(_rounds):
    streams, tokens = 32, 1500
    with tempfile.TemporaryDirectory() as folder:
        model = Path(folder, "tiny.gguf")
        subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", model, "--context", "2048"], check=True,
                       stdout=subprocess.DEVNULL)
        with cluster_of(model, "vllm", scripted_server.install(folder, "vllm"), 1) as cluster, \
                ThreadPoolExecutor(streams) as pool:
            engine = cluster.engine("n1")
            before_s, started = processor_s(engine), time.perf_counter()
            answers = list(pool.map(lambda number: ask_shoal(cluster, [10 + number], tokens)[2], range(streams)))
            used_s, took_s = processor_s(engine) - before_s, time.perf_counter() - started
    made = sum(last_event(answer)["usage"]["completion_tokens"] for answer in answers)
    print(f"runner: {1e6 * used_s / made:.1f} µs a token at {made / took_s:.0f} tokens/s, "
          f"so 20,000 tokens/s would take {20000 * used_s / made:.2f} of a core")


def play_chats(seed, cached_of: Callable[[int, list[int]], int]):
    """Every chat grows by a turn, in a random order; cached_of gets the request's number and its prompt."""
    rng, cached = random.Random(seed), 0
    chats = [[] for _ in range(CHATS)]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        for turn in range(TURNS):
            rng.shuffle(chats)
            for chat in chats:
                chat += rng.sample(range(1000, 40000), TURN_TOKENS)
            cached += sum(pool.map(cached_of, range(turn * CHATS, (turn + 1) * CHATS), chats))
    return cached


def cache(_rounds):
    with llama_servers(4, "--shared-cache", "on") as cluster:
        routed = play_chats(1, lambda _, ids: last_event(ask_shoal(cluster, ids, 1)[2])["usage"]["prompt_tokens_details"]
                            ["cached_tokens"])
        in_turn = play_chats(2, lambda number, ids: last_event(ask_server(cluster, number % 4, ids, 1)[2])["timings"]
                             ["cache_n"])
    print(f"cache: {routed} cached tokens with shoal, {in_turn} with round robin ({routed / in_turn:.2f} times); "
          f"{CHATS * TURN_TOKENS * sum(range(TURNS))} are possible")


def main():
    parts = {"overhead": overhead, "runner": runner, "cache": cache}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--rounds", type=int, default=30)
    options = parser.parse_args()
    if set(options.parts) - set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    for name in options.parts or parts:
        parts[name](options.rounds)
        print(f"load average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
