"""packaging/slurm under Debian's Slurm and Open MPI, on two machines that are network namespaces."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.e2e.services import Host
from tests.fleet.sandboxed import ADDRESS, complete, no_request_fails, ran_in_sandbox, sh, start
from tests.support.examples import examples

SLURM = f"""ClusterName=test
SlurmctldHost=sandbox({ADDRESS})
SlurmUser=root
StateSaveLocation=/var/lib/slurm
SlurmdSpoolDir=/var/lib/slurm-%n
SlurmdPidFile=/run/slurmd-%n.pid
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SlurmdParameters=config_overrides
SchedulerParameters=sched_interval=1,batch_sched_delay=0
MailProg=/bin/true
NodeName=gpu[1-2] NodeAddr=10.77.0.[11-12] CPUs=2 RealMemory=4000
"""


def start_slurm():
    [settings] = [one.text for one in examples(ROOT / "docs/guides/install/slurm.md") if one.first == "# slurm.conf"]
    sh("""mkdir -p /etc/slurm /etc/munge /run/munge /var/lib/munge /var/log/munge; cat >/etc/slurm/slurm.conf
          for name in slurmctld slurmd slurmstepd; do [ -e /usr/sbin/$name ] || ln -s $name-wlm /usr/sbin/$name; done
          mungekey --force; munged --force""", f"{SLURM}{settings}\n")
    start("slurmctld", "slurmctld -D")
    for name, address in (("gpu1", "10.77.0.11"), ("gpu2", "10.77.0.12")):
        sh(f"""ip netns add {name}; ip link add {name} master bridge0 up type veth peer name eth0 netns {name}
               ip -n {name} address add {address}/24 dev eth0; ip -n {name} link set eth0 up; ip -n {name} link set lo up
               echo {address} {name} >>/etc/hosts""")
        start(name, f"nsenter --net=/run/netns/{name} unshare --uts sh -c 'hostname {name}; slurmd -D -N {name}'")
    wait_for("idle machines", lambda: sh("sinfo -h -p serve -o '%D %t' || true") == "2 idle\n", every=1)


def start_shoal(folder, shared):
    """A coordinator, a router and the node n1, which are always on."""
    host = Host(folder)
    host._add("operators", "operator")
    (folder / "members.json").write_text(json.dumps(host.members).replace("127.0.0.1", ADDRESS))
    sh("mkdir -p operator/keys; cp -p members.json operator.key operator/keys", cwd=folder)
    host.coordinators[0].start("--power-program", shared / "power", "--power-idle-s", 5)
    host.router.start()
    host.worker.start("--cores", 2)
    return Cluster(folder / "operator", ""), f"http://{host.router.options['listen']}"


@pytest.mark.timeout(900)
def test_a_model_borrows_a_node_gives_it_back_and_gets_it_again(request, tmp_path, tiny_model):  # noqa: F811
    if ran_in_sandbox(request, tmp_path, "slurm"):
        return
    os.environ["PATH"] = f"{BIN}:{os.environ['PATH']}"
    shared, folder = Path("/var/log/shared"), Path("/var/log/shoal")
    shutil.copytree(ROOT / "packaging/slurm", shared)
    # In a job of two machines, Open MPI would start ranks on the other one.
    (shared / "job").write_text(re.sub(r"--nodes=1 .*", "--nodes=2 --cpus-per-task=2 --mem=2G", (shared / "job").read_text()))
    (shared / "worker.conf").write_text("no-preflight = true\nmpirun = /usr/bin/mpirun\n")
    folder.mkdir()
    start_slurm()
    cluster, url = start_shoal(folder, shared)

    def shoal(command, *words):
        return cluster.shoal(command, *words, "--timeout", 100).stdout.strip()

    def await_node(state):
        wait_for(f"s1 to be {state}", lambda: cluster.rows("node").get("s1", {}).get("state") == state, every=0.5)

    def await_return():
        await_node("asleep")
        wait_for("an empty queue", lambda: not sh("squeue -h"), every=0.5)

    (shared / "token").write_text(shoal("token create", "--role", "node", "--uses", "unlimited"))
    sh(f"{shared}/power on s1; {shared}/power on s1")
    assert sh("squeue -h -o %j") == "s1\n"
    await_node("up")
    shoal("node set", "s1", "--power", "auto")
    await_return()

    shoal("tenant add", "team")
    shoal("model add", tiny_model, "--layout", "tp=2")
    where = (url, shoal("key create", "--tenant", "team"), "tiny")
    with no_request_fails(*where):
        shoal("model set", "tiny", "--replicas", 2)
        cluster.ready(2)
        assert cluster.rows("node")["s1"]["address"] == "10.77.0.11"

        sh("sbatch -p train -J training -N 2 --exclusive -o /dev/null --wrap 'sleep infinity'")
        wait_for("training to begin", lambda: sh("squeue -h -n training -o %T") == "RUNNING\n", every=0.5)
        assert "event=drain_over why=drained" in (shared / "nodes/s1/job.log").read_text()
        await_node("queued")
        assert not cluster.rows("node")["s1"]["reason"] and "Node s1" not in shoal("status")
        shoal("doctor")

        sh("scancel -n training")
        cluster.ready(2)
        shoal("model set", "tiny", "--replicas", 1)
        await_return()

    shoal("node drain", "n1")  # the only replica moves to a node from the queue
    assert [row["node"] for row in cluster.ready(1)] == ["s1"] and complete(*where)
