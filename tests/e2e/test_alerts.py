"""Whoever is on call is woken by what must wake somebody, by nothing else, and hears when it is over.

The rules, their routes and what PagerDuty gets are those of packaging/monitoring; see watchers.py for how time passes.
"""

import contextlib
import json
import os
import signal

import pytest

from tests.e2e.cluster import Cluster, NotYet, wait_for
from tests.e2e.confined import small_disk
from tests.e2e.watchers import Told, Watchers


@pytest.fixture
def told():
    told = Told()
    yield told
    told.shutdown()
    told.server_close()


@contextlib.contextmanager
def watched(folder, model, told, *options):
    cluster = Cluster(folder / "cluster", model, *options).up()
    watchers = None
    try:
        watchers = Watchers(folder / "watchers", cluster, told)
        yield cluster
    except NotYet as missing:
        said = watchers.logs() if watchers else ""
        raise NotYet(f"{missing}\npaged: {told.paged()}\ntickets: {told.ticketed()}\n{said}") from None
    finally:
        if watchers:
            watchers.stop()
        cluster.down()


@contextlib.contextmanager
def nobody_starts_them_again(cluster):
    supervisor = json.loads((cluster.folder / "supervisor.json").read_text())["pid"]
    os.kill(supervisor, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(supervisor, signal.SIGCONT)


def expect(told, alert):
    """It comes, goes when all is well again, and nobody was paged for anything else."""
    wait_for(f"the end of {alert}", lambda: ("resolve", alert) in told.paged(), timeout=120)
    assert told.paged() == [("trigger", alert), ("resolve", alert)]


@pytest.mark.outside
def test_a_lost_replica_wakes_somebody(tmp_path, tiny_model, told):
    """The only one, with its machine."""
    alert = "ShoalNothingServed: no replica of tiny is ready"
    with watched(tmp_path, tiny_model, told, "--nodes", 1) as cluster:
        with nobody_starts_them_again(cluster):
            engine = cluster.engine("n1")
            cluster.kill(cluster.child("n1"))
            cluster.kill(engine)
            wait_for("a page", lambda: ("trigger", alert) in told.paged(), timeout=120)
            wait_for("a ticket for the agent", lambda: "ShoalProgramDown" in told.ticketed(), timeout=120)
        expect(told, alert)


@pytest.mark.outside
def test_a_lost_quorum_wakes_somebody(tmp_path, tiny_model, told):
    alert = ("ShoalNoLeader: no Raft leader: requests are served, but nothing can be changed or repaired")
    with watched(tmp_path, tiny_model, told, "--nodes", 1) as cluster:
        with nobody_starts_them_again(cluster):
            cluster.kill(cluster.child("c1"))
            cluster.kill(cluster.child("c2"))
            wait_for("a page", lambda: ("trigger", alert) in told.paged(), timeout=120)
            wait_for("tickets for the coordinators", lambda: "ShoalProgramDown" in told.ticketed(), timeout=120)
        expect(told, alert)


def test_a_full_disk_wakes_somebody(tmp_path, tiny_model, told):
    """A coordinator's. The cluster goes on: the others are a majority, and its own log has some room of its own."""
    with small_disk(tmp_path / "cluster/c1", "96m") as disk, \
            watched(tmp_path, tiny_model, told, "--nodes", 1):
        with open(disk / "filler", "wb", buffering=0) as filler, pytest.raises(OSError):
            while True:
                filler.write(bytes(1 << 16))
        wait_for("a page", lambda: told.paged(), timeout=120)
        (disk / "filler").unlink()
        expect(told, "ShoalDiskFull: the disk of c1 is almost full: free space is 0B")
