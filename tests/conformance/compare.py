"""Compares shoal's answer to a case with the server's own."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.conformance import sdks
from tests.conformance.answers import Answer, Endpoint
from tests.conformance.cases import Case
from tests.conformance.tap import Passage, Tap, Watch

PASSED, TOKENS = "passed", "tokens"  # the two paths


@dataclass
class Trial:
    server: str
    setup: str
    path: str
    case: Case
    direct: Answer
    ours: Answer
    as_chat: Answer | None = None  # the server's answer to `case.chat`, if the two answers were not made from the same prompt and parameters
    passage: Passage | None = None  # what the tap saw


@dataclass
class Difference:
    trial: Trial
    aspect: str
    theirs: Any
    ours: Any


def ask_passed(endpoint: Endpoint, tap: Tap, case: Case) -> tuple[Answer, Passage | None]:
    watch = tap.watches[case.seed] = Watch(case)
    answer = endpoint.ask(case.dialect, case.body, watch.on_event)
    watch.on_event(answer, has_ended=True)
    del tap.watches[case.seed]
    return answer, watch.passage


def rounded(value: Any) -> Any:
    """shoal keeps sampling parameters in single precision."""
    return round(value, 5) if isinstance(value, float) else value


def aspects_of(answer: Answer) -> dict[str, Any]:
    return answer.aspects() | {f"model's {name}": rounded(value) for name, value in answer.heard.items() if name != "dictated"}


def compare(trial: Trial, assembles: bool = True) -> Iterator[Difference]:
    """What the server refuses, shoal may answer. But it must not make a failure of a client's mistake."""
    direct, ours = trial.direct, trial.ours
    if ours.error:
        if not direct.error or ours.status == 0 or 400 <= direct.status < 500 <= ours.status:
            yield Difference(trial, "status", f"{direct.status} {direct.error}", f"{ours.status} {ours.error}")
        return
    if objection := sdks.objection(ours, assembles):
        yield Difference(trial, "form", "", objection)
    if trial.passage and trial.passage.lag:
        yield Difference(trial, "lag", "", trial.passage.lag)
    if direct.error:
        return
    theirs, own = aspects_of(direct), aspects_of(ours)
    for aspect in theirs | own:
        if theirs.get(aspect) != own.get(aspect):
            yield Difference(trial, aspect, theirs.get(aspect), own.get(aspect))
