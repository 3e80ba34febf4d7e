"""From "it doesn't work" to the cause, and to a bug report, in the home of an operator who has only joined."""

import json
import signal
import tarfile
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.homes import Home
from tests.e2e.traces import TRACES, Desk, an_expired_key
from tests.support import scripted_server


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow_model):
    folder = tmp_path_factory.mktemp("trouble")
    program = scripted_server.install(folder, "vllm")
    scripted_server.script(folder, crash='ValueError: bad prompt "x" hush')
    cluster = Cluster(folder / "cluster", slow_model, "--nodes", 1, "--engine-path", f"vllm={program}").up()
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def home(cluster, tmp_path_factory):
    home = Home(tmp_path_factory.mktemp("home"))
    home.join(cluster, "dave")
    return home


@pytest.fixture
def desk(cluster, home):
    return Desk(home, cluster.url, lambda node: cluster.kill(cluster.engine(node)))


def debug(home, *words):
    path = Path(home.environment["HOME"], home("debug", *words).strip())
    assert path.stat().st_mode & 0o777 == 0o600 and "File exists" in home("debug", path, code=1)
    with tarfile.open(path) as archive:
        files = {one.name.removeprefix("shoal-debug/"): archive.extractfile(one).read().decode() for one in archive}
    path.unlink()
    return files


@pytest.mark.parametrize("trace", [pytest.param(one, marks=pytest.mark.long if one is an_expired_key else ()) for one in TRACES])
def test_two_commands_find(desk, trace):
    trace(desk)


def test_scripts_get_problems_and_counts_of_the_cluster_that_they_name(cluster, desk, home):
    assert desk.ask("wrong")[0] == 401
    (problem,) = wait_for("the problem", lambda: [one for one in cluster.status()["problems"] if not one["names"]])
    assert (problem["kind"], problem["next"]) == ("failed_requests", f"shoal requests --failed --dir {cluster.folder}")
    assert {"model": None, "tenant": None, "status": 401, "code": "invalid_api_key", "count": 1} in cluster.status()["request_counts"]
    assert cluster.rows("replica")["tiny/1"]["pulled_tokens"] == 0
    assert "did you mean tiny?" in home("status tinny", code=1)


def test_a_bug_report_has_no_secrets(cluster, desk, home):
    key = desk.key("bank")
    desk.shoal("budget set --tenant bank --tokens-day 40 --alert-url", f"{cluster.url}/hook?hush")
    wait_for("the webhook", lambda: desk.ask(key, "hush") and "room=budgets event=alert" in desk.shoal("logs"))
    desk.shoal("model add --name other --engine vllm --engine-env NCCL_DEBUG=hush --engine-arg=--dtype=hush --engine-arg=--max-num-seqs=37 --detach", cluster.model)
    wait_for("the server's last words", lambda: "hush" in desk.shoal("status") and "hush" in desk.shoal("model show other").split("\nreason ")[-1])
    files, whole = debug(home, "--timeout", 60), debug(home, "--timeout", 60, "--server-output")
    assert "--max-num-seqs=37" in files["models.json"] and key not in "".join(whole.values())
    assert any("hush" in line and " level=" not in line for name, text in whole.items() if "other_1" in name for line in text.splitlines())
    desk.shoal("model remove other --yes")
    secrets = ["hush", "http://1", key, cluster.api_key, *(json.loads(path.read_text())["secret"] for path in cluster.folder.glob("keys/*.key"))]
    assert not [(name, line) for name, text in files.items() for line in text.splitlines() if any(map(line.__contains__, secrets))]
    assert all(json.loads(files[f"{name}.json"]) for name in ("status", "models", "nodes", "requests"))
    assert "NCCL_DEBUG" in files["models.json"] and "exited with status 1" in files["events.txt"]
    assert {name[8:-4] for name, text in files.items() if " level=" in text} >= {"c1", "c2", "c3", "r1", "n1", "tiny_1", "other_1"}


@pytest.mark.long
def test_a_bug_report_needs_no_leader(cluster, home, tmp_path):
    stopped = [cluster.child(name) for name in ("c2", "c3")]
    try:
        for pid in stopped:
            cluster.kill(pid, signal.SIGSTOP)
        wait_for("no leader", lambda: not cluster.status(1))
        files = debug(home, "--timeout", 2)
    finally:
        for pid in stopped:
            cluster.kill(pid, signal.SIGCONT)
    assert "no leader responded" in files["README.txt"] and "event=role" in files["logs/00-c1.log"]
    cluster.down()
    assert any(name.endswith("-r1.log") for name in debug(home, "--dir", cluster.folder))
    assert "no cluster in" in home("debug --dir", tmp_path, code=1)
