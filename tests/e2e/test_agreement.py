"""Coordinators agree: on what the state is, where the memory of one of them breaks, and on what time it is for keys."""

import os
import re
import signal
import time
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, wait_for

ENTRIES = 70  # of the log, so that the states are compared at least once


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("agreeing"), tiny_model, "--nodes", 1)
    yield cluster.up()
    cluster.down()


def overwrite(pid, old, new):
    """In all memory of the process; how often."""
    assert len(old) == len(new)
    count = 0
    with open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            begin, end = (int(number, 16) for number in line.split()[0].split("-"))
            if line.split()[1] != "rw-p" or len(line.split()) > 5 and line.split()[5] != "[heap]":
                continue
            memory.seek(begin)
            for found in re.finditer(re.escape(old), memory.read(end - begin) or b""):
                memory.seek(begin + found.start())
                count += memory.write(new) == len(new)
    return count


@pytest.mark.memory  # a sanitizer's own takes terabytes of addresses
def test_a_state_that_broke_is_replaced(cluster):
    victim = next(name for name in ("c1", "c2", "c3") if name != cluster.leader())
    path = str(cluster.model).encode()
    pid = cluster.child(victim)
    os.kill(pid, signal.SIGSTOP)  # or it may be healed halfway, and broken a second time
    try:
        assert overwrite(pid, path, path.upper()) > 0
    except PermissionError:
        pytest.skip("this user may not write to another process's memory")
    finally:
        os.kill(pid, signal.SIGCONT)
    for number in range(ENTRIES):
        cluster.shoal("tenant add", f"t{number}")
    log = cluster.folder / "logs" / f"{victim}.log"
    wait_for("the others' state", lambda: "event=state_replaced" in log.read_text())
    cluster.shoal("tenant add", "after")
    said = "".join(path.read_text() for path in cluster.folder.glob("logs/c*.log"))
    assert said.count("event=state_differs") == 1, said[-3000:]


def test_a_key_ends_by_the_coordinators_clocks(cluster):
    mine, begin = cluster.api_key, int(time.time())  # a key's end is stored in whole seconds
    cluster.api_key = cluster.shoal("key create", "--tenant", "default", "--expires", "3s").stdout.strip()
    try:
        status = cluster.get("/v1/models")[0]
        assert status == 200 or time.time() >= begin + 3
        wait_for("the key's end", lambda: cluster.get("/v1/models")[0] == 401)
    finally:
        cluster.api_key = mine
    assert cluster.get("/v1/models")[0] == 200
