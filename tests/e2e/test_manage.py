"""An operator's work while the cluster runs: models, tenants and keys come, change and go by command."""

import json
import os
import re
import signal
import subprocess
import sys

import openai
import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.terminal import Terminal


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("managed"), tiny_model, "--nodes", 2, "--routers", 2)
    yield cluster.up()
    cluster.down()


def listed(cluster, group):
    return {item.get("name", item.get("id")): item for item in json.loads(cluster.shoal(f"{group} ls", "-o", "json").stdout)}


def client(cluster, key, router=0):
    port = int(cluster.url.split(":")[2].split("/")[0]) + router
    return openai.OpenAI(base_url=f"http://127.0.0.1:{port}/v1", api_key=key, max_retries=0, timeout=60)


def ask(cluster, key, model, router=0):
    answer = client(cluster, key, router).completions.create(model=model, prompt="a", max_tokens=4, temperature=0)
    return answer.usage.completion_tokens


def refused(cluster, command, *words, code=1):
    done = cluster.shoal(command, *words, check=False)
    assert (done.returncode, done.stdout) == (code, ""), done
    return done.stderr


def test_two_models_and_two_tenants_over_a_leaders_kill(cluster, slow_model):
    """Added, used and removed by the commands alone, while the coordinator that leads dies in between."""
    assert cluster.shoal("model add", slow_model, "--name", "second", "--replicas", 2).stdout == "second\n"
    keys = {}
    for tenant in ("search", "chat"):
        cluster.shoal("tenant add", tenant)
        cluster.kill(cluster.child(cluster.leader()))
        keys[tenant] = cluster.shoal("key create", "--tenant", tenant, "--label", f"for {tenant}").stdout.strip()
        assert re.fullmatch(r"sk-shoal-[0-9a-f]{64}", keys[tenant])
        wait_for("all coordinators", lambda: all(cluster.child(name) for name in ("c1", "c2", "c3")))
    assert {key["tenant"] for key in listed(cluster, "key").values()} == {"default", "search", "chat"}
    for key in keys.values():
        for router in (0, 1):
            assert {model.id for model in client(cluster, key, router).models.list()} == {"tiny", "second"}
            assert ask(cluster, key, "tiny", router) > 0
            assert ask(cluster, key, "second", router) > 0
    assert listed(cluster, "tenant")["search"]["keys"] == 1
    cluster.shoal("tenant remove", "search", "--yes")
    cluster.kill(cluster.child(cluster.leader()))
    chat_id = next(name for name, key in listed(cluster, "key").items() if key["tenant"] == "chat")
    cluster.shoal("key revoke", chat_id, "--yes")
    for key in keys.values():
        for router in (0, 1):
            with pytest.raises(openai.AuthenticationError):
                ask(cluster, key, "tiny", router)
    cluster.shoal("model remove", "second", "--yes")
    cluster.shoal("tenant remove", "chat", "--yes")
    for router in (0, 1):
        with pytest.raises(openai.NotFoundError):
            ask(cluster, cluster.api_key, "second", router)
    assert set(listed(cluster, "model")) == {"tiny"}
    assert set(listed(cluster, "tenant")) == {"default"}


def test_set_changes_what_it_names(cluster):
    def shown():
        model = json.loads(cluster.shoal("model show", "tiny", "-o", "json").stdout)
        del model["memory_bytes"]  # the nodes' to find out
        return model

    before = shown()
    assert before["replicas"] == 2
    cluster.shoal("model set", "tiny", "--replicas", 1, "--tool-calls", "hermes")
    after = shown()
    assert {name for name in before if before[name] != after[name]} == {"replicas", "ready", "tool_calls"}
    assert (after["replicas"], after["ready"], after["tool_calls"]) == (1, 1, "hermes")
    assert cluster.up().rows("replica").keys() == {"tiny/1"}  # which brings nothing back
    cluster.shoal("model set", "tiny", "--replicas", 2, "--tool-calls", "auto")
    assert shown() == before


def test_a_model_has_other_names(cluster):
    cluster.shoal("model set", "tiny", "--alias", "small", "--alias", "gpt-nano")
    assert json.loads(cluster.shoal("model show", "tiny", "-o", "json").stdout)["aliases"] == ["small", "gpt-nano"]
    for router in (0, 1):
        assert {model.id for model in client(cluster, cluster.api_key, router).models.list()} == {"tiny", "small", "gpt-nano"}
        assert ask(cluster, cluster.api_key, "gpt-nano", router) > 0
    assert "called tiny already" in refused(cluster, "model set", "tiny", "--alias", "tiny")
    cluster.shoal("model set", "tiny", "--alias", "")
    for router in (0, 1):
        with pytest.raises(openai.NotFoundError):
            ask(cluster, cluster.api_key, "small", router)


def test_who_changes_the_same_model_at_once_keeps_what_is_said(cluster):
    """Each changes a field of its own, and none takes the other's back."""
    for tools, reasoning in (("hermes", "think"), ("auto", "auto"), ("llama3", "mistral"), ("auto", "auto")):
        sets = [subprocess.Popen([BIN / "shoal", "model", "set", "tiny", "--dir", cluster.folder, "--detach", *words])
                for words in (("--tool-calls", tools), ("--reasoning", reasoning))]
        assert [one.wait(timeout=60) for one in sets] == [0, 0]
        shown = json.loads(cluster.shoal("model show", "tiny", "-o", "json").stdout)
        assert (shown["tool_calls"], shown["reasoning"]) == (tools, reasoning)


def test_a_key_is_replaced(cluster):
    made = json.loads(cluster.shoal("key create", "--tenant", "default", "--expires", "90d", "-o", "json").stdout)
    assert made["key"].startswith("sk-shoal-")
    new = cluster.shoal("key rotate", made["id"], "--overlap", "1h").stdout.strip()
    for key in (made["key"], new):
        assert ask(cluster, key, "tiny") > 0
    shown = listed(cluster, "key")[made["id"]]
    assert shown["former_expires"] < shown["expires"]
    last = cluster.shoal("key rotate", made["id"], "--overlap", "0s", "--yes").stdout.strip()
    for key in (made["key"], new):
        with pytest.raises(openai.AuthenticationError):
            ask(cluster, key, "tiny")
    assert ask(cluster, last, "tiny") > 0
    cluster.shoal("key revoke", last, "--yes")  # by the key itself
    assert made["id"] not in listed(cluster, "key")


def test_a_key_has_a_tier(cluster):
    """Which a request does not raise, and every router knows when the command is done."""
    made = json.loads(cluster.shoal("key create", "--tenant", "default", "--tier", "flex", "-o", "json",
                                    "--timeout", 100).stdout)

    def served_as(tier, router):
        return client(cluster, made["key"], router).chat.completions.create(
            model="tiny", messages=[{"role": "user", "content": "a"}], max_tokens=1, service_tier=tier).service_tier

    assert [served_as("priority", router) for router in (0, 1)] == ["flex", "flex"]
    cluster.shoal("key set", made["id"], "--tier", "priority", "--timeout", 100)
    assert listed(cluster, "key")[made["id"]]["tier"] == "priority"
    assert [served_as(tier, 0) for tier in ("auto", "default")] == ["priority", "default"]
    assert served_as("auto", 1) == "priority"
    cluster.shoal("key revoke", made["id"], "--yes", "--timeout", 100)


def test_a_key_sees_what_it_used_through_any_router(cluster):
    key, other = (cluster.shoal("key create", "--tenant", "default").stdout.strip() for _ in range(2))
    made = sum(ask(cluster, key, "tiny", router) for router in (0, 1, 1))

    def used(key, router):
        rows = client(cluster, key, router).get("/usage", cast_to=object)["data"]
        assert all(row["model"] == "tiny" for row in rows)
        return sum(row["requests"] for row in rows), sum(row["output_tokens"] for row in rows)

    for router in (0, 1):
        wait_for("the usage of both routers", lambda router=router: used(key, router) == (3, made))
        assert used(other, router) == (0, 0)


def test_refusals_say_what_helps(cluster, tiny_model, tmp_path):
    key_id = next(iter(listed(cluster, "key")))
    before = [cluster.shoal(f"{group} ls", "-o", "json").stdout for group in ("model", "tenant", "key")]
    assert "model tiny already exists: change it with `shoal model set tiny`" in refused(cluster, "model add", tiny_model)
    assert "there is no model tinny; did you mean tiny?" in refused(cluster, "model set", "tinny", "--replicas", 2)
    assert "there is no model other" in refused(cluster, "model show", "other")
    assert "nothing to change" in refused(cluster, "model set", "tiny", code=2)
    assert "--kv-type must be f32, f16, bf16 or int8" in refused(cluster, "model set", "tiny", "--kv-type", "int4")
    assert str(tmp_path / "no.gguf") in refused(cluster, "model add", tmp_path / "no.gguf")
    assert "tenant default already exists" in refused(cluster, "tenant add", "default")
    assert "can't contain spaces, commas or control characters" in refused(cluster, "tenant add", "a b")
    assert "model tinny is not served; did you mean tiny?" in refused(cluster, "chat", "-m", "tinny", "hi")
    assert "an API base URL ends in /v1" in refused(cluster, "chat", "--url", cluster.url.replace("/v1", "/api"), "hi")
    assert "model whale is not served; available: tiny" in refused(cluster, "chat", "-m", "whale", "hi")
    assert "there is no tenant defualt; did you mean default?" in refused(cluster, "key create", "--tenant", "defualt")
    assert "--tenant TENANT is missing" in refused(cluster, "key create", code=2)
    assert "there is no model tinny; did you mean tiny?" in refused(
        cluster, "key create", "--tenant", "default", "--models", "tiny,tinny")
    assert "such as 90d" in refused(cluster, "key create", "--tenant", "default", "--expires", "90")
    assert "there is no such key" in refused(cluster, "key revoke", "000000000000", "--yes")
    for command, name in (("model remove", "tiny"), ("tenant remove", "default"), ("key revoke", key_id)):
        said = refused(cluster, command, name)  # nobody is there to ask
        assert name in said
        assert "Nothing was done: pass --yes to confirm" in said
    assert before == [cluster.shoal(f"{group} ls", "-o", "json").stdout for group in ("model", "tenant", "key")]


def test_the_files_of_a_served_model_stay(cluster, tmp_path):
    """`shoal rm` leaves what engines would have to open again."""
    kept = tmp_path / "hub/models--some--tiny"
    (kept / "refs").mkdir(parents=True)
    (kept / "refs/main").write_text("c" * 40)
    (kept / "snapshots").mkdir()
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", kept / "snapshots" / ("c" * 40)], check=True,
                   stdout=subprocess.DEVNULL)
    environment = {**os.environ, "HF_HUB_CACHE": str(tmp_path / "hub"), "HF_HUB_OFFLINE": "1",
                   "SHOAL_DIR": str(cluster.folder)}

    def says(*words):
        return subprocess.run([BIN / "shoal", *words], env=environment, capture_output=True, text=True, timeout=60)

    assert says("model", "add", "some/tiny", "--name", "fetched").stdout == "fetched\n"
    refusal = says("rm", "some/tiny")
    assert (refusal.returncode, kept.exists()) == (1, True)
    assert "serves it: run shoal model remove fetched first" in refusal.stderr
    assert says("model", "remove", "fetched", "--yes").returncode == 0
    assert says("rm", "some/tiny").returncode == 0
    assert not kept.exists()


@pytest.mark.parametrize(("words", "said"), [
    (["model", "ad"], "shoal model: there is no command ad; did you mean add?\n"),
    (["key", "lst"], "shoal key: there is no command lst; did you mean ls?\n"),
    (["tenant", "frobnicate"], "shoal tenant: there is no command frobnicate; `shoal help tenant` lists them\n"),
    (["tenant", "--dir", "x", "ls"],
     "shoal tenant: the command must come before its options: shoal tenant COMMAND --dir; `shoal help tenant` lists them\n"),
    (["model", "add", "--replcias", "2", "x"], "shoal model add: unknown option --replcias; did you mean --replicas?\n"),
    (["help", "model", "ad"], "shoal model: there is no command ad; did you mean add?\n"),
])
def test_a_typo_gets_one_line(words, said):
    done = subprocess.run([BIN / "shoal", *words], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (2, "", said)


def test_a_group_lists_its_commands():
    def says(*words):
        return subprocess.run([BIN / "shoal", *words], capture_output=True, text=True, timeout=60)

    assert says("help", "model").stdout == says("model", "--help").stdout == says("model").stderr
    assert says("model").returncode == 2
    assert "  remove       Stop serving a model (also: rm, delete)\n" in says("help", "model").stdout
    assert says("help", "model", "add").stdout == says("model", "add", "--help").stdout


@pytest.mark.parametrize("columns", [80, 120])
def test_tables_fit_the_terminal(cluster, tmp_path, columns):
    made = json.loads(cluster.shoal("key create", "--tenant", "default", "--label", "continuous integration", "--models",
                                    "tiny", "--expires", "90d", "-o", "json").stdout)
    script = "; ".join(f"{BIN}/shoal {command}" for command in ("model ls", "tenant ls", "key ls", "model show tiny"))
    with Terminal(tmp_path, ["sh", "-c", script], columns=columns, lines=50,
                  environment={"SHOAL_DIR": str(cluster.folder)}) as terminal:
        assert terminal.end() == 0
        lines = terminal.text().splitlines()
    assert [line for line in lines if len(line) > columns and "tiny.gguf" not in line] == []
    assert any(line.startswith("continuous integration  " + made["id"]) for line in lines)
    cluster.shoal("key revoke", made["id"], "--yes")


def test_a_terminal_is_asked(cluster, tmp_path):
    cluster.shoal("tenant add", "short")
    command = [BIN / "shoal", "tenant", "remove", "short", "--dir", cluster.folder]
    for answer, code in (("n", 1), ("y", 0)):
        (tmp_path / answer).mkdir()
        with Terminal(tmp_path / answer, command, columns=120) as terminal:
            terminal.until("Tenant short will be removed with its 0 keys")
            terminal.until("Continue? [y/N]")
            terminal.type(answer)
            terminal.press("Enter")
            assert terminal.end() == code
        assert ("short" in listed(cluster, "tenant")) == (answer == "n")


def test_up_brings_nothing_back(cluster, slow_model):
    """Neither a revoked key, nor a model that was removed; what it does not name stays."""
    cluster.shoal("model add", slow_model, "--name", "second")
    old = cluster.api_key
    cluster.shoal("key revoke", old, "--yes")
    cluster.shoal("model remove", "tiny", "--yes")
    said = cluster.shoal("up").stderr
    assert "the API key in client.json was revoked" in said
    new = json.loads((cluster.folder / "client.json").read_text())
    assert (new["model"], new["api_key"] == old) == ("second", False)
    assert set(listed(cluster, "model")) == {"second"}
    with pytest.raises(openai.AuthenticationError):
        ask(cluster, old, "second")
    assert ask(cluster, new["api_key"], "second") > 0
    cluster.up()  # with --model, as the fixture does
    assert set(listed(cluster, "model")) == {"tiny", "second"}
    cluster.shoal("model remove", "second", "--yes")


def test_a_router_that_is_out_of_contact_is_named(cluster):
    router = cluster.child("r2")
    key = json.loads(cluster.shoal("key create", "--tenant", "default", "-o", "json").stdout)
    os.kill(router, signal.SIGSTOP)
    try:
        done = cluster.shoal("key revoke", key["id"], "--yes", check=False)
    finally:
        os.kill(router, signal.SIGCONT)
    assert done.returncode == 6
    assert "these routers have not confirmed it yet: r2 (out of contact)" in done.stderr
    assert key["id"] not in listed(cluster, "key")
