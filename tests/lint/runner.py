#!/usr/bin/env python3
"""Checks that tests/runner.py counts honestly: every way in which CTest and pytest report a test lands where it belongs, a
failed build is a failure, in CI a skip fails unless tests/skips.txt names it, and CI's slices leave nothing out by mistake.
"""
import collections
import contextlib
import io
import os
import re
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
import runner  # noqa: E402
from results import Results, Run  # noqa: E402

CTEST = """<testsuite>
<testcase name="unit.a.ok" classname="unit.a.ok" status="run" time="61.5"><system-out>fine</system-out></testcase>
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
ONE_PASSED = "<testsuite><testcase name='unit.a' status='run'/></testsuite>"


def results_of(text, prefix="", status=0):
    results = Results()
    with tempfile.NamedTemporaryFile("w", suffix=".xml") as file:
        file.write(text)
        file.flush()
        results.read_junit(Path(file.name), prefix, status)
    return results


def counts(results):
    return len(results.passed), len(results.failed), len(results.skipped)


def judged(text, prefix, ci, skips):
    results = results_of(text, prefix)
    with mock.patch.dict(os.environ, CI="true" if ci else ""), contextlib.redirect_stdout(io.StringIO()):
        results.judge_skips(skips)
    return counts(results)


@contextlib.contextmanager
def pretending(run):
    """An empty checkout, in which `run` stands for every command."""
    with tempfile.TemporaryDirectory() as root, mock.patch.multiple(runner, ROOT=Path(root), run=run, workers=lambda _: []), \
            contextlib.redirect_stdout(io.StringIO()):
        for folder in ("debian13", "release", "asan", "tsan"):
            Path(root, "build", folder).mkdir(parents=True)
        yield Path(root)


def of_debian13(status, *options, **files):
    """What its part makes of the exit status of tests/debian and the files that it left."""
    results = Results()
    with pretending(lambda *_: status) as root:
        for name, text in files.items():
            (root / "build/debian13" / name.replace("_", ".")).write_text(text)
        runner.fresh_system(results, "debian", "13", *options)
    return counts(results)


def of_run(parts, broken=None, whole=None, interrupted=None):
    """A run in which each CTest and pytest has one test, named after its program, and a command with the word `broken`
    fails: (the tests that passed, the names of the failures, how often each preset was built)."""
    built, whole = collections.Counter(), whole or Run()

    def run(command, log=None, environment=None):
        if interrupted in command:
            raise KeyboardInterrupt
        for flag in {"--output-junit", "--junit-xml"} & set(command):
            junit = Path(command[command.index(flag) + 1])
            junit.write_text(f"<testsuite><testcase name='{junit.stem}'/></testsuite>")
        if command[0] == "ninja":
            built[command[2].removeprefix("build/")] += 1
        return 1 if broken in command else 0

    with pretending(run):
        runner.run_parts(runner.parse_parts(parts), whole)
    results = whole.total()
    return results.passed, [failed.split(":")[0] for failed in results.failed], dict(built)


class Counting(unittest.TestCase):
    def test_what_ctest_reports(self):
        results = results_of(CTEST, "asan:", 8)
        self.assertEqual(results.passed, ["asan:unit.a.ok", "asan:unit.a.part"])
        self.assertEqual(results.failed, ["asan:unit.a.bad"])
        self.assertEqual(results.skipped, {"asan:unit.a.none": "no data here", "asan:unit.a.part": "half of it",
                                           "asan:unit.a.lost": "not run"})

    def test_each_skip_of_cmocka_counts_once(self):
        said = ("[ RUN      ] bare\n[  SKIPPED ] bare\n[ RUN      ] told\nSKIP a: no data\n[  SKIPPED ] told\n[ RUN      ] fine\n"
                "[       OK ] fine\n[  SKIPPED ] 2 test(s), listed below:\n[  SKIPPED ] bare\n[  SKIPPED ] told\n")
        results = results_of(f"<testsuite><testcase name='unit.a'><system-out>{said}</system-out></testcase></testsuite>", "asan:")
        self.assertEqual(results.skipped, {"asan:unit.a::bare": mock.ANY, "asan:unit.a::told": "no data"})

    def test_what_pytest_reports(self):
        results = results_of(PYTEST)
        self.assertEqual((results.passed, len(results.failed)), (["tests.e2e.test_x::test_ok"], 2))
        self.assertEqual(results.skipped, {"tests.e2e.test_x::test_off": "no model"})

    def test_a_program_that_breaks_off_is_a_failure(self):
        missing = Results()
        missing.read_junit(Path("/nonexistent/x.xml"), "", 0)
        self.assertEqual([counts(missing), counts(results_of("<testsuite")), counts(results_of(ONE_PASSED, "", 2))],
                         [(0, 1, 0), (0, 1, 0), (1, 1, 0)])

    def test_a_sanitizer_fails_a_run_unless_a_kill_ended_its_search_for_leaks(self):
        lost = "==12==Unable to get registers from thread 10.\n==12==Running thread 11 was not suspended. False leaks are possible.\n"
        reports = {"empty": "", "lost": lost, "cut": "=====\n", "overflow": "a.c:1:2: runtime error: signed integer overflow\n",
                   "leak": lost + "==12==ERROR: LeakSanitizer: detected memory leaks\nSUMMARY: AddressSanitizer: 8 byte(s) leaked\n"}
        results = Results()
        with tempfile.TemporaryDirectory() as folder, contextlib.redirect_stdout(io.StringIO()):
            for name, text in reports.items():
                Path(folder, name).write_text(text)
            results.read_sanitizer_reports(Path(folder), "asan:")
        self.assertEqual(results.failed, ["asan:cut: =====", "asan:leak: SUMMARY: AddressSanitizer: 8 byte(s) leaked",
                                          "asan:overflow: a.c:1:2: runtime error: signed integer overflow"])

    def test_debian13(self):
        self.assertEqual(of_debian13(77, skipped="no network\n"), (0, 0, 1))
        self.assertEqual(of_debian13(1), (0, 1, 0))
        self.assertEqual(of_debian13(0), (0, 1, 0))
        self.assertEqual(of_debian13(0, "--quickstart"), (1, 0, 0))
        self.assertEqual(of_debian13(1, ctest_xml=CTEST, smoke_xml=PYTEST), (4, 3, 4))
        self.assertEqual(of_debian13(0, ctest_xml=ONE_PASSED), (2, 1, 0))
        self.assertEqual(of_debian13(8, ctest_xml=ONE_PASSED, smoke_xml=ONE_PASSED), (3, 1, 0))

    def test_skips_need_a_reason_in_ci(self):
        self.assertEqual(judged(CTEST, "", False, ""), (2, 1, 3))
        self.assertEqual(judged(CTEST, "", True, ""), (1, 4, 0))
        self.assertEqual(judged(CTEST, "asan:", True, "# comment\nunit.a.none data\nunit.a.part data\nunit.a.lost too\n"), (2, 1, 3))
        self.assertEqual(judged(CTEST, "", True, "unit.a.none\nunit.a.part needs data\n"), (2, 3, 1))
        self.assertEqual(judged(CTEST, "asan:", True, "asan:unit.a.part data\ntsan:unit.a.none data\n"), (2, 3, 1))
        self.assertEqual(judged(PYTEST, "asan:", True, "tests.e2e.test_x::* no model\n"), (1, 2, 1))
        self.assertEqual(judged(PYTEST, "ubuntu24.04:", True, "tests.e2e.test_x::* no model\n"), (1, 2, 1))
        self.assertEqual(judged(PYTEST, "", True, "tests.e2e.test_y::* no model\n"), (1, 3, 0))

    def test_the_report_has_times_and_totals(self):
        with mock.patch.dict(os.environ, CI=""), contextlib.redirect_stdout(io.StringIO()) as shown:
            whole = Run()
            whole.parts = {"unit": results_of(CTEST), "e2e": Results(elapsed=5)}
            whole.parts["unit"].elapsed = 125
            status = whole.report()
        self.assertEqual(status, 1)
        self.assertIn("== slowest tests\n   1:01  unit.a.ok\n", shown.getvalue())
        self.assertIn("   2:05       2       1        3  unit\n   0:05       0       0        0  e2e\n"
                      "   2:10       2       1        3  total\nskipped unit.a.lost: not run\n", shown.getvalue())
        self.assertTrue(shown.getvalue().endswith("\n2 passed, 1 failed, 3 skipped\n"))


class Choosing(unittest.TestCase):
    def test_each_job_runs_once(self):
        self.assertEqual(of_run("unit,e2e,asan,fleet,fuzz"), (
            ["ctest", "pytest", "fleet", "asan:ctest", "asan:ctest", "asan:pytest", "asan:ctest"], [], {"release": 1, "asan": 2}))

    def test_a_failed_job_stops_only_the_parts_that_need_it(self):
        self.assertEqual(of_run("e2e,asan,fuzz", "build/asan"), (["pytest"], ["asan unit build", "asan build", "asan-e2e", "fuzz"], {"release": 1, "asan": 2}))
        self.assertEqual(of_run("unit,e2e", "build/release")[:2], ([], ["release build", "unit", "e2e"]))
        self.assertEqual(of_run("lint,unit", "mypy")[:2], (["ctest"], ["mypy"]))

    def test_an_interrupted_run_continues_on_the_same_source(self):
        with tempfile.TemporaryDirectory() as folder:
            journal = Path(folder, "all.json")
            self.assertRaises(KeyboardInterrupt, of_run, "unit,e2e", "ctest", Run(journal, "a"), "pytest")
            self.assertEqual(Run(journal, "b").parts, {})
            self.assertEqual(of_run("unit,e2e", None, Run(journal, "a"), "ctest")[:2], (["ctest", "pytest"], ["ctest.xml"]))

    def test_each_repetition_has_its_seed_and_order(self):
        with mock.patch.dict(os.environ, SHOAL_SEED="7"):
            runs = runner.repeated(runner.parse_parts("e2e"), 3)
        orders = {"".join(shard.of("abcdefgh")) for _, _, shard in runs * 2}
        self.assertEqual([name for name, _, _ in runs], ["e2e, seed 7", "e2e, seed 8", "e2e, seed 9"])
        self.assertEqual(["".join(sorted(order)) for order in orders], ["abcdefgh"] * 3)

    def test_unknown_parts_are_refused(self):
        for text in ("units", "", "e2e:3/2", "e2e:0/2", "e2e:1"):
            self.assertRaises(ValueError, runner.parse_parts, text)

    def test_ci_comes_to_every_shard_of_a_part(self):
        shards = collections.defaultdict(set)
        for commit in range(len(runner.SLICES)):
            for name, _, shard in runner.parse_parts(runner.parts_of_ci(f"{commit:040x}")):
                shards[name.split(":")[0]].add(shard)
        for name, taken in shards.items():
            self.assertEqual(sorted(item for shard in taken for item in shard.of("abcdefghijkl")), list("abcdefghijkl"), name)
        self.assertEqual(set(runner.PARTS) - set(shards),
                         {"new-seeds", "planted", "fleet", "debian13", "ubuntu", "engines", "differential", "rdma", "arm64",
                          "gpu-kernels"})  # too long

    def test_the_default_run_has_each_guides_feature(self):
        tests = runner.smoke_tests()
        self.assertFalse({page.stem for page in runner.ROOT.glob("docs/guides/*/*.md")} - set(tests), f"add it to {runner.SMOKE}")
        for test in sum(tests.values(), []):
            file, _, name = test.partition("[")[0].partition("::")
            text = (runner.ROOT / file).read_text()
            found = re.search(rf"^(@.*\n)*def {name}\(", text, re.M)
            self.assertTrue(not name or (found and "@pytest.mark.long" not in found[0]), f"{runner.SMOKE}: {test} is gone or long")

    def test_paths_choose_the_tests_that_mirror_them(self):
        def chosen(*paths):
            return runner.parse_paths([str(runner.ROOT / path) for path in paths])

        self.assertEqual(chosen("lib/base/json/json.c", "tests/e2e/test_keys.py"), (["unit.base.json"], ["tests/e2e/test_keys.py"]))
        self.assertIn("unit.cli.table", chosen("cli/common")[0])
        self.assertNotIn("unit.cli.ports", chosen("cli/common")[0])
        self.assertIn("unit.cli.ports", chosen("cli")[0])
        self.assertIn("unit.worker.sampler", chosen("worker/engine/compute")[0])
        self.assertIn("unit.sim.coordinators", chosen("tests/sim")[0])
        for path in ("nowhere", "cmake", "LICENSE"):
            self.assertRaises(ValueError, chosen, path)


if __name__ == "__main__":
    unittest.main()
