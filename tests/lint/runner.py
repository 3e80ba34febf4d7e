#!/usr/bin/env python3
"""Checks that tests/runner.py counts honestly: every way in which CTest and pytest report a test lands where it belongs, a
failed build is a failure, in CI a skip fails unless tests/skips.txt names it, CI's slices leave nothing out by mistake, and
a release needs green results of its own files.
"""
import collections
import contextlib
import io
import os
import re
import runpy
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
import inputs  # noqa: E402
import runner  # noqa: E402
from results import Results, Run  # noqa: E402

REAL_ROOT = runner.ROOT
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


def of_run(parts, broken=None):
    """A run in which each CTest and pytest has one test, named after its program, and a command with the word `broken`
    fails: (the tests that passed, the names of the failures, how often each preset was built)."""
    built, whole = collections.Counter(), Run()

    def run(command, log=None, environment=None):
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
        lost = "==shoal-engine==12==Unable to get registers from thread 10.\n==12==Running thread 11 was not suspended. False leaks are possible.\n"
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
                         {"seeds", "new-seeds", "planted", "fleet", "debian13", "ubuntu", "engines", "differential", "rdma", "arm64",
                          "gpu-kernels", "yardstick", "tsan-e2e", "docs"})  # too long, or within other parts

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


FILES = ["router/router.c", "docs/concepts.md", "docs/example.md", "tests/e2e/test_keys.py", "tests/e2e/cluster.py", "lib/fabric/ucx.c",
         "tests/unit/base/test_buf.c", "tests/fleet/test_year.py", "tests/releases/commits.txt"]


class Releasing(unittest.TestCase):
    """On a small checkout, whose parts only note that they have run."""

    def setUp(self):
        self.ran, self.outcomes = [], {}
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.root = stack.enter_context(pretending(lambda *_: 0))
        stack.enter_context(mock.patch.dict(runner.PARTS, {name: runner.Part([], self.work_of(name)) for name in runner.PARTS}))
        stack.enter_context(mock.patch.dict(os.environ, CI=""))
        self.git("init")
        self.commit({**dict.fromkeys(FILES, "\n"), ".gitignore": "build\n", "CMakeLists.txt": "project(shoal VERSION 9.0.0 LANGUAGES C)\n",
                     "CHANGELOG.md": "\n## 9.0.0\n", "cmake/version.cmake": 'set(SHOAL_PRERELEASE "")\n',
                     "tests/fleet/test_helm.py": 'ROOT / "docs/example.md"'})

    def work_of(self, name):
        def work(results, _):
            self.ran.append(name)
            self.outcomes.get(name, lambda _: results.passed.append(name))(results)
        return work

    def git(self, *words):
        subprocess.run(["git", "-c", "user.name=a", "-c", "user.email=a@example.com", *words], cwd=self.root, check=True, capture_output=True)

    def commit(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "-m", "change")

    def play(self, *words):
        """(The exit status of tools/test, the parts that ran.)"""
        self.ran.clear()
        with mock.patch.object(sys, "argv", ["test", *words]):
            return runner.main(), set(self.ran)

    def objections(self, *words):
        with mock.patch.object(sys, "argv", ["release", *words]), contextlib.redirect_stderr(io.StringIO()) as said:
            status = runpy.run_path(str(Path(__file__).resolve().parents[2] / "tools/release"))["main"]()
        self.assertEqual(status != 0, said.getvalue() != "")
        return said.getvalue()

    def test_a_change_repeats_only_the_parts_that_read_it(self):
        beside, always = {"debian13", "ubuntu", "arm64", "rdma", "planted"}, {"docs", "lint"}
        own = set(runner.PARTS) - beside - {"new-seeds"}
        self.assertEqual([self.play("--release"), self.play("--all")], [(0, own), (0, beside)])
        self.commit({})
        self.assertEqual(self.play("--all"), (0, set()))
        for path, parts in {"docs/concepts.md": always, "docs/example.md": always | {"fleet"}, "tests/fleet/test_year.py": always | {"fleet"},
                            "tests/e2e/test_keys.py": always | {"e2e", "unprivileged", "long-e2e", "asan-e2e", "tsan-e2e"},
                            "router/router.c": own, "new/room.c": own, "lib/fabric/ucx.c": own | {"rdma"}, "cmake/version.cmake": own | beside}.items():
            self.commit({path: "other"})
            self.assertEqual(self.play("--all"), (0, parts), path)
        (self.root / "docs/concepts.md").unlink()
        self.assertEqual(self.play("--all"), (0, always))

    def test_the_mend_of_a_slow_test_repeats_only_its_piece(self):
        self.commit(dict.fromkeys((f"tests/fleet/test_{name}.py" for name in "abc"), "\n"))
        self.play("--release")
        for path, pieces in {"tests/fleet/test_b.py": 1, "tests/fleet/machines.py": runner.PIECES["fleet"]}.items():
            self.commit({path: "other"})
            self.play("--release")
            self.assertEqual(self.ran.count("fleet"), pieces, path)

    def test_no_slow_test_imports_another(self):
        for path in (path for folder in ("fleet", "engines", "conformance") for path in (REAL_ROOT / "tests" / folder).glob("*.py")):
            self.assertNotRegex(path.read_text(), r"(?m)^\s*(from|import) tests\.(fleet|engines|conformance)\b.*\btest_", path.name)

    def test_rules_name_real_parts_and_files(self):
        paths = [str(path.relative_to(REAL_ROOT)) for top in ("tests", "lib", "worker", "ansible", "docs", "tools") for path in (REAL_ROOT / top).rglob("*")]
        self.assertLessEqual(set(inputs.OWN_CODE).union(inputs.READ_ALL, *inputs.READERS.values()), set(runner.PARTS))
        for pattern in [*inputs.READERS, *inputs.OWN_CODE["arm64"].split("|"), *inputs.OWN_CODE["rdma"].split("|")]:
            self.assertTrue(any(re.match(pattern, path) for path in paths), pattern)

    def test_an_interrupted_run_goes_on_and_repeats_what_failed(self):
        self.outcomes = {"unit": lambda results: results.fail("unit.a", "by chance"), "fleet": mock.Mock(side_effect=KeyboardInterrupt)}
        self.assertEqual(self.play("--release")[0], 130)
        self.outcomes = {}
        status, ran = self.play("--release")
        self.assertEqual((status, ran & {"unit", "e2e", "long-e2e", "fleet"}), (0, {"unit", "fleet"}))
        self.assertIn("FLAKY? On the same files, an earlier run had: unit.a: by chance [unit]", sys.stdout.getvalue())

    def test_a_skipped_part_or_one_whose_files_changed_is_not_green(self):
        self.outcomes = {"engines": lambda results: results.skipped.update(vllm="no network")}
        self.assertEqual([self.play("--release")[0], self.play("--all")[0], self.play("--release")], [1, 0, (1, {"engines"})])
        self.outcomes = {"engines": lambda results: (results.passed.append("vllm"), self.commit({"router/router.c": "other"}))}
        self.assertEqual(self.play("--release")[0], 1)
        self.commit({"router/router.c": "\n"})
        self.assertIn("Not green on these files: engines:1/4, engines:2/4, engines:3/4, engines:4/4.", self.objections())

    def test_only_whole_runs_on_a_fresh_build_are_kept(self):
        for words in (["--only", "unit:1/2"], ["--only", "unit", "--no-build"], ["--only", "unit", "--repeat", "1"], ["--release", "--no-build"]):
            self.play(*words)
        self.assertFalse((self.root / "build/results.json").exists())
        self.assertEqual([self.play("--only", "unit") for _ in range(2)], [(0, {"unit"})] * 2)
        self.assertNotIn("unit", self.play("--release")[1])

    def test_results_of_several_machines_add_up(self):
        def next_machine():
            self.assertEqual(self.objections("--share"), "")
            self.commit({})
            (self.root / "build/results.json").unlink()

        self.outcomes = {"e2e": lambda results: results.fail("e2e.a", "by chance")}
        self.play("--only", "unit,e2e,docs,rdma")
        next_machine()
        self.outcomes = {}
        self.assertEqual(self.play("--all")[1] & {"unit", "e2e", "docs", "rdma", "fleet"}, {"e2e", "fleet"})
        next_machine()
        self.assertEqual(self.play("--all"), (0, set()))
        self.assertIn("FLAKY? On the same files, an earlier run had: e2e.a: by chance [e2e]", sys.stdout.getvalue())
        self.commit({"tests/fleet/test_year.py": "other"})
        self.assertEqual(self.play("--all"), (0, {"fleet", "docs", "lint"}))
        self.outcomes = {"unit": lambda results: results.fail("unit.a", "only here")}
        self.play("--only", "unit")
        self.assertIn("Not green on these files: unit.", self.objections())
        self.outcomes = {}
        self.play("--release")
        self.assertEqual(self.objections(), "")
        self.assertFalse((self.root / inputs.SHARED_RESULTS).exists())

    def test_only_a_frozen_and_green_commit_is_released(self):
        self.assertIn("Run tools/test --release", self.objections())
        self.play("--release")
        self.play("--only", "ubuntu:2/3")
        self.assertIn("Run tools/test --only rdma,arm64,planted,debian13,ubuntu:1/3,ubuntu:3/3\n", self.objections())
        self.play("--only", "ubuntu:1/3,ubuntu:3/3")
        self.assertNotIn("ubuntu", self.objections())
        self.play("--only", "rdma,arm64,planted,debian13,ubuntu")
        self.assertEqual(self.objections("--check"), "")
        (self.root / "docs/concepts.md").write_text("other")
        self.play("--release")
        self.assertIn("differs from its commit", self.objections())
        self.commit({})
        self.assertEqual(self.objections(), "")
        self.assertRegex((self.root / "tests/releases/commits.txt").read_text(), r"\n9\.0\.0 [0-9a-f]{40}\n$")
        self.assertRegex((self.root / "CHANGELOG.md").read_text(), r"## 9\.0\.0 \(20[\d-]+, commit `[0-9a-f]{8}`\)")
        self.assertIn("released already", self.objections())
        self.commit({"cmake/version.cmake": "set(SHOAL_PRERELEASE -dev)\n", "CHANGELOG.md": "\n## 9.0.0\n", "tests/releases/commits.txt": ""})
        self.play("--all")
        self.assertIn("not frozen", self.objections())


if __name__ == "__main__":
    unittest.main()
