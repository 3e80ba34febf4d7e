"""AMD's GPUs, in a folder that imitates their driver, with the scripted vLLM. The tests share one node of eight, in this order."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.model_changes import Traffic
from tests.support import scripted_server
from tests.support.fake_amd import FakeAmd, uuid


@pytest.fixture(scope="module")
def gpus(tmp_path_factory):
    return FakeAmd(tmp_path_factory.mktemp("amd"), [11, 11, 11, 22, 22, 22, 22, 22])


@pytest.fixture(scope="module")
def cluster(gpus, tiny_model):
    cluster = Cluster(gpus.root / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--device", "rocm", "--layout", "tp=2",
                      "--engine", "vllm", "--engine-path", f"vllm={scripted_server.install(gpus.root, 'vllm')}")
    cluster.within = ["env", "ROCR_VISIBLE_DEVICES=0,1,2,3,4,5,6,7", *(f"{name}={value}" for name, value in gpus.environment.items())]
    yield cluster.up()
    cluster.down()


def servers(cluster):
    """What each server was given, after checking that its variables agree."""
    found = []
    for engine in json.loads((cluster.folder / "n1/agent.json").read_text())["engines"]:
        try:
            pid = int(Path(f"/proc/{engine['pid']}/task/{engine['pid']}/children").read_text().split()[0])
            variables = dict(one.split("=", 1) for one in Path(f"/proc/{pid}/environ").read_text().split("\0") if one)
        except (OSError, IndexError):
            continue
        if "HIP_VISIBLE_DEVICES" in variables:
            assert variables["CUDA_VISIBLE_DEVICES"] == variables["HIP_VISIBLE_DEVICES"] and "ROCR_VISIBLE_DEVICES" not in variables
            found.append(variables["HIP_VISIBLE_DEVICES"])
    return sorted(found)


def await_servers(cluster, *wanted):
    wait_for(f"servers on {wanted}", lambda: [row["state"] for row in cluster.rows("replica").values()] == ["ready"] * len(wanted)
             and servers(cluster) == list(wanted), timeout=90)


def await_trouble(cluster, text):
    wait_for(f"'{text}' in the status", lambda: text in cluster.rows("node")["n1"]["reason"])
    assert text in cluster.shoal("node ls").stdout and text in cluster.shoal("doctor", check=False).stdout


def run(gpus, *command, **variables):
    return subprocess.run([BIN / command[0], *command[1:]], capture_output=True, text=True, check=False,
                          env={**os.environ, **gpus.environment, **variables})


def test_a_replica_stays_within_one_hive(cluster):
    cluster.shoal("model set", cluster.model_name, "--replicas", 2)
    await_servers(cluster, "0,1", "4,5")
    devices = json.loads(cluster.shoal("node ls", "-o", "json").stdout)[0]["devices"]
    assert [(one["kind"], one["uuid"], one["state"]) for one in devices] == [
        (f"AMD gfx942, hive {int(gpu > 2)}", uuid(gpu), "ok") for gpu in range(8)]
    shown = cluster.shoal("node show", "n1").stdout
    assert "192" in shown and "41" in shown


def test_our_own_engine_is_not_placed_there(cluster):
    added = cluster.shoal("model add", cluster.model, "--name", "own", "--engine", "shoal", "--replicas", 1, "--detach", check=False)
    assert "does not run on AMD's GPUs; use --engine vllm" in " ".join(added.stderr.split())
    cluster.shoal("model remove", "own", "--yes", check=False)


def test_replicas_leave_a_gpu_whose_errors_rise_and_get_numbers_as_they_are_then(cluster, gpus):
    with Traffic(cluster, clients=1, tokens=4):
        gpus.set(4, "ras/umc_err_count", "ue: 3\nce: 9")
        await_servers(cluster, "0,1", "6,7")
        await_trouble(cluster, "GPU 4: unhealthy (uncorrectable ECC errors)")
        gpus.lose(0)
        await_trouble(cluster, "GPU 0: unhealthy (the driver no longer lists it)")
        await_servers(cluster, "2,4", "6,7")  # GPUs 3 and 5 have moved up; the first hive had only one free


@pytest.mark.parametrize(("name", "text", "found"), [
    ("ras/gpu_vram_bad_pages", "0x00000001 : 0x00001000 : R\n0x00000002 : 0x00001000 : P", "GPU 1: a bad memory page awaits a reset"),
    ("ras/gpu_vram_bad_pages", "0x00000002 : 0x00001000 : F", "GPU 1: a bad memory page can't be retired"),
    ("ras/gfx_err_count", "Query currently inaccessible", "GPU 1: does not respond")])
def test_preflight_fails(tmp_path, name, text, found):
    gpus = FakeAmd(tmp_path, [0, 0])
    gpus.set(1, name, text)
    done = run(gpus, "shoal", "preflight", "--state", tmp_path, "-o", "json")
    sound, sick = (row for row in json.loads(done.stdout)["rows"] if row["check"] == "gpu")
    assert sound["found"] == f"AMD gfx942, 192 GiB, 0 GiB in use, {uuid(0)}"
    assert done.returncode == 1 and sick["found"].startswith(found) and "amd-smi" in sick["advice"]


def test_the_list_follows_slurm_and_refuses_partitions(tmp_path):
    def listed(**variables):
        run(gpus, "shoal-engine", "devices", tmp_path / "list", "rocm", **variables)
        answer = json.loads((tmp_path / "list").read_text())
        return answer["error"] or [one["uuid"] for one in answer["devices"]]

    gpus = FakeAmd(tmp_path, [0] * 4)
    assert listed(ROCR_VISIBLE_DEVICES=f"1,{uuid(3)},2", HIP_VISIBLE_DEVICES="2,1") == [uuid(2), uuid(3)]
    assert listed(ROCR_VISIBLE_DEVICES="3,9,1") == [uuid(3)]
    (tmp_path / "dev/kfd").unlink()
    assert "groups render and video" in listed()
    gpus.add(4, 0, identity=3)
    assert "is partitioned" in listed()
