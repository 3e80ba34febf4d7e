"""Runs cases against a server and through shoal, and sums up the differences.

A seed decides all of its case. Each 40 seeds in a row form a round, which has one pair of parsers and one template.
"""

import collections
import contextlib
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

from tests.conformance.answers import Answer, Endpoint
from tests.conformance.cases import draw
from tests.conformance.compare import PASSED, TOKENS, Difference, Trial, ask_passed, compare
from tests.conformance.differences import excuse_for
from tests.conformance.front import Front, dead_of
from tests.conformance.servers import MODEL, Server, Setup
from tests.conformance.tap import Tap, forward

ROUND, AT_ONCE = 40, 20
ASSEMBLED_EVERY = 7  # cases, by the SDKs' helpers for streams


def setup_of(server: Server, seed: int) -> Setup:
    lap, place = divmod(seed // ROUND, len(server.setups))
    return dataclasses.replace(server.setups[place], is_strict=(lap + place) % 2 == 0)


@dataclasses.dataclass
class Round:
    server: Server
    setup: Setup
    tap: Tap
    endpoints: dict[str, Endpoint]  # by path

    def trials(self, seed: int) -> list[Trial]:
        def with_heard(answer: Answer) -> Answer:
            answer.heard = self.server.heard(seed)
            return answer

        bare, case = Endpoint(self.server.port, MODEL), draw(seed, self.server.fields, self.server.context)
        self.server.dictate(seed, case.script(self.setup.family))
        direct, trials = with_heard(bare.ask(case.dialect, case.body)), []
        as_chat = functools.cache(lambda: with_heard(bare.ask("chat", case.chat | {"stream": False})))
        for path, endpoint in self.endpoints.items():
            ours, passage = ask_passed(endpoint, self.tap, case) if path == PASSED else (endpoint.ask(case.dialect, case.body), None)
            trials.append(trial := Trial(self.server.kind, str(self.setup), path, case, direct, with_heard(ours), passage=passage))
            if case.dialect != "chat" and not direct.error and (not ours.heard or ours.heard != direct.heard):
                trial.as_chat = as_chat()
        return trials


def rounds(server: Server, folder: Path, seeds: Iterable[int], paths: Sequence[str]) -> Iterator[tuple[list[Trial], list[str]]]:
    """The trials of each round, and the names of shoal's processes that died in it."""
    with (Tap(functools.partial(forward, server.port)).running() as tap, Front(folder, server.model, server.kind, server.port).running() as front,
          ThreadPoolExecutor(AT_ONCE) as pool):
        front.shoal("model remove", front.model_name, "--yes")
        for setup, some in itertools.groupby(seeds, lambda seed: setup_of(server, seed)):
            server.switch(setup)
            models = {PASSED: front.serving(tap.server_port, "--pass=chat")}
            if setup.family.own:
                models[TOKENS] = front.serving(server.port, f"--chat-template={server.template}", f"--tool-calls={setup.family.own}",
                                               f"--reasoning={setup.family.thoughts.own}")
            with contextlib.ExitStack() as stack:
                if endpoints := {path: stack.enter_context(models[path]) for path in paths if path in models}:
                    processes = front.processes(*endpoints.values())
                    trials = list(itertools.chain(*pool.map(Round(server, setup, tap, endpoints).trials, some)))
                    yield trials, dead_of(processes)


def kind_of(difference: Difference) -> str:
    trial, detail = difference.trial, ""
    if difference.aspect == "status":
        detail = " " + re.sub(r'\{.*"message": ?"|(?<=\D)\d+', "", difference.ours)[:70]
    return f"{trial.path}, {trial.case.dialect}, {'streamed' if trial.case.is_streamed else 'whole'}: {difference.aspect}{detail}"


def describe(difference: Difference) -> str:
    trial = difference.trial
    rows = {"request": trial.case.body, "passed as": trial.passage and trial.passage.asked, "dictated": trial.direct.heard.get("dictated")}
    rows = {name: value for name, value in rows.items() if value} | {"server": difference.theirs, "shoal": difference.ours}
    return "\n".join([f"    tests/conformance/compare-with {trial.server} --seed {trial.case.seed} --count 1  # {trial.setup}",
                      *(f"    {name:10} {json.dumps(value, ensure_ascii=False)[:2000]}" for name, value in rows.items())])


class Summary:
    def __init__(self) -> None:
        self.counts: collections.Counter[str] = collections.Counter()
        self.excused: collections.Counter[str] = collections.Counter()
        self.found: dict[str, list[Difference]] = collections.defaultdict(list)
        self.deaths: list[str] = []

    @property
    def is_clean(self) -> bool:
        return not self.found and not self.deaths

    def add(self, trial: Trial) -> None:
        self.counts.update([trial.path] + [f"{trial.path}, both answered"] * (not trial.direct.error and not trial.ours.error))
        rows = set()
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
        first, last = trials[0], trials[-1]
        summary.deaths += [f"{name} died during the seeds {first.case.seed} to {last.case.seed}" for name in dead]
        print(f"{seeds.index(last.case.seed) + 1}/{len(seeds)} after {time.monotonic() - began:.0f} s, {len(summary.found)} kinds of difference ({last.setup})",
              file=sys.stderr, flush=True)
    return summary
