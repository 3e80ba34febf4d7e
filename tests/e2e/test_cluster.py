"""A cluster's life: up, status, up again, a node's death and its replica's move, down."""

import json
import os
import re
import signal
import stat
import subprocess
import sys

import openai
import pytest

from tests.e2e import exposition
from tests.e2e.cluster import BIN, ROOT, Cluster, NotYet, is_alive, wait_for


@pytest.fixture(scope="module")
def tiny(tmp_path_factory):
    path = tmp_path_factory.mktemp("model") / "tiny.gguf"
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", path, "--seed", "3", "--type", "Q8_0"],
                   check=True, stdout=subprocess.DEVNULL)
    return path


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny, "--nodes", 3, "--replicas", 2).up()
    yield cluster
    cluster.down()


def test_status_shows_every_process(cluster):
    rows = wait_for("the status", cluster.status)["rows"]
    assert [row["name"] for row in rows if row["role"] == "coordinator"] == ["c1", "c2", "c3"]
    assert [row["state"] for row in rows if row["role"] == "coordinator"].count("leader") == 1
    assert [row["name"] for row in rows if row["role"] == "node"] == ["n1", "n2", "n3"]
    wait_for("the router in the table", lambda: "r1" in cluster.rows("router"))
    assert sorted(cluster.rows("replica")) == [f"{cluster.model_name}/1", f"{cluster.model_name}/2"]
    table = cluster.shoal("status", "-o", "wide").stdout.splitlines()
    assert table[0].split() == ["ROLE", "NAME", "ADDR", "STATE", "MODEL", "KV%", "REQS", "TOK/S"]


def test_up_again_changes_nothing_and_shows_the_key_again(cluster):
    pids = {name: cluster.child(name) for name in ("c1", "c2", "c3", "r1", "n1", "n2", "n3")}
    done = cluster.shoal("up", "--model", cluster.model)
    assert cluster.api_key in done.stdout
    assert pids == {name: cluster.child(name) for name in pids}
    assert stat.S_IMODE((cluster.folder / "client.json").stat().st_mode) == 0o600


def test_up_again_starts_what_is_missing(cluster):
    old = cluster.child("r1")
    cluster.kill(old)
    cluster.shoal("up", "--model", cluster.model)
    assert cluster.get("/v1/models")[0] == 200
    wait_for("another router's process", lambda: cluster.child("r1") not in (None, old))


def test_models_lists_the_model(cluster):
    models = json.loads(cluster.shoal("models", "-o", "json").stdout)
    assert models == [{"model": cluster.model_name, "ready": 2, "replicas": 2}]
    assert cluster.shoal("models", "--names").stdout == f"{cluster.model_name}\n"


def test_every_program_tells_of_itself(cluster):
    """Prometheus finds each program through the folder's metrics.json; its page is valid, its numbers are true, and it has
    what the alerts look for."""
    def pages():
        try:
            targets = json.loads((cluster.folder / "metrics.json").read_text())
            return {one["labels"]["instance"]: exposition.read(cluster.get("/metrics", f"http://{one['targets'][0]}")[1])
                    for one in targets}
        except OSError:
            return {}

    def sum_of(found, letter, series):
        return sum(page.get(series, 0) for name, page in found.items() if name[0] == letter)

    def numbers():
        found = pages()
        return sorted(found), {
            "who leads": sum_of(found, "c", "shoal_raft_leading"),
            "votes": sum_of(found, "c", "shoal_raft_voters_heard"),
            "nodes": sum_of(found, "c", 'shoal_nodes{state="up"}'),
            "replicas": sum_of(found, "c", f'shoal_replicas{{model="{cluster.model_name}",state="ready"}}'),
            "engines": sum_of(found, "n", 'shoal_engines{state="ready"}'),
            "answers": sum_of(found, "r", f'shoal_model_requests_total{{model="{cluster.model_name}",code="200"}}'),
            "first tokens": sum_of(found, "r", f'shoal_model_ttft_seconds_count{{model="{cluster.model_name}"}}'),
        }

    wait_for("a page of every program", lambda: len(pages()) == 7)
    before = numbers()[1]
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    client.completions.create(model=cluster.model_name, prompt="a", max_tokens=2)
    expected = ["c1", "c2", "c3", "n1", "n2", "n3", "r1"], {
        "who leads": 1, "votes": 9, "nodes": 9, "replicas": 6, "engines": 2,
        "answers": before["answers"] + 1, "first tokens": before["first tokens"] + 1}
    try:
        wait_for("the numbers of a cluster that is well", lambda: numbers() == expected)
    except NotYet as missing:
        raise NotYet(f"{missing}: {numbers()}, not {expected}") from None
    rules = (ROOT / "packaging/monitoring/alerts.yml").read_text()
    wanted = set(re.findall(r"(?<![\w:])(?:shoal|process)_[a-z_]+", rules))  # not the names of recording rules
    wanted.remove("shoal_runbook")  # a label of Prometheus
    wanted -= {"shoal_certificate_expires_seconds", "shoal_gpu_up", "shoal_gpu_driver_up", "shoal_node_gpus_out"}  # need TLS, or a GPU
    # These have a series only while their state lasts or their setting is on.
    occasional = {"shoal_model_rest", "shoal_replica_sick", "shoal_wake_refusals_total", "shoal_node_sleep", "shoal_model_demoted",
                  "shoal_rollout_failed", "shoal_tenant_requests_total", "shoal_tenant_requests_in_time_total", "shoal_tenant_unserved",
                  "shoal_model_background", "shoal_join_token_expires_seconds"}
    assert occasional <= set(re.findall(r"^\| `(\w+)`", (ROOT / "docs/reference/metrics.md").read_text(), re.M))
    wanted -= occasional
    wait_for("all that is looked for", lambda: wanted <= {series.split("{")[0]
                                                        for page in pages().values() for series in page})


def test_agent_adopts_its_engine_after_its_own_death(cluster):
    cluster.ready(2)
    node = next(n for n in ("n1", "n2", "n3") if cluster.engine(n))
    engine, agent = cluster.engine(node), cluster.child(node)
    epochs = {name: row["address"] for name, row in cluster.rows("replica").items()}
    cluster.kill(agent)
    wait_for("a new agent", lambda: cluster.child(node) not in (None, agent))
    cluster.ready(2)
    assert cluster.engine(node) == engine and is_alive(engine)
    assert {name: row["address"] for name, row in cluster.rows("replica").items()} == epochs


def test_replica_of_a_dead_node_moves_to_the_spare_one(cluster):
    """Agent and engine are killed and held down (the supervisor is stopped), as if the machine were gone."""
    cluster.ready(2)
    node = next(n for n in ("n1", "n2", "n3") if cluster.engine(n))
    spare = next(n for n in ("n1", "n2", "n3") if not cluster.engine(n))
    replica = cluster.replica_on(node)
    supervisor = json.loads((cluster.folder / "supervisor.json").read_text())["pid"]
    os.kill(supervisor, signal.SIGSTOP)
    try:
        engine = cluster.engine(node)
        os.kill(cluster.child(node), signal.SIGKILL)
        os.kill(engine, signal.SIGKILL)
        wait_for(f"{node} down", lambda: cluster.rows("node").get(node, {}).get("state") == "down")
        wait_for(f"a substitute on {spare}", lambda: cluster.engine(spare))
        cluster.ready(2)
        substitute = cluster.replica_on(spare)
        wait_for(f"{replica} to make way for it", lambda: replica not in (rows := cluster.rows("replica")) and substitute in rows)
    finally:
        os.kill(supervisor, signal.SIGCONT)
    wait_for(f"{node} up again", lambda: cluster.rows("node").get(node, {}).get("state") == "up")
    wait_for(f"nothing on {node}: what moved does not move back", lambda: cluster.engine(node) is None)
    assert cluster.replica_on(spare) == substitute


def test_a_node_that_comes_back_keeps_its_engine(tmp_path, tiny):
    """Unheard for so long that it counts as down, and no other node could take the replica."""
    cluster = Cluster(tmp_path, tiny, "--nodes", 1, "--coordinators", 1).up()
    try:
        agent, engine = cluster.child("n1"), cluster.engine("n1")
        os.kill(agent, signal.SIGSTOP)
        try:
            wait_for("a lost replica", lambda: [row["state"] for row in cluster.rows("replica").values()] == ["lost"])
        finally:
            os.kill(agent, signal.SIGCONT)
        cluster.ready(1)
        assert cluster.engine("n1") == engine
        wait_for("the router serves it", lambda: cluster.get(f"/v1/models/{cluster.model_name}")[0] == 200)
        assert cluster.engine("n1") == engine
    finally:
        cluster.down()


def test_stopped_engine_is_fenced_and_started_again(cluster):
    cluster.ready(2)
    node = next(n for n in ("n1", "n2", "n3") if cluster.engine(n))
    engine = cluster.engine(node)
    os.kill(engine, signal.SIGSTOP)
    wait_for("another engine process", lambda: cluster.engine(node) not in (None, engine), timeout=30)
    assert not is_alive(engine)
    cluster.ready(2)


def test_unreachable_cluster_is_exit_code_4(tmp_path, tiny):
    lonely = Cluster(tmp_path / "none", tiny)
    assert lonely.shoal("chat", "hello", check=False).returncode == 4


def test_down_ends_everything(tmp_path, tiny):
    cluster = Cluster(tmp_path / "cluster", tiny, "--nodes", 1, "--coordinators", 1).up()
    pids = [cluster.child(name) for name in ("c1", "r1", "n1")] + [cluster.engine("n1")]
    assert all(pids)
    cluster.down()
    assert not any(map(is_alive, pids))
    cluster.down()  # twice is fine
    cluster.up()    # and up again serves from the same state
    cluster.down()


def test_ports_in_use_are_avoided(tmp_path, tiny, cluster):
    """Another cluster's ports are taken: a second one finds free ones."""
    other = Cluster(tmp_path / "other", tiny, "--nodes", 1, "--coordinators", 1).up()
    try:
        assert other.url != cluster.url
        assert other.get("/v1/models")[0] == 200
    finally:
        other.down()


def test_help_and_usage(tmp_path):
    for command in ("up", "down", "status", "chat", "run", "models", "version"):
        done = subprocess.run([BIN / "shoal", command, "--help"], capture_output=True, text=True)
        assert done.returncode == 0 and "Usage" in done.stdout or "usage" in done.stdout, done
        wrong = subprocess.run([BIN / "shoal", command, "--no-such-option"], capture_output=True, text=True)
        assert wrong.returncode == 2, (command, wrong)
    assert subprocess.run([BIN / "shoal", "no-such-command"], capture_output=True).returncode == 2
