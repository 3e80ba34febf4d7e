"""Promise: for tokenizers of every kind, ids and decoded texts equal those of the packages `tokenizers` and
`sentencepiece`. SHOAL_TOKENIZER_TEXTS sets how many random texts each kind is tried with."""

import gzip
import os

import pytest

from tests.e2e.cluster import BIN
from tests.support.shared_data import shared
from tests.support import sentencepiece_kinds, tokenizer_kinds

COUNT = int(os.environ.get("SHOAL_TOKENIZER_TEXTS", "600"))
SHOAL = str(BIN / "shoal")


@pytest.fixture(scope="module")
def samples():
    return tokenizer_kinds.texts(COUNT)


@pytest.mark.long
def test_every_kind_of_tokenizer_json(samples):
    tried = 0
    for name, tokenizer in tokenizer_kinds.kinds():
        assert tokenizer_kinds.compare(SHOAL, tokenizer, samples) == [0, 0], name
        tried += 1
    assert tried >= 60


def test_every_kind_of_sentencepiece_model(samples):
    for name, model in sentencepiece_kinds.kinds():
        assert sentencepiece_kinds.compare(SHOAL, model, samples) == [0, 0], name


def test_a_published_sentencepiece_model(samples):
    path = shared("tokenizers/mistral-v1/tokenizer.model.v1.gz")
    assert sentencepiece_kinds.compare(SHOAL, gzip.decompress(path.read_bytes()), samples) == [0, 0]
