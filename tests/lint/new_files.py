#!/usr/bin/env python3
"""Which files are new code, that the linters check: every C, Python and shell file that exempt.txt does not name.

exempt.txt lists the older files by today's paths. A path in it that is not there is named, and fails this test in CI, so
that the list can't rot unseen. `new_files.py --renew` follows git's renames; run it after a `git mv`.

It also fails if a new Python file imports a test file: what tests share belongs in a module beside them.
"""
import os
import re
import subprocess
import sys
import tempfile

import tree

EXEMPT = "tests/lint/exempt.txt"
PYTHON_SHEBANG = re.compile(r"#!.*\bpython")
SHELL_SHEBANG = re.compile(r"#!.*\b(ba)?sh\b")
OLDER_SCRIPTS = {".ci/run", "tools/deps", "tools/fuzz", "tools/quickstart", "tools/test"}  # exempt, too: they predate the linters
TEST_IMPORT = re.compile(r"^ *(?:from|import) [\w., ]*\btest_\w", re.M)


def is_python(root, path):
    """By its name, or by its first line where it has no extension."""
    if path.endswith(".py"):
        return True
    return "." not in os.path.basename(path) and bool(PYTHON_SHEBANG.match(tree.read(root, path) or ""))


def exempt(root):
    try:
        with open(os.path.join(root, EXEMPT), encoding="utf-8") as file:
            return [line.strip() for line in file if line.strip() and not line.startswith("#")]
    except FileNotFoundError:
        return []


def new(root):
    older = set(exempt(root))
    return [path for path in tree.listed(root) if path not in older]


def new_c(root):
    return [path for path in new(root) if path.endswith(".c")]


def new_headers(root):
    return [path for path in new(root) if path.endswith(".h")]


def new_python(root):
    return [path for path in new(root) if is_python(root, path)]


def new_shell(root):
    return [path for path in new(root) if os.path.splitext(path)[1] in ("", ".sh") and path not in OLDER_SCRIPTS
            and SHELL_SHEBANG.match(tree.read(root, path) or "")]


def importing_tests(root):
    return [path for path in new_python(root) if TEST_IMPORT.search(tree.read(root, path))]


def missing(root):
    return [path for path in exempt(root) if not os.path.isfile(os.path.join(root, path))]


def git(root, *words):
    return subprocess.run(["git", "-C", root, *words], check=True, capture_output=True, text=True).stdout


def moved_to(root, path):
    """Where a path that is gone went, by the commit that removed it or what is not committed yet; None: it was deleted."""
    removed = git(root, "log", "-1", "--format=%H", "--no-renames", "--diff-filter=D", "--", path).strip()
    between = [removed + "^", removed] if removed else ["HEAD"]
    changes = git(root, "diff", "--find-renames=40%", "--diff-filter=R", "--name-status", *between, "--").splitlines()
    target = {old: new for _, old, new in (line.split("\t") for line in changes)}.get(path)
    if target is None or os.path.isfile(os.path.join(root, target)):
        return target
    return moved_to(root, target)


def renew(root):
    """Replaces the paths that are not there by where git says they went, and drops those that went nowhere."""
    with open(os.path.join(root, EXEMPT), encoding="utf-8") as file:
        opening = [line for line in file if line.startswith("#")]
    went = {path: moved_to(root, path) for path in missing(root)}
    paths = {went.get(path, path) for path in exempt(root)} - {None}
    with open(os.path.join(root, EXEMPT), "w", encoding="utf-8") as file:
        file.writelines(opening + [path + "\n" for path in sorted(paths)])
    return went


def selftest():
    """A moved file is missed, and found again by renew(); a new one counts as new."""
    with tempfile.TemporaryDirectory() as root:
        def write(path, text):
            os.makedirs(os.path.dirname(os.path.join(root, path)), exist_ok=True)
            with open(os.path.join(root, path), "w", encoding="utf-8") as file:
                file.write(text)

        def commit():
            git(root, "add", "-A")
            git(root, "-c", "user.name=lint", "-c", "user.email=lint@localhost", "commit", "-q", "-m", "x")

        git(root, "init", "-q")
        write("a/old.c", "int old;\n" * 20)
        write("a/gone.c", "int gone;\n")
        write(EXEMPT, "# opening\na/gone.c\na/old.c\n")
        commit()
        os.makedirs(os.path.join(root, "b"))
        git(root, "mv", "a/old.c", "b/moved.c")
        os.remove(os.path.join(root, "a/gone.c"))
        write("a/new.c", "int new;\n")
        write("tools/run", "#!/usr/bin/python3\n")
        assert missing(root) == ["a/gone.c", "a/old.c"]
        assert new_c(root) == ["a/new.c", "b/moved.c"]
        assert renew(root) == {"a/gone.c": None, "a/old.c": "b/moved.c"}
        commit()
        git(root, "mv", "b/moved.c", "a/again.c")
        commit()
        assert renew(root) == {"b/moved.c": "a/again.c"}
        assert missing(root) == [] and exempt(root) == ["a/again.c"]
        assert new_c(root) == ["a/new.c"] and new_python(root) == ["tools/run"]
        for name, line in enumerate(["from a.test_b import c", "from a import b, test_c", "import test_b", "import pytest_b"]):
            write(f"{name}.py", line)
        assert importing_tests(root) == ["0.py", "1.py", "2.py"]


def main():
    root = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    if sys.argv[1:] == ["--renew"]:
        for path, target in renew(root).items():
            print(f"{path}: {'now ' + target if target else 'deleted'}")
        return 0
    selftest()
    gone = missing(root)
    for path in gone:
        print(f"{EXEMPT} names {path}, which is not there")
    if gone:
        print("after a move or deletion, run tests/lint/new_files.py --renew")
    importing = importing_tests(root)
    for path in importing:
        print(f"{path} imports a test file; move what they share to a module whose name does not begin with test_")
    return 1 if importing or (gone and os.environ.get("CI") == "true") else 0


if __name__ == "__main__":
    sys.exit(main())
