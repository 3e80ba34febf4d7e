"""A cluster of `shoal up` becomes an Ansible fleet of two hosts by the guide's commands, and keeps its key, its budget and its usage."""

import json
import re
import shlex
import shutil

import pytest

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.fleet.installed import make_package
from tests.fleet.machines import Machines

GUIDE = (ROOT / "docs/guides/start/from-vllm.md").read_text().split("## Move to Ansible")[1]
ON_MACHINE, AT_DESK = re.findall(r"(?s)```sh\n(.*?)```", GUIDE)[:2]


@pytest.fixture
def machines(tmp_path):
    with Machines.booted(tmp_path, ["h1", "h2"]) as machines:
        package = make_package(tmp_path)
        machines.take_package(package)
        machines.install("h1", package)
        yield machines


def requests(shoal):
    return sum(row["requests"] for row in json.loads(shoal("cost", "--since", "1d", "-o", "json"))["rows"])


def test_keys_budgets_and_usage_move_to_the_fleet(machines, tiny_model):  # noqa: F811
    def as_alice(*words):
        return machines.on("h1", "runuser", "--login", "alice", "--command", shlex.join(["shoal", *words]))

    machines.on("h1", "useradd", "--create-home", "--home-dir", "/srv/alice", "alice")
    shutil.copy(tiny_model, machines.file_of("h1", "/srv/tiny.gguf")).chmod(0o644)
    as_alice("up", "--model", "/srv/tiny.gguf", "--nodes", "1", "--listen", "0.0.0.0:8000", "--plain-http")
    as_alice("tenant", "add", "team")
    as_alice("budget", "set", "--tenant", "team", "--tokens-total", "1M")
    machines.api_key = as_alice("key", "create", "--tenant", "team").strip()
    assert machines.ask("Fish") == 8
    wait_for("the usage", lambda: requests(as_alice) == 1)
    machines.on("h1", "runuser", "--login", "alice", "--command", f"set -e\n{ON_MACHINE}")

    shutil.copy(tiny_model, machines.desk / "tiny.gguf")
    shutil.copy(machines.file_of("h1", "/srv/alice/backup.key"), machines.desk)
    (machines.desk / "backups").mkdir()
    shutil.copy(machines.file_of("h1", "/srv/alice/up.backup"), machines.desk / "backups")
    machines.write_inventory({"coordinators": ["h1"], "routers": ["h1"], "workers": ["h1", "h2"]})
    for line in AT_DESK.splitlines():
        words = shlex.split(line, comments=True)
        if words[0] == "ssh":
            machines.on("h1", *words[3:])
        else:
            machines.play(words[3].removeprefix("shoal.fleet."), *words[4:])

    assert machines.ask("Fish") == 8
    wait_for("all usage", lambda: requests(machines.shoal) == 2)
    assert "team" in machines.shoal("budget", "ls")
    assert {(row["role"], row["name"]) for row in machines.status()["rows"] if row["role"] != "replica"} >= {("node", "h1"), ("node", "h2")}
    status = machines.shoal("status")
    assert "PROBLEMS" not in status, status
    assert not any(machines.play("site").values())
