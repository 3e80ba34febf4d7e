"""Placement keeps what a confined tenant needs, through scaling, drains, labels and the removal of a node.

n1 and n2 are in the EU, n3 and n4 in the US. The tenant `bank` must stay in the US, and is the only client.
"""

import json
import re
import signal

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.regions import EU, US, complete, routers_of


@pytest.fixture(scope="module")
def shared(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("placement"), tiny_model, "--nodes", 4, "--replicas", 1, "--router-label", US).up()
    try:
        cluster.shoal("tenant add", "bank")
        cluster.shoal("tenant set", "bank", "--within", US)
        cluster.key = cluster.shoal("key create", "--tenant", "bank").stdout.strip()
        cluster.router = routers_of(cluster)["r1"]
        assert ask(cluster) == 503
        wait_for("the leader knows of the refusal", lambda: ("bank", cluster.model_name) in unserved(cluster))
        yield cluster
    finally:
        cluster.down()


@pytest.fixture
def cluster(shared):
    for node, label in (("n1", EU), ("n2", EU), ("n3", US), ("n4", US)):
        shared.shoal("node set", node, "--label", label)
        shared.shoal("node undrain", node)
    return shared


def ask(cluster):
    return complete(cluster.router, cluster.key, cluster.model_name)[0]


def settle(cluster, count):
    """The nodes of the replicas, once there are so many and the last one is in the US."""
    def nodes():
        rows = cluster.rows("replica").values()
        found = sorted(row["node"] for row in rows if row["state"] == "ready")
        return len(found) == len(rows) == count and found[-1] >= "n3" and found

    found = wait_for(f"{count} replicas, with one in the US", nodes)
    names = {f'shoal_replica_blocks_used{{replica="{name}"}}' for name in cluster.rows("replica")}
    wait_for("the router knows them", lambda: names <= cluster.metrics().keys())
    return found


def one_in_each_region(cluster):
    cluster.shoal("model set", cluster.model_name, "--spread", "region", "--replicas", 2)
    nodes = settle(cluster, 2)
    assert ask(cluster) == 200
    return nodes[-1]


def assert_asks(cluster, *command):
    refused = cluster.shoal(*command, check=False)
    assert refused.returncode != 0 and "bank" in refused.stderr and US in refused.stderr, refused.stderr
    assert ask(cluster) == 200


def unserved(cluster):
    return {(one["tenant"], one["model"]) for one in cluster.status()["unserved"]}


def test_shrinking_keeps_the_tenants_replica(cluster):
    inside = one_in_each_region(cluster)
    cluster.shoal("model set", cluster.model_name, "--replicas", "1..4", "--shrink-after", "3s")

    def has_shrunk():
        assert ask(cluster) == 200
        return len(cluster.rows("replica")) == 1

    wait_for("one replica", has_shrunk, every=0.5)
    assert settle(cluster, 1) == [inside] and not unserved(cluster)


def test_a_drain_stays_inside_or_asks_and_a_new_leader_repairs_it(cluster):
    first = one_in_each_region(cluster)
    (second,) = {"n3", "n4"} - {first}
    cluster.shoal("model set", cluster.model_name, "--spread", "")
    assert_asks(cluster, "node drain", first, "--stay")
    cluster.shoal("node drain", first)
    assert ask(cluster) == 200
    assert_asks(cluster, "node drain", second)
    cluster.shoal("node drain", second, "--accept-loss")
    assert unserved(cluster) == {("bank", cluster.model_name)}
    assert f"Tenant bank can't use {cluster.model_name} within {US}" in cluster.shoal("status").stdout
    targets = {one["labels"]["instance"]: one["targets"][0] for one in json.loads((cluster.folder / "metrics.json").read_text())}
    assert 'shoal_tenant_unserved{tenant="bank"' in cluster.get("/metrics", f"http://{targets[cluster.leader()]}")[1]
    cluster.kill(cluster.child(cluster.leader()))
    cluster.shoal("node undrain", first, "--timeout", 60)
    assert settle(cluster, 2)[-1] == first
    assert ask(cluster) == 200 and not unserved(cluster)


def test_changes_of_labels_ask_first(cluster, tmp_path):
    inside = one_in_each_region(cluster)
    file = tmp_path / "fleet.yaml"
    file.write_text(re.sub(r"^nodes:\n(  .*\n)*", "", cluster.shoal("export").stdout, flags=re.M))
    assert_asks(cluster, "apply", file, "--prune")
    assert "tenant bank would have no replica" in cluster.shoal("plan", file, "--prune", check=False).stdout
    assert_asks(cluster, "node set", inside, "--label", EU)
    assert_asks(cluster, "model set", cluster.model_name, "--on", EU)
    cluster.shoal("node set", "n4" if inside == "n3" else "n3", "--label", EU)  # it runs nothing
    cluster.shoal("apply", file, "--prune", "--yes")
    assert ("bank", None) in unserved(cluster)


def test_a_removed_node_is_in_the_history_and_gets_its_label_back_by_a_revert(cluster):
    inside = one_in_each_region(cluster)
    cluster.shoal("node set", "n4" if inside == "n3" else "n3", "--label", EU)
    index, agent = cluster.status()["index"], cluster.child(inside)
    cluster.kill(agent, signal.SIGSTOP)
    try:
        wait_for("the node is down", lambda: cluster.rows("node")[inside]["state"] == "down")
        assert "Tenant bank" in cluster.shoal("node remove", inside, "--dead", check=False).stderr
        cluster.shoal("node remove", inside, "--dead", "--yes")
    finally:
        cluster.kill(agent, signal.SIGCONT)
    wait_for("the node is back", lambda: inside in cluster.rows("node"))
    history = cluster.shoal("history", "--last", 2).stdout
    assert f"node {inside} was removed" in history and US in history and f"+ node {inside}" in history, history
    assert ("bank", None) in unserved(cluster)
    cluster.shoal("revert", index, "--yes")
    assert settle(cluster, 2)[-1] == inside and ask(cluster) == 200


def test_the_first_request_wakes_a_model_inside(cluster):
    cluster.shoal("model add", cluster.model, "--name", "rare", "--replicas", "0..1")
    cluster.shoal("model rest", "rare")
    assert complete(cluster.router, cluster.key, "rare")[0] == 200
