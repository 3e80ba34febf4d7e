"""router: what a request and a token cost the router, beside nginx and haproxy as plain proxies, SMG, vllm-router and LiteLLM.

    .venv/bin/python tests/bench/router/router.py [--only requests,latency,tokens,refusals] [--litellm VENV/bin/litellm]

Whoever is measured has one core; the clients (bench_load) and what stands behind everybody (bench_stub) share another. All take turns
in one run, and medians of the rounds are printed. A proxy that isn't installed is left out. SHOAL_BIN names the programs.
SMG and vllm-router route by their cache-aware policies, with one worker thread and without a log of requests.

    requests   64 connections send chats of 1 KB as fast as they are answered
    latency    the same at half the slowest one's rate, at random moments; less what the stub takes when it is asked directly
    tokens     1,000 streams, each of which gets 150 tokens a second
    refusals   the router alone, before a real engine that is asked ten times as much as it can do
"""

import argparse
import contextlib
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import BIN, wait_for  # noqa: E402
from tests.e2e.fleet import KEYS, Fleet, free_port  # noqa: E402
from tests.support.gateways import Server, all_gateways  # noqa: E402

TEXT = "@@@@@@@@ " + "It was a bright cold day in April, and the clocks were striking thirteen. " * 12
MEASURED_CORE, OTHER_CORE = sorted(os.sched_getaffinity(0))[:2]
CONNECTIONS, STREAMS, STREAM_TOKENS, STEP_US = 64, 1000, 600, 6666
CONFIGURATIONS = {
    "nginx": """worker_processes 1; worker_rlimit_nofile 8192; daemon off; pid {folder}/nginx.pid; error_log {folder}/nginx.log;
events {{ worker_connections 4096; }}
http {{ access_log off; client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
uwsgi_temp_path {folder}; scgi_temp_path {folder};
upstream next {{ server 127.0.0.1:{behind}; keepalive 1000; keepalive_requests 10000000; }}
server {{ listen 127.0.0.1:{port} backlog=4096; keepalive_requests 10000000;
location / {{ proxy_pass http://next; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_buffering off; }} }} }}
""",
    "haproxy": """global
    nbthread 1
    maxconn 2000
defaults
    mode http
    timeout connect 10s
    timeout client 60s
    timeout server 60s
listen all
    bind 127.0.0.1:{port}
    http-reuse always
    server next 127.0.0.1:{behind}
""",
    "litellm": """model_list:
  - model_name: tiny
    litellm_params: {{model: openai/tiny, api_base: "http://127.0.0.1:{behind}/v1", api_key: none}}
general_settings: {{master_key: {key}}}
""",
}
Figures = dict[str, float]


class StubbedFleet(Fleet):
    """A router whose one engine is the stub."""

    def __init__(self, folder: Path, model: Path, tokens: int, step_us: int) -> None:
        self.stub_port = free_port()
        self.stub_words = [self.stub_port, tokens, step_us]
        super().__init__(folder, model, engines=1)

    def engine_words(self, number: int) -> list[object]:
        return [BIN / "bench_stub", self.folder / "n1.key", self.folder / "members.json", self.ports[number], *self.stub_words]


def threads_of(pid: int) -> list[Path]:
    """Its children's, too."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return [*Path(f"/proc/{pid}/task").iterdir(), *(thread for child in children for thread in threads_of(int(child)))]


def cpu_us(pid: int) -> float:
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads_of(pid)) / 1000


def pin(pid: int) -> None:
    for thread in threads_of(pid):
        os.sched_setaffinity(int(thread.name), {MEASURED_CORE})


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def proxy(name: str, program: str, folder: Path, behind: int) -> Iterator[Server]:
    port, file = free_port(), folder / f"{name}.yaml"
    file.write_text(CONFIGURATIONS[name].format(folder=folder, port=port, behind=behind, key=KEYS["default"]))
    words = {"nginx": ["-p", str(folder), "-c", str(file)], "haproxy": ["-f", str(file)],
             "litellm": ["--config", str(file), "--host", "127.0.0.1", "--port", str(port), "--telemetry", "False"]}[name]
    with open(folder / f"{name}.out", "wb") as log:
        process = subprocess.Popen([program, *words], stdout=log, stderr=log,
                                   env={**os.environ, "LITELLM_LOCAL_MODEL_COST_MAP": "True"})
    try:
        wait_for(f"{name} to listen", lambda: listens(port), 120)
        yield Server(process.pid, port)
    finally:
        process.terminate()
        process.wait()


@contextlib.contextmanager
def servers(options: argparse.Namespace, proxies: list[str], tokens: int, step_us: int) -> Iterator[tuple[dict[str, Server], Path]]:
    """The stub, the router and the proxies that are there; and a file with their request."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        fleet = StubbedFleet(folder, options.model, tokens, step_us)
        stack.callback(fleet.stop)
        found = {"shoal": Server(fleet.processes["r1"].pid, fleet.router_port)}
        for name in proxies:
            if name == "gateways":
                found |= all_gateways(stack, [fleet.stub_port])
            elif getattr(options, name):
                found[name] = stack.enter_context(proxy(name, getattr(options, name), folder, fleet.stub_port))
        for server in found.values():
            pin(server.pid)
        yield {"stub": Server(fleet.processes["e0"].pid, fleet.stub_port), **found}, write_request(folder, tokens, step_us > 0)


def write_request(folder: Path, tokens: int, stream: bool, **more: object) -> Path:
    body = json.dumps({"model": "tiny", "messages": [{"role": "user", "content": TEXT}], "temperature": 0, "max_tokens": tokens,
                       "stream": stream, **more})
    (folder / "request").write_text(f"POST /v1/chat/completions HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {KEYS['default']}\r\n"
                                    f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}")
    return folder / "request"


def load(server: Server, request: Path, connections: int, seconds: float, rate: float = 0) -> Figures:
    before = cpu_us(server.pid)
    words = [BIN / "bench_load", server.port, request, connections, seconds, rate]
    figures: Figures = json.loads(subprocess.run(list(map(str, words)), check=True, stdout=subprocess.PIPE).stdout)
    return {**figures, "rate": figures["served"] / figures["seconds"], "cpu_us": (cpu_us(server.pid) - before) / figures["served"]}


def in_turns(all_of: dict[str, Server], rounds: int, request: Path, connections: int, seconds: float,
             rate: float = 0) -> dict[str, Figures]:
    """Medians by server. The first round warms them up."""
    runs = [{name: load(server, request, connections, seconds, rate) for name, server in all_of.items()} for _ in range(rounds + 1)]
    assert not any(figures["refused"] for run in runs for figures in run.values()), runs
    return {name: {key: statistics.median(run[name][key] for run in runs[1:]) for key in runs[0][name]} for name in all_of}


def measure_requests(options: argparse.Namespace) -> dict[str, Figures]:
    with servers(options, ["nginx", "haproxy", "gateways", "litellm"], 8, 0) as (all_of, request):
        found = in_turns(all_of, options.rounds, request, CONNECTIONS, options.seconds)
    for name, figures in found.items():
        print(f"{name:11} {figures['rate']:8.0f} requests/s, {figures['cpu_us']:7.1f} µs of CPU each; shoal has "
              f"{found['shoal']['rate'] / figures['rate']:.2f} times its rate, {figures['cpu_us'] / found['shoal']['cpu_us']:.2f} by CPU time")
    return found


def measure_latency(options: argparse.Namespace) -> None:
    with servers(options, ["nginx", "haproxy", "gateways"], 8, 0) as (all_of, request):
        rate = min(load(server, request, CONNECTIONS, options.seconds)["rate"] for server in all_of.values()) / 2
        found = in_turns(all_of, options.rounds, request, CONNECTIONS, options.seconds, rate)
    direct = found.pop("stub")
    print(f"at {rate:.0f} requests/s the stub takes p50 {direct['served_p50_us']:.0f} µs, p99 {direct['served_p99_us']:.0f} µs")
    for name, figures in found.items():
        print(f"{name:11} adds p50 {figures['served_p50_us'] - direct['served_p50_us']:.0f} µs, "
              f"p99 {figures['served_p99_us'] - direct['served_p99_us']:.0f} µs")


def measure_tokens(options: argparse.Namespace) -> None:
    with servers(options, ["haproxy"], STREAM_TOKENS, STEP_US) as (all_of, request):
        found = in_turns(all_of, options.rounds, request, STREAMS, 1)
    for name, figures in found.items():
        print(f"{name:11} {STREAMS * STREAM_TOKENS / figures['served_p50_us'] * 1e6:8.0f} tokens/s, "
              f"{figures['cpu_us'] / STREAM_TOKENS:.2f} µs of CPU each")


def measure_refusals(options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as name:
        fleet = Fleet(Path(name), options.model, engines=1, engine_options=["--streams", "4"])
        try:
            router = Server(fleet.processes["r1"].pid, fleet.router_port)
            pin(router.pid)
            os.sched_setaffinity(0, {MEASURED_CORE})  # the other core is the engine's
            request = write_request(Path(name), 8, False, ignore_eos=True)
            peak = load(router, request, 8, 10)["rate"]
            crowds = {name: load(router, request, 4000, 40, 10 * peak) for name in ("a router's first overload", "its second")}
        finally:
            os.sched_setaffinity(0, {OTHER_CORE})
            fleet.stop()
    print(f"peak {peak:.1f} answers/s; ten times as many requests:")
    for name, crowd in crowds.items():
        print(f"{name}: {crowd['rate'] / peak:.2f} of the peak, and {crowd['refused']:.0f} refusals after p50 "
              f"{crowd['refused_p50_us'] / 1000:.2f} ms, {crowd['refused_in_10_ms'] / crowd['refused']:.1%} of them within 10 ms")


def main() -> None:
    parts = {"requests": measure_requests, "latency": measure_latency, "tokens": measure_tokens, "refusals": measure_refusals}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default=",".join(parts))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="of each turn")
    parser.add_argument("--model", type=Path, default=os.environ.get("SHOAL_DEMO_MODEL"), help="whose tokenizer and template it is")
    for name in CONFIGURATIONS:
        parser.add_argument(f"--{name}", default=shutil.which(name), metavar="PROGRAM")
    options = parser.parse_args()
    os.sched_setaffinity(0, {OTHER_CORE})
    for name in options.only.split(","):
        print(f"== {name}", flush=True)
        parts[name](options)


if __name__ == "__main__":
    main()
