"""vLLM as `site` installs it and as the worker's unit runs it, on one booted host. The package is a stand-in: the scripted server
in a wheel, which first does what the real one needs of its sandbox."""

import json
import urllib.error
import urllib.request
import zipfile

import pytest

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.fleet.installed import make_package
from tests.fleet.machines import PAGER_KEY, Machines
from tests.support.scripted_server import TEXT

GROUPS = {"coordinators": ["h1"], "routers": ["h1"], "workers": ["h1"]}
MODULES = ("scripted_server.py", "scripted_agent.py", "scripted_rank.py", "scripted_passing.py", "frames.py", "gbnf.py")
PROGRAM = """
import multiprocessing, os, pathlib, shutil, subprocess, sys, tempfile
from vllm import scripted_server

def main():
    scripted_server.Vllm.version = scripted_server.Vllm.version_line = "{version}"
    assert os.environ["GREETING"] == "it's here" and shutil.which("vllm") == sys.argv[0]
    pathlib.Path.home().joinpath(".triton").mkdir(exist_ok=True)
    tempfile.TemporaryFile(dir="/tmp").close()
    multiprocessing.Lock()  # in /dev/shm
    if "--version" not in sys.argv:
        assert "{version}" != "0.35.2", "this version can't load the model"
        subprocess.Popen(["sleep", "100000"], start_new_session=True)  # only a cgroup finds this one
    scripted_server.main("vllm", "/srv/wheels", *sys.argv[1:])
"""


def make_wheel(folder, version, package="vllm"):
    """Any other package is empty."""
    info = f"{package}-{version}.dist-info"
    files = {"vllm/__init__.py": PROGRAM.format(version=version),
             **{f"vllm/{name}": (ROOT / "tests/support" / name).read_text() for name in MODULES},
             f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {package}\nVersion: {version}\n",
             f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
             f"{info}/entry_points.txt": "[console_scripts]\nvllm = vllm:main\n", f"{info}/RECORD": ""}
    with zipfile.ZipFile(folder / f"{package}-{version}-py3-none-any.whl", "w") as wheel:
        for name, text in files.items():
            if package == "vllm" or name.endswith(("METADATA", "WHEEL", "RECORD")):
                wheel.writestr(name, text)


class Host(Machines):
    def describe(self, version, **more):
        self.write_inventory(GROUPS, engine_versions={"vllm": version}, engine_packages=["python3-venv"], engine_nixl="1.5.1",
                             engine_pip_arguments=["--no-index", "--find-links=/srv/wheels"],
                             engine_environment={"GREETING": "it's here"}, worker_engine_allow=["vllm=--trust-remote-code"],
                             worker_engine_dial=["h1:9000"], worker_engine_keys={"h1:9000": PAGER_KEY},  # which no play may show
                             worker_options={"cores": 1, "engine-allow": "vllm=--seed"}, **more)

    def play_roles(self, hosts, *roles):
        (self.desk / "roles.yml").write_text(json.dumps([{"hosts": hosts, "roles": [f"shoal.fleet.{role}" for role in roles],
                                                          "gather_subset": ["!all", "network", "virtual"]}]))
        return self.try_play("roles.yml")

    def install_version(self, version, **more):
        """(Exit status, what it said.)"""
        self.describe(version, **more)
        return self.play_roles("workers", "engine")

    def pids(self, pattern):
        return self.on("h1", "sh", "-c", f"pgrep --full '{pattern}' || true").split()

    def job(self, version):
        """The server, its worker, and its child in another session."""
        return self.pids(f"^/opt/shoal/vllm.{version}/bin/python.* serve ") + self.pids("^sleep 100000")

    def stream(self, after_first=lambda: None):
        request = urllib.request.Request(f"http://{self.hosts['h1']}:8000/v1/chat/completions", headers={
            "Authorization": f"Bearer {self.api_key}", "Content-Type": "application/json"},
            data=json.dumps({"model": "tiny", "messages": [{"role": "user", "content": "Count."}], "stream": True}).encode())
        text = ""
        with urllib.request.urlopen(request, timeout=120) as answer:
            for line in answer:
                piece = json.loads(line[6:])["choices"][0]["delta"].get("content") or "" if line.startswith(b"data: {") else ""
                if piece and not text:
                    after_first()
                text += piece
        return text

    def metrics_status(self):
        try:
            return urllib.request.urlopen(f"http://{self.hosts['h1']}:8000/metrics", timeout=30).status
        except urllib.error.HTTPError as refusal:
            return refusal.code


@pytest.fixture(scope="module")
def host(tmp_path_factory, tiny_model):  # noqa: F811
    folder = tmp_path_factory.mktemp("fleet")
    with Host.booted(folder, ["h1"]) as host:
        host.offer("h1", "python3-venv")
        host.take_package(make_package(folder))
        (host.desk / "tiny.gguf").write_bytes(tiny_model.read_bytes())
        wheels = host.file_of("h1", "/srv/wheels")
        wheels.mkdir()
        (wheels / "script.json").write_text('{"step_s": 0.05}')
        for version in ("0.35.0", "0.35.1", "0.35.2", "0.35.3"):
            make_wheel(wheels, version)
        make_wheel(wheels, "1.5.1", "nixl")
        modprobe = host.file_of("h1", "/usr/local/bin/nvidia-modprobe")
        modprobe.write_text('#!/bin/sh\necho "$(id -un) $*" >/srv/modprobe\n')
        modprobe.chmod(0o755)
        host.describe("0.35.0", model_settings={"engine": "vllm"})
        host.play("site")
        host.shoal("tenant", "add", "team")
        host.make_key()
        yield host


def test_the_agent_is_told_what_the_inventory_says(host):
    lines = host.file_of("h1", "/etc/shoal/worker.conf").read_text().splitlines()
    assert {"engine-path = vllm=/opt/shoal/vllm", "engine-allow = vllm=--trust-remote-code", "engine-allow = vllm=--seed",
            "engine-dial = h1:9000"} <= set(lines)
    key, = (line.removeprefix("engine-key-file = h1:9000=") for line in lines if line.startswith("engine-key-file"))
    assert host.on("h1", "stat", "--format=%U %a", key) == "shoal 600\n" and host.file_of("h1", key).read_text() == PAGER_KEY
    rules = host.on("h1", "nft", "list", "table", "inet", "shoal").splitlines()
    assert any("7600-7799, 22000-29999, 32768-60999" in rule and rule.endswith(" drop") for rule in rules), rules
    assert list(host.file_of("h1", "/opt/shoal").glob("vllm-0.35.0/lib/*/site-packages/nixl-1.5.1.dist-info"))


def test_a_job_runs_under_the_unit_and_ends_by_its_cgroup(host):
    assert host.file_of("h1", "/srv/modprobe").read_text() == "root -c 0 -u\n"
    first = host.job("0.35.0")
    assert len(first) == 3
    for pid in first:
        assert "/shoal-worker.service/shoal-job-" in host.on("h1", "cat", f"/proc/{pid}/cgroup")
    host.on("h1", "systemctl", "restart", "shoal-worker")  # the next agent takes the job over
    assert host.job("0.35.0") == first
    assert host.stream(lambda: host.on("h1", "kill", "-KILL", first[0])) == TEXT
    assert not set(first) & set(host.job("0.35.0"))


def test_another_version_waits_for_the_servers_restart(host):
    running = host.job("0.35.0")
    status, said = host.install_version("0.35.0")
    assert status == 0 and "changed=0" in said, said
    status, said = host.install_version("0.36.0")
    assert status != 0 and "could not install vllm 0.36.0 on h1" in said and "No matching distribution" in said, said
    status, said = host.install_version("0.35.1", engine_restart="never")
    assert status == 0 and "h1 still runs vllm-0.35.0" in said, said
    assert host.on("h1", "ls", "/opt/shoal").split() == ["vllm", "vllm-0.35.0", "vllm-0.35.1"]
    assert host.job("0.35.0") == running and host.stream() == TEXT
    wait_for("the agent to see it", lambda: "0.35.1" in host.shoal("node", "ls"))
    assert host.stream(lambda: host.on("h1", "kill", "-KILL", running[0])) == TEXT
    assert len(host.job("0.35.1")) == 3


def test_a_version_that_fails_its_trial_goes_back_and_a_good_one_rolls(host):
    status, said = host.install_version("0.35.2", engine_restart="always")
    assert status != 0 and "start the previous version" in said and "can't load the model" in said, said
    assert "/vllm-0.35.1/" in host.file_of("h1", "/opt/shoal/vllm").read_text() and host.stream() == TEXT
    status, said = host.install_version("0.35.3", engine_restart="always")
    assert status == 0 and host.pids("^/opt/shoal/vllm-0.35.3/") and host.stream() == TEXT, said
    wait_for("the old server's end", lambda: not host.pids("^/opt/shoal/vllm-0.35.1/"))


def test_a_model_moves_to_a_named_build_and_the_default_stays(host):
    wheels = host.desk / "wheels"
    wheels.mkdir()
    make_wheel(wheels, "1.5.1", "nixl")
    builds = {"vllm@ours": {"wheels": "wheels"}, "vllm@older": {"version": "0.35.0"}}
    for version in ("0.36.1", "0.36.2"):
        for former in wheels.glob("vllm-*"):
            former.unlink()
        make_wheel(wheels, version)
        host.describe("0.35.3", engine_builds=builds, engine_restart="always", model_settings={"engine": "vllm@ours"})
        host.play("site")
        wait_for("one server", lambda: len({line.split()[1] for line in host.on("h1", "pgrep", "-af", " serve ").splitlines()}) == 1)
        assert host.pids("^/opt/shoal/vllm@ours@") and host.stream() == TEXT
        wait_for("the agent to see it", lambda version=version: all(one in host.shoal("node", "ls") for one in (version, "0.35.0", "0.35.3")))
    assert not any(host.play("site").values())


def test_metrics_are_private_in_a_new_fleet_and_in_an_old_one(host):
    assert host.metrics_status() == 404
    host.on("h1", "sed", "-i", "/^metrics/d", "/etc/shoal/router.conf")  # as 0.2.0 wrote it
    status, said = host.play_roles("routers", "host", "router")
    assert status == 0, said
    assert host.metrics_status() == 404
    host.on("h1", "python3", "-c", "import urllib.request; urllib.request.urlopen('http://127.0.0.1:7492/metrics')")


def test_stopping_the_engines_leaves_no_process_and_no_cgroup(host):
    host.on("h1", "systemctl", "stop", "shoal-engines")
    assert host.job("[^/]*") == []
    assert host.on("h1", "find", "/sys/fs/cgroup", "-name", "shoal-job-*") == ""
