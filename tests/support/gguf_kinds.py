"""A tokenizer in a GGUF's metadata, written from a reference's vocabulary as llama.cpp's converter spells it.

`wordpiece(tokenizer)` takes one of the package `tokenizers`, `unigram(model)` the bytes of a SentencePiece model. As a
program it compares shoal with both references: gguf_kinds.py SHOAL [--count N] [--keep FOLDER].
"""
import argparse
import json
import re
import sys
import tempfile
from pathlib import Path

import sentencepiece
from tokenizers import Regex, Tokenizer, decoders, models, normalizers, pre_tokenizers, processors, trainers

from tests.support import sentencepiece_kinds, tokenizer_kinds
from tests.support.model_files import U32, Floats, Ints, Octets, Strings, write_gguf

NORMAL, UNKNOWN, CONTROL, USER_DEFINED, UNUSED, BYTE = range(1, 7)
SPACE = "\u2581"
CONTRACTION, LEAD, SPACES = r"(?i:'s|'t|'re|'ve|'m|'ll|'d)", r"[^\r\n\p{L}\p{N}]?", r"\s*[\r\n]+|\s+(?!\S)|\s+"
QWEN35 = "|".join([CONTRACTION, LEAD + r"[\p{L}\p{M}]+", r"\p{N}", r" ?[^\s\p{L}\p{M}\p{N}]+[\r\n]*", SPACES])
CAPITAL, SMALL = (f"[{case}" + r"\p{Lm}\p{Lo}\p{M}&&[^\p{Han}]]" for case in (r"\p{Lu}\p{Lt}", r"\p{Ll}"))
KIMI = "|".join([r"\p{Han}+", f"{LEAD}{CAPITAL}*{SMALL}+{CONTRACTION}?", f"{LEAD}{CAPITAL}+{SMALL}*{CONTRACTION}?",
                 r"\p{N}{1,3}", r" ?[^\s\p{L}\p{N}]+[\r\n]*", SPACES])


def wordpiece(tokenizer, **more):
    """metadata; `more`: further entries under tokenizer.ggml."""
    document = json.loads(tokenizer.to_str())
    vocab = document["model"]["vocab"]
    added = {token["content"]: token for token in document["added_tokens"]}
    ids = {**vocab, **{content: token["id"] for content, token in added.items()}}
    pieces, types = [], []
    for content in sorted(ids, key=ids.get):
        if content in added:
            types.append(CONTROL if added[content]["special"] else USER_DEFINED)
        else:
            types.append(NORMAL)
        if types[-1] != NORMAL or (content[:1] == "[" and content[-1:] == "]" and len(content) > 1):
            pieces.append(content)
        else:
            pieces.append(content[2:] if content.startswith("##") else SPACE + content)
    entries = {"model": "bert", "tokens": Strings(pieces), "token_type": Ints(types),
               "unknown_token_id": U32(ids["[UNK]"]), "cls_token_id": U32(ids["[CLS]"]),
               "seperator_token_id": U32(ids["[SEP]"]), "padding_token_id": U32(ids["[PAD]"]), **more}
    return {"general.architecture": "bert", **{f"tokenizer.ggml.{key}": value for key, value in entries.items()}}


def fields(message):
    """(number, value) of a protocol buffer's fields: an integer, or bytes."""
    at = 0

    def varint():
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while at < len(message):
        key = varint()
        if key & 7 == 0:
            yield key >> 3, varint()
            continue
        length = varint() if key & 7 == 2 else {1: 8, 5: 4}[key & 7]
        yield key >> 3, message[at:at + length]
        at += length


def piece_type(processor, piece):
    for kind, has in ((UNKNOWN, processor.is_unknown), (CONTROL, processor.is_control), (UNUSED, processor.is_unused),
                      (BYTE, processor.is_byte)):
        if has(piece):
            return kind
    return NORMAL


def unigram(model, **more):
    processor = sentencepiece.SentencePieceProcessor(model_proto=model)
    ids = range(processor.get_piece_size())
    defined = {dict(fields(piece))[1] for number, piece in fields(model) if number == 1
               if dict(fields(piece)).get(3) == USER_DEFINED}
    types = [USER_DEFINED if processor.id_to_piece(i).encode() in defined else piece_type(processor, i) for i in ids]
    rules = dict(fields(dict(fields(model))[3]))
    entries = {"model": "t5", "tokens": Strings([processor.id_to_piece(i) for i in ids]),
               "scores": Floats([processor.get_score(i) for i in ids]), "token_type": Ints(types),
               "unknown_token_id": U32(processor.unk_id()), "eos_token_id": U32(processor.eos_id()),
               "add_space_prefix": bool(rules.get(3, 1)), "remove_extra_whitespaces": bool(rules.get(4, 1)), **more}
    if rules.get(2):
        entries["precompiled_charsmap"] = Octets(rules[2])
    return {"general.architecture": "t5", **{f"tokenizer.ggml.{key}": value for key, value in entries.items()}}


def bert(lower=True, accents=None, added=()):
    """A small BERT tokenizer, trained here."""
    specials = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"]
    made = tokenizer_kinds.wordpiece(
        normalizer=normalizers.BertNormalizer(lowercase=lower, strip_accents=accents),
        pre=pre_tokenizers.BertPreTokenizer(), added=False)
    pieces = [*specials, "[unused0]", *sorted(set(made.get_vocab()) - set(specials))]
    tokenizer = Tokenizer(models.WordPiece({piece: i for i, piece in enumerate(pieces)}, unk_token="[UNK]",
                                           max_input_chars_per_word=100))
    tokenizer.add_special_tokens(specials)
    tokenizer.add_tokens(list(added))
    tokenizer.normalizer = made.normalizer
    tokenizer.pre_tokenizer = made.pre_tokenizer
    tokenizer.decoder = decoders.WordPiece()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    return tokenizer


def merging(tokenizer, **more):
    """metadata of a byte-pair encoding with a list of merges."""
    document = json.loads(tokenizer.to_str())
    added = {token["content"]: CONTROL if token["special"] else USER_DEFINED for token in document["added_tokens"]}
    ids = tokenizer.get_vocab()
    pieces = sorted(ids, key=ids.get)
    types = [added.get(piece, BYTE if re.fullmatch(r"<0x..>", piece) else NORMAL) for piece in pieces]
    entries = {"tokens": Strings(pieces), "token_type": Ints(types),
               "merges": Strings(map(" ".join, document["model"]["merges"])), **more}
    return {"general.architecture": "llama", **{f"tokenizer.ggml.{key}": value for key, value in entries.items()}}


def gemma4():
    """A small tokenizer with the rules of Gemma 4's, trained here: pieces span words, and bytes stand in for the rest."""
    tokenizer = Tokenizer(models.BPE(byte_fallback=True))
    tokenizer.normalizer = normalizers.Replace(" ", SPACE)
    tokenizer.train_from_iterator(tokenizer_kinds.texts(300), trainers.BpeTrainer(
        vocab_size=900, limit_alphabet=120, show_progress=False, special_tokens=[f"<0x{i:02X}>" for i in range(256)]))
    document = {**json.loads(tokenizer.to_str()), "added_tokens": []}
    tokenizer = Tokenizer.from_str(json.dumps(document))
    tokenizer.add_special_tokens(["<bos>"])
    tokenizer.add_tokens(["<tool>", "</tool>"])
    tokenizer.decoder = decoders.Sequence([decoders.Replace(SPACE, " "), decoders.ByteFallback(), decoders.Fuse()])
    tokenizer.post_processor = processors.TemplateProcessing(
        "<bos> $A", special_tokens=[("<bos>", tokenizer.token_to_id("<bos>"))])
    return tokenizer


def split_by(pattern, whole_words=False):
    steps = [pre_tokenizers.Split(Regex(pattern), "isolated"),
             pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)]
    tokenizer = Tokenizer(models.BPE(ignore_merges=whole_words))
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)  # merges cross every cut
    tokenizer.train_from_iterator(tokenizer_kinds.texts(300), trainers.BpeTrainer(
        vocab_size=1500, initial_alphabet=pre_tokenizers.ByteLevel.alphabet(), show_progress=False))
    tokenizer.pre_tokenizer, tokenizer.decoder = pre_tokenizers.Sequence(steps), decoders.ByteLevel()
    return tokenizer


def differences(shoal, metadata, samples, wanted, decoded, report=print):
    """How many ids of samples and texts of wanted ids differ."""
    with tempfile.TemporaryDirectory() as folder:
        path = str(Path(folder) / "model.gguf")
        write_gguf(path, metadata, {})
        got = tokenizer_kinds.run_tool([shoal, "tokenize", "--jsonl", path],
                                       [{"id": i, "text": text} for i, text in enumerate(samples)])
        back = tokenizer_kinds.run_tool([shoal, "detokenize", "--jsonl", path],
                                        [{"id": i, "ids": ids} for i, ids in enumerate(wanted)])
    differ = [0, 0]
    for text, want, ids, shown, show in zip(samples, wanted, got, decoded, back):
        if ids.get("ids") != want:
            differ[0] += 1
            report(f"  ids of {text!r}: want {want}, got {ids}")
        if show.get("text") != shown:
            differ[1] += 1
            report(f"  text of {want}: want {shown!r}, got {show}")
    return differ


def compare(shoal, tokenizer, metadata, samples, report=print):
    wanted = [tokenizer.encode(text).ids for text in samples]
    decoded = [tokenizer.decode(ids, skip_special_tokens=False) for ids in wanted]
    return differences(shoal, metadata, samples, wanted, decoded, report)


def compare_unigram(shoal, model, samples, report=print, **more):
    reference = sentencepiece.SentencePieceProcessor(model_proto=model)
    wanted = [[*reference.encode(text), reference.eos_id()] for text in samples]
    return differences(shoal, unigram(model, **more), samples, wanted, [reference.decode(w) for w in wanted], report)


def cases():
    """(name, function of (shoal, samples, report) that compares, metadata)"""
    added = ["<tool>", "</tool>"]
    rows = [("bert-uncased", bert(added=added), {}),
            ("bert-cased", bert(lower=False), {}),
            ("bert-cased-said", bert(lower=False), {"normalizer.lowercase": False}),
            ("bert-accents-kept", bert(accents=False), {"normalizer.strip_accents": False})]
    made = [(name, tokenizer, wordpiece(tokenizer, **more)) for name, tokenizer, more in rows]
    gemma = gemma4()
    made.append(("gemma4", gemma, merging(gemma, model="gemma4", bos_token_id=U32(gemma.token_to_id("<bos>")))))
    for name, tokenizer in (("qwen35", split_by(QWEN35)), ("kimi-k2", split_by(KIMI, whole_words=True))):
        made.append((name, tokenizer, merging(tokenizer, model="gpt2", pre=name)))
    for name, tokenizer, metadata in made:
        yield name, lambda shoal, samples, report, t=tokenizer, m=metadata: compare(shoal, t, m, samples, report), metadata
    for name, model in sentencepiece_kinds.kinds("unigram"):
        yield (name.replace("unigram", "t5"), lambda shoal, samples, report, m=model: compare_unigram(
            shoal, m, samples, report), unigram(model))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal")
    parser.add_argument("--count", type=int, default=10000)
    parser.add_argument("--keep", type=Path, help="write the files there, too")
    options = parser.parse_args()
    samples = tokenizer_kinds.texts(options.count)
    failed = 0
    for name, comparison, metadata in cases():
        if options.keep is not None:
            write_gguf(options.keep / f"{name}.gguf", metadata, {})
        differ = comparison(options.shoal, samples, print)
        print(f"{name}: {len(samples)} texts, {differ[0]} ids differ, {differ[1]} decoded differ", flush=True)
        failed += differ != [0, 0]
    return failed > 0


if __name__ == "__main__":
    sys.exit(main())
