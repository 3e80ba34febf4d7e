"""Embeddings and reranking with all-MiniLM-L6-v2. The peer is ONNX Runtime with a published export, as shoal's `--engine onnx`."""

import functools
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.bench.sweep.rows import Row, beside, cluster_with, prose

LOADS = {"one text of 12 words": (1, 12), "32 texts of 12 words": (32, 12), "48 texts of 120 words": (48, 120)}
Body = Callable[[list[str]], dict[str, Any]]
INTERFACES: dict[str, tuple[str, Body]] = {  # the path and the body
    "Embeddings": ("/v1/embeddings", lambda texts: {"model": "embed", "input": texts}),
    "Embeddings through KServe": ("/v2/models/embed/infer", lambda texts: {
        "inputs": [{"name": "input_text", "datatype": "BYTES", "shape": [len(texts)], "data": texts}]}),
    "Reranking": ("/v1/rerank", lambda texts: {"model": "embed", "query": prose(6), "documents": texts}),
}


def with_prose(body: Body, count: int, words: int) -> dict[str, Any]:
    return body([prose(words) for _ in range(count)])


def with_ids(count: int, tokens: int) -> dict[str, Any]:
    return {"model": "embed", "input": [random.choices(range(2000, 20000), k=tokens) for _ in range(count)]}


def measure(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    """Each side has a cluster of its own, since two models of one node would divide its cores."""
    onnx = ["--engine", "onnx", "--engine-path", f"onnx={has['onnxruntime']}", "--engine-arg=--pooling=mean"]
    with cluster_with(folder / "ours", has["embed"]) as (one, ours), cluster_with(folder / "theirs", has["embed-onnx"], *onnx) as (other, theirs):
        for cluster in one, other:
            cluster.shoal("model set", cluster.model_name, "--alias", "embed")
        requests = {f"{interface}, {load}": (path, functools.partial(with_prose, body, *size))
                    for interface, (path, body) in INTERFACES.items() for load, size in LOADS.items()}
        for tokens in 16, 128:  # which ONNX Runtime need not pad
            requests[f"Embeddings, 32 texts of exactly {tokens} tokens"] = ("/v1/embeddings", functools.partial(with_ids, 32, tokens))
        for what, request in requests.items():
            yield beside(what, ours.job(*request), {"ONNX Runtime": theirs.job(*request)})
