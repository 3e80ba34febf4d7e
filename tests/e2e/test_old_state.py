"""What every release since the first has stored opens whole: the same cluster goes on with today's programs.

tests/releases/README.md says what is there. tests/unit/coordinator/state/test_old_state.c looks at the log itself.
"""

import contextlib
import json
import re
import shutil
import subprocess
from datetime import date, timedelta
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.releases import COMMITS
from tests.releases.make import gpu_agent, write_models
from tests.support.fake_gpus import FakeGpus

KEPT = ROOT / "tests/releases"
WITH_BACKUPS = [release for release in COMMITS if release != "0.1.0"]  # which had no backups, fleet files or usage
WITH_GPUS = WITH_BACKUPS[WITH_BACKUPS.index("0.5.0"):]
SECOND_KEY = "sk-shoal-second-team"


def logged(cluster, words):
    return any(words in path.read_text() for path in Path(cluster.folder, "logs").glob("c*.log"))


@contextlib.contextmanager
def unpacked(release, folder, model):
    """The release's cluster, not yet started."""
    cluster = Cluster(folder / "state", model, "--nodes", 1, "--coordinators", 1)
    cluster.folder.mkdir(mode=0o700)
    subprocess.run(["tar", "-C", cluster.folder, "--strip-components=1", "-xJf", KEPT / release / "state.tar.xz"], check=True)
    try:
        yield cluster
    finally:
        cluster.shoal("down", check=False)


@pytest.fixture
def another_model(tmp_path, tiny_model):
    """For `shoal up`, which would change the release's model `tiny` if it got one of that name."""
    return shutil.copy(tiny_model, tmp_path / "another.gguf")


def stored_part(answer):
    """The log has why a replica was lost. The leader adds what the nodes lack now, which depends on this machine's engines."""
    return json.loads(re.sub(r'; it has no other place: [^"]*', "", answer))


def known(release):
    """What is stored as no choice of `client_specials` has been named `auto` since 0.9.0."""
    return stored_part((KEPT / release / "known.json").read_text().replace('"client_specials": "text"', '"client_specials": "auto"'))


def ask(cluster, question):
    command, *options = question.split(" --")
    return stored_part(cluster.shoal(command, *(word for option in options for word in f"--{option}".split()), "-o", "json").stdout)


def has(now, then):
    """Today's answers may have more fields and more rows."""
    if isinstance(then, dict):
        return isinstance(now, dict) and all(key in now and has(now[key], value) for key, value in then.items())
    if isinstance(then, list) and then and isinstance(then[0], dict):
        return isinstance(now, list) and all(any(has(row, former) for row in now) for former in then)
    return now == then


def status_with(cluster, key):
    cluster.api_key = key
    return cluster.get("/v1/models")[0]


def with_canaries_aborted(release, folder):
    """The release's answers and fleet file, once the models with a canary are back at their first file."""
    answers, file = known(release)["answers"], folder / "fleet.yaml"
    for model in answers["model ls"]:
        if rollout := answers.get(question := f"deploy status {model['name']}"):
            model.update(path=model["path"].replace("second.gguf", "first.gguf"), files=[{"name": "first.gguf"}])
            answers[question] = {"index": rollout["index"], "steps": [{"phase": "canary", "outcome": "aborted"}]}
    file.write_text((KEPT / release / "fleet.yaml").read_text().replace("second.gguf", "first.gguf"))
    return answers, file


def check_all_is_there(cluster, release, answers=None, file=None):
    for question, then in (answers or known(release)["answers"]).items():
        now = ask(cluster, question)
        missing = [row for row in then if not has(now, [row])] if isinstance(then, list) else not has(now, then)
        assert not missing, f"shoal {question}: {now}"
    keys = known(release)["keys"]
    assert {key: status_with(cluster, key) for key in keys} == keys
    check_fleet_file(cluster, file or KEPT / release / "fleet.yaml")
    for stale in (KEPT / release).glob("*-unrevoked.yaml"):  # since 0.5.0
        assert "revoked or rotated" in cluster.shoal("plan", stale, check=False).stdout
    if batches := known(release).get("batches"):  # since 0.3.0, like the audit log
        cluster.shoal("audit", "--verify")
        cluster.api_key = batches["key"]
        for path, then in batches["answers"].items():
            now = cluster.get(path)[1]
            assert now == then if path.endswith("/content") else has(json.loads(now), json.loads(then)), now


def check_fleet_file(cluster, file):
    cluster.shoal("plan", file)  # ends with 3 if there are changes
    assert has(yaml.safe_load(cluster.shoal("export").stdout), yaml.safe_load(file.read_text()))


@pytest.mark.parametrize("release", COMMITS)
def test_an_older_releases_folder_serves(tmp_path, tiny_model, release):
    with unpacked(release, tmp_path, tiny_model) as cluster:
        key = json.loads((cluster.folder / "client.json").read_text())["api_key"]
        keys = {key: 200, "sk-shoal-nobodys": 401, **(known(release)["keys"] if release in WITH_BACKUPS else {SECOND_KEY: 200})}
        for _ in range(2):  # the second time from what today's programs wrote
            cluster.up()
            assert cluster.api_key == key
            assert {one: status_with(cluster, one) for one in keys} == keys
            if release == "0.1.0":
                wait_for("the present format level", lambda: logged(cluster, "event=level_rises"))
            cluster.down()


@pytest.mark.parametrize("release", WITH_BACKUPS)
def test_an_older_releases_folder_has_all_that_it_had(tmp_path, another_model, release):
    def delivered():
        """Late usage counts in the hour in which it arrives."""
        written = date.fromisoformat(known(release)["answers"]["tenant ls"][0]["created"][:10])
        until = max(written, date.today()) + timedelta(2)
        rows = ask(cluster, f"cost --by tenant --since {written} --until {until}")["rows"]
        return has(rows, [known(release)["ledger"]])

    with unpacked(release, tmp_path, another_model) as cluster:
        for _ in range(2):
            cluster.up()
            wait_for("the usage that only the router's ledger had, once", delivered)
            check_all_is_there(cluster, release)
            cluster.down()


@pytest.mark.parametrize("has_rebooted", [False, True])
@pytest.mark.parametrize("release", WITH_GPUS)
def test_an_older_releases_gpu_node_keeps_its_cordon_and_until_a_reboot_its_xid(tmp_path, another_model, release, has_rebooted):
    def trouble():
        return next(row["gpu_trouble"] for row in ask(cluster, "node ls") if row["name"] == "gpu1")

    with unpacked(release, tmp_path, another_model) as cluster:
        gpus, xids = FakeGpus(tmp_path / "gpus", BIN), cluster.folder / "gpu1/xids.json"
        boot = "an earlier one" if has_rebooted else Path("/proc/sys/kernel/random/boot_id").read_text()
        xids.write_text(json.dumps(json.loads(xids.read_text()) | {"boot": boot}))
        gpus.set(5, ecc=1)
        with gpu_agent(cluster.up(), gpus):
            wait_for("a report of today's agent", lambda: "GPU 5" in trouble())
            assert "GPU 6: cordoned" in trouble()
            assert ("GPU 7: unhealthy (Xid 48" in trouble()) != has_rebooted


@pytest.mark.parametrize("release", WITH_BACKUPS)
def test_an_older_releases_backup_brings_all_back(tmp_path, another_model, release):
    key = tmp_path / "backup.key"
    key.write_bytes((KEPT / release / "backup.key").read_bytes())
    key.chmod(0o600)  # git keeps no such mode
    with unpacked(release, tmp_path, another_model) as cluster:
        shutil.rmtree(cluster.folder / "c1")
        (cluster.folder / "r1/view").unlink()
        cluster.shoal("restore", KEPT / release / "state.backup", "--key", key, "--yes")
        cluster.up()
        if release in ("0.2.0", "0.3.0"):
            check_all_is_there(cluster, release)
        else:  # from format level 3, a restore aborts rollouts
            check_all_is_there(cluster, release, *with_canaries_aborted(release, tmp_path))


@pytest.mark.parametrize("release", WITH_BACKUPS)
def test_an_older_releases_fleet_file_furnishes_a_new_cluster(tmp_path, another_model, release):
    (tmp_path / "source").mkdir()
    for folder in (tmp_path, tmp_path / "source"):  # `apply` looks at a new model's files
        shutil.copy(another_model, folder / "tiny.gguf")
    write_models(tmp_path)
    file = tmp_path / "fleet.yaml"
    file.write_text((KEPT / release / "fleet.yaml").read_text().replace("/tmp/shoal-fixture", str(tmp_path)))
    cluster = Cluster(tmp_path / "state", another_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        cluster.shoal("apply", file, "--yes", "--detach")  # two of its models fit nowhere here
        check_fleet_file(cluster, file)
    finally:
        cluster.down()
