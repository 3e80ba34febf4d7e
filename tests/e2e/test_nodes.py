"""Machines that rest and go: a node is drained and comes back while it serves, and nobody who listens notices."""

import asyncio
import json
import signal
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, is_alive, wait_for
from tests.e2e.streams import requests_of, run, until

STREAMS = 6


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow_model):
    cluster = Cluster(tmp_path_factory.mktemp("nodes"), slow_model, "--nodes", 2, "--replicas", 1)
    yield cluster.up()
    cluster.down()


@pytest.fixture(autouse=True)
def both_nodes_are_up(cluster):
    """`shoal up` returns when the model is served: the other node may still be examined."""
    for name in ("n1", "n2"):
        await_state(cluster, name, "up")


def nodes(cluster):
    return {node["name"]: node for node in json.loads(cluster.shoal("node ls", "-o", "json", "--timeout", 20).stdout)}


def change(cluster, what, *words, **how):
    """The coordinators may be electing a leader."""
    return cluster.shoal(f"node {what}", *words, "--timeout", 60, timeout=700, **how)


def busy_node(cluster):
    return next(name for name, node in nodes(cluster).items() if node["replicas"])


def await_state(cluster, node, state):
    """Others come and go: a node that was not heard for a moment is suspect."""
    wait_for(f"{node} to be {state}", lambda: nodes(cluster).get(node, {}).get("state") == state)


def test_streams_outlive_the_drains_of_both_nodes(cluster):
    requests = list(requests_of(cluster, STREAMS, max_tokens=120))
    expected = run(cluster, requests)

    async def drain_one_after_the_other(streams, _tasks):
        for _ in range(2):
            begun = streams.started
            await until("streams under way", lambda begun=begun: streams.started > begun)
            node = await asyncio.to_thread(busy_node, cluster)
            done = await asyncio.to_thread(change, cluster, "drain", node)
            assert done.stderr.endswith(f"{node} is drained\n"), done.stderr
            await asyncio.to_thread(await_state, cluster, node, "drained")
            await asyncio.to_thread(change, cluster, "undrain", node)

    disturbed = run(cluster, requests, drain_one_after_the_other)
    assert disturbed.texts == expected.texts
    assert disturbed.finish == expected.finish


def test_a_node_starts_anew_in_its_place(cluster):
    """Its streams go on elsewhere, and it has its replica again when its agent is back."""
    alone = change(cluster, "drain", busy_node(cluster), "--stay", check=False)
    assert alone.returncode == 1 and "no other replica would serve tiny" in alone.stderr, alone.stderr
    cluster.shoal("model set", cluster.model_name, "--replicas", 2, "--timeout", 120)
    requests = list(requests_of(cluster, STREAMS, max_tokens=120))
    expected, before = run(cluster, requests), cluster.engine("n2")

    async def start_anew(streams, _tasks):
        await until("streams under way", lambda: streams.started > 0)
        done = await asyncio.to_thread(change, cluster, "drain", "n2", "--stay")
        assert "n2 is in maintenance" in done.stderr and nodes(cluster)["n2"]["replicas"] == 1
        assert nodes(cluster)["n2"]["state"] == "resting"
        assert all(" maintenance" in cluster.shoal(command).stdout for command in ("node ls", "status"))
        cluster.kill(cluster.child("n2"))
        await asyncio.to_thread(await_state, cluster, "n2", "up")

    disturbed = run(cluster, requests, start_anew)
    assert (disturbed.texts, disturbed.finish) == (expected.texts, expected.finish)
    cluster.ready(2)
    assert cluster.engine("n2") != before and nodes(cluster)["n2"]["replicas"] == 1
    cluster.shoal("model set", cluster.model_name, "--replicas", 1)
    wait_for("the other one to be empty", lambda: sum(node["replicas"] for node in nodes(cluster).values()) == 1)


def test_a_model_goes_where_it_may_run(cluster):
    busy = busy_node(cluster)
    idle = next(name for name in nodes(cluster) if name != busy)
    change(cluster, "set", idle, "--label", "gpu=h100", "--label", "rack=r1")
    assert nodes(cluster)[idle]["labels"] == {"gpu": "h100", "rack": "r1"} and not nodes(cluster)[busy]["labels"]
    wrong = change(cluster, "set", idle, "--label", "gpu h100", check=False)
    assert wrong.returncode == 2 and "such as gpu=h100" in wrong.stderr
    plan = cluster.folder / "fleet.yaml"
    plan.write_text(f"models: {{{cluster.model_name}: {{on: [gpu=h100]}}}}\n")
    told = cluster.shoal("plan", plan, check=False)
    assert told.returncode == 3 and idle in told.stdout, told
    cluster.shoal("model set", cluster.model_name, "--on", "gpu=h100", "--timeout", 120)
    wait_for("it to move", lambda: busy_node(cluster) == idle and not nodes(cluster)[busy]["replicas"])
    cluster.shoal("model set", cluster.model_name, "--on", "")
    change(cluster, "set", idle, "--label", "gpu=", "--label", "rack=")
    assert not nodes(cluster)[idle]["labels"] and busy_node(cluster) == idle  # nothing has to move


def test_what_would_take_something_away_is_refused(cluster):
    busy = busy_node(cluster)
    idle = next(name for name in nodes(cluster) if name != busy)
    change(cluster, "cordon", idle)
    await_state(cluster, idle, "cordoned")
    refused = change(cluster, "drain", busy, check=False)
    assert refused.returncode == 1, refused
    assert "no other node has room for tiny/" in refused.stderr
    assert "--accept-loss" in refused.stderr
    await_state(cluster, busy, "up")
    for words, text in (((busy,), "drain it first"), ((busy, "--dead"), "--yes"), (("n7",), "there is no node n7")):
        refused = change(cluster, "remove", *words, check=False)
        assert refused.returncode == 1, refused
        assert text in refused.stderr
    change(cluster, "drain", busy, "--accept-loss")
    assert not any(node["replicas"] for node in nodes(cluster).values())
    for node in (busy, idle):
        change(cluster, "undrain", node)
    cluster.ready(1)


def test_nodes_that_are_lost_for_good_are_removed(tmp_path: Path, tiny_model: Path) -> None:
    """Two of three are silent while the engine answers, so it stays until an operator says that they are gone."""
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 3, "--replicas", 1, "--coordinators", 1).up()
    stopped = []
    try:
        for name in ("n1", "n2", "n3"):
            await_state(cluster, name, "up")
        busy = busy_node(cluster)
        idle, left = (name for name in nodes(cluster) if name != busy)
        old_engine = cluster.engine(busy)
        stopped = [cluster.child(busy), cluster.child(idle)]
        for pid in stopped:
            cluster.kill(pid, signal.SIGSTOP)
        wait_for("placement to freeze", lambda: "event=placement_frozen" in (tmp_path / "logs/c1.log").read_text())
        wait_for("a silence that is long enough",
                 lambda: change(cluster, "remove", busy, "--dead", "--yes", check=False).returncode == 0)
        wait_for("the replica on the last one", lambda: cluster.ready(1)[0]["node"] == left)
        assert change(cluster, "remove", idle, "--yes").stderr.endswith(f"{idle} is removed\n")
        assert list(nodes(cluster)) == [left]
        cluster.kill(stopped.pop(0), signal.SIGCONT)  # it was not lost after all
        await_state(cluster, busy, "up")
        wait_for("the end of what runs elsewhere by now", lambda: not is_alive(old_engine))
        assert busy_node(cluster) == left
    finally:
        for pid in stopped:
            cluster.kill(pid, signal.SIGCONT)
        cluster.down()
