"""Models that 0.8.0 took, and that would now be refused, serve on. `status` names them, and their next change must settle it."""

import json

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.embedders import warnings
from tests.e2e.people import call
from tests.fleet.installed import built_release
from tests.support.script_model import ScriptModel
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel


def test_an_upgrade_stops_no_model(tmp_path):
    def status_of(model):
        body = {"model": model, "messages": [{"role": "user", "content": "A"}], "max_tokens": 4, "tools": [{"type": "function", "function": {"name": "f"}}]}
        return call("POST", cluster.url + "/chat/completions", cluster.api_key, body).status

    ScriptModel({"A": "[f()]"}, "{{ tools }}{{ messages }}{{ messages[-1].content }}").write(tmp_path / "odd.gguf")
    TinyModel().write(tmp_path / "muted")
    generation = tmp_path / "muted/generation_config.json"
    generation.write_text(json.dumps({"suppress_tokens": [5]}))
    adapter = TinyAdapter(TinyModel()).write(tmp_path / "tuned")
    (adapter / "chat_template.jinja").write_text("{{ messages }}")
    cluster = Cluster(tmp_path / "state", tmp_path / "muted", "--nodes", 1, "--replicas", 1, "--coordinators", 1)
    cluster.bin = built_release("0.8.0") / "bin"
    cluster.up()
    try:
        cluster.shoal("model add", tmp_path / "odd.gguf", "--name", "odd")
        cluster.shoal("model add", tmp_path / "odd.gguf", "--name", "costly", "--tool-calls", "none", "--max-cost", "1.2")
        cluster.shoal("model add", adapter, "--base", "muted", "--name", "tuned")
        (tmp_path / "fleet.yaml").write_text(cluster.shoal("export").stdout)
        cluster.down()
        cluster.bin = BIN
        cluster.up().ready(3)
        wait_for("level 8", lambda: cluster.status()["format_level"] >= 8)
        cluster.shoal("apply", tmp_path / "fleet.yaml", "--prune", "--yes")
        assert [status_of(model) for model in ("odd", "muted", "tuned")] == [200] * 3
        for model, words in (("odd", "--tool-calls"), ("muted", "suppress_tokens"), ("tuned", "chat template differs"), ("costly", "--canary")):
            done = cluster.shoal("model set", model, "--keep-answers-s", 600, check=False)
            assert done.returncode != 0 and words in " ".join(done.stderr.split())

        assert "--max-cost judges a canary" in " ".join(cluster.shoal("status", check=False).stdout.split())
        wait_for("the first warning", lambda: "tool calls of odd" in warnings(cluster))
        cluster.shoal("model set", "odd", "--keep-answers-s", 600, "--tool-calls", "none")
        wait_for("the second", lambda: "folder of muted" in warnings(cluster))
        generation.write_text("{}")
        cluster.shoal("model set", "muted", "--keep-answers-s", 600)
        cluster.shoal("model add", tmp_path / "odd.gguf", "--name", "new")
        assert (status_of("odd"), status_of("new")) == (200, 400)
    finally:
        cluster.down()
