"""The real Codex and Claude Code work through 40 turns with tools, compactions and a sub-agent, while an engine and a router are killed."""

import json
import os
import shlex
import subprocess

import pytest

from tests.e2e.agent_cluster import serving_agents, turns
from tests.e2e.cluster import PATIENCE, wait_for
from tests.e2e.scripted_cluster import NODES
from tests.e2e.tools import CODEX_QUIET, fetched_tool, ran_without_network
from tests.support.scripted_agent import END, STEPS, TASK

pytestmark = [pytest.mark.long, pytest.mark.outside, pytest.mark.parametrize("path", ["tokens", "passed"]),
              pytest.mark.parametrize("settings", ["address", "shoal env"])]

CLAUDE_QUIET = ("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "DISABLE_TELEMETRY", "DISABLE_ERROR_REPORTING", "DISABLE_AUTOUPDATER")


def work(cluster, home, command, variables):
    """Runs the agent with nothing of this process's environment, and returns what it has printed."""
    def has_reached(step):
        return agent.poll() is not None or (cluster.scripts / "turns").exists() and f"' {step} 0" in (cluster.scripts / "turns").read_text()

    with (home / "out").open("w") as out, subprocess.Popen(
            command, cwd=home, env={"HOME": str(home), "TMPDIR": str(home), "PATH": os.defpath, **variables}, stdin=subprocess.DEVNULL,
            stdout=out, stderr=subprocess.STDOUT) as agent:
        try:
            wait_for("step 10", lambda: has_reached(10))
            cluster.kill(cluster.engine(max(NODES, key=lambda node: cluster.metrics().get(
                f'shoal_replica_blocks_cached{{replica="{cluster.replica_on(node)}"}}', 0))))
            wait_for("step 30", lambda: has_reached(30))
            cluster.kill(cluster.child("r1"))
            agent.wait(60 * PATIENCE)
        finally:
            agent.kill()
    assert agent.returncode == 0, (home / "out").read_text()[-3000:]
    return (home / "out").read_text()


def check_turns(cluster):
    asked = turns(cluster)
    kinds = [turn["kind"] for turn in asked]
    assert kinds.count("turn") >= STEPS and kinds.count("summary") >= 2 and "sub-agent" in kinds, kinds
    later = [turn for before, turn in zip(asked, asked[1:], strict=False) if turn["kind"] == before["kind"] == "turn"]
    assert sum(turn["cached"] for turn in later) >= 0.9 * sum(turn["tokens"] for turn in later)
    assert max(turn["cached"] / turn["tokens"] for turn in asked if turn["kind"] == "summary") >= 0.85


def test_codex(request, tmp_path, path, settings):
    codex = fetched_tool("openai-codex-cli-bin")
    if ran_without_network(request, tmp_path):
        return
    home = tmp_path / "home"
    (home / ".codex").mkdir(parents=True)
    with serving_agents(tmp_path, path) as cluster:
        (home / ".codex/config.toml").write_text(f'model = "coder"\nopenai_base_url = "{cluster.url}"\n' if settings == "address"
                                                 else cluster.shoal("env", "--codex", "coder").stdout)
        config = (*CODEX_QUIET, f"model_auto_compact_token_limit={80000 if settings == 'address' else 64000}", "features.multi_agent_v2=true")
        said = work(cluster, home, [codex, "exec", "--json", "--skip-git-repo-check", *(f"--config={line}" for line in config), TASK],
                    dict.fromkeys(("OPENAI_API_KEY", "CODEX_API_KEY"), cluster.api_key))
    events = [json.loads(line) for line in said.splitlines() if line.startswith("{")]
    assert [event["item"]["text"] for event in events if event.get("item", {}).get("type") == "agent_message"][-1] == END
    assert settings == "address" or ("metadata" not in said and '"apply_patch"' in turns(cluster)[-1]["prompt"])
    check_turns(cluster)


def test_claude_code(request, tmp_path, path, settings):
    claude = fetched_tool("claude-agent-sdk")
    if ran_without_network(request, tmp_path):
        return
    home = tmp_path / "home"
    home.mkdir()
    with serving_agents(tmp_path, path) as cluster:
        lines = cluster.shoal("env", *(["--anthropic"] if settings == "address" else ["--claude", "coder"])).stdout.splitlines()
        variables = dict(shlex.split(line)[1].split("=", 1) for line in lines) | dict.fromkeys(CLAUDE_QUIET, "1")
        said = work(cluster, home, [claude, "--print", TASK, "--output-format=json", "--allowedTools=Bash,Agent", *["--model=coder"] * (settings == "address")],
                    variables | {"CLAUDE_CODE_AUTO_COMPACT_WINDOW": "122000"})
    result = json.loads(said.splitlines()[-1])
    assert result["result"] == END
    assert settings == "address" or result["modelUsage"]["coder"]["contextWindow"] == 262144
    check_turns(cluster)
