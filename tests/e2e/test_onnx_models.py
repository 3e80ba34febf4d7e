"""--engine onnx with published models: beside our own encoder, and beside transformers for what that lacks.

tools/test does not fetch the exporter (2 GB) or its models. Run this file once with pytest and a network to get them.
"""

import json
import subprocess

import numpy as np
import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster
from tests.e2e.tools import fetched_tool, pulled

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
TEXTS = ["Fish.", "A shoal of herring turns as one.", "Ärger über 3,5 % Zinsen in 東京", "How do routers pick a replica?",
         "The leader compares the desired state with the heartbeats of the agents. " * 12]
QUERY = "What do herring do?"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("published"), pulled("sentence-transformers/all-MiniLM-L6-v2"),
                      "--coordinators", 1, "--nodes", 1, "--engine-path", f"onnx={fetched_tool('onnxruntime')}").up()
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


def vectors(cluster, model):
    return [each.embedding for each in cluster.client.embeddings.create(model=model, input=TEXTS).data]


def add_export(cluster, name, folder, texts):
    """Returns transformers' results."""
    done = subprocess.run([fetched_tool("onnx"), ROOT / "tests/support/onnx_export.py", pulled(name, "--engine", "vllm"),
                           folder], input=json.dumps(texts), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    cluster.shoal("model add", folder, "--engine", "onnx", "--timeout", 120)
    return json.loads(done.stdout)


def test_minilm_gives_the_vectors_of_our_own_encoder(cluster):
    graph = pulled("Xenova/all-MiniLM-L6-v2", "--engine", "onnx")
    cluster.shoal("model add", graph, "--engine", "onnx", "--engine-arg=--pooling=mean", "--name", "minilm", "--timeout", 120)
    np.testing.assert_allclose(vectors(cluster, "minilm"), vectors(cluster, cluster.model_name), atol=1e-5)


def test_mpnet_which_our_encoder_lacks(cluster, tmp_path):
    expected = add_export(cluster, "sentence-transformers/all-mpnet-base-v2", tmp_path / "mpnet", TEXTS)
    np.testing.assert_allclose(vectors(cluster, "mpnet"), expected, atol=1e-5)


def test_a_reranker(cluster, tmp_path):
    expected = add_export(cluster, "cross-encoder/ms-marco-MiniLM-L6-v2", tmp_path / "marco", [[QUERY, text] for text in TEXTS])
    results = cluster.client.post("/rerank", cast_to=object, body={"model": "marco", "query": QUERY, "documents": TEXTS})
    assert {each["index"]: each["relevance_score"] for each in results["results"]} == pytest.approx(
        dict(enumerate(expected)), abs=1e-3)
