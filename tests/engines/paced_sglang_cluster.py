"""shoal in front of real SGLang servers that run at a GPU's pace (paced_sglang/paced_sglang.py). It is used like paced_cluster.py."""

import contextlib
import json
import re
import shlex
import subprocess
import urllib.request

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.engines.paced_cluster import START_S, Endpoint, Paced

# Those of the manual, and the page size that shoal gives to the servers that it starts.
ATTACHED_FLAGS = ["--incremental-streaming-output", "--page-size=16", "--enable-priority-scheduling", "--schedule-low-priority-values-first",
                  "--retraction-policy=priority", "--default-priority-value=5"]


class Server(Endpoint):
    def fetch(self, path, method="GET", body=None):
        request = urllib.request.Request(f"http://127.0.0.1:{self.address}{path}", body and json.dumps(body).encode(), method=method,
                                         headers={"Authorization": f"Bearer {self.key}", "Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.read().decode()

    def counters(self):
        return {}  # they are among the totals

    def ask(self, prompt, tokens, priority=0):
        """SGLang puts a request without a priority last, and shoal's default tier has 5."""
        return super().ask(prompt, tokens, priority=5 + priority)


class PacedSglang(Paced):
    """`sglang` is the path that tools/fetch-engine prints."""

    def __init__(self, folder, sglang, setup, programs=BIN):
        Cluster.__init__(self, folder / "state", sglang.with_name("model"), "--coordinators=1", "--engine=sglang")
        self.home, self.sglang, self.setup, self.bin = folder, sglang, setup, programs
        self.flags = [f"--context-length={min(65536, setup.pace.get('pool_tokens', 150000) // 2)}",
                      *(flag.replace("data-parallel", "dp") for flag in setup.flags if "api-server" not in flag)]

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.servers = self.attach(stack) if self.setup.is_attached else self.supervise(stack)
            wait_for("the router to have every replica", lambda: self.metric("shoal_replicas_serving") == self.setup.servers, START_S)
            self.router = Endpoint(int(re.search(r":(\d+)/", self.url)[1]), self.model_name, self.api_key)
            self.stack = stack.pop_all()
        return self

    def install(self, number):
        words = ["env", f"PACED={self.pace(number)}", f"PACED_SGLANG={self.sglang}", f"{ROOT}/tests/engines/paced_sglang/sglang"]
        (program := self.home / f"sglang{number}").write_text(
            f'#!/bin/sh\n[ "$1" = version ] || set -- "$@" --enable-cache-report\nexec {shlex.join(words)} "$@"\n')
        program.chmod(0o755)
        return program

    def supervise(self, stack):
        self.up(f"--nodes={self.setup.servers}", f"--engine-path=sglang={self.install(0)}", *(f"--engine-arg={flag}" for flag in self.flags))
        stack.callback(self.down)
        return self.find_servers()

    def find_servers(self):
        self.ready(self.setup.servers, START_S)
        return [Server(int(re.findall(r"--port=(\d+)", path.with_name("engine.log").read_text())[-1]), "m", path.read_text().split('"')[1])
                for path in sorted(self.folder.glob("n*/jobs/*/server.yaml"))]

    def attach(self, stack):
        def listens(server):
            with contextlib.suppress(OSError):
                return json.loads(server.fetch("/server_info"))

        servers = [Server(free_port(), "m") for _ in range(self.setup.servers)]
        for number, server in enumerate(servers):
            with (self.home / f"{server.address}.log").open("wb") as log:
                process = subprocess.Popen([self.install(number), "serve", f"--model-path={self.model}", "--host=127.0.0.1", f"--port={server.address}",
                                            "--log-level-http=warning", *ATTACHED_FLAGS, *self.flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            stack.callback(process.kill)  # SGLang's children end with it
        wait_for("the servers", lambda: all(map(listens, servers)), START_S, every=0.5)
        self.up("--nodes=1", *(f"--url=http://127.0.0.1:{server.address}" for server in servers))
        stack.callback(self.down)
        return servers

    def counted(self):
        counts = super().counted()
        return counts | {"preemptions": sum(value for key, value in counts.items() if key.startswith("retracted_"))}

    def empty_caches(self):
        for server in self.servers:
            server.fetch("/flush_cache?timeout=30", "POST")
