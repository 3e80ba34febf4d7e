# Copyright (c) the authors of shoal. Apache-2.0.
"""Finds out whether an inference server's environment can run on this host, and which replicas run it."""

from __future__ import annotations

import os
import pwd
import re
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

STEP_S = 300
PROGRAMS = {"vllm": ("vllm", "--version"), "sglang": ("sglang", "version"), "llama.cpp": ("llama-server", "--version"),
            "tensorrt-llm": ("trtllm-serve", "--help")}  # by kind, each with the argument that prints its version
OLDEST_DRIVER = {"12": 525, "13": 580}  # by CUDA's major version
ALL_REDUCE = """
import sys, torch, torch.distributed as group
rank, size = int(sys.argv[1]), int(sys.argv[2])
torch.cuda.set_device(rank)
group.init_process_group("nccl", init_method=sys.argv[3], rank=rank, world_size=size)
numbers = torch.ones(1 << 20, device="cuda")
group.all_reduce(numbers)
assert numbers.min().item() == numbers.max().item() == size, "the sum is wrong"
group.destroy_process_group()
"""


class Unfit(Exception):
    """Says why the server would not run."""


def run(what: str, *command: str, seconds: int | None = STEP_S, **how: Any) -> str:
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", timeout=seconds,
                              check=False, **how)
    except subprocess.TimeoutExpired:
        raise Unfit(f"{what} did not end within {seconds} s") from None
    except OSError as problem:
        raise Unfit(f"{what} failed: {problem}") from None
    if done.returncode != 0:
        said = "\n".join((done.stderr.strip() or done.stdout.strip()).splitlines()[-8:])
        raise Unfit(f"{what} failed: {said or f'exit status {done.returncode}'}")
    return done.stdout


def as_user(name: str) -> dict[str, Any]:
    """Arguments of `run`."""
    user = pwd.getpwnam(name)
    return {} if user.pw_uid == os.geteuid() else {
        "user": user.pw_uid, "group": user.pw_gid, "extra_groups": os.getgrouplist(name, user.pw_gid)}


def ask_driver(query: str) -> list[str]:
    return run("nvidia-smi, which comes with gpu_driver,", "nvidia-smi", f"--query-{query}", "--format=csv,noheader").split()


def check(kind: str, folder: Path, variables: dict[str, str], user: str, driver: str) -> None:
    """With the launcher's variables, as the agent's user. Without a driver's version, only that the program starts."""
    with tempfile.TemporaryDirectory(prefix="shoal-check-", dir="/tmp") as home:
        shutil.chown(home, user)
        environment = {"HOME": home, "PATH": os.environ["PATH"], **variables}
        environment["PATH"] = f"{folder}/bin:{environment['PATH']}:/usr/local/cuda/bin"
        how = {"env": environment, "cwd": home, **as_user(user)}
        python = str(folder / "bin/python")
        if driver:
            check_cuda(python, driver, how)
            check_idle_gpus(python, how)
        program, argument = PROGRAMS[kind]
        run(f"`{program} {argument}`", str(folder / "bin" / program), argument, **how)


def check_cuda(python: str, driver: str, how: dict[str, Any]) -> None:
    cuda = run("importing PyTorch", python, "-c", "import torch; print(torch.version.cuda)", **how).split()[-1]
    if cuda == "None":
        raise Unfit("its PyTorch is built without CUDA: name an index that has CUDA builds in engine_pip_arguments")
    major = cuda.split(".")[0]
    if int(driver.split(".")[0]) < OLDEST_DRIVER.get(major, 0):
        raise Unfit(f"CUDA {cuda} needs driver {OLDEST_DRIVER[major]} or later, but {driver} runs: change gpu_driver")
    advice = f"set gpu_toolkit to cuda-toolkit-{cuda.replace('.', '-')}, or CUDA_HOME in engine_environment"
    path = f"{how['env']['CUDA_HOME']}/bin" if "CUDA_HOME" in how["env"] else how["env"]["PATH"]
    nvcc = shutil.which("nvcc", path=path)
    if not nvcc:
        raise Unfit(f"there is no nvcc, which FlashInfer and DeepGEMM need: {advice}")
    if not re.search(rf"release {major}\.", run(nvcc, nvcc, "--version", **how)):
        raise Unfit(f"{nvcc} is not the compiler of CUDA {major}: {advice}")
    run("compiling an empty CUDA file", nvcc, "-x", "cu", "-c", os.devnull, "-o", "empty.o", **how)


def check_idle_gpus(python: str, how: dict[str, Any]) -> None:
    if shutil.which("nvidia-modprobe"):  # makes the device files, as the worker's unit does
        subprocess.run(["nvidia-modprobe", "-c", "0", "-u"], capture_output=True, check=False)
    busy = ask_driver("compute-apps=gpu_uuid")
    idle = [gpu for gpu in ask_driver("gpu=uuid") if gpu not in busy]
    how = {**how, "env": {**how["env"], "CUDA_VISIBLE_DEVICES": ",".join(idle)}}
    problems: list[Unfit] = []  # the first is the cause: the other ranks only wait for it

    def run_rank(rank: int) -> None:
        try:
            run(f"an all-reduce on {idle[rank]}", python, "-c", ALL_REDUCE, str(rank), str(len(idle)), f"file://{how['cwd']}/ranks", **how)
        except Unfit as problem:
            problems.append(problem)

    with ThreadPoolExecutor(len(idle) or 1) as pool:
        list(pool.map(run_rank, range(len(idle))))
    if problems:
        raise problems[0]


def read_process(pid: str, name: str) -> str:
    try:
        return os.fsdecode(Path("/proc", pid, name).read_bytes())
    except OSError:
        return ""  # it has ended


def replica_of(pid: str) -> str:
    """A server descends from a shoal-engine, whose command line names the replica."""
    while parent := re.search(r"^PPid:\s*(\d+)", read_process(pid, "status"), re.MULTILINE):
        pid = parent[1]
        if named := re.search("\0--replica\0([^\0]+)", read_process(pid, "cmdline")):
            return named[1]
    return ""


def in_use(folders: list[Path]) -> dict[Path, set[str]]:
    """The environments that processes use, each with its replicas. vLLM's workers overwrite their command line, but have the
    environment's libraries mapped."""
    found: dict[Path, set[str]] = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        text = read_process(pid, "cmdline") + read_process(pid, "maps")
        for folder in folders:
            if f"{folder.resolve()}/" in text or f"{folder}/" in text:
                found.setdefault(folder, set()).update(filter(None, [replica_of(pid)]))
    return found
