# Copyright (c) the authors of shoal. Apache-2.0.
"""Unpacks a container image with skopeo and umoci, and writes the script that runs its program with bubblewrap.

The container only replaces the system's folders. It shares the host's processes, network, devices and data, and has no daemon, so
the agent supervises it like any other server.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
from pathlib import Path
from typing import Any

from ansible_collections.shoal.fleet.plugins.module_utils.servers import OLDEST_DRIVER, Unfit, run

ALWAYS_HOSTS = {"home", "media", "mnt", "proc", "run", "srv", "sys", "tmp"}  # and /dev
NEVER_HOSTS = {"bin", "boot", "dev", "etc", "lib", "lib32", "lib64", "libx32", "lost+found", "opt", "root", "sbin", "snap", "usr", "var"}
HOST_FILES = ("/etc/group", "/etc/hosts", "/etc/passwd", "/etc/resolv.conf")
HOST_FOLDERS = ("/var/cache/shoal", "/var/lib/shoal", "/var/tmp")
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
DRIVER = "/.driver"
# NVIDIA's libraries must match the host's kernel module, so they are looked up at each start.
ADD_DRIVER = rf"""for file in $(/sbin/ldconfig -p | sed -nE 's/^\s*lib(cuda|cudadebugger|nvcuvid|nvidia-[a-z0-9-]+)\.so.*(x86-64|AArch64).* => //p') \
    $(command -v nvidia-smi); do
    set -- --ro-bind "$file" "{DRIVER}/${{file##*/}}" "$@"
    case $file in */libcuda.so.1) driver=$(readlink -f "$file" | sed -nE 's/.*\.so\.([0-9]+)\..*/\1/p') ;; esac
done"""
# NVIDIA's images add to their search paths in this file, which their entry point reads before it prints a banner.
SHELL_INIT = "/etc/shinit_v2"


def unpack(image: str, folder: Path, environment: dict[str, str]) -> None:
    """Into `root` and `config.json`. skopeo verifies the digest. Every user may read the files, and none is setuid."""
    repository, _, digest = image.partition("@")
    registry, slash, name = repository.rpartition("/")
    untagged = f"docker://{registry}{slash}{name.partition(':')[0]}@{digest}"  # skopeo refuses a tag beside a digest
    folder.chmod(0o700)
    how = {"seconds": None, "cwd": folder, "env": {**os.environ, **environment, "TMPDIR": "/var/tmp"}}
    run("skopeo", "skopeo", "copy", "--quiet", "--retry-times=3", "--remove-signatures", "--dest-compress-format=gzip",
        untagged, "oci:layers:image", **how)  # older versions of umoci read no zstd
    (folder / "config.json").write_text(run("skopeo", "skopeo", "inspect", "--config", "oci:layers:image", **how), encoding="utf-8")
    run("umoci", "umoci", "raw", "unpack", "--rootless", "--image", "layers:image", "root", **how)
    run("chmod", "chmod", "-R", "a+rX,go-w,a-s", "root", **how)
    shutil.rmtree(folder / "layers")


def make_mount_point(root: Path, path: str) -> None:
    place = root / path.lstrip("/")
    if path in HOST_FILES and place.is_symlink():
        place.unlink()
    if not Path(os.path.realpath(place)).is_relative_to(root.resolve()):
        raise Unfit(f"in the image, a link leads away from {path}, where the host's files have to be")
    (place.parent if path in HOST_FILES else place).mkdir(parents=True, exist_ok=True)
    if path in HOST_FILES and not place.exists():
        place.touch()


def mounts(root: Path, paths: list[str]) -> list[list[str]]:
    """A top-level folder is the host's unless the image has files in it."""
    own = [entry for entry in sorted(root.iterdir()) if entry.name not in ALWAYS_HOSTS | {"dev"}
           and (entry.name in NEVER_HOSTS or entry.is_symlink() or not entry.is_dir() or any(entry.iterdir()))]
    names = {entry.name for entry in own}
    shared = [str(entry) for entry in sorted(Path("/").iterdir()) if entry.is_dir() and entry.name not in NEVER_HOSTS | names]
    inner = [path for path in paths if not any(Path(path).is_relative_to(folder) for folder in shared)]
    for path in inner:
        make_mount_point(root, path)
    if any(Path(path).parts[1] not in names for path in inner):  # a mount point has added a folder to the image
        return mounts(root, paths)
    return [*(["--symlink", os.readlink(entry), f"/{entry.name}"] if entry.is_symlink() else ["--ro-bind", str(entry), f"/{entry.name}"]
              for entry in own), ["--dev-bind", "/dev", "/dev"], *(["--bind-try", path, path] for path in shared + inner)]


def read_config(folder: Path) -> tuple[dict[str, Any], dict[str, str]]:
    """And the image's variables."""
    config = json.loads((folder / "config.json").read_text(encoding="utf-8")).get("config") or {}
    return config, dict(item.split("=", 1) for item in config.get("Env") or [] if "=" in item)


def cuda_needs(folder: Path) -> tuple[int, str]:
    """The oldest driver for the image's CUDA (0: unknown), and its folder of compatibility libraries for older ones, if it has one."""
    root = (folder / "root").resolve()
    oldest = OLDEST_DRIVER.get(read_config(folder)[1].get("CUDA_VERSION", "").partition(".")[0], 0)
    for path in sorted(root.glob("usr/local/cuda*/compat/**/libcuda.so.[0-9]*.*"), reverse=True):
        if path.resolve() == path:  # a link may lead to the host's
            return oldest or int(path.name.split(".")[2]), f"/{path.parent.relative_to(root)}"
    return oldest, ""


def script(folder: Path, program: str, paths: list[str], own: dict[str, str]) -> str:
    """`program` is a path in the image, or a name: that of the image's entry point, or one on its PATH. The job's variables take
    precedence over the image's, but for the search paths, to which only the build's `own` variables add."""
    config, variables = read_config(folder)
    entry = (config.get("Entrypoint") or [""])[0]
    command = [entry if os.path.basename(entry) == program else program]
    if os.path.lexists(f"{folder}/root{SHELL_INIT}"):
        command = ["bash", "-c", f'. {SHELL_INIT} >&2; exec "$@"', "bash", *command]
    searched = {name: ":".join(filter(None, [own.get(name), *folders])) for name, folders in {
        "PATH": [variables.pop("PATH", DEFAULT_PATH), DRIVER], "LD_LIBRARY_PATH": [DRIVER, variables.pop("LD_LIBRARY_PATH", "")],
        "LIBRARY_PATH": [variables.pop("LIBRARY_PATH", ""), DRIVER]}.items()}
    oldest, compat = cuda_needs(folder)
    with_compat = shlex.quote(f"{compat}:{searched['LD_LIBRARY_PATH']}")
    options = [*mounts(folder / "root", [*HOST_FILES, *HOST_FOLDERS, *paths]), *(["--setenv", *pair] for pair in searched.items())]
    return "\n".join([
        "#!/bin/sh", "# Written by Ansible: change the inventory's engine_builds instead.",
        f'set -- -- {shlex.join(command)} "$@"',
        *(f'[ -n "${{{name}+set}}" ] || set -- --setenv {name} {shlex.quote(value)} "$@"'
          for name, value in variables.items() if name.isascii() and name.isidentifier()),
        ADD_DRIVER,
        *([f'[ "${{driver:-{oldest}}}" -ge {oldest} ] || set -- --setenv LD_LIBRARY_PATH {with_compat} "$@"'] if compat else []),
        "exec bwrap --die-with-parent \\", *(f"    {shlex.join(option)} \\" for option in options), '    "$@"', ""])
