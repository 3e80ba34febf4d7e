"""A cluster whose model is scripted_agent, on the token path or passed."""

import json
from contextlib import contextmanager

from tests.e2e.scripted_cluster import running
from tests.support import scripted_agent, scripted_server
from tests.support.tiny_model import TinyModel

CONTEXT = 262144
SCRIPT = {"agent": True, "context": CONTEXT, "pool_tokens": 8 * CONTEXT}
PATHS = {"tokens": (), "passed": ("--pass=chat", "--", "--tool-call-parser", "hermes")}


@contextmanager
def serving_agents(folder, path, *options):
    model = folder / "coder"
    TinyModel().write_hf(model)
    config = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps({**config, "max_position_embeddings": CONTEXT}))
    words = json.loads((model / "tokenizer.json").read_text())
    words["model"]["merges"] = []  # the server reads its prompts byte by byte
    (model / "tokenizer.json").write_text(json.dumps(words))
    (model / "chat_template.jinja").write_text(scripted_agent.TEMPLATE)
    scripted_server.script(folder, **SCRIPT)
    with running(folder, model, "vllm", *options, *PATHS[path]) as cluster:
        yield cluster


def turns(cluster):
    """What the servers were asked, in its order."""
    file = cluster.scripts / "turns"
    return [json.loads(line) for line in file.read_text().split("\n")[:-1]] if file.exists() else []
