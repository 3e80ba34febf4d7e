"""`shoal up` for other machines. 127.0.0.2 stands for the machine's other address: a router at 127.0.0.1 refuses it."""

import json
import re
import socket
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import make_certificate
from tests.support import scripted_server

OTHER = "127.0.0.2"
SMALL = ("--coordinators", 1, "--nodes", 1)


@pytest.fixture
def cluster(tmp_path: Path, tiny_model: Path) -> Iterator[Any]:
    cluster = Cluster(tmp_path / "state", tiny_model, *SMALL)
    yield cluster
    cluster.down()


def targets(cluster: Any) -> dict[str, str]:
    return {one["labels"]["instance"]: one["targets"][0] for one in json.loads((cluster.folder / "metrics.json").read_text())}


def is_open(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def test_another_address_has_keys_and_no_metrics_and_is_remembered(cluster: Any) -> None:
    port = free_port()
    cluster.up("--listen", f"{OTHER}:{port}")
    cluster.down()
    said = cluster.shoal("up")
    assert f"API   http://{OTHER}:{port}/v1\n" in said.stdout and "unencrypted" in said.stderr
    assert (cluster.get("/v1/models")[0], cluster.get("/metrics")[0], is_open("127.0.0.1", port)) == (200, 404, False)
    assert all(address.startswith("127.0.0.1:") for address in targets(cluster).values())
    assert "shoal_open_streams" in cluster.get("/metrics", f"http://{targets(cluster)['r1']}")[1]
    cluster.api_key = "none"
    assert cluster.get("/v1/models")[0] == 401
    assert "another --listen, --metrics or --advertise; stop it first" in cluster.shoal("up", "--listen", "127.0.0.1", check=False).stderr
    cluster.down()
    assert cluster.up("--listen", "127.0.0.1").get("/metrics")[0] == 200 and not is_open(OTHER, port)


@pytest.mark.skipif(len(socket.if_nameindex()) > 1, reason="it listens on all addresses, so it needs tests/isolated")
def test_all_addresses_with_tls_and_fixed_ports_for_metrics(cluster: Any, tmp_path: Path) -> None:
    certificate, key = make_certificate(tmp_path, "gpu1")
    cluster.up("--listen", "0.0.0.0:9800", "--metrics", "0.0.0.0:9810", "--tls-cert", certificate, "--tls-key", key)
    said, name = cluster.shoal("up"), socket.gethostname()
    assert f"API   https://{name}:9800/v1\n" in said.stdout and "unencrypted" not in said.stderr
    trust = ssl.create_default_context(cafile=certificate)
    trust.check_hostname = False
    assert urllib.request.urlopen(f"https://{OTHER}:9800/ready", context=trust, timeout=30).status == 200
    assert targets(cluster) == {"n1": f"{name}:9810", "r1": f"{name}:9811", "c1": f"{name}:9812"}
    assert "shoal_node_cores" in cluster.get("/metrics", f"http://{OTHER}:9810")[1]
    assert not is_open(OTHER, json.loads((cluster.folder / "up.json").read_text())["coordinator_ports"][0])
    cluster.shoal("chat", "--max-tokens", 1, "Hello")


def test_the_guide_keeps_an_old_key(cluster: Any, tmp_path: Path) -> None:
    lines, = re.findall(r"(?s)```sh\n(hash=.*?)```", (ROOT / "docs/guides/start/from-vllm.md").read_text())
    own, old = cluster.up().api_key, "0123456789abcdef" * 2
    (tmp_path / "old.key").write_text(old + "\n")
    subprocess.run(["sh", "-e", "-c", lines], cwd=tmp_path, env={"PATH": str(BIN) + ":/bin", "SHOAL_DIR": cluster.folder}, check=True)
    for cluster.api_key in (old, own):
        wait_for("the key", lambda: cluster.get("/v1/models/tiny")[0] == 200)


def test_a_servers_own_host_opens_no_port(cluster: Any, tmp_path: Path) -> None:
    program, port = scripted_server.install(tmp_path, "vllm"), free_port()
    said = cluster.shoal("up", "--model", cluster.model, *SMALL, "--port", port, "--engine", "vllm", "--engine-path", f"vllm={program}",
                         "--", "--host", OTHER, "--port", port)
    assert is_open("127.0.0.1", port) and not is_open(OTHER, port)
    assert "--listen" in said.stderr


@pytest.mark.parametrize("option", ["--listen", "--metrics"])
def test_a_port_that_is_taken_is_not_replaced(cluster: Any, option: str) -> None:
    with socket.create_server((OTHER, 0)) as taken:
        address = f"{OTHER}:{taken.getsockname()[1]}"
        done = cluster.shoal("up", "--model", cluster.model, option, address, check=False)
    assert done.returncode == 1 and f"{address} is taken" in done.stderr and not (cluster.folder / "children.json").exists()


@pytest.mark.parametrize(("words", "said"), [
    ("--listen 192.0.2.1", "does not have the address 192.0.2.1"), ("--listen :8000", "such as 0.0.0.0:8000"),
    (f"--listen {OTHER}:0", "such as 0.0.0.0:8000"), (f"--listen {OTHER}:8000 --port 8001", "different ports"),
    (f"--metrics {OTHER}", "needs a port"), ("--listen 8000", "such as 0.0.0.0:8000")])
def test_bad_addresses_are_refused_before_anything_is_made(cluster: Any, words: str, said: str) -> None:
    done = cluster.shoal("up", *words.split(), check=False)
    assert done.returncode != 0 and said in done.stderr and not cluster.folder.exists()
