"""What the roles gpu and firewall do on hosts of another kind than the lab's: with GPUs, a fabric, Open MPI."""

import json
import subprocess

import pytest

from tests.fleet.machines import Machines

GROUPS = {"coordinators": ["h2"], "routers": [], "workers": ["h1"]}
SERVICE = "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
STAND_INS = {  # packages, with their files
    "driver": {"lib/systemd/system/nvidia-persistenced.service": SERVICE,
               "usr/local/sbin/modprobe": "#!/bin/sh\nmkdir -p /srv/sys/module/$1 && echo 570.1 >/srv/sys/module/$1/version\n"},
    "manager": {"lib/systemd/system/nvidia-fabricmanager.service": SERVICE},
    "libnvidia-compute": {},
    "toolkit": {},
    "nccl": {},
    "cublas": {}}


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    with Machines.booted(tmp_path_factory.mktemp("fleet"), ["h1", "h2"]) as machines:
        yield machines


def lay(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)


def play_role(machines, role, **more):
    (machines.desk / "role.yml").write_text(json.dumps([{"hosts": "workers", "roles": [f"shoal.fleet.{role}"], **more}]))
    return machines.play("role.yml")


def test_gpus_are_made_ready_once_and_with_what_is_named(machines, tmp_path):
    def play(**settings):
        machines.write_inventory(GROUPS, **settings)
        return play_role(machines, "gpu", gather_facts=False, module_defaults={"shoal.fleet.gpus": {"sysfs": "/srv/sys"}})["h1"]

    (tmp_path / "debs").mkdir()
    for name, files in {**STAND_INS, "nvlsm": {}, "infiniband-diags": {}}.items():
        version = "570.1-1" if "nvidia" in name else "1"
        control = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: nobody\nDescription: a stand-in\n"
        lay(tmp_path / name, {"DEBIAN/control": control, **files})
        subprocess.run(["dpkg-deb", "--build", tmp_path / name, tmp_path / "debs"], check=True, stdout=subprocess.DEVNULL)
    machines.serve_packages("h1", tmp_path / "debs")
    root = machines.file_of("h1", "/")
    for number, kind in enumerate(("0x030200", "0x030200", "0x068000")):  # two GPUs and a switch
        lay(root / f"srv/sys/bus/pci/devices/{number}", {"vendor": "0x10de", "class": kind})
    lay(root, {"usr/local/bin/shoal": '#!/bin/sh\necho "$*" >>/var/lib/shoal/asked\n', "usr/bin/shoal-cuda.so": "", "var/lib/shoal/asked": ""})
    assert play() == 0
    named = {"gpu_driver": "driver", "gpu_fabric_manager": "manager", "gpu_nccl": "nccl", "gpu_cublas": "cublas", "gpu_toolkit": "toolkit",
             "gpu_prerequisites": ["libnvidia-compute"]}
    assert play(**named) > 0
    machines.on("h1", "dpkg-query", "--status", *STAND_INS)
    assert machines.on("h1", "systemctl", "is-active", "nvidia-persistenced", "nvidia-fabricmanager").split() == ["active"] * 2
    assert play(**named) == 0
    assert (root / "var/lib/shoal/asked").read_text() == "preflight --gpus\n"
    assert machines.on("h1", "apt-mark", "showhold").split() == ["libnvidia-compute"]

    lay(root / "srv/sys/bus/pci/devices/2", {"vendor": "0x15b3", "class": "0x020700", "vpd": "SMDL=SW_MNG"})  # an HGX B200
    machines.on("h1", "systemctl", "stop", "nvidia-fabricmanager")
    assert play(**named, gpu_hold=False) > 0
    machines.on("h1", "dpkg-query", "--status", "nvlsm", "infiniband-diags")
    machines.on("h1", "systemctl", "is-active", "nvidia-fabricmanager")
    assert "ib_umad" in (root / "etc/modules-load.d/nvswitch.conf").read_text() and machines.on("h1", "apt-mark", "showhold") == ""


def knock(enter, address, port):
    """Where nothing listens, the kernel refuses what the filter lets through."""
    code = f"import socket; socket.create_connection(('{address}', {port}), timeout=3)"
    said = subprocess.run([*enter, "python3", "-c", code], capture_output=True, text=True, check=False).stderr
    return "refused" if "ConnectionRefusedError" in said else "dropped" if "TimeoutError" in said else said or "open"


@pytest.mark.parametrize(("interface", "members"), [("eth0", "refused"), ("fabric0", "dropped")])
def test_engines_and_mpirun_are_reached_by_members_on_the_fabric_alone(machines, interface, members):
    machines.file_of("h1", "/etc/shoal").mkdir(exist_ok=True)
    machines.write_inventory({**GROUPS, "workers": ["h1", "h2"]}, firewall_interface=interface, worker_options={"mpirun": "/usr/bin/mpirun"},
                             host_watched=False)
    play_role(machines, "firewall", hosts="h1")
    for port in (7500, 45000):
        assert (knock(machines.enter("h2"), machines.hosts["h1"], port), knock([], machines.hosts["h1"], port)) == (members, "dropped")
    assert knock(machines.enter("h1"), machines.hosts["h2"], 9) == "refused"  # answers to its own connections come through


def test_the_servers_ports_are_closed_by_default_and_no_way_in_is(machines):
    lay(machines.file_of("h1", "/"), {"usr/local/bin/vllm": "#!/bin/sh\n", "etc/shoal/.keep": ""})
    machines.on("h1", "systemd-run", "--service-type=notify", "/usr/sbin/sshd", "-D", "-p", "22022", "-o", "PidFile=none")
    machines.write_inventory({**GROUPS, "workers": ["h1"]}, firewall_enabled=False, firewall_interface="", host_watched=False)
    play_role(machines, "firewall")
    expected = {22: "open", 22022: "open", 7401: "refused", 7500: "refused", 8000: "refused", 7600: "dropped", 22023: "dropped", 45000: "dropped"}
    assert {port: knock([], machines.hosts["h1"], port) for port in expected} == expected
