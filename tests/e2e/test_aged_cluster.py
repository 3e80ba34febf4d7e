"""What has come and gone fills nothing, and `status` names what is running out. tests/unit/coordinator/test_years.c plays the years."""

import json
import shutil
import subprocess

import openai
import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for

KEPT = ROOT / "tests/releases/0.5.0"


def said(cluster, command="status", *options):
    return " ".join(cluster.shoal(command, *options, check=False).stdout.split())


def ask(cluster, command, *options):
    return json.loads(cluster.shoal(command, *options, "-o", "json", "--timeout", 60).stdout)


def complete(cluster):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    return client.completions.create(model=cluster.model_name, prompt="a", max_tokens=2).usage.total_tokens


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "state", shutil.copy(tiny_model, tmp_path / "another.gguf"), "--nodes", 1, "--coordinators", 1)
    yield cluster
    cluster.shoal("down", check=False)


def restore_aged(cluster, backup, key_text):
    key, aged, pair = cluster.folder.parent / "aged.key", cluster.folder.parent / "aged.backup", json.loads(key_text)
    key.write_text(key_text)
    key.chmod(0o600)
    shutil.rmtree(cluster.folder / "c1")
    subprocess.run([BIN / "age-backup", backup, aged, pair["public"], pair["secret"]], check=True)
    cluster.shoal("restore", aged, "--key", key, "--yes")
    cluster.up()


@pytest.mark.long
def test_a_cluster_that_0_5_0_has_aged_heals_with_the_upgrade(cluster):
    def billed():
        return sum(row["requests"] for row in ask(cluster, "cost", "--by", "model")["rows"] if row["model"] == cluster.model_name)

    cluster.folder.mkdir(mode=0o700)
    subprocess.run(["tar", "-C", cluster.folder, "--strip-components=1", "-xJf", KEPT / "state.tar.xz"], check=True)
    (cluster.folder / "r1/view").unlink()
    restore_aged(cluster, KEPT / "state.backup", (KEPT / "backup.key").read_text())
    assert cluster.status()["format_level"] == 7  # the node gpu1 is down, but no member holds the level below the last release's
    complete(cluster)
    wait_for("no such problems", lambda: not any(words in said(cluster) for words in ("of at most", "not been counted")), every=0.5)
    key = ask(cluster, "key ls", "--tenant", "aged")[0]["id"]
    budget, = ask(cluster, "budget show", "--key", key)
    assert budget["spent"] > 250  # one token in each of the key's leases, of which 2,000 keys had over 524,000
    assert [row["router"] for row in budget["routers"]] == ["(finished)"]
    wait_for("the usage", lambda: billed() == 1, every=0.5)
    cluster.shoal("budget release", "--awaited", "--yes")
    cluster.shoal("budget set", "--tenant", "default", "--tokens-day", 10000)
    complete(cluster)
    cluster.shoal("key rotate", key)
    for stale in KEPT.glob("*-unrevoked.yaml"):
        assert "revoked or rotated" in said(cluster, "plan", stale)


@pytest.mark.long
def test_a_secret_that_apply_has_just_skipped_is_not_the_next_to_be_forgotten(cluster, tmp_path):
    cluster.up()
    key = ask(cluster, "key create", "--tenant", "default")["id"]
    (tmp_path / "fleet.yaml").write_text(cluster.shoal("export").stdout)
    cluster.shoal("key rotate", key, "--overlap", "0s", "--yes")
    pair = (KEPT / "backup.key").read_text()
    cluster.shoal("backup", tmp_path / "backup", "--for=" + json.loads(pair)["public"])
    cluster.down()
    restore_aged(cluster, tmp_path / "backup", pair)
    for _ in range(2):
        assert "the key was rotated" in " ".join(cluster.shoal("apply", tmp_path / "fleet.yaml").stderr.split())
        cluster.shoal("key rotate", key)
    assert said(cluster, "audit").count("key.skip") == 1


def test_status_names_a_join_token_in_use_that_expires_soon(cluster, tmp_path):
    cluster.up()
    for ttl in ("1h", "15d", "13d"):
        token = cluster.shoal("token create", "--role", "router", "--uses", "unlimited", "--ttl", ttl).stdout.strip()
        assert "Join token" not in said(cluster)
        subprocess.run([BIN / "shoal", "join", token, "--name", f"pod-{ttl}", "--out", tmp_path / ttl], check=True)
    words = said(cluster)
    assert "last used by pod-13d, expires at" in words
    cluster.shoal("token remove", words.split("Join token ")[1][:12])
    assert "Join token" not in said(cluster)
