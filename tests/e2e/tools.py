"""Other projects' programs, for slow tests."""

import subprocess

import pytest

from tests.e2e.cluster import ROOT


def fetched_tool(name):
    """The path of what tools/fetch-test-tool installs under that name. Skips the test if it can't be had."""
    done = subprocess.run([ROOT / "tools/fetch-test-tool", name], capture_output=True, text=True)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip())
    return done.stdout.strip()
