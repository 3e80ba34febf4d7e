#!/usr/bin/env python3
"""plant: proves the simulator's checks. It applies each patch of planted/ to a scratch copy, and fails unless a fixed history breaks.

A patch begins with a sentence and the line "Try: SCRIPT", "Try: SEED" or, for place-check, "Try: INVARIANT". One that breaks
a rule of waiting names the program that judges it. Its hunks have no context: the lines that a hunk removes must occur exactly once in their file, wherever that is.
"""
import argparse
import functools
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
COPY = ROOT / "build/planted"
BUILD = COPY / "build/dev"
SOUND = BUILD / "sound-sim"
FIXED_SEEDS = 32
INVARIANTS = ["settles", "serves", "fills", "keeps", "ends"]
RULES = ["test_waiting_rules", "test_sched_fair", "test_sched_scale"]
UNUSED = "".join(f'#pragma GCC diagnostic ignored "-Wunused-{what}"\n' for what in ("variable", "parameter", "function", "but-set-variable"))
HISTORIES = [*sorted(path.stem for path in (HERE / "scripts").glob("*.txt")), *map(str, range(1, FIXED_SEEDS + 1))]


def patched(patch: Path, root: Path) -> dict[Path, str]:
    """The new text of each file. Exits if the patch no longer applies."""
    texts: dict[Path, str] = {}
    for name, hunks in re.findall(r"(?ms)^\+\+\+ b/(\S+)\n(.*?)(?=^--- a/|\Z)", patch.read_text()):
        text = texts.get(root / name) or ((root / name).read_text() if (root / name).exists() else "")
        for hunk in re.split(r"(?m)^@@.*\n", hunks)[1:]:
            old, new = ("\n" + "".join(line[1:] for line in hunk.splitlines(True) if line[0] == sign) for sign in "-+")
            if text.count(old) != 1:
                sys.exit(f"{patch.relative_to(ROOT)}: {name} has these lines {text.count(old)} times; adapt the patch:{old}")
            text = text.replace(old, new)
        texts[root / name] = text
    if not texts:
        sys.exit(f"{patch.relative_to(ROOT)} changes nothing; write it with git diff -U0")
    return texts


def first_try(patch: Path) -> str:
    found = re.search(r"(?m)^Try: (\S+)$", patch.read_text())
    if not found or found[1] not in HISTORIES + INVARIANTS + RULES:
        sys.exit(f"{patch.relative_to(ROOT)} needs a line 'Try: ' with a script's name, a fixed seed or an invariant")
    return found[1]


def sources(root: Path) -> Iterator[Path]:
    for folder, folders, files in os.walk(root):
        folders[:] = [name for name in folders if name not in ("build", "__pycache__") and name[0] != "."]
        yield from (Path(folder, name).relative_to(root) for name in files if name[0] != "." and Path(folder, name).is_file())


def update_copy() -> None:
    """Writes only what differs, so that a second run builds little."""
    wanted = set(sources(ROOT))
    for path in set(sources(COPY)) - wanted:
        (COPY / path).unlink()
    for path in wanted:
        data, target = (ROOT / path).read_bytes(), COPY / path
        if not target.exists() or target.read_bytes() != data:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(data)
            target.chmod((ROOT / path).stat().st_mode)


def build(target: str) -> Path:
    """With the compiler flags of build/dev, so that ccache has all but the patched files."""
    if not (BUILD / "build.ninja").exists():
        subprocess.run(["cmake", "--preset", "dev", "--log-level=WARNING", "-DCMAKE_EXE_LINKER_FLAGS=-s"], cwd=COPY, check=True)
    done = subprocess.run(["ninja", "-C", BUILD, f"-j{len(os.sched_getaffinity(0))}", target], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(done.stdout + done.stderr)
    return BUILD / "bin" / target


def breach(program: Path, history: str) -> str | None:
    words = ["--seed", history] if history.isdigit() else [f"{HERE}/scripts/{history}.txt"]
    done = subprocess.run([program, "--models", BUILD / "models", "--no-shrink", *words], capture_output=True, text=True, check=False)
    return done.stdout.splitlines()[0] if done.returncode == 1 else None


@functools.cache
def holds_unpatched(history: str) -> bool:
    return breach(SOUND, history) is None


def search(patch: Path, others: list[str]) -> str | None:
    """A history counts only if it holds without the patch."""
    texts = patched(patch, COPY)
    before = {path: path.read_text() for path in texts}
    for path, text in texts.items():
        path.write_text(UNUSED + text)
    is_placement = first_try(patch) in INVARIANTS
    program = build(first_try(patch) if first_try(patch) in RULES else "place-check" if is_placement else "cluster-sim")
    for path, text in before.items():
        path.write_text(text)
    if first_try(patch) in RULES:
        done = subprocess.run([program], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return next((line for line in done.stdout.splitlines() if "FAILED" in line), None)
    if is_placement:
        lines = subprocess.run([program, "2", "plain"], capture_output=True, text=True, check=False).stdout.splitlines()
        return next((line.split(".")[0] for line in lines if f'break "{first_try(patch)}"' in line), None)
    histories = dict.fromkeys([first_try(patch), *others])
    return next((found for history in histories if (found := breach(program, history)) and holds_unpatched(history)), None)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("patches", nargs="*", type=Path, metavar="PATCH", help="default: all")
    parser.add_argument("--check", action="store_true", help="only check that the patches apply")
    parser.add_argument("--first", action="store_true", help="try only the history that a patch names")
    options = parser.parse_args()
    patches = [path.resolve() for path in options.patches] or sorted((HERE / "planted").glob("*.patch"))
    for patch in patches:
        if not patch.is_file() or ROOT not in patch.parents:
            parser.error(f"{patch} is not a file in this checkout")
        patched(patch, ROOT)
        first_try(patch)
    if options.check:
        return 0
    update_copy()
    build("cluster-sim").replace(SOUND)
    if any(first_try(patch) in INVARIANTS for patch in patches):
        subprocess.run([build("place-check"), "2", "plain"], check=True)
    subprocess.run([ROOT / ".venv/bin/python", "-m", "tests.cluster.models", BUILD / "models"], cwd=ROOT, check=True)
    count = 0
    for patch in patches:
        found = search(patch, [] if options.first else HISTORIES)
        print(f"{patch.stem}: {found or 'NOT FOUND'}"[:200], flush=True)
        count += found is not None
    print(f"found {count} of {len(patches)} planted faults")
    return int(count < len(patches))


if __name__ == "__main__":
    sys.exit(main())
