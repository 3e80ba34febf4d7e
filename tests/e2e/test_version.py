"""What is built says which release it is, or is on its way to. tests/e2e/test_install.py asks the packages."""

import re
import subprocess

import yaml

from tests.e2e.cluster import BIN, ROOT
from tests.releases import LAST


def test_the_programs_and_the_collection_have_one_version_which_follows_the_last_release():
    said = subprocess.run([BIN / "shoal", "version"], check=True, capture_output=True, text=True).stdout
    found = re.fullmatch(r"shoal (?P<version>(?P<number>\d+\.\d+\.\d+)(-dev)?)(\.\d+\+g[0-9a-f]{7,})?\n", said)
    assert found, said
    assert [*map(int, found["number"].split("."))] > [*map(int, LAST.split("."))]
    assert yaml.safe_load((ROOT / "ansible/galaxy.yml").read_text())["version"] == found["version"]
    assert f"\n## {found['version']}\n" in (ROOT / "ansible/CHANGELOG.md").read_text()
