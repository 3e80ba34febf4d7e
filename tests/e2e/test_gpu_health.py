"""GPUs that fail or are shared, on the stand-in driver and the scripted vLLM. The tests share one node of eight, in this order."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.model_changes import Traffic
from tests.support import scripted_server
from tests.support.fake_gpus import DRIVER, FakeGpus, uuid


@pytest.fixture(scope="module")
def gpus(tmp_path_factory):
    return FakeGpus(tmp_path_factory.mktemp("gpus"), BIN)


@pytest.fixture(scope="module")
def cluster(gpus, tiny_model):
    cluster = Cluster(gpus.folder / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--device", "cuda", "--layout", "tp=2",
                      "--engine", "vllm", "--engine-path", f"vllm={scripted_server.install(gpus.folder, 'vllm')}")
    cluster.within = ["env", *(f"{name}={value}" for name, value in gpus.environment.items())]
    yield cluster.up()
    cluster.down()


def steady(cluster):
    return Traffic(cluster, clients=1, tokens=4)


def node(cluster):
    return json.loads(cluster.shoal("node ls", "-o", "json").stdout)[0]


def servers(cluster):
    """{pid: the GPUs that it was given, by their UUIDs}"""
    found = {}
    for engine in json.loads((cluster.folder / "n1/agent.json").read_text())["engines"]:
        try:
            pid = int(Path(f"/proc/{engine['pid']}/task/{engine['pid']}/children").read_text().split()[0])
            environment = Path(f"/proc/{pid}/environ").read_text()
        except (OSError, IndexError):
            continue
        found[pid] = [gpu for gpu in range(8) if uuid(gpu) in environment]
    return found


def await_servers(cluster, *wanted):
    wait_for(f"servers on {wanted}", lambda: [row["state"] for row in cluster.rows("replica").values()] == ["ready"] * len(wanted)
             and sorted(servers(cluster).values()) == list(wanted), timeout=90)


def await_trouble(cluster, text):
    wait_for(f"'{text}' in the status", lambda: text in cluster.rows("node")["n1"]["reason"])
    assert text in cluster.shoal("node ls").stdout and text in cluster.shoal("doctor", check=False).stdout


def metrics(cluster, name):
    """At the address that the program has left: metrics.json follows a restart up to a second later."""
    return cluster.get("/metrics", f"http://{(cluster.folder / name / 'metrics').read_text()}")[1]


def test_a_sick_idle_gpu_does_not_veto_a_change(cluster, gpus):
    scripted_server.script(gpus.folder, sick_gpus=[uuid(2)])
    with steady(cluster):
        cluster.shoal("model set", cluster.model_name, "--engine-arg=--max-num-seqs=8")
        await_servers(cluster, [4, 5])
    await_trouble(cluster, "GPUs 2, 3: held out")
    assert 'shoal_node_gpus_out{node="n1",state="held"} 2' in metrics(cluster, "c1")
    cluster.shoal("node uncordon", "n1", "--gpu", "2,3")


def test_a_replica_that_cannot_start_again_moves(cluster, gpus):
    cluster.shoal("model set", cluster.model_name, "--replicas", 2)
    scripted_server.script(gpus.folder, sick_gpus=[uuid(5)])
    with steady(cluster):
        os.kill(next(pid for pid, its in servers(cluster).items() if 5 in its), signal.SIGKILL)
        await_servers(cluster, [0, 1], [2, 3])
    await_trouble(cluster, "GPUs 4, 5: held out")
    scripted_server.script(gpus.folder)
    cluster.shoal("node uncordon", "n1", "--gpu", 4, "--gpu", 5)


def test_replicas_leave_an_unhealthy_and_a_cordoned_gpu(cluster, gpus):
    assert "--gpu takes 0 to 7" in cluster.shoal("node cordon", "n1", "--gpu", 8, check=False).stderr
    with steady(cluster):
        gpus.set(0, xid=48, ecc=1)
        cluster.shoal("node cordon", "n1", "--gpu", uuid(2))
        await_servers(cluster, [4, 5], [6, 7])
    await_trouble(cluster, "GPU 0: unhealthy (Xid 48, double-bit ECC error); GPU 2: cordoned")
    assert {'shoal_gpu_healthy{gpu="0"} 0', 'shoal_gpu_last_xid{gpu="0"} 48'} <= set(metrics(cluster, "n1").splitlines())
    assert "gpu.cordon" in cluster.shoal("audit").stdout
    file = gpus.folder / "fleet.yaml"
    file.write_text(cluster.shoal("export").stdout.replace("replicas: 2", "replicas: 4"))
    plan = cluster.shoal("plan", file, check=False)
    assert "GPUs that are unavailable" in plan.stdout + plan.stderr


def test_a_node_with_a_late_driver_takes_nothing_and_its_gpus_keep_their_numbers(cluster, gpus):
    before = servers(cluster)
    with steady(cluster):
        gpus.set(DRIVER, late=True)
        gpus.set(0, lost=True)
        gpus.set(1, used_gib=70)
        cluster.kill(cluster.child("n1"))
        wait_for("an unfit node", lambda: node(cluster)["state"] == "unfit")
        await_trouble(cluster, "CUDA error 802")
        assert "shoal_gpu_driver_up 0" in metrics(cluster, "n1")
        cluster.shoal("model add", cluster.model, "--name", "small", "--engine", "vllm", "--gpu-memory", "8GiB", "--replicas", 1, "--detach")
        wait_for("a pending replica", lambda: cluster.rows("replica").get("small/1", {}).get("state") == "pending")
        gpus.set(DRIVER)
        await_servers(cluster, [3], [4, 5], [6, 7])
    assert before.items() <= servers(cluster).items()
    await_trouble(cluster, "GPU 0: unhealthy (CUDA no longer lists it); GPU 1: other processes hold 70.0 GiB; GPU 2: cordoned")


def test_small_models_share_a_gpu_and_are_told_their_share(cluster):
    cluster.shoal("model add", cluster.model, "--name", "second", "--engine", "vllm", "--gpu-memory", "20GiB", "--replicas", 1)
    words = [word for pid, its in servers(cluster).items() if its == [3] for word in Path(f"/proc/{pid}/cmdline").read_text().split("\0")]
    assert {"--gpu-memory-utilization=0.1", "--gpu-memory-utilization=0.25"} <= set(words)
    assert node(cluster)["devices_used"] == 5


@pytest.mark.long
def test_a_hung_driver_hangs_neither_the_agent_nor_preflight(cluster, gpus):
    before = cluster.child("n1"), servers(cluster)
    with steady(cluster):
        gpus.set(DRIVER, hung=True)
        assert "does not respond" in preflight(gpus)[1][0]["found"]
        await_trouble(cluster, "driver does not respond")
        assert 'shoal_gpu_up{gpu="4"} 0' in metrics(cluster, "n1")
        gpus.set(DRIVER)
        wait_for("a fit node", lambda: node(cluster)["state"] == "up")
    assert (cluster.child("n1"), servers(cluster)) == before


def preflight(gpus):
    done = subprocess.run([BIN / "shoal", "preflight", "--state", gpus.folder, "-o", "json"], capture_output=True, text=True,
                          env={**os.environ, **gpus.environment}, check=False)
    return done.returncode, [row for row in json.loads(done.stdout)["rows"] if row["check"] == "gpu" and row["result"] != "ok"]


@pytest.mark.parametrize("which, key, found", [(1, "lost", "GPU 1: fallen off the bus"), (DRIVER, "mismatch", "NVML error 18"),
                                               pytest.param(DRIVER, "late", "CUDA error 802", marks=pytest.mark.long)])
def test_preflight_fails(tmp_path, which, key, found):
    gpus = FakeGpus(tmp_path, BIN)
    gpus.set(which, **{key: True})
    status, (row,) = preflight(gpus)
    assert status == 1 and row["result"] == "fail" and found in row["found"] and row["advice"]
