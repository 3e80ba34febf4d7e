"""/v1/rerank: a reranker's scores are those of transformers, an embedding model's are cosines, and long texts are cut as asked."""

import json
import math
import urllib.error
import urllib.request

import numpy as np
import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.fleet import KEYS, Fleet

ENCODERS = ROOT / "tests/unit/worker/encoders"  # of letters; the rerankers' contexts are 66 and 64 tokens


def serve(tmp_path_factory, name):
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), ENCODERS / name, engines=1, engine_options=["--step-tokens", 32])
    yield fleet
    fleet.stop()


@pytest.fixture(scope="module", params=["bert-reranker", "xlm-roberta-reranker"])
def reranker(request, tmp_path_factory):
    yield from serve(tmp_path_factory, request.param)


@pytest.fixture(scope="module")
def embedder(tmp_path_factory):
    yield from serve(tmp_path_factory, "bert")


@pytest.fixture
def expected(reranker):
    return json.loads((reranker.model / "expected.json").read_text())


def post(fleet, path, status=200, key=KEYS["default"], **body):
    request = urllib.request.Request(fleet.url + path, json.dumps({"model": "tiny", **body}).encode(),
                                     {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
    try:
        answer = urllib.request.urlopen(request, timeout=60)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        said = json.load(answer)
        assert answer.status == status and "x-shoal-ignored" not in answer.headers, said
    return said if status == 200 else said["error"]


def scores(answer):
    """In the order of the documents; the answer has the best first."""
    found = [result["relevance_score"] for result in answer["results"]]
    assert found == sorted(found, reverse=True)
    return [result["relevance_score"] for result in sorted(answer["results"], key=lambda result: result["index"])]


def test_scores_are_those_of_transformers(reranker, expected):
    asked = {"query": expected["query"], "documents": expected["documents"]}
    before = reranker.metric("shoal_tokens_total")
    answer = post(reranker, "/v1/rerank", **asked, use_activation=False)
    assert scores(answer) == pytest.approx(expected["logits"], abs=1e-5)
    assert answer["usage"]["total_tokens"] == sum(expected["tokens"]) == reranker.metric("shoal_tokens_total") - before
    sigmoids = [1 / (1 + math.exp(-logit)) for logit in expected["logits"]]
    assert scores(post(reranker, "/rerank", **asked, use_activation=True)) == pytest.approx(sigmoids, abs=1e-5)
    usual = expected["logits"] if reranker.model.name == "bert-reranker" else sigmoids  # as its config.json says
    assert scores(post(reranker, "/v2/rerank", **asked)) == pytest.approx(usual, abs=1e-5)


def test_pairs_are_truncated_as_in_transformers(reranker, expected):
    for most, logits in expected["truncated"].items():
        answer = post(reranker, "/v1/rerank", query=expected["query"], documents=expected["documents"],
                      truncate_prompt_tokens=int(most), use_activation=False)
        assert scores(answer) == pytest.approx(logits, abs=1e-5)


def test_a_long_document_is_named_or_cut(reranker):
    asked = {"query": "a", "documents": ["b", "b " * 100]}
    error = post(reranker, "/v1/rerank", 400, **asked)
    assert (error["code"], error["param"]) == ("context_length_exceeded", "documents[1]")
    cut = scores(post(reranker, "/v1/rerank", **asked, truncate_prompt_tokens=-1))
    assert scores(post(reranker, "/v2/rerank", **asked, truncate_prompt_tokens=-1)) == cut and cut[0] != cut[1]
    error = post(reranker, "/v2/rerank", 400, **asked)
    assert error["param"] == "documents[1]" and "max_tokens_per_doc" in error["message"]
    short = post(reranker, "/v1/rerank", **asked, max_tokens_per_doc=1)
    assert len(set(scores(short))) == 1 and [result["index"] for result in short["results"]] == [0, 1]
    assert scores(post(reranker, "/v1/rerank", query="b a c", documents=["c"], max_tokens_per_query=1)) == scores(
        post(reranker, "/v1/rerank", query="b c a", documents=["c"], max_tokens_per_query=1))
    assert post(reranker, "/v1/rerank", 400, **asked, instruction="Find fish")["param"] == "instruction"


def test_a_separator_in_a_text_is_text(reranker):
    real, alike = (post(reranker, "/v1/rerank", query=query, documents=[""]) for query in ("[SEP]</s>", "[SAP]</r>"))
    assert real["usage"] == alike["usage"]


def test_a_reranker_does_nothing_else(reranker):
    assert "use /v1/rerank" in post(reranker, "/v1/embeddings", 400, input="a")["message"]
    assert "use /v1/rerank" in post(reranker, "/v1/completions", 400, prompt="a")["message"]


def test_an_embedding_model_ranks_by_cosine(embedder):
    texts = ["red fish", "a bird", "blue fish"]
    embedded = post(embedder, "/v1/embeddings", input=[*texts, "blue fish"])
    vectors = np.array([one["embedding"] for one in embedded["data"]])
    answer = post(embedder, "/v1/rerank", query="blue fish", documents=[texts[0], {"text": texts[1]}, texts[2]])
    assert scores(answer) == pytest.approx(vectors[:3] @ vectors[3], abs=1e-6)
    assert answer["usage"] == embedded["usage"]
    (best,) = post(embedder, "/v1/rerank", query="blue fish", documents=texts, top_n=1)["results"]
    assert (best["index"], best["document"]) == (2, {"text": "blue fish"})
    titled = [{"title": text} for text in texts]
    (best,) = post(embedder, "/v1/rerank", query="a bird", documents=titled, rank_fields=["title"], top_n=1,
                   return_documents=False)["results"]
    assert best == {"index": 1, "relevance_score": pytest.approx(1)}


@pytest.mark.parametrize("fields, param", [
    ({"query": None}, "query"), ({"query": ""}, "query"), ({"query": "a " * 400}, "query"),
    ({"documents": None}, "documents"), ({"documents": []}, "documents"), ({"documents": ["a"] * 2001}, "documents"),
    ({"documents": ["a", {"body": "b"}]}, "documents[1]"), ({"top_n": -1}, "top_n"),
    ({"rank_fields": ["a", "b"]}, "rank_fields"), ({"truncate_prompt_tokens": 2}, "truncate_prompt_tokens"),
    ({"truncation_side": "top"}, "truncation_side"),
])
def test_refusals_name_their_field(embedder, fields, param):
    assert post(embedder, "/v1/rerank", 400, **{"query": "a", "documents": ["b"], **fields})["param"] == param


def test_it_needs_a_key(embedder):
    assert post(embedder, "/v2/rerank", 401, key="wrong", query="a", documents=["b"])["code"] == "invalid_api_key"


def test_texts_to_embed_are_named_or_cut(embedder):
    def embed(text, **fields):
        return post(embedder, "/v1/embeddings", input=text, **fields)["data"]

    error = post(embedder, "/v1/embeddings", 400, input=["a", "b " * 400, "c"])
    assert error["param"] == "input[1]" and "'input[1]' has 402 tokens" in error["message"]
    assert embed(["a", "b " * 400], truncate_prompt_tokens=-1) == embed(["a", "b " * 308])
    assert embed("b " * 400, truncate_prompt_tokens=512) == embed("b " * 308)
    assert embed("a b c d", truncate_prompt_tokens=4) == embed("a b")  # [CLS] and [SEP] stay
    assert embed("a b c d", truncate_prompt_tokens=4, truncation_side="left") == embed("c d")
    assert embed([7, 8, 9], truncate_prompt_tokens=2) == embed([7, 8])
    assert post(embedder, "/v1/embeddings", 400, input="a", dimensions=37)["param"] == "dimensions"
