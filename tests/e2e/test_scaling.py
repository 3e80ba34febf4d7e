"""Promise: a model with a range of replicas follows its load, and no request fails for it."""

import json
import signal
import subprocess

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.scripted_cluster import running
from tests.support.scripted_server import TEXT

WINDOW_S = 6


def shown(cluster):
    return json.loads(cluster.shoal("model show", "-o", "json", cluster.model_name).stdout)


def scaling(cluster):
    status = cluster.status()
    return status["scaling"][0] if status else {}


def test_a_range_in_flags_json_and_fleet_files(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        model, file = cluster.model_name, tmp_path / "fleet.yaml"
        cluster.shoal("model set", model, "--replicas", "0..8", "--ttft", "1.5s", "--idle", "30m", "--priority", 5)
        expected = {"replicas": 1, "replicas_min": 0, "replicas_max": 8, "ttft_ms": 1500, "idle_s": 1800, "priority": 5}
        assert expected.items() <= shown(cluster).items()
        assert "0..8" in cluster.shoal("model ls").stdout
        assert f"{model} scales from 0 to 8 replicas" in cluster.shoal("status", cluster.model_name).stdout
        file.write_text(cluster.shoal("export").stdout)
        assert "replicas: 1\n    replicas_min: 0\n    replicas_max: 8\n" in file.read_text()
        assert cluster.shoal("plan", "--prune", file).returncode == 0

        for flag, value in [("--replicas", "8..2"), ("--replicas", "0"), ("--replicas", "0..0"), ("--replicas", "1..5000"),
                            ("--ttft", "2"), ("--idle", "1ms")]:
            refused = cluster.shoal("model set", model, flag, value, check=False)
            assert refused.returncode == 2 and f"{flag} must be" in refused.stderr, refused.stderr
        for text, said in [("replicas: 0..8", "replicas_min"), ("replicas_min: 9", "replicas_max must be at least")]:
            file.write_text(f"models:\n  {model}:\n    {text}\n")
            assert said in cluster.shoal("plan", file, check=False).stderr

        file.write_text(f"models:\n  {model}: {{replicas: 1}}\n")
        cluster.shoal("apply", "--yes", file)
        assert shown(cluster)["replicas_max"] == 0 and cluster.status()["scaling"] == []
    finally:
        cluster.down()


class Bench:
    """`shoal bench` in the background, until it is ended."""

    def __init__(self, cluster, *options):
        self.process = subprocess.Popen(
            [cluster.bin / "shoal", "bench", "--dir", cluster.folder, "--for", "30m", "-o", "json", *map(str, options)],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.process.send_signal(signal.SIGINT)
        out, said = self.process.communicate(timeout=120)
        if failure is None:
            assert out, said
            report = json.loads(out)
            assert report["requests"]["ok"] > 0 and report["requests"]["failed"] == 0, report["failures"]


@pytest.mark.long
def test_it_grows_shrinks_rests_and_wakes_over_the_leaders_death(tmp_path, slow_model):
    cluster = Cluster(tmp_path / "cluster", slow_model, "--nodes", 3, "--replicas", 1, "--coordinators", 3).up()
    try:
        model, file = cluster.model_name, tmp_path / "fleet.yaml"
        for node in cluster.rows("node"):
            cluster.shoal("node set", node, "--price", 100)
        cluster.shoal("model set", model, "--replicas", "0..3", "--ttft", "500ms", "--shrink-after", f"{WINDOW_S}s", "--idle", "10s")
        file.write_text(cluster.shoal("export").stdout)
        history = cluster.shoal("history").stdout

        with Bench(cluster, "--rate", 2, "--prompt", 16, "--answer", 32):
            with Bench(cluster, "--users", 64, "--prompt", 200, "--answer", 8):
                cluster.ready(3, timeout=120)
                assert scaling(cluster)["reason"].startswith("grew from")
                assert cluster.shoal("plan", "--prune", file).returncode == 0
                leader = cluster.leader()
                cluster.kill(cluster.child(leader))
                wait_for("another leader", lambda: cluster.leader() not in (None, leader))
                assert scaling(cluster)["replicas"] == 3
            wait_for("one replica", lambda: len(cluster.rows("replica")) == 1, timeout=180, every=0.5)
            assert "it shrank from" in " ".join(cluster.shoal("status", cluster.model_name).stdout.split())

        wait_for("no replica", lambda: scaling(cluster).get("replicas") == 0 and not cluster.rows("replica"), every=0.5)
        assert model in cluster.get("/v1/models")[1]
        woken = json.loads(cluster.shoal("bench", "--rate", 4, "--for", "2s", "--prompt", 16, "--answer", 8, "-o", "json").stdout)
        assert woken["requests"]["ok"] > 0 and woken["requests"]["failed"] == 0

        assert cluster.shoal("history").stdout == history
        assert 'event=scaled' in "".join(path.read_text() for path in cluster.folder.glob("logs/c*.log"))
        (saved,) = json.loads(cluster.shoal("cost", "--since", "1d", "-o", "json").stdout)["scaling"]
        assert saved["replicas_peak"] == 3 and 0 < saved["saved_share"] < 1 and float(saved["saved_amount"]) > 0
    finally:
        cluster.down()


@pytest.mark.long
@pytest.mark.parametrize("kind, two_slots", [("vllm", ["--max-num-seqs=2"]), ("sglang", ["--max-running-requests=2"]),
                                             ("llama.cpp", ["--parallel", "2"])])
def test_other_engine_kinds_follow_their_load_too(tmp_path, tiny_model, kind, two_slots):
    """A stream lasts about 1.5 s, so the lone user has one open when a replica leaves."""
    with running(tmp_path, tiny_model, kind) as cluster:
        model, lengths = cluster.model_name, ("--prompt", 16, "--answer", 50)
        cluster.script(step_s=0.03)
        cluster.shoal("model set", model, "--replicas", 1)
        cluster.shoal("model set", model, *(f"--engine-arg={word}" for word in two_slots))
        cluster.shoal("model set", model, "--replicas", "0..2", "--shrink-after", f"{WINDOW_S}s", "--idle", "3s")
        with Bench(cluster, "--users", 1, *lengths):
            with Bench(cluster, "--users", 6, *lengths):
                wait_for("a step up", lambda: scaling(cluster).get("replicas") == 2, every=0.5)
                cluster.ready(2)
                answered = cluster.metric("shoal_model_requests_total")
                wait_for("answers for the six", lambda: cluster.metric("shoal_model_requests_total") >= answered + 6, every=0.5)
            wait_for("one replica", lambda: len(cluster.rows("replica")) == 1, timeout=120, every=0.5)
        wait_for("no replica", lambda: not cluster.rows("replica"), every=0.5)
        cluster.script()
        assert cluster.chat().choices[0].message.content == TEXT
