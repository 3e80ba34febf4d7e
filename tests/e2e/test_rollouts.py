"""A new version gets traffic only as it passes its gates, and goes back by itself when it doesn't.

tests/unit/coordinator/control/test_control_rollouts.c has the cases of the leader, on virtual time. test_rollout_faults.py has kills,
and tests/engines/test_real_rollouts.py real models.
"""

import json
import shutil
import time

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.confined import with_private_disk
from tests.e2e.conftest import make_model
from tests.e2e.model_changes import await_one_version, settings
from tests.e2e.rollouts import Traffic, outcomes, post
from tests.e2e.swarm import nodes  # noqa: F401
from tests.e2e.terminal import Terminal

TIMEOUT = ("--timeout", 120)


@pytest.fixture(scope="module")
def other_weights(tmp_path_factory):
    """With the vocabulary of tiny_model."""
    return make_model(tmp_path_factory, "--seed", "4")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("rollouts") / "cluster", tiny_model, "--coordinators", 1, "--nodes", 1).up()
    yield cluster
    cluster.down()


def chat(cluster, text, **more):
    return post(cluster, "/chat/completions", messages=[{"role": "user", "content": text}], max_tokens=4, **more)


@pytest.fixture(scope="module")
def golden(cluster, tmp_path_factory):
    """What the first version says."""
    path = tmp_path_factory.mktemp("golden") / "set.jsonl"
    answers = {text: chat(cluster, text)["choices"][0]["message"]["content"].strip() for text in (f"fish {i}" for i in range(16))}
    path.write_text("".join(json.dumps({"messages": [{"role": "user", "content": text}], "max_tokens": 4, "contains": answer}) + "\n"
                            for text, answer in answers.items() if answer))
    return path


def copy_of(model, folder):
    return shutil.copy(model, folder / "copy.gguf")


def deploy(cluster, *words):
    return cluster.shoal("deploy", cluster.model_name, *words, *TIMEOUT, check=False, timeout=600)


def steer(cluster, verb, *more):
    return json.loads(cluster.shoal(f"deploy {verb}", cluster.model_name, "-o", "json", *more).stdout)


def test_bad_input_is_refused_before_anything_is_loaded(cluster, tiny_model, tmp_path):
    bad = tmp_path / "bad.jsonl"
    bad.write_text('{"prompt": "a", "contains": "b"}\n{"prompt": "a", "pattern": "("}\n')
    new, history = ("--path", copy_of(tiny_model, tmp_path)), cluster.shoal("history").stdout
    for words, said in [((*new, "--golden", bad), "bad.jsonl: line 2"),
                        ((*new, "--golden", tmp_path / "none.jsonl"), "No such file"),
                        ((*new, "--canary", "50%,10%"), "--canary: '50%,10%' must be rising shares"),
                        ((*new, "--shadow", "5"), "--shadow: '5' must be a share"),
                        (("--pool-tokens", 1000000000), f"the rollout of {cluster.model_name} has no room"),
                        (("--canary", "10%"), "nothing to deploy")]:
        refused = deploy(cluster, *words)
        assert refused.returncode == 1 and said in refused.stderr, refused.stderr
    assert "has no rollout" in cluster.shoal("deploy abort", cluster.model_name, check=False).stderr
    assert cluster.shoal("history").stdout == history


def test_a_good_version_passes_every_gate_and_costs_nothing(cluster, tiny_model, golden, tmp_path):
    def counted():
        return cluster.metric("shoal_model_requests_total"), sum(
            value for series, value in cluster.metrics().items() if series.startswith("shoal_tokens_total") and "cached" not in series)

    requests, tokens = counted()
    with Traffic(lambda: chat(cluster, "The small fish")) as traffic:
        done = deploy(cluster, "--path", copy_of(tiny_model, tmp_path), "--golden", golden, "--shadow", "50%", "--min-top1", "100%",
                      "--canary", "80%", "-o", "json")
    assert done.returncode == 0 and not traffic.refusals, done.stderr
    rollout = json.loads(done.stdout)
    assert outcomes(rollout) == [(phase, "passed") for phase in ("loading", "golden", "shadow", "canary", "all")]
    _, checked, shadow, canary, *_ = rollout["steps"]
    assert checked["both"] == checked["cases"] > 8
    assert shadow["tokens"] >= 3 * shadow["copied"] >= 90 and shadow["top1"] == 1 and abs(shadow["gap"]) < 0.01
    assert 0.7 < canary["new"]["requests"] / (canary["new"]["requests"] + canary["old"]["requests"]) < 0.9
    assert "golden passed" in done.stderr and "canary 80% passed" in done.stderr
    assert settings(cluster)["path"].endswith("copy.gguf") and not settings(cluster)["rollout"]["canary"]
    assert counted() == (requests + len(traffic.answers), tokens + sum(answer["usage"]["total_tokens"] for answer in traffic.answers))


def test_copies_that_the_new_version_cannot_score_are_errors(cluster):
    with Traffic(lambda: chat(cluster, "The small fish swims in the sea. " * 4)) as traffic:
        failed = deploy(cluster, "--context", 64, "--shadow", "100%")
        await_one_version(cluster)
    assert failed.returncode == 1 and "shadow 100% failed: errors: " in failed.stderr and not traffic.refusals, failed.stderr


@pytest.mark.parametrize("gate", ["golden", "top1"])
def test_a_damaged_version_is_stopped_before_any_user_sees_it(cluster, other_weights, golden, gate):
    before = settings(cluster)["path"]
    gates = ("--golden", golden) if gate == "golden" else ("--shadow", "100%", "--min-top1", "90%")
    with Traffic(lambda: chat(cluster, "The small fish"), pause_s=0.02) as traffic:
        failed = deploy(cluster, "--path", other_weights, *gates, "--canary", "50%")
        await_one_version(cluster)
    assert failed.returncode == 1 and "was rolled back" in failed.stderr, failed.stderr
    assert len(traffic.fingerprints()) == 1 and not traffic.refusals
    rollout = steer(cluster, "status")
    assert (rollout["state"], rollout["signal"], settings(cluster)["path"]) == ("rolled back", gate, before)
    counts = rollout["steps"][1]["detail"]
    assert counts in failed.stderr and counts in cluster.shoal("history", "-n", 1).stdout


def test_deploy_plan_and_apply_refuse_the_sets_that_eval_refuses(cluster, other_weights, tmp_path):
    invalid, file = tmp_path / "set.jsonl", tmp_path / "fleet.yaml"
    invalid.write_text(json.dumps({"prompt": "fish", "contains": "sea", "temperature": 9}))
    for path, cause in ((invalid, "line 1: "), (tmp_path / "absent.jsonl", "can't read the golden set")):
        file.write_text(json.dumps({"models": {cluster.model_name: {"rollout": {"golden": str(path)}}}}))
        for words in (("plan", file), ("apply", file), ("deploy", cluster.model_name, "--path", other_weights, "--golden", path)):
            refused = cluster.shoal(*words, check=False)
            assert refused.returncode != 0 and cause in refused.stderr, refused.stderr


def test_a_policy_in_the_fleet_file_rolls_back_what_fails_only_in_live_traffic(cluster, golden, tmp_path):
    """The golden set's prompts fit into the shorter context, and the users' do not."""
    file = tmp_path / "fleet.yaml"
    file.write_text(json.dumps({"models": {cluster.model_name: {
        "context": 64, "rollout": {"golden": str(golden), "canary": "20%,50%"}}}}))
    with Traffic(lambda: chat(cluster, "The small fish swims in the sea. " * 4)) as traffic:
        failed = cluster.shoal("apply", file, *TIMEOUT, check=False)
        ended = time.monotonic()
        await_one_version(cluster)
    assert failed.returncode == 6 and "golden passed" in failed.stderr and "canary 20% failed: errors: " in failed.stderr, failed.stderr
    first, last = traffic.refusals[0][0], traffic.refusals[-1][0]
    assert last - first < 10 and last < ended + 1
    assert steer(cluster, "status")["steps"][2]["new"]["error"] > 0 and settings(cluster)["context"] != 64
    assert settings(cluster)["rollout"]["canary"] == "20%,50%"  # the policy outlives the version
    cluster.shoal("model set", cluster.model_name, "--golden", "", "--canary", "")


def test_an_operator_steers_a_rollout_that_has_no_traffic(cluster, tiny_model, other_weights):
    old = chat(cluster, "fish")["system_fingerprint"]
    assert deploy(cluster, "--path", other_weights, "--detach").returncode == 0
    wait_for("the canary", lambda: steer(cluster, "status")["phase"] == "canary")
    assert steer(cluster, "status")["missing"] > 1000 and "a verdict needs about" in cluster.shoal("status", cluster.model_name).stdout
    for command in ("deploy", "model set"):
        second = cluster.shoal(command, cluster.model_name, "--path", tiny_model, check=False)
        assert second.returncode == 1 and f"{cluster.model_name} is being rolled out already" in second.stderr, second.stderr
    assert steer(cluster, "pause")["state"] == "paused"
    steer(cluster, "promote", "--step")
    wait_for("the second step", lambda: steer(cluster, "status")["share"] == 0.5)
    chats = [{chat(cluster, "fish", prompt_cache_key=f"chat {key}")["system_fingerprint"] for _ in range(2)} for key in range(20)]
    assert all(len(seen) == 1 for seen in chats) and len(set.union(*chats)) == 2
    assert steer(cluster, "abort")["state"] == "rolled back"
    assert {chat(cluster, "fish")["system_fingerprint"] for _ in range(20)} == {old}


@pytest.mark.long
def test_too_little_traffic_holds_the_rollout_until_it_is_promoted(tmp_path, tiny_model, other_weights):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--coordinators", 1, "--nodes", 1).up()
    try:
        held = cluster.shoal("deploy", cluster.model_name, "--path", other_weights, check=False)
        assert held.returncode == 6 and "too little traffic: a verdict needs about" in held.stderr, held.stderr
        cluster.down()
        assert "its rollout goes on" in cluster.shoal("up").stderr
        cluster.shoal("model set", cluster.model_name, "--priority", 1)
        with Terminal(tmp_path, [BIN / "shoal", "deploy", "status", cluster.model_name, "--watch", "--dir", cluster.folder],
                      columns=44) as terminal:
            terminal.until("canary 10%    held", timeout=60)
            steer(cluster, "promote")
            assert terminal.end() == 0 and "all           passed" in terminal.screen()
            assert terminal.text().count("Rollout of") == 1
        assert "go back with `shoal revert`" in cluster.shoal("deploy abort", cluster.model_name, check=False).stderr
    finally:
        cluster.down()


@pytest.mark.long
def test_shadows_are_answered_where_the_vocabularies_differ(tmp_path, tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--coordinators", 1, "--nodes", 1).up()
    other = make_model(tmp_path_factory, "--seed", "4", "--merges", "40")
    try:
        with Traffic(lambda: post(cluster, "/messages", messages=[{"role": "user", "content": "fish " * 10}], max_tokens=4)) as traffic:
            failed = deploy(cluster, "--path", other, "--context", 32, "--shadow", "100%")
            done = deploy(cluster, "--path", other, "--shadow", "100%")
        assert failed.returncode == 1 and "shadow 100% failed: errors: " in failed.stderr, failed.stderr
        assert done.returncode == 0 and "answered unseen" in done.stderr and not traffic.refusals, done.stderr
    finally:
        cluster.down()


@pytest.mark.long
def test_an_answer_that_fills_the_context_can_be_scored(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--coordinators", 1, "--nodes", 1, "--context", 48).up()
    try:
        with Traffic(lambda: post(cluster, "/chat/completions", messages=[{"role": "user", "content": "fish"}], ignore_eos=True)):
            done = deploy(cluster, "--path", copy_of(tiny_model, tmp_path), "--shadow", "100%", "--min-top1", "90%", "-o", "json")
        assert done.returncode == 0 and json.loads(done.stdout)["steps"][1]["new"]["error"] == 0, done.stderr
    finally:
        cluster.down()


@pytest.mark.long
def test_routers_fetch_a_set_that_only_the_operator_has(nodes, tiny_model, other_weights, tmp_path):  # noqa: F811
    """It lies on a file system that no other process sees, and the command has ended before the set is run."""
    operator, disk, golden = nodes.operator, tmp_path / "disk", tmp_path / "set.csv"
    disk.mkdir()
    golden.write_text("prompt,max_tokens,contains,must\nfish,2,no model says this,true\n")
    operator.shoal("model add", tiny_model, *TIMEOUT)
    operator.within = with_private_disk(disk, golden)
    operator.shoal("deploy", "tiny", "--path", other_weights, "--golden", disk / "set.csv", "--detach")
    operator.within = []
    failed = operator.shoal("deploy status", "tiny", "--watch", check=False)
    assert failed.returncode == 1 and "1 must case failed (line 2)" in failed.stderr, failed.stderr
    held = operator.shoal("deploy", "tiny", "--path", other_weights, "--golden", disk / "set.csv", check=False)
    assert held.returncode == 6 and "can't read the golden set" in held.stderr, held.stderr
