"""Requests in the shape that two kinds of coding agents send: 20 KB of instructions, tools that are not functions, and the
whole history each time. One speaks Anthropic's messages API, the other OpenAI's responses API.

Each keeps its conversation: request() is the next body, take() adds the answer as its client hands it back, with what the
tools came to.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

TOPICS = ("reading files", "editing files", "running commands", "tests", "commits", "comments", "long answers",
          "questions to the user", "plans", "generated code")
RULES = ("Before anything about {0}, look at what the project does already, and do it in the same way.",
         "When {0} would take more than a minute, say so first, and go on with something else meanwhile.",
         "Never let {0} touch what lies outside the workspace; ask, if it seems to be needed.",
         "After {0}, check the outcome yourself: what was meant to happen is not what happened.",
         "If two rules about {0} contradict each other, the one that the user gave last holds.")
INSTRUCTIONS = "You are an agent that works on a code base.\n" + "\n".join(
    f"{number}. {rule.format(topic)}" for number, (section, topic, rule) in enumerate(
        itertools.product(range(5), TOPICS, RULES), 1))

Work = Callable[[str, Any], str]  # a tool's name and what it is given -> what comes of it


class MessagesAgent:
    """Anthropic's API: blocks with cache marks, its own shell and editor, thoughts that go back."""

    def __init__(self, model: str, question: str) -> None:
        self.model, self.turns = model, 0
        self.messages: list[dict[str, Any]] = [{"role": "user", "content": [
            {"type": "text", "text": question},
            {"type": "text", "text": "<reminder>The plan is empty.</reminder>", "cache_control": {"type": "ephemeral"}}]}]

    def request(self) -> dict[str, Any]:
        self.turns += 1
        return {
            "model": self.model, "max_tokens": 32000, "messages": self.messages,
            "system": [
                {"type": "text", "text": f"x-anthropic-billing-header: version=1.2.3; nonce={self.turns * 7919:x};"},
                {"type": "text", "text": INSTRUCTIONS, "cache_control": {"type": "ephemeral", "ttl": "1h"}}],
            "tools": [
                {"type": "bash_20250124", "name": "bash"},
                {"type": "text_editor_20250728", "name": "str_replace_based_edit_tool"},
                {"type": "web_search_20250305", "name": "web_search", "max_uses": 5},
                {"name": "Find", "description": "Finds files by name.", "eager_input_streaming": True,
                 "input_schema": {"type": "object", "properties": {"pattern": {"type": "string"}},
                                  "required": ["pattern"], "additionalProperties": False},
                 "cache_control": {"type": "ephemeral"}}],
            "thinking": {"type": "adaptive"}, "output_config": {"effort": "high"},
            "metadata": {"user_id": "user_1_session_2"},
        }

    def take(self, content: list[dict[str, Any]], work: Work) -> bool:
        """Whether it goes on."""
        calls = [block for block in content if block["type"] == "tool_use"]
        self.messages.append({"role": "assistant", "content": content})
        self.messages.append({"role": "user", "content": [
            {"type": "tool_result", "tool_use_id": call["id"], "content": work(call["name"], call["input"]),
             "is_error": False} for call in calls]})
        return bool(calls)


class ResponsesAgent:
    """OpenAI's API: a shell, patches in a grammar of their own, thoughts under seal."""

    def __init__(self, model: str, question: str) -> None:
        self.model = model
        self.items: list[dict[str, Any]] = [
            {"type": "message", "role": "developer", "content": [{"type": "input_text", "text": "Commands need no leave."}]},
            {"type": "message", "role": "user", "content": [{"type": "input_text", "text": question}]}]

    def request(self) -> dict[str, Any]:
        return {
            "model": self.model, "instructions": INSTRUCTIONS, "input": self.items, "store": False,
            "tools": [
                {"type": "local_shell"},
                {"type": "custom", "name": "apply_patch", "description": "Changes files.",
                 "format": {"type": "grammar", "syntax": "lark", "definition": 'start: "*** Begin" /(.|\\n)+/ "*** End"'}},
                {"type": "web_search", "external_web_access": False},
                {"type": "function", "name": "update_plan", "description": "Keeps the plan.", "strict": False,
                 "parameters": {"type": "object", "properties": {"plan": {"type": "string"}}}}],
            "tool_choice": "auto", "parallel_tool_calls": True, "reasoning": {"effort": "high", "summary": "auto"},
            "include": ["reasoning.encrypted_content"], "prompt_cache_key": "session-2",
        }

    def take(self, output: list[dict[str, Any]], work: Work) -> bool:
        """Whether it goes on."""
        before = len(self.items)
        for item in output:
            kept = {name: value for name, value in item.items() if value is not None}
            if item["type"] == "reasoning":
                kept.pop("content", None)  # the sealed form is all that it keeps
            self.items.append(kept)
        for item in output:
            if item["type"] == "local_shell_call":
                self.items.append({"type": "local_shell_call_output", "id": item["call_id"],
                                   "output": work("local_shell", item["action"])})
            elif item["type"] == "custom_tool_call":
                self.items.append({"type": "custom_tool_call_output", "call_id": item["call_id"],
                                   "output": work(item["name"], item["input"])})
        return len(self.items) > before + len(output)
