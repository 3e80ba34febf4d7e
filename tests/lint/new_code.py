#!/usr/bin/env python3
"""Runs one of clang-tidy, ruff, mypy and shellcheck on the code that is new (new_files.py says which), after a proof that it finds the
fault in a bad sample.

Run as `new_code.py TOOL`. clang-tidy reads build/release/compile_commands.json. It takes seconds for a
file, so what passed leaves a mark in ~/.cache/shoal/tidy, named after all that the verdict depends on, and --changed or
--shard=K/N choose fewer files.
"""
import argparse
import concurrent.futures
import functools
import hashlib
import json
import os
import re
import resource
import shlex
import subprocess
import sys
import tempfile

import changes
import new_files
import tree

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SETTINGS = os.path.join(ROOT, "tests", "lint")
MARKS = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "shoal", "tidy")
BUILD = os.path.join(ROOT, "build", "release")
CPU_SECONDS_MAX = 300  # for each process: ends one that hangs, even at idle priority

BAD_C = """int half_of(int number)
{
    int half;
    if (number > 1)
        half = number / 2;
    return half;
}
"""
BAD_PYTHON = "import os\n\n\ndef half_of(number):\n    return number / 2\n"
BAD_SHELL = "#!/bin/sh\nls $1\n"


def output_of(command, folder=ROOT):
    """(Whether it ended well, what it said.)"""
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    return done.returncode == 0, done.stdout + done.stderr


@functools.cache
def new_headers():
    return "|".join(re.escape(header) for header in new_files.new_headers(ROOT))


def clang_tidy(build, path):
    return output_of(["clang-tidy-22", "--quiet", "--config-file=" + os.path.join(ROOT, ".clang-tidy"),
                      f"--header-filter=^{re.escape(ROOT)}/({new_headers()})$", "-p", build, path,
                      "--extra-arg=-Wno-ignored-optimization-argument"])  # gcc's


@functools.cache
def settings():
    """clang-tidy's version, and the files that say what it looks for. The list of exempt files only ever shrinks by
    files that are gone, so it changes no verdict."""
    version = [line for line in output_of(["clang-tidy-22", "--version"])[1].splitlines() if "version" in line]
    texts = [tree.read(ROOT, path) for path in (".clang-tidy", "tests/lint/new_code.py")]
    return "".join(version + texts).encode()


def seen_by_compiler(entry):
    """A digest of the file with all that it includes, macros and comments too, of its flags and of the settings; the same
    in every clone. None when it can't be had."""
    words = shlex.split(entry["command"])
    words = words[:words.index("-o")] + ["-E", "-C", "-dD", entry["file"]]
    done = subprocess.run(words, cwd=entry["directory"], capture_output=True, check=False)
    seen = (done.stdout + shlex.join(words).encode()).replace(ROOT.encode(), b".")
    return hashlib.sha256(seen + settings()).hexdigest() if done.returncode == 0 else None


def check_c(build, entry):
    """What clang-tidy has against a file; nothing when all is well."""
    os.makedirs(MARKS, exist_ok=True)
    digest = seen_by_compiler(entry)
    if digest and os.path.exists(os.path.join(MARKS, digest)):
        return ""
    passed, said = clang_tidy(build, entry["file"])
    if passed and digest:
        with open(os.path.join(MARKS, digest), "w", encoding="ascii"):
            pass
    return "" if passed else said or f"{entry['file']}: clang-tidy was killed\n"


def chosen_c(options):
    paths = new_files.new_c(ROOT)
    if options.changed:
        base = changes.base_commit(ROOT, os.environ.get("SHOAL_BASE_COMMIT"))
        print(f"clang-tidy: changes since {base[:8]}" if base else "clang-tidy: a sample, as there is no history to compare with")
        paths = changes.touched(ROOT, base, paths)
    number, count = map(int, options.shard.split("/"))
    return paths[number - 1::count]


def check_all_c(build, paths):
    """Files that this build does not compile (a module for devices, say) are left out."""
    with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as file:
        entries = {os.path.relpath(entry["file"], ROOT): entry for entry in json.load(file)}
    chosen = [entries[path] for path in paths if path in entries]
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        said = list(pool.map(lambda entry: check_c(build, entry), chosen))
    return len(chosen), "".join(said)


def ruff(paths, folder=ROOT):
    command = [tool("ruff"), "check", "--quiet", "--no-cache", "--config", os.path.join(SETTINGS, "ruff.toml"), *paths]
    return output_of(command, folder)


def mypy(paths, folder=ROOT):
    command = [tool("mypy"), "--config-file", os.path.join(SETTINGS, "mypy.ini"), "--cache-dir", os.devnull, *paths]
    return output_of(command, folder)


def shellcheck(paths, folder=ROOT):
    return output_of(["shellcheck", "--severity=info", "--format=gcc", *paths], folder)


def tool(name):
    return os.path.join(ROOT, ".venv", "bin", name)


def selftest(name):
    """The fault that the tool must name in a bad sample, or an explanation why the test can't be trusted."""
    with tempfile.TemporaryDirectory() as folder:
        for path, text in (("bad.c", BAD_C), ("bad.py", BAD_PYTHON), ("bad.sh", BAD_SHELL)):
            with open(os.path.join(folder, path), "w", encoding="utf-8") as file:
                file.write(text)
        with open(os.path.join(folder, "compile_commands.json"), "w", encoding="utf-8") as file:
            json.dump([{"directory": folder, "file": "bad.c", "command": "cc -c bad.c"}], file)
        passed, said = {"clang-tidy": lambda: clang_tidy(folder, os.path.join(folder, "bad.c")),
                        "ruff": lambda: ruff(["bad.py"], folder), "mypy": lambda: mypy(["bad.py"], folder),
                        "shellcheck": lambda: shellcheck(["bad.sh"], folder)}[name]()
    wanted = {"clang-tidy": "clang-analyzer-core", "ruff": "F401", "mypy": "no-untyped-def", "shellcheck": "SC2086"}[name]
    return "" if not passed and wanted in said else f"{name} does not find {wanted} in a bad sample; it said:\n{said}"


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("tool", choices=["clang-tidy", "ruff", "mypy", "shellcheck"])
    parser.add_argument("--changed", action="store_true")
    parser.add_argument("--shard", default="1/1")
    options = parser.parse_args()
    name = options.tool
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_SECONDS_MAX, CPU_SECONDS_MAX))
    try:
        wrong = selftest(name)
    except FileNotFoundError:
        wrong = f"{name} is not installed; run tools/deps --all"
    if wrong:
        print(wrong)
        return 1
    if name == "clang-tidy":
        count, said = check_all_c(BUILD, chosen_c(options))
    else:
        paths = new_files.new_shell(ROOT) if name == "shellcheck" else new_files.new_python(ROOT)
        if name == "mypy":
            paths = [path for path in paths if not path.startswith("tests/")]
        count, said = len(paths), ""
        if paths:
            passed, said = {"ruff": ruff, "mypy": mypy, "shellcheck": shellcheck}[name](paths)
            said = "" if passed else said
    print(said, end="")
    print(f"{name}: {count} new files, {'see above' if said else 'clean'}")
    return 1 if said else 0


if __name__ == "__main__":
    sys.exit(main())
