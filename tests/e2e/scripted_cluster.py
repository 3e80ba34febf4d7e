"""A cluster whose engines are scripted stand-ins for vLLM, SGLang or llama-server."""

import os
import subprocess
from contextlib import contextmanager
from pathlib import Path

import openai

from tests.e2e.cluster import BIN, Cluster, is_alive, wait_for
from tests.support import scripted_server

NODES = ("n1", "n2")
HELLO = [{"role": "user", "content": "Count the fish."}]


class Scripted(Cluster):
    def __init__(self, folder, model, kind):
        self.kind, self.scripts = kind, folder
        self.program = scripted_server.install(folder, kind)
        super().__init__(folder / "cluster", model, "--coordinators", 1, "--routers", 2, "--engine", kind,
                         "--engine-path", f"{kind}={self.program}")

    def script(self, **keys):
        scripted_server.script(self.scripts, **keys)

    def chat(self, key=None, **fields):
        client = self.client.with_options(api_key=key) if key else self.client
        return client.chat.completions.create(**{"model": self.model_name, "messages": HELLO, **fields})

    def processes(self, node):
        """shoal-engine, the server, and its worker if it has one."""
        found = [self.engine(node)]
        for pid in found:
            found += map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())
        return found

    def busy_node(self):
        return wait_for("the stream in the metrics", lambda: next(
            (node for node in NODES if self.metrics().get(f'shoal_replica_own_begun{{replica="{self.replica_on(node)}"}}')),
            None))


@contextmanager
def running(folder, model, kind, *options):
    cluster = Scripted(folder, model, kind).up(*options)
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    try:
        yield cluster
        processes = [pid for node in NODES if cluster.engine(node) for pid in cluster.processes(node)]
    finally:
        cluster.down()
    wait_for("the end of the servers", lambda: not any(map(is_alive, processes)))


def in_shell(command, folder):
    """As a user pastes it."""
    environment = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "SHOAL_DIR": str(folder), "XDG_STATE_HOME": str(folder)}
    return subprocess.Popen(["sh", "-c", f"exec {command}"], env=environment, cwd=folder, text=True,
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def processes_of(engine):
    def session_of(pid):
        try:
            return os.getsid(pid)
        except ProcessLookupError:
            return None

    return [int(path.name) for path in Path("/proc").glob("[0-9]*") if engine and session_of(int(path.name)) == engine]
