"""--engine onnx with the real ONNX Runtime, on tiny graphs of our own. test_onnx_models has published models."""

import json
import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, is_alive, wait_for
from tests.e2e.hub import Hub
from tests.e2e.source import Source
from tests.e2e.tools import fetched_tool
from tests.support.onnx_graphs import CONTEXT, F16, I32, TOKENIZERS, TinyGraph

TINY = TinyGraph()
TEXTS = [" ".join("shoalfish"[(i + k) % 9] for k in range(1 + i * 7 % (CONTEXT - 2))) for i in range(100)]


@pytest.fixture(scope="module")
def library():
    return fetched_tool("onnxruntime")


@pytest.fixture(scope="module")
def started(tmp_path_factory, library):
    folder = tmp_path_factory.mktemp("onnx")
    TINY.write(folder / "minnow")
    cluster = Cluster(folder / "cluster", folder / "minnow", "--coordinators", 1, "--nodes", 2, "--replicas", 2,
                      "--engine", "onnx", "--engine-path", f"onnx={library}").up()
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


@pytest.fixture
def cluster(started):
    yield started
    started.shoal("model remove", "m", "--yes", check=False)


def add(cluster, model, *options, check=True):
    return cluster.shoal("model add", model, "--engine", "onnx", "--name", "m", "--timeout", 60, *options, check=check)


def assert_vectors(cluster, model, graph=TINY, pooling="mean", texts=TEXTS[:9], within=1e-5):
    answer = cluster.client.embeddings.create(model=model, input=texts)
    np.testing.assert_allclose([each.embedding for each in answer.data], [graph.vector(text, pooling) for text in texts],
                               atol=within)


def shoal(*words):
    return subprocess.run([BIN / "shoal", *words], capture_output=True, text=True, check=True).stdout


def test_texts_of_all_lengths_get_their_own_vectors(started):
    assert_vectors(started, "minnow", texts=TEXTS)
    with pytest.raises(openai.BadRequestError, match=str(CONTEXT)):
        started.client.embeddings.create(model="minnow", input="a " * (CONTEXT - 1))
    with pytest.raises(openai.BadRequestError, match="use /v1/embeddings"):
        started.client.completions.create(model="minnow", prompt="a")


def test_a_dynamically_quantized_graph_keeps_texts_apart(cluster, tmp_path):
    def vectors(texts):
        return [each.embedding for each in cluster.client.embeddings.create(model="m", input=texts).data]

    add(cluster, TINY.write(tmp_path, quantizes=True), "--engine-arg=--pooling=mean")
    texts = [f"{letter} {letter}" for letter in "shoalfi"]
    assert vectors(texts) == [vectors([text])[0] for text in texts]


def test_nodes_and_show_name_it(started):
    assert "onnx 1.32.0" in started.shoal("node ls").stdout
    assert "serve it with --engine onnx" in shoal("show", started.model / "onnx/model.onnx")
    shown = json.loads(shoal("show", started.model / "onnx/model.onnx", "-o", "json"))
    assert (shown["model"], shown["family"], shown["embedding"], shown["context"]) == ("minnow", "minnow", 12, CONTEXT)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM], ids=["kill", "drain"])
def test_no_request_fails_when_an_engine_ends(started, number):
    wait_for("both replicas", lambda: started.metric("shoal_replicas_serving") == 2)
    pid = started.engine("n1")
    with ThreadPoolExecutor(4) as pool:
        asked = [pool.submit(assert_vectors, started, "minnow", texts=TEXTS) for _ in range(12)]
        asked[0].result()
        os.kill(pid, number)
        for each in asked:
            each.result()
    wait_for("the engine's end", lambda: not is_alive(pid))
    started.ready(2)


def test_a_reranker_gets_the_types_of_its_pairs(cluster, tmp_path):
    graph = TinyGraph(2, ranks=True)
    add(cluster, graph.write(tmp_path, "model.onnx", integers=I32))
    documents = [text[:50] for text in TEXTS[:12]]
    results = cluster.client.post("/rerank", cast_to=object, body={"model": "m", "query": "a b", "documents": documents,
                                                                   "use_activation": False})["results"]
    assert {each["index"]: each["relevance_score"] for each in results} == pytest.approx(
        {i: graph.score("a b", text) for i, text in enumerate(documents)}, abs=1e-5)


def test_pooling_is_the_folders_or_the_arguments_or_the_graphs(cluster, tmp_path):
    TINY.write(tmp_path, floats=F16, says_pooling=False)
    assert "--engine-arg=--pooling=mean, cls or last" in " ".join(add(cluster, tmp_path, check=False).stderr.split())
    shutil.copy(tmp_path / "config.json", tmp_path / "onnx")  # as publishers do
    shutil.copy(TOKENIZERS / "xlm-roberta/modules.json", tmp_path)
    shutil.copytree(TOKENIZERS / "xlm-roberta/1_Pooling", tmp_path / "1_Pooling")
    add(cluster, tmp_path)
    assert_vectors(cluster, "m", pooling="cls", within=1e-3)
    cluster.shoal("model set", "m", "--engine-arg=--pooling=last", "--timeout", 60)
    assert_vectors(cluster, "m", pooling="last", within=1e-3)
    pooled = TINY.write(tmp_path / "pooled", output="sentence_embedding", says_pooling=False)
    cluster.shoal("model set", "m", "--path", pooled, "--engine-arg", "", "--timeout", 60)
    assert_vectors(cluster, "m", pooling="cls")


def test_a_name_brings_one_graph_with_its_data(cluster, tmp_path, monkeypatch, request):
    other, hub = TinyGraph(3), Hub()
    request.addfinalizer(hub.close)
    TINY.write(tmp_path / "repo")
    other.write(tmp_path / "repo", "onnx/model_small.onnx", data="Constant_7")
    (tmp_path / "repo/model.safetensors").write_text("not wanted")
    hub.add("team/tiny", tmp_path / "repo")
    monkeypatch.setenv("HF_ENDPOINT", hub.url)
    monkeypatch.setenv("HF_HUB_CACHE", str(tmp_path / "cache"))
    assert "onnx/model.onnx, onnx/model_small.onnx" in add(cluster, "team/tiny:large", check=False).stderr
    add(cluster, "team/tiny:small")
    assert_vectors(cluster, "m", other)
    snapshot = next(tmp_path.glob("cache/models--team--tiny/snapshots/*"))

    def here():
        return sorted(path.name for path in snapshot.rglob("*") if path.is_file())

    assert here() == ["Constant_7", "config.json", "config.json", "model_small.onnx", "modules.json", "tokenizer.json"]
    cluster.shoal("model remove", "m", "--yes")
    assert Path(shoal("pull", "team/tiny", "--engine", "onnx").strip()) == snapshot / "onnx/model.onnx"
    shoal("rm", next(word for word in shoal("models", "--local").split() if word.endswith("model_small.onnx")))
    assert here() == ["config.json", "config.json", "model.onnx", "modules.json", "tokenizer.json"]


@pytest.mark.parametrize("by_http", [True, False], ids=["http", "folder"])
def test_nodes_fetch_a_graph_with_its_data_and_routers_neither(cluster, tmp_path, request, by_http):
    graph, source = TinyGraph(4 + by_http), Source(tmp_path)
    request.addfinalizer(source.close)
    graph.write(tmp_path, data=f"data{by_http}")
    add(cluster, "/nowhere/tiny/onnx/model.onnx", "--from", source.url if by_http else tmp_path, "--replicas", 2)
    assert_vectors(cluster, "m", graph)
    assert sorted(path.parts[-5] for path in cluster.folder.glob(f"*/models/*/onnx/data{by_http}")) == ["n1", "n2"]


def test_a_fleet_file_may_name_a_folder(cluster, tmp_path):
    TINY.write(tmp_path)
    file = tmp_path / "fleet.yaml"
    file.write_text(f"models: {{m: {{path: {tmp_path}, engine: onnx}}}}")
    cluster.shoal("apply", file, "--timeout", 60)
    assert_vectors(cluster, "m")
    assert cluster.shoal("apply", file, "--timeout", 60).stderr == "The cluster already matches the file\n"


@pytest.mark.parametrize(("written", "options", "said"), [
    ({"config": {"architectures": ["MinnowForCausalLM"]}, "says_pooling": False}, [], "the model generates text"),
    ({"config": {"architectures": ["MinnowForSequenceClassification"], "num_labels": 3}}, [], "with 3 labels"),
    ({}, ["--layout", "tp=2"], "takes no --url, --layout"),
    ({"more_inputs": ["past_key_values.0.key"]}, [], "exported to generate text"),
])
def test_what_cannot_run_is_refused_with_its_reason(cluster, tmp_path, written, options, said):
    done = add(cluster, TINY.write(tmp_path, **written), *options, check=False)
    assert done.returncode != 0
    assert said in done.stderr


def test_path_and_engine_must_agree(started, tmp_path):
    graph = TINY.write(tmp_path, data="weights")
    assert "serve it with --engine onnx" in started.shoal("model add", graph, check=False).stderr
    assert "only --engine onnx runs" in started.shoal("model set", "minnow", "--engine", "vllm", check=False).stderr
    assert "has no .onnx file" in add(started, TOKENIZERS / "bert", check=False).stderr
    (graph.parent / "weights").unlink()
    assert "weights is missing" in add(started, graph, check=False).stderr
    graph.write_bytes(graph.read_bytes()[:-40])
    assert "cut short" in add(started, graph, check=False).stderr


@pytest.mark.parametrize(("written", "options", "said"), [
    ({"more_inputs": ["pixel_values"]}, [], "takes pixel_values, but shoal gives only"),
    ({"sizes": (1, 16)}, [], "both axes dynamic"),
    ({"output": "other"}, [], "no output last_hidden_state, only other; name one"),
    ({"config": {"dim": 13}}, [], "rows of 12, but config.json describes vectors of 13"),
    ({"config": {"max_position_embeddings": 64}}, [], "fails on 1 × 64 tokens"),
    ({"integers": F16}, [], "can't load the graph"),
    ({}, ["--engine-arg=--pooling=max"], "mean"),
    ({}, ["--engine-arg=--provider=cuda"], "start the node with --device cuda"),
    ({}, ["--device", "cuda:0"], "can't use CUDA; install onnxruntime-gpu"),  # never the CPU instead
    ({}, ["--device", "cuda:0", "--engine-arg=--provider=tensorrt"], "can't use TensorRT; install onnxruntime-gpu"),
    ({}, ["--engine-program", "/nowhere/libonnxruntime.so"], "pip install onnxruntime"),
    ({}, ["--engine-program", "libm.so.6"], "OrtGetApiBase"),
])
def test_an_engine_that_cannot_start_says_what_to_do(started, library, tmp_path, written, options, said):
    """Started by hand, since an agent tries three times."""
    command = Path(f"/proc/{wait_for('an engine', lambda: started.engine('n2'))}/cmdline").read_text().split("\0")
    keys = [word for flag in ("--identity", "--members") for word in (flag, command[command.index(flag) + 1])]
    program = [] if "--engine-program" in options else ["--engine-program", library]
    done = subprocess.run([BIN / "shoal-engine", *keys, "--model", TINY.write(tmp_path, **written), "--engine", "onnx",
                           *program, *options], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    assert said in done.stderr


@pytest.mark.long
def test_an_engine_that_hangs_in_the_library_is_restarted(cluster, tmp_path):
    add(cluster, TINY.write(tmp_path, hangs=True), "--stall-s", 2)
    assert_vectors(cluster, "m")
    with pytest.raises(openai.APIError):
        cluster.client.embeddings.create(model="m", input="z", timeout=1)
    wait_for("the agent's verdict", lambda: ": hung" in cluster.shoal("logs").stdout)
    wait_for("another engine", lambda: cluster.metric("shoal_replicas_serving") == 3)
    assert_vectors(cluster, "m")


@pytest.mark.long
def test_an_agent_finds_the_library_of_a_virtual_environment(tmp_path, library, monkeypatch):
    """It leaves no telemetry, which would keep an identifier in the home."""
    for name in ("home", "venv/bin", "venv/lib/python3.11/site-packages"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setenv("PATH", f"{tmp_path}/venv/bin")
    (tmp_path / "venv/lib/python3.11/site-packages/onnxruntime").symlink_to(Path(library).parents[1])
    cluster = Cluster(tmp_path / "cluster", TINY.write(tmp_path), "--coordinators", 1, "--nodes", 1, "--engine", "onnx").up()
    cluster.down()
    assert not [path for path in (tmp_path / "home").rglob("*") if "shoal" not in str(path.relative_to(tmp_path))
                and path.is_file()]
