"""Usage reaches the bill once, through a full disk, a stop without a leader, and a restore."""

import json
import shutil
import signal

import openai
import pytest

from tests.e2e.cluster import Cluster, is_alive, wait_for
from tests.e2e.confined import small_disk
from tests.e2e.members import make_key


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.shoal("down", check=False)


def ask(cluster, times):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    for _ in range(times):
        client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=1)


def billed(cluster):
    done = cluster.shoal("cost", "--since", "1d", "-o", "json", check=False)
    return sum(row["requests"] for row in json.loads(done.stdout)["rows"]) if done.returncode == 0 else None


def status_of(cluster, path):
    try:
        return cluster.get(path)[0]
    except OSError:
        return None


def test_a_router_that_starts_on_a_full_disk_opens_its_journal_later(cluster):
    cluster.down()
    shutil.rmtree(cluster.folder / "r1")
    with small_disk(cluster.folder / "r1", "8m") as disk:
        (disk / "filler").write_bytes(bytes(7 << 20))
        cluster.up()
        try:
            status, text = cluster.get("/ready")
            assert status == 503 and "usage journal" in text
            wait_for("the warning", lambda: "can't write its usage journal" in cluster.shoal("status", check=False).stdout, 10)
            cluster.kill(cluster.child("c1"), signal.SIGSTOP)
            ask(cluster, 2)
            (disk / "filler").unlink()
            wait_for("readiness", lambda: status_of(cluster, "/ready") == 200, 10)
            ask(cluster, 3)
            cluster.kill(cluster.child("r1"))
            cluster.kill(cluster.child("c1"), signal.SIGCONT)
            wait_for("the bill", lambda: billed(cluster) == 5, 20)
        finally:
            cluster.down()


def test_a_router_that_stops_waits_for_a_leader(cluster):
    coordinator, router = cluster.child("c1"), cluster.child("r1")
    cluster.kill(coordinator, signal.SIGSTOP)
    try:
        ask(cluster, 5)
        wait_for("the missing leader to be noticed", lambda: cluster.metric("shoal_usage_undelivered_seconds") >= 2)
        for ledger in cluster.folder.glob("r1/ledger*"):  # as a pod's emptyDir goes with it
            ledger.unlink()
        cluster.kill(router, signal.SIGTERM)
        wait_for("the wait or the exit", lambda: "event=usage_awaits_leader" in cluster.logs() or not is_alive(router))
    finally:
        cluster.kill(coordinator, signal.SIGCONT)
    wait_for("the exit", lambda: not is_alive(router))
    wait_for("the bill", lambda: billed(cluster) == 5, 10)


@pytest.mark.long
@pytest.mark.parametrize("reboots", [False, True])
def test_usage_since_the_backup_is_billed_once_after_a_restore(cluster, tmp_path, reboots):
    def ask_in_batches(count):
        for total in range(billed(cluster) + 1, billed(cluster) + 1 + count):
            ask(cluster, 1)
            wait_for("its batch", lambda total=total: billed(cluster) == total, every=0.2)

    def restore():
        cluster.down()
        if reboots:  # a journal goes on only in the same file
            shutil.copy(cluster.folder / "r1/ledger", tmp_path / "ledger")
            (tmp_path / "ledger").replace(cluster.folder / "r1/ledger")
        cluster.shoal("restore", file, "--key", tmp_path / "backup.key", "--yes")
        cluster.up()

    public, file = make_key(tmp_path / "backup.key"), tmp_path / "state.backup"
    ask_in_batches(2)
    cluster.shoal("backup", file, "--for", public)
    ask_in_batches(3)
    for total in (5, 6):
        restore()
        wait_for("the usage since the backup", lambda total=total: billed(cluster) == total, 20)
        ask_in_batches(1)
