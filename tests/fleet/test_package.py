"""The Debian package for somebody with one machine, of this release of Debian or the next."""

import json
import shutil
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.fleet.installed import make_package
from tests.fleet.machines import Machines


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return make_package(tmp_path_factory.mktemp("package"), "-D", f"CPACK_COMPONENTS_ALL=shoal{';ucx' * (BIN / 'shoal-ucx.so').exists()}")


def test_a_user_with_an_empty_home_runs_a_model_and_a_cluster(tmp_path, package, tiny_model):  # noqa: F811
    with Machines.booted(tmp_path, ["h1"]) as machines:
        def shoal(*words):
            return machines.on("h1", "runuser", "--user=ada", "--", "env", "--chdir=/srv/ada", "HOME=/srv/ada", "shoal", *words)

        machines.install("h1", package)
        machines.on("h1", "useradd", "--create-home", "--home-dir=/srv/ada", "--skel=/dev/null", "ada")
        assert not list(machines.file_of("h1", "/srv/ada").iterdir())
        shutil.copyfile(tiny_model, machines.file_of("h1", "/srv/tiny.gguf"))
        assert shoal("run", "/srv/tiny.gguf", "Hello", "-n", "8").strip()
        shoal("up", "--model", "/srv/tiny.gguf")
        assert any((row["role"], row["state"]) == ("replica", "ready") for row in json.loads(shoal("status", "-o", "json"))["rows"])
        assert shoal("chat", "-n", "8", "Hello").strip()
        shoal("down")


def test_it_installs_and_serves_on_debian_13(package, tiny_model):  # noqa: F811
    done = subprocess.run([ROOT / "tests/debian", "13", "--package", tiny_model, package, *package.parent.glob("shoal-ucx_*.deb")],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if done.returncode == 77:
        pytest.skip(done.stdout.strip().splitlines()[-1])
    assert done.returncode == 0, done.stdout
