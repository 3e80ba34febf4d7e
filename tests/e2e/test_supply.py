"""The right weights where they are needed: nodes and routers without a model's files fetch them from its source, check them,
and go on where they were interrupted."""

import itertools
import json
import os
import shutil
import signal
import sys

import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, wait_for
from tests.e2e.hub import COMMIT, Hub
from tests.e2e.services import Host
from tests.e2e.source import Source

sys.path.insert(0, str(ROOT / "tests/support"))
from tiny_model import Shape, TinyModel  # noqa: E402

NOWHERE = "/nowhere/models"  # no machine has such a folder
SEEDS = itertools.count(5)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("supply"), tiny_model, "--nodes", 2, "--replicas", 1)
    yield cluster.up()
    cluster.down()


@pytest.fixture
def source(tmp_path):
    """Its `far.gguf` is large enough that something can happen in the middle."""
    folder = tmp_path / "source"
    folder.mkdir()
    seed = next(SEEDS)  # what a node has fetched it keeps for a while
    TinyModel(seed, Shape(dim=256, heads=8, kv_heads=4, head_dim=32, ffn=512, layers=4)).write(folder / "far.gguf", "Q8_0")
    TinyModel(seed).write(folder / "folder", "F32", shards=3)
    source = Source(folder)
    yield source
    source.close()


@pytest.fixture(autouse=True)
def no_model_stays(cluster):
    yield
    for model in json.loads(cluster.shoal("model ls", "-o", "json", "--timeout", 20).stdout):
        if model["name"] != cluster.model_name:
            cluster.shoal("model remove", model["name"], "--yes", "--timeout", 60)


def answer(cluster, model):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=90)
    done = client.completions.create(model=model, prompt="The small fish", max_tokens=12, temperature=0)
    return done.choices[0].text


def replica(cluster, model):
    rows = [row for row in cluster.rows("replica").values() if row["model"] == model]
    return rows[0] if rows else {}


def fetched(cluster, node, name):
    """The file as the node has it."""
    return next((cluster.folder / node / "models").glob(f"*/{name}"), None)


def test_nodes_and_routers_without_the_model_get_it(cluster, source):
    added = cluster.shoal("model add", f"{NOWHERE}/far.gguf", "--from", source.url, "--replicas", 2, "--timeout", 60)
    assert added.stdout == "far\n"
    assert answer(cluster, "far") == answer(cluster, "far") != ""
    size = (source.folder / "far.gguf").stat().st_size
    assert source.whole("far.gguf") == 2, source.sent  # for the list, and for one of the nodes
    assert fetched(cluster, "r1", "far.gguf").stat().st_blocks * 512 < size / 4, "the router needs no weights"
    shown = json.loads(cluster.shoal("model show", "far", "-o", "json").stdout)
    assert shown["from"] == source.url
    assert [(file["name"], file["bytes"]) for file in shown["files"]] == [("far.gguf", size)]


def test_large_shards_are_fetched_once_each(cluster, source):
    shape = Shape(dim=256, heads=8, kv_heads=4, head_dim=32, ffn=1024, layers=4)
    TinyModel(next(SEEDS), shape).write(source.folder / "large", "F32", shards=2)
    shards = list((source.folder / "large").glob("*.safetensors"))
    assert all(shard.stat().st_size > 4 << 20 for shard in shards)
    cluster.shoal("model add", f"{NOWHERE}/large", "--from", f"{source.url}/large", "--timeout", 60)
    node = replica(cluster, "large")["node"]
    for shard in shards:
        assert fetched(cluster, node, shard.name).read_bytes() == shard.read_bytes()
        assert source.whole(f"large/{shard.name}") == 2  # for the list, and for the node


def test_a_folder_is_a_source_too(cluster, source):
    """Each stage's node gets it; whoever has it first waits for the other."""
    cluster.shoal("model add", f"{NOWHERE}/folder", "--from", source.folder / "folder", "--layout", "pp=2", "--timeout", 60)
    assert answer(cluster, "folder")
    for node in ("n1", "n2"):
        assert fetched(cluster, node, "model-00002-of-00003.safetensors").stat().st_size > 0


def test_a_byte_that_changes_is_named_and_fetched_again(cluster, source):
    source.spoils = {2}  # the first is for the list
    cluster.shoal("model add", f"{NOWHERE}/far.gguf", "--from", source.url, "--timeout", 60)
    said = answer(cluster, "far")
    logs = cluster.shoal("logs").stdout
    assert "far.gguf was damaged" in logs or "far.gguf: the download is not the model's" in logs
    assert "retrying: " in logs
    node = replica(cluster, "far")["node"]
    path = fetched(cluster, node, "far.gguf")
    data = bytearray(path.read_bytes())
    data[-5] ^= 1
    path.write_bytes(data)  # on the disk
    engines = json.loads((cluster.folder / node / "agent.json").read_text())["engines"]
    pid = next(engine["pid"] for engine in engines if engine["running"]["model"] == "far")
    cluster.kill(pid)

    def is_right_again():
        return path.exists() and path.read_bytes() == (source.folder / "far.gguf").read_bytes()

    wait_for("the right file", is_right_again)
    wait_for("the model to be ready", lambda: replica(cluster, "far")["state"] == "ready")
    assert answer(cluster, "far") == said
    assert f"{path} is not the model's file, or is damaged" in cluster.shoal("logs", node).stdout


def test_a_kill_in_the_middle_costs_only_the_rest(cluster, source):
    size = (source.folder / "far.gguf").stat().st_size
    source.holds_at = size // 2
    cluster.shoal("model add", f"{NOWHERE}/far.gguf", "--from", source.url, "--detach", "--timeout", 60)

    def half():
        """The row that tells of it, and what the node has."""
        row = replica(cluster, "far")
        path = fetched(cluster, row["node"], "far.gguf.shoal-partial") if row.get("node") else None
        is_told = row.get("state", "").startswith("fetching ") and row.get("files_done", 0) >= source.holds_at
        return (row, path) if path and path.stat().st_size >= source.holds_at and is_told else None

    row, path = wait_for("half of the file", half)
    assert row["files_bytes"] == size
    assert 50 <= int(row["state"].split()[1]) < 60
    had, asked = path.stat().st_size, len(source.sent)
    cluster.kill(cluster.child(row["node"]))
    source.goes_on.set()
    wait_for("the model to be ready", lambda: replica(cluster, "far").get("state") == "ready")
    again = [sent for sent in source.sent[asked:] if sent.until == size]
    assert [(sent.first, sent.bytes) for sent in again] == [(had, size - had)]


def test_what_is_missing_is_named_until_it_is_there(cluster, source, tmp_path):
    laid = tmp_path / "laid"
    laid.mkdir()
    (laid / "far.gguf").write_bytes((source.folder / "far.gguf").read_bytes())
    cluster.shoal("model add", laid / "far.gguf", "--from", source.url, "--timeout", 60)
    assert source.sent == [], "the files are there"
    cluster.shoal("model set", "far", "--from", "", "--timeout", 60)
    node = replica(cluster, "far")["node"]
    engines = json.loads((cluster.folder / node / "agent.json").read_text())["engines"]
    (laid / "far.gguf").unlink()
    cluster.kill(next(engine["pid"] for engine in engines if engine["running"]["model"] == "far"))
    failed = wait_for("the replica to fail for want of files",
                      lambda: row if (row := replica(cluster, "far"))["reason"].startswith("can't read") else None)
    assert f"can't read {laid}/far.gguf" in failed["reason"]
    assert "put the files there, or set a source" in failed["reason"]
    cluster.shoal("model set", "far", "--from", source.url, "--timeout", 60)
    assert answer(cluster, "far")


def test_a_fleets_file_names_the_source(cluster, source, tmp_path):
    file = tmp_path / "fleet.yaml"
    file.write_text(f"models: {{folder: {{path: {NOWHERE}/folder, from: '{source.url}/folder'}}}}")
    cluster.shoal("apply", file, "--timeout", 60)
    wait_for("the model to be ready", lambda: replica(cluster, "folder").get("state") == "ready")
    assert answer(cluster, "folder")
    assert cluster.shoal("apply", file, "--timeout", 60).stderr == "The cluster already matches the file\n"
    assert cluster.shoal("plan", file, "--timeout", 20).returncode == 0
    file.write_text(f"models: {{far: {{path: {NOWHERE}/far.gguf, from: '{source.url}/far.gguf'}}}}")
    refused = cluster.shoal("apply", file, "--timeout", 60, check=False)
    assert f"its files are in {source.url}: set `from` to that" in refused.stderr


@pytest.fixture
def fleet(tmp_path):
    """One of each program, as service managers run them, and an operator elsewhere: nobody knows whose files are whose."""
    host = Host(tmp_path)
    host._add("operators", "operator")
    keys = tmp_path / "operator" / "keys"
    keys.mkdir(parents=True)
    for path in (keys / "members.json", tmp_path / "members.json"):
        path.write_text(json.dumps(host.members))
    (tmp_path / "operator.key").rename(keys / "operator.key")
    for service in (*host.coordinators, host.router):
        service.start()
    host.worker.options.update({"models-keep-s": 1, "on-term": "stop"})
    host.worker.start()
    host.operator = Cluster(tmp_path / "operator", "")
    yield host
    host.stop()


def test_a_hub_that_only_the_operator_knows_is_the_source(fleet, source, tmp_path, monkeypatch):
    hub = Hub()
    hub.add("team/tiny", source.folder / "folder")
    monkeypatch.setenv("HF_ENDPOINT", hub.url)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    added = fleet.operator.shoal("model add", "team/tiny", "--timeout", 60)
    model = added.stdout.strip()
    listed, = json.loads(fleet.operator.shoal("model ls", "-o", "json", "--timeout", 20).stdout)
    assert listed["from"] == f"{hub.url}/team/tiny/resolve/{COMMIT}"
    shutil.rmtree(tmp_path / ".cache/huggingface")  # as on any other machine
    asked = len(hub.asked)
    agent = tmp_path / "n1/agent.json"
    pid = json.loads(agent.read_text())["engines"][0]["pid"]
    os.kill(pid, signal.SIGKILL)
    wait_for("another engine", lambda: json.loads(agent.read_text())["engines"][0]["pid"] not in (0, pid))
    assert list((tmp_path / "n1/models").glob("*/model-00003-of-00003.safetensors"))
    wait_for("it to be ready", lambda: "requests" in replica(fleet.operator, model))
    assert len(hub.asked) > asked
    hub.close()


def test_a_router_sends_the_token_for_the_head_of_a_gated_gguf(source, tmp_path, monkeypatch, request):
    hub = Hub()
    request.addfinalizer(hub.close)
    hub.repos["team/gated"] = {"far-Q8_0.gguf": (source.folder / "far.gguf").read_bytes()}
    hub.gated.add("team/gated")
    for name, value in {"HF_ENDPOINT": hub.url, "HF_TOKEN": "secret", "HOME": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    operator = request.getfixturevalue("fleet").operator
    operator.shoal("model add", f"{NOWHERE}/far-Q8_0.gguf", "--from", f"{hub.url}/team/gated/resolve/{COMMIT}", "--timeout", 60)
    wait_for("the router's copy", lambda: list(tmp_path.glob("r1/models/*/far-Q8_0.gguf")))
    assert {headers.get("Authorization") for server, _, _, headers in hub.asked if server == "hub"} == {"Bearer secret"}


def test_models_that_nobody_uses_make_room(fleet, source, tiny_model, tmp_path):
    operator = fleet.operator
    operator.shoal("model add", tiny_model, "--timeout", 60)
    listed, = json.loads(operator.shoal("model ls", "-o", "json", "--timeout", 20).stdout)
    assert [file["name"] for file in listed["files"]] == [tiny_model.name]
    assert listed["from"] is None
    models = tmp_path / "n1" / "models"
    assert not list(models.glob("*/*.gguf")), "it was there"
    operator.shoal("model add", f"{NOWHERE}/far.gguf", "--from", source.url, "--timeout", 60)
    assert len(list(models.glob("*/far.gguf"))) == 1
    operator.shoal("model remove", "far", "--yes", "--timeout", 60)
    wait_for("its files to go", lambda: not list(models.glob("*/far.gguf")) and not list(models.glob(".gone-*")))
    assert len(list(models.glob("*.files"))) == 1, "the other one's list"

    fleet.worker.stop()
    fleet.worker.options["models-spare-mib"] = 1_000_000_000
    fleet.worker.start()
    refused = operator.shoal("model add", f"{NOWHERE}/far.gguf", "--from", source.url, "--timeout", 60, check=False)
    assert refused.returncode == 6
    assert "of which 1049 TB must stay free" in refused.stderr, refused.stderr
