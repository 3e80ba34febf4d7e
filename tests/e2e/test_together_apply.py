"""`apply` converges, also where models rest, roll out or are gone, and where nodes are.

test_control_trials.c and test_manifest_history.c have the same promises on virtual time.
"""

import json
import os
import signal
import subprocess

import pytest
import yaml

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.rollouts import post
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel

TIMEOUT = ("--timeout", 120)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("converges")
    for seed, name in enumerate("ab", 1):
        TinyModel(seed).write(folder / f"{name}.gguf")
    cluster = Cluster(folder / "cluster", folder / "a.gguf", "--coordinators", 1, "--nodes", 2, "--replicas", 1).up()
    cluster.old, cluster.new = str(folder / "a.gguf"), str(folder / "b.gguf")
    yield cluster
    cluster.down()


@pytest.fixture
def model(cluster):
    """The model m, for one test."""
    cluster.shoal("model add", cluster.old, "--name", "m", "--replicas", "0..1", *TIMEOUT)
    yield
    for name in ("lora", "m"):
        cluster.shoal("model remove", name, "--yes", check=False)


def run(code, cluster, command, content, *words):
    """What `plan` or `apply` says of a file."""
    file = cluster.folder.parent / "fleet.yaml"
    file.write_text(content if isinstance(content, str) else json.dumps(content))
    done = cluster.shoal(command, file, *words, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def read(cluster, command, *words):
    return json.loads(cluster.shoal(command, *words, "-o", "json").stdout)


def answer(cluster, name="m"):
    return post(cluster, "/completions", model=name, prompt="The fish", max_tokens=4)["system_fingerprint"]


def last_index(cluster):
    return read(cluster, "history", "-n", 1)[0]["index"]


def await_canary(cluster, name="m"):
    wait_for("the canary", lambda: read(cluster, "deploy status", name)["phase"] == "canary")


def begin_canary(cluster, **more):
    file = {"models": {"m": {"path": cluster.new, "rollout": {"canary": "50%"}, **more}}}
    run(0, cluster, "apply", file, "--detach")
    await_canary(cluster)
    return file


def test_a_bad_change_of_a_resting_model_is_withdrawn_while_its_clients_wait(cluster, model):
    old = answer(cluster)
    cluster.shoal("model rest", "m")
    run(0, cluster, "apply", {"models": {"m": {"path": "/typo.gguf"}}}, "--detach")
    assert answer(cluster) == old
    assert read(cluster, "model show", "m")["path"] == cluster.old and "was withdrawn" in cluster.shoal("status").stdout


def test_a_rollout_wakes_a_resting_model(cluster, model):
    cluster.shoal("model rest", "m")
    begin_canary(cluster)
    assert sorted((row["rollout"], row["state"]) for row in cluster.rows("replica").values() if row["model"] == "m") == [
        ("old", "ready"), ("trial", "ready")]


def test_changes_of_an_adapter_wake_its_base(cluster, model, tmp_path):
    for seed in (1, 2):
        TinyAdapter(TinyModel(1), seed).write(tmp_path / f"v{seed}")
    cluster.shoal("model add", tmp_path / "v1", "--name", "lora", "--base", "m", *TIMEOUT)
    cluster.shoal("model rest", "m")
    assert "is on 1 of the 1 nodes" in cluster.shoal("model set", "lora", "--path", tmp_path / "v2", *TIMEOUT).stderr
    cluster.shoal("model rest", "m")
    before = cluster.shoal("export").stdout
    cluster.shoal("deploy", "lora", "--path", tmp_path / "v1", "--detach")
    await_canary(cluster, "lora")
    run(0, cluster, "apply", before, *TIMEOUT)
    assert cluster.shoal("export").stdout == before and answer(cluster, "lora")


def test_a_repeated_apply_succeeds_only_once_the_new_version_serves(cluster, model):
    old, file = answer(cluster), begin_canary(cluster)
    cluster.shoal("deploy pause", "m")
    assert "the rollout of m is not finished" in run(6, cluster, "apply", file)
    assert "model m has a new version on trial" in run(0, cluster, "plan", file)
    run(0, cluster, "apply", {"models": {"a": None}})
    cluster.shoal("deploy promote", "m")
    run(0, cluster, "apply", file, *TIMEOUT)
    assert old not in {answer(cluster) for _ in range(10)}


def test_a_repeated_apply_of_a_model_without_a_replica_fails_again(cluster):
    file = {"models": {"nowhere": {"path": cluster.old, "on": ["gpu=none"]}}}
    try:
        for _ in range(2):
            assert "only 0 of 1 replicas" in run(6, cluster, "apply", file, *TIMEOUT)
    finally:
        cluster.shoal("model remove", "nowhere", "--yes")


@pytest.mark.parametrize("command", ["apply", "revert"])
def test_asking_for_the_old_version_aborts_a_rollout(cluster, model, command):
    old, before, index = answer(cluster), cluster.shoal("export").stdout, last_index(cluster)
    begin_canary(cluster, priority=1)
    if command == "apply":
        assert [row["what"] for row in json.loads(run(3, cluster, "plan", before, "-o", "json"))["replicas"]] == ["stops"]
        assert "aborts its version on trial" in run(0, cluster, "apply", before, "--prune", *TIMEOUT)
    else:
        cluster.shoal("revert", index, *TIMEOUT)
    assert read(cluster, "deploy status", "m")["steps"][1]["outcome"] == "aborted"
    assert cluster.shoal("export").stdout == before and {answer(cluster) for _ in range(10)} == {old}


def test_a_rollback_leaves_the_price(cluster, model):
    cluster.shoal("price set", "m", "--input", 5)
    begin_canary(cluster, price={"input": 7})
    cluster.shoal("deploy abort", "m")
    run(0, cluster, "plan", {"models": {"m": {"path": cluster.old, "price": {"input": 7}}}})


def test_plan_refuses_what_apply_refuses(cluster, model):
    begin_canary(cluster)
    for models, said in [({"m": {"context": 64}}, "being rolled out already"),
                         ({"m": {"aliases": ["a"]}}, "is called a already"),
                         ({"a": {"pool_tokens": 1000000000, "rollout": {"canary": "50%"}}}, "has no room"),
                         ({"a": {"engine": "onnx"}}, "needs a .onnx file"),
                         ({"lora": {"path": "/typo", "base": "a"}}, "is not on this machine")]:
        for command in ("plan", "apply"):
            assert said in run(1, cluster, command, {"models": models})


def test_an_export_applies_although_it_names_a_removed_model(cluster, model):
    before = cluster.shoal("export").stdout
    run(0, cluster, "apply", {"models": {"heir": {"path": cluster.old, "fallback": "m"}}, "tenants": {"shop": {
        "per_model": {"m": {"limits": {"streams": 2}}}, "keys": [{"hash": "9f" * 32, "models": ["m"]}]}}}, *TIMEOUT)
    said = cluster.shoal("model remove", "m", "--yes").stderr
    exported = cluster.shoal("export").stdout
    cluster.shoal("model remove", "heir", "--yes")
    without = yaml.safe_load(cluster.shoal("export").stdout)
    without["tenants"]["shop"] = {}  # removing the tenant would revoke its key for good
    run(0, cluster, "apply", without, "--prune", "--yes", *TIMEOUT)
    run(0, cluster, "apply", exported, *TIMEOUT)
    assert cluster.shoal("export").stdout == exported
    assert all(part in said for part in ("fallback of model heir", "tenant/shop", "only model of key 9f9f9f9f9f9f")), said
    run(0, cluster, "apply", before, "--prune", "--yes", "--detach")


def test_a_removed_node_is_skipped(cluster):
    wait_for("both nodes", lambda: [row["state"] for row in cluster.rows("node").values()] == ["up", "up"])
    cluster.shoal("node drain", "n2", *TIMEOUT)
    cluster.shoal("node set", "n2", "--price", 8)
    index = last_index(cluster)
    cluster.shoal("node set", "n2", "--price", 9)
    cluster.shoal("price set", "a", "--output", 9)
    exported, agent = cluster.shoal("export").stdout, cluster.child("n2")
    os.kill(agent, signal.SIGSTOP)
    try:
        wait_for("a silence that is long enough", lambda: cluster.shoal("node remove", "n2", "--yes", check=False).returncode == 0)
        assert "there is no node n2" in cluster.shoal("revert", index, "--yes", *TIMEOUT).stderr
        assert "price.output 0.00 -> 9.00" in run(3, cluster, "plan", exported)
        assert "there is no node n2" in run(0, cluster, "apply", exported, *TIMEOUT)
        run(0, cluster, "plan", exported)
    finally:
        os.kill(agent, signal.SIGCONT)


def test_a_restore_does_not_resume_a_rollout(cluster, model, tmp_path):
    old, key, backup = answer(cluster), tmp_path / "backup.key", tmp_path / "state.backup"
    public = subprocess.run([BIN / "shoal", "identity", key, "--name", "backup"], capture_output=True, text=True, check=True).stdout
    begin_canary(cluster)
    cluster.shoal("backup", backup, f"--for={public.split()[1]}")
    cluster.shoal("deploy abort", "m")
    cluster.down()
    said = cluster.shoal("restore", backup, "--key", key, "--yes").stderr
    cluster.up()
    assert read(cluster, "deploy status", "m")["state"] == "rolled back"
    assert "it is aborted" in said and "`shoal cost` will lack" in said, said
    run(0, cluster, "apply", {"models": {"m": {"path": cluster.old}}}, *TIMEOUT)
    assert {answer(cluster) for _ in range(10)} == {old}
