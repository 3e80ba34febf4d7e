"""Other projects' programs and models, for slow tests."""

import os
import socket
import subprocess
import sys

import pytest

from tests.e2e.cluster import BIN, ROOT

CODEX_QUIET = ("check_for_update_on_startup=false", "analytics.enabled=false", "feedback.enabled=false", 'otel.exporter="none"',
               'otel.metrics_exporter="none"')


def fetched_tool(name):
    """The path of what tools/fetch-test-tool installs under that name. Skips the test if it can't be had."""
    done = subprocess.run([ROOT / "tools/fetch-test-tool", name], capture_output=True, text=True)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip())
    return done.stdout.strip()


def ran_without_network(request, tmp_path):
    """If this process has a network, runs the calling test again where there is none, and returns True."""
    if [name for _, name in socket.if_nameindex()] == ["lo"] or "SHOAL_TEST_ISOLATED" in os.environ:
        return False
    if subprocess.run([ROOT / "tests/isolated", "true"], check=False).returncode != 0:
        pytest.skip("no network namespace")
    subprocess.run([ROOT / "tests/isolated", sys.executable, "-m", "pytest", "-q", "--basetemp", tmp_path / "t", request.node.nodeid],
                   cwd=ROOT, env={**os.environ, "SHOAL_TEST_ISOLATED": "1"}, check=True)
    return True


def pulled(name, *options):
    """The path of a model from Hugging Face, or of its earlier download. Skips the test if it can't be had."""
    environment = {key: value for key, value in os.environ.items() if key != "HF_ENDPOINT"}
    done = subprocess.run([BIN / "shoal", "pull", name, *options], capture_output=True, text=True, env=environment)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip())
    return done.stdout.strip()
