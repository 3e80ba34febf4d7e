"""Plays each load twice on the same real vLLM or SGLang servers at a GPU's pace: through shoal, and then directly, to each server in turn.

Both runs have the same schedule and begin with empty caches. Direct flex requests get a lower priority, as shoal's do. shoal passes if
no request fails, no server gets a finding, the bills equal the servers' counters, it makes 0.97 of the direct tokens/s (0.95 where keys
or tiers compete), and the p90 TTFT and time to finish of each kind of client are at most 1.15 times the direct ones plus 0.1 s.
A prompt may also wait for three times its own prefill, and is not billed as cached for what it computed before it made way.
Agents that were held may wait longer if they got more turns. Exit status: 0 passed, 1 failed, 2 usage, 3 passed on too slow a host.
"""

import argparse
import asyncio
import dataclasses
import itertools
import json
import random
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))
from tests.bench.bare_vllm.loads import LOADS, SETUPS  # noqa: E402
from tests.bench.bare_vllm.verdicts import FAILS, SLOW_HOST, rows_of  # noqa: E402
from tests.e2e.cluster import BIN, ROOT  # noqa: E402
from tests.engines.paced.paced import WORDS, token_after  # noqa: E402
from tests.engines.paced_cluster import Paced, since  # noqa: E402
from tests.engines.paced_sglang_cluster import PacedSglang  # noqa: E402

ENGINES = {"vllm": Paced, "sglang": PacedSglang}
SIDES = ("shoal", "direct")
MOVES = ("shoal_resubmissions_total", "shoal_streams_taken_back_total", "shoal_hedges_total")


def tell(text):
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


class Run:
    def __init__(self, cluster, name, side, times):
        self.cluster, self.name, self.side, self.times = cluster, name, side, times
        self.in_turn, self.requests, self.looks, self.sent = itertools.cycle(cluster.servers), [], [], 0

    def route(self, client):
        """The endpoint of its next request, and further fields for it."""
        if client.bypasses:
            return self.cluster.servers[0], {}
        if self.side == "direct":
            return next(self.in_turn), {"priority": 1} if client.is_flex else {}
        return self.cluster.guest if client.is_guest else self.cluster.router, {"service_tier": "flex"} if client.is_flex else {}

    async def converse(self, number, client):
        history = []
        for count, turn in enumerate(client.turns):
            if (time.monotonic() - self.began) / self.times + turn.pause_s > client.until_s:
                return
            await asyncio.sleep(turn.pause_s * self.times)
            history += turn.ids
            endpoint, fields = self.route(client)
            self.sent += 1
            answer = await endpoint.ask(history, turn.tokens, **fields)
            self.requests.append({"kind": client.kind, "client": number, "turn": count, "bypasses": client.bypasses, **vars(answer),
                                  "sent_s": answer.sent_s - self.began})
            for _ in range(turn.tokens):
                history.append(token_after(history[-1], len(history)))

    async def converse_all(self, clients):
        self.began = time.monotonic()
        await asyncio.gather(*itertools.starmap(self.converse, enumerate(clients)))

    def look(self):
        gauges = {name: value for name, value in self.cluster.metrics().items() if name.startswith(("shoal_replica_", "shoal_streams_held"))}
        self.looks.append({"at_s": time.monotonic() - self.began, **gauges})
        if len(self.looks) % 8 == 1:
            tell(f"{self.name}, {self.side}: {len(self.requests)} answered, {self.sent - len(self.requests)} open")

    def play(self, clients):
        cluster = self.cluster
        cluster.empty_caches()
        counted, charged, moved = cluster.counted(), cluster.charged(), sum(map(cluster.metric, MOVES))
        _, findings = asyncio.run(cluster.watch(self.converse_all(clients), self.look))
        billed = sum(one["output"] for one in self.requests if self.side == "shoal" and not one["bypasses"])
        return {"counted": since(counted, cluster.counted()), "charged": since(charged, cluster.charged(charged["output"] + billed)),
                "moved": round(sum(map(cluster.metric, MOVES)) - moved), "findings": findings,
                "held_max": round(max(look.get('shoal_streams_held{reason="caches"}', 0) for look in self.looks)),
                "requests": self.requests, "looks": self.looks}


def prepare(cluster):
    """Adds the second tenant, and has each server load the code of the direct endpoint. shoal has warmed up its own."""
    cluster.shoal("tenant add", "guest")
    cluster.guest = dataclasses.replace(cluster.router, key=cluster.shoal("key create", "--tenant", "guest").stdout.strip())
    for server in cluster.servers:
        if error := asyncio.run(server.ask(list(WORDS[:8]), 2)).error:
            sys.exit(f"The server at {server.address} does not answer: {error}")


def compare(cluster, name, options):
    """Prints a load's table, and returns its rows."""
    load, runs = LOADS[name], []
    for side in SIDES:
        file = f"{name}-{side}-seed{options.seed}-times{options.times:g}{'' if options.engine == 'vllm' else '-' + options.engine}.json"
        if side == "direct" and options.direct_from and (options.direct_from / file).exists():
            tell(f"{name}, direct: taken from {options.direct_from / file}")
            runs.append(json.loads((options.direct_from / file).read_text()))
        else:
            runs.append(Run(cluster, name, side, options.times).play(load.clients(random.Random(f"{name} {options.seed}"))))
        if options.records:
            (options.records / file).write_text(json.dumps(runs[-1]).replace("}, ", "},\n"))
    rows = list(rows_of(load, options.engine, *runs))
    print(f"\n{name}: {load.clients.__doc__}")
    for row in [("", "through shoal", "directly", ""), *rows]:
        print("  {:<45}{:>25}{:>25}  {}".format(*row).rstrip())
    for side, run in zip(SIDES, runs):
        for text in [*run["findings"][:8], *sorted({one["error"] for one in run["requests"]} - {""})[:3]]:
            print(f"  {side}: {text}")
    print(flush=True)
    return rows


def read_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog="loads:\n" + "\n".join(f"  {name:<10}{load.clients.__doc__}" for name, load in LOADS.items()))
    parser.add_argument("loads", nargs="*", metavar="LOAD", default=list(LOADS), help="default: all")
    parser.add_argument("--engine", choices=ENGINES, default="vllm", help="the server (default: %(default)s)")
    parser.add_argument("--bin", type=Path, default=BIN, metavar="FOLDER", help="shoal's programs (default: %(default)s)")
    parser.add_argument("--records", type=Path, metavar="FOLDER", help="keep each request, the router's gauges and the logs there")
    parser.add_argument("--direct-from", type=Path, metavar="FOLDER", help="reuse the direct runs that these earlier records have")
    parser.add_argument("--times", type=float, default=1, help="slow the GPUs and the clients by this factor, for a slow host")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if unknown := [name for name in options.loads if name not in LOADS]:
        parser.error(f"there is no load '{unknown[0]}'; choose from {', '.join(LOADS)}")
    if not (options.bin / "shoal").is_file():
        parser.error(f"{options.bin} has no program 'shoal'; build it, or name another folder with --bin")
    if not options.times > 0:
        parser.error("--times must be above 0")
    return options


def main():
    options, results = read_options(), {}
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are ended
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    fetched = subprocess.run([ROOT / "tools/fetch-engine", options.engine], stdout=subprocess.PIPE, text=True, check=False)
    if fetched.returncode != 0:
        return 1
    paced, program = ENGINES[options.engine], Path(fetched.stdout.strip())
    if options.records:
        options.records.mkdir(parents=True, exist_ok=True)
    for title, setup in SETUPS.items():
        if not (names := [name for name, load in LOADS.items() if load.setup == title and name in options.loads]):
            continue
        tell(f"starting {title}")
        slowed = dataclasses.replace(setup, pace=setup.pace | {"times": setup.pace.get("times", 1) * options.times})
        with tempfile.TemporaryDirectory() as folder, paced(Path(folder), program, slowed, options.bin.resolve()) as cluster:
            prepare(cluster)
            results |= {name: compare(cluster, name, options) for name in names}
            for log in Path(folder).rglob("*.log") if options.records else ():
                shutil.copy(log, options.records / "-".join([*names, *log.relative_to(folder).parts]))
    failed = {name: [row[0].partition(", s (")[0] for row in rows if row[3].startswith(FAILS)] for name, rows in results.items()}
    slow = [name for name, rows in results.items() if any(row[3] == SLOW_HOST for row in rows)]
    for name, figures in failed.items():
        print(f"{name:<10}{FAILS + ' ' + '; '.join(figures) if figures else 'ok'}")
    if slow:
        print(f"The host was too slow for {', '.join(slow)}. Stop other programs, or raise --times.")
    if any(failed.values()):
        return 1
    return 3 if slow else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
