"""What a replica takes of the memory is found out where its files are: whoever adds a model need not say it."""

import json
import re

import pytest

from tests.e2e.cluster import Cluster, wait_for


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("memory"), tiny_model, "--nodes", 2, "--coordinators", 1)
    yield cluster.up()
    cluster.down()


def number(cluster, model):
    return json.loads(cluster.shoal("model show", model, "-o", "json").stdout)["memory_bytes"]


def started(cluster, model):
    """How often agents have started an engine of it."""
    return sum(len(re.findall(rf"event=engine_started job={model}/", path.read_text()))
               for path in cluster.folder.glob("logs/n*.log"))


def replica(cluster, name, state):
    """Its row, when it is in that state."""
    row = cluster.rows("replica").get(name)
    return row if row and row["state"] == state else None


def test_a_model_gets_its_number(cluster, slow_model):
    cluster.shoal("model add", slow_model, "--name", "added", "--replicas", 1)
    taken = wait_for("the number", lambda: number(cluster, "added"))
    assert slow_model.stat().st_size < taken < slow_model.stat().st_size + (300 << 20)
    cluster.shoal("model remove", "added", "--yes")


def test_too_large_for_every_node_is_pending_and_starts_nothing(cluster, slow_model):
    cluster.shoal("model add", slow_model, "--name", "huge", "--replicas", 2, "--pool-tokens", 10**9, "--detach")
    for name in ("huge/1", "huge/2"):
        row = wait_for(f"{name} is pending", lambda name=name: replica(cluster, name, "pending"))
        needs, left = map(float, re.search(r"needs (\S+) GiB, but no free node has more than (\S+) GiB left", row["reason"]).groups())
        assert needs > left > 0
        assert "would help" in row["reason"]
    wait_for("nothing more to do", lambda: cluster.status()["settled"])
    assert started(cluster, "huge") == 0
    cluster.shoal("model set", "huge", "--replicas", 1, "--pool-tokens", 4096)
    wait_for("it serves", lambda: replica(cluster, "huge/1", "ready"))
    cluster.shoal("model remove", "huge", "--yes")


def test_missing_files_are_named_and_nothing_is_started(cluster, tiny_model, tmp_path):
    path = tmp_path / "goes.gguf"
    path.write_bytes(tiny_model.read_bytes())
    cluster.shoal("model add", path, "--name", "goes", "--replicas", 1)
    first = started(cluster, "goes")
    path.unlink()
    assert str(path) in cluster.shoal("model set", "goes", "--context", 64, check=False).stderr
    assert started(cluster, "goes") == first
    node = replica(cluster, "goes/1", "ready")["node"]  # the change was withdrawn
    engines = json.loads((cluster.folder / node / "agent.json").read_text())["engines"]
    cluster.kill(next(engine["pid"] for engine in engines if engine["pid"] and engine["running"]["replica"] == "goes/1"))
    row = wait_for("it is named", lambda: replica(cluster, "goes/1", "failed"))
    assert str(path) in row["reason"]
    path.write_bytes(tiny_model.read_bytes())
    wait_for("it serves", lambda: replica(cluster, "goes/1", "ready"), timeout=60)
    cluster.shoal("model remove", "goes", "--yes")
