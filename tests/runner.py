"""runner: builds shoal and runs its tests, part by part. tools/test calls it once the machine is set up, and has its usage.

A part is a row of PARTS: the jobs that it needs first, and how it runs. Parts run one after the other on the terminal.
Jobs (builds, clang-tidy, root file systems) never look at a clock, so they run ahead on a second thread, at idle
priority, while the tests wait for their clusters. No test runs there: every test has a time limit of minutes, and idle
priority would make that limit meaningless. A failed job fails the parts that need it, and the others still run.
"""
import argparse
import contextlib
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

import inputs
from releases import BELOW_FLOOR, LAST
from results import Journal, Results, Run

ROOT = Path(__file__).resolve().parents[1]
SMOKE = ROOT / "tests/e2e/smoke.txt"
CORES = len(os.sched_getaffinity(0))
E2E_WORKERS = min(2 * CORES, 12)  # these tests wait about half of the time
SKIPPED = 77  # the exit status of a script that can't run here
NEW_SEEDS = 300  # of the cluster simulator
SERVERS = ["vllm", "sglang", "llama.cpp"]  # of the conformance test
UBUNTU = ["22.04", "24.04", "26.04"]
CTEST_OUTPUT_BYTES = str(1 << 20)
# ThreadSanitizer takes the rooms that have threads, without their slow tests that start none.
TSAN_ROOMS = ["worker", "net", "coordinator"]
ONE_THREAD = r"coordinator\.(control|fsm|givers|replog_cluster|replog_members)|worker\.(kernels|sampler)"
# The end-to-end tests of the threads that no unit test starts: the swarm's, and those of `shoal api`.
THREADED_FILES = ["tests/e2e/test_swarm.py", "tests/e2e/test_people.py"]
SLOW_HOST = 3  # the exit status of a yardstick that has passed, on a host that is too slow for its full pace
IS_X86 = os.uname().machine == "x86_64"
# A program under qemu-user can't execute or trace ARM programs, become a subreaper, or collapse huge pages.
NOT_EMULATED = r"^unit\.(support\.seeds|net\.link_guests|router\.wallet_kill|worker\.(engine_shell|pipe_link|scope|weights_shared))$"
# These start first, so that no worker is left alone with one at the end.
LONGEST_FILES = {"test_alerts", "test_backup", "test_docs", "test_group_chain", "test_install", "test_reference", "test_run",
                 "test_simulated_cluster"}
# The tests of folders that have no unit tests.
TESTS_OF = {"ansible": "tests/lint", "packaging": "tests/lint", "docs": "tests/e2e/test_docs.py"}


@dataclass(frozen=True)
class Shard:
    """Every `count`th test or file, from the `number`th on. A seed shuffles them."""

    number: int = 1
    count: int = 1
    seed: int | None = None

    def of(self, items: Sequence[str]) -> Sequence[str]:
        chosen = items[self.number - 1::self.count]
        return chosen if self.seed is None else random.Random(self.seed).sample(chosen, len(chosen))

    def environment(self) -> dict[str, str]:
        """For pytest. Unit tests keep their own ranges of seeds."""
        return {} if self.seed is None else {"SHOAL_SEED": str(self.seed)}


def run(command: Sequence[str], log: IO[str] | None = None, environment: dict[str, str] | None = None) -> int:
    """With a log it writes there, and gives way to whatever else wants the processors."""
    print("$ " + shlex.join(command)[:300], file=log, flush=True)
    idle = ["chrt", "--idle", "0"] if log and shutil.which("chrt") else []
    try:
        return subprocess.run([*idle, *command], cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                              env={**os.environ, **(environment or {})}, check=False).returncode
    except OSError as problem:
        print(problem, file=log, flush=True)
        return 127


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, errors="replace", check=False).stdout


QUIET = [] if output_of("sh", "-c", "ninja --version").startswith("1.10.") else ["--quiet"]  # Ubuntu 22.04's lacks it


# ---- jobs: each is a list of commands, which stops at the first that fails

def configure(preset: str) -> list[str]:
    """With tests: tools/quickstart may have configured this folder without them. A change of SHOAL_WERROR compiles everything
    again, so a plain tools/test leaves it alone."""
    strict = ["-DSHOAL_WERROR=ON"] if os.environ.get("CI") == "true" and sys.argv[1:] else []
    return ["cmake", "--preset", preset, "--log-level=WARNING", "-DSHOAL_TESTS=ON", *strict]


def build(preset: str, *targets: str) -> list[list[str]]:
    quiet = [] if preset == "release" and sys.stdout.isatty() else QUIET  # a terminal gets a line of progress
    return [configure(preset), ["ninja", "-C", f"build/{preset}", "-j", str(CORES), *quiet, *targets]]


def linter(*words: str) -> list[str]:
    return [sys.executable, "tests/lint/new_code.py", *words]


def fetch(*tools: str) -> list[list[str]]:
    """Ahead of their tests, which run without a network."""
    return [["sh", "-c", f"tools/fetch-test-tool {tool} || true"] for tool in tools]


def pull(*models: str) -> list[list[str]]:
    return [["sh", "-c", f"build/release/bin/shoal pull {model} || true"] for model in models]


EMBEDDER = "sentence-transformers/all-MiniLM-L6-v2"
# By file, so that a slice fetches only what its own tests use.
LONG_TESTS_NEED = {
    "test_bench": fetch("k6", "locust"),
    "test_coding_agents": fetch("openai-codex-cli-bin", "claude-agent-sdk"),
    "test_kserve": fetch("tritonclient", "kserve", "litellm"),
    "test_onnx_models": fetch("onnx") + pull(EMBEDDER, "--engine onnx Xenova/all-MiniLM-L6-v2",
                                             "--engine vllm sentence-transformers/all-mpnet-base-v2",
                                             "--engine vllm cross-encoder/ms-marco-MiniLM-L6-v2"),
    "test_people": fetch("schemathesis"),
    "test_pulls": [["sh", "-c", f"tests/older {LAST} || true"]],
    "test_sign_in": fetch("glewlwyd"),
    "test_storage_servers": fetch("seaweedfs", "tinyproxy"),
    "test_providers": fetch("kubectl"),
    "test_proxies": fetch("nginx", "haproxy", "xds-protos"),
    "test_tool_loops": fetch("claude-agent-sdk", "agent-framework-openai", "openresponses-types"),
    "test_from_litellm": fetch("pgvector"),
    "test_retrieval": fetch("pgvector") + pull(EMBEDDER, "cross-encoder/ms-marco-MiniLM-L6-v2"),
}
JOBS: dict[str, Callable[[Shard], list[list[str]]]] = {
    "release build": lambda _: build("release"),
    "program build": lambda _: build("release", "smoke_programs"),
    "unit test build": lambda _: build("release", *QUIET, "unit_quick"),
    "asan unit build": lambda _: build("asan", "unit_light"),
    "asan build": lambda _: build("asan"),
    "tsan build": lambda _: build("tsan", *(f"unit_{room}" for room in TSAN_ROOMS)),
    "tsan program build": lambda _: build("tsan", "smoke_programs"),
    "arm64 build": lambda _: build("arm64", "unit_quick", "shoal", "shoal-coordinator", "shoal-router", "shoal-worker", "shoal-engine",
                                   "bench_instructions") if IS_X86 else [],
    "ruff": lambda _: [linter("ruff")],
    "mypy": lambda _: [linter("mypy")],
    "shellcheck": lambda _: [linter("shellcheck")],
    "clang-tidy on changes": lambda _: [linter("clang-tidy", "--changed")],
    "clang-tidy": lambda shard: [linter("clang-tidy", f"--shard={shard.number}/{shard.count}")],
    # The tests that need the following say what is wrong with them.
    "root of hosts": lambda _: [["sh", "-c", "chaos/fleet prepare || true"]],
    "older releases": lambda _: [["sh", "-c", f"tests/older {release} || true"] for release in (LAST, BELOW_FLOOR, "0.3.0")],  # its vectors
    "last release": lambda _: [["sh", "-c", f"tests/older {LAST} || true"]],
    "root of Debian 13": lambda _: [["sh", "-c", "tests/debian 13 --prepare || true"]],
    "roots of Ubuntu": lambda shard: [["sh", "-c", f"tests/debian {release} --prepare || true"] for release in shard.of(UBUNTU)],
    "package of Ubuntu": lambda shard: [["sh", "-c", "tests/debian 22.04 --build || true"]
                                        for file in shard.of(files_of("tests/fleet")) if file.endswith("test_company.py")],
    "ONNX Runtime": lambda _: fetch("onnxruntime"),
    "tools of long tests": lambda shard: [command for file in shard.of(files_of("tests/e2e"))
                                          for command in LONG_TESTS_NEED.get(Path(file).stem, [])],
    "real servers": lambda _: [["sh", "-c", "tools/fetch-engine llama.cpp; tools/fetch-engine vllm || true"]],
    "servers to conform to": lambda shard: [*(["sh", "-c", f"tools/fetch-engine {kind} || true"] for kind in shard.of(SERVERS)), *fetch("openai-codex-cli-bin", "trl")],
    "transformers": lambda _: [["sh", "-c", "tools/fetch-engine transformers || true"]],
}


class Jobs:
    """Runs jobs in the order in which they were started, on one thread."""

    def __init__(self) -> None:
        self.thread = ThreadPoolExecutor(1)
        self.started: dict[str, Future[int]] = {}
        self.went_well: dict[str, bool] = {}

    @staticmethod
    def _log(name: str) -> Path:
        return ROOT / "build" / (name.replace(" ", "-") + ".log")

    def _work(self, name: str, shard: Shard, in_background: bool) -> int:
        with self._log(name).open("w") if in_background else contextlib.nullcontext() as log:
            return next(filter(None, (run(command, log) for command in JOBS[name](shard))), 0)

    def start(self, name: str, shard: Shard) -> None:
        if name not in self.started and name not in self.went_well:
            self.started[name] = self.thread.submit(self._work, name, shard, True)

    def finish(self, name: str, shard: Shard, results: Results) -> bool:
        """Waits for a job and shows its output, or runs it now if it was never started. Counts it only once."""
        if name in self.went_well:
            return self.went_well[name]
        if name in self.started:
            print(f"== {name} (its progress is in {self._log(name).relative_to(ROOT)})", flush=True)
            status = self.started[name].result()
            print(self._log(name).read_text(errors="replace"), end="", flush=True)
        else:
            print(f"== {name}", flush=True)
            status = self._work(name, shard, False)
        if status != 0:
            results.fail(name, f"exited with status {status}; see above")
        self.went_well[name] = status == 0
        return status == 0


# ---- parts

def fresh(path: Path) -> Path:
    path.unlink(missing_ok=True)
    return path


def prefix_of(preset: str) -> str:
    return "" if preset == "release" else preset + ":"


def ctest(results: Results, shard: Shard, preset: str, *selection: str) -> None:
    junit = fresh(ROOT / "build" / preset / "ctest.xml")
    status = run(["ctest", "--test-dir", f"build/{preset}", "--output-on-failure", "--no-tests=error", "--progress",
                  "--test-output-size-passed", CTEST_OUTPUT_BYTES, "--test-output-size-failed", CTEST_OUTPUT_BYTES,
                  "--timeout", "300", "-j", str(CORES), "--output-junit", str(junit),
                  "-I", f"{shard.number},,{shard.count}", *([] if shard.seed is None else ["--schedule-random"]), *selection])
    results.read_junit(junit, prefix_of(preset), status)


def workers(count: int) -> list[str]:
    """pytest's options for several files at once. Each worker has its own ports and, where that is allowed, its own network."""
    if count == 1:
        return []
    isolated = [str(ROOT / "tests/isolated")]
    if subprocess.run([*isolated, "true"], capture_output=True, check=False).returncode != 0:
        isolated = []
    return ["--dist", "loadfile", "--no-loadscope-reorder", "--tx", f"{count}*popen//python={shlex.join([*isolated, sys.executable])}"]


def pytest(results: Results, preset: str, words: Sequence[str], environment: dict[str, str] | None = None,
           name: str = "pytest", python: str = sys.executable) -> None:
    junit = fresh(ROOT / "build" / preset / f"{name}.xml")
    status = run([python, "-m", "pytest", "-q", "-ra", "-p", "no:cacheprovider", "--junit-xml", str(junit),
                  "-o", "junit_family=xunit1", *words],
                 environment={"SHOAL_BIN": str(ROOT / "build" / preset / "bin"), **(environment or {})})
    results.read_junit(junit, prefix_of(preset), status)


def files_of(folder: str) -> list[str]:
    paths = sorted((ROOT / folder).glob("test_*.py"), key=lambda path: (path.stem not in LONGEST_FILES, path))
    return [str(path.relative_to(ROOT)) for path in paths]


def e2e(results: Results, shard: Shard, preset: str, *words: str, environment: dict[str, str] | None = None) -> None:
    pytest(results, preset, [*words, *workers(E2E_WORKERS), *shard.of(files_of("tests/e2e"))], shard.environment() | (environment or {}))


def smoke_tests() -> dict[str, list[str]]:
    """pytest's arguments for each feature."""
    tests: dict[str, list[str]] = {}
    for feature, *names in filter(None, (line.partition("#")[0].split() for line in SMOKE.read_text().splitlines())):
        tests.setdefault(feature, []).extend(f"tests/e2e/{name}" for name in names)
    return tests


def smoke(results: Results, shard: Shard) -> None:
    tests = [test for of_feature in smoke_tests().values() for test in of_feature]
    files = shard.of(list(dict.fromkeys(test.partition("::")[0] for test in tests)))
    chosen = [test for file in files for test in tests if test.partition("::")[0] == file]
    pytest(results, "release", ["-m", "not long", *workers(E2E_WORKERS), *chosen], shard.environment(), "smoke")


def unprivileged(results: Results, shard: Shard) -> None:
    if os.geteuid() != 0:
        smoke(results, shard)
        return
    junit = fresh(ROOT / "build/release/unprivileged.xml")
    results.read_junit(junit, "unprivileged:", run(["tests/unprivileged", str(junit)]))


def long_e2e(results: Results, shard: Shard) -> None:
    e2e(results, shard, "release", "--timeout=600", "-m", "long and not alone")
    if shard.number == 1:
        pytest(results, "release", ["--timeout=600", "-m", "alone", "tests/e2e"])


def sanitized_e2e(results: Results, shard: Shard, preset: str, files: list[str]) -> None:
    """Only on the tiny models: the real one takes minutes for a sentence. A report of any process is a failure."""
    reports = ROOT / "build" / preset / "reports"
    shutil.rmtree(reports, ignore_errors=True)
    reports.mkdir(parents=True)
    options = f"log_path={reports}/report:log_exe_name=1"
    environment = {"ASAN_OPTIONS": options, "UBSAN_OPTIONS": options + ":print_stacktrace=1", "SHOAL_TEST_PATIENCE": "5"}
    if preset == "tsan":  # libzmq's queues use atomics, which it can't see in a library that was built without it
        environment["TSAN_OPTIONS"] = options + ":ignore_noninstrumented_modules=1"
    pytest(results, preset, ["--timeout=600", "-m", "not (long or demo or memory or outside or unsanitized)", *workers(E2E_WORKERS),
                             *shard.of(files)], shard.environment() | environment)
    results.read_sanitizer_reports(reports, prefix_of(preset))


def docs(results: Results, shard: Shard) -> None:
    """All tests that read the whole manual or the whole tree, so that a change of a page repeats no other part."""
    ctest(results, shard, "release", "-L", "lint")
    pytest(results, "release", ["--timeout=600", *workers(2), "tests/e2e/test_docs.py", "tests/e2e/test_install.py"], name="docs")


def fleet(results: Results, *paths: str) -> None:
    """Not isolated: the hosts' packages come from the network. Several hosts share this machine, hence the patience."""
    pytest(results, "release", ["--timeout=600", *paths], {"SHOAL_TEST_PATIENCE": "4"}, "fleet")


def engines(results: Results, *paths: str) -> None:
    """A test may start vLLM several times, and each start takes over a minute."""
    pytest(results, "release", ["--timeout=900", *paths], {"SHOAL_TEST_PATIENCE": "2"})


def conformance(results: Results, shard: Shard) -> None:
    """A shard has whole servers, because each takes minutes to install. The tests need no network, and get none where that can be arranged."""
    chosen = " or ".join(kind.removesuffix(".cpp") for kind in shard.of(SERVERS))
    pytest(results, "release", ["-k", chosen, *workers(2), "tests/conformance/test_conformance.py",
                                "tests/conformance/test_as_provider.py"],
           shard.environment() | {"SHOAL_TEST_PATIENCE": "3"}, "conformance")


def differential(results: Results, shard: Shard, *paths: str) -> None:
    """In the Python that has PyTorch."""
    fetched = subprocess.run([ROOT / "tools/fetch-engine", "transformers"], capture_output=True, text=True, check=False)
    if fetched.returncode != 0:
        results.skipped["differential"] = fetched.stderr.strip().splitlines()[-1]
        return
    pytest(results, "release", ["--timeout=600", *shard.of(list(paths))], shard.environment(), python=fetched.stdout.strip())


def script(results: Results, name: str, *command: str, passes: Sequence[int] = (0,)) -> None:
    if run(command) in passes:
        results.passed.append(name)
    else:
        results.fail(name, f"{shlex.join(command)} failed; see above")


def gpu_kernels(results: Results) -> None:
    if shutil.which("nvcc") or Path(os.environ.get("CUDA_HOME", "/usr/local/cuda"), "bin/nvcc").exists():
        script(results, "gpu-kernels", "tests/gpu/outside.py")
    else:
        results.skipped["gpu-kernels"] = "the CUDA compiler is not installed"


def new_seeds(results: Results, shard: Shard) -> None:
    first = shard.seed * NEW_SEEDS if shard.seed else random.randrange(1000, 10**9)
    script(results, "new-seeds", "chaos/simulate", "--no-shrink", "--seed", str(first), "--seeds", str(NEW_SEEDS // shard.count))


def fixed_seeds(results: Results, shard: Shard) -> None:
    for row in shard.of([line for line in (ROOT / "tests/cluster/seeds.txt").read_text().splitlines() if not line.startswith("#")]):
        first, _, last = row.partition("-")
        script(results, f"seeds:{row}", "chaos/simulate", "--no-shrink", "--seed", first, "--seeds", str(int(last or first) - int(first) + 1))


def rdma(results: Results) -> None:
    """The machine's clock leaps while it waits for a file, so pytest can't time the tests."""
    folder = ROOT / "build/release/rdma"
    junit = fresh(folder / "pytest.xml")
    status = run(["timeout", "7200", "tests/rdma/vm", str(folder), sys.executable, "-m", "pytest", "-v", "-rP", "-W", "ignore::pytest.PytestConfigWarning",
                  "-p", "no:cacheprovider", "--junit-xml", str(junit), "-o", "junit_family=xunit1", "tests/rdma"])
    results.read_junit(junit, "", status)


def arm64(results: Results, shard: Shard) -> None:
    if not IS_X86:
        results.skipped["arm64"] = "it compares with x86-64; on ARM64 the other parts run natively"
        return
    ctest(results, shard, "arm64", "-R", r"^unit\.", "-E", NOT_EMULATED, "-LE", "long")
    if shard.number == 1:
        pytest(results, "release", ["--timeout=900", "-rP", "tests/arm64"], {"SHOAL_TEST_PATIENCE": "5"}, "arm64")


def fresh_system(results: Results, name: str, release: str, *options: str) -> None:
    status = run(["tests/debian", release, *options])
    system = name + release
    folder = ROOT / "build" / system
    if status == SKIPPED:
        results.skipped[system] = (folder / "skipped").read_text().strip()
    elif (folder / "ctest.xml").exists():
        results.passed.append(f"{system}:quickstart")
        results.read_junit(folder / "ctest.xml", f"{system}:", 0)
        results.read_junit(folder / "smoke.xml", f"{system}:", 0 if results.failed else status)
    elif status == 0 and options:
        results.passed.append(f"{system}:quickstart")
    else:
        results.fail(f"{system}:quickstart", "it failed, or the tests could not be built; see above")


def ubuntu(results: Results, shard: Shard) -> None:
    for release in shard.of(UBUNTU):
        fresh_system(results, "ubuntu", release)


@dataclass(frozen=True)
class Part:
    jobs: list[str]
    work: Callable[[Results, Shard], None]


Chosen = list[tuple[str, Part, Shard]]  # with their names
RELEASE, ASAN = "release build", "asan build"
FILES_OF_PARTS: dict[str, Callable[[], list[str]]] = {
    "fleet": lambda: files_of("tests/fleet"),
    "engines": lambda: [*files_of("tests/engines"), "tests/conformance/test_failover.py"],
}
PARTS = {
    "unit": Part([RELEASE], lambda results, shard: ctest(results, shard, "release", "-LE", "long")),
    "e2e": Part([RELEASE, "ONNX Runtime"], lambda results, shard: e2e(results, shard, "release", "-m", "not long")),
    "docs": Part([RELEASE], docs),
    "unprivileged": Part([RELEASE], unprivileged),
    "long-e2e": Part([RELEASE, "ONNX Runtime", "tools of long tests"], long_e2e),
    "fleet": Part([RELEASE, "root of hosts", "older releases", "package of Ubuntu"],
                  lambda results, shard: fleet(results, *shard.of(FILES_OF_PARTS["fleet"]()))),
    "engines": Part([RELEASE, "real servers"], lambda results, shard: engines(results, *shard.of(FILES_OF_PARTS["engines"]()))),
    "conformance": Part([RELEASE, "servers to conform to"], conformance),
    "yardstick": Part([RELEASE, "real servers"], lambda results, _: script(
        results, "yardstick", sys.executable, "tests/bench/bare_vllm/compare.py", passes=(0, SLOW_HOST))),
    "differential": Part([RELEASE, "transformers"],
                         lambda results, shard: differential(results, shard, *files_of("tests/differential"))),
    "gpu-kernels": Part([], lambda results, _: gpu_kernels(results)),
    "rdma": Part([RELEASE], lambda results, _: rdma(results)),
    "arm64": Part([RELEASE, "arm64 build"], arm64),
    "simulations": Part([RELEASE], lambda results, shard: ctest(results, shard, "release", "-L", "long")),
    "seeds": Part([RELEASE], fixed_seeds),
    "new-seeds": Part([RELEASE], new_seeds),
    "planted": Part([], lambda results, _: script(results, "planted", "tests/cluster/plant.py")),
    "asan-unit": Part(["asan unit build"], lambda results, shard: ctest(results, shard, "asan", "-L", "unit", "-LE", "long|heavy|emulated")),
    "asan-heavy": Part([ASAN], lambda results, shard: ctest(results, shard, "asan", "-L", "heavy|emulated", "-LE", "long")),
    "asan-e2e": Part([ASAN, "ONNX Runtime"], lambda results, shard: sanitized_e2e(results, shard, "asan", files_of("tests/e2e"))),
    "fuzz": Part([ASAN], lambda results, shard: ctest(results, shard, "asan", "-L", "fuzz")),
    "tsan": Part(["tsan build"], lambda results, shard: ctest(
        results, shard, "tsan", "-R", rf"^unit\.({'|'.join(TSAN_ROOMS)})\.", "-E", ONE_THREAD, "-LE", "long")),
    "tsan-e2e": Part(["tsan program build"], lambda results, shard: sanitized_e2e(results, shard, "tsan", THREADED_FILES)),
    "debian13": Part(["root of Debian 13"], lambda results, _: fresh_system(results, "debian", "13")),
    "ubuntu": Part(["roots of Ubuntu"], ubuntu),
    # Last, so that clang-tidy has run in the background by then.
    "lint": Part([RELEASE, "ruff", "mypy", "shellcheck", "clang-tidy on changes"], lambda results, _: results.passed.append("lint")),
    "tidy": Part([RELEASE, "clang-tidy"], lambda results, _: results.passed.append("tidy")),
}
# A plain tools/test: subsets of e2e and unit. The unit tests are compiled while the others wait for their clusters.
DEFAULT = {
    "smoke": Part(["program build"], smoke),
    "quick-unit": Part(["unit test build"], lambda results, shard: ctest(results, shard, "release", "-LE", "long|emulated")),
}
# What CI has time for of a part whose tests can't be divided by count.
EXCERPTS = {
    "fleet-site": Part([RELEASE, "root of hosts"], lambda results, _: fleet(results, "tests/fleet/test_ansible.py")),
    "fleet-units": Part([RELEASE, "root of hosts"],
                        lambda results, _: fleet(results, "tests/fleet/test_units.py", "tests/fleet/test_roles.py",
                                                 "tests/fleet/test_engine_role.py")),
    "fleet-releases": Part([RELEASE, "root of hosts", "older releases"],
                           lambda results, _: fleet(results, "tests/fleet/test_older_programs.py", "tests/fleet/test_older_embeddings.py",
                                                    "tests/fleet/test_older_refusals.py", "tests/fleet/test_package.py")),
    "fleet-kubernetes": Part([RELEASE, "root of Debian 13"], lambda results, _: fleet(results, "tests/fleet/test_kubernetes.py")),
    "fleet-upgrade": Part([RELEASE, "root of hosts", "last release"], lambda results, _: fleet(results, "tests/fleet/test_upgrade.py")),
    "debian13-quickstart": Part(["root of Debian 13"], lambda results, _: fresh_system(results, "debian", "13", "--quickstart")),
}
QUICK = ",".join(DEFAULT)
# Long parts run in pieces, so that an interruption or a failure loses one piece, and each server must show a result of its own.
PIECES = {"long-e2e": 3, "fleet": 3, "engines": 4, "conformance": len(SERVERS), "asan-e2e": 2, "ubuntu": len(UBUNTU)}
EVERYTHING = [f"{name}:{number + 1}/{PIECES[name]}" if name in PIECES else name for name in PARTS for number in range(PIECES.get(name, 1))
              if name != "new-seeds"]  # a search, whose result is chance
BESIDE_RELEASE = [name for name in EVERYTHING if name.partition(":")[0] in inputs.OWN_CODE]
OF_RELEASE = [name for name in EVERYTHING if name not in BESIDE_RELEASE]
# CI runs one of these for each commit, by its hash. None may take more than 8 minutes on two cores, with what it must build.
SLICES = ["unprivileged", "tsan", "fuzz", "debian13-quickstart", "fleet-site", "fleet-upgrade", "fleet-units", "fleet-releases",
          "fleet-kubernetes",
          *(f"{part}:{number + 1}/{count}" for part, count in {"simulations": 3, "long-e2e": 5, "asan-e2e": 4, "asan-heavy": 3, "tidy": 4,
                                                               "conformance": 3}.items()
            for number in range(count))]


def parse_parts(text: str) -> Chosen:
    """"unit,asan-e2e:1/3" as its parts, in the order of the table. ValueError says what is wrong with it."""
    known, chosen = DEFAULT | PARTS | EXCERPTS, {}
    for word in text.split(","):
        match = re.fullmatch(r"([\w-]+)(?::([1-9]\d*)/([1-9]\d*))?", word)
        names = [] if not match else ["asan-unit", "asan-heavy", "asan-e2e"] if match[1] == "asan" else [match[1]]
        if not match or names[0] not in known or int(match[2] or 1) > int(match[3] or 1):
            raise ValueError(f"unknown part {word!r}; the parts are {', '.join(known)}, and PART:2/3 is the second third of one")
        for name in names:
            chosen[name] = (word if len(names) == 1 else name, known[name], Shard(int(match[2] or 1), int(match[3] or 1)))
    return [chosen[name] for name in known if name in chosen]


def parts_of_ci(commit: str) -> str:
    return f"unit,e2e,lint,asan-unit,{SLICES[int(commit or '0', 16) % len(SLICES)]}"


def repeated(chosen: Chosen, count: int) -> Chosen:
    """Each run has the next seed, from SHOAL_SEED or a random one on."""
    first = int(os.environ.get("SHOAL_SEED") or random.randrange(1, 1_000_000))
    return [(f"{name}, seed {seed}", part, replace(shard, seed=seed))
            for seed in range(first, first + count) for name, part, shard in chosen]


def in_pieces(names: Sequence[str]) -> Chosen:
    """A job runs once, so it gets the whole of its part."""
    def piece(part: Part, shard: Shard) -> Part:
        return replace(part, work=lambda results, whole: part.work(results, replace(shard, seed=whole.seed)))

    return [(name, piece(part, shard), Shard()) for word in names for name, part, shard in parse_parts(word)]


def in_kept_pieces(text: str, chosen: Chosen) -> Chosen:
    """--only runs "engines" as the pieces whose results are kept, and takes several pieces of one part."""
    words = text.split(",")
    rows: Chosen = []
    for name, part, shard in chosen:
        whole = name.partition(":")[0]
        pieces = [piece for piece in EVERYTHING if piece.startswith(f"{whole}:") and (name == whole or piece in words)]
        rows += in_pieces(pieces) if len(pieces) > 1 else [(name, part, shard)]
    return rows


def keeps_results(options: argparse.Namespace) -> bool:
    return bool(options.kept or options.only) and not (options.repeat or options.no_build or options.ci)


def files_of_other_pieces(name: str) -> set[str]:
    """No test file of these parts imports another, so the mend of a test repeats only the piece that runs it."""
    part = name.partition(":")[0]
    if part not in FILES_OF_PARTS:
        return set()
    files, ((_, _, shard),) = FILES_OF_PARTS[part](), parse_parts(name)
    return set(files) - set(shard.of(files))


def journal_of(names: Sequence[str]) -> Journal:
    return Journal(ROOT / "build/results.json", ROOT / inputs.SHARED_RESULTS, names,
                   lambda some: inputs.digests(ROOT, {name: files_of_other_pieces(name) for name in some}))


def kept_run(names: Sequence[str]) -> Run:
    """It begins with those parts that are green on the present files."""
    journal = journal_of(names)
    return Run(journal, journal.green())


def is_frozen() -> bool:
    return bool(re.search(r'(?m)^set\(SHOAL_PRERELEASE *("")?\)', (ROOT / "cmake/version.cmake").read_text()))


def what_a_release_lacks() -> list[str]:
    green = journal_of(EVERYTHING).green()
    own, beside = ([name for name in names if name not in green] for names in (OF_RELEASE, BESIDE_RELEASE))
    return [f"Not green on these files: {', '.join(names)}. Run tools/test {options}"
            for names, options in ((own, "--release"), (beside, f"--only {','.join(beside)}")) if names]


def run_parts(chosen: Chosen, whole: Run) -> None:
    """Those that `whole` does not have yet."""
    chosen = [row for row in chosen if row[0] not in whole.parts]
    jobs = Jobs()
    needed = [(job, shard) for _, part, shard in chosen for job in part.jobs]
    for job, shard in needed[:1]:  # on the terminal: there is nothing to do beside it
        with whole.part(job) as results:
            jobs.finish(job, shard, results)
    for job, shard in needed:
        jobs.start(job, shard)
    try:
        for name, part, shard in chosen:
            with whole.part(name) as results:
                if failed := [job for job in part.jobs if not jobs.finish(job, shard, results)]:
                    if not results.failed:
                        results.fail(name, f"not run, because {failed[0]} failed")
                else:
                    print(f"== {name}", flush=True)
                    part.work(results, shard)
    finally:
        jobs.thread.shutdown(cancel_futures=True)  # after Ctrl-C


# ---- tools/test PATH…

def unit_tests_of(path: Path) -> list[str]:
    """The names of the unit tests that mirror a file or folder; of the nearest folder above it, if none do."""
    mirror = ROOT / (path if path.parts[0] == "tests" else Path("tests/unit", str(path).removeprefix("lib/")))
    own = mirror if mirror.name.startswith("test_") else mirror.with_name(f"test_{mirror.stem}.c")
    folder = next(place for place in (mirror, *mirror.parents) if place.is_dir())
    if folder == ROOT / "tests/unit" and mirror != folder:
        return []
    sources = [own] if own.is_file() and not mirror.is_dir() else sorted(folder.rglob("test_*.c"))
    rooms = [str(source.relative_to(ROOT / "tests")).removeprefix("unit/").split("/")[0] for source in sources]
    return [f"unit.{room}.{source.stem.removeprefix('test_')}" for room, source in zip(rooms, sources)]


def parse_paths(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """(Names of CTests, or "lint" for those of that label; arguments of pytest.) ValueError: a path has no tests."""
    names, files = [], []
    for word in words:
        file, colons, test = word.partition("::")
        place = Path(os.environ.get("SHOAL_CALLED_FROM", ROOT), file).resolve()
        if not place.exists() or ROOT not in place.parents:
            raise ValueError(f"{file} is not a file or folder in this checkout")
        path = place.relative_to(ROOT)
        path = Path(TESTS_OF.get(path.parts[0], path))
        if path.parts[:2] in [("tests", folder) for folder in ("e2e", "fleet", "engines", "conformance", "differential")]:
            files.append(f"{path}{colons}{test}")
        elif found := ["lint"] if path.parts[:2] == ("tests", "lint") else unit_tests_of(path):
            names += found
        else:
            raise ValueError(f"no tests mirror {file}; name a room such as router, or a file in tests/e2e")
    return names, files


def build_for_paths(names: list[str], files: list[str], whole: Run) -> Chosen:
    """Builds only what these tests need, and returns them as parts."""
    with whole.part(RELEASE) as results:
        configuring, building = build("release")
        status = run(configuring)
        listed = re.findall(r"#\d+: (\S+)", output_of("ctest", "--test-dir", "build/release", "-N", "-LE", "long"))
        tests = [name for name in listed if name in names or name.split(".")[0] in names]
        targets = [name.replace(".", "_").replace("unit", "test", 1) for name in tests if name.startswith("unit.")]
        targets += ["e2e_programs"] if files else []
        if status != 0 or (targets and run([*building, *targets]) != 0):
            results.fail(RELEASE, "see above")
            return []

    def below(folder: str) -> list[str]:
        return [one for file in files if file.startswith(folder) for one in (files_of(file) if file == folder else [file])]

    of_e2e, of_fleet, of_engines = below("tests/e2e"), below("tests/fleet"), below("tests/engines") + below("tests/conformance")
    of_differential = below("tests/differential")
    marks = [] if any("::" in file for file in of_e2e) else ["-m", "not long"]
    rows = [("unit", tests, lambda results, shard: ctest(results, shard, "release", "-R", f"^({'|'.join(map(re.escape, tests))})$")),
            ("e2e", of_e2e, lambda results, shard: pytest(
                results, "release", [*marks, *workers(min(E2E_WORKERS, len(of_e2e))), *shard.of(of_e2e)], shard.environment())),
            ("fleet", of_fleet, lambda results, shard: fleet(results, *shard.of(of_fleet))),
            ("engines", of_engines, lambda results, shard: engines(results, *shard.of(of_engines))),
            ("differential", of_differential, lambda results, shard: differential(results, shard, *of_differential))]
    return [(name, Part([], work), Shard()) for name, wanted, work in rows if wanted]


def begin(options: argparse.Namespace, chosen: Chosen) -> Run:
    """--only adds to the kept results, but never takes from them."""
    if not keeps_results(options):
        return Run()
    if not options.kept:
        names = [name for name, _, _ in chosen if name in EVERYTHING]
        return Run(journal_of(names) if names else None)
    if options.kept is OF_RELEASE and not is_frozen():
        print("This is not a release's version yet, and freezing it will repeat every part; see tests/releases/README.md", flush=True)
    whole = kept_run(options.kept)
    if whole.parts:
        print(f"green on these files already: {', '.join(whole.parts)}; --only runs one again", flush=True)
    return whole


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/test", add_help=False)
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--only", metavar="PARTS")
    what.add_argument("--all", dest="kept", action="store_const", const=EVERYTHING)
    what.add_argument("--release", dest="kept", action="store_const", const=OF_RELEASE)
    what.add_argument("--quick", dest="only", action="store_const", const=QUICK)
    what.add_argument("--ci", action="store_true")
    what.add_argument("--debian", choices=["13"])
    what.add_argument("paths", nargs="*", default=[], metavar="PATH")
    parser.add_argument("--repeat", type=int, metavar="N")
    parser.add_argument("--no-build", action="store_true")
    options = parser.parse_args()
    if options.repeat is not None and options.repeat < 1:
        parser.error("--repeat needs a number of runs, 1 or more")
    if options.ci:
        options.only = parts_of_ci(output_of("git", "rev-parse", "--verify", "HEAD").strip())
    try:
        chosen = parse_parts("debian13" if options.debian else QUICK if options.only is None else options.only)
        chosen = in_pieces(options.kept) if options.kept else in_kept_pieces(options.only, chosen) if keeps_results(options) else chosen
        names, files = parse_paths(options.paths)
    except ValueError as problem:
        parser.error(str(problem))
    if options.no_build:
        chosen = [(name, replace(part, jobs=[job for job in part.jobs if not job.endswith(" build")]), shard)
                  for name, part, shard in chosen]
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's `&` has it ignored, and tests would inherit that
    (ROOT / "build").mkdir(exist_ok=True)
    whole = begin(options, chosen)
    try:
        if options.paths:
            chosen = build_for_paths(names, files, whole)
        run_parts(repeated(chosen, options.repeat) if options.repeat else chosen, whole)
    except KeyboardInterrupt:
        whole.report()
        print("interrupted" + ("; the same command continues with the part that was running" if whole.journal and options.kept else ""))
        return 130
    if whole.journal and options.kept:
        green = journal_of(options.kept).green()
        for name in options.kept:
            if name not in green and not whole.parts[name].failed and (options.kept is OF_RELEASE or whole.parts[name].passed):
                whole.parts[name].fail(name, "its files changed while it ran" if whole.parts[name].passed else "a release can't skip it")
        print("== for tools/release", *what_a_release_lacks() or ["All parts are green."], sep="\n")
    return whole.report()


if __name__ == "__main__":
    sys.exit(main())
