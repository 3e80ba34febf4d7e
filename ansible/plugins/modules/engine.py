#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Installs one version of an inference server beside the others, and makes it the one that agents start.

    /opt/shoal/vllm-0.35.0/    a virtual environment; never changed once it is complete, since servers load files all their life
    /opt/shoal/vllm            a script that runs it, and is replaced in one step; the agent's engine-path
    /opt/shoal/.vllm.previous  the script to go back to, while a version is on trial

A named build has the same files: the script vllm@nightly, and folders such as vllm@nightly@0.36.0. For wheels and images, the
beginning of a digest stands for the version. An image's folder has its files, and a script in bin/ that runs its program.
"""

from __future__ import annotations

import hashlib
import os
import pwd
import re
import shlex
import shutil
import zipfile
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils import images, programs
from ansible_collections.shoal.fleet.plugins.module_utils.servers import PROGRAMS, Unfit, ask_driver, check, in_use, run

DOCUMENTATION = """
module: engine
short_description: Install an inference server, in a virtual environment or from a container image
description:
  - Servers that run are not disturbed, and an installation that fails changes nothing for them or for new ones.
  - A change of version keeps the previous environment and those in use, and deletes the others.
options:
  name:
    description: >-
      The server, C(vllm) or C(sglang), or a named build such as C(vllm@nightly). An image may also have C(llama.cpp) or
      C(tensorrt-llm).
    type: str
    required: true
  version:
    description: Its exact version on PyPI.
    type: str
  build:
    description: Instead of a version, an entry of C(engine_builds).
    type: dict
    suboptions:
      version: {description: Its exact version on PyPI., type: str}
      wheels: {description: A folder with the wheels of the server and of all that it needs., type: str}
      image: {description: "A container image, as C(REGISTRY/NAME@sha256:DIGEST).", type: str}
      program: {description: The server's path in the image., type: str}
      pip_arguments: {description: Arguments of C(pip install) instead of the common ones., type: list, elements: str}
      environment: {description: Environment variables besides the common ones., type: dict, default: {}}
      paths: {description: Further folders of the host that the container needs., type: list, elements: path, default: []}
  copied:
    description: For a relative C(wheels), the names of the files that were copied to C(wheels/NAME) in C(folder). Others there are deleted.
    type: list
    elements: str
    default: []
  paths:
    description: Folders of the host that every container needs.
    type: list
    elements: path
    default: []
  python:
    description: The Python that makes the environment.
    type: str
    default: python3
  nixl:
    description: The version of NIXL that the server gets, for KV transfer; empty for none.
    type: str
    default: ""
  pip_arguments:
    description: Further arguments of C(pip install).
    type: list
    elements: str
    default: []
  variables:
    description: Environment variables of the server.
    type: dict
    default: {}
  state:
    description: >-
      C(installed) leaves the launcher alone. C(trial) switches it and keeps the previous one, which C(reverted) restores and
      C(active) forgets.
    type: str
    choices: [installed, trial, active, reverted]
    default: active
  check:
    description: Test the environment, once for each version and driver. If agents start this version already, a failure is a warning.
    type: bool
    default: false
  gpus:
    description: The server will run on NVIDIA's GPUs, so fetch its precompiled kernels, and test the driver, the compiler and NCCL.
    type: bool
    default: false
  user:
    description: The agent's user.
    type: str
    default: shoal
  folder:
    description: Where environments and launchers are.
    type: path
    default: /opt/shoal
author: the authors of shoal
"""
EXAMPLES = """
- name: Install vLLM
  shoal.fleet.engine:
    name: vllm
    version: 0.35.0
"""
RETURN = """
others:
  description: The environments of other versions that running processes use.
  returned: always
  type: list
  elements: str
replicas:
  description: The replicas of those processes.
  returned: always
  type: list
  elements: str
on_trial:
  description: Whether a trial is under way, or was until now.
  returned: always
  type: bool
is_running:
  description: Whether a replica runs the launcher's version.
  returned: always
  type: bool
"""

COMPLETE = "shoal-installed"  # a file in an environment, written last
KERNELS, CHECKED = "shoal-kernels", "shoal-checked"  # likewise; the latter holds the driver's version
NIXL = "shoal-nixl"  # likewise, with its version
KERNELS_S = 3600
SOURCES = ("version", "wheels", "image")
BUILD_NAME = r"[a-z0-9._-]{1,24}"


class Server:
    """What is to be installed, and where."""

    def __init__(self, module: Any) -> None:
        given = module.params
        self.name, self.build = given["name"], given["build"] or {"version": given["version"]}
        self.kind, is_named, label = self.name.partition("@")
        self.image, self.wheels = self.build.get("image") or "", self.build.get("wheels") or ""
        kinds = list(PROGRAMS) if self.image else ["vllm", "sglang"]
        if self.kind not in kinds:
            raise Unfit(f"{'an image' if self.image else 'pip'} can bring {', '.join(kinds)}, not '{self.kind}'")
        if bool(is_named) != bool(given["build"]) or (is_named and not re.fullmatch(BUILD_NAME, label)):
            raise Unfit("engine_versions takes a server, as in vllm: 0.35.0, and engine_builds a name of up to 24 lowercase letters, digits, "
                        "dots and hyphens, as in vllm@nightly: {version: 0.36.0}")
        self.program, self.launcher = PROGRAMS[self.kind][0], Path(given["folder"], self.name)
        self.variables = {key: str(value) for key, value in {**given["variables"], **self.build.get("environment", {})}.items()}
        for key in self.variables:
            if not re.fullmatch(r"[A-Za-z_]\w*", key, re.ASCII):
                raise Unfit(f"'{key}' is not a valid name of an environment variable")
        self.pip_arguments = given["pip_arguments"] if self.build.get("pip_arguments") is None else self.build["pip_arguments"]
        self.version = self.find_wheels(module) if self.wheels else self.stated_version()
        self.prefix = f"{self.name}@" if is_named else f"{self.name}-"
        self.folder = self.launcher.with_name(self.prefix + self.version)

    def stated_version(self) -> str:
        if self.image:
            if not re.fullmatch(r"[\w.:/-]+@sha256:[0-9a-f]{64}", self.image, re.ASCII):
                raise Unfit(f"an image is named by its digest, as in REGISTRY/NAME@sha256:DIGEST, not '{self.image}'. "
                            "`skopeo inspect docker://REGISTRY/NAME:TAG` shows the digest")
            return str(self.image[-64:][:12])
        if not re.fullmatch(r"\d+\.\d+\.\d[\w.+]*", self.build["version"], re.ASCII):
            raise Unfit(f"it needs an exact version, such as 0.35.0, not '{self.build['version']}'")
        return str(self.build["version"])

    def find_wheels(self, module: Any) -> str:
        """Returns their digest, made from the checksums that each wheel lists."""
        is_copy = not os.path.isabs(self.wheels)
        folder = self.launcher.parent / "wheels" / self.name if is_copy else Path(self.wheels)
        digest, count = hashlib.sha256(), 0
        for wheel in sorted(folder.glob("*.whl")):
            if is_copy and wheel.name not in module.params["copied"]:
                if not module.check_mode:
                    wheel.unlink()
                continue
            try:
                with zipfile.ZipFile(wheel) as files:
                    digest.update(repr([(file.filename, file.CRC) for file in files.infolist()]).encode())
            except zipfile.BadZipFile:
                raise Unfit(f"{wheel} is damaged") from None
            count += 1
        if count == 0 and not module.check_mode:
            raise Unfit(f"{self.wheels} {'next to the inventory ' if is_copy else ''}has no wheels")
        self.pip_arguments = ["--no-index", f"--find-links={folder}"]
        return digest.hexdigest()[:12]

    def pip_install(self, package: str) -> None:
        """/tmp may be in memory, and the wheels have gigabytes."""
        run("pip", str(self.folder / "bin/python"), "-m", "pip", "install", "--no-input", "--no-cache-dir", "--disable-pip-version-check",
            *self.pip_arguments, package, seconds=None, env={**os.environ, **programs.environment(), "TMPDIR": "/var/tmp"})


def install_nixl(server: Server, version: str) -> None:
    try:
        server.pip_install(f"nixl=={version}")
    except Unfit as problem:
        raise Unfit(f"NIXL {version} (engine_nixl): {problem}") from None
    os.sync()
    (server.folder / NIXL).write_text(version, encoding="utf-8")


def advise_python(server: Server, said: str) -> str:
    """To pip, a release for other versions of Python is one that does not exist."""
    if not re.search("No matching distribution|requires a different Python", said):
        return ""
    has = run("Python", str(server.folder / "bin/python"), "--version").strip()
    needs = re.search(rf"\b{re.escape(server.version)} Requires-Python ([^;\n]+)", said)
    cause = f"It needs Python {needs[1]}, not {has}" if needs else f"If that version exists, it may have no wheel for {has}"
    return f"\n{cause}: set engine_python to another, such as python3.11, and add its -venv and -dev packages to engine_packages"


def check_image(folder: Path) -> None:
    oldest, compat = images.cuda_needs(folder)
    for driver in ask_driver("gpu=driver_version")[:1] if oldest and not compat else []:
        if int(driver.split(".")[0]) < oldest:
            raise Unfit(f"the image's CUDA needs driver {oldest} or later, but {driver} runs: change gpu_driver")


def install(module: Any, server: Server) -> None:
    folder = server.folder
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "bin").mkdir(parents=True)
    try:
        if server.image:
            images.unpack(server.image, folder, programs.environment())
            shutil.chown(folder, group=pwd.getpwnam(module.params["user"]).pw_gid)
            folder.chmod(0o750)  # on Ubuntu, its script may make user namespaces, which other users may not
        else:
            run("venv", module.get_bin_path(module.params["python"], required=True), "-m", "venv", str(folder))
            server.pip_install(server.kind if server.wheels else f"{server.kind}=={server.version}")
            if not os.access(folder / "bin" / server.program, os.X_OK):
                raise Unfit(f"it has no program {server.program}; choose a later version")
    except Unfit as problem:
        advice = advise_python(server, str(problem))
        shutil.rmtree(folder, ignore_errors=True)
        raise Unfit(f"{problem}{advice}") from None
    os.sync()  # the mark must not survive a power cut that the files don't
    (folder / COMPLETE).touch()


def write_container(module: Any, server: Server) -> bool:
    """Returns whether its script has changed."""
    path = server.folder / "bin" / server.program
    text = images.script(server.folder, server.build["program"] or server.program, module.params["paths"] + server.build["paths"],
                         server.build["environment"])
    is_new = text != read(path)
    if is_new:
        write_script(path, text)
    return is_new


def launcher_text(server: Server) -> str:
    """The servers run tools of their environment, such as ninja, by name."""
    lines = ["#!/bin/sh", "# Written by Ansible: change the inventory's engine_versions or engine_environment instead.",
             *(f"export {key}={shlex.quote(value)}" for key, value in sorted(server.variables.items())),
             f'export PATH="{server.folder}/bin:$PATH:/usr/local/cuda/bin"', f'exec {server.folder}/bin/{server.program} "$@"']
    return "\n".join(lines) + "\n"


def download_kernels(module: Any, folder: Path, variables: dict[str, str]) -> bool:
    """They are packages from FlashInfer's own index, which a host may be unable to reach."""
    has_command = any(folder.glob("lib/*/site-packages/vllm/entrypoints/cli/download_kernels.py"))
    if not has_command or (folder / KERNELS).exists() or in_use([folder]):
        return False
    try:
        run("`vllm download-kernels`", str(folder / "bin/vllm"), "download-kernels", seconds=KERNELS_S,
            env={**os.environ, **programs.environment(), **variables, "TMPDIR": "/var/tmp", "PIP_NO_CACHE_DIR": "1"})
    except Unfit as problem:
        module.warn(f"vLLM will compile its kernels when it first starts, since {problem}")
        return False
    (folder / KERNELS).touch()
    return True


def prepare(module: Any, server: Server) -> bool:
    """Returns whether it installed anything."""
    given, folder = module.params, server.folder
    changed = not (folder / COMPLETE).exists()
    lacks_nixl = not server.image and given["nixl"] not in ("", read(folder / NIXL))
    if module.check_mode:
        return changed or lacks_nixl
    if changed:
        install(module, server)
    if lacks_nixl:
        install_nixl(server, given["nixl"])
    if server.image:
        changed |= write_container(module, server)
    has_gpus = given["gpus"] and not server.image  # an image brings its own kernels and compiler
    if has_gpus:
        changed |= download_kernels(module, folder, server.variables)
    try:
        if given["check"] and given["gpus"] and server.image:
            check_image(folder)
        driver = "".join(ask_driver("gpu=driver_version")[:1]) if given["check"] and has_gpus else ""
        if given["check"] and read(folder / CHECKED) != driver + "\n":
            check(server.kind, folder, server.variables, given["user"], driver)
            (folder / CHECKED).write_text(driver + "\n", encoding="utf-8")
    except Unfit as problem:
        message = f"{server.name} {server.version} fails its check on {os.uname().nodename}: {problem}"
        if f"{folder}/" not in read(server.launcher):
            module.fail_json(msg=f"{message}\nAgents will not start it. engine_check=false skips the check")
        module.warn(message)
    return changed or lacks_nixl


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8") if path.exists() else ""


def write_script(path: Path, text: str) -> None:
    draft = path.with_name(f".{path.name}.new")
    draft.write_text(text, encoding="utf-8")
    draft.chmod(0o755)
    draft.replace(path)


def switch(module: Any, server: Server) -> dict[str, Any]:
    """Brings the launcher to the wanted state, and returns the module's result."""
    folder, launcher, state = server.folder, server.launcher, module.params["state"]
    previous, before = launcher.with_name(f".{server.name}.previous"), read(launcher)
    fallback = read(previous) or (before if f"{folder}/" not in before else "")
    after = {"installed": before, "reverted": fallback or before}.get(state, launcher_text(server))
    if not module.check_mode:
        if state == "trial" and fallback:
            write_script(previous, fallback)
        if before != after:
            write_script(launcher, after)
        if state in ("active", "reverted"):
            previous.unlink(missing_ok=True)
    folders = sorted(one for one in folder.parent.glob(f"{server.prefix}*") if (one / COMPLETE).exists())
    others, used = [one for one in folders if f"{one}/" not in after], in_use(folders)
    if state == "active" and fallback and not module.check_mode:
        for other in others:
            if other not in used and f"{other}/" not in fallback:  # a server may be starting from the previous one
                (other / COMPLETE).unlink()
                shutil.rmtree(other)
    return {"changed": before != after, "diff": {"before": before, "after": after}, "on_trial": bool(fallback),
            "others": [one.name for one in others if one in used], "is_running": any(used[one] for one in used if one not in others),
            "replicas": sorted(replica for one in others for replica in used.get(one, ()))}


def main() -> None:
    module = AnsibleModule({
        "name": {"type": "str", "required": True},
        "version": {"type": "str"},
        "build": {"type": "dict", "required_one_of": [SOURCES], "mutually_exclusive": [SOURCES], "options": {
            **{name: {"type": "str"} for name in (*SOURCES, "program")},
            "pip_arguments": {"type": "list", "elements": "str"},
            "environment": {"type": "dict", "default": {}},
            "paths": {"type": "list", "elements": "path", "default": []}}},
        "copied": {"type": "list", "elements": "str", "default": []},
        "paths": {"type": "list", "elements": "path", "default": []},
        "python": {"type": "str", "default": "python3"},
        "nixl": {"type": "str", "default": ""},
        "pip_arguments": {"type": "list", "elements": "str", "default": []},
        "variables": {"type": "dict", "default": {}},
        "state": {"type": "str", "choices": ["installed", "trial", "active", "reverted"], "default": "active"},
        "check": {"type": "bool", "default": False},
        "gpus": {"type": "bool", "default": False},
        "user": {"type": "str", "default": "shoal"},
        "folder": {"type": "path", "default": "/opt/shoal"},
    }, required_one_of=[("version", "build")], mutually_exclusive=[("version", "build")], supports_check_mode=True)
    os.umask(0o022)  # the services read it as a user of their own
    try:
        server = Server(module)
        has_installed = prepare(module, server)
    except Unfit as problem:
        what = f"{module.params['name']} {module.params['version'] or ''}".strip()
        module.fail_json(msg=f"could not install {what} on {os.uname().nodename}: {problem}")
    result = switch(module, server)
    module.exit_json(**{**result, "changed": has_installed or result["changed"]})


if __name__ == "__main__":
    main()
