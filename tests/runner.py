"""runner: builds shoal and runs its tests part by part, shows what it does, and adds the results up.

tools/test calls it once the machine is set up. Each part builds one CMake preset and runs CTest or pytest; their JUnit files
give the counts. The part debian13 does so in a root of that release (tests/debian). A part that can't be built counts as one
failure and the others still run. A passed CTest that printed "SKIP name: reason" counts as passed and its inner skip as
skipped. What a sanitizer finds in any process, daemons included, is a failure. Exit status 1 when anything failed.

End-to-end tests mostly wait, so two lanes work beside the tests that write to the terminal:

    terminal     release: build, unit, e2e ─── tsan ─── asan: unit, e2e
    background                   sanitizers' builds, roots, fuzz, tests labelled `background`
    hosts                                                           fleet, debian13

The background gets only what the others leave of the processors, so nothing in it may look at a clock. The part fleet
(tests/fleet: hosts that boot, programs of the last release) has its rarer tests only where --only names it without asan.
"""
import argparse
import functools
import os
import re
import resource
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
import xml.etree.ElementTree as ElementTree

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
SKIPS = os.path.join(ROOT, "tests", "skips.txt")
PARTS = ["unit", "e2e", "tsan", "asan", "fleet", "debian13", "fuzz"]
QUICK_PARTS = ["unit", "e2e"]
SKIPPED = 77  # the exit status of a script that can't run here
CTEST_OUTPUT_BYTES = 1 << 20
# The rooms that have threads, or whose order of events is the whole point, are run under ThreadSanitizer.
TSAN_ROOMS = ["worker", "net", "coordinator"]
# But not their slow tests that start no thread.
ONE_THREAD = r"coordinator\.(control|fsm|givers|replog_cluster|replog_members)|worker\.(kernels|sampler)"
# How much longer an end-to-end test may wait for a state in an instrumented build.
ASAN_PATIENCE = "5"
# The same for hosts that boot, several on one machine.
FLEET_PATIENCE = "4"
OLDER = "44adf0e"  # the last release
SKIP_LINE = re.compile(r"^SKIP ([^\s:]+(?:::[^\s:]+)*): *(.*)$", re.M)


class Results:
    """What happened: names of passed and failed tests, and names of skipped ones with their reasons."""

    def __init__(self):
        self.passed, self.failed, self.skipped = [], [], {}

    def add(self, others):
        self.passed += others.passed
        self.failed += others.failed
        self.skipped.update(others.skipped)

    def fail(self, name, why):
        self.failed.append(f"{name}: {why}" if why else name)


def say(text):
    print(f"== {text}", flush=True)


def run(command, log=None, **more):
    print("$ " + shlex.join(command), file=log, flush=True)
    return subprocess.run(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=False,
                          **more).returncode


def cpu_seconds():
    """Of every process that ended and was waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def giving_way(log):
    return ["chrt", "--idle", "0"] if log and shutil.which("chrt") else []


def build(preset, results, log=None):
    """Configures and builds. With a log it writes there, and gives way to whatever else wants the processors."""
    started, way = time.monotonic(), giving_way(log)
    targets = ["--target", *(f"unit_{room}" for room in TSAN_ROOMS)] if preset == "tsan" else []
    quiet = [] if sys.stdout.isatty() and not log else ["--", "--quiet"]  # a terminal gets ninja's one line of progress
    # Tests on: tools/quickstart may have configured this folder without them.
    if run([*way, "cmake", "--preset", preset, "--log-level=WARNING", "-DSHOAL_TESTS=ON"], log) != 0:
        results.fail(preset, "the preset could not be configured")
    elif run([*way, "cmake", "--build", f"build/{preset}", *targets, *quiet], log) != 0:
        results.fail(preset, "the preset could not be built")
    else:
        print(f"== built {preset} in {time.monotonic() - started:.0f} s", file=log, flush=True)


class Lane:
    """Jobs that run one after the other on a thread of their own, from begin() on. A job is work(results, log)."""

    def __init__(self):
        self.jobs, self.results, self.ended, self.shown = {}, {}, {}, set()

    def add(self, name, work):
        self.jobs[name], self.results[name] = work, Results()

    def begin(self):
        """With those that have not run yet."""
        names = [name for name in self.jobs if name not in self.ended and name not in self.shown]
        self.ended.update({name: threading.Event() for name in names})
        threading.Thread(target=self._work, args=(names,), daemon=True).start()

    def _log(self, name):
        return os.path.join(ROOT, "build", name.replace(" ", "-") + ".log")

    def _work(self, names):
        for name in names:
            started = time.monotonic()
            try:
                with open(self._log(name), "w", encoding="utf-8") as log:
                    self.jobs[name](self.results[name], log)
                    print(f"== {name} took {time.monotonic() - started:.0f} s beside the others", file=log)
            except Exception as problem:  # whoever waits for it must hear of it
                self.results[name].fail(name, f"broke off: {problem!r}")
            self.ended[name].set()

    def finish(self, name, results):
        """Waits for a job and shows what it said, or runs it now where the lane has not begun; both only once. Whether
        it went well."""
        if name not in self.shown:
            self.shown.add(name)
            say(name)
            if name in self.ended:
                self.ended[name].wait()
                with open(self._log(name), encoding="utf-8", errors="replace") as log:
                    print(log.read(), end="", flush=True)
            else:
                self.jobs[name](self.results[name], None)
            results.add(self.results[name])
        return not self.results[name].failed


def first_line(text):
    return (text or "").strip().split("\n")[0]


def read_junit(path, prefix, results):
    """Adds a JUnit file's tests. CTest and pytest both write <skipped> and <failure> (pytest also <error>)."""
    try:
        cases = list(ElementTree.parse(path).iter("testcase"))
    except (OSError, ElementTree.ParseError) as error:
        results.fail(prefix + "results", f"no readable {os.path.basename(path)} ({error})")
        return
    for case in cases:
        name = case.get("name")
        if case.get("classname") not in (None, name):  # pytest: tests.e2e.test_x and test_y
            name = f"{case.get('classname')}::{name}"
        name = prefix + name
        bad = case.find("failure") if case.find("failure") is not None else case.find("error")
        skipped = case.find("skipped")
        output = case.findtext("system-out") or ""
        inner = SKIP_LINE.findall(output)
        if bad is not None or case.get("status") == "fail":
            results.fail(name, first_line(bad.get("message") if bad is not None else ""))
        elif skipped is not None or case.get("status") in ("notrun", "disabled"):
            reason = inner[0][1] if inner else first_line(skipped.get("message") if skipped is not None else "not run")
            results.skipped[name] = reason
        else:
            results.passed.append(name)
            for inner_name, reason in inner:
                results.skipped[f"{prefix}{inner_name}"] = reason


def ctest(folder, prefix, selection, results, log=None):
    """In a folder below build/; two that run at once need one each. With a log it writes there, and gives way to
    whatever else wants the processors."""
    junit = os.path.join(ROOT, "build", folder, "ctest.xml")
    if os.path.exists(junit):
        os.remove(junit)
    status = run([*giving_way(log), "ctest", "--test-dir", f"build/{folder}", "--output-on-failure", "--no-tests=error",
                  "--test-output-size-passed", str(CTEST_OUTPUT_BYTES),
                  "--test-output-size-failed", str(CTEST_OUTPUT_BYTES),
                  "--timeout", "900", "-j", str(os.cpu_count() or 1), "--output-junit", junit, *selection], log)
    failed_before = len(results.failed)
    read_junit(junit, prefix, results)
    if status != 0 and len(results.failed) == failed_before:
        results.fail(prefix + "ctest", f"ended with {status}, although no test failed")


def end_to_end(preset, prefix, marks, results, environment=None, folder="tests/e2e", log=None):
    """Runs pytest on the programs of a preset's build."""
    junit = os.path.join(ROOT, "build", preset, f"{os.path.basename(folder)}.xml")
    if os.path.exists(junit):
        os.remove(junit)
    if not log:
        say(f"end-to-end tests, {preset}")
    environment = {**os.environ, "SHOAL_BIN": os.path.join(ROOT, "build", preset, "bin"), **(environment or {})}
    status = run([sys.executable, "-m", "pytest", folder, "--junit-xml", junit, "-o", "junit_family=xunit1",
                  "--timeout=600", "--durations=10", "-p", "no:cacheprovider", "-ra", *(["-m", marks] if marks else [])],
                 log, env=environment)
    read_junit(junit, prefix, results)
    if status not in (0, 1):  # 1: some failed, which the file says; 2: interrupted, 5: no test found, …
        results.fail(prefix + "e2e", f"pytest ended with {status}")


def read_reports(folder, prefix, results):
    """Each file in which a sanitizer's runtime reported is a failure, shown whole."""
    for name in sorted(os.listdir(folder)):
        with open(os.path.join(folder, name), encoding="utf-8", errors="replace") as file:
            report = file.read().strip()
        print(report, flush=True)
        summary = [line for line in report.split("\n") if "SUMMARY:" in line or "runtime error:" in line]
        results.fail(f"{prefix}report.{name}", summary[-1].strip() if summary else first_line(report))


def debian13(results, log=None):
    status = run(["tests/debian", "13"], log)
    folder = os.path.join(ROOT, "build", "debian13")
    if status == SKIPPED:
        with open(os.path.join(folder, "skipped"), encoding="utf-8") as file:
            results.skipped["debian13"] = file.read().strip()
        return
    junit = os.path.join(folder, "ctest.xml")
    if not os.path.exists(junit):
        results.fail("debian13:quickstart", "it failed, or the unit tests could not be built; see above")
        return
    results.passed.append("debian13:quickstart")
    failed_before = len(results.failed)
    read_junit(junit, "debian13:", results)
    if status != 0 and len(results.failed) == failed_before:
        results.fail("debian13:ctest", f"ended with {status}, although no test failed")


class Run:
    """The chosen parts, a method each, and the jobs that they leave to the lanes."""

    def __init__(self, chosen, quick=False, named=False):
        self.chosen, self.results = chosen, Results()
        self.left_out = "long|bench" if quick else "bench"
        self.quick, self.rare = quick, named and "asan" not in chosen
        self.terminal, self.background, self.hosts = Lane(), Lane(), Lane()
        jobs = [(self.terminal, "build release", PARTS, functools.partial(build, "release")),
                (self.background, "build tsan", ["tsan"], functools.partial(build, "tsan")),
                (self.background, "build asan", ["asan", "fuzz"], functools.partial(build, "asan")),
                (self.background, "roots", ["fleet", "debian13"], self._roots),
                (self.background, "fuzz", ["fuzz"], self._fuzz),
                (self.background, "background tests", ["unit"], self._background_tests),
                (self.hosts, "fleet", ["fleet"], self._fleet),
                (self.hosts, "debian13", ["debian13"], debian13)]
        for lane, name, parts, work in jobs:
            if set(parts) & set(chosen):
                lane.add(name, work)

    def _roots(self, results, log):
        """The tests that need them say what is wrong with them."""
        if "fleet" in self.chosen:
            run([*giving_way(log), "chaos/fleet", "prepare"], log)
        if "fleet" in self.chosen and self.rare:
            run([*giving_way(log), "tests/older", OLDER], log)
        if "debian13" in self.chosen:
            run([*giving_way(log), "tests/debian", "13", "--prepare"], log)

    def _fuzz(self, results, log):
        if not self.background.results["build asan"].failed:
            ctest("asan/tests/fuzz", "", ["-L", "fuzz"], results, log)

    def _background_tests(self, results, log):
        ctest("release/tests", "", ["-L", "background", "-LE", self.left_out], results, log)

    def _fleet(self, results, log):
        end_to_end("release", "", None if self.rare else "not rare", results, {"SHOAL_TEST_PATIENCE": FLEET_PATIENCE},
                   "tests/fleet", log)

    def has_release(self):
        return self.terminal.finish("build release", self.results)

    def unit(self):
        if self.has_release():
            self.background.begin()
            ctest("release", "", ["-LE", self.left_out + "|background"], self.results)

    def e2e(self):
        if self.has_release():
            self.background.begin()
            end_to_end("release", "", "not long" if self.quick else None, self.results)

    def tsan(self):
        if self.background.finish("build tsan", self.results):
            rooms = f"^unit\\.({'|'.join(TSAN_ROOMS)})\\."
            ctest("tsan", "tsan:", ["-R", rooms, "-E", ONE_THREAD, "-LE", "long|bench"], self.results)

    def asan(self):
        """Unit tests, then the quick end-to-end ones on the tiny models: the real one takes minutes for a sentence here."""
        if not self.background.finish("build asan", self.results):
            return
        ctest("asan", "asan:", ["-L", "unit", "-LE", "long|bench"], self.results)
        reports = os.path.join(ROOT, "build", "asan", "reports")
        shutil.rmtree(reports, ignore_errors=True)
        os.makedirs(reports)
        options = f"log_path={reports}/report"
        if self.hosts.jobs and self.has_release():
            self.background.finish("roots", self.results)
            self.hosts.begin()
        end_to_end("asan", "asan:", "not (long or demo or memory or outside)", self.results,
                   {"ASAN_OPTIONS": options, "UBSAN_OPTIONS": options + ":print_stacktrace=1",
                    "SHOAL_TEST_PATIENCE": ASAN_PATIENCE})
        read_reports(reports, "asan:", self.results)

    def fleet(self):
        if self.has_release():
            self.background.finish("roots", self.results)
            self.hosts.finish("fleet", self.results)

    def debian13(self):
        self.background.finish("roots", self.results)
        self.hosts.finish("debian13", self.results)

    def fuzz(self):
        if self.background.finish("build asan", self.results):
            self.background.finish("fuzz", self.results)

    def rest(self):
        """Of the part unit: what may take until the end."""
        if "unit" in self.chosen and self.has_release():
            self.background.finish("background tests", self.results)


def read_skips():
    """tests/skips.txt: a test's name, white space, the reason why it may be skipped in CI; # opens a comment."""
    named = {}
    if os.path.exists(SKIPS):
        with open(SKIPS, encoding="utf-8") as file:
            for line in file:
                name, _, reason = line.strip().partition(" ")
                if name and not name.startswith("#") and reason.strip():
                    named[name] = reason.strip()
    return named


def judge_skips(results):
    """In CI a skip that nobody vouched for is a failure."""
    named = read_skips()
    for name, reason in sorted(results.skipped.items()):
        allowed = name.split(":", 1)[1] if name.split(":", 1)[0] in PARTS else name
        if allowed in named:
            print(f"skipped {name}: {reason} (tests/skips.txt: {named[allowed]})")
        elif os.environ.get("CI") == "true":
            results.fail(name, f"skipped, and tests/skips.txt does not name it: {reason}")
            del results.skipped[name]
            if name in results.passed:
                results.passed.remove(name)
        else:
            print(f"skipped {name}: {reason}")


def main():
    parser = argparse.ArgumentParser(prog="tools/test")
    parser.add_argument("--quick", action="store_true", help="leave the long tests, fuzzing and sanitizers out")
    parser.add_argument("--only", metavar="PARTS", help="some of " + ",".join(PARTS))
    parser.add_argument("--debian", metavar="RELEASE", choices=["13"], help="quickstart and unit tests on that release")
    options = parser.parse_args()
    only = options.only or (f"debian{options.debian}" if options.debian else None)
    chosen = only.split(",") if only else QUICK_PARTS if options.quick else PARTS
    unknown = set(chosen) - set(PARTS)
    if unknown:
        parser.error(f"unknown part {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    parts, times = Run(chosen, options.quick, named=bool(only)), []
    results = parts.results
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` has it ignored, and tests would inherit that
    os.makedirs(os.path.join(ROOT, "build"), exist_ok=True)
    for part in [*(part for part in PARTS if part in chosen), "rest"]:
        started, used = time.monotonic(), cpu_seconds()
        getattr(parts, part)()
        times.append(f"{part} {time.monotonic() - started:.0f} s with {cpu_seconds() - used:.0f} s of CPU")
    say("results (" + ", ".join(times) + ")")
    judge_skips(results)
    for failed in results.failed:
        print(f"FAILED {failed}")
    print(f"{len(results.passed)} passed, {len(results.failed)} failed, {len(results.skipped)} skipped", flush=True)
    return 1 if results.failed or not results.passed else 0


if __name__ == "__main__":
    sys.exit(main())
