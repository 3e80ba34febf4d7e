"""Compares shoal's answer to a case with the server's own."""

import copy
import functools
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import jinja2

from tests.conformance import sdks
from tests.conformance.answers import Answer, Endpoint
from tests.conformance.cases import Case
from tests.conformance.dialects import adapted
from tests.conformance.differences import TOKENS
from tests.conformance.families import as_json
from tests.conformance.servers import GRAMMARS, Setup
from tests.conformance.tap import Passage, Tap, Watch


@dataclass
class Trial:
    server: str
    context: int
    setup: Setup
    path: str
    case: Case
    direct: Answer
    ours: Answer
    as_chat: Answer | None = None  # the server's answer to `case.chat`, if the two answers were not made from the same prompt and parameters
    passage: Passage | None = None  # what the tap saw
    fails_as_stream: bool = False  # the server answers the request whole, but not as a stream


@dataclass
class Difference:
    trial: Trial
    aspect: str
    theirs: Any
    ours: Any

    @property
    def in_chat(self) -> Any:
        """What the model was asked in this aspect when the server got the case as a chat."""
        return question_of(self.trial, self.trial.as_chat or self.trial.direct).get(self.aspect)

    @property
    def rendered(self) -> str:
        """The prompt that Jinja2 makes of the case, by the rules of docs/reference/api.md."""
        chat = copy.deepcopy(adapted(self.trial.case.chat, self.trial.setup.is_strict))
        for message in chat["messages"]:
            for call in message.get("tool_calls", []):
                call["function"]["arguments"] = json.loads(call["function"]["arguments"])
        variables = {"add_generation_prompt": True, "enable_thinking": chat.get("reasoning_effort") != "none"} | chat | chat.get("chat_template_kwargs", {})
        if chat.get("tool_choice") == "none":
            del variables["tools"]
        prompt = compiled(self.trial.setup).render(variables)
        return prompt.removesuffix("<|im_end|>\n") if chat.get("continue_final_message") else prompt


@functools.cache
def compiled(setup: Setup) -> jinja2.Template:
    environment = jinja2.Environment()
    environment.filters["tojson"] = as_json
    return environment.from_string(setup.template())


def ask_passed(endpoint: Endpoint, tap: Tap, case: Case) -> tuple[Answer, Passage | None]:
    watch = tap.watches[case.seed] = Watch(case)
    answer = endpoint.ask(case.dialect, case.body, watch.on_event)
    watch.on_event(answer, has_ended=True)
    del tap.watches[case.seed]
    return answer, watch.passage


def rounded(value: Any) -> Any:
    """shoal keeps sampling parameters in single precision."""
    return round(value, 5) if isinstance(value, float) else value


def question_of(trial: Trial, answer: Answer) -> dict[str, Any]:
    """What the model was asked. On the token path, shoal writes its own grammars, and keeps budgets and minimums by other means."""
    heard = {name: rounded(value) for name, value in answer.heard.items()}
    if trial.case.choices > 1:  # each has its own, and any may come first
        heard.pop("seed", None)
    if trial.path == TOKENS:
        own = GRAMMARS | {"thinking_token_budget"} | ({"min_tokens", "logit_bias"} if trial.case.body.get("min_tokens") else set())
        heard = {name: value for name, value in heard.items() if name not in own}
    return {f"model's {name}": value for name, value in heard.items()}


def compare(trial: Trial, assembles: bool = True) -> Iterator[Difference]:
    """What the server refuses, shoal may answer. But it must not make a failure of a client's mistake."""
    direct, ours = trial.direct, trial.ours
    if ours.error:
        # The server may refuse roles that shoal adapts, and then fail on the adapted chat for another reason.
        fails_anyway = trial.as_chat is not None and trial.as_chat.status >= 500
        if not direct.error or ours.status == 0 or 400 <= direct.status < 500 <= ours.status and not fails_anyway:
            yield Difference(trial, "status", f"{direct.status} {direct.error}", f"{ours.status} {ours.error}")
        return
    if objection := sdks.objection(ours, assembles):
        yield Difference(trial, "form", "", objection)
    if trial.passage and trial.passage.lag:
        yield Difference(trial, "lag", "", trial.passage.lag)
    if direct.error:
        return
    theirs, own = (answer.aspects() | question_of(trial, answer) for answer in (direct, ours))
    if trial.case.dialect == "chat":  # OpenAI's API does not name it
        del theirs["stop string"], own["stop string"]
    if ours.heard.get("prompt") != direct.heard.get("prompt") and "input tokens" in theirs:  # the prompt is the difference, not its length
        theirs["input tokens"] = ours.written.get("after")
    for name in direct.counts.keys() - ours.counts.keys():
        own[f"{name} tokens"] = 0
    for name in ours.counts.keys() - direct.counts.keys():  # shoal may tell more counts than the server
        del own[f"{name} tokens"]
    for aspect in theirs | own:
        if theirs.get(aspect) != own.get(aspect):
            yield Difference(trial, aspect, theirs.get(aspect), own.get(aspect))
