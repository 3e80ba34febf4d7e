"""runner: builds shoal and runs its tests part by part, shows what it does, and adds the results up.

tools/test calls it once the machine is set up. Each part (unit, e2e, asan, tsan, fuzz) builds one CMake preset and runs
CTest or pytest, whose output goes straight to the terminal; their JUnit files give the counts. The part debian13 does so
in a root of that release (tests/debian). A part that can't be built counts as one failure and the others still run.
End-to-end tests mostly wait, so the later parts' presets are built beside them, the fuzz targets run and the roots are made
there, with what they leave of the processors. The part fleet (tests/fleet: hosts that boot, programs of the last release)
has its rarer tests only where --only names it without asan; named with asan, it runs beside that. A passed CTest that
printed "SKIP name: reason" counts as passed and its inner skip as skipped. What a sanitizer finds in any process, daemons
included, is a failure. Exit status 1 when anything failed.
"""
import argparse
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
PARTS = ["unit", "e2e", "asan", "fleet", "tsan", "fuzz", "debian13"]
QUICK_PARTS = ["unit", "e2e"]
SKIPPED = 77  # the exit status of a script that can't run here
CTEST_OUTPUT_BYTES = 1 << 20
# The rooms that have threads, or whose order of events is the whole point, are run under ThreadSanitizer.
TSAN_ROOMS = ["worker", "net", "coordinator"]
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


def targets_of(preset):
    """What is built of a preset; nothing: all of it."""
    return {"tsan": [f"unit_{room}" for room in TSAN_ROOMS], "fuzz": ["fuzzers"]}.get(preset, [])


def build(preset, log=None):
    """Configures and builds; a sentence when that fails, else None. With a log it writes there, and gives way to
    whatever else wants the processors."""
    started, targets = time.monotonic(), targets_of(preset)
    way = giving_way(log)
    if not log:
        say(f"build {preset}")
    # Tests on: tools/quickstart may have configured this folder without them.
    if run([*way, "cmake", "--preset", preset, "--log-level=WARNING", "-DSHOAL_TESTS=ON"], log) != 0:
        return f"the preset {preset} could not be configured"
    quiet = [] if sys.stdout.isatty() and not log else ["--", "--quiet"]  # a terminal gets ninja's one line of progress
    command = ["cmake", "--build", f"build/{preset}", *(["--target", *targets] if targets else []), *quiet]
    if run([*way, *command], log) != 0:
        return f"the preset {preset} could not be built"
    if not log:
        say(f"built {preset} in {time.monotonic() - started:.0f} s")
    return None


class Ahead:
    """Builds presets one after the other beside the tests, from begin() on, and fuzzes then. built(preset) waits for one
    and shows what was said; what nobody builds ahead it builds here and now. The roots of debian13 and fleet count as
    presets."""

    def __init__(self, chosen, named=True):
        self.presets = [part for part in ("asan", "tsan", "fuzz", "fleet", "debian13") if part in chosen]
        self.done, self.failures, self.fuzzed = {}, {}, Results()
        self.fleet = Beside() if named and "asan" in chosen and "fleet" in chosen else None
        self.rare = named and not self.fleet  # whether the part fleet has all of its tests

    def begin(self):
        self.done = {preset: threading.Event() for preset in self.presets}
        threading.Thread(target=self._work, daemon=True).start()

    def _log(self, preset):
        return os.path.join(ROOT, "build", f"ahead-{preset}.log")

    def _work(self):
        for preset, done in self.done.items():
            self.failures[preset] = "what ran beside the tests broke off"
            try:
                with open(self._log(preset), "w", encoding="utf-8") as log:
                    self.failures[preset] = self._make(preset, log)
            finally:
                done.set()

    def _make(self, preset, log):
        if preset == "debian13":
            run([*giving_way(log), "tests/debian", "13", "--prepare"], log)
            return None  # the part itself says what is wrong
        if preset == "fleet":
            run([*giving_way(log), "chaos/fleet", "prepare"], log)
            if self.rare:
                run([*giving_way(log), "tests/older", OLDER], log)
            return None  # so do its tests
        failure = build(preset, log)
        if preset == "fuzz" and not failure:
            fuzz(self.fuzzed, log)
        return failure

    def built(self, preset):
        if preset not in self.done:
            return build(preset)
        say(f"build {preset}, begun beside the end-to-end tests")
        self.done[preset].wait()
        with open(self._log(preset), encoding="utf-8", errors="replace") as log:
            print(log.read(), end="", flush=True)
        return self.failures[preset]


class Beside:
    """The part fleet beside another one's tests, from begin() on; end() waits for it and shows what it said."""

    def __init__(self):
        self.results, self.log, self.thread = Results(), os.path.join(ROOT, "build", "fleet.log"), None

    def begin(self):
        failure = build("release")  # nothing to do where it was tested before
        if failure:
            self.results.fail("fleet", failure)
        self.thread = threading.Thread(target=(lambda: None) if failure else self._work, daemon=True)
        self.thread.start()

    def _work(self):
        with open(self.log, "w", encoding="utf-8") as log:
            booted_hosts(self.results, False, log)

    def end(self, results):
        self.thread.join()
        if os.path.exists(self.log):
            with open(self.log, encoding="utf-8", errors="replace") as log:
                print(log.read(), end="", flush=True)
        results.add(self.results)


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


def ctest(preset, prefix, selection, results, log=None):
    """With a log it writes there, and gives way to whatever else wants the processors."""
    junit = os.path.join(ROOT, "build", preset, "ctest.xml")
    if os.path.exists(junit):
        os.remove(junit)
    status = run([*giving_way(log), "ctest", "--test-dir", f"build/{preset}", "--output-on-failure", "--no-tests=error",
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


def part_unit(results, quick, ahead):
    failure = ahead.built("release")
    if failure:
        results.fail("unit", failure)
        return
    ctest("release", "", ["-LE", "long|bench"] if quick else ["-LE", "bench"], results)


def part_e2e(results, quick, ahead):
    failure = ahead.built("release")
    if failure:
        results.fail("e2e", failure)
        return
    ahead.begin()
    end_to_end("release", "", "not long" if quick else None, results)


def part_asan(results, quick, ahead):
    """Unit tests, then the quick end-to-end ones on the tiny models: the real one takes minutes for a sentence here."""
    failure = ahead.built("asan")
    if failure:
        results.fail("asan", failure)
        return
    ctest("asan", "asan:", ["-L", "unit", "-LE", "long|bench"], results)
    reports = os.path.join(ROOT, "build", "asan", "reports")
    shutil.rmtree(reports, ignore_errors=True)
    os.makedirs(reports)
    options = f"log_path={reports}/report"
    if ahead.fleet:
        ahead.fleet.begin()
    end_to_end("asan", "asan:", "not long and not demo and not memory", results,
               {"ASAN_OPTIONS": options, "UBSAN_OPTIONS": options + ":print_stacktrace=1",
                "SHOAL_TEST_PATIENCE": ASAN_PATIENCE})
    read_reports(reports, "asan:", results)


def part_tsan(results, quick, ahead):
    failure = ahead.built("tsan")
    if failure:
        results.fail("tsan", failure)
        return
    ctest("tsan", "tsan:", ["-R", f"^unit\\.({'|'.join(TSAN_ROOMS)})\\.", "-LE", "long|bench"], results)


def fuzz(results, log=None):
    ctest("fuzz", "", ["-L", "fuzz"], results, log)


def part_fuzz(results, quick, ahead):
    failure = ahead.built("fuzz")
    if failure:
        results.fail("fuzz", failure)
    elif ahead.done:
        results.add(ahead.fuzzed)
    else:
        fuzz(results)


def part_debian13(results, quick, ahead):
    if ahead.done:
        ahead.built("debian13")
    say("quickstart and unit tests on Debian 13")
    status = run(["tests/debian", "13"])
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


def booted_hosts(results, rare, log=None):
    """With a log it runs beside other tests."""
    end_to_end("release", "", None if rare else "not rare", results, {"SHOAL_TEST_PATIENCE": FLEET_PATIENCE}, "tests/fleet", log)


def part_fleet(results, quick, ahead):
    if ahead.fleet and ahead.fleet.thread:
        say("hosts that boot, begun beside the end-to-end tests")
        ahead.fleet.end(results)
        return
    failure = ahead.built("release")
    if failure:
        results.fail("fleet", failure)
        return
    booted_hosts(results, ahead.rare)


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
    runs = {"unit": part_unit, "e2e": part_e2e, "asan": part_asan, "tsan": part_tsan, "fuzz": part_fuzz,
            "debian13": part_debian13, "fleet": part_fleet}
    results = Results()
    times = []
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` has it ignored, and tests would inherit that
    ahead = Ahead(chosen, named=bool(only))
    for part in [part for part in PARTS if part in chosen]:
        started, used = time.monotonic(), cpu_seconds()
        runs[part](results, options.quick, ahead)
        times.append(f"{part} {time.monotonic() - started:.0f} s with {cpu_seconds() - used:.0f} s of CPU")
    say("results (" + ", ".join(times) + ")")
    judge_skips(results)
    for failed in results.failed:
        print(f"FAILED {failed}")
    print(f"{len(results.passed)} passed, {len(results.failed)} failed, {len(results.skipped)} skipped", flush=True)
    return 1 if results.failed or not results.passed else 0


if __name__ == "__main__":
    sys.exit(main())
