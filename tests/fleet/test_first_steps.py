"""What the guides promise a new team on hosts that boot: one machine with `shoal up` under a unit, and HTTPS and a restore with Ansible."""

import re
import shutil
import ssl
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.e2e.members import make_certificate
from tests.fleet.installed import make_package
from tests.fleet.machines import Machines

GROUPS = {"coordinators": ["h1"], "routers": ["h1"], "workers": []}


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with Machines.booted(tmp_path_factory.mktemp("fleet"), ["h1", "h2"]) as machines:
        machines.package = make_package(tmp_path_factory.mktemp("package"))
        machines.take_package(machines.package)
        yield machines


def test_the_guides_unit_brings_one_machine_back(machines: Any, tiny_model: Path) -> None:  # noqa: F811
    def as_alice(*words: str) -> str:
        return str(machines.on("h2", "runuser", "--user", "alice", "--", *words))

    def serves() -> bool:
        request = urllib.request.Request(f"http://{machines.hosts['h2']}:8000/v1/completions", b'{"model": "tiny", "prompt": "a", "max_tokens": 1}',
                                         {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
        try:
            return bool(urllib.request.urlopen(request, timeout=60).status == 200)
        except OSError:
            return False

    def supervisor() -> str:
        return str(machines.on("h2", "systemctl", "show", "--value", "--property=MainPID", "shoal-up").strip())

    machines.install("h2", machines.package)
    machines.on("h2", "useradd", "--create-home", "alice")
    shutil.copy(tiny_model, machines.file_of("h2", "/srv/tiny.gguf")).chmod(0o644)
    key, = re.findall(r"(?m)^key +(\S+)", as_alice("shoal", "up", "--model", "/srv/tiny.gguf", "--nodes", "1", "--listen", "0.0.0.0:8000",
                                                       "--plain-http"))
    as_alice("shoal", "down")
    (path, unit), = re.findall(r"(?s)```ini\n# (\S+)\n(.*?)```", (ROOT / "docs/guides/start/from-vllm.md").read_text())
    machines.file_of("h2", path).write_text(unit)
    machines.on("h2", "systemctl", "enable", "--now", "shoal-up")
    assert serves()
    machines.reboot("h2")
    assert serves()
    killed = supervisor()
    assert killed != "0" and key not in machines.on("h2", "journalctl", "--unit=shoal-up")
    machines.on("h2", "sh", "-c", f"kill -9 {killed}")
    wait_for("another supervisor", lambda: supervisor() not in ("0", killed) and serves(), 120, 0.5)
    machines.on("h2", "systemctl", "disable", "--now", "shoal-up")
    assert "shoal" not in machines.on("h2", "ps", "-e")


def test_an_unreadable_key_fails_at_once_and_the_role_installs_one(machines: Any, tmp_path: Path) -> None:
    def shown() -> bytes:
        return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((machines.hosts["h1"], 8000)))

    def play_with(name: str, playbook: str) -> dict[str, int]:
        pem = "".join(file.read_text() for file in (tmp_path / f"{name}.pem", tmp_path / f"{name}.key"))
        machines.write_inventory(GROUPS, router_tls_pem=pem, firewall_enabled=False, shoal_model="")
        changes = machines.play(playbook)
        assert shown() == ssl.PEM_cert_to_DER_cert((tmp_path / f"{name}.pem").read_text())
        return dict(changes)

    make_certificate(tmp_path, "second")
    for file in make_certificate(tmp_path, "first"):
        shutil.copy(file, machines.file_of("h1", "/srv"))
    machines.write_inventory(GROUPS, router_options={"tls-cert": "/srv/first.pem", "tls-key": "/srv/first.key"}, firewall_enabled=False, shoal_model="")
    said = machines.play("site", fails=True)
    assert "it ends at every start" in said and "Permission denied" in said
    (machines.desk / "router.yml").write_text('[{"hosts": "h1", "roles": ["shoal.fleet.host", "shoal.fleet.router"]}]')
    play_with("first", "site")
    assert "https://" in machines.shoal("status", "-o", "json")
    assert play_with("first", "router.yml") == {"h1": 0}
    play_with("second", "router.yml")


def test_a_restore_names_the_hosts_that_are_newer_than_the_backup(machines: Any) -> None:
    machines.play("backup")
    machines.write_inventory({**GROUPS, "workers": ["h2"]})
    status, said = machines.try_play("restore", "-e", "backup_confirmed=true")
    assert status == 0 and "are refused: h2. Run the playbook shoal.fleet.site" in " ".join(said.split()), said
