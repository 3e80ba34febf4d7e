"""A cluster with two replicas of a real server of another project, and the processes that belong to them."""

import http.client
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

import anthropic
import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, is_alive, wait_for

NODES = ("n1", "n2")
START_S = 900  # vLLM needs over a minute of a core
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
}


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


class Servers(Cluster):
    def __init__(self, folder, name, *options):
        self.name, self.kind = name, KINDS[name]
        program = fetched("fetch-engine", name)
        super().__init__(folder, program.with_name("model") if name == "vllm" else fetched("fetch-model"),
                         "--nodes", len(NODES), "--engine", name, "--engine-path", f"{name}={program}",
                         "--stall-s", self.kind.stall_s, *(f"--engine-arg={word}" for word in self.kind.arguments),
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

    def of_server(self, metric, node):
        """From the server's own /metrics."""
        path, = (self.folder / node).glob("jobs/*/*.sock")
        return sum(float(line.split()[-1]) for line in get_locally(path, "/metrics").splitlines()
                   if line.startswith((metric + " ", metric + "{")))

    def note(self, answer):
        """Adds an answer of either API to what was used."""
        usage = answer.usage
        if isinstance(usage, anthropic.types.Usage):
            cached = usage.cache_read_input_tokens or 0
            self.used.append((usage.input_tokens + cached, cached, usage.output_tokens))
        else:
            self.used.append((usage.prompt_tokens, usage.prompt_tokens_details.cached_tokens, usage.completion_tokens))
        return answer
