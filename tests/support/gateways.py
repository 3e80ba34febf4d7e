"""Starts the gateways that the benchmarks compare shoal with, SMG and vllm-router, before servers on loopback."""

import contextlib
import json
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
GATEWAYS = {  # by the name of the package: the name to show, and the arguments of its Python
    "smg": ("SMG", "-m smg.launch_router --backend vllm --disable-tokenizer-autoload"),
    "vllm-router": ("vllm-router", "-m vllm_router.launch_router"),
}
TITLES = [title for title, _ in GATEWAYS.values()]
SETTINGS = {"TOKIO_WORKER_THREADS": "1", "DO_NOT_TRACK": "1", "HF_HUB_OFFLINE": "1", "OTEL_SDK_DISABLED": "true"}
START_S = 300


class Server(NamedTuple):
    pid: int
    port: int


def python_of(package: str) -> str:
    """The first call installs the package, so it needs a network."""
    return subprocess.check_output([ROOT / "tools/fetch-test-tool", package], text=True).strip()


def unused_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def healthy_servers(port: int) -> int:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/readiness", timeout=30) as answer:
            return int(json.load(answer).get("healthy_workers", 0))
    except OSError:
        return 0


@contextlib.contextmanager
def gateway(package: str, ports: Iterable[int], policy: str = "cache_aware") -> Iterator[Server]:
    """It has one worker thread, as shoal's router has one loop, and logs no requests."""
    port, urls = unused_port(), [f"http://127.0.0.1:{behind}" for behind in ports]
    words = [python_of(package), *GATEWAYS[package][1].split(), f"--policy={policy}", "--log-level=error", "--host=127.0.0.1",
             f"--port={port}", "--prometheus-host=127.0.0.1", f"--prometheus-port={unused_port()}", "--worker-urls", *urls]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, env=os.environ | SETTINGS) as process:
        try:
            deadline = time.monotonic() + START_S
            while healthy_servers(port) < len(urls):
                assert process.poll() is None and time.monotonic() < deadline, f"{package} did not start; see its output above"
                time.sleep(0.1)
            yield Server(process.pid, port)
        finally:
            process.kill()


def all_gateways(stack: contextlib.ExitStack, ports: list[int]) -> dict[str, Server]:
    """By the name to show. They run until the stack closes."""
    return {title: stack.enter_context(gateway(package, ports)) for package, (title, _) in GATEWAYS.items()}
