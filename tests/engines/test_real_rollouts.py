"""Rollouts of real models under `shoal bench`: a good quantisation, a damaged one, and a version that fails only in live traffic.

Routers, leaders, agents and engines are killed in each phase. The tests need llama.cpp for its llama-quantize.
"""

import contextlib
import json
import shutil
import signal
import subprocess

import pytest

from tests.e2e.cluster import BIN, Cluster
from tests.e2e.model_changes import await_one_version, settings
from tests.e2e.rollouts import Streams, Traffic, deploy_under_kills, post, router_urls
from tests.engines.servers import fetched

CAPITALS = {"France": "Paris", "Italy": "Rome", "Japan": "Tokyo", "Germany": "Berlin", "Spain": "Madrid", "England": "London",
            "Egypt": "Cairo", "Greece": "Athens", "Russia": "Moscow", "China": "Beijing", "Austria": "Vienna", "Ireland": "Dublin"}
STREAM = {"prompt": "The small fish", "max_tokens": 3, "ignore_eos": True}

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder, demo = tmp_path_factory.mktemp("files"), fetched("fetch-model")
    subprocess.run([fetched("fetch-engine", "llama.cpp").with_name("llama-quantize"), "--allow-requantize", demo, folder / "good.gguf",
                    "Q8_0", "1"], check=True, capture_output=True)
    with open(shutil.copy(folder / "good.gguf", folder / "damaged.gguf"), "r+b") as damaged:
        size = damaged.seek(0, 2)
        damaged.seek(size // 4)  # as from a download that was preallocated and broke off
        damaged.write(bytes(size - size // 4))
    (folder / "set.jsonl").write_text("".join(
        json.dumps({"prompt": f"What is the capital of {country}?", "max_tokens": 10, "contains": city}) + "\n"
        for country, city in CAPITALS.items()))
    (folder / "demo.gguf").symlink_to(demo)
    return folder


@pytest.fixture
def cluster(tmp_path, files):
    cluster = Cluster(tmp_path / "cluster", files / "demo.gguf", "--coordinators", 3, "--routers", 2, "--context", 512).up("--timeout", 300)
    yield cluster
    cluster.down()


@contextlib.contextmanager
def bench(cluster):
    """At the router that no test kills: it does not resume streams."""
    load = subprocess.Popen([BIN / "shoal", "bench", "--url", router_urls(cluster)[1], "--key", cluster.api_key, "--api", "completions",
                             "--users", "2", "--prompt", "4", "--answer", "2", "--for", "30m", "-o", "json"], stdout=subprocess.PIPE)
    try:
        yield
    finally:
        load.send_signal(signal.SIGINT)
        report = json.loads(load.communicate()[0])
    assert report["requests"]["ok"] > 0 and report["requests"]["failed"] == 0, report["failures"]


def test_a_good_quantisation_goes_to_all(cluster, files):
    with bench(cluster), Streams(cluster, STREAM) as streams:
        old = streams.answer(0)
        rollout = deploy_under_kills(cluster, "--path", files / "good.gguf", "--golden", files / "set.jsonl", "--shadow", "20%",
                                     "--min-top1", "80%", "--canary", "50%")
        new = streams.answer(0)
    assert rollout["state"] == "done" and new[1] != old[1] and streams.answers == {old, new}, rollout


def test_a_damaged_one_is_stopped_by_the_golden_set(cluster, files):
    with bench(cluster), Streams(cluster, STREAM) as streams:
        rollout = deploy_under_kills(cluster, "--path", files / "damaged.gguf", "--golden", files / "set.jsonl", "--shadow", "5%",
                                     "--canary", "10%,50%")
    assert (rollout["state"], rollout["phase"], rollout["signal"]) == ("rolled back", "golden", "golden"), rollout
    assert len(streams.answers) == 1


def test_one_that_fails_only_in_live_traffic_goes_back_in_the_canary(cluster, files):
    """Its context has room for the golden set's answers, and cuts those of the users' longer question."""
    question = [{"role": "user", "content": "I am planning my first trip to Europe, and I do not know much about it. What is the capital of France?"}]

    def ask():
        return post(cluster, "/chat/completions", url=router_urls(cluster)[1], messages=question, stop=".")

    with bench(cluster), Streams(cluster, STREAM), Traffic(ask, pause_s=0.05) as traffic:
        rollout = deploy_under_kills(cluster, "--path", files / "good.gguf", "--context", 58, "--golden", files / "set.jsonl",
                                     "--canary", "25%,50%")
        after = ask()
    assert (rollout["state"], rollout["phase"], rollout["signal"]) == ("rolled back", "canary", "length"), rollout
    assert not traffic.refusals and after["choices"][0]["finish_reason"] == "stop"


def test_another_engine_takes_over(tmp_path):
    """llama.cpp does not score prompts, so it answers its shadows."""
    golden = tmp_path / "set.jsonl"
    golden.write_text('{"prompt": "Say yes", "max_tokens": 1, "pattern": ".", "must": true}\n')
    cluster = Cluster(tmp_path / "cluster", fetched("fetch-model"), "--coordinators", 1, "--nodes", 1, "--context", 512,
                      "--engine-path", f"llama.cpp={fetched('fetch-engine', 'llama.cpp')}").up("--timeout", 300)

    def ask():
        return post(cluster, "/completions", prompt="fish", max_tokens=1)

    try:
        with Traffic(ask, pause_s=0.5) as traffic:
            done = cluster.shoal("deploy", cluster.model_name, "--engine", "llama.cpp", "--engine-arg=--threads=1", "--golden", golden,
                                 "--shadow", "100%", "--shadow-requests", 3, timeout=900)
            await_one_version(cluster)
        assert "golden passed" in done.stderr and "answered unseen" in done.stderr and not traffic.refusals, done.stderr
        assert settings(cluster)["engine"] == "llama.cpp" and ask()["usage"]["completion_tokens"] == 1
    finally:
        cluster.down()
