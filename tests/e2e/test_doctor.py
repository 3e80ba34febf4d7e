"""The nodes' preflights reach the operator, and a node that failed its own gets no work."""

import json
import os
import subprocess
import time

from tests.e2e.cluster import BIN, PATIENCE, Cluster, wait_for
from tests.e2e.lab import Lab, lab_names, need_lab


def doctor(cluster):
    done = cluster.shoal("doctor", "-o", "json", check=False)
    return done.returncode, {node["name"]: node for node in json.loads(done.stdout)}


def test_doctor_shows_every_node(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "state", tiny_model).up()
    try:
        nodes = wait_for("clocks that were compared",
                         lambda: (lambda nodes: all("clock_offset_s" in node and node["checks"] for node in nodes.values()) and nodes)(
                             doctor(cluster)[1]))
        assert sorted(nodes) == ["n1", "n2"]
        for node in nodes.values():
            assert node["result"] == "ok" and node["state"] == "up" and node["cores"] >= 1
            assert {"cpu", "memory", "disk", "open files", "mpi", "ucx"} <= {check["check"] for check in node["checks"]}
            assert abs(node["clock_offset_s"]) < 0.5  # one machine, one clock; the rest is half a question's travel
        table = cluster.shoal("doctor", "--all").stdout
        assert "dot product" in table and "from the leader" in table
    finally:
        cluster.down()


def test_what_a_busy_machine_disturbed_is_measured_again(tmp_path):
    """The agents that start together share such a result; whoever looks later measures."""
    kept = tmp_path / "kept.json"

    def look():
        command = [BIN / "shoal", "preflight", "--state", tmp_path, "--cache", kept, "-o", "json"]
        done = subprocess.run([*command, "--for", "node"],  # the disk may be as slow as it likes
                              capture_output=True, text=True, timeout=60 * PATIENCE, stdin=subprocess.DEVNULL)
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    found = look()
    kept.write_text(json.dumps({**found, "read_bytes_per_s": 7, "disturbed": True}))
    os.utime(kept, (time.time() + 3600,) * 2)  # young, however long the next line takes
    assert look()["read_bytes_per_s"] == 7
    os.utime(kept, (1e9, 1e9))
    assert look()["read_bytes_per_s"] != 7


def test_an_unfit_node_gets_no_work(tmp_path, tiny_model, monkeypatch):
    """So few open files are allowed that the nodes' preflights fail."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))  # nothing is known of this machine yet
    cluster = Cluster(tmp_path / "state", tiny_model)
    done = subprocess.run(
        ["prlimit", "--nofile=1000:1000", BIN / "shoal", "up", "--dir", cluster.folder, "--model", tiny_model,
         "--timeout", str(5 * PATIENCE)], capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)
    try:
        assert done.returncode == 1 and "no node is up and fit for work" in done.stderr
        rows = wait_for("nodes that are known to be unfit",
                        lambda: (lambda rows: len(rows) == 2 and all(r["state"] == "unfit" for r in rows.values()) and
                                 rows)(cluster.rows("node")))
        assert all("LimitNOFILE" in row["reason"] for row in rows.values())
        assert {row["state"] for row in cluster.rows("replica").values()} == {"pending"}
        code, nodes = doctor(cluster)
        assert code == 1 and all(node["result"] == "fail" for node in nodes.values())
        assert not (tmp_path / "state/n1/jobs").exists() or not any((tmp_path / "state/n1/jobs").iterdir())
    finally:
        cluster.down()


def test_two_nodes_measure_their_link(tmp_path):
    """On hosts of their own: who doesn't know the code is not answered, and a link made slow is found to be."""
    need_lab()
    lab = Lab(tmp_path)
    lab.up(lab_names(2), os.getpid())

    def measure():
        with subprocess.Popen([*lab.inside("n2"), BIN / "shoal", "preflight", "--serve", lab.hosts["n2"]],
                              stdout=subprocess.PIPE, text=True) as server:
            peer = server.stdout.readline().split()[-1]
            assert peer.startswith(lab.hosts["n2"] + ":")
            wrong = peer[:-1] + ("0" if peer[-1] != "0" else "1")
            refused = subprocess.run([*lab.inside("n1"), BIN / "shoal", "preflight", "--peer", wrong],
                                     capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)
            assert refused.returncode in (1, 4) and "does not respond" in refused.stderr
            found = json.loads(lab.run("n1", BIN / "shoal", "preflight", "--peer", peer, "-o", "json"))
            assert server.wait(timeout=20) == 0
        return found

    try:
        free = measure()
        lab.fault("n2", "slow", "800mbit")
        slowed = measure()
        assert 0 < free["half_trip_s"] < 1
        assert slowed["bytes_per_s"] < min(100e6, free["bytes_per_s"])  # 800 Mb/s are 100 MB/s
        assert {row["check"]: row["result"] for row in slowed["rows"]}["link bandwidth"] == "warn"
    finally:
        lab.down()
