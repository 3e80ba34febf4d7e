"""Events, restarts and logs, from the home of an operator who has only joined."""

import contextlib
import json
import shutil
import signal
import subprocess

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.members import join_operator
from tests.e2e.services import Service


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    model = shutil.copy(tiny_model, tmp_path_factory.mktemp("model") / "chat.gguf")
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), model, "--nodes", 1).up()
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def dave(cluster, tmp_path_factory):
    return join_operator(cluster, tmp_path_factory.mktemp("dave"), "dave", "operate")


def events(home, *words):
    return json.loads(home.shoal("events", "-o", "json", "--timeout", 60, *words).stdout)


def logs(home, *words, check=True):
    return home.shoal("logs", "--timeout", 60, *words, check=check)


@contextlib.contextmanager
def following(home, path, command, *words):
    with open(path, "wb") as out, subprocess.Popen([BIN / "shoal", command, "--dir", home.folder, "-f", "--timeout", "60", *words],
                                                   stdout=out) as process:
        try:
            wait_for("its first lines", path.read_text)
            yield path.read_text
        finally:
            process.terminate()


@contextlib.contextmanager
def node(cluster, folder, name, programs=BIN):
    """An agent that takes its standard error for the journal."""
    shutil.copy(cluster.folder / "keys/members.json", folder)
    key = subprocess.check_output([BIN / "shoal", "identity", folder / f"{name}.key", "--name", name], text=True).split()[1]
    cluster.shoal("member add", "--role", "node", "--name", name, f"--key={key}")
    agent = Service(folder, name, no_preflight="true", on_term="stop")
    agent.log.touch()
    agent.words[:1] = ["env", f"JOURNAL_STREAM={agent.log.stat().st_dev}:{agent.log.stat().st_ino}", programs / "shoal-worker"]
    try:
        agent.start()
        wait_for(name, lambda: name in cluster.rows("node"))
        yield agent
    finally:
        agent.stop()


def test_crashes_count_once_whoever_leads(cluster, dave, tmp_path):
    def has_restarted(count):
        row = dave.rows("replica").get("chat/1")
        return row and row["restarts"] == count and events(dave, "chat/1")[-1]["event"] == "started"

    with following(dave, tmp_path / "events", "events", "chat/1", "-o", "json") as told, \
            following(dave, tmp_path / "logs", "logs", "chat/1", "-n", "1000") as logged:
        cluster.kill(cluster.engine("n1"))
        wait_for("a restart", lambda: has_restarted(1))
        cluster.kill(cluster.child(cluster.leader()))
        cluster.kill(cluster.engine("n1"))
        wait_for("another", lambda: has_restarted(2))
        wait_for("each event once", lambda: told().count("\n") == len(events(dave, "chat/1")))
        wait_for("each line once", lambda: logged() == logs(cluster, "chat/1").stdout)
    assert list(map(json.loads, told().splitlines())) == events(dave, "chat/1")
    assert [one["reason"] for one in events(dave, "n1", "--warnings") if one["event"] == "crashed"] == ["ended by signal 9"] * 2
    assert "ago: ended by signal 9" in dave.shoal("status", "--timeout", 60).stdout
    previous = logs(dave, "chat/1", "--previous").stdout
    assert previous.count("event=ready") == 1 and previous.endswith(" signal=9\n")
    assert previous == logs(cluster, "chat/1", "--previous").stdout


def test_every_member_sends_its_log(cluster, dave):
    names = {"c1", "c2", "c3", "r1", "n1", "chat/1"}
    wait_for("all logs", lambda: {line.split()[0] for line in logs(dave).stdout.splitlines()} == names)
    assert set(logs(dave, "--names").stdout.split()) == names
    last = logs(dave, "r1", "-n", 2).stdout
    assert last.count("\n") == 2 and last in logs(cluster, "r1").stdout
    assert logs(dave, "chat", "--since", "1h").stdout.startswith("chat/1  ts=")
    assert logs(dave, "n1", "--since", "2100-01-01").stdout == ""
    assert "no log for r9, only for c1" in logs(dave, "r9", check=False).stderr
    assert "no model, replica or node r9" in dave.shoal("events", "r9", "--timeout", 60, check=False).stderr


def test_read_access_gets_events_but_no_logs(cluster, tmp_path):
    rita = join_operator(cluster, tmp_path, "rita", "read")
    assert events(rita, "chat")[0]["event"] == "added"
    for name in ("chat", "c2"):
        refused = logs(rita, name, check=False)
        assert (refused.returncode, refused.stdout) == (1, "") and "this needs operate" in refused.stderr


def test_shoal_up_cuts_a_programs_long_log(cluster):
    output = cluster.folder / "logs/r1.log"
    earlier = output.read_bytes()
    with open(output, "ab") as router:
        router.write((b"x" * 999 + b"\n") * 34000 + earlier)
    wait_for("the cut", lambda: 1000000 < output.stat().st_size < 2 << 20 and earlier in output.read_bytes())


def test_without_systemd_a_long_log_is_cut_to_its_end(cluster, dave):
    output = cluster.folder / "n1/jobs/chat_1/engine.log"
    with open(output, "ab") as server:
        server.write((b"x" * 999 + b"\n") * 33000)
        server.write(b"y" * 600000 + b"\nlast words\n")
    wait_for("the cut", lambda: 600000 < output.stat().st_size < 2 << 20)
    assert output.read_bytes().startswith(b"x" * 999 + b"\n") and "last words" in logs(dave, "chat/1").stdout


def test_under_systemd_the_journal_and_the_operator_both_get_the_output(cluster, dave, tmp_path):
    with node(cluster, tmp_path, "n2") as agent:
        dave.shoal("model set", "chat", "--replicas", 2)
        wait_for("the engine's lines", lambda: "room=engine event=ready" in agent.log.read_text())
        agent.stop(signal.SIGKILL)
        output = tmp_path / "n2/jobs/chat_2/engine.log"
        with open(output, "ab") as server:
            server.write((b"x" * 999 + b"\n") * 1200 + b"\x1b[2Jlast\0words\n")
        agent.start()
        wait_for("what was printed without an agent", lambda: "words job=chat/2\n" in agent.log.read_text())
        journal = agent.log.read_text()
        assert journal.count("<6>xxx") == 1200 and journal.count("room=engine event=ready") == 1
        assert output.read_bytes().startswith(bytes(16)), "the disk keeps only the end"
        dave.shoal("node drain", "n2", "--accept-loss")
        dave.shoal("model set", "chat", "--replicas", 1)
        assert {"drained", "stopped"} <= {one["event"] for one in events(dave, "n2")}
        gone = logs(dave, "chat/2")
        assert "\n?[2Jlast?words\n" in gone.stdout and gone.stdout.startswith("x" * 999) and "last MiB" in gone.stderr
    silent = logs(dave, "n2", check=False)
    assert silent.returncode == 4 and "n2 is not reporting" in silent.stderr
