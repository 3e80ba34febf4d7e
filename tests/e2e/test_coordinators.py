"""Coordinators come, go and are replaced, while the cluster serves: whoever knew only the first ones finds the others."""

import asyncio
import json
import shutil
import signal
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import coordinators, join_coordinator
from tests.e2e.services import Service
from tests.e2e.streams import requests_of, run, until

STREAMS = 4


@pytest.fixture
def cluster(tmp_path, slow_model):
    cluster = Cluster(tmp_path / "cluster", slow_model, "--nodes", 1)
    yield cluster.up()
    cluster.down()


@pytest.fixture
def hosts(tmp_path):
    services = []
    yield services
    for service in services:
        service.stop()


def replace(cluster, hosts, folder, old, new):
    """One lost its disk; another one takes its place."""
    pid = cluster.child(old)
    cluster.kill(pid, signal.SIGSTOP)  # killed first, it could be restarted while it still has its log
    shutil.rmtree(cluster.folder / old)
    cluster.kill(pid)
    cluster.shoal("coordinator remove", old, "--yes", "--timeout", 60)
    service = join_coordinator(cluster, folder / new, new, free_port())
    hosts.append(service)
    service.start().hear("READY=1", 60)
    wait_for(f"{new} to vote", lambda: coordinators(cluster).get(new, ("",))[0] == "votes")
    assert old not in coordinators(cluster)


def test_all_of_them_are_replaced_under_streams(cluster, hosts, tmp_path):
    """In the end nobody is left of those that the members files name."""
    requests = list(requests_of(cluster, STREAMS, max_tokens=80))
    expected = run(cluster, requests)
    audit_head = cluster.shoal("audit", "--verify").stdout.strip()

    async def disturb(streams, _tasks):
        await until("streams under way", lambda: streams.started > 0)
        for old, new in (("c1", "c4"), ("c2", "c5"), ("c3", "c6")):
            await asyncio.to_thread(replace, cluster, hosts, tmp_path, old, new)

    disturbed = run(cluster, requests, disturb)
    assert (disturbed.texts, disturbed.finish) == (expected.texts, expected.finish)
    assert set(coordinators(cluster)) == {"c4", "c5", "c6"}
    cluster.shoal("audit", "--verify", "--head", audit_head, "--timeout", 60)
    names = {one["name"] for one in json.loads((cluster.folder / "keys/members.json").read_text())["coordinators"]}
    assert names == {"c1", "c2", "c3"}

    journal = cluster.folder / "logs/supervisor.log"
    for name in ("c1", "c2", "c3"):  # nobody tries to start them any more
        wait_for(f"{name} to be left alone", lambda name=name: f"event=replaced name={name}" in journal.read_text())

    for name in ("r1", "n1"):  # the next ones have that file, and what the ones before have kept
        pid = cluster.child(name)
        cluster.kill(pid)
        wait_for(f"another {name}", lambda name=name, pid=pid: cluster.child(name) not in (None, pid))
    cluster.shoal("tenant add", "later", "--timeout", 60)  # ends when the router knows of it
    wait_for("the node to be up", lambda: cluster.rows("node").get("n1", {}).get("state") == "up")
    assert run(cluster, requests).texts == expected.texts

    lost = hosts[-1]  # its raft id is not given to another log
    lost.stop()
    shutil.rmtree(lost.options["state"])
    lost.start()
    assert lost.process.wait(60) == 1
    assert "c6 had a log, which is gone" in lost.log.read_text()


def test_leadership_is_handed_on_and_a_majority_kept(cluster):
    first = cluster.leader()
    other = next(name for name in ("c1", "c2", "c3") if name != first)
    cluster.shoal("coordinator transfer", other, "--timeout", 60)
    assert cluster.leader() == other
    cluster.shoal("coordinator remove", other, "--yes", "--timeout", 60)  # hands on first
    left = {name for name in ("c1", "c2", "c3") if name != other}
    assert set(coordinators(cluster)) == left and cluster.leader() in left

    silent = next(name for name in left if name != cluster.leader())
    refused = cluster.shoal("coordinator remove", cluster.leader(), check=False)
    assert refused.returncode == 1 and "Nothing was done" in refused.stderr
    unknown = cluster.shoal("coordinator remove", "c9", "--yes", check=False)
    assert unknown.returncode == 1 and "there is no coordinator c9" in unknown.stderr
    cluster.shoal("coordinator remove", silent, "--yes", "--timeout", 60)
    last = cluster.shoal("coordinator remove", cluster.leader(), "--yes", "--timeout", 60, check=False)
    assert last.returncode == 1 and "the only coordinator" in last.stderr, last.stderr


def test_a_leader_whose_clock_is_off_hands_on(cluster: Cluster, hosts: list[Service], tmp_path: Path,
                                              monkeypatch: pytest.MonkeyPatch) -> None:
    hosts.append(service := join_coordinator(cluster, tmp_path / "c4", "c4", free_port()))
    with monkeypatch.context() as ahead:
        ahead.setenv("SHOAL_CLOCK_AHEAD_S", "60")
        service.start().hear("READY=1", 60)
    wait_for("c4 to vote", lambda: coordinators(cluster).get("c4", ("",))[0] == "votes")

    def has_handed_on() -> bool:
        """It gets the lead again where an election took it first."""
        if cluster.leader() != "c4" and "event=clock_off" not in service.log.read_text():
            cluster.shoal("coordinator transfer", "c4", "--timeout", 60)
        return "event=clock_off" in service.log.read_text()

    wait_for("c4 to find its clock off", has_handed_on, every=0.5)
    wait_for("another leader", lambda: cluster.leader() in ("c1", "c2", "c3"))
