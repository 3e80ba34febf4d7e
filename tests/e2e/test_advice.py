"""The commands that shoal prints as advice work as they are printed."""

import json
import re
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT, wait_for
from tests.e2e.model_changes import await_one_version, settings
from tests.e2e.scripted_cluster import in_shell, running

SLOTS = {"vllm": "--max-num-seqs=8", "sglang": "--max-running-requests=8"}
# What stands for a user's value in a message.
VALUES = {"N": "2", "SIZE": "1GiB", "TIME": "1h", "AMOUNT": "1", "INDEX": "1", "KEY=VALUE": "a=b", "URL": "http://127.0.0.1:1"}
# A sentence may name a command or an option without all that it needs; and the value x does not fit everywhere.
INCOMPLETE = re.compile(r'is missing|needs a (value|target)|required|name the model|: pass |^Usage|(not|no context|no command) "?x\b')
# These would start or fetch something, so they are only parsed.
LOCAL = {"up", "selftest", "pull", "run", "quantize", "distill", "login", "preflight", "api", "ui", "simulate"}


def follow(cluster, command):
    """A rollout has worked once its new version takes traffic."""
    def is_in_canary():
        shown = cluster.shoal("deploy", "status", "-o", "json").stdout
        return any(rollout["phase"] == "canary" and rollout["state"] != "rolled back" for rollout in json.loads(shown))

    with in_shell(command, cluster.folder) as process:
        if command.startswith("shoal deploy"):
            wait_for(f"the canary of `{command}`", lambda: process.poll() is not None or is_in_canary())
            assert process.poll() is None, f"{command}\n{process.stdout.read()}"
            cluster.shoal("deploy", "abort", cluster.model_name)
            process.communicate()
        else:
            said = process.communicate()[0]
            assert process.returncode == 0, f"{command}\n{said}"
    await_one_version(cluster)


def advice_for(cluster):
    printed = subprocess.run([BIN / "print_advice", cluster.model_name, cluster.kind, SLOTS[cluster.kind]], capture_output=True, check=True)
    return list(dict.fromkeys(one["command"] for found in json.loads(printed.stdout) for one in found["advice"] + found["to_measure"]))


def test_deploy_takes_a_servers_flags(tmp_path, tiny_model):
    with running(tmp_path, tiny_model, "vllm", "--replicas", 1) as cluster:
        follow(cluster, next(command for command in advice_for(cluster) if "--max-num-seqs=64" in command))


def test_one_flag_is_changed_and_the_last_one_removed(tmp_path, tiny_model):
    def flags(*words):
        cluster.shoal("model set", cluster.model_name, "--detach", *words)
        return settings(cluster).get("engine_args", [])

    with running(tmp_path, tiny_model, "vllm", "--replicas", 1, "--", "--max-num-seqs", 8, "--no-enable-prefix-caching") as cluster:
        assert flags("--keep-flags", "--", "--max_num_seqs=16") == ["--no-enable-prefix-caching", "--max-num-seqs=16"]
        await_one_version(cluster)
        assert flags("--keep-flags", "--", "--enable-prefix-caching") == ["--max-num-seqs=16", "--enable-prefix-caching"]
        await_one_version(cluster)
        assert flags("--engine-arg=") == []


@pytest.mark.long
@pytest.mark.parametrize("kind", SLOTS)
def test_every_command_of_advise_works(tmp_path, tiny_model, kind):
    with running(tmp_path, tiny_model, kind, "--replicas", 1, "--", SLOTS[kind]) as cluster:
        commands = advice_for(cluster)
        assert len(commands) == 12, commands
        for command in sorted(commands):
            if "--keep-warm" in command:  # which is advised only for a model that has been woken
                cluster.shoal("model set", cluster.model_name, "--replicas", "0..1")
            follow(cluster, command)


def quoted_commands():
    """Every `shoal …` in a string of the product, and each next step of `status`, with values in the places of its blanks."""
    sources = subprocess.run(["git", "ls-files", "*.c", ":!tests", ":!chaos"], cwd=ROOT, capture_output=True, text=True, check=False).stdout.split()
    for source in sources or pytest.skip("not a git checkout"):
        text = re.sub(r"/\*.*?\*/", "", (ROOT / source).read_text(), flags=re.S)
        text = re.sub(r'"\s*(PRI[udx]64\s*)?"', lambda joint: "u" if joint[1] else "", text).replace("\\n", " ")
        next_steps = [f"shoal {words.replace('@', 'x')}" for words in re.findall(r'ABOUT\(\w+, [^",]*, "([a-z][^"]*)"', text)]
        for command in re.findall(r'`(shoal [a-z][^`"]*)`', text) + next_steps:
            command = re.sub(r"%(\.\*|\.\d+)?s", "x", re.sub(r"%(z|ll)?[ud]", "2", command))
            yield source, " ".join(VALUES.get(word, word) for word in command.split())


def test_every_command_in_a_message_is_understood(tmp_path):
    """There is no cluster, so each fails; but none for its words."""
    commands = {command: source for source, command in quoted_commands()}
    assert len(commands) > 100
    misread = []
    for command, source in commands.items():
        with in_shell(f"{command} --help" if command.split()[1] in LOCAL else command, tmp_path) as process:
            said = process.communicate(timeout=30)[0]
        if process.returncode == 2 and not INCOMPLETE.search(said):
            misread.append(f"{source}: {command}: {said.strip()}")
    assert not misread, "\n".join(misread)
