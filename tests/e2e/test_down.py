"""`shoal down` ends everything, whatever was killed, full or gone, or says what it could not end."""

import json
import os
import shutil
import signal
import subprocess

import pytest

from tests.e2e.cluster import BIN, Cluster, is_alive, wait_for
from tests.e2e.confined import NOBODY, need_root, small_disk


def small(folder, model):
    return Cluster(folder, model, "--nodes", 1, "--coordinators", 1)


def supervisor_of(cluster):
    return json.loads((cluster.folder / "supervisor.json").read_text())["pid"]


def pids_of(cluster):
    pids = [supervisor_of(cluster), *map(cluster.child, ("c1", "r1", "n1")), cluster.engine("n1")]
    assert all(pids)
    return pids


def end(pids):
    for pid in filter(is_alive, pids):
        os.kill(pid, signal.SIGKILL)


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = small(tmp_path / "state", tiny_model).up()
    pids = pids_of(cluster)
    yield cluster
    cluster.shoal("down", check=False)
    end(pids)


def test_it_says_what_it_did(cluster):
    said = cluster.shoal("down").stderr
    assert "stopped 1 coordinator, 1 router and 1 node" in said and f"shoal up --dir {cluster.folder}" in said
    assert "nothing is running" in cluster.shoal("down").stderr


def test_engines_of_killed_agents_are_ended(cluster):
    pids = pids_of(cluster)
    cluster.kill(pids[0])
    cluster.kill(cluster.child("n1"))
    assert is_alive(pids[-1])
    cluster.shoal("down")
    assert not any(map(is_alive, pids))


def test_what_does_not_end_is_named(cluster):
    """A stopped engine hears no request to end; there is not the time to kill it."""
    pids = pids_of(cluster)
    for pid in pids[:4]:
        cluster.kill(pid)
    os.kill(pids[-1], signal.SIGSTOP)
    done = cluster.shoal("down", "--timeout", 1, check=False)
    assert done.returncode == 1 and f"an engine of n1 (process {pids[-1]})" in done.stderr
    cluster.shoal("down")
    assert not is_alive(pids[-1])


def test_a_full_disk_keeps_nothing_alive(tmp_path, tiny_model):
    with small_disk(tmp_path / "disk", "160m") as disk:
        cluster = small(disk / "state", tiny_model).up()
        pids = pids_of(cluster)
        try:
            with open(disk / "filler", "wb", buffering=0) as filler, pytest.raises(OSError):
                while True:
                    filler.write(bytes(4096))
            cluster.shoal("down")
            assert not any(map(is_alive, pids))
        finally:
            end(pids)


def test_a_cluster_ends_with_its_folder(cluster):
    """Also when a new one takes its place at once, which lives on."""
    pids = pids_of(cluster)
    shutil.rmtree(cluster.folder, ignore_errors=True)
    shutil.rmtree(cluster.folder, ignore_errors=True)  # what was written meanwhile
    cluster.up()
    wait_for("the end of the former cluster", lambda: not any(map(is_alive, pids)))
    assert cluster.get("/v1/models")[0] == 200
    assert len(cluster.rows("replica")) == 1 and all(pids_of(cluster))


def test_another_users_cluster_is_named_as_that(cluster):
    need_root()
    command = [BIN / "shoal", "down", "--dir", cluster.folder]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, user=NOBODY, group=NOBODY, check=False)
    except PermissionError:
        pytest.skip("another user can't run programs of this folder")
    assert done.returncode == 1 and "permission denied" in done.stderr and "another user" in done.stderr
    assert all(map(is_alive, pids_of(cluster)))


def test_another_users_process_holds_nothing_up(tmp_path):
    """One of ours and one of root's, in the guise of engines: ours ends, and root's is named."""
    need_root()
    guise = ["sh", "-c", "read end", "shoal-engine", "--identity", f"{tmp_path}/keys/n1.key"]
    with open(BIN / "shoal", "rb") as program, subprocess.Popen(guise, stdin=subprocess.PIPE) as foreign, \
            subprocess.Popen(guise, stdin=subprocess.PIPE, user=NOBODY, group=NOBODY) as ours:
        done = subprocess.run([BIN / "shoal", "down", "--dir", tmp_path], capture_output=True, text=True, timeout=30,
                              executable=f"/proc/self/fd/{program.fileno()}",  # that user may not reach the clone
                              pass_fds=[program.fileno()], user=NOBODY, group=NOBODY, check=False)
        assert done.returncode == 1 and f"process {foreign.pid}) belongs to another user" in done.stderr
        assert ours.wait(timeout=60) == -signal.SIGTERM and foreign.poll() is None
