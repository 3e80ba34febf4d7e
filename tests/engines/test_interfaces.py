"""shoal's tables have a row for each request field of the installed vLLM and SGLang, and for each flag of vLLM's front end."""

import ast
import fnmatch
import re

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
