"""other_engines: what shoal costs and gains in front of another project's server.

    .venv/bin/python tests/bench/other_engines.py [overhead] [runner] [tokens] [cache] [kill] [share] [--rounds N] [--tiny]

overhead  tokens/s and time to the first token through shoal, against the same server asked directly. It is a scripted vLLM
          that takes 10 ms for each token, as a GPU would
runner    shoal-engine's processor time for the tokens of a scripted server that computes nothing
tokens    processor time of proxy and router for 2,000 tokens/s that come one at a time: from 12 streams, and from 60, whose
          tokens the proxy gathers
cache     cached tokens of chats of many turns on four llama-servers: shoal's routing against round robin, and
          against the cache-aware policies of SMG and vllm-router. With --tiny the model
          is a tiny one, whose prompts take as little time as a large one's on a GPU
kill      six streams on two llama-servers, one of which is killed once all have a token: how many get all their tokens,
          through shoal, SMG and vllm-router
share     16 clients saturate two llama-servers with new prompts: how each server is rated, and how many requests it gets

Each comparison is made within one run; the two sides of a timed one take turns. SHOAL_BIN names the programs.
"""

import argparse
import functools
import http.client
import json
import os
import random
import re
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import Cluster, wait_for  # noqa: E402
from tests.engines.servers import descendants  # noqa: E402
from tests.support import scripted_server  # noqa: E402
from tests.support.gateways import GATEWAYS, gateway  # noqa: E402

CHATS, TURNS, TURN_TOKENS, AT_ONCE = 12, 6, 48, 4
KILL_STREAMS, KILL_TOKENS = 6, 24
STEP_S = 0.01
LLAMA_FLAGS = {"--threads": "1", "--parallel": "4", "--ctx-size": "4096"}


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


def llama_servers(model, nodes, *options):
    return cluster_of(model, "llama.cpp", fetched("fetch-engine", "llama.cpp"), nodes,
                      *(f"--engine-arg={flag}={value}" for flag, value in LLAMA_FLAGS.items()), *options)


def tiny_model(folder):
    model = Path(folder, "tiny.gguf")
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", model, "--context", "2048"], check=True,
                   stdout=subprocess.DEVNULL)
    return model


def post(connection, path, body, headers, begun=lambda: None) -> tuple[float, float, bytes]:
    """Seconds to the first event and to the last one, and the answer."""
    started = time.perf_counter()
    connection.request("POST", path, json.dumps({**body, "stream": True, "temperature": 0, "ignore_eos": True}).encode(),
                       {"Content-Type": "application/json", **headers})
    response = connection.getresponse()
    assert response.status == 200, response.read()
    first = response.readline()
    first_s = time.perf_counter() - started
    begun()
    answer = first + response.read()
    connection.close()
    return first_s, time.perf_counter() - started, answer


def ask_shoal(cluster, ids, tokens, *begun):
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(cluster.url).netloc)
    connection.connect()
    return post(connection, "/v1/completions", {"model": cluster.model_name, "prompt": ids, "max_tokens": tokens,
                                                "stream_options": {"include_usage": True}},
                {"Authorization": f"Bearer {cluster.api_key}"}, *begun)


def ask_server(cluster, node, ids, tokens):
    connection = http.client.HTTPConnection("server")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(next((cluster.folder / f"n{node + 1}").glob("jobs/*/*.sock"))))
    sampling = {"max_tokens": tokens, "temperature": 0, "presence_penalty": 0, "ignore_eos": True}
    return post(connection, "/inference/v1/generate", {"token_ids": ids, "cache_salt": "direct", "sampling_params": sampling}, {})


def last_event(answer):
    return json.loads([line for line in answer.splitlines() if line.startswith(b"data: {")][-1][6:])


def processor_s(pid):
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def median_with_interval(values: list[float]) -> tuple[float, float, float]:
    """With 95 % confidence, from the order of the values alone."""
    ordered, outside = sorted(values), max(int(len(values) / 2 - 0.98 * len(values) ** 0.5) - 1, 0)
    return statistics.median(ordered), ordered[outside], ordered[-1 - outside]


def overhead(options):
    """Returns the median TTFT in ms and the tokens/s: through shoal, then direct. It stops once both intervals are narrow."""
    tokens, pairs = 32, []
    with tempfile.TemporaryDirectory() as folder:
        program = scripted_server.install(folder, "vllm")
        scripted_server.script(folder, step_s=STEP_S)
        with cluster_of(tiny_model(folder), "vllm", program, 1) as cluster:
            for number in range(options.rounds or 400):
                ids, order = random.choices(range(10, 200), k=256), 1 if number % 2 else -1
                pairs.append([ask(cluster, *node, ids, tokens)[:2] for ask, *node in [(ask_shoal,), (ask_server, 0)][::order]][::order])
                added = median_with_interval([1000 * (through[0] - direct[0]) for through, direct in pairs])
                ratio = median_with_interval([direct[1] / through[1] for through, direct in pairs])
                if len(pairs) >= 30 and added[2] - added[1] < 0.4 and ratio[2] - ratio[1] < 0.004:
                    break
    for name, (median, low, high) in (("ms more to the first token", added), ("tokens/s, shoal over direct", ratio)):
        print(f"overhead: {name}: median {median:.3f}, 95 % interval {low:.3f} to {high:.3f}, in {len(pairs)} pairs")
    return [(1000 * statistics.median(first_s for first_s, _ in side), tokens / statistics.median(last_s for _, last_s in side))
            for side in zip(*pairs)]


def runner(_options):
    streams, tokens = 32, 1500
    with tempfile.TemporaryDirectory() as folder:
        with cluster_of(tiny_model(folder), "vllm", scripted_server.install(folder, "vllm"), 1) as cluster, \
                ThreadPoolExecutor(streams) as pool:
            engine = cluster.engine("n1")
            before_s, started = processor_s(engine), time.perf_counter()
            answers = list(pool.map(lambda number: ask_shoal(cluster, [10 + number], tokens)[2], range(streams)))
            used_s, took_s = processor_s(engine) - before_s, time.perf_counter() - started
    made = sum(last_event(answer)["usage"]["completion_tokens"] for answer in answers)
    print(f"runner: {1e6 * used_s / made:.1f} µs a token at {made / took_s:.0f} tokens/s, "
          f"so 20,000 tokens/s would take {20000 * used_s / made:.2f} of a core")


def lone_tokens(options):
    def cost_us(streams):
        step_s, tokens = streams / 2000, 9000 // streams
        scripted_server.script(folder, step_s=step_s, staggers=True)
        before_s = [processor_s(pid) for pid in pids]
        with ThreadPoolExecutor(streams) as pool:
            list(pool.map(lambda number: ask_shoal(cluster, [10 + number], tokens, lambda: time.sleep(step_s * tokens)), range(streams)))
        return [1e6 * (processor_s(pid) - before) / (streams * tokens) for pid, before in zip(pids, before_s)]

    with tempfile.TemporaryDirectory() as folder:
        with cluster_of(tiny_model(folder), "vllm", scripted_server.install(folder, "vllm"), 1, "--coordinators", 1) as cluster:
            pids = cluster.engine("n1"), cluster.child("r1")
            rounds = [cost_us(12) + cost_us(60) for _ in range(options.rounds or 3)]
    costs = [statistics.median(column) for column in zip(*rounds)]
    print("tokens: µs each in proxy and router: {:.0f} and {:.0f} with 12 streams, {:.0f} and {:.0f} with 60".format(*costs),
          f"({sum(costs[2:]) / sum(costs[:2]):.2f} times)")


def play_chats(rounds, cached_of: Callable[[int, str], int]):
    """Every chat grows by a turn of digits, each of which is a token. The order is random, and the same at every call;
    cached_of gets the request's number and its prompt."""
    rng, cached = random.Random(1), 0
    with ThreadPoolExecutor(AT_ONCE) as pool:
        for number in range(rounds * TURNS):
            if number % TURNS == 0:
                chats = [""] * CHATS
            chats = [chat + "".join(rng.choices("0123456789", k=TURN_TOKENS)) for chat in rng.sample(chats, CHATS)]
            cached += sum(pool.map(cached_of, range(number * CHATS, (number + 1) * CHATS), chats))
    return cached


def cached_in(answer):
    return last_event(answer[2])["usage"]["prompt_tokens_details"]["cached_tokens"]


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def get(port, path):
    """None while there is no answer."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=30) as answer:
            return json.load(answer)
    except OSError:
        return None


def listening(stack, *command):
    """Starts it on loopback, until the stack closes. Returns its port and its process."""
    port = free_port()
    process = stack.enter_context(subprocess.Popen([*command, "--host", "127.0.0.1", "--port", str(port)],
                                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    stack.callback(process.kill)
    return port, process


@contextmanager
def without_shoal(model, count, package, *policy):
    """New servers: the ports to ask, which is that gateway's if there is one, and their processes."""
    with ExitStack() as stack:
        ports, servers = zip(*(listening(stack, fetched("fetch-engine", "llama.cpp"), "--model", model, "--offline", "--no-ui",
                                         *(word for pair in LLAMA_FLAGS.items() for word in pair)) for _ in range(count)))
        wait_for("the servers", lambda: all(get(port, "/health") for port in ports), 300)
        if package:
            ports = [stack.enter_context(gateway(package, ports, *policy)).port]
        yield ports, servers


def ask_port(port, prompt, tokens, *begun):
    return post(http.client.HTTPConnection("127.0.0.1", port), "/v1/completions",
                {"model": "unknown", "prompt": prompt, "max_tokens": tokens}, {}, *begun)


def cached_without_shoal(model, rounds, package=None):
    with without_shoal(model, 4, package) as (ports, _):
        return play_chats(rounds, lambda number, prompt: cached_in(ask_port(ports[number % len(ports)], prompt, 1)))


def cache(options):
    """The most that is possible is each chat's previous prompt."""
    rounds = options.rounds or (5 if options.tiny else 1)
    with tempfile.TemporaryDirectory() as folder:
        model = tiny_model(folder) if options.tiny else fetched("fetch-model")
        with llama_servers(model, 4, "--shared-cache", "on") as cluster:
            counts = {"shoal": play_chats(rounds, lambda _, prompt: cached_in(ask_shoal(cluster, prompt, 1)))}
        counts["round robin"] = cached_without_shoal(model, rounds)
        counts |= {title: cached_without_shoal(model, rounds, package) for package, (title, _) in GATEWAYS.items()}
    counts["possible"] = rounds * CHATS * TURN_TOKENS * sum(range(TURNS))
    for name, count in counts.items():
        print(f"cache: {name}: {count} tokens, {count / counts['possible']:.1%} of the possible, "
              f"{count / counts['round robin']:.2f} times round robin")
    return counts


def whole_streams(ask, victim):
    def is_whole(number):
        try:
            answer = ask(f"{number} fish", KILL_TOKENS, barrier.wait)[2]
        except (OSError, http.client.HTTPException):
            return False
        return (last_event(answer).get("usage") or {}).get("completion_tokens") == KILL_TOKENS

    barrier = threading.Barrier(KILL_STREAMS, lambda: os.kill(victim, signal.SIGKILL), timeout=120)
    with ThreadPoolExecutor(KILL_STREAMS) as pool:
        return sum(pool.map(is_whole, range(KILL_STREAMS)))


def kill(options):
    """A server has four slots, so each has at least two of the streams."""
    model = fetched("fetch-model")
    with llama_servers(model, 2) as cluster:
        counts = {"shoal": whole_streams(lambda *what: ask_shoal(cluster, *what), *descendants(cluster.engine("n1")))}
        assert cluster.metric("shoal_streams_resumed_total") > 0, "the server had no stream when it was killed"
    for package, (title, _) in GATEWAYS.items():
        with without_shoal(model, 2, package, "round_robin") as ((port,), servers):
            counts[title] = whole_streams(functools.partial(ask_port, port), servers[0].pid)
    for name, count in counts.items():
        print(f"kill: {name}: {count} of {KILL_STREAMS} streams are whole")
    return counts


def share(options):
    def ask(_):
        ask_shoal(cluster, random.choices(range(10, 200), k=random.randrange(20, 120)), random.randrange(4, 16))

    with llama_servers(fetched("fetch-model"), 2) as cluster, ThreadPoolExecutor(16) as clients:
        list(clients.map(ask, range(options.rounds or 100)))
        metrics = urllib.request.urlopen(urllib.parse.urljoin(cluster.url, "/metrics"), timeout=30).read()
        print(*re.findall(r"^shoal_replica_(?:step|token)_seconds.*", metrics.decode(), re.M), sep="\n")
        print(Counter(re.findall(r"status=200 .* replica=(\S+)", next(cluster.folder.rglob("r1.log")).read_text())))


def main():
    parts = {"overhead": overhead, "runner": runner, "tokens": lone_tokens, "cache": cache, "kill": kill, "share": share}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--tiny", action="store_true")
    options = parser.parse_args()
    if set(options.parts) - set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    for name in options.parts or parts:
        parts[name](options)
        print(f"load average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
