"""The collection's modules for GPU hosts, with stand-ins for NVIDIA's programs, PyTorch, dpkg and shoal."""

import getpass
import importlib.util
import json
import os
import subprocess
import sys
import types

import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.playbooks import Desk

pytestmark = pytest.mark.outside

SMI = 'case $1 in *driver_version) echo {};; *gpu_uuid) echo GPU-b;; *) printf "GPU-a\\nGPU-b\\nGPU-c\\n";; esac'
PYTHON = 'case $2 in *version.cuda*) echo {};; *) {};; esac'


class Ended(Exception):
    pass


class Host:
    """Runs modules in this process, as their AnsibleModule."""

    check_mode = False

    def __init__(self, folder, monkeypatch):
        self.folder, self.warnings, self.params = folder, [], {}
        self.warn = self.warnings.append
        monkeypatch.setenv("PATH", f"{folder}/bin:{os.environ['PATH']}")
        monkeypatch.setitem(sys.modules, "ansible.module_utils.basic", types.SimpleNamespace(AnsibleModule=self.begin))
        utils = types.ModuleType("ansible_collections.shoal.fleet.plugins.module_utils")
        monkeypatch.setitem(sys.modules, utils.__name__, utils)
        for name in ("programs", "servers", "images"):
            setattr(utils, name, load(f"module_utils/{name}"))
            monkeypatch.setitem(sys.modules, f"{utils.__name__}.{name}", getattr(utils, name))

    def begin(self, spec, **_):
        self.params = {name: option.get("default") for name, option in spec.items()} | self.params
        return self

    def exit_json(self, **result):
        raise Ended(result)

    fail_json = exit_json

    def run_command(self, words, data="", **_):
        done = subprocess.run(words, input=data, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, done.stderr

    def run(self, module, **params):
        self.params = params
        with pytest.raises(Ended) as ended:
            load(f"modules/{module}").main()
        return ended.value.args[0]

    def lay(self, name, text=""):
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def program(self, name, text):
        self.lay(name, f"#!/bin/sh\nLOG={self.folder}/log\n{text}\n").chmod(0o755)

    def logged(self):
        lines = (self.folder / "log").read_text().splitlines()
        self.lay("log")
        return lines

    def cluster(self, now, otherwise=""):
        self.program("bin/shoal", f"[ $1 = status ] && exec cat {self.lay('status', json.dumps(now))}\necho $* >>$LOG\n{otherwise}")

    def engine(self, version, **more):
        return self.run("engine", name="vllm", version=version, folder=str(self.folder / "opt"), user=getpass.getuser(),
                        variables={"CUDA_HOME": self.folder / "cuda"}, **more)

    def launched(self):
        return (self.folder / "opt/vllm").read_text().split("/vllm-")[-1].split("/")[0]


def load(name):
    spec = importlib.util.spec_from_file_location(name, ROOT / f"ansible/plugins/{name}.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def row(name, state="ready", **more):
    return {"role": "replica", "name": name, "model": name.split("/")[0], "state": state, "reason": "", "node": "n1", **more}


def fleet(*rows, level=3):
    return {"rows": rows, "settled": False, "format_level": level}


@pytest.fixture
def host(tmp_path, monkeypatch):
    """It has three GPUs, of which the second is busy, and three versions of vLLM."""
    host = Host(tmp_path, monkeypatch)
    host.program("bin/nvidia-smi", SMI.format("580.1"))
    host.program("bin/nvidia-modprobe", "")
    host.program("cuda/bin/nvcc", "echo 'Cuda compilation tools, release 13.0'")
    for version in ("1.0.0", "2.0.0", "3.0.0"):
        host.lay(f"opt/vllm-{version}/shoal-installed")
        host.program(f"opt/vllm-{version}/bin/vllm", "if [ $1 = serve ]; then echo up; read end; else echo $1 >>$LOG; fi")
        host.program(f"opt/vllm-{version}/bin/python", PYTHON.format("13.0", "echo rank $3 on $CUDA_VISIBLE_DEVICES >>$LOG"))
    host.engine("1.0.0")
    return host


@pytest.fixture
def replica(host):
    """m/0 runs the first version."""
    with subprocess.Popen(["sh", "-c", f"{host.folder}/opt/vllm serve; true", "shoal-engine", "--replica", "m/0"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as engine:
        engine.stdout.readline()
        yield


def test_a_version_is_checked_on_the_idle_gpus_once_for_each_driver(host):
    host.lay("opt/vllm-2.0.0/lib/python3/site-packages/vllm/entrypoints/cli/download_kernels.py")
    checks = ["--version", "rank 0 on GPU-a,GPU-c", "rank 1 on GPU-a,GPU-c"]
    for driver, wanted in (("580.1", [*checks, "download-kernels"]), ("580.1", []), ("590.2", checks)):
        host.program("bin/nvidia-smi", SMI.format(driver))
        host.engine("2.0.0", state="installed", check=True, gpus=True)
        assert sorted(host.logged()) == sorted(wanted) and host.launched() == "1.0.0"


@pytest.mark.parametrize(("program", "text", "said"), [
    ("bin/nvidia-smi", SMI.format("570.1"), "needs driver 580"),
    ("bin/nvidia-smi", "echo version mismatch; exit 18", "version mismatch"),
    ("cuda/bin/nvcc", None, "set gpu_toolkit to cuda-toolkit-13-0"),
    ("cuda/bin/nvcc", "echo release 12.8", "not the compiler of CUDA 13"),
    ("opt/vllm-2.0.0/bin/python", PYTHON.format("None", "true"), "built without CUDA"),
    ("opt/vllm-2.0.0/bin/python", PYTHON.format("13.0", "echo error 802; exit $3"), "on GPU-c failed: error 802"),
    ("opt/vllm-2.0.0/bin/vllm", "echo ImportError; exit 1", "ImportError")])
def test_an_unfit_version_is_refused_unless_it_runs_already(host, program, text, said):
    host.program(program, text)
    if text is None:
        (host.folder / program).unlink()
    assert said in host.engine("2.0.0", check=True, gpus=True)["msg"] and host.launched() == "1.0.0"
    host.engine("2.0.0")
    assert not host.engine("2.0.0", check=True, gpus=True)["changed"] and said in host.warnings[0]


def test_an_interrupted_trial_still_knows_the_way_back(host, replica):
    for version in ("2.0.0", "2.0.0", "3.0.0"):
        result = host.engine(version, state="trial")
        assert result["on_trial"] and result["replicas"] == ["m/0"] and host.launched() == version
    assert host.engine("3.0.0", state="reverted")["replicas"] == [] and host.launched() == "1.0.0"
    assert not host.engine("1.0.0", state="trial")["on_trial"]
    host.engine("3.0.0", state="trial")
    host.engine("3.0.0")
    assert sorted(os.listdir(host.folder / "opt")) == ["vllm", "vllm-1.0.0", "vllm-3.0.0"]


def test_restarts_take_only_what_is_outdated_and_stop_at_a_failure(host):
    host.cluster(fleet(*map(row, ("a/0", "a/1", "b/0", "b/1", "c/0", "d/0"))), '[ $3 != c ] || { echo "no kernel" >&2; exit 1; }')
    assert host.run("restart", replicas=["a/0", "a/1", "b/1", "c/0", "d/0", "gone/0"])["error"] == "c: no kernel"
    assert host.logged() == [f"model restart {name}" for name in ("a", "b/1", "c")]


@pytest.mark.long
def test_the_role_goes_back_when_the_trial_fails(host, replica):
    def site(**more):
        return desk.play({"include_role": {"name": "shoal.fleet.engine"}}, engine_versions={"vllm": "2.0.0"}, engine_packages=[], **more)

    desk = Desk(host.folder)
    desk.defaults = {"shoal.fleet.engine": {"folder": str(host.folder / "opt"), "user": getpass.getuser()}}
    host.cluster(fleet(row("m/0")), 'echo "no kernel" >&2; exit 1')
    assert "because of m: no kernel" in site(fails=True)
    assert host.launched() == "1.0.0" and host.logged() == ["--version", "model restart m"]
    host.cluster(fleet(row("m/0")))
    site(engine_restart="always")
    assert host.launched() == "2.0.0" and host.logged() == ["model restart m --yes"]
    assert "changed=0" in site()
    assert "changed=0" in desk.play({"include_role": {"name": "shoal.fleet.engine"}})


def test_a_program_that_ends_at_every_start_fails_the_play_with_its_log(host):
    host.program("bin/journalctl", "echo Permission denied")
    host.program("bin/systemctl", "echo >>$LOG; printf '%s\\n' LoadState=loaded ActiveState=activating InvocationID= StatusText= "
                                  "ExecMainStatus=1 ExecMainCode=1 NRestarts=$(wc -l <$LOG)")
    assert "ends at every start; its log says why\nPermission denied" in host.run("program", name="router", timeout=60)["msg"]


def test_the_bridges_of_a_b200_are_told_from_network_cards(host):
    for number, (vendor, kind, data) in enumerate((("0x10de", "0x030200", b""), ("0x15b3", "0x020700", b"\x82\xffSMDL=SW_MNG"),
                                                   ("0x15b3", "0x020700", b"\x82ConnectX-7"))):
        host.lay(f"bus/pci/devices/{number}/vendor", vendor)
        host.lay(f"bus/pci/devices/{number}/class", kind).with_name("vpd").write_bytes(data)
    assert host.run("gpus", sysfs=str(host.folder)) == {"changed": False, "count": 1, "switches": 0, "bridges": 1, "driver": ""}


def test_the_driver_is_held_and_only_our_holds_are_released(host):
    def driver(wish, packages, version=""):
        rows = [f"libnvidia-compute 580.1-1 {wish}", "nvidia-open 580.1-1 hold", "nvidia-fabricmanager 580.10-1 install"]
        host.program("bin/dpkg-query", "\n".join(f"echo {one} ok installed" for one in rows))
        return host.run("driver", packages=packages, version=version, record=str(host.folder / "holds"))

    host.program("bin/apt-mark", "echo $* >>$LOG")
    assert driver("install", ["nvidia-open"], "580.1") == {"changed": True, "mismatched": ["nvidia-fabricmanager 580.10"]}
    assert not driver("hold", ["nvidia-open"])["changed"] and not driver("hold", ["nvidia-open"], "580.1")["changed"]
    assert driver("hold", ["another"])["changed"] and not driver("install", [], "580.1")["changed"]
    assert host.logged() == ["hold libnvidia-compute", "unhold libnvidia-compute"]


@pytest.mark.parametrize("deadline", ["", "30m"])
def test_a_drain_has_only_the_operators_deadline(host, deadline):
    host.cluster(fleet({"role": "node", "name": "n1", "state": "up"}))
    host.run("drain", nodes=["n1"], **{"deadline": deadline} if deadline else {})
    assert {"--deadline" in line for line in host.logged()} == {bool(deadline)}


@pytest.mark.parametrize(("at", "settles"), [
    (lambda minute: fleet(row("m/0", "fetching 1 %", files_done=minute)), True),
    (lambda minute: fleet(row("m/0", "starting")), True),
    (lambda minute: fleet(row("m/0", "fetching 1 %", files_done=minute % 3)), False),
    (lambda minute: fleet(row("m/0", "starting" if minute % 5 else "failed"), row("m/1", node="n2")), False),
    (lambda minute: fleet(row("m/0", "starting"), level=2), False)],
    ids=["copy", "load", "copy that starts over", "crash loop", "load without a limit"])
def test_an_undrain_waits_an_hour_only_for_what_advances(host, at, settles):
    drain, minutes = load("modules/drain"), []
    drain.time = types.SimpleNamespace(monotonic=lambda: 60 * len(minutes), sleep=minutes.append)
    drain.status = lambda _: at(len(minutes)) if len(minutes) < 60 else fleet(row("m/0"))
    if settles:
        drain.wait_until_serving(host, {"n1"}, 600)
        assert len(minutes) == 60
    else:
        pytest.raises(Ended, drain.wait_until_serving, host, {"n1"}, 600).match("without progress, m/0 is")


def test_an_undrain_does_not_wait_for_other_models_troubles(host):
    host.cluster({**fleet({"role": "node", "name": "n1", "state": "drained"}, row("m/0"), row("huge/0", "pending", node=""),
                          row("far/0", "starting", node="n2"), row("broken/0", "failed", reason="no kernel")), "settled": True})
    assert host.run("drain", nodes=["n1"], state="open", wait=0)["nodes"] == ["n1"]
    assert host.warnings == ["broken/0 is failed: no kernel"]


@pytest.mark.parametrize(("state", "applies"), [("starting", 2), ("pending", 1)])
def test_a_load_may_take_longer_than_the_wait(host, state, applies):
    host.cluster({**fleet(row("m/0", state)), "settled": True},
                 """case $* in plan*) echo '{"changes": [], "index": 7}';; *--timeout*) echo late >&2; exit 6;; esac""")
    assert host.run("manifest", content="{}", wait=600).get("msg") == (None if applies == 2 else "late")
    assert sum(line.startswith("apply") for line in host.logged()) == applies


@pytest.mark.parametrize("confirmed", [False, True])
def test_a_risky_change_needs_confirmation(host, confirmed):
    host.cluster(fleet(), """case $* in plan*) echo '{"changes": [{"kind": "tenant", "name": "shop", "action": "change", "fields": {}}],
                 "risks": "Tenant shop will lose stored responses.", "index": 7}';; esac""")
    said = host.run("manifest", content="{}", confirmed=confirmed).get("msg", "")
    assert ("lose stored responses" in said, any("--yes" in line for line in host.logged())) == (not confirmed, confirmed)


@pytest.mark.parametrize(("name", "build", "said"), [
    ("vllm@new", {"image": "registry.example.com/vllm:latest"}, "named by its digest"),
    ("vllm@New", {"version": "1.0.0"}, "lowercase"),
    ("vllm", {"version": "1.0.0"}, "as in vllm@nightly"),
    ("llama.cpp@new", {"version": "1.0.0"}, "pip can bring vllm, sglang"),
    ("vllm@new", {"wheels": "wheels/new"}, "wheels/new next to the inventory has no wheels")])
def test_a_build_that_is_not_exactly_named_is_refused(host, name, build, said):
    assert said in host.run("engine", name=name, build=build, folder=str(host.folder / "opt"))["msg"]


def test_an_images_script_passes_the_driver_and_the_jobs_variables(host):
    images = load("module_utils/images")
    images.ADD_DRIVER = images.ADD_DRIVER.replace("/sbin/ldconfig", "ldconfig")
    host.program("bin/ldconfig", "printf '\\t%s (libc6%s) => /lib/%s\\n' libcuda.so.1 ,x86-64 libcuda.so.1 libcuda.so.1 '' 32/libcuda.so.1 "
                                 "libcudart.so.13 ,x86-64 libcudart.so.13")
    host.program("bin/bwrap", 'printf "%s|" "$@"')
    host.lay("image/root/usr/bin/vllm")
    host.lay("image/config.json", json.dumps({"config": {"Env": ["MINE=the image's", "BOTH=image", "LD_LIBRARY_PATH=/cuda"]}}))
    said = subprocess.run(["sh", "-c", images.script(host.folder / "image", "vllm", ["/opt/models"], {}), "vllm", "serve", "a b"],
                          env={**os.environ, "BOTH": "job"}, capture_output=True, text=True, check=True).stdout
    assert said.count("libcuda") == 2 and "|--ro-bind|/lib/libcuda.so.1|/.driver/libcuda.so.1|" in said
    assert "|LD_LIBRARY_PATH|/.driver:/cuda|" in said and "|MINE|the image's|" in said and "BOTH" not in said
    assert "|--bind-try|/opt/models|/opt/models|" in said and said.endswith("|--|vllm|serve|a b|")


@pytest.mark.parametrize("driver", ["570.1", "580.1"])
def test_an_image_of_nvidias_gets_its_search_paths(host, driver):
    images = load("module_utils/images")
    images.ADD_DRIVER = images.ADD_DRIVER.replace("/sbin/ldconfig", "ldconfig")
    (host.folder / "libcuda.so.1").symlink_to(host.lay(f"libcuda.so.{driver}"))
    host.program("bin/ldconfig", f'for name in libcuda.so.1 libnvidia-nvvm70.so.4; do echo " $name (x86-64) => {host.folder}/$name"; done')
    host.program("bin/bwrap", 'printf "%s|" "$@"')
    host.lay("image/root/etc/shinit_v2")
    host.lay("image/root/usr/local/cuda-13.2/compat/libcuda.so.595.1")
    host.lay("image/config.json", json.dumps({"config": {"Env": ["CUDA_VERSION=13.2.0"]}}))
    said = subprocess.run(["sh", "-c", images.script(host.folder / "image", "serve", [], {"LD_LIBRARY_PATH": "/mine"})],
                          capture_output=True, text=True, check=True).stdout
    assert said.split("|LD_LIBRARY_PATH|")[-1].startswith("/usr/local/cuda-13.2/compat:" * (driver == "570.1") + "/mine:/.driver|")
    assert "|/.driver/libnvidia-nvvm70.so.4|" in said and "|LIBRARY_PATH|/.driver|" in said
    assert said.endswith('|--|bash|-c|. /etc/shinit_v2 >&2; exec "$@"|bash|serve|')


def test_an_image_that_needs_a_newer_driver_fails_its_check(host):
    host.program("bin/nvidia-smi", SMI.format("570.1"))
    for name in ("shoal-installed", "bin/vllm", "root/usr/bin/vllm", "config.json"):
        host.lay(f"opt/vllm@new@{'a' * 12}/{name}", json.dumps({"config": {"Env": ["CUDA_VERSION=13.2.0"]}}))
    build = {"image": f"vllm@sha256:{'a' * 64}", "program": None, "paths": [], "environment": {}}
    assert "needs driver 580" in host.run("engine", name="vllm@new", build=build, folder=str(host.folder / "opt"), check=True, gpus=True)["msg"]


def test_a_python_that_is_too_old_is_named(host):
    host.get_bin_path = lambda name, **_: name
    host.program("bin/old", 'case $2 in venv) cp $0 $3/bin/python;; "") echo Python 3.10.1;; '
                            '*) echo "4.0.0 Requires-Python >=3.11; No matching distribution"; exit 1;; esac')
    assert "needs Python >=3.11, not Python 3.10.1: set engine_python" in host.engine("4.0.0", python="old")["msg"]


def test_each_host_gets_the_packages_of_its_architecture(tmp_path):
    desk = Desk(tmp_path, "[workers]\nx86_64\naarch64\n")
    for name in ("shoal_1_amd64.deb", "shoal_1_arm64.deb", "shoal-cuda_1_amd64.deb"):
        (tmp_path / name).touch()
    said = desk.play({"block": [
        {"set_fact": {"architecture": "{{ inventory_hostname }}", "cacheable": True}},
        *({"include_vars": str(ROOT / f"ansible/roles/host/{kind}/main.yml")} for kind in ("defaults", "vars")),
        {"debug": {"msg": "{{ inventory_hostname }}:{{ host_package | basename }}:{{ host_module | basename }}:"}}]})
    assert "x86_64:shoal_1_amd64.deb:shoal-cuda_1_amd64.deb:" in said and "aarch64:shoal_1_arm64.deb::" in said


def test_a_host_with_dnf_gets_the_rpms(tmp_path):
    desk = Desk(tmp_path, "[workers]\napt\ndnf\n")
    for name in ("shoal_1_amd64.deb", "shoal-1-1.x86_64.rpm", "shoal-1-1.aarch64.rpm", "shoal-cuda-1-1.x86_64.rpm"):
        (tmp_path / name).touch()
    said = desk.play({"block": [
        {"set_fact": {"pkg_mgr": "{{ inventory_hostname }}", "host_gpus": {"count": 1}, "cacheable": True}},
        *({"include_vars": str(ROOT / f"ansible/roles/host/{kind}/main.yml")} for kind in ("defaults", "vars")),
        {"debug": {"msg": "{{ inventory_hostname }}:{{ (host_packages + host_install_words) | map('basename') | join(':') }}."}}]})
    assert "apt:shoal_1_amd64.deb:shoal.deb." in said and "dnf:shoal-1-1.x86_64.rpm:shoal.rpm:shoal-cuda.rpm." in said
