"""Engines listen where their node's firewall lets others in: on the ports that their agent was given."""

import json

import pytest

from tests.e2e.cluster import FIRST_PORT, PORTS, Cluster, wait_for
from tests.e2e.fleet import listening


@pytest.mark.parametrize("stages", [1, 2])
def test_engines_keep_to_the_range(tmp_path, tiny_model, stages):
    first = FIRST_PORT + PORTS // 2 - 40  # above those of `shoal up`
    wrapper = tmp_path / "with_ports"
    wrapper.write_text(f'#!/bin/sh\nexec "$@" --ports {first}-{first + 39}\n')
    wrapper.chmod(0o755)
    folder = tmp_path / "cluster"
    folder.mkdir(mode=0o700)
    (folder / "hosts.json").write_text(json.dumps({"n1": {"address": "127.0.0.1", "enter": [str(wrapper)]}}))
    cluster = Cluster(folder, tiny_model, "--nodes", 1, "--coordinators", 1, "--layout", f"pp={stages}").up()
    old, taken = set(), set()

    def others():
        """The pids of engines that all run and listen, and are none of the last ones."""
        pids = {engine["pid"] for engine in json.loads((folder / "n1/agent.json").read_text())["engines"]}
        return pids if len(pids) == stages and all(pids) and not pids & old and len(listening(pids)) >= 2 * stages else None

    try:
        for _ in range(2):
            cluster.ready(1)
            old = wait_for("engines that listen", others)
            ports = {int(port, 16) for _, port in listening(old)}
            assert all(first <= port < first + 40 for port in ports)
            assert not ports & taken  # the next engines take others: those of the last may be busy for a while
            taken = ports
            cluster.kill(next(iter(old)))
    finally:
        cluster.down()
