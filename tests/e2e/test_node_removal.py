"""Removing a node does not depend on when the leader's control loop takes its next step."""

import json
import os
import signal
from contextlib import ExitStack
from pathlib import Path

from tests.e2e.cluster import Cluster, wait_for


def test_a_dead_node_loses_its_key_before_its_replica_has_moved(tmp_path: Path, tiny_model: Path) -> None:
    """Placement stays frozen, so the replica goes on naming the node."""
    with ExitStack() as stack:
        cluster = Cluster(tmp_path, tiny_model, "--nodes", 3, "--replicas", 1, "--coordinators", 1).up()
        stack.callback(cluster.down)
        wait_for("all nodes", lambda: [row["state"] for row in cluster.rows("node").values()] == ["up"] * 3)
        busy = cluster.ready(1)[0]["node"]
        for pid in map(cluster.child, (busy, *({"n1", "n2", "n3"} - {busy}))):
            os.kill(pid, signal.SIGSTOP)
            stack.callback(os.kill, pid, signal.SIGCONT)
        wait_for("a silence that is long enough",
                 lambda: cluster.shoal("node remove", busy, "--dead", "--yes", check=False).returncode == 0)
        cluster.shoal("member remove", f"node/{busy}", "--yes")
        assert busy not in [member["name"] for member in json.loads(cluster.shoal("member ls", "-o", "json").stdout)]
