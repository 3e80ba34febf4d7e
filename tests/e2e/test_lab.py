"""The lab of hosts itself: its hosts are apart, its faults do what they say, and nothing of it survives it."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import make_model
from tests.e2e.lab import Lab, LabCluster, lab_names, need_lab
from tests.e2e.streams import BEGUN_MIN, MID_GENERATION_MIN, requests_of, run, until

PROBES = 200
ECHO = """import socket
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.setsockopt(socket.SOL_SOCKET, 33, 1 << 22)  # SO_RCVBUFFORCE: none is lost here, however late this process wakes
s.bind(("0.0.0.0", 7)); print("up", flush=True); heard = 0
while True:
    data, peer = s.recvfrom(9); heard += 1; s.sendto(str(heard).encode(), peer)
"""
PROBE = """import select, socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); answers = []
s.setsockopt(socket.SOL_SOCKET, 33, 1 << 22)
def take(seconds):  # what has come
    while select.select([s], [], [], seconds)[0]:
        answers.append(int(s.recv(20)))
for i in range(int(sys.argv[2])):
    try: s.sendto(b"?", (sys.argv[1], 7))
    except OSError: pass  # no route
    take(0.0002)
take(float(sys.argv[3]))
print(len(answers), max(answers, default=0))
"""


@pytest.fixture
def lab(tmp_path):
    need_lab()
    lab = Lab(tmp_path)
    lab.up(lab_names(2), os.getpid())
    yield lab
    lab.down()


@pytest.fixture
def echo(lab):
    """An echo server on n2 that counts what it hears; the function returns (answers, heard) of a volley from n1."""
    server = subprocess.Popen([*lab.inside("n2"), sys.executable, "-c", ECHO], stdout=subprocess.PIPE, text=True)
    assert server.stdout.readline() == "up\n"

    def volley(count=PROBES, source="n1", silence=2):
        """Over when nothing has come for so many seconds."""
        words = [sys.executable, "-c", PROBE, lab.hosts["n2"], str(count), str(silence)]
        return tuple(map(int, lab.run(source, *words).split()))

    yield volley
    server.kill()
    server.wait()
    server.stdout.close()


def test_faults_do_what_they_say(lab, echo):
    assert echo() == (PROBES, PROBES)
    heard = PROBES
    lab.fault("n1", "cut", "n2")
    assert echo(silence=0.3) == (0, 0)
    assert echo(10, "c1") == (10, heard + 10), "another host is not concerned, and the server heard none of it"
    heard += 10
    lab.fault("n1", "clear")
    lab.fault("n1", "cut-in")
    assert echo(silence=0.3) == (0, 0)
    lab.fault("n1", "clear")
    heard += PROBES + 1
    assert echo(1) == (1, heard), "deaf, it was heard all the same"
    lab.fault("n1", "cut-out")
    assert echo(silence=0.3) == (0, 0)
    lab.fault("n1", "clear")
    heard += 1
    assert echo(1) == (1, heard), "mute, it was not heard"
    lab.fault("n1", "unplug")
    assert echo(5, silence=0.3) == (0, 0)
    lab.fault("n1", "clear")
    lab.fault("n1", "drop", "20")
    answers, _ = echo(1000)
    # Two independent losses of 20 %: 640 of 1000, standard deviation 15; six of them.
    assert 550 < answers < 730
    lab.fault("n1", "clear")
    assert echo()[0] == PROBES
    lab.fault("n1", "slow", "1mbit")
    assert "tbf" in lab.run("n1", "tc", "qdisc", "show", "dev", "eth0")


def state_of(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return "gone"


def test_faults_of_processes_and_disks(lab):
    lab.run("c2", "sh", "-c", "setsid sleep 1000 >/dev/null 2>&1 &")  # nsenter would stop along with its child
    victim = next(iter(wait_for("the sleeper", lambda: lab.processes("c2", "sleep 1000"))))
    lab.fault("c2", "pause", "sleep")
    wait_for("it stopped", lambda: state_of(victim) == "T")
    lab.fault("c2", "resume")
    wait_for("it goes on", lambda: state_of(victim) == "S")
    lab.fault("c2", "kill", "sleep")
    wait_for("it is dead", lambda: state_of(victim) in ("Z", "gone"))
    lab.fault("c1", "full")
    with pytest.raises(OSError, match="No space left"), open(lab.disk("c1") / "x", "wb", buffering=0) as file:
        file.write(bytes(4096))
    (lab.disk("c2") / "x").write_bytes(bytes(4096))  # another host's disk has room
    lab.fault("c1", "clear")
    (lab.disk("c1") / "x").write_bytes(bytes(4096))
    entries = [json.loads(line)["fault"] for line in (lab.folder / "faults.jsonl").read_text().splitlines()]
    assert entries == ["pause", "resume", "kill", "full", "clear"]


OWNER = """import os, sys
sys.path.insert(0, sys.argv[1])
from hosts import Lab
lab = Lab(sys.argv[2]); lab.up(["n1", "n2"], os.getpid()); print("up", flush=True); sys.stdin.read()
"""


@pytest.mark.parametrize("victim", ["owner", "guard", "init"])
def test_nothing_survives_it(tmp_path, victim):
    need_lab()
    owner = subprocess.Popen([sys.executable, "-c", OWNER, ROOT / "chaos", tmp_path], stdin=subprocess.PIPE,
                             stdout=subprocess.PIPE, text=True)
    assert owner.stdout.readline() == "up\n"
    lab = Lab(tmp_path).load()
    lab.run("n1", "sh", "-c", "setsid sleep 1000 >/dev/null 2>&1 &")
    inner = next(iter(wait_for("the sleeper", lambda: lab.processes("n1", "sleep 1000"))))
    outer = int(Path(f"/proc/{lab.init}/stat").read_text().rsplit(")", 1)[1].split()[1])  # unshare
    guard = int(Path(f"/proc/{outer}/stat").read_text().rsplit(")", 1)[1].split()[1])
    os.kill({"owner": owner.pid, "guard": guard, "init": lab.init}[victim], signal.SIGKILL)
    wait_for("its processes are gone", lambda: all(state_of(pid) in ("Z", "gone") for pid in (inner, lab.init)))
    wait_for("its network is gone", lambda: not os.path.exists(f"/sys/class/net/shoal-lab{lab.subnet}"))
    assert not lab.alive
    owner.kill()
    owner.communicate()


@pytest.fixture
def cluster(tmp_path, tmp_path_factory):
    model = make_model(tmp_path_factory, "--seed", "7", "--dim", "512", "--heads", "8", "--kv-heads", "4", "--head-dim",
                       "64", "--ffn", "1024", "--layers", "8")
    cluster = LabCluster(tmp_path, model, 2).up()
    yield cluster
    cluster.down()


@pytest.mark.long
@pytest.mark.alone  # on a busy machine, many streams end while the cut is being made
def test_a_node_behind_a_dead_switch(cluster):
    """Its streams go on elsewhere with the same text, its replica is lost, and it comes back."""
    cluster.ready(2)
    hosts = {row["address"].split("//")[1].split(":")[0]: name for name, row in cluster.rows("replica").items()}
    undisturbed = run(cluster, requests_of(cluster))

    async def cut_n1(_round, _tasks):
        series = f'shoal_replica_own_begun{{replica="{hosts[cluster.lab.hosts["n1"]]}"}}'
        await until("enough streams under way on n1", lambda: cluster.metrics().get(series, 0) >= BEGUN_MIN)
        cluster.lab.fault("n1", "cut")

    disturbed = run(cluster, undisturbed.requests, cut_n1)
    assert disturbed.finish == undisturbed.finish
    assert disturbed.texts == undisturbed.texts
    assert cluster.metric("shoal_streams_resumed_total") >= MID_GENERATION_MIN
    wait_for("n1 is down", lambda: cluster.rows("node").get("n1", {}).get("state") == "down")
    cluster.lab.fault("n1", "clear")
    wait_for("n1 is up", lambda: cluster.rows("node").get("n1", {}).get("state") == "up")
    cluster.ready(2)
