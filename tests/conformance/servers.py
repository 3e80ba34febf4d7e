"""A real server on loopback. vLLM and SGLang write dictated tokens, and change their parsers and template while they run (plugins/)."""

import contextlib
import functools
import json
import os
import signal
import subprocess
import urllib.request
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tokenizers import AddedToken, Tokenizer

from tests.conformance.families import FAMILIES, Family, as_json, family_of, marks
from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.fleet import free_port
from tests.engines.servers import START_S, fetched
from tests.support.script_model import ScriptModel
from tests.support.tiny_model import EOS

HERE = Path(__file__).parent
CONTEXT, VOCABULARY, MODEL = 16384, 10000, "m"
HERMES = family_of("hermes")
REQUEST_CLASSES = {"chat": "ChatCompletionRequest", "responses": "ResponsesRequest", "messages": "AnthropicMessagesRequest"}
GRAMMARS = {"json", "json_object", "regex", "choice", "grammar", "structural_tag", "disable_any_whitespace"}  # among the sampling parameters
OWN_ENCODERS = {"deepseekv32"}  # with this parser, SGLang renders without a template
UNUSABLE = {("vllm", "cohere_command3"), ("vllm", "cohere_command4")}  # they need a package that vLLM does not depend on


@dataclass(frozen=True)
class Setup:
    """What an operator chooses when starting a server."""

    family: Family
    tool_parser: str
    reasoning_parser: str
    is_strict: bool = False  # like Qwen's, the template allows a system message only as the first
    uses_template: bool = True  # the one that `switch` gives it

    def __str__(self) -> str:
        return f"{self.tool_parser} with {self.reasoning_parser}" + ", strict template" * self.is_strict

    def template(self) -> str:
        text, thoughts = (HERE / "chat.jinja").read_text(), self.family.thoughts
        words = dict(IS_STRICT=self.is_strict, IS_HERMES=self.family == HERMES, IS_PROMPTED=thoughts.is_prompted, OPENING=thoughts.opening,
                     CLOSING=thoughts.closing)
        for word, value in words.items():
            text = text.replace(word, as_json(value))
        return text


QWEN = Setup(family_of("qwen3_coder"), "qwen3_coder", "qwen3")


def write_model(folder: Path, source: Path, context: int) -> None:
    """A folder without weights. Its tokenizer has the commonest tokens of that in `source`, and the marks of all families."""
    whole = json.loads((source / "tokenizer.json").read_text())
    bpe = whole["model"]
    bpe["vocab"] = {token: number for token, number in bpe["vocab"].items() if number < VOCABULARY}
    bpe["merges"] = [pair for pair in bpe["merges"] if {*pair.split(" "), pair.replace(" ", "")} <= bpe["vocab"].keys()]
    tokenizer = Tokenizer.from_str(json.dumps(whole))
    tokenizer.add_tokens([AddedToken(mark, normalized=False) for mark in marks()])
    folder.mkdir(parents=True)
    tokenizer.save(str(folder / "tokenizer.json"))
    config = json.loads((source / "config.json").read_text()) | {"vocab_size": tokenizer.get_vocab_size(), "max_position_embeddings": context}
    (folder / "config.json").write_text(json.dumps(config))
    (folder / "tokenizer_config.json").write_text(json.dumps(
        {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "<|im_end|>", "chat_template": QWEN.template()}))


class Server:
    """Its prefix cache is off, so that every request finds it cold."""

    context = CONTEXT

    def __init__(self, kind: str, folder: Path):
        self.kind, self.folder, self.port = kind, folder, free_port()
        self.program, self.model, self.template = fetched("fetch-engine", kind), folder / "model", folder / "template.jinja"

    def prepare(self) -> list[str]:
        """Writes the model, and returns the command that serves it."""
        write_model(self.model, self.program.with_name("model"), self.context)
        both = [f"--served-model-name={MODEL}", "--tool-call-parser=qwen3_coder", "--reasoning-parser=qwen3"]
        if self.kind == "vllm":
            return [f"{ROOT}/tests/engines/paced/vllm", "serve", str(self.model), *both, "--middleware=__main__.Control", "--enable-auto-tool-choice",
                    "--enable-scale-out", "--enable-prompt-tokens-details", "--scheduling-policy=priority", "--no-enable-prefix-caching",
                    "--enable-prompt-token-ids", "--no-async-scheduling", "--disable-uvicorn-access-log"]
        return [f"{ROOT}/tests/engines/paced_sglang/sglang", "serve", f"--model-path={self.model}", *both, "--incremental-streaming-output",
                "--enable-cache-report", "--disable-radix-cache", "--disable-overlap-schedule", "--chunked-prefill-size=-1", "--log-level=warning"]

    @contextlib.contextmanager
    def running(self) -> Iterator["Server"]:
        def listens() -> Any:
            assert process.poll() is None, f"{self.kind} ended:\n{log.read_text()[-3000:]}"
            with contextlib.suppress(OSError):
                return self.call("/v1/models")

        for name in "scripts", "heard":
            (self.folder / name).mkdir(parents=True)
        variables = {"DICTATION": str(self.folder), "PYTHONPATH": str(HERE / "plugins"), "PACED_MAIN": f"dictated_{self.kind}",
                     "PACED_VLLM": str(self.program), "PACED_SGLANG": str(self.program)}
        with (log := self.folder / "server.log").open("wb") as output:
            process = subprocess.Popen([*self.prepare(), "--host", "127.0.0.1", "--port", str(self.port)], env=os.environ | variables, cwd=self.folder,
                                       stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        try:
            wait_for(f"the start of {self.kind}", listens, START_S, every=0.3)
            yield self
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def call(self, path: str, body: Any = None) -> Any:
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", body and json.dumps(body).encode(), {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=START_S) as answer:
            return json.load(answer)

    @functools.cached_property
    def parsers(self) -> dict[str, list[str]]:
        """The names that it registers, under "tool" and "reasoning"."""
        return self.call("/dictation")

    @functools.cached_property
    def fields(self) -> dict[str, dict[str, Any]]:
        """For each dialect, the JSON schemas of the fields of its own request class."""
        schemas = self.call("/openapi.json")["components"]["schemas"]
        return {dialect: schemas[name]["properties"] for dialect, name in REQUEST_CLASSES.items()}

    @functools.cached_property
    def setups(self) -> list[Setup]:
        """Enough pairs of parsers that each one of a family occurs."""
        found = []
        for family in FAMILIES:
            tool = [name for name in family.tool_parsers.split() if name in self.parsers["tool"] and (self.kind, name) not in UNUSABLE]
            reasoning = [name for name in family.reasoning_parsers.split() if name in self.parsers["reasoning"]]
            if tool and reasoning:
                pairs = [(tool[i % len(tool)], reasoning[i % len(reasoning)]) for i in range(max(len(tool), len(reasoning)))]
                found += [Setup(family, *pair, uses_template=pair[0] not in OWN_ENCODERS) for pair in pairs]
        return found

    def switch(self, setup: Setup, template: str = "") -> None:
        text = template or setup.template()
        self.template = self.folder / f"{zlib.crc32(text.encode())}.jinja"  # vLLM reads each path only once
        self.template.write_text(text)
        self.call("/dictation", {"tool_parser": setup.tool_parser, "reasoning_parser": setup.reasoning_parser, "template": str(self.template)})

    def dictate(self, number: int, script: dict[str, Any]) -> None:
        (self.folder / "scripts" / str(number)).write_text(json.dumps(script))
        self.heard(number)

    def heard(self, number: int) -> dict[str, Any]:
        """The prompt and the sampling parameters that reached the scheduler for this case since the last call, and what it was to write."""
        path = self.folder / "heard" / str(number)
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        path.unlink(missing_ok=True)
        submitted = list(map(json.loads, lines))
        grammars = {name: value for one in submitted for name, value in one.items() if name in GRAMMARS and value}
        return submitted[0] | grammars if submitted else {}


class Llama(Server):
    """llama-server takes no plug-ins. It runs a model whose weights spell one answer, which its sampler and its grammars really act on.
    Nothing tells its prompts, and it derives its parser from the template."""

    ANSWER = "Hm, fish.\n</think>\n\n" + HERMES.write("The sea is cold in 東京.", [("read", {"path": "src/main.c"}), ("now", {})])
    SAMPLING = ("temperature", "top_p", "min_p", "seed", "presence_penalty", "repetition_penalty", "chat_template_kwargs")
    context = 2560
    setups = [Setup(HERMES, "llama-server's parser", "its template", uses_template=False)]
    parsers, fields = {}, dict.fromkeys(REQUEST_CLASSES, dict.fromkeys(SAMPLING, {}))

    def prepare(self) -> list[str]:
        self.model = self.folder / "model.gguf"
        # The script's next token has a logit of about 256. With its bias, the end token follows any token that is not in the script.
        ScriptModel({"Ċ": self.ANSWER}, self.setups[0].template(), context=self.context).write_gguf(self.model)  # after a line break
        return [str(self.program), "--model", str(self.model), "--alias", MODEL, "--ctx-size", str(2 * self.context), "--parallel", "2", "--threads", "1",
                "--top-k", "1", "--logit-bias", f"{EOS}+120", "--n-predict", "100",
                "--no-cache-prompt", "--cache-ram", "0", "--metrics", "--offline", "--no-ui"]

    def switch(self, setup: Setup, template: str = "") -> None:
        pass


SERVERS = {"vllm": Server, "sglang": Server, "llama.cpp": Llama}
