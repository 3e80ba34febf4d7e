"""A whole cluster with --fabric ucx, and the preflight that an operator runs before."""

import json
import os
import signal
import subprocess

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.rdma.client import DEVICE, complete

FABRIC = ("--fabric", "ucx", "--fabric-devices", DEVICE)
PROMPT = "the small fish swim together in the cold clear water of the bay " * 12


def start(folder, model, *options):
    return Cluster(folder, model, "--coordinators", 1, "--pool-tokens", 4096, "--context", 1024, *options).up()


def answer(cluster):
    return complete(cluster.url, cluster.api_key, cluster.model_name, PROMPT, 24)


@pytest.fixture(scope="module")
def expected(tmp_path_factory, tiny_model):
    """What one rank says."""
    cluster = start(tmp_path_factory.mktemp("one"), tiny_model, "--nodes", 1)
    text = answer(cluster)
    cluster.down()
    return text


@pytest.fixture
def cluster(tmp_path, tiny_model, request):
    cluster = start(tmp_path, tiny_model, "--nodes", 2, *FABRIC, *request.param)
    yield cluster
    print(cluster.logs())
    cluster.down()


def fabric_of(cluster, role):
    return [row.get("fabric", "") for row in cluster.rows(role).values()]


@pytest.mark.parametrize("cluster", [("--layout", "pp=2")], indirect=True)
def test_a_pipeline_answers_with_the_tokens_of_one_rank(expected, cluster):
    for _ in range(2):
        cluster.ready(1)
        wait_for("the path in status", lambda: any(f"rc_verbs/{DEVICE}" in said for said in fabric_of(cluster, "stage")))
        assert answer(cluster) == expected
        print(cluster.shoal("status", "--all").stdout)
        lost = cluster.engine("n2")
        os.kill(lost, signal.SIGKILL)
        wait_for("a new stage", lambda pid=lost: cluster.engine("n2") not in (None, pid), 120)


def test_preflight_measures_both_paths():
    words = [BIN / "shoal", "preflight", "--fabric"]
    with subprocess.Popen([*words, "--serve", "127.0.0.1"], stdout=subprocess.PIPE, text=True) as server:
        peer = server.stdout.readline().split()[-1]
        found = json.loads(subprocess.run([*words, "--peer", peer, "-o", "json"], capture_output=True, check=True).stdout)
    rows = {row["check"]: row["found"] for row in found["rows"]}
    print(rows)
    assert server.returncode == 0
    assert rows["ucx"].endswith(f"--fabric-devices {DEVICE}")
    assert rows["fabric bandwidth"].endswith(f"rc_verbs/{DEVICE}")
    assert min(found[name] for name in ("half_trip_s", "bytes_per_s", "fabric_half_trip_s", "fabric_bytes_per_s")) > 0
