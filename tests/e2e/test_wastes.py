"""Each model of one fleet has one planted waste, on stand-in GPUs at 5 an hour each. `advise`, `cost` and the cost gate must name it."""

import contextlib
import itertools
import json
import os
import random
import signal
import string
import time

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.rollouts import Traffic
from tests.e2e.scripted_cluster import in_shell
from tests.e2e.shared_gpu import SharedGpu

pytestmark = pytest.mark.long

GPU_MONTH = 5 * 730
CACHE_OFF = ("--", "--max-num-seqs=16", "--no-enable-prefix-caching")


def words(count):
    return "".join(random.choices(string.ascii_letters + " ", k=count))


SYSTEM = words(1700)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    with SharedGpu(tmp_path_factory.mktemp("wastes"), tiny_model, 8, ("--routers", 2)) as cluster:
        cluster.script(step_s=0.01, token_s=0.0001)
        cluster.shoal("node set", "n1", "--price", 40)
        yield cluster


def advice(cluster, *options):
    return {one["model"]: one for one in json.loads(cluster.shoal("advise", "-o", "json", *options).stdout)}


def chat(client, model, system, question, tokens=8, **fields):
    messages = [{"role": "system", "content": system}, {"role": "user", "content": question}]
    return client.chat.completions.create(model=model, messages=messages, max_tokens=tokens, **fields)


def loads(cluster):
    hasty = cluster.client.with_options(api_key=cluster.shoal("key create", "--tenant", "hasty").stdout.strip())
    ticks = itertools.count()

    def leave():
        with chat(hasty, "left", "", words(20), 60, stream=True) as stream:
            list(itertools.islice(stream, 15))

    return {"off": lambda: chat(cluster.client, "off", SYSTEM, words(20)),
            "stamped": lambda: chat(cluster.client, "stamped", f"It is {next(ticks) ** 3}. {SYSTEM}", words(20)),
            "asked": lambda: chat(cluster.client, "asked", "", f"Question {next(ticks) % 10}", 15, temperature=0),
            "left": leave,
            "sound": lambda: chat(cluster.client, "sound", SYSTEM, words(20), 15)}


def play(cluster, asks):
    """For as long as `advise` needs. Returns the seconds, and each model's number of answers."""
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        traffic = [stack.enter_context(Traffic(ask)) for ask in asks.values()]
        wait_for("enough traffic", lambda: time.monotonic() - began > 33 and min(len(one.answers) for one in traffic) > 70, 120, 0.5)
    return time.monotonic() - began, {name: len(one.answers) for name, one in zip(asks, traffic, strict=True)}


def busy_s(found):
    return found["held_gpu_s"] - found["parts"]["idle"]["gpu_s"]


def test_each_waste_is_named_first_and_its_command_cures_it(cluster):
    cluster.shoal("tenant add", "hasty")
    asks = loads(cluster)
    for name in ("unused", *asks):
        cluster.add(name, "--replicas", 2 if name == "unused" else 1, *(CACHE_OFF if name == "off" else ()))
    seconds, answers = play(cluster, asks)
    found = advice(cluster, "--since", f"{seconds:.0f}s")
    print(cluster.shoal("advise").stdout)

    assert {name: [piece["waste"] for piece in one["advice"][:1]] for name, one in found.items()} == {
        "unused": ["idle"], "off": ["computed_before"], "stamped": ["alike"], "asked": ["answered_before"], "left": ["left"], "sound": []}
    for name, one in found.items():
        held_s = one["replicas"] * seconds
        assert sum(part["gpu_s"] for part in one["parts"].values()) == pytest.approx(held_s, rel=0.05), name
    assert found["sound"]["parts"]["useful"]["gpu_s"] > 0.7 * seconds  # its client never pauses
    assert found["left"]["parts"]["left"]["tenant"] == "hasty"
    assert found["unused"]["advice"][0]["saved_per_hour"] == pytest.approx(10)
    assert f"{2 * GPU_MONTH:,} a month" in cluster.shoal("advise", "unused").stdout

    view_key = cluster.shoal("key create", "--tenant", "default", "--scope", "view").stdout.strip()
    for name in ("off", "stamped", "asked", "left"):
        shown = cluster.client.with_options(api_key=view_key).get(f"{cluster.url.removesuffix('/v1')}/ui/gpu-time?model={name}", cast_to=object)
        waste = found[name]["advice"][0]["waste"]
        assert {part["name"]: part["seconds"] for part in shown["parts"]}[waste] == pytest.approx(found[name]["parts"][waste]["gpu_s"], rel=0.1)
    assert [problem["names"] for problem in cluster.status()["problems"] if problem["kind"] == "clients_left"] == [["hasty"]]

    for name in ("unused", "asked", "off"):
        command = found[name]["advice"][0]["command"]
        with in_shell(command, cluster.folder) as process:
            if command.startswith("shoal deploy"):  # its gates would take 4,000 requests
                wait_for("its canary", lambda: "canary" in cluster.shoal("deploy", "status", "-o", "json").stdout.split('"steps"')[0], 60)
                cluster.shoal("deploy", "promote", name)
            said = process.communicate()[0]
        assert process.returncode == 0, f"{command}\n{said}"
    cured = {name: asks[name] for name in ("asked", "off")}
    seconds_after, answers_after = play(cluster, cured)
    after = advice(cluster, "--since", f"{seconds_after:.0f}s")
    for name in cured:  # in GPU-seconds for each answer
        predicted = found[name]["advice"][0]["saved_gpus"] * seconds / answers[name]
        gained = busy_s(found[name]) / answers[name] - busy_s(after[name]) / answers_after[name]
        print(f"{name}: an answer saves {gained:.3f} s, and {predicted:.3f} s were predicted")
        assert gained == pytest.approx(predicted, rel=0.25), name
    assert after["unused"]["advice"] == after["off"]["advice"] == [], after
    assert [piece["waste"] for piece in after["asked"]["advice"]] == ["idle"]  # the response cache has left its GPU nothing to do
    assert "max-num-seqs=16" in cluster.shoal("export").stdout and "no-enable" not in cluster.shoal("export").stdout


def test_a_model_pays_for_the_gpus_that_it_holds(cluster):
    def rows():
        return {row["model"]: row for row in json.loads(cluster.shoal("cost", "--by", "node,model", "-o", "json").stdout)["rows"]}

    found = rows()
    print(cluster.shoal("cost", "--by", "node,model").stdout)
    each = sum(float(row["amount"]) for row in found.values()) / 8  # of a GPU that was always held
    assert 0.7 * each < float(found["sound"]["amount"]) <= each
    assert 0 < float(found["sound"]["idle_amount"]) < float(found["sound"]["amount"])
    assert float(found["unused"]["idle_amount"]) == pytest.approx(float(found["unused"]["amount"]), rel=0.02) and float(found["unused"]["amount"]) > 0
    assert found[None]["idle_amount"] == found[None]["amount"]


def test_buying_is_compared_with_each_number_of_replicas(cluster):
    sizes = advice(cluster, "--buy-input", "0.4", "--buy-cached", "0.04", "--buy-output", "1.6")["sound"]["sizes"]
    print(cluster.shoal("advise", "sound", "--buy-input", "0.4").stdout)
    assert [(size["replicas"], size["bought"]) for size in sizes] == [(0, 1), (1, 0)]
    assert sizes[1]["per_month"] == pytest.approx(GPU_MONTH) and 0 < sizes[0]["per_month"] < GPU_MONTH


def test_a_silent_router_is_named_and_nothing_shrinks(cluster):
    cluster.shoal("model set", "unused", "--replicas", 1)
    os.kill(stopped := cluster.child("r2"), signal.SIGSTOP)
    try:
        wait_for("its silence", lambda: cluster.rows("router")["r2"]["state"] == "silent")
        found = advice(cluster)["unused"]
        assert "silent router r2" in found["summary"] and found["advice"] == []
        assert "silent router r2" in cluster.shoal("workload", "--from-cluster", "sound").stderr
    finally:
        os.kill(stopped, signal.SIGCONT)


def test_a_version_without_its_cache_is_rolled_back(cluster):
    with contextlib.ExitStack() as stack:
        for _ in range(4):
            stack.enter_context(Traffic(lambda: chat(cluster.client, "sound", SYSTEM, words(20))))
        done = cluster.shoal("deploy", "sound", "--canary", "50%", "--max-cost", "1.2", "-o", "json", "--keep-flags", *CACHE_OFF,
                             check=False, timeout=400)
    print(done.stderr)
    rollout = json.loads(done.stdout)
    assert (rollout["state"], rollout["signal"]) == ("rolled back", "cost"), rollout
    assert "times the prompt tokens" in " ".join(done.stderr.split())


def test_conversations_stay_with_their_version_and_a_few_pass_a_step(cluster):
    def converse():
        messages, versions = [{"role": "user", "content": words(40)}], []
        for _ in range(12):
            answer = cluster.client.chat.completions.create(model="stamped", messages=messages, max_tokens=8)
            messages += [{"role": "assistant", "content": answer.choices[0].message.content}, {"role": "user", "content": words(40)}]
            versions.append(answer.system_fingerprint)
        return versions

    with contextlib.ExitStack() as stack:
        traffic = [stack.enter_context(Traffic(converse)) for _ in range(8)]
        cluster.shoal("deploy", "stamped", "--canary", "50%", "--max-cost", "1.2", "--", "--max-num-seqs=32", timeout=400)
    conversations = [versions for one in traffic for versions in one.answers]
    assert len({version for versions in conversations for version in versions}) == 2
    changes = [sum(one != other for one, other in itertools.pairwise(versions)) for versions in conversations]
    assert max(changes) <= 1 and sum(changes) <= 2 * len(traffic)  # when the canary begins, and when it ends


def test_a_week_of_usage_gives_a_schedule(tmp_path, tiny_model, monkeypatch):
    """The clocks are set ahead to a Tuesday at 10:30 UTC, and then to the Thursday at 03:30 of the next week."""
    now_s = int(time.time())
    tuesday_s = (5 * 86400 + 37800 - now_s) % (7 * 86400)

    def start(ahead_s):
        monkeypatch.setenv("SHOAL_CLOCK_AHEAD_S", str(ahead_s))
        return cluster.up()

    def ask():
        return json.loads(cluster.shoal("advise", cluster.model_name, "-o", "json").stdout)["advice"]

    cluster = Cluster(tmp_path, tiny_model, "--nodes", 2, "--coordinators", 1)
    try:
        client = openai.OpenAI(base_url=start(tuesday_s).url, api_key=cluster.api_key, max_retries=0)
        client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=8)
        wait_for("its usage", lambda: json.loads(cluster.shoal("cost", "-o", "json").stdout)["total"]["requests"] == 1)
        assert ask() == []
        cluster.down()
        start(tuesday_s + 9 * 86400 - 7 * 3600)
        print(cluster.shoal("advise").stdout)
        piece, = ask()
        assert piece["command"].endswith("--replicas 0..2 --schedule 'UTC tue 10:00-11:00 2..2'")
        assert piece["saved_gpus"] == pytest.approx(2 * 167 / 168, abs=0.01)
        with in_shell(piece["command"], cluster.folder) as process:
            said = process.communicate()[0]
        assert process.returncode == 0, said
        assert ask() == []
    finally:
        cluster.down()
