"""What `cmake --install` lays down: programs that run from there, their pages and completion, and units that systemd finds
nothing wrong with.
"""

import os
import re
import shutil
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.releases import LAST

pytestmark = pytest.mark.outside

EXPOSED_MAX = {"shoal-api": 1.5, "shoal-coordinator": 1.5, "shoal-router": 1.5, "shoal-router@": 1.5, "shoal-worker": 3, "shoal-engines": 3}
# The CUDA module as it is built already: the one for all architectures takes minutes (unit.gpu.spills-package builds it).
QUICK = {**os.environ, "SHOAL_TEST_QUICK_CUDA": "1"}


@pytest.fixture(scope="module")
def prefix(tmp_path_factory):
    prefix = tmp_path_factory.mktemp("installed")
    subprocess.run(["cmake", "--install", BIN.parent, "--prefix", prefix], env=QUICK, check=True, stdout=subprocess.DEVNULL)
    return prefix


def test_programs_pages_and_completion_are_installed(prefix):
    for program in ("shoal", "shoal-coordinator", "shoal-router", "shoal-worker", "shoal-engine"):
        subprocess.run([prefix / "bin" / program, "--help"], check=True, stdout=subprocess.DEVNULL)
        assert (prefix / f"share/man/man1/{program}.1").stat().st_size > 0
    assert (prefix / "share/bash-completion/completions/shoal").exists()
    version = subprocess.run([prefix / "bin/shoal", "version"], check=True, capture_output=True, text=True).stdout
    assert re.fullmatch(r"shoal \d+\.\d+\.\d+(-dev(\.\d+\+g[0-9a-f]{7,})?)?\n", version)


def test_the_manual_is_installed_where_alerts_and_its_links_point(prefix):
    (runbook,) = set(re.findall(r'"file:///usr/(.*?)"', (prefix / "share/shoal/monitoring/alerts.yml").read_text()))
    assert (prefix / runbook).exists()
    docs = prefix / "share/doc/shoal/docs"
    for page in (docs / "README.md", *docs.glob("guides/*/*.md")):
        assert all((page.parent / path).exists() for path in re.findall(r"\]\(([\w./-]+)[#)]", page.read_text())), page


@pytest.mark.parametrize("program", ["coordinator", "router", "worker"])
def test_the_examples_are_in_order(prefix, program):
    example = prefix / f"share/doc/shoal/examples/{program}.conf"
    words = ["--identity", "key", "--members", "members", "--state", "state", "--check"]
    subprocess.run([prefix / f"bin/shoal-{program}", "--config", example, *words], check=True, stdout=subprocess.DEVNULL)


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed")
def test_systemd_finds_nothing_wrong_with_the_units(prefix):
    units = sorted((prefix / "lib/systemd/system").glob("*.service"))
    assert [unit.stem for unit in units] == sorted(EXPOSED_MAX)
    verified = subprocess.run(["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", *units],
                              capture_output=True, text=True, check=False)
    assert (verified.returncode, verified.stderr) == (0, "")
    for unit in units:
        said = subprocess.run(["systemd-analyze", "security", "--offline=yes", "--no-pager", unit], capture_output=True,
                              text=True, check=True).stdout
        assert float(re.search(r"exposure level for \S+: ([\d.]+)", said)[1]) <= EXPOSED_MAX[unit.stem], said


def pack(folder, kind, pattern):
    folder.mkdir(exist_ok=True)
    subprocess.run(["cpack", "--config", BIN.parent / "CPackConfig.cmake", "-G", kind], cwd=folder, env=QUICK, check=True,
                   stdout=subprocess.DEVNULL)
    package, = folder.glob(pattern)
    return package


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return pack(tmp_path_factory.mktemp("packages"), "DEB", "shoal_*.deb")


@pytest.fixture(scope="module")
def archive(tmp_path_factory):
    return pack(tmp_path_factory.mktemp("archive"), "TGZ", "shoal-*.tar.gz")


def field(package, name):
    return subprocess.run(["dpkg-deb", "--field", package, name], capture_output=True, text=True, check=True).stdout.strip()


def test_the_package_depends_on_what_is_loaded_or_run_and_not_only_on_what_is_linked(package):
    """Ansible installs no Recommends."""
    assert {"libcurl4", "ca-certificates", "procps", "libzmq5"} <= {one.split()[0] for one in field(package, "Depends").split(", ")}


def test_static_libraries_ship_with_their_versions_and_notices(package, prefix):
    sources = field(package, "Static-Built-Using").split(", ")
    assert sorted(re.sub(r"-\d\S*\)$", "", source) for source in sources) == ["pcre2 (= 10.42", "raft (= 0.15.0", "utf8proc (= 2.8.0"]
    notices = (prefix / "share/doc/shoal/copyright").read_text()
    assert all(words in notices for words in (*sources, "University of Cambridge", "Canonical", "Public Software Group"))


def test_packages_have_the_programs_version_and_sort_between_the_releases(package, archive):
    version = subprocess.run([BIN / "shoal", "version"], check=True, capture_output=True, text=True).stdout.split()[1]
    number, packaged = version.split("-")[0], field(package, "Version")
    assert packaged == version.replace("-", "~") and archive.name == f"shoal-{version}-Linux.tar.gz"
    for relation, other in (("gt", LAST), ("eq" if version == number else "lt", number)):
        subprocess.run(["dpkg", "--compare-versions", packaged, relation, other], check=True)


def test_a_debian_package_has_it_all(tmp_path, package):
    files = subprocess.run(["dpkg-deb", "--contents", package], capture_output=True, text=True, check=True).stdout
    for path in ("bin/shoal-worker", "lib/systemd/system/shoal-router.service", "share/man/man1/shoal.1.gz",
                 "share/doc/shoal/changelog.gz"):
        assert f"./usr/{path}\n" in files
    assert {"openmpi-bin", "ucx-utils"} == set(field(package, "Recommends").split(", "))
    subprocess.run(["dpkg-deb", "--extract", package, tmp_path / "root"], check=True)
    unit = (tmp_path / "root/usr/lib/systemd/system/shoal-worker.service").read_text()
    assert "ExecStart=/usr/bin/shoal-worker --config /etc/shoal/worker.conf" in unit
    for program in (tmp_path / "root/usr/bin").iterdir():
        named = re.search(rb"[ `(\"](?:build|chaos|tests|tools)/[a-z][^\0]*", program.read_bytes())
        assert not named, f"{program.name} sends people to what is not installed: {named[0].decode()}"
    built = (BIN.parent / "CMakeCache.txt").read_text()
    if "CMAKE_C_COMPILER_LAUNCHER" not in built:  # cmake/options.cmake says why
        for program in (tmp_path / "root/usr/bin").iterdir():
            assert str(ROOT).encode() not in program.read_bytes(), f"{program.name} says where it was built"


@pytest.mark.long
@pytest.mark.skipif(shutil.which("lintian") is None, reason="lintian is not installed")
def test_lintian_finds_no_error_in_any_package(package):
    found = subprocess.run(["lintian", "--fail-on", "error", *package.parent.glob("*.deb")], capture_output=True, text=True,
                           check=False)
    assert found.returncode == 0, found.stdout + found.stderr


def test_the_module_for_gpus_is_a_package_of_its_own(package):
    assert "shoal-cuda" not in subprocess.run(["dpkg-deb", "--contents", package], capture_output=True, text=True, check=True).stdout
    modules = list(package.parent.glob("shoal-cuda_*.deb"))
    assert len(modules) == (BIN / "shoal-cuda.so").exists()
    for module in modules:
        said = subprocess.run(["dpkg-deb", "--info", module], capture_output=True, text=True, check=True).stdout
        version = package.name.split("_")[1]
        assert f"Depends: shoal (= {version})" in said


@pytest.mark.long
def test_the_same_build_gives_the_same_packages(tmp_path, package, archive):
    for kind, first in (("DEB", package), ("TGZ", archive)):
        is_equal = pack(tmp_path, kind, first.name).read_bytes() == first.read_bytes()
        assert is_equal, kind  # pytest would take many minutes to show the difference


def test_an_archives_units_start_what_it_unpacks(archive):
    units = subprocess.run(["tar", "xOf", archive, "--wildcards", "*.service"], capture_output=True, text=True,
                           check=True).stdout
    assert set(re.findall(r"=(\S+)/shoal-\w+ --config", units)) == {"/usr/bin"}


def test_an_archive_has_its_libraries_and_their_licences(archive, tmp_path):
    subprocess.run(["tar", "-xf", archive, "-C", tmp_path, "--strip-components=2"], check=True)
    loaded = subprocess.run(["ldd", tmp_path / "bin/shoal"], capture_output=True, text=True, check=True).stdout
    assert f"libzmq.so.5 => {tmp_path}/" in loaded and f"libc.so.6 => {tmp_path}/" not in loaded
    libraries = {path.name for path in (tmp_path / "lib/shoal").iterdir()}
    assert "libcurl.so.4" in libraries and libraries == {path.stem for path in tmp_path.glob("share/doc/shoal/licenses/*.txt")}


@pytest.mark.parametrize(("cmake", "status", "text"), [("true", 0, "the libraries are there"), ("false", 1, "docker build")])
def test_without_apt_deps_goes_on_or_names_the_other_ways(tmp_path, cmake, status, text):
    (tmp_path / "tools").mkdir()
    for name in ("dirname", "mkdir", "grep", "rm"):
        (tmp_path / name).symlink_to(shutil.which(name))
    (tmp_path / "cmake").write_text(f"#!/bin/sh\n{cmake}\n")
    (tmp_path / "cmake").chmod(0o755)
    done = subprocess.run([shutil.copy(ROOT / "tools/deps", tmp_path / "tools"), "--runtime"], env={"PATH": tmp_path, "HOME": tmp_path},
                          capture_output=True, text=True, check=False)
    assert done.returncode == status and text in done.stderr


@pytest.mark.long
@pytest.mark.parametrize(("version", "is_built"), [("11.8", False), ("12.8", True)])
def test_an_old_cuda_toolkit_is_left_out(tmp_path, version, is_built):
    nvcc = tmp_path / "nvcc"
    nvcc.write_text(f"#!/bin/sh\necho 'Cuda compilation tools, release {version}, V{version}.89'\n")
    nvcc.chmod(0o755)
    toolkit = [f"-DSHOAL_NVCC={nvcc}", f"-DSHOAL_CUDART_LIBRARY={nvcc}", *(f"-DSHOAL_{part}_INCLUDE={tmp_path}" for part in ("CUDA", "CUBLAS", "NCCL"))]
    subprocess.run(["cmake", "-S", ROOT, "-B", tmp_path / "build", "-G", "Ninja", "-DSHOAL_TESTS=OFF", *toolkit], check=True, stdout=subprocess.DEVNULL)
    assert ("shoal;cuda" in (tmp_path / "build/CPackConfig.cmake").read_text()) == is_built
