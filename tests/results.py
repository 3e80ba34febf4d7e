"""results: what a run of tests/runner.py found, read from the JUnit files of CTest and pytest, and its closing report.

A passed CTest counts as passed, and each skip inside it as skipped: cmocka's skip(), and any line "SKIP name: reason". With
CI=true a skip is a failure unless tests/skips.txt names it.
"""
import contextlib
import json
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

SKIPS = Path(__file__).with_name("skips.txt")
SKIP_LINE = re.compile(r"^SKIP ([^\s:]+(?:::[^\s:]+)*): *(.*)$", re.M)
CMOCKA_SKIP = re.compile(r"^\[ RUN      \] ([^\n]+)\n((?:(?!\[ RUN      \]).)*?)\[  SKIPPED \] \1$", re.M | re.S)
BUILD_PREFIX = re.compile(r"^[\w.]+:(?!:)")  # "asan:" and the like, in front of a test's name
# What LeakSanitizer says when SIGKILL takes the threads of an exiting process from under its search.
LOST_THREAD = re.compile(r"^(==[\w.-]+)?==\d+==(Unable to get registers from thread \d+|"
                         r"Running thread \d+ was not suspended\. False leaks are possible)\.$", re.M)


def first_line(text: str | None) -> str:
    return (text or "").strip().split("\n")[0]


def skips_in(program: str, output: str) -> list[tuple[str, str]]:
    """(Name, reason) of each. A SKIP line within a case that cmocka skips is that case's reason."""
    cases = [(f"{program}::{case}", line[2] if (line := SKIP_LINE.search(said)) else "it can't run in this build or on this machine")
             for case, said in CMOCKA_SKIP.findall(output)]
    return cases + SKIP_LINE.findall(CMOCKA_SKIP.sub("", output))


@dataclass
class Results:
    passed: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)  # each with its reason
    skipped: dict[str, str] = field(default_factory=dict)  # the reasons, by name
    seconds: dict[str, float] = field(default_factory=dict)  # of each test
    elapsed: float = 0
    failed_before: list[str] = field(default_factory=list)  # in earlier runs on the same files

    def add(self, others: "Results") -> None:
        self.passed += others.passed
        self.failed += others.failed
        self.skipped.update(others.skipped)
        self.seconds.update(others.seconds)
        self.elapsed += others.elapsed

    def fail(self, name: str, why: str) -> None:
        self.failed.append(f"{name}: {why}" if why else name)

    def read_junit(self, path: Path, prefix: str, status: int) -> None:
        """Adds the tests of a JUnit file, which a program wrote that exited with `status`."""
        try:
            cases = list(ElementTree.parse(path).iter("testcase"))
        except (OSError, ElementTree.ParseError) as error:
            self.fail(prefix + path.name, f"is not readable ({error})")
            return
        failed_before = len(self.failed)
        for case in cases:
            self._read_case(case, prefix)
        if status != 0 and len(self.failed) == failed_before:
            self.fail(prefix + path.name, f"its program exited with status {status}, although no test failed")

    def _read_case(self, case: ElementTree.Element, prefix: str) -> None:
        name = case.get("name", "")
        if case.get("classname") not in (None, name):  # pytest: tests.e2e.test_x and test_y
            name = f"{case.get('classname')}::{name}"
        inner = skips_in(name, case.findtext("system-out") or "")
        name = prefix + name
        self.seconds[name] = float(case.get("time") or 0)
        bad = [*case.findall("failure"), *case.findall("error")]
        skipped = case.findall("skipped")
        if bad or case.get("status") == "fail":
            self.fail(name, first_line(bad[0].get("message") if bad else ""))
        elif skipped or case.get("status") in ("notrun", "disabled"):
            self.skipped[name] = inner[0][1] if inner else first_line(skipped[0].get("message") if skipped else "not run")
        else:
            self.passed.append(name)
            self.skipped.update({prefix + inner_name: reason for inner_name, reason in inner})

    def read_sanitizer_reports(self, folder: Path, prefix: str) -> None:
        """Each file is shown whole, and is a failure if it has anything but notices of lost threads.

        A kill that costs the search its threads also ends the search, and may do so before the first notice is written."""
        for path in sorted(folder.iterdir()):
            text = path.read_text(errors="replace")
            print(f"== {path.name}\n{text}", flush=True)
            if report := LOST_THREAD.sub("", text).strip():
                summary = [line for line in report.split("\n") if "SUMMARY:" in line or "runtime error:" in line]
                self.fail(prefix + path.name, summary[-1].strip() if summary else first_line(report))

    def judge_skips(self, allowed: str) -> None:
        """`allowed` is the text of tests/skips.txt."""
        rows = [line.split(maxsplit=1) for line in allowed.splitlines() if not line.startswith("#")]
        reasons = {row[0]: row[1] for row in rows if len(row) == 2}
        for name, reason in sorted(self.skipped.items()):
            bare = BUILD_PREFIX.sub("", name)
            excuse = reasons.get(name) or reasons.get(bare) or reasons.get(bare.split("::")[0] + "::*")
            if excuse or os.environ.get("CI") != "true":
                continue
            self.fail(name, f"skipped, and tests/skips.txt does not name it: {reason}")
            del self.skipped[name]
            if name in self.passed:
                self.passed.remove(name)

    def print_skips(self) -> None:
        """Each reason once, with its tests. Several tests of one file are counted."""
        by_reason: dict[str, dict[str, list[str]]] = {}
        for name, reason in sorted(self.skipped.items()):
            by_reason.setdefault(reason, {}).setdefault(name.split("::")[0], []).append(name)
        for reason, files in by_reason.items():
            names = [tests[0] if len(tests) == 1 else f"{file} ({len(tests)} tests)" for file, tests in files.items()]
            print(f"skipped {', '.join(names)}: {reason}")


def minutes(seconds: float) -> str:
    return f"{int(seconds // 60):4}:{int(seconds % 60):02}"


def read_json(path: Path) -> dict[str, Any]:
    return dict(json.loads(path.read_text())) if path.exists() else {}


class Journal:
    """The last results of each part, with the digest of its inputs. `digests_of` gives those of the present files, by name.

    `path` has this checkout's results. `shared` is committed, and has those of other machines, for the parts that did not run here."""

    def __init__(self, path: Path, shared: Path, names: Sequence[str], digests_of: Callable[[Sequence[str]], dict[str, str]]) -> None:
        self.path, self.shared, self.digests_of, self.digests = path, shared, digests_of, digests_of(names)

    def _current(self) -> dict[str, Results]:
        shared = {name: Results(passed=[name] * row["passed"], **row["results"]) for name, row in self._rows(self.shared).items()}
        return shared | {name: Results(**row["results"]) for name, row in self._rows(self.path).items()}

    def _rows(self, path: Path) -> dict[str, Any]:
        return {name: row for name, row in read_json(path).items() if row["inputs"] == self.digests.get(name)}

    def share(self) -> list[str]:
        """Replaces the shared results with the present ones, also those that failed, and returns their parts. Passed tests are only counted."""
        rows = {name: {"inputs": self.digests[name], "passed": len(results.passed),
                       "results": {"failed": results.failed, "failed_before": results.failed_before, "skipped": results.skipped,
                                   "elapsed": round(results.elapsed)}} for name, results in self._current().items()}
        self.shared.write_text(json.dumps(rows, indent=1, sort_keys=True) + "\n")
        return sorted(rows)

    def green(self) -> dict[str, Results]:
        """A part that was skipped as a whole is not."""
        return {name: results for name, results in self._current().items() if results.passed and not results.failed}

    def keep(self, name: str, results: Results) -> None:
        """Unless its files have changed since the run began."""
        if name not in self.digests or self.digests_of([name]).get(name) != self.digests[name]:
            return
        before = self._current().get(name, Results())
        results.failed_before = before.failed_before + before.failed
        draft = self.path.with_suffix(".new")
        draft.write_text(json.dumps(read_json(self.path) | {name: {"inputs": self.digests[name], "results": asdict(results)}}))
        draft.replace(self.path)


class Run:
    """The results of each part that has ended."""

    def __init__(self, journal: Journal | None = None, parts: dict[str, Results] | None = None) -> None:
        self.journal, self.parts = journal, parts or {}

    @contextlib.contextmanager
    def part(self, name: str) -> Iterator[Results]:
        """One that is interrupted is not recorded."""
        results, started = Results(), time.monotonic()
        yield results
        results.elapsed = time.monotonic() - started
        results.judge_skips(SKIPS.read_text())
        self.parts[name] = results
        if self.journal:
            self.journal.keep(name, results)

    def total(self) -> Results:
        total = Results()
        for results in self.parts.values():
            total.add(results)
        return total

    def report(self) -> int:
        """Prints the end of a run, and returns its exit status."""
        total = self.total()
        print("== slowest tests")
        for name, seconds in sorted(total.seconds.items(), key=lambda item: -item[1])[:10]:
            print(f"{minutes(seconds)}  {name}")
        print("== parts\n   time  passed  failed  skipped  part")
        for name, part in [*self.parts.items(), ("total", total)]:
            print(f"{minutes(part.elapsed)}{len(part.passed):8}{len(part.failed):8}{len(part.skipped):9}  {name}")
        total.print_skips()
        for name, part in self.parts.items():
            for failed in sorted(set(part.failed_before) - set(part.failed)):
                print(f"FLAKY? On the same files, an earlier run had: {failed} [{name}]")
        for failed, name in sorted((failed, name) for name, part in self.parts.items() for failed in part.failed):
            print(f"FAILED {failed} [{name}]")
        print(f"{len(total.passed)} passed, {len(total.failed)} failed, {len(total.skipped)} skipped", flush=True)
        return 1 if total.failed or not total.passed else 0
