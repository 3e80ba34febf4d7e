"""Gives the programs that CPack has staged their own copies of the libraries that another system may lack.

    libraries.py TGZ|RPM PREFIX

The copies go into PREFIX/lib/shoal, and their licences beside the manual. Programs find them by an RPATH, which also holds for what
they load later, and which the servers that they start do not inherit, as they would LD_LIBRARY_PATH.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

PROGRAMS = ("shoal", "shoal-coordinator", "shoal-router", "shoal-worker", "shoal-engine")
# What the host provides. NCCL and ONNX Runtime share its C++ runtime. An RPM can require more, so that the host's security fixes apply.
RUNTIME = r"ld-linux.*|lib(c|m|dl|rt|pthread|resolv|gcc_s|stdc\+\+)"
HOSTS_OWN = {"TGZ": RUNTIME, "RPM": RUNTIME + "|lib(curl|ssl|crypto|gssapi_krb5|z|udev)"}
NEWEST = {"GLIBC": (2, 34), "GLIBCXX": (3, 4, 29), "CXXABI": (1, 3, 13)}  # symbol versions of RHEL 9


def output(*words: str | Path) -> str:
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout


def find_libraries(programs: list[Path], hosts_own: str) -> dict[str, Path]:
    """By soname. Programs load libcurl by its name, so no header lists it."""
    curl = Path(output("pkg-config", "--variable=libdir", "libcurl").strip(), "libcurl.so.4")
    paths = dict(re.findall(r"(\S+) => (/.*) \(", output("ldd", curl, *programs)), **{curl.name: str(curl)})
    wanted = [curl.name, *output("patchelf", "--print-needed", *programs).split()]
    found: dict[str, Path] = {}
    while wanted:
        name = wanted.pop()
        if name not in found and not re.fullmatch(rf"({hosts_own})\.so\..*", name):
            found[name] = Path(paths[name]).resolve()
            wanted += output("patchelf", "--print-needed", found[name]).split()
    return found


def elf_hash(name: bytes) -> bytes:
    value = 0
    for byte in name:
        value = (value << 4) + byte
        value = (value ^ (value >> 24 & 0xf0)) & 0xfffffff
    return value.to_bytes(4, sys.byteorder)


def bind_to_older_wait(library: Path) -> bool:
    """GCC 12 gave std::condition_variable::wait a new version, which RHEL 9 lacks. The old one differs only for cancelled threads,
    which libzmq does not have. A needed version is stored as its name and that name's hash."""
    new, old = b"GLIBCXX_3.4.30", b"GLIBCXX_3.4.11"
    symbols = re.findall(rf"{new.decode()}\)? +(\S+)", output("objdump", "-T", library))
    data = library.read_bytes()
    if symbols != ["_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE"] or data.count(elf_hash(new)) != 1:
        return False
    library.write_bytes(data.replace(new, old).replace(elf_hash(new), elf_hash(old)))
    return True


def copy_licences(libraries: dict[str, Path], changed: list[str], folder: Path) -> None:
    shutil.copytree("/usr/share/common-licenses", folder / "common-licenses")
    listed = output("dpkg-query", "--search", *(f"*/{path.parent.name}/{path.name}" for path in libraries.values()))
    packages = {name: package for package, name in re.findall(r"(?m)^(\S+): .*/(.*)$", listed)}
    lines = ["Each library is from this source package of the system that shoal was built on.\n"]
    for name, path in sorted(libraries.items()):
        package = packages[path.name]
        shutil.copyfile(f"/usr/share/doc/{package.partition(':')[0]}/copyright", folder / f"{name}.txt")
        source = output("dpkg-query", "--show", "--showformat=${source:Package} ${source:Version}", package)
        lines.append(f"{name}: {source}" + ", changed to need an older version of one symbol of libstdc++" * (name in changed))
    (folder / "SOURCES").write_text("\n".join(lines) + "\n")


def too_new(files: list[Path]) -> list[str]:
    needed = set(re.findall(rf"\b({'|'.join(NEWEST)})_([\d.]+)", output("objdump", "-p", *files)))
    return sorted(f"{name}_{version}" for name, version in needed if tuple(map(int, version.split("."))) > NEWEST[name])


def main(kind: str, prefix: Path) -> None:
    programs, folder = [prefix / "bin" / name for name in PROGRAMS], prefix / "lib/shoal"
    libraries = find_libraries(programs, HOSTS_OWN[kind])
    folder.mkdir()
    copies = [Path(shutil.copyfile(path, folder / name)) for name, path in libraries.items()]
    changed = [copy.name for copy in folder.glob("libzmq.*") if bind_to_older_wait(copy)]
    copy_licences(libraries, changed, prefix / "share/doc/shoal/licenses")
    for program in programs:
        output("patchelf", "--force-rpath", "--set-rpath", "$ORIGIN/../lib/shoal", program)
    if versions := too_new(programs + copies):
        print(f"This build needs {', '.join(versions)}, so it will not run on RHEL 9. For that, build on Debian 12.", file=sys.stderr)
        sys.exit(kind == "RPM")


if __name__ == "__main__":
    if shutil.which("patchelf") is None:
        sys.exit("Packing the libraries needs patchelf. Run tools/deps --runtime.")
    main(sys.argv[1], Path(sys.argv[2]))
