"""Encoders answer /v1/embeddings: each text as a whole, with the vector that transformers gives for it."""

import subprocess

import numpy as np
import openai
import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.e2e.fleet import Fleet, in_parallel
from tests.support.families import read_tensors

MODEL = ROOT / "tests/unit/worker/encoders/bert"  # of letters, with the mean of all tokens and up to 310 of them


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), MODEL, engine_options=["--step-tokens", 64])
    yield fleet
    fleet.stop()


def embed(fleet, asked):
    return [one.embedding for one in fleet.client().embeddings.create(model="tiny", input=asked).data]


def texts_of_transformers():
    expected = read_tensors(MODEL / "expected.safetensors")
    ends = np.cumsum(expected["lengths"][0].astype(int))
    return [ids.astype(int).tolist() for ids in np.split(expected["ids"][0], ends[:-1])], expected["mean"]


def test_vectors_are_those_of_transformers(fleet):
    texts, want = texts_of_transformers()
    assert len(texts[-1]) == 300  # more than a step may have: it comes in parts, and is computed whole
    got = embed(fleet, texts)
    assert np.abs(np.array(got) - want).max() < 1e-6
    # Beside others, and after texts that begin alike, a text has the same bits.
    alone = in_parallel([lambda text=text: embed(fleet, [text])[0] for text in texts * 4], 8)
    assert alone == got * 4


def test_a_text_gets_its_special_tokens(fleet):
    done = subprocess.run([BIN / "shoal", "tokenize", MODEL, "a shoal of fish"],
                          capture_output=True, text=True, check=True)
    ids = [int(word) for word in done.stdout.split()]
    assert (ids[0], ids[-1]) == (2, 3)  # [CLS] and [SEP]
    assert embed(fleet, "a shoal of fish") == embed(fleet, [ids])


def test_a_text_longer_than_the_context_is_refused(fleet):
    assert len(embed(fleet, [[7] * 310])[0]) == 36
    with pytest.raises(openai.BadRequestError, match="maximum context length is 310"):
        embed(fleet, [[7] * 311])


def test_it_writes_no_text(fleet):
    with pytest.raises(openai.BadRequestError, match="is an embedding model and does not generate text: use /v1/embeddings"):
        fleet.client().chat.completions.create(model="tiny", messages=[{"role": "user", "content": "Hi"}])
