#!/usr/bin/env python3
"""Checks that tests/runner.py counts honestly: every way in which CTest and pytest report a test lands where it belongs,
so does what ran in a lane, and in CI a skip fails unless tests/skips.txt names it.
"""
import collections
import contextlib
import importlib.util
import io
import os
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
spec = importlib.util.spec_from_file_location("tests_runner", os.path.join(os.path.dirname(HERE), "runner.py"))
runner = importlib.util.module_from_spec(spec)
spec.loader.exec_module(runner)

CTEST = """<testsuite>
<testcase name="unit.a.ok" classname="unit.a.ok" status="run"><system-out>fine</system-out></testcase>
<testcase name="unit.a.bad" classname="unit.a.bad" status="fail"><failure message=""/></testcase>
<testcase name="unit.a.none" classname="unit.a.none" status="notrun"><skipped message="SKIP_RETURN_CODE=77"/>
<system-out>SKIP unit.a.none: no data here</system-out></testcase>
<testcase name="unit.a.part" classname="unit.a.part" status="run"><system-out>x
SKIP unit.a.part: half of it
y</system-out></testcase>
<testcase name="unit.a.lost" classname="unit.a.lost" status="notrun"/>
</testsuite>"""
PYTEST = """<testsuites><testsuite>
<testcase classname="tests.e2e.test_x" name="test_ok"/>
<testcase classname="tests.e2e.test_x" name="test_bad"><failure message="assert 1 == 2"/></testcase>
<testcase classname="tests.e2e.test_x" name="test_broken"><error message="failed on setup"/></testcase>
<testcase classname="tests.e2e.test_x" name="test_off"><skipped message="no model"/></testcase>
</testsuite></testsuites>"""


def results_of(text, prefix=""):
    results = runner.Results()
    with tempfile.NamedTemporaryFile("w", suffix=".xml") as file:
        file.write(text)
        file.flush()
        runner.read_junit(file.name, prefix, results)
    return results


def judged(text, prefix, ci, skips):
    results = results_of(text, prefix)
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(skips)
        file.flush()
        runner.SKIPS = file.name
        os.environ["CI"] = "true" if ci else ""
        with contextlib.redirect_stdout(io.StringIO()):
            runner.judge_skips(results)
    return len(results.passed), len(results.failed), len(results.skipped)


def of_debian13(status, **files):
    """What its part makes of the exit status of tests/debian and the files that it left."""
    results = runner.Results()
    with tempfile.TemporaryDirectory() as root, contextlib.redirect_stdout(io.StringIO()):
        folder = os.path.join(root, "build", "debian13")
        os.makedirs(folder)
        for name, text in files.items():
            with open(os.path.join(folder, name.replace("_", ".")), "w", encoding="utf-8") as file:
                file.write(text)
        runner.ROOT, runner.run = root, lambda *command, **more: status
        runner.debian13(results)
    return len(results.passed), len(results.failed), results.skipped


def of_run(chosen, broken=None):
    """A run in which each CTest and pytest has one test, named after where it ran and what was asked for, and a command
    with the word `broken` fails: (the tests that passed, the failures, how often each preset was built)."""
    built = collections.Counter()

    def run(command, log=None, **more):
        for flag in {"--output-junit", "--junit-xml"} & set(command):
            junit = command[command.index(flag) + 1]
            os.makedirs(os.path.dirname(junit), exist_ok=True)
            with open(junit, "w", encoding="utf-8") as file:
                name = f"{os.path.relpath(junit, os.path.join(root, 'build'))} {command[-1]}"
                file.write(f"<testsuite><testcase name='{name}'/></testsuite>")
        if "--build" in command:
            built[command[command.index("--build") + 1].removeprefix("build/")] += 1
        if broken == "tests/debian" and command == [broken, "13"]:
            raise OSError("no such program")
        return 1 if broken in command[1:] else 0

    with tempfile.TemporaryDirectory() as root, contextlib.redirect_stdout(io.StringIO()):
        os.makedirs(os.path.join(root, "build"))
        runner.ROOT, runner.run = root, run
        parts = runner.Run(chosen, named=True)
        for part in [*chosen, "rest"]:
            getattr(parts, part)()
    return sorted(parts.results.passed), parts.results.failed, dict(built)


def main():
    ctest, pytest = results_of(CTEST, "asan:"), results_of(PYTEST)
    broken, missing = results_of("<testsuite"), runner.Results()
    runner.read_junit("/nonexistent/x.xml", "e2e", missing)
    skips = "# comment\nunit.a.none needs data\nunit.a.part needs data\nunit.a.lost too\n"
    expected = [
        (ctest.passed, ["asan:unit.a.ok", "asan:unit.a.part"]),
        (ctest.failed, ["asan:unit.a.bad"]),
        (ctest.skipped, {"asan:unit.a.none": "no data here", "asan:unit.a.part": "half of it",
                         "asan:unit.a.lost": "not run"}),
        (pytest.passed, ["tests.e2e.test_x::test_ok"]),
        (len(pytest.failed), 2),
        (pytest.skipped, {"tests.e2e.test_x::test_off": "no model"}),
        (len(broken.failed), 1),
        (len(missing.failed), 1),
        (of_debian13(77, skipped="no network\n"), (0, 0, {"debian13": "no network"})),
        (of_debian13(1), (0, 1, {})),
        (of_debian13(1, ctest_xml=CTEST)[:2], (3, 1)),
        (of_debian13(8, ctest_xml="<testsuite><testcase name='unit.a' status='run'/></testsuite>")[:2], (2, 1)),
        (of_run(["unit", "e2e", "asan", "fleet", "fuzz"]),
         (["asan/tests/fuzz/ctest.xml fuzz", "asan:asan/ctest.xml long|bench",
           "asan:asan/e2e.xml not (long or demo or memory or outside)", "release/ctest.xml bench|background",
           "release/e2e.xml -ra", "release/fleet.xml not rare", "release/tests/ctest.xml bench"],
          [], {"release": 1, "asan": 1})),
        (of_run(["fleet"]), (["release/fleet.xml -ra"], [], {"release": 1})),
        (of_run(["e2e", "asan", "fuzz"], "build/asan"),
         (["release/e2e.xml -ra"], ["asan: the preset could not be built"], {"release": 1, "asan": 1})),
        (of_run(["unit", "e2e"], "build/release")[:2], ([], ["release: the preset could not be built"])),
        (of_run(["asan", "debian13"], "tests/debian")[1], ["debian13: broke off: OSError('no such program')"]),
        (judged(CTEST, "", False, ""), (2, 1, 3)),
        (judged(CTEST, "", True, ""), (1, 4, 0)),
        (judged(CTEST, "asan:", True, skips), (2, 1, 3)),
        (judged(CTEST, "", True, "unit.a.none\nunit.a.part needs data\n"), (2, 3, 1)),  # a name without a reason is none
    ]
    failures = [(got, wanted) for got, wanted in expected if got != wanted]
    for got, wanted in failures:
        print(f"got {got}, wanted {wanted}")
    print(f"lint runner: {len(expected)} checks, {len(failures)} failures")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
