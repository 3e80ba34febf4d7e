"""Runs cases against a server and through shoal, and sums up the differences.

A seed decides all of its case. Each 40 seeds in a row form a round, which has one pair of parsers and one template.
"""

import collections
import dataclasses
import functools
import itertools
import json
import re
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.conformance.answers import Answer, Endpoint, Json
from tests.conformance.cases import Case, draw
from tests.conformance.compare import Difference, Trial, ask_passed, compare, question_of
from tests.conformance.dialects import adapted
from tests.conformance.differences import PASSED, TOKENS, excuse_for
from tests.conformance.families import Family
from tests.conformance.front import Front, dead_of
from tests.conformance.servers import MODEL, Server, Setup
from tests.conformance.tap import Tap, forward

ROUND, AT_ONCE = 40, 40
ASSEMBLED_EVERY = 7  # cases, by the SDKs' helpers for streams


def setup_of(server: Server, seed: int) -> Setup:
    lap, place = divmod(seed // ROUND, len(server.setups))
    setup = server.setups[place]
    return dataclasses.replace(setup, is_strict=setup.uses_template and (lap + place) % 2 == 0)


def can_dictate_tokens(case: Case, family: Family) -> bool:
    """On the token path, shoal checks the output against its own grammar, and ends thoughts that use up their budget. A dictation heeds neither."""
    if "thinking_token_budget" in case.body and case.limit:
        return False
    return not case.is_constrained or family.fits_own_grammar and case.body.get("separate_reasoning", True)


@dataclasses.dataclass
class Round:
    server: Server
    setup: Setup
    tap: Tap
    endpoints: dict[str, Endpoint]  # by path

    def with_heard(self, case: Case, answer: Answer) -> Answer:
        answer.heard = self.server.heard(case.seed)
        answer.written = answer.heard.pop("written", {})
        return answer

    def ask_server(self, case: Case, dialect: str, body: Json) -> Answer:
        return self.with_heard(case, Endpoint(self.server.port, MODEL).ask(dialect, body))

    def ask_as_chat(self, case: Case) -> Answer:
        """Some servers refuse the switch for thinking that Messages implies, or an effort beside it."""
        chat = adapted(case.chat, self.setup.is_strict) | {"stream": False}
        chat.pop("stream_options", None)
        answer = self.ask_server(case, "chat", chat)
        for left_out in [], ["chat_template_kwargs"]:
            if answer.error and case.dialect == "messages":
                answer = self.ask_server(case, "chat", chat | {name: case.body.get(name) for name in ["reasoning_effort", *left_out]})
        return answer

    def trials(self, seed: int) -> list[Trial]:
        case = draw(seed, self.server.fields, self.server.context)
        self.server.dictate(seed, case.script(self.setup.family))
        direct, as_chat, trials = self.ask_server(case, case.dialect, case.body), None, []
        for path, endpoint in self.endpoints.items():
            if path == TOKENS and not can_dictate_tokens(case, self.setup.family):
                continue
            ours, passage = ask_passed(endpoint, self.tap, case) if path == PASSED else (endpoint.ask(case.dialect, case.body), None)
            trials.append(trial := Trial(self.server.kind, self.server.context, self.setup, path, case, direct, self.with_heard(case, ours), passage=passage))
            if 400 <= direct.status < 500 <= ours.status or not direct.error and question_of(trial, ours) != question_of(trial, direct):
                trial.as_chat = as_chat = as_chat or self.ask_as_chat(case)
            if passage and passage.said.error and not direct.error:
                trial.fails_as_stream = bool(self.ask_server(case, case.dialect, case.body | {"stream": True}).error)
        return trials


def rounds(server: Server, folder: Path, seeds: Iterable[int], paths: Sequence[str]) -> Iterator[tuple[list[Trial], list[str]]]:
    """The trials of each round, and the names of shoal's processes that died in it."""
    with (Tap(functools.partial(forward, server.port)).running() as tap, Front(folder, server.model, server.kind, server.port).running() as front,
          ThreadPoolExecutor(AT_ONCE) as pool):
        removals = [pool.submit(front.remove, front.model_name)]
        for number, (setup, some) in enumerate(itertools.groupby(seeds, lambda seed: setup_of(server, seed))):
            server.switch(setup)
            options = {PASSED: [tap.server_port, "--pass=chat"],
                       TOKENS: [server.port, f"--chat-template={server.template}", f"--tool-calls={setup.family.own}", f"--reasoning={setup.family.thoughts.own}"]}
            has_tokens = setup.family.own and setup.uses_template
            added = {path: pool.submit(front.attach, f"{path}{number}", *options[path]) for path in paths if path == PASSED or has_tokens}
            if endpoints := {path: future.result() for path, future in added.items()}:
                processes = front.processes(*endpoints.values())
                trials = list(itertools.chain(*pool.map(Round(server, setup, tap, endpoints).trials, some)))
                yield trials, dead_of(processes)
            removals += [pool.submit(front.remove, one.model) for one in endpoints.values()]
        for removal in removals:
            removal.result()


def kind_of(difference: Difference) -> str:
    trial, detail = difference.trial, ""
    if difference.aspect == "status":
        detail = " " + re.sub(r'\{.*"message": ?"|(?<=\D)\d+', "", difference.ours)[:70]
    return f"{trial.path}, {trial.case.dialect}, {'streamed' if trial.case.is_streamed else 'whole'}: {difference.aspect}{detail}"


def describe(difference: Difference) -> str:
    trial = difference.trial
    rows = {"request": trial.case.body, "passed as": trial.passage and trial.passage.asked, "dictated": trial.ours.written.get("text")}
    rows = {name: value for name, value in rows.items() if value} | {"server": difference.theirs, "shoal": difference.ours}
    return "\n".join([f"    tests/conformance/compare-with {trial.server} --seed {trial.case.seed} --count 1  # {trial.setup}",
                      *(f"    {name:10} {json.dumps(value, ensure_ascii=False)[:2000]}" for name, value in rows.items())])


class Summary:
    def __init__(self) -> None:
        self.counts: collections.Counter[str] = collections.Counter()
        self.excused: collections.Counter[str] = collections.Counter()
        self.found: dict[str, list[Difference]] = collections.defaultdict(list)
        self.deaths: list[str] = []
        self.first: Trial | None = None

    @property
    def is_clean(self) -> bool:
        return not self.found and not self.deaths

    def add(self, trial: Trial) -> None:
        self.counts.update([trial.path] + [f"{trial.path}, both answered"] * (not trial.direct.error and not trial.ours.error))
        self.first, rows = self.first or trial, set()
        for difference in compare(trial, trial.case.seed % ASSEMBLED_EVERY == 0):
            if row := excuse_for(difference):
                rows.add(row.name)
            else:
                self.found[kind_of(difference)].append(difference)
        self.excused.update(rows)

    def __str__(self) -> str:
        lines = []
        for kind, found in sorted(self.found.items()):
            lines += [f"{len(found)} times {kind}", describe(min(found, key=lambda one: len(str(one.trial.case.body))))]
        lines += [f"{count:6} requests differ deliberately: {name}" for name, count in self.excused.most_common()]
        lines += [f"{count:6} requests: {name}" for name, count in sorted(self.counts.items())]
        return "\n".join([*lines, *self.deaths, f"{sum(map(len, self.found.values()))} differences outside the table; {len(self.deaths)} processes died"])


def run(server: Server, folder: Path, seeds: range, paths: Sequence[str] = (PASSED, TOKENS)) -> Summary:
    summary, began = Summary(), time.monotonic()
    for trials, dead in rounds(server, folder, seeds, paths):
        for trial in trials:
            summary.add(trial)
        if not trials:
            continue
        first, last = trials[0], trials[-1]
        summary.deaths += [f"{name} died during the seeds {first.case.seed} to {last.case.seed}" for name in dead]
        print(f"{seeds.index(last.case.seed) + 1}/{len(seeds)} after {time.monotonic() - began:.0f} s, {len(summary.found)} kinds of difference ({last.setup})",
              file=sys.stderr, flush=True)
    return summary
