"""Nothing leaves the host unprotected by accident: keys, listeners, the servers' environment, core files and webhooks."""

import contextlib
import json
import os
import re
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import join_operator, make_certificate
from tests.e2e.sites import Site
from tests.e2e.tools import ran_without_network
from tests.support import scripted_server

SMALL = ("--coordinators", 1, "--nodes", 1)
ROUTER = ("shoal-router", "--identity", "-", "--members", "-", "--state", "-")
API = ("shoal", "api", "--issuer", "company", "--client-id", "c", "--url", "https://keys.example.com", "--router-url", "https://llm.example.com")
SECRETS = ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory, tiny_model: Path) -> Iterator[Any]:
    cluster = Cluster(tmp_path_factory.mktemp("exposure") / "state", tiny_model, *SMALL).up()
    yield cluster
    cluster.down()


@pytest.fixture
def cluster(tmp_path: Path, tiny_model: Path) -> Iterator[Any]:
    cluster = Cluster(tmp_path / "state", tiny_model, *SMALL)
    yield cluster
    cluster.shoal("down", check=False)


@contextlib.contextmanager
def other_server(port: int = 0) -> Iterator[tuple[str, list[str]]]:
    """Its URL, and the head of each request that it has got."""
    heads: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            heads.append(str(self.headers))
            self.send_error(401)

        def do_POST(self) -> None:
            self.do_GET()

    with HTTPServer(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/v1", heads
        finally:
            server.shutdown()


def asked(url: str, key: str | None = None) -> tuple[int, str]:
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {key}"} if key else {})
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()


def checked(program: str, *words: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([BIN / program, *map(str, words), "--check"], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("command", ["chat hi", "bench --requests 1", "capacity --rate 1", "eval tiny --golden GOLDEN"])
def test_a_command_sends_the_clusters_key_to_no_other_port(running: Any, tmp_path: Path, command: str) -> None:
    golden = tmp_path / "golden.jsonl"
    golden.write_text('{"prompt": "hi", "contains": "hi"}\n')
    with other_server() as (url, heads):
        said = running.shoal(*command.replace("GOLDEN", str(golden)).split(), "--url", url, check=False).stderr
    assert heads, said
    assert running.api_key not in "".join(heads)


def test_the_key_goes_to_the_clusters_port_only_while_it_runs(cluster: Any) -> None:
    cluster.up().shoal("chat", "--url", cluster.url, "--max-tokens", 1, "hi")
    cluster.down()
    with other_server(int(cluster.url.split(":")[2].split("/")[0])) as (url, heads):
        cluster.shoal("chat", "--url", url, "hi", check=False)
    assert heads and cluster.api_key not in "".join(heads)


@pytest.mark.parametrize("words", [ROUTER, API], ids=["router", "api"])
def test_a_listener_beyond_loopback_needs_a_certificate_or_plain_http(tmp_path: Path, words: tuple[str, ...]) -> None:
    certificate, key = make_certificate(tmp_path, "gpu1")
    for address in ("0.0.0.0:8000", "[::]:8000", "192.0.2.1:8000"):
        refused = checked(*words, "--listen", address)
        assert refused.returncode == 2 and "--tls-cert" in refused.stderr and "--plain-http" in refused.stderr
        assert checked(*words, "--listen", address, "--plain-http").returncode == 0
        assert checked(*words, "--listen", address, "--tls-cert", certificate, "--tls-key", key).returncode == 0
    for address in ("127.0.0.1:8000", "[::1]:8000", "localhost:8000"):
        assert checked(*words, "--listen", address).returncode == 0


def test_up_needs_plain_http_once_and_keeps_a_listener_of_0_8(request: Any, cluster: Any, tmp_path: Path) -> None:
    if ran_without_network(request, tmp_path):
        return
    address = f"0.0.0.0:{free_port()}"
    refused = cluster.shoal("up", "--model", cluster.model, *SMALL, "--listen", address, check=False)
    assert refused.returncode != 0 and "--plain-http" in refused.stderr and cluster.child("r1") is None
    cluster.up("--listen", address, "--plain-http").down()

    stored = cluster.folder / "up.json"
    stored.write_text(json.dumps({name: value for name, value in json.loads(stored.read_text()).items() if name != "plain_http"}))
    assert "serving with --plain-http" in cluster.shoal("up").stderr and cluster.get("/v1/models")[0] == 200
    assert json.loads(stored.read_text())["plain_http"] is True
    cluster.down()

    certificate, key = make_certificate(tmp_path, "gpu1")
    cluster.up("--tls-cert", certificate, "--tls-key", key).down()
    assert "--plain-http if" in cluster.shoal("up", "--tls-cert", "", check=False).stderr


def test_ready_confirms_no_hidden_model(running: Any) -> None:
    ready = running.url.removesuffix("/v1") + "/ready?model="
    running.shoal("tenant add", "legal")
    legal = running.shoal("key create", "--tenant", "legal").stdout.strip()
    running.shoal("model add", running.model, "--name", "secret", "--tenants", "legal")
    wait_for("the model", lambda: asked(ready + "secret", legal)[0] == 200)
    assert asked(ready + "tiny")[0] == 200 and asked(ready + "unknown")[0] == 503
    for key in (None, running.api_key):
        assert asked(ready + "secret", key) == asked(ready + "unknown", key)


def test_a_router_beyond_loopback_tells_a_stranger_no_name(request: Any, tmp_path: Path, tiny_model: Path) -> None:
    if ran_without_network(request, tmp_path):
        return
    with contextlib.closing(Site(tmp_path, router="0.0.0.0")) as site:
        site.start()
        site.shoal("model add", tiny_model, "--replicas", 1)
        base = "http://" + site.router.options["listen"].replace("0.0.0.0", "127.0.0.1")
        wait_for("the model", lambda: asked(f"{base}/ready?model=tiny", site.key)[0] == 200)
        site.ask()
        assert asked(f"{base}/metrics")[0] == 404
        assert asked(f"{base}/ready?model=unknown", site.key)[0] == 503
        for path in ("/ready?model=NAME", "/v2/models/NAME/ready", "/v2/models/NAME", "/v1/models/NAME", "/tokenizer_info?model=NAME"):
            assert asked(base + path.replace("NAME", "tiny")) == asked(base + path.replace("NAME", "unknown"))
        for path in ("/", "/health", "/ready", "/version", "/v2", "/v2/health/ready", "/v1/models", "/ui/fleet"):
            assert not re.search("tiny|team", asked(base + path)[1])


def test_the_package_keeps_a_plain_listener_through_an_upgrade_and_a_downgrade(tmp_path: Path) -> None:
    """Its scripts, on a folder that stands for the root. tests/fleet/test_upgrade.py has the real packages."""
    etc, programs = tmp_path / "etc/shoal", tmp_path / "usr/bin"

    def run(script: str) -> str:
        text = re.sub(r"/(etc|usr|var|run)/", rf"{tmp_path}/\1/", (ROOT / "packaging" / script).read_text())
        return subprocess.run(["sh", "-c", text, script, "upgrade"], env={"PATH": f"{programs}:{os.environ['PATH']}"}, check=True,
                              stdout=subprocess.PIPE, text=True).stdout

    def install(router: Path) -> str:
        said = run("preinst")
        (programs / "shoal-router").unlink()
        (programs / "shoal-router").symlink_to(router)
        return said + run("postrm") + run("postinst")

    def contents() -> dict[str, str]:
        return {path.name: path.read_text() for path in etc.iterdir()}

    for folder in etc, programs:
        folder.mkdir(parents=True)
    for name in ("shoal-router", "systemctl", "systemd-sysusers"):
        (programs / name).symlink_to("/bin/true")
    (programs / "shoal").symlink_to(BIN / "shoal")
    certificate, key = make_certificate(tmp_path, "gpu1")
    before = {"router.conf": "listen = 0.0.0.0:8000\n", "router@2.conf": "listen = 127.0.0.1:8000\n",
              "router@3.conf": f"listen = 0.0.0.0:8000\ntls-cert = {certificate}\ntls-key = {key}\n",
              "api.conf": (ROOT / "packaging/api.conf").read_text().replace("#listen", "listen")}
    for name, text in before.items():
        (etc / name).write_text(text)
    said = install(BIN / "shoal-router")
    assert re.findall(r"added to \S+/(\S+)\.", said) == ["router.conf", "api.conf"]
    assert contents() == before | {name: before[name] + "plain-http = true\n" for name in ("router.conf", "api.conf")}
    assert checked(*ROUTER, "--config", etc / "router.conf").returncode == 0

    (etc / "router.conf").write_text(before["router.conf"])
    assert install(BIN / "shoal-router") == "" and contents()["router.conf"] == before["router.conf"]  # only once
    install(Path("/bin/true"))
    assert contents() == before


def test_a_server_gets_only_the_secrets_that_are_meant_for_it(cluster: Any, tmp_path: Path) -> None:
    cluster.within = ["env", *(f"{name}=for-the-agent" for name in SECRETS), "SHOAL_SERVER_HF_TOKEN=for-the-server"]
    program = tmp_path / "recording"
    program.write_text(f'#!/bin/sh\nenv | grep for-the- >"{tmp_path}/environment$1"\nexec "{scripted_server.install(tmp_path, "vllm")}" "$@"\n')
    program.chmod(0o755)
    cluster.up("--engine", "vllm", "--engine-path", f"vllm={program}")
    assert [path.name for path in tmp_path.glob("environment*") if "for-the-agent" in path.read_text()] == []
    assert "HF_TOKEN=for-the-server" in (tmp_path / "environmentserve").read_text().splitlines()
    assert "for-the-" not in cluster.logs(1000)


@pytest.mark.parametrize("is_asked", [False, True])
def test_programs_leave_no_core_file_unless_asked(cluster: Any, is_asked: bool) -> None:
    cluster.within = ["env", f"SHOAL_CORE_DUMPS={int(is_asked)}", "sh", "-c", 'ulimit -c "$(ulimit -Hc)" && exec "$@"', "sh"]
    cluster.up()
    for pid in (*map(cluster.child, ("c1", "r1", "n1")), cluster.engine("n1")):
        soft, hard = re.findall(r"Max core file size +(\S+) +(\S+)", Path(f"/proc/{pid}/limits").read_text())[0]
        dumps_memory = int(Path(f"/proc/{pid}/coredump_filter").read_text(), 16) != 0
        assert dumps_memory == is_asked and soft in ((hard,) if is_asked else ("0", "1"))


def test_read_access_sees_no_webhooks_path_and_its_export_keeps_the_webhook(running: Any, tmp_path: Path) -> None:
    rita, file = join_operator(running, tmp_path / "rita", "rita", "read"), tmp_path / "fleet.yaml"
    running.shoal("tenant add", "lab")
    for path in ("secret-first", "secret-second"):
        running.shoal("budget set", "--tenant", "lab", "--month", 5, "--alert-url", f"https://hooks.example.com/{path}")
    for words in (("export",), ("budget ls", "-o", "json")):
        assert "hooks.example.com/secret-second" in running.shoal(*words).stdout
        assert "hooks.example.com/hidden" in rita.shoal(*words).stdout
    revert = ("revert", sorted(one["index"] for one in json.loads(rita.shoal("history", "-o", "json").stdout))[-2], "--yes")
    for words in (("export",), ("budget ls", "-o", "json"), ("history", "-o", "json"), revert, ("audit", "-o", "json")):
        done = rita.shoal(*words, check=words != revert)
        assert "secret-" not in done.stdout + done.stderr

    file.write_text(running.shoal("export").stdout)
    assert "alert_url" not in rita.shoal("plan", file).stdout
    file.write_text(rita.shoal("export").stdout)
    running.shoal("apply", file)
    assert "secret-second" in running.shoal("export").stdout
    running.shoal("budget set", "--tenant", "lab", "--alert-url", "https://hooks.example.com/secret-third")
    assert "write the whole URL" in running.shoal("apply", file, check=False).stderr
    assert "secret-third" in running.shoal("export").stdout
    running.shoal(*revert)
    assert "secret-first" in running.shoal("export").stdout
