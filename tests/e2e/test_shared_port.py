"""Routers of one host share the API's port, and not their metrics."""

import os
import re
import signal
import urllib.request

from tests.e2e.cluster import is_alive, wait_for
from tests.e2e.event_client import open_stream
from tests.e2e.fleet import KEYS, Fleet, free_port


def metric(port, name):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as page:
            return sum(map(float, re.findall(rf"(?m)^{name}(?:{{.*}})? (\S+)$", page.read().decode())))
    except OSError:
        return None


def test_a_second_router_joins_one_that_was_reloaded(tmp_path, tiny_model):
    ports, config = [free_port(), free_port()], tmp_path / "router.conf"
    config.write_text("")

    class Routers(Fleet):
        def start_router(self, number=0):
            self.router_options = ("--config", config, "--metrics", f"127.0.0.1:{ports[number]}")
            super().start_router(number)

    fleet = Routers(tmp_path, tiny_model, engines=1, routers=2, coordinators=1)
    try:
        fleet.kill("r2")
        config.write_text("reuse-port = true\n")
        fleet.kill("r1", signal.SIGUSR2)
        assert fleet.processes["r1"].wait(20) == 0
        fleet.router_ports[1] = fleet.router_port
        fleet.start_router(1)
        wait_for("both routers", lambda: all(metric(port, "shoal_replicas_serving") for port in ports), 20)
        for _ in range(40):
            body = {"model": "tiny", "prompt": "fish", "max_tokens": 1}
            assert open_stream(fleet.url, KEYS["default"], "/v1/completions", body).status == 200
        counts = [metric(port, "shoal_requests_total") for port in ports]
        assert sum(counts) == 40 and all(counts)
    finally:
        for pid in map(int, re.findall(r"event=succeeded pid=(\d+)", (tmp_path / "r1.log").read_text())[-1:]):
            os.kill(pid, signal.SIGKILL)
            wait_for("the successor's end", lambda pid=pid: not is_alive(pid))
        fleet.stop()
