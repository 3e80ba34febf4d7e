"""connections: what a router's memory holds for clients that are connected: 10,000 that asked once and wait, and 2,000 that
read an answer as it comes.

    .venv/bin/python tests/bench/connections.py [--idle 10000] [--streams 2000] [--http1] [--tls] [--model PATH]

Prints the router's resident memory before, with the idle ones, and with the streams, whose answers have all begun and go on.
Each connection has one request. SHOAL_BIN names the programs.
"""

import argparse
import asyncio
import json
import os
import ssl
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.fleet import KEYS, Fleet  # noqa: E402
from tests.e2e.members import make_certificate  # noqa: E402

AT_ONCE = 100  # connections that are opened at a time
WINDOW = (1 << 24).to_bytes(4, "big")
END_STREAM, END_HEADERS = 1, 4


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload


def request(method: str, path: str, body: bytes, http1: bool) -> bytes:
    """All that a client says; over HTTP/2, with windows that no answer fills."""
    if http1:
        return (f"{method} {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {KEYS['default']}\r\n"
                f"Content-Length: {len(body)}\r\n\r\n").encode() + body
    fields = {":method": method, ":scheme": "http", ":authority": "x", ":path": path,
              "authorization": f"Bearer {KEYS['default']}"}
    block = b"".join(b"\0" + bytes([len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                     for name, value in fields.items())
    return (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"\0\x04" + WINDOW) + frame(8, 0, 0, WINDOW) +
            frame(1, END_HEADERS | (0 if body else END_STREAM), 1, block) + (frame(0, END_STREAM, 1, body) if body else b""))


class Client(asyncio.Protocol):
    """Says its request, and has begun when what it waits for came."""

    def __init__(self, words: bytes, awaited: bytes) -> None:
        self.words, self.awaited, self.tail = words, awaited, b""
        self.begun = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        transport.write(self.words)

    def data_received(self, data: bytes) -> None:
        if not self.begun.done():
            self.tail = self.tail[-len(self.awaited):] + data
            if self.awaited in self.tail:
                self.begun.set_result(None)

    def connection_lost(self, problem: Exception | None) -> None:
        if not self.begun.done():
            self.begun.set_exception(problem or ConnectionError(f"ended after {self.tail!r}"))


async def connect(fleet: Fleet, count: int, words: bytes, awaited: bytes, tls: ssl.SSLContext | None) -> list[Client]:
    clients: list[Client] = []
    while len(clients) < count:
        made = await asyncio.gather(*(
            asyncio.get_running_loop().create_connection(lambda: Client(words, awaited), "127.0.0.1", fleet.router_port, ssl=tls)
            for _ in range(min(AT_ONCE, count - len(clients)))))
        clients += [protocol for _, protocol in made]
    await asyncio.gather(*(client.begun for client in clients))
    return clients


def resident_mib(fleet: Fleet) -> float:
    lines = Path(f"/proc/{fleet.processes['r1'].pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS")) / 1024


async def measure(fleet: Fleet, options: argparse.Namespace, tls: ssl.SSLContext | None) -> None:
    print(f"before: {resident_mib(fleet):.0f} MiB", flush=True)
    health = request("GET", "/health", b"", options.http1)
    idle = await connect(fleet, options.idle, health, b'"status"', tls)
    print(f"{len(idle)} idle: {resident_mib(fleet):.0f} MiB", flush=True)
    body = json.dumps({"model": "tiny", "prompt": "Once upon a time", "max_tokens": options.tokens, "stream": True,
                       "ignore_eos": True}).encode()
    streams = await connect(fleet, options.streams, request("POST", "/v1/completions", body, options.http1), b"data: ", tls)
    open_requests = (await asyncio.to_thread(fleet.health))["open_requests"]
    print(f"… and {len(streams)} that stream, {open_requests} of them still: {resident_mib(fleet):.0f} MiB", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--idle", type=int, default=10000)
    parser.add_argument("--streams", type=int, default=2000)
    parser.add_argument("--tokens", type=int, default=900, help="of each answer")
    parser.add_argument("--http1", action="store_true")
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--model", type=Path, default=os.environ.get("SHOAL_DEMO_MODEL"))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder, tls, words = Path(name), None, ["--connections-max", "20000", "--idle-s", "3600"]
        if options.tls:
            certificate, key = make_certificate(folder, "own")
            key.chmod(0o600)
            os.environ["SSL_CERT_FILE"] = str(certificate)
            tls = ssl.create_default_context()
            tls.set_alpn_protocols(["http/1.1" if options.http1 else "h2"])
            words += ["--tls-cert", str(certificate), "--tls-key", str(key)]
        fleet = Fleet(folder, options.model, engines=1, router_options=words,
                      engine_options=["--streams", "2048", "--pool-tokens", "2200000", "--step-tokens", "4096"])
        try:
            asyncio.run(measure(fleet, options, tls))
        finally:
            fleet.stop()


if __name__ == "__main__":
    main()
