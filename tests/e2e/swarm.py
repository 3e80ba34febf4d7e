"""Nodes that fetch a model from its source and from each other."""

import contextlib
import json
import random
import re
import shutil
import sys
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, wait_for
from tests.e2e.services import Host, Service
from tests.e2e.source import Source
from tests.support import scripted_server

sys.path.insert(0, str(ROOT / "tests/support"))
from tiny_model import Shape, TinyModel  # noqa: E402

NOWHERE = "/nowhere/models"  # no machine has such a folder


class Nodes(Host):
    """n1 to n3, of which the first gets a model from a source that is gone soon after."""

    def __init__(self, folder, count=3, **variables):
        """Only the workers have the variables."""
        super().__init__(folder)
        names = [f"n{number}" for number in range(1, count + 1)]
        for name in names[1:]:
            self._add("nodes", name)
        self._add("operators", "operator")
        keys = folder / "operator" / "keys"
        keys.mkdir(parents=True)
        for path in (keys / "members.json", folder / "members.json"):
            path.write_text(json.dumps(self.members))
        (folder / "operator.key").rename(keys / "operator.key")
        options = {"no_preflight": "true", "on_term": "stop", "cores": 1}
        self.workers = {name: Service(folder, name, **options) for name in names}
        self.operator = Cluster(folder / "operator", "")
        for service in (*self.coordinators, self.router, *self.workers.values()):
            home = folder / f"home-{service.name}"
            home.mkdir()
            own = [f"{name}={value}" for name, value in variables.items() if service.name in self.workers]
            service.words = ["env", "-C", home, *own, *service.words]
        for service in (*self.coordinators, self.router, self.workers["n1"]):
            service.start()

    def begin(self, source, name):
        """Afterwards n1 has it."""
        self.operator.shoal("model add", f"{NOWHERE}/{name}", "--from", source.url, "--timeout", 60)
        source.close()
        shutil.rmtree(source.folder)

    def join(self, *names):
        """Starts them, and waits until the leader may place replicas there."""
        for name in names:
            self.workers[name].start()
        wait_for("the nodes", lambda: {row["state"] for name, row in self.operator.rows("node").items()} == {"up"}
                 and set(names) <= set(self.operator.rows("node")))

    def spread(self, name, replicas, *options):
        self.operator.shoal("model set", name, *options, "--replicas", replicas, "--timeout", 90)

    def files(self, node, name):
        return next((self.folder / node / "models").glob(f"*/{name}"), None)

    def given(self, node):
        """Bytes of each transfer that has ended."""
        return [int(count) for count in re.findall(r"event=gave bytes=(\d+)", self.workers[node].log.read_text())]

    def stop(self):
        for worker in self.workers.values():
            worker.stop()
        super().stop()


class ShardedNodes(Nodes):
    """Only n1 has the model `wide`, with so many shards. Each program finds its path in a folder of its own."""

    def __init__(self, folder, count, shards, rate_mib, shard_mib=4):
        super().__init__(folder, count)
        self.model = folder / "home-n1/wide"
        TinyModel(1).write(self.model, "F32", shards=2)
        index = json.loads((self.model / "model.safetensors.index.json").read_text())
        size = shard_mib << 20
        for number in range(shards):
            head = json.dumps({f"pad{number}": {"dtype": "F32", "shape": [size // 4], "data_offsets": [0, size]}}).ljust(128).encode()
            index["weight_map"][f"pad{number}"] = name = f"pad-{number:03}.safetensors"
            (self.model / name).write_bytes(len(head).to_bytes(8, "little") + head + random.randbytes(1 << 20) * shard_mib)
        (self.model / "model.safetensors.index.json").write_text(json.dumps(index))
        self.workers["n1"].stop()
        program = scripted_server.install(folder, "vllm")
        for worker in self.workers.values():
            worker.write(models_rate_mib=rate_mib, engine_path=f"vllm={program}")

    def __enter__(self):
        try:
            self.join("n1")
            (self.folder / "fleet.yaml").write_text("models: {wide: {path: /proc/self/cwd/wide, engine: vllm, replicas: 1}}")
            self.operator.within = ["env", "-C", self.model.parent]
            self.operator.shoal("apply", self.folder / "fleet.yaml", "--timeout", 90)
            self.operator.within = []
            self.join(*list(self.workers)[1:])
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    def shards(self, node):
        """Those that it has verified."""
        return sorted((self.folder / node / "models").glob("*/pad-*.safetensors"))

    def threads(self, node):
        """{id: (its CPU time in ticks, its nice value)} of the agent's threads."""
        found = {}
        for task in Path(f"/proc/{self.workers[node].process.pid}/task").iterdir():
            with contextlib.suppress(OSError):  # it has ended
                fields = (task / "stat").read_text().rpartition(")")[2].split()
                found[task.name] = (int(fields[11]) + int(fields[12]), int(fields[16]))
        return found

    def has_all(self, node):
        return [path.read_bytes() for path in self.shards(node)] == [path.read_bytes() for path in sorted(self.model.glob("pad-*"))]


@pytest.fixture
def nodes(tmp_path):
    nodes = Nodes(tmp_path)
    yield nodes
    nodes.stop()


@pytest.fixture
def source(tmp_path):
    folder = tmp_path / "source"
    folder.mkdir()
    TinyModel(3, Shape(dim=256, heads=8, kv_heads=4, head_dim=32, ffn=512, layers=8)).write(folder / "far.gguf", "Q8_0")
    source = Source(folder)
    yield source
    source.close()


def answer(nodes, model):
    key = nodes.operator.shoal("key create", "--tenant", "default").stdout.strip()
    client = openai.OpenAI(base_url=f"http://{nodes.router.options['listen']}/v1", api_key=key, max_retries=0, timeout=90)
    return client.completions.create(model=model, prompt="The small fish", max_tokens=12, temperature=0).choices[0].text
