"""shoal's tables have a row for each request field, flag and environment variable of the installed vLLM and SGLang."""

import ast
import fnmatch
import functools
import json
import os
import re
import subprocess

import pytest

from tests.e2e.cluster import ROOT
from tests.engines.servers import fetched

CHAT = ["openai/openai_request.c", "openai/openai_servers.c"]
DIALECTS = {"ResponsesRequest": "responses/openai_responses.c", "AnthropicMessagesRequest": "anthropic/anthropic_request.c",
            "AnthropicCountTokensRequest": "anthropic/anthropic_request.c"}
BOTH = ["ChatCompletionRequest", "CompletionRequest", "DetokenizeRequest", *DIALECTS]
# Those of the endpoints that shoal has.
CLASSES = {"vllm": [*BOTH, "EmbeddingCompletionRequest", "EmbeddingChatRequest", "RerankRequest", "TokenizeChatRequest", "TokenizeCompletionRequest"],
           "sglang": [*BOTH, "EmbeddingRequest", "V1RerankReqInput", "TokenizeRequest"]}
# These do act in a server that shoal starts, where a node allows them.
ACTIVE_FLAGS = {"--middleware", "--tokens-only", "--max-log-len", "--enable-log-outputs", "--enable-log-deltas", "--log-error-stack",
                "--uvicorn-log-level", "--mm-tensor-refs-config", "--enable-flash-late-interaction"}
# The classes in flags/KIND.txt. A name that acts only together with another has that one's class. Single values or JSON keys of a
# refused name may be allowed all the same.
REFUSED = {
    "code",  # imports, unpickles or runs something
    "path",  # reads or writes files
    "network",  # listens, connects or chooses a network
    "prompts",  # may log or keep prompts and answers
    "separation",  # shares state between tenants, or trusts clients
    "shoal",  # changes what shoal sets or reads
    "debug",  # is for building, testing or profiling the server, and may dump data or falsify answers
    "doubt",  # takes free-form settings, or has effects that are unclear
}
# Two more classes, "allowed" and "translated", list the names that a * in the tables covers, so that a new one is noticed there, too.


def classes_in(kind, file):
    package = next(fetched("fetch-engine", kind).parent.glob(f"lib/python*/site-packages/{kind}"))
    return {node.name: node for path in package.glob(f"**/entrypoints/**/{file}")
            for node in ast.parse(path.read_text()).body if isinstance(node, ast.ClassDef)}


def fields_of(classes, name):
    own = {line.target.id for line in classes[name].body if isinstance(line, ast.AnnAssign)
           and "ClassVar" not in ast.unparse(line.annotation) and not line.target.id.startswith("_")}
    return own.union(*(fields_of(classes, base) for base in map(ast.unparse, classes[name].bases) if base in classes))


def rows_in(path):
    table = re.search(r"\b(?:fields|rows|\w+_flags)\[\] =(.*?)\n\};", (ROOT / path).read_text(), re.DOTALL)[1]
    return {name for names in re.findall(r'\{(".*?"),', table, re.DOTALL) for name in names.replace('"', " ").split()}


@pytest.mark.parametrize("kind", CLASSES)
def test_every_request_field_has_a_row(kind):
    classes = classes_in(kind, "protocol.py")
    for name in CLASSES[kind]:
        rows = set().union(*(rows_in(f"router/{file}") for file in [*CHAT, DIALECTS.get(name, CHAT[0])]))
        assert fields_of(classes, name) and fields_of(classes, name) - rows == set(), name


def test_every_flag_of_vllms_front_end_has_a_row():
    flags = {"--" + field.replace("_", "-") for field in fields_of(classes_in("vllm", "cli_args.py"), "FrontendArgs")}
    assert flags - {flag for row in rows_in("worker/kinds/vllm_flags.c") for flag in fnmatch.filter(flags, row)} == ACTIVE_FLAGS


@functools.cache
def names_of_server(kind):
    folder = fetched("fetch-engine", kind).parent
    environment = {**os.environ, "PYTHONPATH": str(folder / "stand-ins"), "SGLANG_USE_CPU_ENGINE": "1", "DO_NOT_TRACK": "1", "HF_HUB_OFFLINE": "1"}
    output = subprocess.check_output([folder / "bin/python", "-P", ROOT / "tests/engines/list_flags.py", kind], env=environment, text=True)
    return set(json.loads(output.splitlines()[-1]))


def tables_of(kind):
    """The allowed rules, the rows of translated flags, and each spelling's usual name."""
    path = f"worker/kinds/{kind}_flags.c"
    rules, spellings = (re.findall(r'"(.*?)"', table) for table in re.findall(r"\[\] =(.*?)\n\};", (ROOT / path).read_text(), re.DOTALL)[:2])
    shared = re.findall(r'"(\w+)"', (ROOT / "worker/kinds/flag_tables.h").read_text())
    return {*rules, *shared}, rows_in(path), dict(zip(spellings[::2], spellings[1::2], strict=True))


def listed_classes(kind):
    sections = re.findall(r"\[(\w+)\]([^[]*)", (ROOT / f"tests/engines/flags/{kind}.txt").read_text())
    return {name: title for title, names in sections for name in names.split()}


@pytest.mark.parametrize("kind", CLASSES)
def test_every_flag_and_variable_has_a_row(kind):
    rules, rows, spellings = tables_of(kind)
    names, listed = names_of_server(kind), listed_classes(kind).keys()
    assert names - {*rules, *rows, *spellings, *spellings.values(), *listed} == set(), f"add these to {kind}_flags.c or flags/{kind}.txt"
    assert listed - names == set(), "the server no longer has these"


@pytest.mark.parametrize("kind", CLASSES)
def test_the_tables_agree_with_the_classes(kind):
    rules, rows, _ = tables_of(kind)
    listed = listed_classes(kind)
    covered = {name: title for title, patterns in (("translated", rows), ("allowed", rules))
               for pattern in patterns for name in fnmatch.filter(listed, pattern)}
    assert covered == {name: title for name, title in listed.items() if title not in REFUSED}


@pytest.mark.parametrize("kind", CLASSES)
def test_no_flag_is_mistaken_for_an_abbreviation(kind):
    rules, rows, spellings = tables_of(kind)
    flags = {name for name in names_of_server(kind) if name.startswith("--")}
    known = {re.split("[=.]", name)[0] for name in (*rules, *rows, *spellings)}
    assert {flag for flag in flags - known if any(name.startswith(flag) for name in known)} == set(), "add these to the spellings"
    gone = {re.split("[=.]", rule)[0] for rule in rules} - flags
    assert {flag for flag in flags - rules if flag.startswith(tuple(gone))} == set(), "the server would complete an allowed flag to these"
