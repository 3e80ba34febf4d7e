"""Draws a case from its seed: a request, and what the model writes in answer. Each request is drawn as a chat, and dialects.py translates it."""

import json
import random
import re
from dataclasses import dataclass
from typing import Any

from tests.conformance import dialects
from tests.conformance.families import Call, Family, as_json

Json = dict[str, Any]

SENTENCES = ["I will look at it.", "The sea is cold.", "Grüße aus 東京 🐟!", "One:\n\n- red\n- blue", 'Say "a < b" or \\n.', "Yes", "It is 3.5, or so."]
ARGUMENTS: dict[str, list[Json]] = {"read": [{"path": "src/main.c", "lines": 40}, {"path": "my döcs/🐟"}, {"path": "42"}],
                                    "bash": [{"command": "git status"}, {"command": 'echo "a"\nls'}], "now": [{}]}
PROPERTIES = {"read": {"path": {"type": "string"}, "lines": {"type": "integer"}}, "bash": {"command": {"type": "string"}}, "now": {}}
SCHEMA = {"type": "object", "properties": {"fish": {"type": "string"}}, "required": ["fish"], "additionalProperties": False}
FORMATTED = as_json({"fish": "cod"})  # it fits each of the formats below
PATTERN, GRAMMAR = r"\{.*\}", f"root ::= {json.dumps(FORMATTED)}"
FORMATS: dict[str, list[Any]] = {
    "structured_outputs": [{"json": SCHEMA}, {"json": json.dumps(SCHEMA)}, {"regex": PATTERN}, {"choice": [FORMATTED, "no"]}, {"grammar": GRAMMAR},
                           {"json_object": True}, {"json": SCHEMA, "disable_any_whitespace": True}],
    "regex": [PATTERN], "ebnf": [GRAMMAR]}
# Values for the fields of the server's request classes. Any other field gets values that fit its type.
VALUES: dict[str, list[Any]] = {
    "temperature": [0, 0.7, 1], "top_p": [0.9, 1], "top_k": [-1, 0, 20], "min_p": [0, 0.05], "presence_penalty": [0, 1.5], "frequency_penalty": [0, -0.5],
    "repetition_penalty": [1, 1.1], "seed": [0, 7, 2**62], "n": [1, 2], "logit_bias": [{"500": -5}], "stop_token_ids": [[], [30]], "min_tokens": [0, 1],
    "chat_template_kwargs": [{}, {"enable_thinking": False}, {"enable_thinking": True}, {"thinking": True}, {"mood": "calm"}],
    "documents": [[{"title": "Fish", "text": "Fish swim."}]], "thinking_token_budget": [500], "truncate_prompt_tokens": [-1, 1000],
    "bad_words": [[], ["shark"]], "allowed_token_ids": [[5, 6]], "priority": [0, 1], "metadata": [{"user_id": "ada"}], "include": [[], ["reasoning.encrypted_content"]],
    "stream_interval": [1], "stop_regex": ["c.ld"]}
DRAWN_APART = {"model", "messages", "input", "instructions", "system", "stream", "stream_options", "tools", "tool_choice", "parallel_tool_calls",
               "response_format", "text", "output_config", "reasoning", "reasoning_effort", "thinking", "max_tokens", "max_completion_tokens",
               "max_output_tokens", "stop", "stop_sequences", "logprobs", "top_logprobs", "continue_final_message", "ignore_eos", *FORMATS}
# These name a file or another server, need a model that computes, or answer later.
NEVER_DRAWN = re.compile("host|port|url|path|bootstrap|_rank|hidden_states|routed_experts|prompt_logprobs|logprob_token_ids|sampling_mask|beam|background")


@dataclass
class Case:
    seed: int
    dialect: str
    body: Json
    chat: Json  # the chat that `body` stands for
    extras: Json  # those of its fields that were drawn from the server's request class
    thoughts: str
    text: str
    calls: list[Call]
    groups: list[int]  # how many tokens each event has, in turn
    share: float = 1  # of the answer that the model writes before it ends

    @property
    def is_streamed(self) -> bool:
        return bool(self.body.get("stream"))

    @property
    def is_forced(self) -> bool:
        return self.chat.get("tool_choice", "auto") not in ("auto", "none")

    @property
    def has_format(self) -> bool:
        return any(name in self.chat for name in FORMATS) or self.chat.get("response_format", {}).get("type", "text") != "text"

    @property
    def is_constrained(self) -> bool:
        return self.is_forced or self.has_format or any(tool["function"].get("strict") for tool in self.chat.get("tools", []))

    @property
    def limit(self) -> int | None:
        return self.chat.get("max_tokens") or self.chat.get("max_completion_tokens")

    @property
    def shows_thoughts(self) -> bool:
        if self.dialect == "messages":
            return self.body.get("thinking", {}).get("type", "disabled") != "disabled"
        return self.body.get("include_reasoning", True)

    @property
    def choices(self) -> int:
        return self.body.get("n", 1)

    def script(self, family: Family) -> Json:
        """For plugins/dictation.py."""
        rest = family.write(self.text, self.calls)
        return {"opening": family.thoughts.opening, "thoughts": self.thoughts + family.thoughts.closing, "rest": rest[:round(len(rest) * self.share)],
                "forced": [{"name": name, "parameters": arguments} for name, arguments in self.calls if self.is_forced],
                "groups": self.groups, "is_constrained": self.is_constrained}


def values_of(schema: Json, word: str) -> list[Any]:
    if "anyOf" in schema:
        return [value for one in schema["anyOf"] for value in values_of(one, word)]
    if "const" in schema:
        return [schema["const"]]
    by_type: Json = {"boolean": [True, False], "integer": [0, 3], "number": [0.5], "string": [word], "array": [[]], "null": []}
    return schema.get("enum") or by_type.get(schema.get("type", ""), [{}])


class Dice(random.Random):
    def chance(self, share: float) -> bool:
        return self.random() < share

    def maybe(self, share: float, **choices: list[Any]) -> Json:
        return {name: self.choice(values) for name, values in choices.items() if self.chance(share)}

    def prose(self) -> str:
        return " ".join(self.choices(SENTENCES, k=self.randint(1, 2)))

    def content(self, text: str) -> Any:
        return text if self.chance(0.8) else [{"type": "text", "text": part} for part in [text, self.prose()][:self.randint(1, 2)]]

    def calls(self, names: list[str], count: int) -> list[Call]:
        possible = [(name, arguments) for name in names for arguments in ARGUMENTS[name]]
        return self.sample(possible, min(count, len(possible)))

    def turn(self, role: str, dialect: str) -> list[Json]:
        """One message, or for the role "tool" an assistant's calls and their results."""
        if role in ("user", "system", "developer"):
            return [{"role": role, "content": self.content(self.prose()), **self.maybe(0.1 * (dialect == "chat"), name=["ada"])}]
        said = {"role": "assistant", "content": self.prose(), **self.maybe(0.3, reasoning_content=SENTENCES)}
        if role == "assistant":
            return [said]
        calls = [{"id": f"call{self.randrange(10000, 99999)}", "type": "function", "function": {"name": name, "arguments": as_json(arguments)}}
                 for name, arguments in self.calls(list(ARGUMENTS), self.randint(1, 2))]
        results = [{"role": "tool", "tool_call_id": call["id"], "content": self.content(self.choice([*SENTENCES, ""]))} for call in calls]
        whole = [said | self.maybe(0.5, content=[None, ""]) | {"tool_calls": calls}, *self.sample(results, len(results))]
        return whole if self.chance(0.9) else self.choice([whole[1:], whole[:-1]])

    def messages(self, seed: int, dialect: str) -> list[Json]:
        """Half of all conversations are orderly, and the others have their roles in any order."""
        roles = ["system", "user", "assistant", "tool"] + ["developer"] * (dialect != "messages")
        if self.chance(0.5):
            before, after = ["system"] * self.randint(0, 1) + ["user", "assistant"] * self.randint(0, 1), ["tool"] * self.chance(0.3)
        else:
            before, after = self.choices(roles, k=self.randint(0, 3)), self.choices(roles, k=self.choice([0, 0, 1, 2]))
        first, last = ([message for role in side for message in self.turn(role, dialect)] for side in (before, after))
        return [*first, {"role": "user", "content": self.content(f"Case {seed}.")}, *last]

    def tools(self) -> tuple[Json, list[Call]]:
        """The request's fields, and the calls that a model might then make."""
        names = self.sample(list(ARGUMENTS), self.randint(1, 3))
        functions = [{"name": name, **self.maybe(0.8, description=["Does it."]), "parameters": {"type": "object", "properties": PROPERTIES[name]},
                      **self.maybe(0.1, strict=[True, False])} for name in names]
        named = {"type": "function", "function": {"name": names[0]}}
        fields = {"tools": [{"type": "function", "function": one} for one in functions],
                  **self.maybe(0.3, tool_choice=["auto", "none", "required", named]), **self.maybe(0.15, parallel_tool_calls=[True, False])}
        choice = fields.get("tool_choice", "auto")
        if choice == named:
            return fields, self.calls(names[:1], 1)
        return fields, self.calls(names, self.choice({"auto": [0, 1, 2, 2, 3], "required": [1, 2], "none": [0]}[choice]))

    def format(self, dialect: str, known: Json) -> Json:
        if (own := [name for name in FORMATS if name in known]) and self.chance(0.4):
            return {(name := self.choice(own)): self.choice(FORMATS[name])}
        if dialect != "messages" and self.chance(0.3):
            return {"response_format": {"type": self.choice(["json_object", "text"])}}
        strict = self.maybe(0.4 * (dialect != "messages"), strict=[True, False])
        return {"response_format": {"type": "json_schema", "json_schema": {"name": "response", "schema": SCHEMA, **strict}}}

    def options(self, dialect: str, known: Json, context: int, last: Json) -> Json:
        limits = [1, self.randint(2, 20), self.randint(20, 80), 300, 300, 400, 400, context // 2, self.choice([context // 2, context - 1, 2 * context])]
        fields = {**self.maybe(0.65, stream=[True]), **self.maybe(1 if dialect == "messages" else 0.4, max_tokens=limits)}
        fields |= self.maybe(0.15, reasoning_effort=["low", "medium", "high", *(["max"] if dialect == "messages" else ["none", "minimal"])])
        if dialect != "responses" or "stop" in known:
            fields |= self.maybe(0.12, stop=[["cold"], ["never", "ook a"], ["京"], ["\n- "], ["main"], []])
        if dialect != "chat":
            return fields
        if self.chance(0.08):
            fields |= {"logprobs": True, **self.maybe(0.6, top_logprobs=[0, 2])}
        if last["role"] == "assistant" and "tool_calls" not in last and self.chance(0.5):
            fields |= dialects.PREFILL
        if fields.get("max_tokens", context) <= 80:
            fields |= self.maybe(0.1, ignore_eos=[True])
        if "max_tokens" in fields and self.chance(0.5):
            fields["max_completion_tokens"] = fields.pop("max_tokens")
        return fields | self.maybe(0.9 * ("stream" in fields), stream_options=[{"include_usage": True}])

    def extras(self, seed: int, known: Json) -> Json:
        names = sorted(name for name in known if name not in DRAWN_APART and not NEVER_DRAWN.search(name))
        chosen = self.choices(names, [3 if name in VALUES else 1 for name in names], k=self.choice([0, 0, 1, 1, 2, 3]))
        return {name: self.choice(VALUES.get(name) or values_of(known[name], f"word{seed}") or [None]) for name in chosen}


def draw(seed: int, fields: dict[str, Json], context: int) -> Case:
    """`fields` has the fields of the server's request class for each dialect."""
    dice = Dice(seed)
    dialect = dice.choice(["chat", "chat", "responses", "messages"])
    known, messages = fields[dialect], dice.messages(seed, dialect)
    tools, calls = dice.tools() if dice.chance(0.6) else ({}, [])
    form = dice.format(dialect, known) if dice.chance(0.03 if tools else 0.3) else {}
    chat = {"messages": messages, **tools, **form, **dice.options(dialect, known, context, messages[-1])}
    body, extras = dialects.TRANSLATIONS[dialect](chat, dice), dice.extras(seed, known)
    groups = dice.choice([[1], [dice.randint(2, 16)], dice.choices(range(1, 5), k=7), dice.choices(range(1, 17), k=7)])
    case = Case(seed, dialect, body | extras, chat | extras, extras, dice.prose() * dice.chance(0.9), "", calls, groups)
    if dialect == "messages":
        case.chat = dialects.implied_by_messages(case.chat, case.shows_thoughts)
    elif dialect == "responses":
        case.chat = dialects.implied_by_responses(case.chat)
    if form or case.is_forced:
        case.text = "" if calls else FORMATTED
    else:
        case.text = dice.prose() * dice.chance(0.5 if calls else 0.97)
    if case.is_constrained and chat.get("parallel_tool_calls") is False:
        case.calls = calls[:1]
    if not case.is_constrained and dice.chance(0.05):
        case.share = dice.random()
    return case
