"""A company's site: three systems in one cluster with a package built on the oldest, logins without root, a model in a private S3
store, a data disk, port 443, and the real llama-server in an image from a private registry. The tests follow each other."""

import contextlib
import hashlib
import io
import json
import re
import shutil
import ssl
import subprocess
import tarfile
import types
import urllib.request

import pytest

from tests.e2e.bucket import KEYS, start_server, start_store
from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import demo_model  # noqa: F401
from tests.e2e.fleet import free_port
from tests.e2e.model_changes import Traffic
from tests.e2e.tools import fetched_tool
from tests.engines.servers import fetched
from tests.fleet.machines import Machines

SYSTEMS = {"h1": "ubuntu22.04", "h2": "debian13", "h3": "ubuntu26.04"}
GROUPS = {"coordinators": list(SYSTEMS), "routers": list(SYSTEMS), "workers": list(SYSTEMS)}
BUILD, SECRET = "llama.cpp@image", KEYS["AWS_SECRET_ACCESS_KEY"]

pytestmark = pytest.mark.timeout(1800)


def push_image(registry, authority, server):
    """An image of only the server and its libraries. Returns its name with its digest."""
    def send(method, url, data=b"", kind="application/octet-stream"):
        request = urllib.request.Request(url, data, {"Content-Type": kind}, method=method)
        with urllib.request.urlopen(request, timeout=120, context=ssl.create_default_context(cafile=authority)) as answer:
            return answer.headers

    def push(data, kind):
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        send("PUT", send("POST", f"{base}/blobs/uploads/")["Location"] + f"&digest={digest}", data)
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest, "size": len(data)}

    base, layer = f"https://{registry}/v2/servers/llama", io.BytesIO()
    libraries = re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", server], check=True, capture_output=True, text=True).stdout)
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as files:
        files.add(server, "app/llama-server")
        for path in libraries:
            files.add(path, path if "/ld-linux" in path else f"usr/lib/image/{path.rpartition('/')[2]}")
    blob = push(layer.getvalue(), "layer.v1.tar")
    config = {"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": [blob["digest"]]},
              "config": {"Entrypoint": ["/app/llama-server"], "Env": ["LD_LIBRARY_PATH=/usr/lib/image", "FROM_IMAGE=it's here"]}}
    manifest = {"schemaVersion": 2, "config": push(json.dumps(config).encode(), "config.v1+json"), "layers": [blob]}
    said = send("PUT", f"{base}/manifests/b9222", json.dumps(manifest).encode(), "application/vnd.oci.image.manifest.v1+json")
    return f"{registry}/servers/llama:b9222@{said['Docker-Content-Digest']}"


class Site(Machines):
    def furnish_site(self, folder):
        """What the company has before shoal comes."""
        for host in self.hosts:
            self.on(host, "useradd", "--create-home", "--home-dir=/srv/ada", "--password=*", "ada")
            self.on(host, "sh", "-c", "mv ~/.ssh /srv/ada && chown -R ada /srv/ada/.ssh")
            self.file_of(host, "/etc/sudoers.d/ada").write_text("ada ALL=(ALL) NOPASSWD: ALL\n")
            self.on(host, "sh", "-c", "mkdir /data && mount -t tmpfs -o size=2g,mode=755 nvme /data")
            for name in ("ca.pem", "key.pem"):
                shutil.copy(folder / name, self.file_of(host, "/srv"))

    def describe(self, **more):
        self.settings.update(more)
        self.write_inventory(GROUPS, **self.settings)

    def shoal(self, *words):
        return self.on("h1", "runuser", "--user=ada", "--", "env", "--chdir=/srv/ada", "HOME=/srv/ada", "shoal", *words)

    def replicas(self):
        return [row for row in self.status()["rows"] if row["role"] == "replica"]

    def servers(self, host):
        return self.on(host, "sh", "-c", "pgrep --exact llama-server || true").split()

    def traffic(self, router):
        return Traffic(types.SimpleNamespace(url=f"https://{self.hosts[router]}:443/v1", api_key=self.api_key, model_name="tuned"),
                       clients=1, tokens=16)


@pytest.fixture(scope="module")
def site(tmp_path_factory, demo_model):  # noqa: F811
    weed, registry, server = fetched_tool("seaweedfs"), fetched_tool("docker-registry"), fetched("fetch-engine", "llama.cpp")
    built = subprocess.run([ROOT / "tests/debian", "22.04", "--build"], capture_output=True, text=True, check=False)
    if built.returncode == 77:
        pytest.skip(built.stdout.strip())
    assert built.returncode == 0, built.stdout + built.stderr
    folder = tmp_path_factory.mktemp("site")
    with Site.booted(folder, list(SYSTEMS), SYSTEMS) as site, contextlib.ExitStack() as stack:
        here = f"10.{site.subnet}.255.254"
        store, filer = start_store(stack, weed, folder, here, *site.hosts.values())
        subprocess.run(["curl", "-fsS", "-F", f"file=@{demo_model};filename=tuned.gguf",  # a new store fails on several chunks at once
                        f"http://{here}:{filer}/buckets/models/?maxMB=128"], check=True)
        port = free_port()
        (folder / "registry.yml").write_text(json.dumps({
            "version": "0.1", "storage": {"filesystem": {"rootdirectory": "images"}},
            "http": {"addr": f"{here}:{port}", "tls": {"certificate": "ca.pem", "key": "key.pem"}}}))
        start_server(stack, folder / "registry.out", [registry, "serve", "registry.yml"], port, here)
        site.image = push_image(f"{here}:{port}", folder / "ca.pem", server)
        site.furnish_site(folder)
        site.take_package(next((ROOT / "build/ubuntu22.04").glob("shoal_*.deb")))
        site.settings = {
            "ansible_user": "ada", "shoal_model": "s3://models/tuned.gguf", "model_replicas": 2, "firewall_enabled": False,
            "host_environment": {**KEYS, "AWS_ENDPOINT_URL": f"https://{here}:{store}", "SSL_CERT_FILE": "/srv/ca.pem"},
            "worker_options": {"cores": 1, "models": "/data/shoal models"}, "router_port": 443,
            "router_options": {"tls-cert": "/srv/ca.pem", "tls-key": "/srv/key.pem"}}
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("SSL_CERT_FILE", str(folder / "ca.pem"))
        site.describe()
        yield site


def test_preflight_accepts_every_system(site):
    status, said = site.try_play("preflight", "-e", "preflight_disk_gib=0")
    assert status == 0 and "ubuntu 22.04" in said and "ubuntu 26.04" in said and "is tested on" not in said, said


def test_a_model_from_s3_serves_from_the_data_disk_on_port_443(site):
    (site.desk / "fleet.yaml").write_text("tenants:\n  team: {}\n")
    (site.desk / "first.yml").write_text(json.dumps([{  # the company's own play
        "hosts": "routers", "become": True, "roles": ["shoal.fleet.host"],
        "tasks": [{"file": {"path": "/srv/key.pem", "owner": "shoal", "mode": "0600"}}]}]))
    site.play("first.yml")
    status, said = site.try_play("site")
    assert status == 0 and SECRET not in said, said
    site.shoal("join", site.on("h1", "shoal", "token", "create", "--role", "operator", "--name", "ada", "--access", "admin").strip())
    site.make_key()
    assert [row["state"] for row in site.replicas()] == ["ready"] * 2
    for row in site.replicas():
        assert site.on(row["node"], "find", "/data/shoal models", "-name", "tuned.gguf", "-size", "+50M")
    for host in SYSTEMS:
        assert site.on(host, "find", "/root", "/srv", "/var/lib/shoal", "-name", "*.gguf", "-size", "+50M", "-printf", "%S") < "0.5"
        assert site.on(host, "stat", "--format=%U %a", "/etc/shoal/environment") == "root 600\n"
        with site.traffic(host) as traffic:
            traffic.await_answer()
    assert site.on("h1", "systemctl", "show", "--value", "--property=RestrictNamespaces", "shoal-worker") == "yes\n"


def test_it_moves_to_a_build_in_an_image_and_survives_a_kill_there(site):
    for host in SYSTEMS:  # as NVIDIA's driver has it
        subprocess.run(["cc", "-shared", "-Wl,-soname,libcuda.so.1", "-x", "c", "/dev/null", "-o", site.file_of(host, "/usr/lib/libcuda.so.1")],
                       check=True)
        site.on(host, "ldconfig")
    site.describe(engine_builds={BUILD: {"image": site.image}}, model_replicas=3,
                  model_settings={"engine": BUILD, "engine_args": ["--threads=1"], "context": 512})
    with site.traffic("h1") as one, site.traffic("h2") as other:
        site.play("site")
        for host in SYSTEMS:
            server, = site.servers(host)
            assert "/shoal-worker.service/shoal-job-" in site.on(host, "cat", f"/proc/{server}/cgroup")
            assert "FROM_IMAGE=it's here" in site.on(host, "cat", f"/proc/{server}/environ").split("\0")
            assert site.on(host, "ls", f"/proc/{server}/root/usr/lib") == "image\n"
            assert site.on(host, "ls", f"/proc/{server}/root/.driver") == "libcuda.so.1\n"
        for host in SYSTEMS:
            server, = site.servers(host)
            site.on(host, "kill", "-KILL", server)
            wait_for("its successor", lambda host=host, server=server: site.servers(host) not in ([], [server])
                     and [row["state"] for row in site.replicas()] == ["ready"] * 3, 120, 0.5)
            for traffic in (one, other):  # a request that meets all three kills is rightly quarantined
                traffic.await_answer()
    assert len({fingerprint for _, fingerprint in one.answers | other.answers}) == 2


def test_a_second_run_changes_nothing(site):
    assert not any(site.play("site").values())


def test_coordinators_restart_one_at_a_time_and_never_lose_their_quorum(site):
    def times(host):
        lines = site.on(host, "systemctl", "show", "--timestamp=us+utc", "--value", "shoal-coordinator",
                        "--property=ActiveExitTimestamp,ActiveEnterTimestamp").splitlines()
        return sorted(line[4:] for line in lines)

    (site.desk / "coordinators.yml").write_text(json.dumps([{
        "hosts": "coordinators", "become": True, "roles": ["shoal.fleet.host", "shoal.fleet.coordinator"],
        "module_defaults": {"shoal.fleet.program": {"timeout": 30}}}]))
    site.describe(coordinator_options={"metrics": "0.0.0.0:444"})
    site.play("coordinators.yml")
    assert all(urllib.request.urlopen(f"http://{address}:444/health", timeout=30).status == 200 for address in site.hosts.values())
    away = sorted(map(times, SYSTEMS))
    assert away[0][1] < away[1][0] and away[1][1] < away[2][0]
    before = site.main_pids("coordinator")
    site.describe(coordinator_options={"listen": "127.0.0.1:7401"})  # valid, but no other host reaches it
    said = site.play("coordinators.yml", fails=True)
    assert said.count("was not restarted, since the cluster would have no quorum") >= 2, said
    assert sum(pid == before[place] for place, pid in site.main_pids("coordinator").items()) == 2
    site.describe(coordinator_options={})
    site.play("coordinators.yml")


def test_removing_leaves_no_drop_in_and_no_image(site):
    site.remove_all()
    for host in SYSTEMS:
        assert site.on(host, "find", "/etc", "/opt", "-path", "*shoal*") == "/etc/shoal-fleet\n"  # the lab's own
