#!/usr/bin/env python3
"""outside.py [layouts | FILE[/KERNEL]]: checks the GPU kernels with programs that others wrote. Needs nvcc, but no GPU.

- NVIDIA's CuTe says which lane holds which element, and the stand-in's tensor cores must agree (layouts.cpp).
- SentryWard looks for races and faulty barriers in nvcc's PTX, for one launch of each kernel (launches.py). It must also
  notice when one kernel's barriers, or its waits for copies, are deleted.

Without an argument it checks all. `rows` is kernels_rows.cu, and `tiled/small` the kernels there whose names begin so.
"""
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from launches import Launch, launch_of

ROOT = Path(__file__).resolve().parents[2]
NVCC = Path(shutil.which("nvcc") or Path(os.environ.get("CUDA_HOME", "/usr/local/cuda")) / "bin/nvcc").resolve()
INCLUDES = [f"-I{folder}" for folder in (ROOT, ROOT / "lib", NVCC.parents[1] / "include", NVCC.parents[1] / "include/cccl")]
MUTATED = "attend_tensor_64_f16"
UNREADABLE = {"compare_kernel", "sample_kernel", "integer_peak", "float_peak"}  # they branch on their data


def run(*command: str | Path) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def fetched(tool: str) -> Path:
    return Path(run(ROOT / "tools/fetch-test-tool", tool))


def check_layouts(folder: Path) -> str:
    run("cc", "-c", *INCLUDES, ROOT / "tests/support/device_tensor.c", "-o", folder / "tensor.o")
    run("cc", "-c", "-D_GNU_SOURCE", *INCLUDES, ROOT / "lib/base/check.c", "-o", folder / "check.o")
    run("c++", "-std=c++23", *INCLUDES, f"-isystem{fetched('nvidia-cutlass')}", ROOT / "tests/gpu/layouts.cpp", folder / "tensor.o",
        folder / "check.o", "-o", folder / "layouts")
    return run(folder / "layouts")


def without_bfi(found: re.Match[str]) -> str:
    """The same in simpler instructions, since the checker doesn't follow values through `bfi`."""
    to, part, base, at, bits = found.groups()
    mask = ((1 << int(bits)) - 1) << int(at) & 0xffffffff
    return f"shl.b32 %r0, {part}, {at}; and.b32 %r0, %r0, {mask}; and.b32 {to}, {base}, {mask ^ 0xffffffff}; or.b32 {to}, {to}, %r0;"


def kernels_of(source: Path, folder: Path) -> Iterator[tuple[str, str, str]]:
    """Each kernel's name, the struct of its parameters, and its PTX. The flags are those of the module's build."""
    run(NVCC, "-std=c++20", "-O3", "--fmad=false", "--ftz=true", "-arch=compute_80",
        *INCLUDES, "-ptx", source, "-o", folder / "all.ptx")
    ptx = re.sub(r"bfi\.b32\s+(\S+), (\S+), (\S+), (\d+), (\d+);", without_bfi, (folder / "all.ptx").read_text())
    head, *entries = re.split(r"(?m)^(?=(?:\.visible )?\.entry )", ptx)
    for entry in entries:
        length, rest = re.findall(r"_Z(\d+)(\w+)", entry)[0]
        yield rest[:int(length)], rest[int(length):].lstrip("0123456789"), head + entry


def places_of(source: Path, struct: str, launch: Launch, folder: Path) -> list[list[int]]:
    """The offset and size of each of the launch's fields, according to the C compiler."""
    lines = [f'printf("%zu %zu\\n", offsetof(struct {struct}, {name}), sizeof((struct {struct} *)0)->{name});' for name in launch.fields]
    (folder / "places.c").write_text("\n".join([
        "#include <stdio.h>", '#include "tests/support/device_host.h"', "#undef KERNEL",
        "#define KERNEL(name, parameters, threads, per_sm) static void name(const struct parameters *p)",
        f'#include "{source}"', "int main(void) {", *lines, "}"]))
    run("gcc", "-O1", "-fwhole-program", *INCLUDES, folder / "places.c", "-o", folder / "places")
    return [[int(word) for word in line.split()] for line in run(folder / "places").splitlines()]


def describe(launch: Launch, places: list[list[int]], threads: int) -> str:
    lists: dict[str, list[object]] = {"declarations": [], "arguments": [], "shape_arrays": []}
    for (name, value), (offset, size) in zip(launch.fields.items(), places, strict=True):
        at = {"parameter": 0, "offset": offset}
        if isinstance(value, int):
            lists["arguments"].append({**at, "type": f"u{8 * size}", "value": value})
        else:
            lists["declarations"].append({**at, "type": "pointer", "space": "global", "object": value if isinstance(value, str) else name})
        if isinstance(value, list):
            lists["shape_arrays"].append({**at, "element_type": "u32", "shapes": [value]})
    return json.dumps({"schema": "spverify.kernel-input/v1", **lists,
                       "launch": {"grid_dim": launch.grid, "block_dim": [threads, 1, 1], "dynamic_shared_bytes": 96 << 10}})


def passes(name: str, ptx: str, wanted: str, folder: Path) -> bool:
    (folder / "kernel.ptx").write_text(ptx)
    command = [str(fetched("sentryward")), "-m", "sentryward", "kernel.ptx", "--input", "launch.json", "--memory-limit-mib", "3000"]
    report = json.loads(subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=False).stdout)
    is_wanted: bool = report["result"] == wanted
    print(f"{name}: {report['result']}", "" if is_wanted else f"FAILED, not {wanted}: {str(report['diagnostics'])[:900]}", flush=True)
    return is_wanted


def verdicts(pattern: str, folder: Path) -> Iterator[bool]:
    if "layouts".startswith(pattern):
        said = check_layouts(folder)
        print(f"layouts: {said}", flush=True)
        yield said == "wrong: s8=0 f16=0 bf16=0 ldmatrix=0"
    file, _, prefix = pattern.partition("/")
    for source in sorted((ROOT / "worker/engine/compute/cuda").glob(f"kernels_{file or '*'}.cu")):
        for kernel, struct, ptx in kernels_of(source, folder):
            if not kernel.startswith(prefix):
                continue
            launch, threads = launch_of(kernel), int(re.findall(r"\.maxntid (\d+)", ptx)[0])
            (folder / "launch.json").write_text(describe(launch, places_of(source, struct, launch, folder), threads))
            yield passes(kernel, ptx, "unsupported" if kernel in UNREADABLE else "race_free", folder)
            if kernel.startswith("attend_tensor") and "mma.sync.aligned.m16n8k16" not in ptx:
                print(f"{kernel}: FAILED, it uses no tensor cores")
                yield False
            for deleted in ("bar.sync", "cp.async.wait_group") if kernel == MUTATED else ():
                yield passes(f"{kernel} without {deleted}", re.sub(f"{deleted}[^;]*;", "", ptx), "potential_race", folder)


def main() -> int:
    if not NVCC.exists():
        sys.exit("outside.py: nvcc is missing; install the CUDA toolkit, or set CUDA_HOME")
    with tempfile.TemporaryDirectory() as folder:
        results = list(verdicts("".join(sys.argv[1:2]), Path(folder)))
    print(f"{sum(results)} of {len(results)} checks passed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
