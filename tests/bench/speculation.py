"""speculation: decode speed with and without speculative decoding, beside llama-server's n-gram speculation.

    .venv/bin/python tests/bench/speculation.py MODEL [--draft MODEL] [--llama TYPE ...] [--requests N] [--only KIND ...]
                                                [--cpu-time]

Every server gets the same requests, one at a time, and the servers take turns. Each has one compute thread, since threads that
wait for each other suffer unequally from other work on the machine. Only the time from an answer's first token to its last
counts. Each TYPE is a --spec-type of llama-server, and is compared with `none`. shoal's answers must be equal. The prompts are
HumanEval's and MT-bench's, from the shared data. SHOAL_BIN names the programs.
"""

import argparse
import gzip
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import Cluster, wait_for  # noqa: E402
from tests.support.shared_data import shared  # noqa: E402

TURN_TOKENS, COPY_TOKENS = 96, 200
Request = dict[str, Any]


@dataclass
class Server:
    name: str
    plain: str  # the name of the server that it is compared with
    url: str
    key: str = ""
    model: str = ""
    pid: int = 0


def chat(*turns: str, temperature: float, max_tokens: int = TURN_TOKENS) -> Request:
    messages = [{"role": ("user", "assistant")[i % 2], "content": turn} for i, turn in enumerate(turns)]
    return {"messages": messages, "temperature": temperature, "max_tokens": max_tokens, "seed": 1, "top_p": 1, "top_k": 0,
            "min_p": 0}


def rename(task: dict[str, str]) -> Request:
    """The answer's beginning is given, since a small model would explain the code rather than repeat it."""
    code, name = task["prompt"].strip() + "\n" + task["canonical_solution"], task["entry_point"]
    request = chat(f"Rename the function `{name}` to `solve`, and repeat the whole code:\n\n```python\n{code}```",
                   "```python\n" + code[:code.index('"""') + 3].replace(name, "solve"), temperature=0, max_tokens=COPY_TOKENS)
    return {**request, "continue_final_message": True, "add_generation_prompt": False}


def copied(request: Request, answer: str) -> float:
    """The share of the answer's runs of three words that the prompt has."""
    prompt, words = " ".join(" ".join(message["content"] for message in request["messages"]).split()), answer.split()
    return sum(" ".join(words[i:i + 3]) in prompt for i in range(len(words))) / max(len(words), 1)


def workloads(count: int) -> dict[str, list[Request]]:
    """No prompt is used twice. Second turns follow MT-bench's reference answer, so that all servers see the same text."""
    def lines(text: str) -> list[Any]:
        return [json.loads(line) for line in text.splitlines()]

    def spread(items: list[Any], wanted: int) -> list[Any]:
        return [items[i * len(items) // wanted] for i in range(wanted)]

    tasks = lines(gzip.decompress(shared("prompts/HumanEval.jsonl.gz").read_bytes()).decode())
    questions = {line["question_id"]: line["turns"] for line in lines(shared("prompts/mt_bench_question.jsonl").read_text())}
    answers = {line["question_id"]: line["choices"][0]["turns"][0]
               for line in lines(shared("prompts/mt_bench_gpt4_reference.jsonl").read_text())}
    answered = [(questions[number][0], answer, questions[number][1]) for number, answer in answers.items()]
    others = [turns[0] for number, turns in questions.items() if number not in answers]
    long_tasks = [task for task in tasks if len(task["prompt"]) > 600 and '"""' in task["prompt"]]
    return {"copy": [rename(task) for task in spread(long_tasks, (count + 1) // 2)],
            "second": [chat(*turns, temperature=0) for turns in spread(answered[0::2], count)],
            "second-sampled": [chat(*turns, temperature=0.7) for turns in spread(answered[1::2], count)],
            "first-sampled": [chat(turn, temperature=1) for turn in spread(others, count)]}


def only_engine(cluster: Cluster, nodes: int) -> int | None:
    pids = [pid for number in range(1, nodes + 1) if (pid := cluster.engine(f"n{number}"))]
    return pids[0] if len(pids) == 1 else None


@contextmanager
def shoal(name: str, model: str, *options: str) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as folder:
        nodes = os.cpu_count() or 1  # so that each has one core
        cluster = Cluster(folder, model, "--nodes", nodes, "--coordinators", 1, "--context", 2048, *options).up()
        try:
            cluster.shoal("model set", cluster.model_name, "--replicas", 1)
            wait_for("one replica", lambda: cluster.metric_or_none("shoal_replicas_serving") == 1)
            yield Server(name, "shoal off", cluster.url, cluster.api_key, cluster.model_name,
                         wait_for("one engine", lambda: only_engine(cluster, nodes)))
        finally:
            cluster.down()


def is_healthy(url: str) -> bool:
    try:
        with urllib.request.urlopen(f"{url}/health", timeout=5):
            return True
    except OSError:
        return False


@contextmanager
def llama(kind: str, model: str) -> Iterator[Server]:
    program = subprocess.check_output([ROOT / "tools/fetch-engine", "llama.cpp"], text=True).splitlines()[-1]
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    url = f"http://127.0.0.1:{port}"
    with subprocess.Popen([program, "-m", model, "--host", "127.0.0.1", "--port", str(port), "--threads", "1",
                           "--parallel", "1", "--ctx-size", "2048", "--spec-type", kind],
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_for("llama-server", lambda: is_healthy(url))
            yield Server(f"llama {kind}", "llama none", f"{url}/v1", pid=process.pid)
        finally:
            process.terminate()


def cpu_seconds(server: Server) -> float:
    return time.clock_gettime(~server.pid << 3 | 2)  # what clock_getcpuclockid(3) returns on Linux


def ask(server: Server, request: Request, cpu_time: bool) -> tuple[str, int, float]:
    """The answer, its tokens after the first, and their seconds."""
    body = {**request, "model": server.model, "stream": True, "stream_options": {"include_usage": True}}
    headers = {"Authorization": f"Bearer {server.key}", "Content-Type": "application/json"}
    text, tokens, times = "", 0, []
    with urllib.request.urlopen(urllib.request.Request(f"{server.url}/chat/completions", json.dumps(body).encode(),
                                                       headers)) as answer:
        for line in answer:
            chunk = json.loads(line[6:]) if line.startswith(b"data: {") else {}
            piece = "".join(choice["delta"].get("content") or "" for choice in chunk.get("choices", []))
            text += piece
            tokens = (chunk.get("usage") or {}).get("completion_tokens", tokens)
            if text:
                times.append(cpu_seconds(server) if cpu_time else time.monotonic())
    return text, tokens - 1, times[-1] - times[0]


def compare(kind: str, requests: list[Request], servers: list[Server], cpu_time: bool) -> None:
    runs: dict[str, list[tuple[str, int, float]]] = {server.name: [] for server in servers}
    for i, request in enumerate(requests):
        for server in servers[::-1 if i % 2 else 1]:
            runs[server.name].append(ask(server, request, cpu_time))
    rates = {name: sum(run[1] for run in its) / sum(run[2] for run in its) for name, its in runs.items()}
    for server in servers:
        same = sum(a[0] == b[0] for a, b in zip(runs[server.name], runs[server.plain], strict=True))
        share = sum(copied(request, run[0]) for request, run in zip(requests, runs[server.name], strict=True)) / len(requests)
        print(f"{kind:15}{server.name:20}{rates[server.name]:7.1f} tok/s {rates[server.name] / rates[server.plain]:5.2f}x"
              f"  {same} of {len(requests)} answers equal, {share:.0%} copied", flush=True)
        assert same == len(requests) or server.plain != "shoal off"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model")
    parser.add_argument("--draft")
    parser.add_argument("--llama", nargs="+", default=[], metavar="TYPE")
    parser.add_argument("--requests", type=int, default=8, choices=range(1, 16), metavar="N")
    parser.add_argument("--only", nargs="+", metavar="KIND")
    parser.add_argument("--cpu-time", action="store_true", help="count the servers' CPU time, on a busy machine")
    options = parser.parse_args()
    openers = [shoal("shoal off", options.model, "--speculation", "off"), shoal("shoal look-up", options.model)]
    openers += [shoal("shoal --draft", options.model, "--draft", options.draft)] if options.draft else []
    openers += [llama(kind, options.model) for kind in (["none", *options.llama] if options.llama else [])]
    with ExitStack() as stack:
        servers = [stack.enter_context(opener) for opener in openers]
        for kind, requests in workloads(options.requests).items():
            if options.only is None or kind in options.only:
                compare(kind, requests, servers, options.cpu_time)


if __name__ == "__main__":
    main()
