"""One run of peers.py: one kind of router in one setting. Prints its result as JSON.

    tests/isolated PYTHON -m tests.bench.routing.play SETTING ROUTER MODEL TRACES GATEWAY_PYTHON
"""

import asyncio
import contextlib
import csv
import datetime
import functools
import gzip
import hashlib
import itertools
import json
import math
import os
import random
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import aiohttp
import tokenizers

from tests.bench.routing.peers import DYNAMO, SETTINGS
from tests.bench.routing.servers import BLOCK, SLOTS, STEP_TOKENS, Server, publish_as_vllm, serve_http
from tests.support.gateways import GATEWAYS

ROUTERS_PORT, SERVERS_PORT, METRICS_PORT = 22200, 22300, 22400
TICK_S, PATIENCE_S = 0.05, 180  # a request without a token so long after the last arrival counts as refused


class Words:
    """Words that are one token each."""

    def __init__(self, model):
        self.tokenizer = tokenizers.Tokenizer.from_file(str(model / "tokenizer.json"))
        self.ids = {piece[1:]: id_ for piece, id_ in self.tokenizer.get_vocab().items() if re.fullmatch("Ġ[a-z]{4}", piece)}
        self.all = [word for word in sorted(self.ids) if self.tokenizer.encode(" " + word).ids == [self.ids[word]]]


# ---- routers: each function returns their ports

async def start_shoal(stack, folder):
    from tests.e2e.fleet import Fleet
    (folder / "vllm").write_text('#!/bin/sh\n[ "$1" = --version ] && exec echo 0.35.0\nexec sleep 1500\n')  # we listen in its place
    (folder / "vllm").chmod(0o755)

    class Ours(Fleet):
        def engine_words(self, number):
            where = ["--engine-program", folder / "vllm"] if setting.events else ["--url", f"http://127.0.0.1:{SERVERS_PORT + number}"]
            return [*super().engine_words(number), "--engine", "vllm", "--job", self.job(number), "--streams", SLOTS, *where]

        def wait_serving(self, count):
            pass

    for number, server in enumerate([] if setting.events else servers):  # a proxy ends if nothing listens at its URL
        await serve_http(server, words, None, SERVERS_PORT + number)
    fleet = Ours(folder, model, engines=len(servers), routers=setting.routers)
    stack.callback(lambda: [process.kill() for process in fleet.processes.values()])
    for number, server in enumerate(servers if setting.events else []):
        pid = fleet.processes[f"e{number}"].pid
        while not Path(f"/proc/{pid}/task/{pid}/children").read_text():
            await asyncio.sleep(0.2)
        publish_as_vllm(server, fleet.job(number))
        await serve_http(server, words, f"{fleet.job(number)}/server.sock", SERVERS_PORT + number)
    await asyncio.to_thread(Fleet.wait_serving, fleet, len(servers), 200)

    def note_ratings():
        """Of a token behind 4,000 others, which takes 76 µs on a server of full speed."""
        result["token_us"] = [round(1e6 / setting.scale * (fleet.of_replica("shoal_replica_token_seconds", number) +
                                                           fleet.of_replica("shoal_replica_kv_token_seconds", number) * 4000 / setting.scale))
                              for number in range(len(servers))]

    asyncio.get_running_loop().call_later(setting.seconds, note_ratings)  # while the load lasts
    stack.callback(lambda: result.update(taken_back=fleet.metric("shoal_streams_taken_back_total")))
    return fleet.router_ports


def launch(stack, folder, command):
    for number in range(setting.routers):
        with open(folder / f"r{number}.log", "wb") as log:
            stack.callback(subprocess.Popen(list(map(str, command(number))), stdout=log, stderr=log, cwd=folder).kill)
    return range(ROUTERS_PORT, ROUTERS_PORT + setting.routers)


async def start_gateway(stack, folder):
    os.environ.update(DO_NOT_TRACK="1", HF_HUB_OFFLINE="1", OTEL_SDK_DISABLED="true")
    for number, server in enumerate(servers):
        await serve_http(server, words, None, SERVERS_PORT + number)
    return launch(stack, folder, lambda number: [
        gateway_python, *GATEWAYS[router][1].split(), "--policy", "cache_aware", "--log-level", "error", "--host", "127.0.0.1",
        "--port", ROUTERS_PORT + number, "--prometheus-host", "127.0.0.1", "--prometheus-port", METRICS_PORT + number,
        "--max-tree-size", 2**26 // setting.scale, "--worker-urls", *(f"http://127.0.0.1:{SERVERS_PORT + at}" for at in range(len(servers)))])


async def start_dynamo(stack, folder):
    """The servers are the data-parallel ranks of one worker, which its router treats as workers of their own."""
    os.environ.update(DYN_DISCOVERY_BACKEND="file", DYN_FILE_KV=str(folder / "kv"), DYN_EVENT_PLANE="zmq", DYN_REQUEST_PLANE="tcp",
                      DYN_TCP_RPC_HOST="127.0.0.1", DYN_LOG="error", HOME=str(folder))
    from dynamo import llm, runtime
    endpoint = runtime.DistributedRuntime(asyncio.get_running_loop(), "file", "tcp").endpoint("dynamo.backend.generate")
    for rank, server in enumerate(servers if setting.events else []):
        events = llm.KvEventPublisher(endpoint, kv_block_size=BLOCK, dp_rank=rank)
        server.stored = lambda keys, parent, ids, events=events: events.publish_stored(ids, [BLOCK] * len(keys), keys, parent)
        server.removed = events.publish_removed

    async def generate(request):
        async for count, last in servers[request["routing"]["dp_rank"]].answer(request["token_ids"], request["stop_conditions"]["max_tokens"]):
            yield {"token_ids": [words.ids["word"]] * count, **({"finish_reason": "length"} if last else {})}

    config = llm.ModelRuntimeConfig()
    config.data_parallel_size, config.total_kv_blocks = len(servers), servers[0].pool // BLOCK
    config.max_num_seqs, config.max_num_batched_tokens = SLOTS, STEP_TOKENS // setting.scale
    await llm.register_model(llm.ModelInput.Tokens, llm.ModelType.Completions, endpoint, str(model), "tiny",
                             worker_type=llm.WorkerType.Aggregated, kv_cache_block_size=BLOCK, runtime_config=config)
    stack.callback(asyncio.ensure_future(endpoint.serve_endpoint(generate)).cancel)
    plugin = {"type": "thunderagent"}
    (folder / "agents.yaml").write_text(json.dumps(
        {"request_classifier": plugin, "worker_selection": {"aggregated": "agents", "instances": [{"name": "agents", **plugin}]}}))
    return launch(stack, folder, lambda number: [
        sys.executable, "-m", "dynamo.frontend", "--http-host", "127.0.0.1", "--http-port", ROUTERS_PORT + number, "--router-mode", "kv",
        *DYNAMO[router].split(), *["--no-router-kv-events"] * (not setting.events), *["--router-replica-sync"] * (setting.routers > 1)])


# ---- clients

@functools.cache
def words_of(block):
    numbers = memoryview(hashlib.shake_128(str(block).encode()).digest(1024 // setting.scale)).cast("H")
    return [words.all[number % len(words.all)] for number in numbers]


class Request:
    """Each name in `blocks` stands for the same 512 tokens everywhere."""

    def __init__(self, blocks, tokens, count):
        self.blocks, self.tokens, self.count = blocks, tokens, count
        self.begin = self.first = self.end = None

    async def ask(self, client, port, headers=None):
        prompt = [word for block in self.blocks for word in words_of(block)][:-(-self.tokens // setting.scale)]
        body = {"model": "tiny", "prompt": " " + " ".join(prompt), "max_tokens": self.count, "stream": True, "ignore_eos": True}
        self.begin, tail = time.monotonic(), b""
        with contextlib.suppress(aiohttp.ClientError):
            async with client.post(f"http://127.0.0.1:{port}/v1/completions", json=body, headers=headers) as response:
                async for data in response.content.iter_any():
                    self.first, tail = self.first or b" word" in data and time.monotonic(), (tail + data)[-1000:]
        if b'"length"' in tail:
            self.end = time.monotonic()
        else:
            self.first, result["error"] = math.inf, tail[:200].decode(errors="replace")
        return self.end is not None


def read_trace():
    """Pairs of a time and a request."""
    with gzip.open(traces / setting.trace, "rt") as file:
        if ".csv" not in setting.trace:
            return [(row["timestamp"] / 1e3, Request(row["hash_ids"], row["input_length"], row["output_length"])) for row in map(json.loads, file)]
        return [(datetime.datetime.fromisoformat(at[:26]).timestamp(), Request([(at, part) for part in range(int(tokens) // 512 + 1)], int(tokens), int(count)))
                for at, tokens, count in itertools.islice(csv.reader(file), 1, None)]


async def replay(client, ports):
    async def one(at_s, request):
        await asyncio.sleep(at_s)
        await request.ask(client, next(ports))

    rows = read_trace()
    rows = [(at_s, request) for at, request in rows if (at_s := (at - rows[0][0]) / setting.speed) < setting.seconds]
    await asyncio.wait([asyncio.create_task(one(*row)) for row in rows], timeout=setting.seconds + PATIENCE_S)
    return [request.first - request.begin if request.first else math.inf for _, request in rows]


async def run_agents(client, ports):
    """An agent starts with 4,096 shared tokens, adds 1,536 in each of 20 turns, runs a tool for 2 s on average, and then starts over.
    The first third of the time is not counted. A request that still waits at the end counts with its wait so far."""
    async def agent(number):
        rng = random.Random(number)
        for task in itertools.count():
            for turn in range(rng.randrange(20) if task == 0 else 0, 20):
                blocks = [*range(8), *((number, task, at) for at in range(3 * turn + 3))]
                requests.append(request := Request(blocks, len(blocks) * 512, rng.randrange(50, 250)))
                await request.ask(client, next(ports), {"x-dynamo-session-id": f"{number}-{task}",
                                                        **({"x-dynamo-session-final": "true"} if turn == 19 else {})})
                await asyncio.sleep(rng.expovariate(1 / 2))

    requests = []
    await asyncio.wait([asyncio.create_task(agent(number)) for number in range(setting.agents)], timeout=setting.seconds / 3)
    begin = time.monotonic()
    for server in servers:
        server.sums.clear()
    await asyncio.sleep(setting.seconds * 2 / 3)
    end = time.monotonic()
    result.update(turns=sum((request.end or 0) > begin for request in requests), waiting=sum(not request.first for request in requests))
    turns = sorted((request.end or end) - request.begin for request in requests if (request.end or end) > begin)
    result.update({f"turn_p{p}": round(turns[len(turns) * p // 100], 2) for p in (50, 90)})
    return [(request.first or end) - request.begin for request in requests if (request.first or end) > begin]


async def run_servers(lags):
    while True:
        due = time.monotonic() + TICK_S
        await asyncio.sleep(TICK_S)
        lags.append(time.monotonic() - due)
        for server in servers:
            server.advance(time.monotonic())


async def main():
    running = asyncio.create_task(run_servers(lags := []))
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=router, ignore_cleanup_errors=True)))
        ports = await ({"shoal": start_shoal} | dict.fromkeys(GATEWAYS, start_gateway)).get(router, start_dynamo)(stack, folder)
        client = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), timeout=aiohttp.ClientTimeout(),
                                       headers={"Authorization": "Bearer sk-test-default"})
        deadline = time.monotonic() + PATIENCE_S
        for port in ports:
            while not await Request([-1], 512, 1).ask(client, port):
                assert time.monotonic() < deadline, [result, *(log.read_text()[-2000:] for log in folder.glob("*.log"))]
                await asyncio.sleep(1)
        await asyncio.sleep(10)  # until each router knows all servers
        result.clear()
        lags.clear()
        waits = sorted(await (run_agents if setting.agents else replay)(client, itertools.cycle(ports)))
        result.update({f"p{p}": round(waits[len(waits) * p // 100], 2) for p in (50, 90, 99)}, longest=round(waits[-1], 2),
                      late=round(sum(wait > 5 for wait in waits) / len(waits), 3), requests=len(waits), failed=waits.count(math.inf), lag_p99_s=round(sorted(lags)[len(lags) * 99 // 100], 2),
                      cached=round(sum(server.sums["cached"] for server in servers) / sum(server.sums["prompt"] for server in servers), 3))
    print(json.dumps(result), flush=True)
    os._exit(running.done())  # Dynamo's threads would keep the process


setting, router, (model, traces, gateway_python) = SETTINGS[sys.argv[1]], sys.argv[2], map(Path, sys.argv[3:])
words, servers, result = Words(model), [Server(setting, slowness) for slowness in setting.slowness], {}
asyncio.run(main())
