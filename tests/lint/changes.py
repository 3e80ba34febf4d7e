#!/usr/bin/env python3
"""Which C files a change touches, directly or through the headers that they include. Run by itself, it tests that."""
import os
import re
import subprocess
import tempfile
from pathlib import Path

import tree

RECENT_HOURS = 8
FILES_ENOUGH = 40  # a widely included header reaches a thousand files, which take clang-tidy half an hour
INCLUDE = re.compile(r'^\s*#\s*include "([^"]+)"', re.M)


def git(root, *words):
    """Its output; nothing if it fails."""
    done = subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, errors="replace", check=False)
    return done.stdout.strip() if done.returncode == 0 else ""


def base_commit(root, given):
    """Where HEAD left the given commit, or else origin's main branch. On that branch itself, the commit before its last hours of
    work. Empty without history."""
    if given and (base := git(root, "merge-base", "HEAD", given)):
        return base
    base = git(root, "merge-base", "HEAD", "origin/main")
    if base and base != git(root, "rev-parse", "HEAD"):
        return base
    newest = git(root, "log", "-1", "--format=%ct")
    return newest and git(root, "rev-list", "-1", f"--before={int(newest) - RECENT_HOURS * 3600}", "HEAD")


def code_of(text):
    return text.split() if "NOLINT" in text else tree.without_comments(text).split()


def touched(root, base, sources):
    """Those of `sources` whose code differs from the base, and the nearest includer of each header that differs. More includers
    follow, nearest first, up to FILES_ENOUGH. Without a base, a sample of that size."""
    if not base:
        return sources[::len(sources) // FILES_ENOUGH + 1]
    texts = {path: tree.read(root, path) or "" for path in tree.listed(root) if path.endswith((".c", ".h", ".def", ".inc"))}
    includers = {}
    for path, text in texts.items():
        for name in INCLUDE.findall(text):
            for header in {name, "lib/" + name, os.path.join(os.path.dirname(path), name)} & texts.keys():
                includers.setdefault(header, []).append(path)
    differing = git(root, "diff", "--name-only", base, "--").split() + git(root, "ls-files", "--others", "--exclude-standard").split()
    chosen, further = set(), []
    for path in differing:
        if path not in texts or code_of(texts[path]) == code_of(git(root, "show", f"{base}:{path}")):
            continue
        distances, queue = {path: 0}, [path]
        for header in queue:
            nearest = {includer: distances[header] + 1 for includer in includers.get(header, []) if includer not in distances}
            distances |= nearest
            queue += nearest
        reached = sorted((distances[source], Path(source).stem != Path(path).stem, source) for source in sources if source in distances)
        chosen.update(source for *_, source in reached[:1])
        further += reached
    for *_, source in sorted(further):
        if len(chosen) < FILES_ENOUGH:
            chosen.add(source)
    return sorted(chosen)


def selftest(root):
    def commit(date):
        os.environ["GIT_COMMITTER_DATE"] = f"{date} 12:00"
        git(root, "add", "-A")
        git(root, "-c", "user.name=lint", "-c", "user.email=lint@localhost", "commit", "--allow-empty", "-m", "x")
        return git(root, "rev-parse", "HEAD")

    files = {"lib/deep.h": "", "near.h": '#include "deep.h"', "wide.h": "", "y.c": "int y;", "z.c": '#include "near.h"',
             **{f"{number}.c": '#include "wide.h"' for number in range(2 * FILES_ENOUGH)}}
    sources = [path for path in files if path.endswith(".c")]
    Path(root, "lib").mkdir()
    for path, text in files.items():
        Path(root, path).write_text(text)
    assert base_commit(root, "") == "" and 0 < len(touched(root, "", sources)) <= FILES_ENOUGH, "a source archive"
    git(root, "init")
    first = commit("2026-01-01")
    assert base_commit(root, "0" * 40) == "", "a shallow clone"
    second, _ = commit("2026-01-02"), commit("2026-01-03")
    assert (base_commit(root, first), base_commit(root, "")) == (first, second)
    Path(root, "lib/deep.h").write_text("int deep;")
    Path(root, "y.c").write_text("int y; /* a comment */")
    assert touched(root, first, sources) == ["z.c"]
    for path in ("wide.h", "y.c"):
        Path(root, path).write_text("int other;")
    chosen = touched(root, first, sources)
    assert len(chosen) == FILES_ENOUGH and {"y.c", "z.c"} < set(chosen)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        selftest(folder)
