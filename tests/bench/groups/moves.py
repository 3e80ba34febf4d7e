#!/usr/bin/env python3
"""What it costs to move: `moves.py BUILD --model GGUF [--only PART…]`.

Real engines and a router, each engine on a core of its own, and clients that note when each token came. Parts:
- drain: streams that run while their engine is told to stop, again and again: the longest pause of each at each time
- restart: a prompt of 2,000 tokens, computed; the engine is killed, started again with its pool file, and asked again
- roles: tokens of running streams while prompts of 4,000 tokens arrive, on one engine that prefills and one that
  decodes, on two that do both, and undisturbed
Speculation is off: these prompts repeat themselves, so tokens would come in bursts.
Everything shares the machine's cores with router and clients; the load average is printed.
"""
import argparse
import asyncio
import json
import os
import signal
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[3]))
PREFILL, DECODE = 1, 2
WORDS = "the small fish swim together in the cold clear water of the bay ".split()


def words(count, salt):
    return f"Story {salt}. " + " ".join(WORDS[(i * (salt + 1) + i // 5) % len(WORDS)] for i in range(count))


def at(values, share):
    values = sorted(values)
    return values[min(len(values) - 1, int(share * len(values)))] if values else float("nan")


async def ask(fleet, times, prompt, max_tokens, **options):
    """Appends the time of each token that comes; returns the prompt's length."""
    body = json.dumps({"model": fleet.model_name, "prompt": prompt, "max_tokens": max_tokens, "stream": True,
                       "ignore_eos": True, "temperature": 0, "stream_options": {"include_usage": True}, **options})
    reader, writer = await asyncio.open_connection("127.0.0.1", fleet.router_port, limit=1 << 24)
    writer.write(f"POST /v1/completions HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAuthorization: Bearer sk-test-default\r\n"
                 f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
    tokens = 0
    try:
        while line := await reader.readline():
            if line.startswith(b"data: {"):
                times.append(time.monotonic())
                usage = json.loads(line[6:]).get("usage") if b'"usage":{' in line else None
                tokens = usage["prompt_tokens"] if usage else tokens
    finally:
        writer.close()
    return tokens


def gaps(times, begin, end):
    """Between tokens that came one after the other, as far as they touch the span."""
    return [b - a for a, b in zip(times, times[1:]) if b > begin and a < end]


def open_fleet(options, folder, **more):
    from tests.e2e import fleet as fleets  # finds the programs by SHOAL_BIN

    class Pinned(fleets.Fleet):
        """Pools are memory files, as an agent has them: a disk's would be written back meanwhile."""
        pools = [os.memfd_create(f"pool{number}") for number in range(2)]

        def engine_words(self, number):
            return ["taskset", "-c", number % os.cpu_count(), *super().engine_words(number), "--speculation=off", "--pool-file",
                    f"/proc/{os.getpid()}/fd/{self.pools[number]}"]

        def stop(self):
            super().stop()
            for pool in self.pools:
                os.close(pool)

    return Pinned(Path(folder), options.model, engines=2, links=True, **more)


async def serving(fleet, count):
    while (await asyncio.to_thread(fleet.health)).get("replicas_serving") != count:
        await asyncio.sleep(0.05)


async def drain(fleet, options):
    """All streams are on one engine, which ends; then on the other one."""
    streams = [[] for _ in range(options.streams)]
    fleet.kill("e1")
    tasks = [asyncio.create_task(ask(fleet, times, words(200, i), 4000)) for i, times in enumerate(streams)]
    pauses, others, blocks = [], [], 0
    while min(map(len, streams)) < 2:
        await asyncio.sleep(0.05)
    for turn in range(options.drains):
        victim = turn % 2
        fleet.start_engine(1 - victim)
        await serving(fleet, 2)
        await asyncio.sleep(1)
        begin = time.monotonic()
        others += [max(gaps(times, begin - 0.8, begin), default=0.8) for times in streams]
        process = fleet.processes[f"e{victim}"]
        process.send_signal(signal.SIGTERM)
        while process.poll() is None:
            await asyncio.sleep(0.02)
        end = time.monotonic()
        pauses += [max(gaps(times, begin, end)) for times in streams]
        blocks = await asyncio.to_thread(fleet.metric, "shoal_replica_pulled_blocks_total")
        if any(task.done() for task in tasks):
            sys.exit("a stream ended before the last drain: more tokens are needed")
    for task in tasks:
        task.cancel()
    print(f"drain: {len(pauses)} moves of {options.streams} streams, pause p50 {at(pauses, 0.5) * 1e3:.0f} p99 "
          f"{at(pauses, 0.99) * 1e3:.0f} max {max(pauses) * 1e3:.0f} ms; in 0.8 s before: p50 {at(others, 0.5) * 1e3:.0f} "
          f"p99 {at(others, 0.99) * 1e3:.0f} ms; blocks copied the last time: {blocks:.0f}", flush=True)


async def first_token(fleet, prompt):
    times, begin = [], time.monotonic()
    tokens = await ask(fleet, times, prompt, 2)
    return times[0] - begin, tokens


async def restart(fleet, options):
    fleet.kill("e1")
    shares = []
    for turn in range(options.rounds):
        await first_token(fleet, words(20, 1000 + turn))  # the engine is warm
        cold, tokens = await first_token(fleet, words(1950, turn) + " One end.")
        fleet.kill("e0")
        fleet.start_engine(0)
        await serving(fleet, 1)
        await first_token(fleet, words(20, 2000 + turn))
        kept, _ = await first_token(fleet, words(1950, turn) + " Another end.")
        shares.append(kept / cold)
        print(f"restart: {tokens} tokens, cold {cold * 1e3:.0f} ms, after the kill {kept * 1e3:.1f} ms: {kept / cold:.1%}",
              flush=True)
    print(f"restart: median {at(shares, 0.5):.1%} (promised 3 %)", flush=True)


async def intervals(fleet, options, prompts, until=0):
    """Between the tokens of running streams while so many prompts are computed one after the other, or, without any, until
    each has `until` tokens; and how many tokens the longest had in the end."""
    streams = [[] for _ in range(options.running)]
    tasks = [asyncio.create_task(ask(fleet, times, words(20, i), 4000)) for i, times in enumerate(streams)]
    while min(map(len, streams)) < 20:
        await asyncio.sleep(0.05)
    begin = time.monotonic()
    for i in range(prompts):
        await first_token(fleet, words(3900, 50 + i))
    while min(map(len, streams)) < until:
        await asyncio.sleep(0.05)
    end = time.monotonic()
    for task in tasks:
        task.cancel()
    return [gap for times in streams for gap in gaps(times, begin, end)], max(map(len, streams))


async def roles(fleet, options):
    """Undisturbed streams are as long as the others became: each token reads all that came before it."""
    busy, tokens = await intervals(fleet, options, options.prompts)
    calm, _ = await intervals(fleet, options, 0, tokens)
    name = "prefill and decode" if fleet.roles else "two that do both"
    print(f"roles: {name}: between tokens, undisturbed p50 {at(calm, 0.5) * 1e3:.1f} p99 {at(calm, 0.99) * 1e3:.1f} ms; beside "
          f"{options.prompts} prompts of 4,000 tokens p50 {at(busy, 0.5) * 1e3:.1f} p99 {at(busy, 0.99) * 1e3:.1f} ms: p99 × "
          f"{at(busy, 0.99) / at(calm, 0.99):.2f} (promised 1.5)", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("build")
    parser.add_argument("--model", required=True)
    parser.add_argument("--only", nargs="+", default=["drain", "restart", "roles"])
    parser.add_argument("--streams", type=int, default=8)
    parser.add_argument("--drains", type=int, default=8)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--running", type=int, default=4)
    parser.add_argument("--prompts", type=int, default=2)
    options = parser.parse_args()
    os.environ["SHOAL_BIN"] = os.path.join(os.path.abspath(options.build), "bin")
    parts = {"drain": [(drain, {})], "restart": [(restart, {})],
             "roles": [(roles, {"roles": {0: PREFILL, 1: DECODE}}), (roles, {})]}
    for part in options.only:
        for run, more in parts[part]:
            with tempfile.TemporaryDirectory() as folder:
                fleet = open_fleet(options, folder, **more)
                try:
                    asyncio.run(run(fleet, options))
                finally:
                    fleet.stop()
    print("load average:", " ".join(f"{load:.1f}" for load in os.getloadavg()))


if __name__ == "__main__":
    main()
