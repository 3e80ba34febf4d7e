"""Promise: a GGUF's own tokenizer of the kinds `bert`, `t5` and `gemma4`, and with the rules of Qwen3.5 and Kimi,
gives the ids and texts that `tokenizers` and `sentencepiece` give for the same vocabulary;
a kind that isn't known is refused by its name."""

import subprocess

import pytest

from tests.e2e.cluster import BIN
from tests.support import gguf_kinds, tokenizer_kinds
from tests.support.model_files import write_gguf

SHOAL = str(BIN / "shoal")
CASES = {name: compare for name, compare, _ in gguf_kinds.cases()}


@pytest.mark.parametrize("name", CASES)
def test_ids_and_texts(name):
    samples = [*tokenizer_kinds.texts(400), "a<tool>b</tool> <tool>", "[MASK]x [SEP] [unused0]", "</s> <c>x", "x" * 101,
               "\u4f60\u597d e\u0301 \u00e9 \u00c9 Don't"]
    seen = []
    assert CASES[name](SHOAL, samples, seen.append) == [0, 0], seen[:3]


def test_what_is_refused(tmp_path):
    path = tmp_path / "model.gguf"
    for metadata, says in (({**gguf_kinds.wordpiece(gguf_kinds.bert()), "tokenizer.ggml.model": "rwkv"}, "rwkv"),
                           ({**gguf_kinds.wordpiece(gguf_kinds.bert()), "tokenizer.ggml.model": "t5"}, "scores")):
        write_gguf(path, metadata, {})
        done = subprocess.run([SHOAL, "tokenize", str(path), "a"], capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode != 0 and says in done.stderr, done
