"""The right answer to a case, by what was dictated. Where the token path differs from the server, it must agree with this."""

from __future__ import annotations

import bisect
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tests.conformance.compare import Trial


def trimmed(text: str) -> str:
    """Without blanks at its ends, or the half of a character."""
    return text.rstrip("\ufffd").strip()


class Truth:
    def __init__(self, trial: Trial):
        self.case, self.family, self.ours = trial.case, trial.setup.family, trial.ours
        self.whole, self.starts = self.ours.written["text"], self.ours.written["starts"]
        self.rest_at = len(self.whole) - len(self.case.script(self.family)["rest"])  # where the thoughts end
        self.separates = self.case.body.get("separate_reasoning", True)
        self.tokens, self.end, self.reason, self.stop_string = min(self.endings(), key=lambda ending: ending[0])

    def tokens_until(self, place: int) -> int:
        return bisect.bisect_left(self.starts, place)

    def place_of(self, token: int) -> int:
        return self.starts[token] if token < len(self.starts) else len(self.whole)

    def endings(self) -> list[tuple[int, int, str, str | None]]:
        """All that may end the answer, as the counts of tokens and of characters until then, the finish reason and the stop string."""
        chat, ids, found = self.case.chat, self.ours.written["ids"], []
        for stop in chat.get("stop", []):
            if (at := self.whole.find(stop, self.rest_at * self.separates)) >= 0:
                is_kept = chat.get("include_stop_str_in_output") or chat.get("no_stop_trim")
                found.append((self.tokens_until(at + len(stop)), at + len(stop) * bool(is_kept), "stop", stop))
        found += [(at + 1, self.place_of(at), "stop", None) for at, token in enumerate(ids) if token in chat.get("stop_token_ids", [])]
        if not chat.get("ignore_eos"):
            found.append((len(ids) + 1, len(self.whole), "stop", None))
        if self.case.limit:
            found.append((self.case.limit, self.place_of(self.case.limit), "length", None))
        return found

    def written_of(self, text: str, at: int) -> str:
        return text[:max(self.end - at, 0)].strip()

    def whole_calls(self) -> list[Any]:
        return [list(call) for index, call in enumerate(self.case.calls) if self.family.write_call(index, call) in self.whole[:self.end]]

    @property
    def is_cut(self) -> bool:
        return self.end < len(self.whole) or self.case.share < 1

    @property
    def ends_with_call(self) -> bool:
        """shoal ends the answer itself when the only call that it may have is complete."""
        return self.case.chat.get("parallel_tool_calls") is False and bool(self.ours.calls)

    def has_thoughts(self, thoughts: str) -> bool:
        if not self.rest_at or not self.separates or not self.case.shows_thoughts:
            return not thoughts
        return trimmed(thoughts) == self.written_of(self.case.thoughts, self.rest_at - len(self.case.thoughts + self.family.thoughts.closing))

    def has_text(self, text: str) -> bool:
        """What is left of a call that breaks off may count as text, and so does all after an end token that is ignored."""
        right = self.written_of(self.case.text, self.rest_at + self.family.text.index("$"))
        if not self.separates:
            right = self.written_of(self.whole[:self.rest_at] + (self.family.write(self.case.text, []) if self.case.text else ""), 0)
        more = trimmed(text).removeprefix(right).strip()
        is_remainder = self.is_cut and self.whole[:self.end].rstrip().endswith(more)
        return text.strip().startswith(right) and (not more or is_remainder or self.tokens > len(self.starts) + 1)

    def has_calls(self, calls: list[Any]) -> bool:
        """The call that breaks off may be there or not."""
        right = self.whole_calls()[:1 if self.ends_with_call else None]
        begun = [name for name, _ in self.case.calls[len(right):][:self.is_cut]]
        return calls[:len(right)] == right and [name for name, _ in calls[len(right):]] in ([], begun)

    def has_finish(self, finish: str) -> bool:
        if self.reason == "length" and not self.ends_with_call:
            return finish == "length"
        if self.ours.calls and self.is_cut:
            return True  # the dialects differ in how they end a call that breaks off
        is_named = self.case.dialect == "chat" and isinstance(self.case.chat.get("tool_choice"), dict)
        return finish == ("tool_calls" if self.ours.calls and not is_named else "stop")

    def has_output(self, tokens: int) -> bool:
        return tokens == self.tokens or self.ends_with_call and tokens < self.tokens

    def has_reasoning(self, tokens: int) -> bool:
        """The marks around the thoughts may count or not."""
        if not self.separates:
            return tokens == 0
        most = min(self.tokens_until(self.rest_at + self.family.text.index("$")), self.tokens) if self.rest_at else 0
        end = self.rest_at - len(self.family.thoughts.closing)
        return min(self.tokens_until(end), self.tokens - 1) - self.tokens_until(end - len(self.case.thoughts)) <= tokens <= most

    def has_logprobs(self, logprobs: list[Any]) -> bool:
        """They are those of a run of the dictated tokens, which covers the text. plugins/dictation.py makes each from its token's ID."""
        values = [-(token % 8 + 1) / 8 for token in self.ours.written["ids"]]
        own, first = [value for _, value, _ in logprobs], self.tokens_until(self.rest_at + self.family.text.index("$"))
        is_run = any(own[:len(values) - at] == values[at:at + len(own)] for at in range(first + 1))
        return is_run and len(own) >= self.tokens_until(self.place_of(first) + len(trimmed(self.ours.text))) - first - 1

    def has(self, aspect: str, value: Any) -> bool:
        checks: dict[str, Any] = {
            "thoughts": self.has_thoughts, "text": self.has_text, "calls": self.has_calls, "finish": self.has_finish,
            "output tokens": self.has_output, "reasoning tokens": self.has_reasoning, "logprobs": self.has_logprobs,
            "stop string": lambda stop: stop == (None if self.ours.calls else self.stop_string)}
        return aspect in checks and checks[aspect](value / self.case.choices if aspect.endswith("tokens") else value)
