"""The real Codex, set up by the manual's recipe, runs a tool and finishes its turn. The scripted server is its model."""

import json
import os
import subprocess

import pytest

from tests.e2e.cluster import PATIENCE, ROOT, wait_for
from tests.e2e.scripted_cluster import running
from tests.e2e.tools import CODEX_QUIET, fetched_tool, ran_without_network
from tests.support import scripted_server
from tests.support.examples import examples
from tests.support.tiny_model import TinyModel

CONTEXT = 65536
NOTE, ANSWER = "☠7☠", "The note has a seven."
CALL = {"name": "exec_command", "arguments": {"cmd": "cat note.txt", "login": False}}


@pytest.mark.long
@pytest.mark.outside
def test_codex_calls_a_tool_and_finishes_its_turn(request, tmp_path):
    codex = fetched_tool("codex")
    if ran_without_network(request, tmp_path):
        return

    model, home = tmp_path / "qwen3-8b", tmp_path / "home"
    TinyModel().write_hf(model)
    config = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps({**config, "max_position_embeddings": CONTEXT}))
    (model / "chat_template.jinja").write_text((ROOT / "tests/unit/text/call_templates/hermes.jinja").read_text())
    scripted_server.script(tmp_path, context=CONTEXT, replies={NOTE: ANSWER, "": f"<tool_call>\n{json.dumps(CALL)}\n</tool_call>"})
    (home / ".codex").mkdir(parents=True)
    (home / "note.txt").write_text(NOTE)
    (recipe,) = [one.text for one in examples(ROOT / "docs/guides/api/clients.md") if one.language == "toml"]

    with running(tmp_path, model, "sglang") as cluster:  # it tells its cached tokens itself; a KV event may come after the next turn
        cluster.shoal("model set", cluster.model_name, "--replicas", 1)
        wait_for("one replica", lambda: cluster.metric("shoal_replicas_serving") == 1)
        (home / ".codex/config.toml").write_text(recipe.replace("http://127.0.0.1:8000/v1", cluster.url))
        done = subprocess.run([codex, "exec", "--json", "--skip-git-repo-check", *(f"--config={line}" for line in CODEX_QUIET), "Read the note."],
                              cwd=home, env={"HOME": str(home), "PATH": os.defpath, "OPENAI_API_KEY": cluster.api_key},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=20 * PATIENCE, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    events = [json.loads(line) for line in done.stdout.splitlines()]
    items = {event["item"]["type"]: event["item"] for event in events if event["type"] == "item.completed"}
    assert (items["command_execution"]["aggregated_output"], items["agent_message"]["text"]) == (NOTE, ANSWER)
    assert events[-1]["type"] == "turn.completed" and events[-1]["usage"]["cached_input_tokens"] > 0
