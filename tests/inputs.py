"""inputs: which files each part of tests/runner.py depends on, as a digest of their contents.

A file counts for every part unless a rule here says otherwise, so a new folder repeats too much and never too little. Commits
don't matter, and neither does anything outside the checkout, such as the compiler.
"""
import hashlib
import os
import re
import subprocess
from pathlib import Path

E2E = {"e2e", "unprivileged", "long-e2e", "asan-e2e", "tsan-e2e"}
UNIT = {"unit", "simulations", "asan-unit", "asan-heavy", "tsan", "tidy"}
SERVERS = {"engines", "conformance"}
# These run the tests of the manual and the lints, which read the whole tree.
READ_ALL = {"docs", "lint"}
# The first pattern that matches the start of a path names the other parts that read it.
READERS: dict[str, set[str]] = {
    r"[^/]+\.md$|docs/(?!generate/)|mkdocs\.yml|\.github/|\w+/(releases/)?README\.md|tests/e2e/test_docs\.py|tests/(rdma|arm64)/": set(),
    r"tests/lint/": {"tidy"},
    r"tests/e2e/test_": E2E,
    r"tests/fleet/test_": {"fleet"},
    r"tests/(engines|conformance)/test_": SERVERS,
    r"tests/differential/": {"differential"},
    r"tests/(e2e|fleet|engines|conformance)/": E2E | SERVERS | {"fleet", "differential", "yardstick"},
    r"tests/bench/bare_vllm/": {"yardstick"},
    r"tests/bench/.*\.py$": set(),
    r"tests/unit/.*/test_\w+\.c$": UNIT,
    r"tests/fuzz/": {"unit", "asan-unit", "fuzz", "tidy"},
    r"tests/cluster/": E2E | UNIT | {"seeds"},
    r"ansible/": E2E | {"fleet"},
}
# Parts that run once for a release, whose number is in cmake/, and again only when their own code changes.
SYSTEMS = r"CMake|packaging/|tests/(debian|requirements)|tools/(deps|quickstart|fetch-model)"
OWN_CODE = {
    "debian13": SYSTEMS,
    "ubuntu": SYSTEMS,
    "arm64": r"tests/arm64/|worker/engine/compute/|lib/base/os/instructions",
    "rdma": r"tests/rdma/|lib/fabric/|worker/engine/links/",
    "planted": r"tests/(cluster|simserver|unit/waiting)/",
}
# What `tools/release --share` writes. No part reads it.
SHARED_RESULTS = "tests/releases/results.json"
# A test that takes an example from the manual names its page so.
PAGE = re.compile(rb'"(docs/[\w/-]+\.md)"')


def is_input(part: str, path: str) -> bool:
    if path == SHARED_RESULTS:
        return False
    if part in OWN_CODE:
        return bool(re.match(f"cmake/|{OWN_CODE[part]}", path))
    return part in READ_ALL or next((part in parts for pattern, parts in READERS.items() if re.match(pattern, path)), True)


def digests(root: Path, unread: dict[str, set[str]]) -> dict[str, str]:
    """For each name, such as "fleet:1/3", without the test files that only other pieces run. There are none outside a git checkout."""
    listed = subprocess.run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root, capture_output=True, check=False)
    files, pages = {}, {}
    for path in sorted(set(map(os.fsdecode, listed.stdout.split(b"\0")))):
        if (root / path).is_file():
            content = (root / path).read_bytes()
            files[path] = f"{path} {os.access(root / path, os.X_OK)} {hashlib.sha256(content).hexdigest()}"
            pages[path] = list(map(os.fsdecode, PAGE.findall(content))) if path.startswith("tests/") else []

    def digest(name: str) -> str:
        own = [path for path in files if is_input(name.partition(":")[0], path) and path not in unread[name]]
        lines = [files.get(one, "") for path in own for one in (path, *pages[path])]
        return hashlib.sha256(os.fsencode("\0".join(lines))).hexdigest()

    return {name: digest(name) for name in unread} if files else {}
