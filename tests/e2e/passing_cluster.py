"""A cluster of scripted servers that get passed requests (--pass). No folder here has a tokenizer."""

import json
from contextlib import contextmanager

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.scripted_cluster import HELLO, NODES
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel


class Passing(Cluster):
    def __init__(self, folder):
        self.scripts = folder
        paths = [f"--engine-path={kind}={scripted_server.install(folder, kind)}" for kind in ("vllm", "llama.cpp")]
        super().__init__(folder / "state", self.make("new"), "--coordinators=1", "--engine=vllm", "--pass=chat", *paths,
                         "--", "--tool-call-parser", "kimi_k3", "--default-chat-template-kwargs", '{"sign": 1}')

    def make(self, name, architecture="NewForCausalLM", **config):
        folder = self.scripts / name
        TinyModel().write_hf(folder)
        for file in folder.glob("token*"):
            file.unlink()
        (folder / "config.json").write_text(json.dumps({"architectures": [architecture], **config}))
        return folder

    @contextmanager
    def serving(self, path, *flags, engine="vllm"):
        added = self.shoal("model add", path, "--engine", engine, *flags)
        yield " ".join(added.stderr.split())
        self.shoal("model remove", added.stdout.strip(), "--yes")

    def script(self, **keys):
        scripted_server.script(self.scripts, **keys)

    def client_of(self, tenant, *budget):
        self.shoal("tenant add", tenant)
        if budget:
            self.shoal("budget set", "--tenant", tenant, *budget)
        return self.client.with_options(api_key=self.shoal("key create", "--tenant", tenant).stdout.strip())

    def chat(self, client=None, **fields):
        return (client or self.client).chat.completions.create(**{"model": "new", "messages": HELLO, **fields})

    def post(self, path, **body):
        return self.client.post(self.url.removesuffix("/v1") + path, body=body, cast_to=object)

    def bodies(self, mark):
        return [json.loads(line) for line in (self.scripts / "passed").read_text().split("\n")[:-1] if mark in line]

    def await_bill(self, tenant, **expected):
        def is_billed():
            rows = json.loads(self.shoal("cost", "--by", "tenant", "-o", "json", "--since", "1d").stdout)["rows"]
            return any(row["tenant"] == tenant and {name: float(row[name]) for name in expected} == expected for row in rows)
        wait_for(f"the bill of {expected}", is_billed)

    def busy_node(self):
        return wait_for("a stream that has begun", lambda: next(
            (node for node in NODES if self.metrics().get(f'shoal_replica_own_begun{{replica="{self.replica_on(node)}"}}')), None))

    def whole(self):
        self.ready(2)
        wait_for("both replicas", lambda: self.metric("shoal_replicas_serving") == 2)
