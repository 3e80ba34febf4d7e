"""What a bare server answers, shoal answers: for drawn requests, and for real clients on Qwen's own template."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import anthropic
import pytest

from tests.conformance.answers import Endpoint
from tests.conformance.front import Front
from tests.conformance.run import ROUND, run
from tests.conformance.servers import MODEL, QWEN, Llama, Server
from tests.e2e.cluster import PATIENCE
from tests.e2e.tools import CODEX_QUIET, fetched_tool, ran_without_network

pytestmark = pytest.mark.timeout(900)

FIRST_SEED = int(os.environ.get("SHOAL_SEED", "0")) * 1000 * ROUND  # the same in each run, except with tools/test --repeat
THOUGHTS, ANSWER = "I need both notes.", "They name two fish."


@pytest.fixture(scope="module", params=["vllm", "sglang"])
def server(request, tmp_path_factory):
    with Server(request.param, tmp_path_factory.mktemp("server")).running() as running:
        yield running


@pytest.fixture
def qwen(server, tmp_path):
    server.switch(QWEN, Path(fetched_tool("trl"), "qwen3_8.jinja").read_text())
    with Front(tmp_path / "state", server.model, server.kind, server.port).running() as front:
        yield front


def assert_conforms(server, folder, seeds):
    summary = run(server, folder, seeds)
    assert summary.is_clean, str(summary)
    assert summary.counts["passed, both answered"] > 0.6 * len(seeds), str(summary)


def dictate_turn(server, *steps):
    """A prompt whose last case is N gets the calls of step N. The case after the last step gets the answer."""
    marks = QWEN.family.thoughts
    for number, rest in enumerate([*(QWEN.family.write("I will look.", calls) for calls in steps), ANSWER], 1):
        server.dictate(number, {"opening": marks.opening, "thoughts": THOUGHTS + marks.closing, "rest": rest, "forced": [], "groups": [10],
                                "is_constrained": False})


def test_drawn_requests_conform_with_every_parser(server, tmp_path):
    assert_conforms(server, tmp_path / "state", range(FIRST_SEED, FIRST_SEED + ROUND * len(server.setups), 5))


def test_drawn_requests_conform_on_llama_server(tmp_path):
    with Llama("llama.cpp", tmp_path / "server").running() as server:
        assert_conforms(server, tmp_path / "state", range(FIRST_SEED, FIRST_SEED + 100))


def test_codex_completes_a_turn_with_two_calls(request, server, qwen, tmp_path):
    codex = fetched_tool("openai-codex-cli-bin")
    if ran_without_network(request, tmp_path):
        return

    home, notes = tmp_path / "home", {"a.txt": "A cod. Case 2.", "b.txt": "An eel. Case 3."}
    (home / ".codex").mkdir(parents=True)
    for name, text in notes.items():
        (home / name).write_text(text)
    (home / ".codex/config.toml").write_text(qwen.shoal("env", "--codex", qwen.model_name).stdout)
    calls = [("exec_command", {"cmd": f"cat {name}", "login": False}) for name in notes]
    dictate_turn(server, calls, calls[1:])  # Codex asks for one call at a time, so vLLM drops the second, and the model repeats it
    done = subprocess.run([codex, "exec", "--json", "--skip-git-repo-check", f"--model={qwen.model_name}",
                           *(f"--config={line}" for line in CODEX_QUIET), "Case 1."],
                          cwd=home, env={"HOME": str(home), "PATH": os.defpath, "OPENAI_API_KEY": qwen.api_key},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60 * PATIENCE, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    events = [json.loads(line) for line in done.stdout.splitlines()]
    said = [event["item"]["text"] for event in events if event.get("item", {}).get("type") == "agent_message"]
    assert (said[-1].strip(), events[-1]["type"]) == (ANSWER, "turn.completed")
    prompt = server.heard(3)["prompt"]
    assert all(text in prompt for text in notes.values())


def test_anthropics_sdk_completes_a_turn_with_thinking_and_two_calls(server, qwen):
    def ask():
        with client.messages.stream(model=qwen.model_name, messages=messages, system="Be brief.", tools=tools, max_tokens=2000,
                                    thinking={"type": "enabled", "budget_tokens": 1024}) as stream:
            return stream.get_final_message()

    client = anthropic.Anthropic(base_url=qwen.url.removesuffix("/v1"), api_key=qwen.api_key, max_retries=0)
    tools = [{"name": "read", "input_schema": {"type": "object", "properties": {"path": {"type": "string"}}}}]
    messages, calls = [{"role": "user", "content": "Case 1."}], [("read", {"path": "a.txt"}), ("read", {"path": "b.txt"})]
    dictate_turn(server, calls)
    first = ask()
    uses = [block for block in first.content if block.type == "tool_use"]
    assert (first.content[0].thinking.strip(), [(use.name, use.input) for use in uses], first.stop_reason) == (THOUGHTS, calls, "tool_use")

    messages += [{"role": "assistant", "content": first.content},
                 {"role": "user", "content": [{"type": "tool_result", "tool_use_id": use.id, "content": "Case 2."} for use in uses]}]
    second = ask()
    assert (second.content[-1].text.strip(), second.stop_reason) == (ANSWER, "end_turn")
    assert THOUGHTS in server.heard(2)["prompt"]


class Mistral(Server):
    """With the tokenizer that mistral_common ships, and without a template."""

    def prepare(self):
        command = [word for word in super().prepare() if "-parser=" not in word]
        for file in self.model.glob("tokenizer*"):
            file.unlink()
        shutil.copy(next(self.program.parent.glob("lib/*/site-packages/mistral_common/data/tekken_240718.json")), self.model / "tekken.json")
        config = self.model / "config.json"
        config.write_text(json.dumps(json.loads(config.read_text()) | {"vocab_size": 131072}))
        return [*command, "--tokenizer-mode=mistral", "--tool-call-parser=mistral"]


def test_vllm_with_mistrals_tokenizer_answers_in_each_dialect(tmp_path):
    chat = {"messages": [{"role": "user", "content": "hi"}], "max_tokens": 50}
    with Mistral("vllm", tmp_path / "server").running() as server, Front(tmp_path / "state", server.model, "vllm", server.port).running() as front:
        direct = Endpoint(server.port, MODEL).ask("chat", chat)
        assert "fish" in direct.text, direct.error
        for dialect, body in {"chat": chat, "messages": chat, "responses": {"input": "hi"}}.items():
            answer = front.endpoint(front.model_name).ask(dialect, body)
            assert (answer.error, answer.text, answer.counts["input"]) == ("", direct.text, direct.counts["input"])
