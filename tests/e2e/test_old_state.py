"""The state folder of every release since the first opens: the same cluster goes on with today's programs.

tests/releases/README.md says what is in them. tests/unit/coordinator/state/test_old_state.c looks at the log itself.
"""

import json
import subprocess
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, Cluster, wait_for

RELEASES = sorted(path.name.removesuffix(".tar.xz") for path in (ROOT / "tests/releases").glob("*.tar.xz"))
SECOND_KEY = "sk-shoal-second-team"


def logged(cluster, words):
    return any(words in path.read_text() for path in Path(cluster.folder, "logs").glob("c*.log"))


@pytest.mark.parametrize("release", RELEASES)
def test_an_older_releases_folder_opens(tmp_path, tiny_model, release):
    subprocess.run(["tar", "-C", tmp_path, "-xJf", ROOT / f"tests/releases/{release}.tar.xz"], check=True)
    key = json.loads((tmp_path / release / "client.json").read_text())["api_key"]
    cluster = Cluster(tmp_path / release, tiny_model, "--nodes", 1, "--coordinators", 1)
    try:
        for _ in range(2):  # the second time from what today's programs wrote
            cluster.up()
            assert cluster.api_key == key
            assert cluster.get("/v1/models")[0] == 200
            cluster.api_key = SECOND_KEY
            assert cluster.get("/v1/models")[0] == 200
            cluster.api_key = "sk-shoal-nobodys"
            assert cluster.get("/v1/models")[0] == 401
            wait_for("the present format level", lambda: logged(cluster, "event=level_rises"))
            cluster.down()
    finally:
        cluster.shoal("down", check=False)
