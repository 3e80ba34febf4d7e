#!/usr/bin/python3
"""The programs call nothing that glibc 2.34 lacks, so that they build on Ubuntu 22.04 and RHEL 9.

This system's libraries say in which version each function first appeared. The sources are searched, not the programs: a
newer glibc gives old functions such as strtol new symbols, which a build on an older system does not use. But the
archive and the RPM are built on Debian 12, so a function that got a new symbol up to its glibc counts as new.
"""

import re
import subprocess
import sys
from pathlib import Path

import tree

OLDEST, DEBIAN_12 = (2, 34), (2, 36)
PRODUCT = ("api", "bench", "cli", "coordinator", "lib", "operate", "optimise", "proto", "router", "sched", "sim", "worker")
ROOT = Path(__file__).resolve().parents[2]


def newer_functions() -> set[str]:
    libc = Path(re.findall(r"/\S+/libc\.so\.6", Path("/proc/self/maps").read_text())[0])
    table = subprocess.run(["nm", "--dynamic", "--defined-only", libc, libc.with_name("libm.so.6")],
                           capture_output=True, text=True, check=True).stdout
    symbols = [(name, (2, int(minor))) for name, minor in re.findall(r"(\w+)@+GLIBC_2\.(\d+)", table)]
    assert symbols, "nm shows no versions"
    renewed = {name for name, version in symbols if OLDEST < version <= DEBIAN_12}
    return renewed | ({name for name, _ in symbols} - {name for name, version in symbols if version <= OLDEST})


def main() -> int:
    newer = newer_functions()
    faults = []
    for path in (path for folder in PRODUCT for path in (ROOT / folder).rglob("*.[ch]")):
        text = path.read_text()
        if newer.intersection(re.findall(r"(\w+)\(", text)):
            called = re.findall(r"(?<![\w.>])(\w+)\(", tree.without_comments_and_strings(text))
            faults += [f"{path.relative_to(ROOT)}: glibc 2.34 lacks {name}" for name in newer.intersection(called)]
    print(*sorted(faults), sep="\n")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
