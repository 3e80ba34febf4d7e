"""What the plug-ins of both servers share: they write dictated tokens in place of a model's. This runs in the server's own Python.

The folder $DICTATION has a file `scripts/N` for each case. A prompt that contains "Case N." gets that script's tokens, and any other
prompt, such as a probe of shoal's, gets a fixed sentence. Dictated tokens would hide a wrong prompt or temperature, so each prompt
is also added to the file `heard/N`, with its sampling parameters and its grammar. Grammars are compared there, and never enforced.
"""
import functools
import itertools
import json
import os
import re
import types
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tokenizers import Tokenizer

FOLDER = Path(os.environ["DICTATION"])
END = 2  # the ID of the end token
SENTENCE = "Many small fish swim in the cold sea, and some of them are red."


@functools.cache
def tokenizer() -> Any:
    if (tekken := FOLDER / "model/tekken.json").exists():
        return Tekken(tekken)
    return Tokenizer.from_file(str(FOLDER / "model/tokenizer.json"))


class Tekken:
    """Mistral's tokenizer, with the two methods of `Tokenizer` that are used here."""

    def __init__(self, path: Path):
        from mistral_common.tokens.tokenizers.tekken import Tekkenizer
        self.real = Tekkenizer.from_file(path)

    def decode(self, ids: list[int], **_: Any) -> str:
        return self.real.decode(ids)

    def encode(self, text: str) -> Any:
        return types.SimpleNamespace(ids=self.real.encode(text, bos=False, eos=False), offsets=[])


def continuation(script: dict[str, Any], prompt: str, sampling: dict[str, Any]) -> str:
    """What a model would write after this prompt. Some parsers force a call by a JSON schema, and then expect bare JSON."""
    rest, schema = script["rest"], sampling.get("json")
    if schema and script["forced"]:
        rest = json.dumps(script["forced"] if schema.get("type") == "array" else script["forced"][0]["parameters"])
    if prompt.rstrip().endswith(script["opening"].strip()):
        return script["thoughts"] + rest
    if prompt.endswith("assistant\n") and "Thinking is off." not in prompt and not script["is_constrained"]:
        return script["opening"] + script["thoughts"] + rest
    return rest


def tokens_for(number: str, script: dict[str, Any], prompt: str, prompt_length: int, sampling: dict[str, Any]) -> list[int]:
    """shoal may submit a stream again with its tokens so far, as when a grammar begins after the thoughts. It then gets the rest."""
    sampling = {name: json.loads(value) if name in ("json", "structural_tag") and isinstance(value, str) else value
                for name, value in sampling.items()}
    with (FOLDER / "heard" / number).open("a+") as file:
        file.seek(0)
        if first := file.readline():
            written = json.loads(first)["written"]
        else:
            tokens = tokenizer().encode(text := continuation(script, prompt, sampling))
            written = {"after": prompt_length, "text": text, "ids": tokens.ids, "starts": [start for start, _ in tokens.offsets]}
        print(json.dumps({"prompt": prompt, **sampling, "written": written}, default=sorted), file=file)
    return written["ids"][prompt_length - written["after"]:]


def dictate(prompt_ids: Sequence[int], sampling: dict[str, Any]) -> Iterator[list[int]]:
    """Returns the groups of tokens to write. They never run out, because a request may ignore the end token."""
    prompt, sentence = tokenizer().decode(list(prompt_ids), skip_special_tokens=False), tokenizer().encode(SENTENCE).ids
    tokens, sizes = sentence, [16]
    if numbers := re.findall(r"Case (\d+)\.", prompt):
        script = json.loads((FOLDER / "scripts" / numbers[-1]).read_text())
        tokens, sizes = tokens_for(numbers[-1], script, prompt, len(prompt_ids), sampling), script["groups"]
    endless = itertools.chain(tokens, itertools.cycle([END, *sentence]))
    return (list(itertools.islice(endless, size)) for size in itertools.chain([1], itertools.cycle(sizes)))


def likeliest(token: int, count: int) -> tuple[list[int], list[float]]:
    """The IDs and log-probabilities of the `count` likeliest tokens, of which the dictated one is the first."""
    return [token, *range(9000, 9000 + count)][:count], [-(token % 8 + 1) / 8 - rank for rank in range(count)]
