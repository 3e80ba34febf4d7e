"""The deliberate differences between shoal and a bare server. Each row excuses a difference in the test, and is a row of
docs/reference/differences.md. An excuse must be no wider than its reason: it says what shoal gives instead, and checks that.

tools/reference imports this file, so it may need only the standard library.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from tests.conformance.truth import Truth

if TYPE_CHECKING:
    from tests.conformance.compare import Difference

PASSED, TOKENS = "passed", "tokens"  # the two paths
BOTH = (PASSED, TOKENS)
PROMPT = "model's prompt"
# The fields that shoal refuses by name, unless their values are neutral.
REFUSED = ("stop_regex", "echo", "chat_template", "custom_logit_processor", "input_ids", "task", "use_audio_in_video", "max_dynamic_patch",
           "min_dynamic_patch")
IGNORED = ("disable_any_whitespace", "stream_reasoning")  # and listed in x-shoal-ignored
REFUSED_ON = {PASSED: ("return_token_ids",), TOKENS: ("bad_words", "allowed_token_ids", "watermarking")}


def streamed(it: Difference) -> dict[str, Any]:
    """What the server's chat endpoint streamed to shoal, in the terms of the client's request."""
    if not it.trial.passage:
        return {}
    case, said = it.trial.case, it.trial.passage.said.aspects()
    said["calls"] = [call for call in said["calls"] if call[0]]
    if case.dialect != "chat" and said["finish"] != "length":
        said["finish"] = "tool_calls" if said["calls"] else "stop"
    if said["calls"] and not case.is_streamed:
        said["text"] = said["text"].strip()
    return said | {name: said.get(name, 0) * case.choices for name in ("output tokens", "reasoning tokens")} | {"choices": case.choices}


def is_as_streamed(it: Difference) -> bool:
    return (it.aspect, it.ours) in streamed(it).items()


def is_from_stream(it: Difference) -> bool:
    if it.trial.case.is_streamed:
        return False
    return is_as_streamed(it) or it.aspect == "status" and it.trial.fails_as_stream


def is_translated(it: Difference) -> bool:
    if it.trial.case.dialect == "chat":
        return False
    return is_as_streamed(it) or it.aspect.startswith("model's") and it.in_chat == it.ours


def hides_thoughts(it: Difference) -> bool:
    trial = it.trial
    if trial.case.shows_thoughts:
        return False
    if it.aspect == "logprobs":  # where vLLM has none at all, shoal has those that follow the thoughts
        said = streamed(it).get("logprobs", [])
        return not it.theirs and said[-len(it.ours):] == it.ours and (len(it.ours) < len(said) or not streamed(it)["thoughts"])
    return (it.aspect, it.ours) == ("thoughts", "")


def has_same_words(it: Difference) -> bool:
    """The prompts differ only in blanks and in the marks of turns. Where an assistant's messages are joined, its thoughts move, too."""
    def letters_of(prompt: str) -> list[str]:
        marks = it.trial.setup.family.thoughts
        for mark in [marks.opening, marks.closing] * joins_assistants:
            prompt = prompt.replace(mark, "")
        letters = re.sub(r"<\|im_start\|>.*|<\|im_end\|>|Result of \w+:|</?tool_response>|\s", "", prompt)
        return sorted(letters) if joins_assistants else list(letters)

    joins_assistants = ("assistant", "assistant") in itertools.pairwise(roles_of(it))
    return letters_of(it.ours or "") == letters_of(it.rendered if it.trial.path == TOKENS else it.in_chat or it.theirs)


def roles_of(it: Difference) -> list[str]:
    return [message["role"] for message in it.trial.case.chat["messages"]]


def adapts_roles(it: Difference) -> bool:
    roles = roles_of(it)
    return it.aspect == PROMPT and ("developer" in roles or it.trial.setup.is_strict and "system" in roles[1:]) and has_same_words(it)


def judges_calls(it: Difference) -> bool:
    if not it.trial.passage:
        return False
    said, named = it.trial.passage.said.aspects()["calls"], streamed(it)["calls"]
    if it.aspect == "status":
        return bool(said) and not named and "has no name" in it.ours
    if (it.aspect, it.ours, it.trial.passage.said.finish) == ("finish", "tool_calls", "stop") and named and isinstance(named[-1][1], dict):
        return True
    if (said != named or not said and it.trial.passage.said.finish == "tool_calls") and (it.aspect, it.ours) in (("calls", named), ("finish", "tool_calls" if named else "stop")):
        return True
    emptied = [[name, arguments if isinstance(arguments, dict) else {}] for name, arguments in named]
    stream = it.trial.passage.said
    is_cut_after_name = bool(named and stream.stop_string) and not list(stream.calls.values())[-1][1]  # `named` shows that as {}
    is_broken = named != emptied or is_cut_after_name
    return it.trial.case.dialect == "messages" and is_broken and (it.aspect, it.ours) in (("finish", "length"), ("stop string", None), ("calls", emptied))


def refuses_field(it: Difference) -> bool:
    case, ours = it.trial.case, it.trial.ours
    names = [*REFUSED, *REFUSED_ON[it.trial.path], *["ignore_eos"] * case.is_constrained]
    return ours.status == 400 and any(case.body.get(name) and name in ours.error for name in names)


def ignores_field(it: Difference) -> bool:
    if it.aspect == "thoughts" and "stream_reasoning" in it.trial.ours.ignored:  # without it, SGLang drops thoughts that don't end
        return not it.theirs and is_as_streamed(it)
    return any(it.aspect == f"model's {name}" and name in it.trial.ours.ignored for name in IGNORED)


def heeds_what_llama_ignores(it: Difference) -> bool:
    case, passage = it.trial.case, it.trial.passage
    if it.trial.server != "llama.cpp":
        return False
    if it.aspect != "status":
        return "reasoning_effort" in case.body and is_as_streamed(it)
    if passage:  # its chat endpoint fails on what its other endpoints drop
        return case.dialect != "chat" and bool(passage.said.error) and (case.has_format or case.is_forced)
    return isinstance(case.chat.get("tool_choice"), dict) and "tool_choice" in it.ours


def reserves_the_limit(it: Difference) -> bool:
    trial = it.trial
    if trial.direct.written.get("after", trial.context) + (trial.case.limit or 0) <= trial.context or trial.case.dialect == "messages":
        return False
    return "context_length_exceeded" in trial.ours.error or "truncate_prompt_tokens" in trial.case.body and not trial.ours.error


def listed(names: tuple[str, ...]) -> str:
    return ", ".join(f"`{name}`" for name in names)


@dataclass(frozen=True)
class Row:
    name: str
    paths: tuple[str, ...]
    what: str
    why: str
    excuses: Callable[[Difference], bool]


ROWS = [
    Row("Unstreamed answers", (PASSED,),
        "They are put together from the server's stream, and text beside calls is trimmed. A few parsers lose or damage calls only when they "
        "stream, such as vLLM's `phi4_mini_json`, `granite-20b-fc`, `hunyuan_a13b` and `step3`. A request also fails if the server fails only on its stream, "
        "as llama-server does with tools and `logprobs`",
        "Only a stream lets shoal keep a budget, bill a client that leaves, and notice a server that hangs",
        is_from_stream),
    Row("Responses and Messages", BOTH,
        "The request is translated to a chat, and gets that chat's prompt, defaults and answer. In Messages, turns of one role are joined, and a "
        "final turn of the assistant is continued",
        "A request then means what its API defines, on every server. The servers' own translations differ from each other", is_translated),
    Row("Hidden thoughts", BOTH,
        "In Messages without `thinking`, it is turned off, and any thoughts are left out. With `include_reasoning: false`, the text keeps its "
        "log-probabilities",
        "Anthropic's API does so, and its clients expect text in the first block", hides_thoughts),
    Row("Instructions", BOTH,
        "A `system` or `developer` message stays in its place, and [gets a role](conversations.md) that the template takes",
        "vLLM may move it to the front, which loses the cached prefix. SGLang gives `developer` to templates that drop it silently", adapts_roles),
    Row("Whole and broken calls", (PASSED,),
        "Whole calls end with `tool_calls`, even if the server says `stop`, and an answer without a call never does. "
        "A call without a name is left out, or is an error if it is the only one. "
        "In Messages, arguments that are not a JSON object end the answer with `max_tokens`",
        "A client should run each whole call and no other, and learn when its call was lost", judges_calls),
    Row("Refused fields", BOTH,
        f"A 400 names {listed(REFUSED)} in a chat, and `ignore_eos` beside a grammar; when passed, {listed(REFUSED_ON[PASSED])}; "
        f"on the token path, {listed(REFUSED_ON[TOKENS])}",
        "Patterns, templates and code would run in a server that tenants share. shoal can't honor the others, and won't ignore them silently",
        refuses_field),
    Row("Ignored fields", (PASSED,), f"{listed(IGNORED)} are listed in `x-shoal-ignored`",
        "The output still fits its schema, and thoughts only come sooner", ignores_field),
    Row("llama-server", (PASSED,), "An effort, a format or a forced call takes effect, or else the request fails. A named `tool_choice` is a 400",
        "That server drops them silently at some endpoints", heeds_what_llama_ignores),
    Row("shoal's parsers", (TOKENS,),
        "Thoughts, text and calls are what the model wrote, without the blanks between them. Thoughts have no log-probabilities, and stop "
        "strings don't match in them. With `parallel_tool_calls: false`, the first call ends the answer",
        "The answer is the same on every engine, streamed or not, and after a failover",
        lambda it: bool(it.trial.ours.written) and Truth(it.trial).has(it.aspect, it.ours)),
    Row("shoal's prompts", (TOKENS,),
        "The prompt is what the template makes of the request. Parts of a message are joined by line breaks, `developer` is `system`, and "
        '`tool_choice: "none"` hides the tools',
        "The prompt is the same on every engine. SGLang, for example, gives a final message of the assistant to the user",
        lambda it: it.aspect == PROMPT and it.ours == it.rendered),
    Row("Limits beyond the context", (TOKENS,),
        "If the prompt and `max_tokens` exceed the context, the request is a 400, or its prompt is [cut](api.md#truncation) if it asks for that. "
        "vLLM lowers the limit instead",
        "The answer always has the room that the client asked for", reserves_the_limit),
    Row("Seeds", (TOKENS,), "The server gets a seed that is derived from the request's", "Each choice needs its own. The same request still gives the same answer",
        lambda it: it.aspect == "model's seed" and None not in (it.theirs, it.ours)),
]


def excuse_for(difference: Difference) -> Row | None:
    return next((row for row in ROWS if difference.trial.path in row.paths and row.excuses(difference)), None)
