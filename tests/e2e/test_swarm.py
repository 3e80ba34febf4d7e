"""Models' files between nodes: what one of them has reaches the others and the routers, without any source."""
# ruff: noqa: F811

import contextlib
import json
import shutil
import signal
import socket
import subprocess

import pytest

from tests.e2e.capture import TARGET_PORT_AT, Capture
from tests.e2e.cluster import BIN, wait_for
from tests.e2e.confined import with_private_disk
from tests.e2e.fleet import free_port
from tests.e2e.swarm import ShardedNodes, answer, nodes, source  # noqa: F401

# The magic number and the version of a link's header, which carries the token. The magic number alone is too short: 5 MB of
# ciphertext contain any given four bytes in one run of 850.
HEADER_START = b"SHLK\x04\x00"


def test_files_are_encrypted_unless_both_nodes_say_plain(nodes, source):
    piece = (source.folder / "far.gguf").read_bytes()[-1000:-968]
    port = free_port()
    nodes.workers["n1"].stop()
    nodes.workers["n1"].write(ports=f"{port}-{port + 9}", links="plain")
    nodes.workers["n1"].start()
    nodes.begin(source, "far.gguf")
    for replicas, (node, links) in enumerate((("n2", "encrypted"), ("n3", "plain")), 2):
        capture = Capture(port, port + 9)
        nodes.workers[node].write(links=links, models_rate_mib=0)  # so n1 is the only one to give
        nodes.join(node)
        nodes.spread("far", replicas, "--from", "")
        seen = capture.end()
        assert len(seen) > nodes.files(node, "far.gguf").stat().st_size
        assert (piece in seen, HEADER_START in seen) == (links == "plain",) * 2


def test_a_seeder_answers_no_greeting_without_a_handshake(nodes, source):
    """The greeting is a real one, with the token, from between two nodes that say `plain`."""
    first = free_port()
    nodes.workers["n1"].stop()
    nodes.workers["n1"].write(ports=f"{first}-{first + 9}", links="plain")
    nodes.workers["n1"].start()
    nodes.begin(source, "far.gguf")
    capture = Capture(first, first + 9)
    nodes.workers["n2"].write(links="plain")
    nodes.join("n2")
    nodes.spread("far", 2, "--from", "")
    packet = next(packet for packet in capture.end_in_packets() if HEADER_START in packet)
    with socket.create_connection(("127.0.0.1", int.from_bytes(packet[TARGET_PORT_AT:][:2], "big")), timeout=60) as connection:
        connection.sendall(packet[packet.index(HEADER_START):])
        with contextlib.suppress(ConnectionResetError):
            assert connection.recv(len(HEADER_START)) == b""


def test_what_one_node_has_the_others_get(nodes, source):
    right = (source.folder / "far.gguf").read_bytes()
    nodes.begin(source, "far.gguf")
    nodes.join("n2", "n3")
    nodes.spread("far", 3, "--from", "")
    for node in ("n1", "n2", "n3"):
        assert nodes.files(node, "far.gguf").read_bytes() == right
    nodes.router.stop()  # another host's would have nothing
    shutil.rmtree(nodes.folder / "r1" / "models")
    nodes.router.start()
    nodes.operator.shoal("tenant add", "default")
    assert answer(nodes, "far")
    assert nodes.files("r1", "far.gguf").stat().st_blocks * 512 < len(right) / 4, "it needs no weights"


def test_what_lies_on_one_node_reaches_the_others(nodes, source, tmp_path):
    """Each process sees the path in a folder of its own, as if it had a disk of its own."""
    laid = tmp_path / "home-n3" / "laid.gguf"
    shutil.copy(source.folder / "far.gguf", laid)
    nodes.join("n2", "n3")
    file = tmp_path / "fleet.yaml"
    file.write_text("models: {far: {path: /proc/self/cwd/laid.gguf, replicas: 3}}")
    nodes.operator.within = ["env", "-C", laid.parent]
    plan = json.loads(nodes.operator.shoal("plan", file, "-o", "json", check=False).stdout)
    assert [row["fetch_bytes"] for row in plan["replicas"]] == [laid.stat().st_size] * 3, "no node has said that it has it"
    nodes.operator.shoal("apply", file, "--timeout", 90)
    wait_for("all replicas", lambda: [row["state"] for row in nodes.operator.rows("replica").values()] == ["ready"] * 3)
    for node in ("n1", "n2"):
        assert nodes.files(node, "laid.gguf").read_bytes() == laid.read_bytes()
    assert nodes.files("n3", "laid.gguf") is None, "it is used where it lies"


@pytest.fixture
def laptop(nodes, source, tmp_path):
    """The operator's machine, which alone has /…/disk/far.gguf: a file system that no other process sees."""
    disk = tmp_path / "disk"
    disk.mkdir()
    nodes.operator.within = with_private_disk(disk, source.folder / "far.gguf")
    return disk / "far.gguf"


def test_a_seed_spreads_from_a_node_that_runs_no_replica(nodes, source, tmp_path):
    def seed(path):
        return subprocess.run([BIN / "shoal", "model", "seed", "--models", tmp_path / "n2/models", path], cwd=tmp_path / "home-n2",
                              capture_output=True, text=True, check=False)

    path, fleet, listed = "/proc/self/cwd/far.gguf", tmp_path / "fleet.yaml", tmp_path / "far.seed"  # each program has its own folder
    shutil.copy(source.folder / "far.gguf", tmp_path / "home-n2")
    nodes.join("n2")
    nodes.operator.shoal("node cordon", "n2")
    assert "not the absolute path" in seed("far.gguf").stderr
    listed.write_text(seed(path).stdout)
    fleet.write_text(f"models:\n  far: {{path: {path}}}\n")
    assert "output of `shoal model seed`" in nodes.operator.shoal("plan", "--seed", fleet, fleet, check=False).stderr
    nodes.operator.shoal("apply", "--seed", listed, fleet, "--timeout", 90)
    assert nodes.files("n1", "far.gguf").read_bytes() == (source.folder / "far.gguf").read_bytes()
    nodes.operator.shoal("plan", "--seed", listed, fleet, "--timeout", 60)  # nothing is left to change


def test_what_only_the_operator_has_reaches_the_nodes(nodes, laptop, source):
    right = (source.folder / "far.gguf").read_bytes()
    nodes.join("n2")
    added = nodes.operator.shoal("model add", laptop, "--replicas", 2, "--timeout", 90)
    assert added.stdout == "far\n"
    nodes.operator.within = []
    for node in ("n1", "n2"):
        assert nodes.files(node, "far.gguf").read_bytes() == right
    logs = "".join(nodes.workers[node].log.read_text() for node in ("n1", "n2"))
    assert logs.count("from=operator/operator") == 1, "one takes them from there, and the other one from it"
    nodes.operator.shoal("tenant add", "default")
    assert answer(nodes, "far")


@pytest.mark.long
def test_new_weights_under_the_old_name_leave_the_old_files_alone(nodes, laptop, source):
    file = source.folder / "far.gguf"
    old = file.read_bytes()
    nodes.join("n2")
    nodes.operator.shoal("model add", laptop, "--replicas", 2, "--timeout", 90)
    nodes.operator.shoal("tenant add", "default")
    first = nodes.files("n1", "far.gguf")
    file.write_bytes(old[:-100] + bytes([old[-100] ^ 1]) + old[-99:])
    nodes.operator.shoal("model set", "far", "--path", laptop, "--timeout", 90)
    assert "other files" in nodes.operator.shoal("history", "-n", 1).stdout
    assert first.read_bytes() == old
    for node in ("n1", "n2"):
        assert {copy.read_bytes() for copy in (nodes.folder / node / "models").glob("*/far.gguf")} == {old, file.read_bytes()}
    assert answer(nodes, "far")


def test_a_detached_command_hands_the_files_over_first(nodes, laptop, source):
    nodes.operator.shoal("model add", laptop, "--detach", "--timeout", 90)
    nodes.operator.within = []
    assert nodes.files("n1", "far.gguf").stat().st_size == (source.folder / "far.gguf").stat().st_size


def test_files_that_nobody_took_are_given_by_the_next_try(nodes, laptop):
    worker = nodes.workers["n1"]
    worker.stop()
    added = nodes.operator.shoal("model add", laptop, "--detach", "--timeout", 3, timeout=55)  # not the default of 60
    assert "no node has fetched the files of far, which exist only on this machine" in added.stderr
    nodes.join("n1")
    again = nodes.operator.shoal("model add", laptop, "--timeout", 90)
    assert "model far already exists, but no node has its files" in again.stderr
    refused = nodes.operator.shoal("model add", laptop, "--timeout", 90, check=False)
    assert "model far already exists: change it with `shoal model set far`" in refused.stderr


def test_a_dead_source_does_not_matter_where_a_node_has_the_model(nodes, source):
    right, url = (source.folder / "far.gguf").read_bytes(), source.url
    nodes.begin(source, "far.gguf")
    nodes.join("n2")
    nodes.spread("far", 2)
    assert nodes.files("n2", "far.gguf").read_bytes() == right
    nodes.router.stop()
    shutil.rmtree(nodes.folder / "r1" / "models")
    nodes.router.start()
    nodes.operator.shoal("tenant add", "default")
    assert answer(nodes, "far")
    shown = json.loads(nodes.operator.shoal("model show", "far", "-o", "json").stdout)
    assert shown["from"] == url, "it is kept for when no node has the files"


def test_a_kill_in_the_middle_costs_only_the_rest(nodes, source):
    size = (source.folder / "far.gguf").stat().st_size
    nodes.begin(source, "far.gguf")
    n1, n2 = nodes.workers["n1"], nodes.workers["n2"]
    n1.stop()
    n1.options["models-rate-mib"] = 1
    n1.start()
    n2.start()
    nodes.operator.shoal("model set", "far", "--from", "", "--replicas", 2, "--detach", "--timeout", 60)

    wait_for("the status to say where it comes from",
             lambda: "n1" in {row.get("files_from") for row in nodes.operator.rows("replica").values()})
    had = wait_for("a part of the file", lambda: nodes.files("n2", "far.gguf.shoal-partial").stat().st_size)
    n2.stop(signal.SIGKILL)
    wait_for("n1 to notice", lambda: nodes.given("n1"))
    n2.start()
    wait_for("the rest", lambda: nodes.files("n2", "far.gguf"))
    wait_for("n1 to notice", lambda: len(nodes.given("n1")) == 2)
    assert nodes.given("n1")[1] <= size - had


@pytest.mark.long
def test_a_node_seeds_its_first_shards_and_its_taker_outlives_it(tmp_path):
    with ShardedNodes(tmp_path, count=3, shards=8, rate_mib=2) as nodes:
        nodes.spread("wide", 3, "--detach")
        wait_for("a shard on both", lambda: nodes.shards("n2") and nodes.shards("n3"))
        middle, last = ("n2", "n3") if "from=n2" in nodes.workers["n3"].log.read_text() else ("n3", "n2")
        assert f"from={middle}" in nodes.workers[last].log.read_text() and len(nodes.shards(middle)) < 8
        nodes.workers[middle].stop(signal.SIGKILL)
        wait_for("the rest from n1", lambda: len(nodes.shards(last)) == 8)
        nodes.workers[middle].start()
        nodes.operator.ready(3)
        assert nodes.has_all("n2") and nodes.has_all("n3")


def test_shards_are_checked_behind_the_transfer(tmp_path):
    with ShardedNodes(tmp_path, count=2, shards=3, rate_mib=100) as nodes:
        folder = tmp_path / "n2/models" / next((tmp_path / "n1/models").glob("*.files")).stem
        folder.mkdir(parents=True)
        shutil.copy(tmp_path / f"n1/models/{folder.name}.files", folder.parent)
        (folder / "pad-001.safetensors.shoal-partial").write_bytes(b"damaged")
        nodes.spread("wide", 2)
        assert nodes.has_all("n2")
