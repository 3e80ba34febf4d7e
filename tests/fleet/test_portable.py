"""The archive and the RPM, in a root that has only AlmaLinux 9's glibc and a C++ runtime of GCC 11. No dnf or systemd runs there."""

import functools
import http.server
import os
import re
import shutil
import ssl
import subprocess
import threading
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.e2e.tools import fetched_tool

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or "bookworm" not in Path("/etc/os-release").read_text(), reason="it needs root on Debian 12")

ENTER = """mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; mount -t tmpfs tmpfs "$0/dev/shm"; mount --rbind /sys "$0/sys"
program=$1
shoal() { chroot --userspec=1000:1000 "$0" "$program" "$@"; }
"""
SERVE = """ip link set lo up
shoal up --model /tiny.gguf
shoal chat -n 8 Hello | grep -aq .
shoal status
if grep -as LD_ "$0"/proc/[0-9]*/environ; then exit 1; fi
shoal down"""


def output(*words, **more):
    done = subprocess.run(words, capture_output=True, text=True, errors="replace", check=False, **more)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def inside(root, program, script, *flags):
    """As a user who is not root. Whatever it starts ends with it."""
    return output("unshare", *flags, "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", ENTER + script, root, program,
                  env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/tmp"}, stdin=subprocess.DEVNULL)


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    output("cpack", "--config", BIN.parent / "CPackConfig.cmake", "-G", "TGZ;RPM", "-B", folder, env=os.environ | {"SHOAL_TEST_QUICK_CUDA": "1"})
    return folder


@pytest.fixture
def root(tmp_path, tiny_model):  # noqa: F811
    root = tmp_path / "root"
    shutil.copytree(Path(fetched_tool("almalinux"), "lib64"), root / "lib64")
    for name in ("proc", "dev", "sys", "tmp", "etc/pki/tls/certs", "any folder"):
        (root / name).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    shutil.copyfile(tiny_model, root / "tiny.gguf")
    return root


@pytest.fixture
def unpacked(root, packages):
    output("tar", "-xf", *packages.glob("*.tar.gz"), "-C", root / "any folder", "--strip-components=2")
    return "/any folder/bin/shoal"


def test_the_archive_serves_from_any_folder(root, unpacked):
    assert "ready" in inside(root, unpacked, SERVE, "--net")


def test_the_archive_trusts_the_hosts_authorities(root, unpacked, tmp_path):
    certificate, key = tmp_path / "certificate", tmp_path / "key"
    output("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1",
           "-out", certificate, "-keyout", key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(http.server.SimpleHTTPRequestHandler, directory=root)) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        pull, bench = f"shoal pull {url}/tiny.gguf 2>&1", f"! shoal bench --url {url}/v1 --for 1s 2>&1"  # libcurl's TLS, and our own
        assert all("certificate" in inside(root, unpacked, script) for script in (f"! {pull}", bench))
        shutil.copyfile(certificate, root / "etc/pki/tls/certs/ca-bundle.crt")
        assert "tiny.gguf" in inside(root, unpacked, pull) and "404" in inside(root, unpacked, bench)
        server.shutdown()


def test_the_rpm_serves_with_only_what_it_requires(root, packages):
    """Debian's libraries stand in for those that dnf would install."""
    rpm, = packages.glob("shoal-[0-9]*.rpm")
    output("rpm", "--root", root, "--install", "--nodeps", "--noscripts", rpm)
    required = [f"/usr/lib/x86_64-linux-gnu/{name}" for name in re.findall(r"(?m)^(lib.*)\(\)", output("rpm", "-qp", "--requires", rpm))]
    for path in map(Path, required + re.findall(r"=> (/\S+)", output("ldd", *required))):
        if not (root / "lib64" / path.name).exists():
            shutil.copy(path, root / "lib64")
    assert "ready" in inside(root, "/usr/bin/shoal", SERVE, "--net")
    assert not list(root.glob("usr/lib/shoal/libssl*")) and ".so" not in output("rpm", "-qp", "--provides", rpm)
    assert "systemd-sysusers" in output("rpm", "-qp", "--scripts", rpm)
    assert [path for path in output("rpm", "-qpl", rpm).splitlines() if "shoal" not in path] == []
