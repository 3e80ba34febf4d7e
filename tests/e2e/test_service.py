"""The programs under a service manager: configuration files, readiness, reloads, and one command line for a coordinator's
whole life.
"""

import http.client
import json
import os
import re
import signal
import subprocess
import urllib.request

import pytest

from tests.e2e.cluster import BIN, PATIENCE, Cluster, is_alive, wait_for
from tests.e2e.services import PROGRAMS, Host


@pytest.fixture
def host(tmp_path):
    host = Host(tmp_path)
    yield host
    host.stop()


def test_each_program_says_when_it_is_ready(host):
    router, worker, coordinator = host.router, host.worker, host.coordinators[0]
    router.start()
    worker.start()
    assert "READY=1" not in router.hear("STATUS=waiting for the coordinators' view")
    assert "READY=1" not in worker.hear("STATUS=waiting for the leader")
    coordinator.start().hear("READY=1")
    router.hear("READY=1")
    worker.hear("READY=1")
    assert router.stop() == 0 and "STOPPING=1" in router.said
    host.stop()
    router.start().hear("READY=1")  # with the view that it kept, though no coordinator is there


def test_the_first_coordinator_of_three_is_ready_alone(tmp_path):
    host = Host(tmp_path, coordinators=3)
    try:
        host.coordinators[0].start().hear("READY=1")
    finally:
        host.stop()


def test_a_hangup_reloads_the_log_level_and_ends_nobody(host):
    services = [*host.coordinators, host.router, host.worker]
    for service in services:
        service.start()
    for service in services:
        service.hear("READY=1")
        service.write(log_level="debug")
        service.process.send_signal(signal.SIGHUP)
        wait_for(f"{service.name} to reload", lambda log=service.log: "event=reloaded log_level=debug" in log.read_text())
        service.write(log_level="loud")
        service.process.send_signal(signal.SIGHUP)
        wait_for(f"{service.name} to refuse", lambda log=service.log: "event=reload_refused" in log.read_text())
        assert service.process.poll() is None


def test_a_successor_that_cannot_start_changes_nothing(host):
    """The next one can, and is the main process then. It takes over a port that the system chose, too."""
    router = host.router
    host.coordinators[0].start()
    router.write(metrics="127.0.0.1:0")
    router.start().hear("READY=1")
    metrics = (host.folder / "r1/metrics").read_text()
    router.write(log_levle="debug")
    router.process.send_signal(signal.SIGUSR2)
    wait_for("its end", lambda: "event=successor_ended" in router.log.read_text())
    assert "unknown key \"log-levle\"" in router.log.read_text()
    assert not [line for line in router.said if line.startswith("MAINPID=")] and router.process.poll() is None
    del router.options["log-levle"]
    router.write()
    kept = http.client.HTTPConnection(router.options["listen"], timeout=30)
    kept.request("GET", "/health")
    assert kept.getresponse().read()
    router.process.send_signal(signal.SIGUSR2)
    successor = int(wait_for("a successor", lambda: re.findall(r"event=succeeded pid=(\d+)", router.log.read_text()))[0])
    try:
        router.said.clear()
        assert f"MAINPID={successor}" in router.hear("READY=1")
        router.process.send_signal(signal.SIGTERM)  # as a manager does with all processes, and with those that are left again
        wait_for("the first to count", lambda: "event=stopping" in router.log.read_text())
        router.process.send_signal(signal.SIGTERM)
        assert router.process.wait(60 * PATIENCE) == 0
        assert (host.folder / "r1/metrics").read_text() == metrics
        for address in metrics, router.options["listen"]:
            with urllib.request.urlopen(f"http://{address}/health", timeout=30) as answer:
                assert answer.status == 200
    finally:
        os.kill(successor, signal.SIGTERM)
        wait_for("the successor's end", lambda: not is_alive(successor))


def test_a_coordinator_keeps_its_command_line(host):
    coordinator, state = host.coordinators[0], host.folder / "c1"
    coordinator.start().hear("STATUS=leads")
    coordinator.stop(signal.SIGKILL)
    coordinator.start().hear("STATUS=leads")
    assert coordinator.stop() == 0
    (state / "first-start").unlink()  # as it was before there was such a mark
    coordinator.start().hear("READY=1")
    assert coordinator.stop() == 0 and (state / "first-start").exists()
    for segment in state.glob("segment-*"):
        segment.unlink()
    coordinator.start()
    assert coordinator.process.wait(30) == 1
    assert "which is gone and can't be recreated" in coordinator.log.read_text()


@pytest.mark.parametrize("name", ["c1", "r1", "n1"])
def test_a_configuration_is_checked_before_it_counts(host, name):
    service, = (one for one in [*host.coordinators, host.router, host.worker] if one.name == name)

    def check(*more):
        return subprocess.run([*service.words, "--check", *more], capture_output=True, text=True, timeout=30, check=False)

    service.write()
    assert (check().returncode, check().stdout) == (0, f"{PROGRAMS[name[0]]}: the options are valid\n")
    service.write(log_levle="debug")
    wrong = check()
    line = len(service.options)
    assert wrong.returncode == 2
    assert f"{service.config}:{line}: unknown key \"log-levle\"; did you mean log-level?" in wrong.stderr
    assert not (host.folder / name).exists()


def test_a_unit_can_end_the_engines_that_an_agent_left(tmp_path, tiny_model):
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        engine, agent = cluster.engine("n1"), cluster.child("n1")
        cluster.kill(json.loads((tmp_path / "supervisor.json").read_text())["pid"])
        cluster.kill(agent)
        assert is_alive(engine)
        words = [BIN / "shoal-worker", "--identity", tmp_path / "keys/n1.key", "--members", tmp_path / "keys/members.json",
                 "--state", tmp_path / "n1", "--stop-engines"]
        subprocess.run(words, check=True, timeout=30, stderr=subprocess.DEVNULL)
        assert not is_alive(engine)
    finally:
        cluster.down()
