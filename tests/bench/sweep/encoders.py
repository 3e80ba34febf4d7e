"""Embeddings and reranking with all-MiniLM-L6-v2. The peer is ONNX Runtime with a published export, behind the same router."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.bench.sweep.rows import Job, Row, beside, cluster_with, prose

LOADS = {"one text of 12 words": (1, 12), "32 texts of 12 words": (32, 12), "48 texts of 120 words": (48, 120)}
Body = Callable[[str, list[str]], dict[str, Any]]
INTERFACES: dict[str, tuple[str, Body]] = {  # the path and the body
    "Embeddings": ("/v1/embeddings", lambda model, texts: {"model": model, "input": texts}),
    "Embeddings through KServe": ("/v2/models/{}/infer", lambda _, texts: {
        "inputs": [{"name": "input_text", "datatype": "BYTES", "shape": [len(texts)], "data": texts}]}),
    "Reranking": ("/v1/rerank", lambda model, texts: {"model": model, "query": prose(6), "documents": texts}),
}


def measure(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    with cluster_with(folder, has["embed"], "--engine-path", f"onnx={has['onnxruntime']}") as (cluster, client):
        cluster.shoal("model set", cluster.model_name, "--alias", "embed")
        cluster.shoal("model add", has["embed-onnx"], "--name", "embed-onnx", "--engine", "onnx", "--engine-arg=--pooling=mean")

        def job(model: str, path: str, body: Body, count: int, words: int) -> Job:
            return client.job(path.format(model), lambda: body(model, [prose(words) for _ in range(count)]))

        for interface, how in INTERFACES.items():
            for load, size in LOADS.items():
                yield beside(f"{interface}, {load}", job("embed", *how, *size), {"ONNX Runtime": job("embed-onnx", *how, *size)})
