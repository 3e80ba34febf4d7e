#!/usr/bin/env python3
"""What three coordinators commit, beside three members of etcd; how long a killed leader holds writes up; what a first purse takes.

    tests/bench/commits.py etcd [--etcd PROGRAM] [--rounds N] [--seconds N]
    tests/bench/commits.py engines --model GGUF [--kills N] [--election-ms MS]
    tests/bench/commits.py purses --model GGUF [--tenants N]

etcd: both take turns, with 1 and with 64 writes under way on one connection to the leader, and keep their logs below /tmp. The
coordinators' side is bench_commits. etcd runs with its defaults and without TLS, and gets Put over gRPC, in frames that are
made once, so that the client costs little. Printed: the round with the median rate.
engines: `bench_commits kills` while a cluster of `shoal up` with two engines answers eight streams.
purses: how much longer a tenant's first request takes, for which the router has to ask for money, than its second; with the next tenant
at once, and after a pause. SHOAL_BIN as in tests.
"""
import argparse
import asyncio
import contextlib
import json
import math
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from tests.e2e.cluster import BIN, Cluster, wait_for  # noqa: E402
from tests.e2e.fleet import free_port  # noqa: E402
from tests.e2e.streams import Run, requests_of, run, until  # noqa: E402

Figures = tuple[float, float, float]  # commits per second; median and p99 in ms
WARM_S = 0.5
DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8  # frames of HTTP/2 (RFC 9113)
END_STREAM = ACK = 1
END_HEADERS = 4


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def short(data: bytes) -> bytes:
    """With its length, as HPACK and protobuf write one below 127."""
    return bytes([len(data)]) + data


PUT = b"".join(b"\0" + short(name) + short(value) for name, value in [
    (b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/etcdserverpb.KV/Put"), (b":authority", b"etcd"),
    (b"content-type", b"application/grpc"), (b"te", b"trailers")])


def put_of(writer: int) -> bytes:
    """A key of its own, and about as many bytes as a tenant has."""
    request = b"\x0a" + short(b"tenant-%d" % writer) + b"\x12" + short(bytes(48))
    return struct.pack(">BI", 0, len(request)) + request


def frames_of(connection: socket.socket, out: bytearray) -> Iterator[tuple[int, int, int, bytes]]:
    """(kind, flags, stream, payload); what is put into `out` meanwhile is sent before each wait."""
    data = b""
    while True:
        connection.sendall(out)
        out.clear()
        more = connection.recv(1 << 16)
        if not more:
            raise SystemExit("etcd has closed the connection")
        data, at = data + more, 0
        while len(data) - at >= 9:
            head, flags, stream = struct.unpack_from(">IBI", data, at)
            end = at + 9 + (head >> 8)
            if end > len(data):
                break
            yield head & 255, flags, stream, data[at + 9:end]
            at = end
        data = data[at:]


def write_to_etcd(port: int, writers: int, seconds: int) -> Figures:
    out = bytearray(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0)
                    + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)))
    puts, streams = [put_of(writer) for writer in range(writers)], iter(range(1, 1 << 31, 2))
    under_way: dict[int, tuple[int, float]] = {}
    times: list[float] = []

    def begin(writer: int) -> None:
        stream = next(streams)
        under_way[stream] = writer, time.monotonic()
        out.extend(frame(HEADERS, END_HEADERS, stream, PUT) + frame(DATA, END_STREAM, stream, puts[writer]))

    with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        start = time.monotonic() + WARM_S
        for writer in range(writers):
            begin(writer)
        for kind, flags, stream, payload in frames_of(connection, out):
            if kind in (SETTINGS, PING) and not flags & ACK:
                out.extend(frame(kind, ACK, 0, payload if kind == PING else b""))
            elif stream in under_way and kind == HEADERS and flags & END_STREAM:
                raise SystemExit("etcd has refused a write")  # an answer has data before its end
            elif stream in under_way and kind == DATA:
                writer, begun = under_way.pop(stream)
                now = time.monotonic()
                if now >= start + seconds:
                    break
                if now >= start:
                    times.append(now - begun)
                begin(writer)
    times.sort()
    return len(times) / seconds, times[len(times) // 2] * 1e3, times[math.ceil(len(times) * 0.99) - 1] * 1e3


def leads(port: int) -> bool:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/v2/stats/self", timeout=5) as answer:
            return bool(json.load(answer)["state"] == "StateLeader")
    except OSError:
        return False


def measure_etcd(program: str, writers: int, seconds: int) -> Figures:
    ports = {f"e{number}": (free_port(), f"http://127.0.0.1:{free_port()}") for number in range(3)}
    everybody = ",".join(f"{name}={peer}" for name, (_, peer) in ports.items())
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, contextlib.ExitStack() as stack:
        for name, (port, peer) in ports.items():
            url = f"http://127.0.0.1:{port}"
            member = stack.enter_context(subprocess.Popen(
                [program, "--name", name, "--data-dir", f"{folder}/{name}", "--listen-client-urls", url,
                 "--advertise-client-urls", url, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                 "--initial-cluster", everybody, "--enable-v2"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(member.kill)
        leader = wait_for("a leader of etcd", lambda: next((port for port, _ in ports.values() if leads(port)), None))
        return write_to_etcd(leader, writers, seconds)


def bench_commits(*words: object) -> str:
    done = subprocess.run([str(BIN / "bench_commits"), *map(str, words)], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"bench_commits: {done.stdout.strip()}")
    return done.stdout.strip()


def measure_shoal(writers: int, seconds: int) -> Figures:
    rate, median, p99 = re.findall(r"([\d.]+) (?:commits/s|ms)", bench_commits("writers", writers, seconds))[:3]
    return float(rate), float(median), float(p99)


def beside_etcd(args: argparse.Namespace) -> dict[tuple[str, int], float]:
    rates = {}
    program = shutil.which(args.etcd)
    if program is None:
        raise SystemExit(f"{args.etcd} is not there: install Debian's etcd-server, or name the program with --etcd")
    for writers in (1, 64):
        rounds = [(measure_shoal(writers, args.seconds), measure_etcd(program, writers, args.seconds))
                  for _ in range(args.rounds)]
        for name, figures in zip(("shoal", "etcd"), zip(*rounds)):
            rate, median, p99 = sorted(figures)[len(figures) // 2]
            rates[name, writers] = rate
            print(f"{writers:>2} writers, {name:<5}: {rate:6.0f} commits/s ({min(figures)[0]:.0f} to {max(figures)[0]:.0f}), "
                  f"median {median:.2f} ms, p99 {p99:.2f} ms", flush=True)
    return rates


def beside_engines(args: argparse.Namespace) -> None:
    async def kill_leaders(streams: Run, _tasks: object) -> None:
        await until("streams under way", lambda: streams.started > 0)
        said = await asyncio.to_thread(bench_commits, "kills", args.kills, args.election_ms)
        print(f"beside two engines, {len(streams.repeats)} answers meanwhile: {said}")

    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, args.model, "--nodes", 2, "--coordinators", 1).up()
        try:
            cluster.ready(2)
            run(cluster, requests_of(cluster, 8, max_tokens=64), kill_leaders)
        finally:
            cluster.down()


def first_purses(args: argparse.Namespace) -> None:
    def ask_ms(key: str) -> float:
        body = json.dumps({"model": cluster.model_name, "prompt": "They swim", "max_tokens": 1}).encode()
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        begin = time.perf_counter()
        with urllib.request.urlopen(urllib.request.Request(f"{cluster.url}/completions", body, headers), timeout=60) as answer:
            answer.read()
        return (time.perf_counter() - begin) * 1000

    def key_with_budget(tenant: str) -> str:
        cluster.shoal("tenant add", tenant)
        cluster.shoal("budget set", "--tenant", tenant, "--tokens-total", "1M")
        return str(cluster.shoal("key create", "--tenant", tenant).stdout.strip())

    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, args.model, "--nodes", 1).up()
        try:
            for pause_s in (0, 0.33):
                added = []
                for key in [key_with_budget(f"t{number}-{pause_s * 100:.0f}") for number in range(args.tenants)]:
                    time.sleep(pause_s)
                    added.append(ask_ms(key) - ask_ms(key))
                added.sort()
                print(f"after {pause_s} s: median {added[len(added) // 2]:.1f} ms, longest {added[-1]:.1f} ms; "
                      f"a commit's p99 {measure_shoal(1, 2)[2]:.1f} ms", flush=True)
        finally:
            cluster.down()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    etcd, engines = commands.add_parser("etcd"), commands.add_parser("engines")
    etcd.add_argument("--etcd", default="etcd", metavar="PROGRAM")
    etcd.add_argument("--rounds", type=int, default=3)
    etcd.add_argument("--seconds", type=int, default=2)
    etcd.set_defaults(measure=beside_etcd)
    engines.add_argument("--model", type=Path, required=True)
    engines.add_argument("--kills", type=int, default=200)
    engines.add_argument("--election-ms", type=int, default=300)
    engines.set_defaults(measure=beside_engines)
    purses = commands.add_parser("purses")
    purses.add_argument("--model", type=Path, required=True)
    purses.add_argument("--tenants", type=int, default=40)
    purses.set_defaults(measure=first_purses)
    args = parser.parse_args()
    args.measure(args)


if __name__ == "__main__":
    main()
