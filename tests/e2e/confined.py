"""Narrow places to run a cluster in: a memory limit, a small disk, another user. Each skips its test where this machine
has no such thing to give."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

NOBODY = 65534


def need_root():
    if os.geteuid() != 0:
        pytest.skip("needs root")


def with_private_disk(disk, file):
    """The words that show a command a copy of the file in the folder `disk`, where no other process sees it."""
    words = ["unshare", *([] if os.geteuid() == 0 else ["--map-root-user"]), "--mount", "sh", "-c",
             'mount -t tmpfs disk "$0" && cp "$1" "$0" && shift && exec "$@"', disk, file]
    if subprocess.run([*words[:-1], os.devnull, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("mount namespaces are not allowed here")
    return words


def memory_group():
    """(This process's own memory cgroup, the name of its limit), of either version."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    for _, controllers, group in lines:
        if "memory" in controllers.split(","):
            return Path("/sys/fs/cgroup/memory") / group.lstrip("/"), "memory.limit_in_bytes"
    return Path("/sys/fs/cgroup") / lines[-1][2].lstrip("/"), "memory.max"


@contextlib.contextmanager
def memory_limit(limit_bytes):
    """The words that put a command, and all that it starts, under the limit."""
    need_root()
    above, limit = memory_group()
    group = above / f"shoal-test-{os.getpid()}"
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"no memory cgroup can be made: {error}")
    try:
        if not (group / limit).exists():
            pytest.skip("the memory controller is not handed down to new cgroups")
        (group / limit).write_text(str(limit_bytes))
        yield ["sh", "-c", f'echo $$ > {group}/cgroup.procs && exec "$@"', "sh"]
    finally:
        group.rmdir()


@contextlib.contextmanager
def small_disk(folder, size):
    """A file system of that size (as mount has it: 20m) at the folder, which is made."""
    need_root()
    folder.mkdir(parents=True)
    made = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=0700", "tmpfs", folder], capture_output=True,
                          text=True, check=False)
    if made.returncode != 0:
        pytest.skip(f"no file system can be mounted: {made.stderr.strip()}")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=False)
