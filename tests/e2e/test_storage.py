"""The cluster fetches models, and the command only names them. Only the three workers have credentials."""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from tests.e2e.bucket import KEYS, SESSION, Store, set_environment
from tests.e2e.cluster import wait_for
from tests.e2e.hub import COMMIT, Hub
from tests.e2e.swarm import Nodes, answer
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("storage")
    (folder / "store/models").mkdir(parents=True)
    hub, store = Hub(), Store(folder / "store")
    with pytest.MonkeyPatch.context() as monkeypatch:
        set_environment(monkeypatch, HF_ENDPOINT=hub.url, AWS_ENDPOINT_URL=store.url, HOME=folder / "laptop")
        nodes = Nodes(folder, HF_TOKEN="secret", AWS_SESSION_TOKEN=SESSION, **KEYS)
        nodes.hub, nodes.store, nodes.bucket, nodes.shoal = hub, store, folder / "store/models", nodes.operator.shoal
        try:
            nodes.workers["n3"].write(engine_path=f"vllm={scripted_server.install(folder, 'vllm')}")
            nodes.join("n2", "n3")
            nodes.shoal("tenant add", "default")
            yield nodes
        finally:
            nodes.stop()
            hub.close()
            store.close()


def exported(site, name):
    return yaml.safe_load(site.shoal("export").stdout)["models"][name]


def fleet_file(site, **models):
    (site.folder / "fleet.yaml").write_text(yaml.safe_dump({"models": models}))
    return site.folder / "fleet.yaml"


def refusal(site, *words):
    done = site.shoal(*words, check=False)
    assert done.returncode != 0
    return done.stderr


def test_a_named_model_leaves_the_hub_once_and_never_reaches_the_operator(site, tmp_path):
    TinyModel(1).write(tmp_path, "F32", shards=2)
    site.hub.add("team/Tiny", tmp_path)
    site.hub.gated.add("team/Tiny")
    added = site.shoal("model add", "team/Tiny", "--replicas", 3)
    assert added.stdout == "tiny\n" and re.search(r"team/Tiny on n\d +\d+ %", added.stderr)
    assert answer(site, "team/Tiny")
    record = exported(site, "tiny")
    assert record == {"path": f"hf://team/Tiny/resolve/{COMMIT}", "replicas": 3}
    site.shoal("apply", fleet_file(site, copy={"path": record["path"]}, again={"path": "hf.co/team/Tiny"}))
    site.shoal("plan", fleet_file(site, tiny={"path": "team/Tiny"}, copy={"path": f"team/Tiny@{COMMIT}"}))  # no changes
    assert len(site.hub.fetched()) == len(set(site.hub.fetched())) >= 2
    assert all("Authorization" in headers for server, _, _, headers in site.hub.asked if server == "hub"), "only workers ask"
    assert not list(site.folder.glob("laptop/**/*.safetensors"))


@pytest.mark.long
def test_nodes_get_the_same_bytes_after_the_bucket_has_changed(site):
    folder, url = site.bucket / "r&d/tuned v3+", "s3://models/r&d/tuned v3+"
    folder.parent.mkdir()
    TinyModel(2).write(folder, "F32", shards=3)
    shard = next(folder.glob("*.safetensors"))
    first = shard.read_bytes()
    site.shoal("apply", fleet_file(site, tuned={"path": url}))
    TinyModel(3).write(folder, "F32", shards=3)
    site.shoal("apply", fleet_file(site, tuned={"path": url, "replicas": 3}))
    assert [site.files(node, shard.name).read_bytes() == first for node in site.workers] == [True] * 3
    assert site.store.whole(str(shard.relative_to(site.store.folder))) == 1
    assert answer(site, "tuned")
    path = exported(site, "tuned")["path"]
    assert re.match(r"s3://models@[0-9a-f]{12}/", path)
    site.shoal("model set", "tuned", "--path", url, "--replicas", 1)
    assert exported(site, "tuned")["path"] != path
    assert "no longer has the weights of revision" in refusal(site, "model add", path)


@pytest.mark.long
def test_another_engine_gets_the_further_files_that_it_reads(site):
    TinyModel(8).write(site.bucket / "moved", "F32")
    (site.bucket / "moved/preprocessor_config.json").write_text("{}")
    site.shoal("model add", "s3://models/moved")
    site.shoal("model set", "moved", "--engine", "vllm")
    assert site.files("n3", "preprocessor_config.json")


def test_an_upload_during_the_download_is_noticed(site):
    TinyModel(4).write(site.bucket / "moving", "F32")
    site.store.holds_at = 1 << 16
    with ThreadPoolExecutor() as pool:
        added = pool.submit(refusal, site, "model add", "s3://models/moving")
        wait_for("the weights", lambda: added.done() or any(sent.name == "models/moving/model.safetensors" for sent in site.store.sent))
        TinyModel(5).write(site.bucket / "moving", "F32")
        site.store.goes_on.set()
        assert "changed during the download" in added.result()
    assert not list(site.folder.glob("n?/models/import-*"))


def test_a_path_that_only_one_worker_has_serves_through_a_router_without_it(site):
    TinyModel(6).write(site.folder / "home-n2/shared", "F32")
    site.shoal("model add", "/proc/self/cwd/shared", "--replicas", 2)  # each program has its own folder
    assert answer(site, "shared")


def test_nodes_that_all_lack_the_files_take_one_copy_and_status_names_a_refusal(site, monkeypatch):
    TinyModel(7).write(site.bucket / "lost.gguf", "Q8_0")
    site.shoal("model add", "s3://models/lost.gguf", "--on", "rack=none", "--detach")
    [kept] = site.folder.glob("n?/models/*/lost.gguf")
    shutil.rmtree(kept.parent)
    kept.parent.with_suffix(".here").unlink()
    (kept.parents[1] / "seeded").touch()  # the agent looks at its folder again
    wait_for("the agent", lambda: not (kept.parents[1] / "seeded").exists())
    monkeypatch.setattr(site.store, "secret", "rotated")
    site.shoal("model set", "lost", "--on", "", "--replicas", 3, "--detach")
    wait_for("the reason", lambda: "check AWS_SECRET_ACCESS_KEY" in json.dumps(site.operator.rows("replica")))
    monkeypatch.undo()
    wait_for("the files", lambda: all(site.files(node, "lost.gguf") for node in site.workers))
    assert site.store.whole("models/lost.gguf") == 2


def test_mistakes_name_the_node_and_no_secret(site, monkeypatch):
    models = site.shoal("export").stdout
    for model, why in [("team/typo", "team/typo"), ("s3://typo/x", "NoSuchBucket"), ("s3://models/typo", "has no model")]:
        assert re.search(rf"node n\d: .*{why}", refusal(site, "model add", model))
    monkeypatch.setattr(site.store, "secret", "rotated")
    said = refusal(site, "model add", "s3://models/x")
    assert site.store.url in said and "check AWS_SECRET_ACCESS_KEY" in said
    assert site.shoal("export").stdout == models
    assert "hidden" not in said
    written = [*site.folder.glob("*.log"), *site.folder.glob("c1/**/*")]
    assert not [path for path in written if path.is_file() and b"hidden" in path.read_bytes()]


@pytest.mark.parametrize(("name", "kept", "flags", "chosen"), [
    ("mistral", ["params.json", "consolidated-1.safetensors", "consolidated.safetensors.index.json"], [], "consolidated-1.safetensors"),
    ("both", ["config.json", "model.safetensors", "params.json", "consolidated.safetensors"], ["--engine-arg=--load-format=mistral"],
     "consolidated.safetensors"),
    ("gptq", ["config.json", "gptq_model-4bit-128g.safetensors"], [], "gptq_model-4bit-128g.safetensors")])
def test_another_server_gets_the_weights_that_it_loads(site, tmp_path, name, kept, flags, chosen):
    TinyModel(1).write(tmp_path, "F32")
    files = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    by_ending = {".safetensors": files.pop("model.safetensors"), ".index.json": json.dumps({"weight_map": {"a": chosen}}).encode(),
                 ".json": files.pop("config.json")}
    site.hub.repos[f"team/{name}"] = files | {one: next(data for end, data in by_ending.items() if one.endswith(end)) for one in kept}
    long_name = name.ljust(70, "x")  # too long for the path of a socket
    assert chosen in site.shoal("model add", f"hf://models/team/{name}", "--name", long_name, "--engine", "vllm", *flags).stderr
    assert [path.name for path in site.files("n3", chosen).parent.glob("*.safetensors")] == [chosen] and answer(site, long_name)
    assert list(site.folder.glob("n3/jobs/.*/server.sock")), "a server in a container can open that"
    if name == "gptq":
        assert "no consolidated" in refusal(site, "model set", long_name, "--engine-arg=--load-format=mistral")
    site.shoal("model remove", long_name, "--yes")
    wait_for("the sockets' removal", lambda: not list(site.folder.glob("n3/jobs/.*")))
