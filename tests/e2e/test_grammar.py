"""One grammar at the terminal, from the home of an operator who has joined: a walk over all commands, and contexts."""

import json
import os
import re
import signal

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.homes import Home
from tests.e2e.terminal import Terminal

DESTRUCTIVE = {"down", "rm", "remove", "revoke", "restore", "revert", "apply", "release", "rotate", "drain", "rest", "restart"}
VERBS = [{"add", "create"}, {"ls", "list", "show"}, {"remove", "rm", "delete", "revoke"}]
# Values that name something known, and the places where they name something new or foreign.
KNOWN = {"NAME", "MODEL", "TENANT", "ID", "FILE", "FOLDER", "PATH", "CONTEXT", "REPLICA", "KIND", "TYPE", "FORMAT", "HOW", "WHAT"}
NEW = {"--name", "--served-name", "--trace-model", "tenant add", "context add", "pull", "rm"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def shoal(cluster, tmp_path_factory):
    shoal = Home(tmp_path_factory.mktemp("home"))
    assert "next: shoal status --cluster prod" in shoal.join(cluster, "dave", "--cluster", "prod")
    shoal("context use prod")
    shoal("model set tiny --alias small")
    return shoal


def walk(shoal, command=""):
    text = shoal(command, "--help")
    verbs = re.findall(r"^  ([a-z]+)  +[A-Z]", text, re.M)
    yield command, text, verbs
    for verb in verbs:
        yield from walk(shoal, f"{command} {verb}".strip())


def test_all_commands_have_one_grammar(shoal):
    seen = set()
    for command, text, verbs in walk(shoal):
        options = dict(re.findall(r"^  (?:-\w, |    )(--[\w-]+) ?(\S*)", text, re.M))
        usage = text.split("\n")[0]
        assert usage.startswith(f"Usage: shoal {command}")
        assert all(len(re.findall(r"^  (-\w, |    )--", part, re.M)) <= 20 for part in text.split("\n\n")), f"{command}: add headings"
        assert "--dir" not in options or "--cluster" in options, command
        assert "json" not in options.get("--output", "") or "--json" in options, command
        if verbs:
            assert set(verbs) <= set(shoal.completes(command))
            assert shoal(f"help {command} {verbs[0]}") == shoal(command, verbs[0], "--help")
        for verb in DESTRUCTIVE.intersection(verbs):
            assert "did you mean" not in shoal(command, verb + "x", code=2)
        for usual in VERBS:
            for verb in usual - {"revoke"} if command and usual.intersection(verbs) else ():
                assert shoal(command, verb, "--help").split()[3] in usual
        if usage.endswith("COMMAND [options]"):
            continue
        assert set(shoal.completes(command, "-")) == set(options), command
        if command not in NEW and KNOWN.intersection(re.findall(r"\[options\] \[?([A-Z]+)", usage)):
            assert shoal.completes(command), command
        for option, value in options.items():
            if (option, value) in seen and value not in ("NAME", "MODEL", "ID"):  # only those depend on the command
                continue
            seen.add((option, value))
            if re.fullmatch(r"[a-z][\w.-]*(\|[\w.-]+)+", value):
                assert shoal.completes(f"{command} {option}") == value.split("|")
            elif value in KNOWN and option not in NEW:
                assert shoal.completes(f"{command} {option}"), (command, option)
            elif value in ("SECONDS", "MIB", "PERCENT") or option.endswith(("-s", "-ms", "-us", "-mib")):
                amount = {"SECONDS": "2000ms", "MIB": "2GB", "PERCENT": "90%"}.get(value, "5000us")
                shoal(command, option, amount, "--help")  # what stands before --help is read


def test_completion_knows_the_names(shoal, cluster, tmp_path):
    for line, names in {"node drain": ["n1"], "model wake": ["tiny"], "deploy abort": ["tiny"], "key create -t": ["default"],
                        "model add --fallback": ["tiny"], "model add --base": ["tiny"], "model add": [":files"],
                        "model restart": ["tiny", "tiny/1"], "node drain n1": [], "node drain --deadline 5m": ["n1"],
                        "context use": ["default", "prod"], "context add x": [":dirs"], "run x": [],
                        "node drain --cluster default": [], "node drain --cluster nowhere": [], "nothing": []}.items():
        assert shoal.completes(line) == names, line
    assert "operator/dave" in shoal.completes("member set")
    assert Home(tmp_path).completes(f"node drain --dir={cluster.folder}") == ["n1"]


def test_plain_names_take_units_and_old_spellings_keep_their_meaning(shoal):
    for flags, seconds in (("--response-cache 10m", 600), ("--response-cache off", 0), ("--keep-answers-s 1800", 1800)):
        shoal(f"model set tiny {flags}")
        assert json.loads(shoal("model show tiny --json"))["keep_answers_s"] == seconds
    assert re.search(r"^response cache +30m$", shoal("model show tiny"), re.M)
    assert "--response-cache must be a time such as" in shoal("model set tiny --response-cache 600", code=2)
    assert "not both" in shoal("model set tiny --memory 2GB --memory-mib 5", code=2)
    assert "there is no model status" in shoal("deploy status --kv-type int8", code=1)


def test_show_is_one_of_the_list(shoal):
    for noun, name, part in (("node", "n1", "tiny/1"), ("tenant", "default", "EXPIRES")):
        assert [json.loads(shoal(f"{noun} show {name} --json"))] == json.loads(shoal(f"{noun} list -o json"))
        assert part in shoal(f"{noun} show {name}")
        assert f"did you mean {name}?" in shoal(f"{noun} show {name}x", code=1)


def test_status_and_confirmations_name_the_cluster(shoal, tmp_path):
    assert shoal("status").startswith("Cluster: prod\n")
    assert json.loads(shoal("status --json"))["rows"]
    assert "pass --yes to confirm (cluster prod)" in shoal("model delete tiny", code=1)
    own = {name: shoal.environment[name] for name in ("HOME", "XDG_STATE_HOME", "SHOAL_DIR", "SHOAL_CONTEXT")}
    with Terminal(tmp_path, [BIN / "shoal", "model", "rm", "tiny"], environment=own) as terminal:
        assert "Cluster: prod" in terminal.until("Continue?")
        terminal.press("Enter")
        assert terminal.end() == 1


def test_a_command_never_falls_back_to_another_cluster(shoal, cluster, tmp_path):
    assert "no cluster in" in shoal("ls", SHOAL_CONTEXT="default", code=1)
    assert f"no cluster in {tmp_path}" in shoal("ls", SHOAL_DIR=str(tmp_path), code=1)
    assert "no context prdo (from SHOAL_CONTEXT)" in shoal("ls", SHOAL_CONTEXT="prdo", code=2)
    both = {"SHOAL_DIR": str(tmp_path), "SHOAL_CONTEXT": "prod"}
    assert "name different clusters" in shoal("ls", code=2, **both)
    assert "tiny" in shoal("ls --cluster prod", **both) and "tiny" in shoal("ls --dir", cluster.folder, **both)
    assert "not both" in shoal("ls --cluster prod --dir x", code=2)
    for name in ("", "..", "a/b", ".current", "x" * 41):
        for command in ("ls --cluster", "up --cluster", "context use", "context remove"):
            assert "a context's name has" in shoal(command, name, code=2)
    assert "holds the keys of another cluster" in shoal("up --model", cluster.model, code=1)


def test_contexts_come_and_go(shoal, cluster):
    try:
        shoal("up --cluster dev --nodes 1 --coordinators 1 --model", cluster.model)
        shoal("context add old", cluster.folder)
        assert [(row["name"], row["state"], row["current"]) for row in json.loads(shoal("context ls --json"))] == [
            ("default", "empty", False), ("dev", "running", False), ("old", "running", False), ("prod", "joined", True)]
        assert "--cluster with a new name" in shoal.join(cluster, "erin", "--cluster", "dev", code=1)
        assert "already exists" in shoal("context add dev", cluster.folder, code=1)
        for name, why in (("dev", "is running"), ("prod", "is the current"), ("default", "can't be removed")):
            assert why in shoal("context remove --yes", name, code=1)
    finally:
        shoal("down --cluster dev")
    assert "Nothing was done" in shoal("context remove dev", code=1)
    shoal("context remove dev --yes")
    shoal("context remove old")
    assert shoal.completes("ls --cluster") == ["default", "prod"] and cluster.status()


def test_an_operator_gets_a_router_and_one_key_that_expires(shoal, cluster):
    shoal("model set tiny --alias", "")
    shoal("chat -n 2 hi")
    variables = shoal("env")
    shoal("bench -m tiny --users 1 --requests 1 --prompt 40 --answer 2")
    (key,) = [key for key in json.loads(shoal("key ls --json")) if key["expires"]]
    assert cluster.url in variables and cluster.api_key not in variables
    shoal("key revoke --yes", key["id"])
    assert shoal("env") != variables
    shoal("tenant create ops")
    url = cluster.url.replace("127.0.0.1", "localhost")
    shoal("context set --tenant ops --model tiny --url", url)
    assert url in shoal("env") and shoal("ui --print").startswith(url.removesuffix("/v1"))
    assert json.loads(shoal("tenant show ops --json"))["keys"] == 2
    coordinator = cluster.child("c1")
    os.kill(coordinator, signal.SIGSTOP)
    try:
        assert url in shoal("env")
    finally:
        os.kill(coordinator, signal.SIGCONT)
    wait_for("a leader again", cluster.leader)


def test_a_reader_brings_a_key(cluster, tmp_path):
    shoal = Home(tmp_path)
    shoal.join(cluster, "carol", access="read")
    assert "has read access" in shoal("env", code=1)
    shoal("chat -m tiny -n 2 hi --key", cluster.api_key)
