"""A cluster with two replicas of a real server of another project, and the processes that belong to them."""

import http.client
import json
import re
import socket
import subprocess
import urllib.request
from dataclasses import dataclass
from pathlib import Path

import anthropic
import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, NotYet, is_alive, wait_for

NODES = ("n1", "n2")
START_S = 900  # vLLM and SGLang need over a minute of a core
ANSWER_S = 600


@dataclass(frozen=True)
class Kind:
    arguments: list[str]
    kills: int
    stall_s: int


KINDS = {
    "llama.cpp": Kind(["--threads=1", "--parallel=4", "--ctx-size=4096"], kills=20, stall_s=30),
    "vllm": Kind(["--dtype=float32", "--enforce-eager", "--max-model-len=1024", "--max-num-seqs=8", "--block-size=32",
                  "--kv-cache-memory-bytes=200000000"], kills=3, stall_s=60),
    "sglang": Kind(["--device=cpu", "--dtype=float32", "--attention-backend=torch_native", "--sampling-backend=pytorch",
                    "--context-length=1024", "--max-total-tokens=4096", "--max-running-requests=8", "--sleep-on-idle",
                    "--disable-overlap-schedule", "--skip-server-warmup"], kills=3, stall_s=60),
}
# llama-server once more, known only by its /v1/completions. The script is as in docs/reference/engines.md.
COMPLETIONS = Kind([], kills=3, stall_s=30)
SCRIPT = """#!/bin/sh
LLAMA_API_KEY=$SERVER_KEY exec {program} --model "$SERVER_MODEL" --host 127.0.0.1 --port "$SERVER_PORT" \\
    --offline --no-ui --special --threads 1 --parallel 4 --ctx-size 4096
"""


def fetched(tool, *words):
    done = subprocess.run([ROOT / "tools" / tool, *words], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip().splitlines()[-1])
    return Path(done.stdout.splitlines()[-1])


def descendants(pid):
    """Parents before their children."""
    parents = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            parents[int(stat.parent.name)] = int(stat.read_text().rsplit(")", 1)[1].split()[1])
        except (FileNotFoundError, ProcessLookupError):
            pass
    found = [pid]
    for parent in found:
        found.extend(sorted(child for child in parents if parents[child] == parent))
    return found[1:]


def get_locally(path, target):
    """The body of a GET over a Unix socket."""
    connection = http.client.HTTPConnection("server", timeout=ANSWER_S)
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect(str(path))
        connection.request("GET", target)
        return connection.getresponse().read().decode()


def in_vllm(*words):
    done = subprocess.run([fetched("fetch-engine", "vllm").parent / "bin/python", *words], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip().splitlines()[-1])


class Servers(Cluster):
    def __init__(self, folder, name, *options, model=None, stall_s=None):
        self.name, self.kind = name, KINDS.get(name, COMPLETIONS)
        program = fetched("fetch-engine", name if name in KINDS else "llama.cpp")
        model = model or (program.with_name("model") if name in ("vllm", "sglang") else fetched("fetch-model"))
        if name not in KINDS:
            script = folder.with_suffix(".sh")
            script.write_text(SCRIPT.format(program=program))
            script.chmod(0o755)
            program = script
        super().__init__(folder, model,
                         "--nodes", len(NODES), "--engine", name, "--engine-path", f"{name}={program}",
                         "--stall-s", stall_s or self.kind.stall_s, *(f"--engine-arg={word}" for word in self.kind.arguments),
                         *options)
        self.seen = set()  # every process that an engine has had
        self.used = []  # (input, cached, output) tokens, as each answer told them

    def shoal(self, command, *args, check=True, timeout=START_S):
        return super().shoal(command, *args, check=check, timeout=timeout)

    def __enter__(self):
        self.up()
        self.openai = openai.OpenAI(base_url=self.url, api_key=self.api_key, max_retries=0, timeout=ANSWER_S)
        self.anthropic = anthropic.Anthropic(base_url=self.url.removesuffix("/v1"), api_key=self.api_key, max_retries=0,
                                             timeout=ANSWER_S)
        return self

    def __exit__(self, *_):
        for node in NODES:
            self.processes(node)
        self.down()
        assert [pid for pid in self.seen if is_alive(pid)] == [], "processes outlived the cluster"

    def serving(self):
        self.ready(len(NODES), START_S)
        wait_for("the router to have every replica", lambda: self.metric("shoal_replicas_serving") == len(NODES))

    def processes(self, node):
        """shoal-engine, the server, and the server's children."""
        engine = self.engine(node)
        found = [engine, *descendants(engine)] if engine else []
        self.seen.update(found)
        return found

    def of_replica(self, metric, node):
        return self.metrics().get(f'{metric}{{replica="{self.replica_on(node)}"}}', 0)

    def of_server(self, metric, node, label=""):
        """From the server's own /metrics."""
        path, = (self.folder / node).glob("jobs/*/*.sock")
        return sum(float(line.split()[-1]) for line in get_locally(path, "/metrics").splitlines()
                   if line.startswith((metric + " ", metric + "{")) and label in line)

    def computed(self, node):
        """Prompt tokens, by the server's own count."""
        if self.name != "sglang":
            return self.of_server("vllm:prompt_tokens_total" if self.name == "vllm" else "llamacpp:prompt_tokens_total", node)
        settings, = (self.folder / node).glob("jobs/*/server.yaml")
        port = re.findall(r"--port=(\d+)", settings.with_name("engine.log").read_text())[-1]
        request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/loads",
                                         headers={"Authorization": "Bearer " + settings.read_text().split('"')[1]})
        with urllib.request.urlopen(request, timeout=ANSWER_S) as answer:
            return json.load(answer)["loads"][0]["total_prefill_uncached_tokens"]

    def note(self, answer):
        """Adds an answer of either API to what was used."""
        usage = answer.usage
        if isinstance(usage, anthropic.types.Usage):
            cached = usage.cache_read_input_tokens or 0
            self.used.append((usage.input_tokens + cached, cached, usage.output_tokens))
        else:
            self.used.append((usage.prompt_tokens, usage.prompt_tokens_details.cached_tokens, usage.completion_tokens))
        return answer

    def assert_cost_is_usage(self):
        def charged():
            rows = json.loads(self.shoal("cost", "-o", "json", "--since", "1d").stdout)["rows"]
            return [sum(row[name] for row in rows) for name in ("requests", "input_tokens", "cached_tokens", "output_tokens")]

        expected = [len(self.used), *map(sum, zip(*self.used))]
        try:
            wait_for("the usage of every answer", lambda: charged() == expected)
        except NotYet:
            assert charged() == expected
