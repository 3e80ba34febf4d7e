"""Promise: a model folder without tokenizer.json is read from vocab.json and merges.txt, or from vocab.txt, with the ids
and texts that the package `tokenizers` gives for the same files and the rules of the class that tokenizer_config.json
names."""

import gzip
import json

import pytest
from tokenizers import AddedToken, Regex, Tokenizer, decoders, models, normalizers, pre_tokenizers, processors

from tests.e2e.cluster import BIN
from tests.support.shared_data import shared
from tests.support import tokenizer_kinds
from tests.support.tokenizer_kinds import run_tool

SHOAL = str(BIN / "shoal")
SAMPLES = 400
QWEN = (r"(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+")


def check(folder, reference):
    samples = [*tokenizer_kinds.texts(SAMPLES), "a<mask> b </s><s>", "<|endoftext|> x", "[MASK]x [SEP]", "ok <tool> </tool>"]
    got = run_tool([SHOAL, "tokenize", "--jsonl", str(folder)], [{"id": i, "text": t} for i, t in enumerate(samples)])
    want = [reference.encode(text).ids for text in samples]
    assert [g.get("ids") for g in got] == want
    back = run_tool([SHOAL, "detokenize", "--jsonl", str(folder)], [{"id": i, "ids": w} for i, w in enumerate(want)])
    assert [b.get("text") for b in back] == [reference.decode(w, skip_special_tokens=False) for w in want]


def trained(folder, specials):
    """A small byte-level BPE as two files, and the reference's model of them."""
    made = tokenizer_kinds.byte_bpe(pre=pre_tokenizers.ByteLevel(add_prefix_space=False), added=False)
    document = json.loads(made.to_str())["model"]
    vocab = document["vocab"]
    for token in specials:
        vocab.setdefault(token, len(vocab))
    (folder / "vocab.json").write_text(json.dumps(vocab))
    merges = [" ".join(merge) if isinstance(merge, list) else merge for merge in document["merges"]]
    (folder / "merges.txt").write_text("#version: 0.2\n" + "\n".join(merges) + "\n")
    return Tokenizer(models.BPE.from_file(str(folder / "vocab.json"), str(folder / "merges.txt")))


def test_gpt2(tmp_path):
    reference = trained(tmp_path, ["<|endoftext|>"])
    reference.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    reference.decoder = decoders.ByteLevel()
    reference.add_special_tokens(["<|endoftext|>"])
    check(tmp_path, reference)


def test_roberta(tmp_path):
    reference = trained(tmp_path, ["<s>", "<pad>", "</s>", "<unk>", "<mask>"])
    (tmp_path / "tokenizer_config.json").write_text(json.dumps(
        {"tokenizer_class": "RobertaTokenizer", "add_prefix_space": True, "mask_token": {"content": "<mask>"}}))
    size = reference.get_vocab_size()
    (tmp_path / "added_tokens.json").write_text(json.dumps({"<tool>": size, "</tool>": size + 1}))
    reference.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=True)
    reference.decoder = decoders.ByteLevel()
    reference.add_special_tokens(["<s>", "</s>", "<unk>", "<pad>", AddedToken("<mask>", lstrip=True, normalized=False)])
    reference.add_tokens(["<tool>", "</tool>"])
    ids = [(token, reference.token_to_id(token)) for token in ("</s>", "<s>")]
    reference.post_processor = processors.RobertaProcessing(*ids, trim_offsets=True, add_prefix_space=True)
    check(tmp_path, reference)


def test_qwen2(tmp_path):
    reference = trained(tmp_path, ["<|endoftext|>", "<|im_end|>"])
    size = reference.get_vocab_size()
    (tmp_path / "tokenizer_config.json").write_text(json.dumps({
        "tokenizer_class": "Qwen2Tokenizer", "eos_token": "<|im_end|>", "added_tokens_decoder": {
            str(reference.token_to_id(token)): {"content": token, "special": True}
            for token in ("<|endoftext|>", "<|im_end|>")} | {str(size): {"content": "<tool>", "special": False}}}))
    reference.normalizer = normalizers.NFC()
    reference.pre_tokenizer = pre_tokenizers.Sequence([
        pre_tokenizers.Split(Regex(QWEN), "isolated"), pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)])
    reference.decoder = decoders.ByteLevel()
    reference.add_special_tokens(["<|endoftext|>", "<|im_end|>"])
    reference.add_tokens(["<tool>"])
    check(tmp_path, reference)


@pytest.mark.parametrize("config", [None, {"do_lower_case": False, "tokenizer_class": "BertTokenizerFast"},
                                    {"strip_accents": False, "tokenize_chinese_chars": False}])
def test_bert(tmp_path, config):
    specials = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"]
    made = tokenizer_kinds.wordpiece(normalizer=normalizers.BertNormalizer(), pre=pre_tokenizers.BertPreTokenizer(),
                                     added=False)
    pieces = [*specials, *sorted(set(made.get_vocab()) - set(specials))]
    (tmp_path / "vocab.txt").write_text("\n".join(pieces) + "\n")
    if config is not None:
        (tmp_path / "tokenizer_config.json").write_text(json.dumps(config))
    config = config or {}
    reference = Tokenizer(models.WordPiece.from_file(str(tmp_path / "vocab.txt"), unk_token="[UNK]",
                                                     max_input_chars_per_word=100))
    reference.add_special_tokens(["[UNK]", "[SEP]", "[PAD]", "[CLS]", "[MASK]"])
    reference.normalizer = normalizers.BertNormalizer(
        True, config.get("tokenize_chinese_chars", True), config.get("strip_accents"), config.get("do_lower_case", True))
    reference.pre_tokenizer = pre_tokenizers.BertPreTokenizer()
    reference.decoder = decoders.WordPiece()
    reference.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    check(tmp_path, reference)


def test_what_is_refused(tmp_path):
    trained(tmp_path, [])
    (tmp_path / "tokenizer_config.json").write_text('{"tokenizer_class": "CLIPTokenizer"}')
    with pytest.raises(RuntimeError, match="CLIPTokenizer"):
        run_tool([SHOAL, "tokenize", "--jsonl", str(tmp_path)], [{"id": 0, "text": "a"}])
    (tmp_path / "tokenizer_config.json").unlink()
    (tmp_path / "merges.txt").write_text("#version: 0.2\na b c\n")
    with pytest.raises(RuntimeError, match="line 2 isn't two pieces"):
        run_tool([SHOAL, "tokenize", "--jsonl", str(tmp_path)], [{"id": 0, "text": "a"}])
    (tmp_path / "merges.txt").unlink()
    with pytest.raises(RuntimeError, match="merges.txt is missing"):
        run_tool([SHOAL, "tokenize", "--jsonl", str(tmp_path)], [{"id": 0, "text": "a"}])


def test_published_gpt2(tmp_path):
    """The published files, with the goldens of the published tokenizer."""
    for name in ("vocab.json", "merges.txt"):
        (tmp_path / name).write_bytes(gzip.decompress(shared(f"tokenizers/gpt2/{name}.gz").read_bytes()))
    texts = {row["id"]: row["text"] for row in map(json.loads, gzip.open(shared("tokenizers/texts.jsonl.gz"), "rt"))}
    goldens = [json.loads(line) for line in gzip.open(shared("tokenizers/goldens/gpt2.jsonl.gz"), "rt")]
    got = run_tool([SHOAL, "tokenize", "--jsonl", str(tmp_path)],
                   [{"id": golden["id"], "text": texts[golden["id"]]} for golden in goldens])
    assert len(goldens) >= 600
    assert [answer["ids"] for answer in got] == [golden["ids"] for golden in goldens]
