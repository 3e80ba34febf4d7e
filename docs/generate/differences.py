"""docs/reference/differences.md: the table by which the conformance test excuses a difference."""

from __future__ import annotations

from docs.generate.markdown import document, table
from tests.conformance.differences import BOTH, PASSED, ROWS, TOKENS

INTRODUCTION = """
A chat that vLLM or SGLang answers by itself gets the same text, thoughts, tool calls, finish reason and token counts through shoal, in chat
completions, Responses and Messages. This page lists the exceptions. The [conformance test](../internals/testing.md#conformance-with-real-servers)
fails on any other that it finds.

shoal also answers some requests that a server refuses. It leaves out the members that a server adds to a response, such as vLLM's `stop_reason`;
see the [fields of vLLM and SGLang](api.md#fields-of-vllm-and-sglang). Events of a [passed](passing.md) stream are sent on at once, but text and
further calls wait while a call is open, because Responses and Messages have one block at a time.
"""
SECTIONS = {BOTH: "On both paths", (PASSED,): "With `--pass chat`", (TOKENS,): "On the token path"}


def page() -> str:
    blocks = []
    for paths, title in SECTIONS.items():
        blocks += [f"## {title}", table(["Subject", "What shoal does", "Why"], [(row.name, row.what, row.why) for row in ROWS if row.paths == paths])]
    return document("Differences from a bare server", "tests/conformance/differences.py", INTRODUCTION, *blocks)
