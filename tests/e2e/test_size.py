"""More keys than one message or one transaction holds: all of them work, are listed, exported and taken back."""

import json
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.members import make_key
from tests.support import many_keys

KEYS, TENANTS, LIMITED = 13000, 25, 12345


def settings(number: int) -> str:
    return ", limits: {requests: 7}, budget: {tokens_total: 1000}" if number == LIMITED else ""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, tiny_model: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 1, "--coordinators", 1)
    cluster.up()
    try:
        yield cluster
    finally:
        cluster.down()


def is_valid(cluster: Cluster, key: str) -> bool:
    try:
        return bool(openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0).models.list().data)
    except (openai.AuthenticationError, openai.APIConnectionError, openai.InternalServerError):
        return False


def test_many_keys(cluster: Cluster, tmp_path: Path) -> None:
    def shoal(command: str, *words: object) -> str:
        return str(cluster.shoal(command, *words, "--timeout", 120).stdout)

    file, small = tmp_path / "fleet.yaml", tmp_path / "small.yaml"
    file.write_text(many_keys.fleet_file(KEYS, TENANTS, settings))
    index = json.loads(shoal("history", "-o", "json"))[0]["index"]
    assert "Transaction 2 of 2" in cluster.shoal("apply", file, "--timeout", 120).stderr
    assert all(is_valid(cluster, many_keys.key(number)) for number in (0, LIMITED, KEYS - 1))
    assert len(shoal("key ls").splitlines()) == 1 + KEYS + 1
    assert {row["tenant"] for row in json.loads(shoal("key ls", "--tenant", "team-3", "-o", "json"))} == {"team-3"}
    assert "did you mean team-3" in cluster.shoal("key ls", "--tenant", "taem-3", check=False).stderr
    exported = shoal("export")
    assert exported.count("hash:") == KEYS + 1 and exported.count("tokens_total") == 1

    small.write_text("tenants: {another: {}}\n")
    said = cluster.shoal("apply", small, "--timeout", 120).stderr
    assert "26 tenants, 13,001 keys" in said and len(said.splitlines()) < 10

    shoal("key revoke", many_keys.key(0), "--yes")
    assert not is_valid(cluster, many_keys.key(0)) and is_valid(cluster, many_keys.key(1))
    router = cluster.child("r1")
    cluster.kill(router)
    wait_for("the router's successor", lambda: cluster.child("r1") != router and is_valid(cluster, many_keys.key(1)))
    client = openai.OpenAI(base_url=cluster.url, api_key=many_keys.key(LIMITED), max_retries=8)
    answer = client.completions.with_raw_response.create(model=cluster.model_name, prompt="They swim", max_tokens=1)
    assert answer.headers["x-ratelimit-limit-requests"] == "7"

    shoal("revert", index, "--yes")
    assert not is_valid(cluster, many_keys.key(1)) and is_valid(cluster, cluster.api_key)
    assert "- 26 tenants\n- 12,999 keys\n" in shoal("history", "--last", 1)


@pytest.mark.long
def test_many_keys_come_back_from_a_backup(tmp_path: Path, tiny_model: Path) -> None:
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1).up()
    file, backup, secret = tmp_path / "fleet.yaml", tmp_path / "state.backup", tmp_path / "backup.key"
    try:
        term = cluster.status()["term"]
        file.write_text(many_keys.fleet_file(100000, 1))
        cluster.shoal("apply", file, "--timeout", 120, timeout=600)
        cluster.shoal("backup", backup, "--for", make_key(secret), "--timeout", 120)
        cluster.shoal("tenant remove", "team-0", "--yes", "--timeout", 120)  # all keys, by one small command
        assert not is_valid(cluster, many_keys.key(99999)) and cluster.status()["term"] == term
        cluster.down()
        cluster.shoal("restore", backup, "--key", secret, "--yes")
        cluster.up()
        wait_for("the last key", lambda: is_valid(cluster, many_keys.key(99999)))
    finally:
        cluster.down()


def test_plan_refuses_what_exceeds_a_limit(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "fleet.yaml"
    file.write_text("tenants:\n" + "".join(f"  t{number}:\n" for number in range(5000)))
    for command in ("plan", "apply"):
        done = cluster.shoal(command, file, "--timeout", 60, check=False)
        assert (done.returncode, done.stdout) == (1, "") and len(done.stderr.splitlines()) == 1
        assert "a cluster can have at most 4,096 tenants. Remove unused ones" in done.stderr


def test_a_file_whose_last_transaction_would_fail_changes_nothing(cluster: Cluster, tmp_path: Path, tiny_model: Path) -> None:
    file = tmp_path / "fleet.json"
    model = {"path": str(tiny_model), "chat_template": "{{ messages }}" + "x" * 60000}
    file.write_text(json.dumps({"models": {f"m{number}": model for number in range(75)}}))
    for command in ("plan", "apply"):
        done = cluster.shoal(command, file, "--timeout", 60, check=False)
        assert done.returncode == 1 and "chat templates" in done.stderr, done.stderr
    assert "m0" not in cluster.shoal("model ls").stdout


def test_a_schedule_is_checked_for_the_whole_week(cluster: Cluster) -> None:
    name, schedule = cluster.model_name, "UTC daily 00:00-24:00 1..2; Sat, Sun 08:00-18:00 2"
    assert "window 2" in cluster.shoal("model set", name, "--replicas", "0..2", "--schedule", schedule).stderr
    assert "the schedule of" in cluster.shoal("model rest", name, check=False).stderr
    assert "--schedule ''" in cluster.shoal("model set", name, "--replicas", 1, check=False).stderr
    in_three_days = (datetime.now(timezone.utc) + timedelta(days=3)).strftime("%a")
    assert "1 replica of" in cluster.shoal("model set", name, "--schedule", f"UTC {in_three_days} 08:00-09:00 2").stderr
    assert "its schedule has 2 to 2" in " ".join(cluster.shoal("status", name).stdout.split())
