"""Who may, and who did: operators' access levels, and an audit log that outlives leaders, restarts and restores."""

import hashlib
import json
import subprocess
from datetime import datetime

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for


def shoal(*words):
    return subprocess.run([BIN / "shoal", *map(str, words)], capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 1)
    yield cluster.up()
    cluster.down()


def entries(cluster, *options):
    return json.loads(cluster.shoal("audit", "-o", "json", "--timeout", 30, *options).stdout)


def deeds(cluster, who):
    return [(one["action"], one["target"], one["status"]) for one in entries(cluster, "--who", who)]


def make_key(folder):
    return json.loads(shoal("identity", folder / "backup.key", "--name", "backup", "-o", "json").stdout)["key"]


def test_access_decides_and_refusals_are_recorded(cluster, tmp_path):
    token = cluster.shoal("token create", "--role", "operator", "--name", "rita", "--access", "read").stdout.strip()
    assert shoal("join", token, "--out", tmp_path).returncode == 0
    rita = Cluster(tmp_path, cluster.model)
    backup = ("backup", tmp_path / "backup", "--for", make_key(tmp_path))
    assert {one["name"]: one["access"] for one in json.loads(rita.shoal("member ls", "-o", "json").stdout)
            if one["access"]} == {"operator": "admin", "rita": "read"}
    for command in (("tenant add", "search"), ("coordinator transfer", "c1"), backup):
        refused = rita.shoal(*command, check=False)
        assert refused.returncode == 1 and "has read access" in refused.stderr, refused.stderr

    cluster.shoal("member set", "operator/rita", "--access", "operate")
    rita.shoal("tenant add", "search")
    key = rita.shoal("key create", "--tenant", "search", "--label", "ci").stdout.strip()
    rita.shoal("key set", "ci", "--scope", "view")
    assert "needs admin" in rita.shoal("member set", "operator/rita", "--access", "admin", check=False).stderr
    assert "last admin" in cluster.shoal("member set", "operator/operator", "--access", "read", check=False).stderr
    assert "scope: view" in rita.shoal("export").stdout

    wait_for("the refused transfer and backup", lambda: len(deeds(rita, "rita")) >= 6)
    assert [(action, status) for action, _, status in deeds(rita, "rita") if action != "coordinator.transfer"] == [
        ("tenant.add", "denied"), ("backup", "denied"), ("tenant.add", "ok"), ("key.create", "ok"), ("key.set", "ok"),
        ("member.set", "denied")]
    assert ("coordinator.transfer", "coordinator/c1", "denied") in deeds(rita, "operator/rita")
    assert ("member.join", "operator/rita", "ok") in deeds(rita, "coordinator")
    assert entries(rita, "--since", "2200-01-01") == [] and entries(rita, "--since", "1d") == entries(rita)
    shown = rita.shoal("audit").stdout
    print(shown)
    assert "access=operate" in shown and key not in shown and token not in shown


def test_an_export_is_verified_and_tampering_is_found(cluster, tmp_path):
    log = entries(cluster)
    head = cluster.shoal("audit", "--verify").stdout.strip()
    last = log[-1]
    texts = [last["previous"], last["sequence"], last["index"], int(datetime.fromisoformat(last["time"].replace("Z", "+00:00")).timestamp()),
             *(last[name] or "" for name in ("who", "action", "target", "detail", "status", "reason"))]
    assert head == f"{len(log)}:" + hashlib.sha256("".join(f"{text}\0" for text in texts).encode()).hexdigest()

    def verify(*parts):
        for number, part in enumerate(parts):
            (tmp_path / f"{number}.json").write_text(json.dumps(part))
        return shoal("audit", "--verify", "--head", head, *(tmp_path / f"{number}.json" for number in range(len(parts))))

    assert verify(log[:2], entries(cluster, "--after", 2)).stdout.strip() == head
    for tampered, finding in (([log[0], log[1] | {"who": "operator/x"}, *log[2:]], "entry 2 was changed"),
                              ([log[0], *log[2:]], "entry 2 is missing"), (log[:-1], "are missing"), ([1], "not an entry")):
        found = verify(tampered)
        assert found.returncode == 1 and finding in found.stderr, found.stderr
    assert "rewritten" in cluster.shoal("audit", "--verify", "--head", "1:" + "0" * 64, check=False).stderr


def test_the_log_outlives_its_leader_and_a_restore(cluster, tmp_path):
    head = cluster.shoal("audit", "--verify").stdout.strip()
    leader = cluster.leader()
    other = "c2" if leader == "c1" else "c1"
    cluster.shoal("coordinator transfer", other)
    cluster.shoal("audit", "--verify", "--head", head)
    cluster.shoal("backup", tmp_path / "backup", "--for", make_key(tmp_path))
    wait_for("both entries", lambda: deeds(cluster, "operator")[-2:] == [
        ("coordinator.transfer", f"coordinator/{other}", "ok"), ("backup", None, "ok")])
    cluster.down()
    cluster.shoal("restore", tmp_path / "backup", "--key", tmp_path / "backup.key", "--yes")
    cluster.up()
    cluster.shoal("audit", "--verify", "--head", head)
    assert ("restore", None, "ok") in deeds(cluster, "coordinator")
