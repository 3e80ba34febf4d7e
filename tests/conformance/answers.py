"""Reads an answer of any dialect, whole or event by event, into one form that can be compared."""

import contextlib
import http.client
import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from tests.conformance.dialects import PATHS
from tests.e2e.cluster import PATIENCE

Json = dict[str, Any]

ANSWER_S = 120 * PATIENCE
FINISHES = {"end_turn": "stop", "stop_sequence": "stop", "tool_use": "tool_calls", "max_tokens": "length", "model_context_window_exceeded": "length"}


def parsed(arguments: str) -> Any:
    """Arguments that are not JSON stay text."""
    try:
        return json.loads(arguments or "{}")
    except ValueError:
        return arguments


@dataclass
class Answer:
    """Of several choices, it has the first."""

    dialect: str
    is_streamed: bool
    status: int = 200
    error: str = ""
    raw: bytes = b""
    events: list[Json] = field(default_factory=list)  # or the one body
    thoughts: str = ""
    text: str = ""
    calls: dict[int, list[str]] = field(default_factory=dict)  # each has its name and its arguments
    finish: str | None = None
    stop_string: str | None = None
    choices: set[int] = field(default_factory=lambda: {0})
    logprobs: list[Any] = field(default_factory=list)
    counts: dict[str, int | None] = field(default_factory=dict)
    heard: Json = field(default_factory=dict)  # what reached the scheduler
    written: Json = field(default_factory=dict)  # what was dictated in answer; see plugins/dictation.py
    ignored: str = ""  # shoal's header

    def aspects(self) -> Json:
        """All that is compared."""
        return {"thoughts": self.thoughts, "text": self.text, "calls": [[name, parsed(arguments)] for name, arguments in self.calls.values()],
                "finish": self.finish, "stop string": self.stop_string, "choices": len(self.choices), "logprobs": self.logprobs,
                **{f"{name} tokens": count for name, count in self.counts.items()}}

    def progress(self) -> list[int]:
        """How many characters of thoughts, text and calls have come, without blanks at their ends."""
        return [len(self.thoughts.strip()), len(self.text.strip()), sum(len("".join(call).strip()) for call in self.calls.values() if call[0])]

    def read(self, lines: Iterable[bytes], on_event: Callable[["Answer"], None] = lambda _: None) -> "Answer":
        is_events = self.is_streamed and self.status == 200
        for line in lines:
            self.raw += line
            if is_events and line.startswith(b"data: {"):
                self.take(json.loads(line[5:]))
                on_event(self)
        if self.status != 200:
            self.error = self.raw.decode(errors="replace") or "no body"
        elif not is_events:
            self.take(json.loads(self.raw))
        return self

    def take(self, event: Json) -> None:
        self.events.append(event)
        if event.get("error") or isinstance(event.get("message"), str) or event.get("type") in ("error", "response.failed"):
            self.error = json.dumps(event.get("response", {}).get("error") or event)
        else:
            {"chat": self.take_chat, "responses": self.take_responses, "messages": self.take_messages}[self.dialect](event)

    def add_call(self, index: int, name: str | None, arguments: str | None) -> None:
        if name or arguments:
            call = self.calls.setdefault(index, ["", ""])
            call[0] += name or ""
            call[1] += arguments or ""

    def count(self, usage: Json | None, input_: str, output: str) -> None:
        if usage:
            self.counts = {"input": usage[input_], "output": usage[output], "cached": (usage.get(f"{input_}_details") or {}).get("cached_tokens") or 0}
            if (reasoning := (usage.get(f"{output}_details") or usage).get("reasoning_tokens")) is not None:
                self.counts["reasoning"] = reasoning

    def take_chat(self, event: Json) -> None:
        self.count(event.get("usage"), "prompt_tokens", "completion_tokens")
        for choice in event.get("choices", []):
            self.choices.add(choice["index"])
            if choice["index"] > 0:
                continue
            said = choice.get("delta") or choice.get("message") or {}
            self.thoughts += said.get("reasoning") or said.get("reasoning_content") or ""
            self.text += said.get("content") or ""
            for index, call in enumerate(said.get("tool_calls") or []):
                function = call.get("function") or {}
                self.add_call(call["index"] if self.is_streamed else index, function.get("name"), function.get("arguments"))
            self.logprobs += [[one["token"], round(one["logprob"], 3), len(one["top_logprobs"])] for one in (choice.get("logprobs") or {}).get("content") or []]
            self.finish = choice.get("finish_reason") or self.finish
            if isinstance(stop := choice.get("stop_reason") or choice.get("matched_stop"), str):
                self.stop_string = stop

    def take_responses(self, event: Json) -> None:
        kind = event.get("type", "").removeprefix("response.")
        if kind == "output_text.delta":
            self.text += event["delta"]
        elif kind == "reasoning_text.delta":
            self.thoughts += event["delta"]
        elif kind == "function_call_arguments.delta":
            self.add_call(event.get("output_index", len(self.calls) - 1), "", event["delta"])
        elif kind == "output_item.added" and event["item"]["type"] == "function_call":
            self.add_call(event.get("output_index", len(self.calls)), event["item"]["name"], "")
        elif kind in ("completed", "incomplete"):
            self.end_response(event["response"])
        elif not self.is_streamed:
            for index, item in enumerate(event["output"]):
                self.add_call(index, item.get("name"), item.get("arguments"))
                text = "".join(part["text"] for part in item.get("content") or [])
                self.thoughts += text * (item["type"] == "reasoning")
                self.text += text * (item["type"] == "message")
            self.end_response(event)

    def end_response(self, response: Json) -> None:
        self.count(response.get("usage"), "input_tokens", "output_tokens")
        self.finish = "tool_calls" if self.calls else "stop"
        if response["status"] == "incomplete":
            self.finish = "length"

    def take_messages(self, event: Json) -> None:
        inner = event.get("message") or event.get("content_block") or event.get("delta") or event
        for index, block in [(event.get("index", 0), inner)] if self.is_streamed else enumerate(event["content"]):
            self.thoughts += block.get("thinking") or ""
            self.text += block.get("text") or ""
            self.add_call(index, block.get("name"), json.dumps(block["input"]) if block.get("input") else block.get("partial_json"))
        if reason := inner.get("stop_reason"):
            self.finish, self.stop_string = FINISHES.get(reason, reason), inner.get("stop_sequence")
        if usage := event.get("usage") or inner.get("usage"):
            self.counts["output"] = usage["output_tokens"]
            if usage.get("input_tokens"):
                self.counts["cached"] = cached = usage.get("cache_read_input_tokens") or 0
                self.counts["input"] = usage["input_tokens"] + cached + (usage.get("cache_creation_input_tokens") or 0)


@dataclass(frozen=True)
class Endpoint:
    port: int  # on loopback
    model: str
    key: str = "none"

    def ask(self, dialect: str, body: Json, on_event: Callable[[Answer], None] = lambda _: None) -> Answer:
        answer = Answer(dialect, bool(body.get("stream")))
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=ANSWER_S)) as connection:
            try:
                connection.request("POST", PATHS[dialect], json.dumps({"model": self.model, **body}).encode(),
                                   {"Content-Type": "application/json", "Authorization": f"Bearer {self.key}"})
                response = connection.getresponse()
                answer.status, answer.ignored = response.status, response.getheader("x-shoal-ignored", "")
                answer.read(response, on_event)
            except (OSError, http.client.HTTPException, ValueError) as problem:
                answer.status, answer.error = 0, repr(problem)
        if not answer.error and not answer.finish:
            answer.error = "the answer has no end"
        return answer
