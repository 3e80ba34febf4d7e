"""A cluster whose programs run on hosts of their own (chaos/lab), used like any other cluster."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster

sys.path.insert(0, str(ROOT / "chaos"))
from hosts import Lab, why_not  # noqa: E402


def need_lab():
    """Skips (which fails in CI) where namespaces can't be made."""
    missing = why_not()
    if missing:
        pytest.skip(f"no lab of hosts: {missing}")


def lab_names(nodes):
    return ["c1", "c2", "c3", "r1", *(f"n{i}" for i in range(1, nodes + 1))]


class LabCluster(Cluster):
    """The lab ends with this process, whatever becomes of it."""

    def __init__(self, folder, model, nodes=2, *options, routers=1):
        need_lab()
        self.lab = Lab(folder)
        super().__init__(self.lab.folder / "cluster", model, "--nodes", nodes, "--routers", routers, *options)
        self.nodes, self.routers = nodes, routers

    def up(self, *more):
        subprocess.run([ROOT / "chaos/lab", "--dir", self.lab.folder, "up", "--nodes", str(self.nodes), "--owner",
                        str(os.getpid()), "--routers", str(self.routers)], check=True, capture_output=True)
        self.lab.load()
        try:
            return super().up(*more)
        except BaseException:
            self.lab.down()
            raise

    def down(self):
        self.lab.down()

    def shoal(self, command, *args, check=True, timeout=120):
        done = subprocess.run([*self.lab.inside(), BIN / "shoal", *command.split(), "--dir", self.folder, *map(str, args)],
                              capture_output=True, text=True, timeout=timeout, stdin=subprocess.DEVNULL)
        if check:
            assert done.returncode == 0, f"shoal {command}: exit {done.returncode}\n{done.stderr}\n{self.logs()}"
        return done

    def metrics_base(self):
        """Beyond loopback, the API's port has none. The router's state folder is on its own host, so its log tells."""
        host, port = re.findall(r"room=metrics event=listens address=(\S+):0 port=(\d+)", (self.folder / "logs/r1.log").read_text())[-1]
        return f"http://{host}:{port}"

    def child(self, name):
        raise NotImplementedError("processes of a lab are found by host: lab.processes(host, program)")

    engine = kill = replica_on = child
