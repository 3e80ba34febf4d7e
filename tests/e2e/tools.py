"""Other projects' programs and models, for slow tests."""

import os
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT


def fetched_tool(name):
    """The path of what tools/fetch-test-tool installs under that name. Skips the test if it can't be had."""
    done = subprocess.run([ROOT / "tools/fetch-test-tool", name], capture_output=True, text=True)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip())
    return done.stdout.strip()


def pulled(name, *options):
    """The path of a model from Hugging Face, or of its earlier download. Skips the test if it can't be had."""
    environment = {key: value for key, value in os.environ.items() if key != "HF_ENDPOINT"}
    done = subprocess.run([BIN / "shoal", "pull", name, *options], capture_output=True, text=True, env=environment)
    if done.returncode != 0:
        pytest.skip(done.stderr.strip())
    return done.stdout.strip()
