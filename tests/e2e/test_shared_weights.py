"""Engines of one model on one machine share one packed copy of its weights, and nothing of it outlives them."""

import json
import os
import re
import subprocess
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.confined import memory_limit
from tests.e2e.conftest import make_model

pytestmark = pytest.mark.skipif(tuple(map(int, os.uname().release.split(".")[:2])) < (6, 1),
                                reason="Linux before 6.1 gives no huge pages to shared memory: nothing is shared there")
MIB = 1 << 20
NAME = "memfd:shoal-weights-"


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    """Large enough that a second copy could not hide in what else an engine has."""
    return make_model(tmp_path_factory, "--seed", "5", "--dim", "1024", "--heads", "8", "--kv-heads", "4", "--head-dim",
                      "64", "--ffn", "4096", "--layers", "5")


def ask(cluster):
    with openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60) as client:
        answer = client.completions.create(model=cluster.model_name, prompt="The small fish", max_tokens=12, temperature=0)
    return answer.choices[0].text


def resident(pid, kind="Pss"):
    """Bytes of the whole process."""
    return int(re.search(rf"^{kind}: +(\d+) kB", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.M)[1]) << 10


def copies(pid):
    """Inodes of the packed weights that a process has open."""
    found = set()
    for entry in os.scandir(f"/proc/{pid}/fd"):
        try:
            if NAME in os.readlink(entry.path):
                found.add(os.stat(entry.path).st_ino)
        except FileNotFoundError:
            pass  # closed meanwhile
    return found


def holders():
    """All processes that have any."""
    found = {}
    for entry in os.scandir("/proc"):
        try:
            if entry.name.isdigit() and copies(entry.name):
                found[int(entry.name)] = copies(entry.name)
        except (FileNotFoundError, PermissionError, ProcessLookupError):
            pass
    return found


def ready_line(folder):
    log = next(Path(folder).glob("n1/jobs/*/engine.log")).read_text()
    return [line for line in log.splitlines() if "event=ready" in line][-1]


@pytest.mark.long
def test_two_replicas_share_one_copy(tmp_path, model):
    cluster = Cluster(tmp_path, model, "--nodes", 2, "--coordinators", 1).up()
    try:
        cluster.ready(2)
        text = ask(cluster)
        first, second = cluster.engine("n1"), cluster.engine("n2")
        (copy,) = copies(first)
        assert copies(second) == {copy}
        packed = model.stat().st_size
        assert resident(first, "Rss") > packed and resident(second, "Rss") > packed
        both = resident(first) + resident(second)
        print(f"weights {packed / MIB:.0f} MiB; two engines {both / MIB:.0f} MiB")
        assert both < 1.03 * packed + 2 * 32 * MIB
        # One that dies takes nothing from the other, which answers what it would have; the next one finds the copy.
        cluster.kill(first)
        assert ask(cluster) == text
        assert copies(second) == {copy}
        wait_for("another engine", lambda: cluster.engine("n1") not in (None, first))
        cluster.ready(2)
        assert copies(cluster.engine("n1")) == {copy}
        assert "weights=found" in ready_line(tmp_path)
        shown = subprocess.run([BIN / "shoal", "show", model], capture_output=True, text=True, timeout=60, check=True)
        assert "in shared memory" in shown.stdout
    finally:
        cluster.down()
    assert copy not in set().union(*holders().values())
    assert not [name for name in os.listdir("/dev/shm") if "weights" in name]


@pytest.mark.parametrize("ranks", [1, 2])
def test_a_lonely_engine_finds_its_weights_again(tmp_path, slow_model, ranks):
    """The agent keeps them, and another agent does after it; they go with their model."""
    cluster = Cluster(tmp_path, slow_model, "--nodes", 1, "--coordinators", 1, "--layout", f"tp={ranks}").up()

    def kept():
        agent = cluster.child("n1")
        return copies(agent) if agent and len(copies(agent)) == ranks else None

    try:
        known = wait_for("the agent has them", kept)
        agent, engine = cluster.child("n1"), cluster.engine("n1")
        cluster.kill(agent)
        wait_for("another agent has them", lambda: cluster.child("n1") not in (None, agent) and kept() == known)
        cluster.kill(engine)
        wait_for("another engine", lambda: cluster.engine("n1") not in (None, engine))
        cluster.ready(1)
        assert "weights=found" in ready_line(tmp_path)
        assert kept() == known
        cluster.shoal("model remove", cluster.model_name, "--yes")
        wait_for("nobody has them", lambda: not known & set().union(*holders().values()))
    finally:
        cluster.down()


def test_nodes_of_one_machine_count_the_weights_once(tmp_path, model):
    """The pools fill what two nodes have, but for room that holds one copy of the weights and not two."""
    shown = json.loads(subprocess.run([BIN / "shoal", "show", "-o", "json", model], capture_output=True, timeout=60,
                                      check=True).stdout)
    kv = next(row for row in shown["memory"] if row["kv_type"] == "f16")
    context, whole = next((int(tokens), size) for tokens, size in kv["bytes"].items())
    node = 3000 * MIB * 0.9 / 2
    pool = node - (whole - context * kv["token_bytes"]) + 0.25 * model.stat().st_size
    with memory_limit(3000 * MIB) as within:
        cluster = Cluster(tmp_path, model, "--coordinators", 1, "--pool-tokens", int(pool / kv["token_bytes"]))
        cluster.within = within
        cluster.up()
        try:
            cluster.ready(2)
        finally:
            cluster.down()
