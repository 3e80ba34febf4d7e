"""Models for the end-to-end tests: a tiny one from a seed, and the real demo model where it was fetched."""

import os
import random
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from tests.e2e.cluster import FIRST_PORT, ROOT, Cluster

os.environ["HF_ENDPOINT"] = "http://127.0.0.1:1"  # no test asks the real hub for a model that it misspells
os.environ["OPENBLAS_NUM_THREADS"] = "1"  # numpy's threads spin while they wait, on cores that other tests need
os.environ["SHOAL_FIRST_PORT"] = str(FIRST_PORT)
SEED = os.environ.get("SHOAL_SEED", "1")
HELPERS = {f"tests.e2e.{path.stem}" for path in Path(__file__).parent.glob("*.py")} - set(sys.modules)
pytest.register_assert_rewrite(*HELPERS)  # so that a failed assertion in a helper shows its values


class FreshOpener:
    """Since Python 3.13, an opener keeps the certificates that were trusted when it was made. Tests change SSL_CERT_FILE."""

    def __init__(self):
        self.plain = urllib.request.build_opener()

    def open(self, request, *more):
        is_tls = getattr(request, "full_url", request).startswith("https:")
        return (urllib.request.build_opener() if is_tls else self.plain).open(request, *more)


urllib.request.install_opener(FreshOpener())


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """A test draws the same numbers from `random`, whichever tests ran before it."""
    random.seed(f"{SEED} {item.nodeid}")


def pytest_collection_modifyitems(items):
    """Tests on the real model bear the mark `demo`: sanitizer runs leave them out."""
    for item in items:
        if "demo_model" in getattr(item, "fixturenames", ()):
            item.add_marker("demo")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """A failure shows what the test's clusters logged last: the folders are gone when somebody reads of it."""
    report = yield
    if report.failed:
        report.sections.append(("seed", f"SHOAL_SEED={SEED}"))
        for name, cluster in getattr(item, "funcargs", {}).items():
            if isinstance(cluster, Cluster):
                report.sections.append((f"what {name} logged last", cluster.history()))
    return report


def make_model(tmp_path_factory, *options):
    path = tmp_path_factory.mktemp("model") / "tiny.gguf"
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", path, "--type", "Q8_0", *options],
                   check=True, stdout=subprocess.DEVNULL)
    return path


@pytest.fixture(scope="session")
def tiny_model(tmp_path_factory):
    return make_model(tmp_path_factory, "--seed", "3")


@pytest.fixture(scope="session")
def slow_model(tmp_path_factory):
    """Wide and deep enough that something can happen in the middle of its streams."""
    return make_model(tmp_path_factory, "--seed", "7", "--dim", "256", "--heads", "8", "--kv-heads", "4", "--head-dim",
                      "32", "--ffn", "512", "--layers", "6")


def fetched(variable, file, name):
    cache = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"))
    path = Path(os.environ.get(variable, cache / "shoal/models" / file))
    if not path.exists():
        pytest.skip(f"{name} was not fetched (tools/fetch-model)")
    return path


@pytest.fixture(scope="session")
def demo_model():
    return fetched("SHOAL_DEMO_MODEL", "SmolLM2-135M-Instruct.Q4_1.gguf", "the demo model")


@pytest.fixture(scope="session")
def gemma_model():
    return fetched("SHOAL_GEMMA_MODEL", "gemma-3-270m.Q4_K_M.gguf", "gemma3-270m")
