"""What the coordinators know outlives all of them: a backup brings back models, keys, budgets and what was spent."""

import contextlib
import json
import shutil
import signal
import subprocess
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import coordinators, join_coordinator, make_key
from tests.e2e.services import Service

LIMIT = 100000


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--routers", 2).up()
    yield cluster
    cluster.shoal("down", check=False)


def spent(cluster):
    done = cluster.shoal("budget show", "-o", "json", "--timeout", 60, check=False)
    return json.loads(done.stdout)[0]["spent"] if done.returncode == 0 else None


def awaited(cluster, *routers):
    """The ledgers of these, if they are the only ones that are waited for."""
    done = cluster.shoal("budget show", "-o", "json", "--timeout", 60, check=False)
    rows = json.loads(done.stdout)[0]["awaited"] if done.returncode == 0 else []
    return [row["ledger"] for row in rows] if [row["router"] for row in rows] == list(routers) else None


def test_all_coordinators_are_lost(cluster, tmp_path):
    public, file = make_key(tmp_path / "backup.key"), tmp_path / "state.backup"
    cluster.shoal("tenant add", "search")
    key = cluster.shoal("key create", "--tenant", "search").stdout.strip()
    cluster.shoal("budget set", "--tenant", "search", "--tokens-total", LIMIT, "--timeout", 60)
    client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0, timeout=120)

    def ask():
        try:
            return client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=8).usage.total_tokens
        except (openai.RateLimitError, openai.InternalServerError, openai.APIConnectionError):
            return 0

    told = wait_for("an answer", ask)
    cluster.shoal("backup", file, "--for", public, "--timeout", 60)
    assert " is intact: " in cluster.shoal("backup", file, "--verify", "--key", tmp_path / "backup.key").stdout
    told += wait_for("an answer that the backup does not know of", ask)
    cluster.shoal("tenant add", "later")
    cluster.down()
    for name in ("c1", "c2", "c3"):
        shutil.rmtree(cluster.folder / name)
    (cluster.folder / "r2/ledger").unlink()
    refused = cluster.shoal("restore", file, "--key", tmp_path / "backup.key", check=False)
    assert (refused.returncode, "Nothing was done: pass --yes to confirm" in refused.stderr) == (1, True)
    assert "routers bring back later revocations" in refused.stderr
    assert "members go back" in cluster.shoal("restore", file, "--key", tmp_path / "backup.key", "--yes").stderr
    cluster.up()
    tenants = json.loads(cluster.shoal("tenant ls", "-o", "json", "--timeout", 60).stdout)
    assert [tenant["name"] for tenant in tenants] == ["default", "search"]
    [ledger] = wait_for("the one that has lost its ledger", lambda: awaited(cluster, "r2"))
    release = cluster.shoal("budget release", ledger, check=False)
    if release.returncode != 0:
        assert "Nothing was done: pass --accept 0.00 to confirm" in release.stderr
        cluster.shoal("budget release", ledger, "--accept", "0.00")
    told += wait_for("an answer, once all routers have said what they hold", ask)
    wait_for("all that was spent", lambda: spent(cluster) == told)


def test_a_restore_on_another_disk_says_what_is_to_decide(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1)
    public, file = make_key(tmp_path / "backup.key"), tmp_path / "state.backup"

    def ask():
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=120)
        return client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=8)

    try:
        cluster.up()
        unnamed = cluster.shoal("backup", file, check=False)
        assert (unnamed.returncode, "shoal identity" in unnamed.stderr) == (2, True)
        cluster.shoal("budget set", "--tenant", "default", "--tokens-total", LIMIT, "--timeout", 60)
        cluster.shoal("backup", file, "--for", public, "--timeout", 60)
        cluster.down()
        (cluster.folder / "r1").rename(tmp_path / "old disk")
        shutil.copytree(tmp_path / "old disk", cluster.folder / "r1", symlinks=True)
        assert "budget release --awaited" in cluster.shoal("restore", file, "--key", tmp_path / "backup.key", "--yes").stderr
        cluster.up()
        with pytest.raises(openai.InternalServerError) as refused:
            ask()
        assert (refused.value.status_code, refused.value.code) == (503, "budget_unavailable")
        assert "restored from a backup" in refused.value.message
        assert cluster.status()["awaited"] == ["r1"]
        assert "shoal budget release --awaited" in cluster.shoal("status", check=False).stdout
        unconfirmed = cluster.shoal("budget release", "--awaited", check=False)
        assert (unconfirmed.returncode, f"{LIMIT} tokens. Nothing was done" in unconfirmed.stderr) == (1, True)
        cluster.shoal("budget release", "--awaited", "--yes", "--timeout", 60)
        assert ask().usage.total_tokens > 0
        assert cluster.status()["awaited"] == []
    finally:
        cluster.shoal("down", check=False)


def test_a_backup_from_before_other_restores_is_obeyed(tmp_path, tiny_model):
    """Routers and agents have heard a higher incarnation than any that follows from the first backup."""
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1)
    public, first, second = make_key(tmp_path / "backup.key"), tmp_path / "first.backup", tmp_path / "second.backup"

    def restore(file):
        cluster.down()
        cluster.shoal("restore", file, "--key", tmp_path / "backup.key", "--yes")
        cluster.up()

    def ask(key):
        client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0, timeout=120)
        with contextlib.suppress(openai.RateLimitError, openai.InternalServerError):
            return client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=8).usage.total_tokens
        return 0

    try:
        cluster.up()
        cluster.shoal("budget set", "--tenant", "default", "--tokens-total", LIMIT, "--timeout", 60)
        told = wait_for("an answer", lambda: ask(cluster.api_key))
        wait_for("what was spent", lambda: spent(cluster) == told)
        cluster.shoal("backup", first, "--for", public, "--timeout", 60)
        restore(first)
        cluster.shoal("backup", second, "--for", public, "--timeout", 60)
        restore(second)
        told += wait_for("an answer that the first backup does not know of", lambda: ask(cluster.api_key))
        restore(first)
        key = cluster.shoal("key create", "--tenant", "default", "--timeout", 60).stdout.strip()
        told += wait_for("an answer for a new key", lambda: ask(key))
        wait_for("all that was spent", lambda: spent(cluster) == told)
    finally:
        cluster.shoal("down", check=False)


def test_restores_in_one_second_keep_every_state(cluster, tmp_path):
    public, file = make_key(tmp_path / "backup.key"), tmp_path / "state.backup"
    cluster.shoal("backup", file, "--for", public, "--timeout", 60)
    cluster.down()
    for _ in range(5):
        cluster.shoal("restore", file, "--key", tmp_path / "backup.key", "--yes")
    times = [{folder.name.split("-")[1] for folder in cluster.folder.glob(f"c{i}.before-*")} for i in (1, 2, 3)]
    assert len(times[0]) == 5 and times[0] == times[1] == times[2]


@pytest.mark.parametrize("damaged", [False, True], ids=["whole", "damaged"])
@pytest.mark.long
def test_one_disk_is_left(tmp_path: Path, tiny_model: Path, monkeypatch: pytest.MonkeyPatch, damaged: bool) -> None:
    """By the steps of the manual. The survivor has a snapshot, entries after it, and a file of usage."""
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1)
    operator = Cluster(tmp_path / "operator", tiny_model)  # of programs that no supervisor runs
    public, file, keys = make_key(tmp_path / "backup.key"), tmp_path / "salvaged.backup", cluster.folder / "keys"
    services = {name: Service(tmp_path, name, identity=keys / f"{name}.key", members=keys / "members.json",
                              state=cluster.folder / name) for name in ("c1", "c2", "c3", "r1", "n1")}
    survivor, held = services["c2"], cluster.folder / "c2/usage/usage-0001"

    def offline(*words: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*survivor.words, *map(str, words)], capture_output=True, text=True, timeout=60)

    def used(asker: Cluster) -> int | None:
        done = asker.shoal("cost", "--since", "2d", "-o", "json", check=False)
        return json.loads(done.stdout)["total"]["output_tokens"] if done.returncode == 0 else None

    try:
        cluster.up()
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60)
        told = client.completions.create(model="tiny", prompt="They swim", max_tokens=8).usage.completion_tokens
        wait_for("the usage", lambda: used(cluster) == told)
        cluster.down()
        shutil.copytree(keys, operator.folder / "keys")
        monkeypatch.setenv("SHOAL_CLOCK_AHEAD_S", "3700")
        for name in ("c1", "c2"):  # without c3, nothing is acknowledged that c2 does not have
            services[name].start("--snapshot-entries", 16).hear("READY=1")
        wait_for("an hour that is over", held.exists)
        for _ in range(2):  # the first may have been under way
            before = set(cluster.folder.glob("c2/snapshot-*"))
            wait_for("a snapshot, for which each read adds an entry",
                     lambda before=before: operator.status() and set(cluster.folder.glob("c2/snapshot-*")) - before)
        last = operator.shoal("price set", "tiny", "--output", "7.25", "--timeout", 60, check=False)
        assert last.returncode == 6, last.stderr  # done, and no router is there to confirm it
        assert "status=busy" in offline("--salvage", file, "--salvage-for", public).stderr
        for name in ("c1", "c2"):
            services[name].stop(signal.SIGKILL)
        for name in ("c1", "c3"):
            shutil.rmtree(cluster.folder / name)

        if damaged:
            held.write_bytes(held.read_bytes()[:-1])
        salvage = offline("--salvage", file, "--salvage-for", public)
        assert salvage.returncode == 0 and ("event=usage_damaged" in salvage.stderr) == damaged, salvage.stderr
        operator.shoal("backup", file, "--verify", "--key", tmp_path / "backup.key")
        (cluster.folder / "c2").rename(cluster.folder / "c2.before")
        members = json.loads((keys / "members.json").read_text())
        members["coordinators"] = [one for one in members["coordinators"] if one["name"] == "c2"]
        (tmp_path / "members.json").write_text(json.dumps(members))
        survivor.write(members=tmp_path / "members.json")
        assert offline("--restore", file, "--restore-key", tmp_path / "backup.key").returncode == 0
        survivor.start().hear("READY=1")
        services["c4"] = join_coordinator(operator, tmp_path / "c4", "c4", free_port())
        services["c4"].start().hear("READY=1", 60)
        wait_for("two that vote", lambda: {name: role for name, (role, _) in coordinators(operator).items()}
                 == {"c2": "votes", "c4": "votes"})
        assert "7.25" in operator.shoal("price ls", "--timeout", 60).stdout
        wait_for("the usage of before", lambda: used(operator) == (0 if damaged else told))
        services["n1"].write(no_preflight="true")
        services["n1"].start()  # these two know only of the former three
        services["r1"].start("--listen", cluster.url.split("/")[2]).hear("READY=1", 60)
        operator.ready(1)
        operator.shoal("tenant add", "later", "--timeout", 60)  # ends when the router knows of it
    finally:
        for service in services.values():
            service.stop()
        cluster.shoal("down", check=False)


def test_what_can_not_be_read_is_refused(cluster, tmp_path):
    public, file = make_key(tmp_path / "backup.key"), tmp_path / "state.backup"
    make_key(tmp_path / "other.key")
    cluster.shoal("backup", file, "--for", public, "--timeout", 60)

    def fault(key="backup.key"):
        done = cluster.shoal("backup", file, "--verify", "--key", tmp_path / key, check=False)
        return done.returncode, done.stderr

    assert fault("other.key") == (1, f"shoal backup: {file} was encrypted for another key\n")
    whole = file.read_bytes()
    file.write_bytes(whole[:-1])
    assert fault() == (1, f"shoal backup: {file} is cut short\n")
    file.write_bytes(whole[:-9] + bytes([whole[-9] ^ 1]) + whole[-8:])
    assert fault() == (1, f"shoal backup: {file} is damaged\n")
    file.write_bytes(b"anything")
    assert fault() == (1, f"shoal backup: {file} is not a shoal backup\n")
    running = cluster.shoal("restore", file, "--key", tmp_path / "backup.key", "--yes", check=False)
    assert (running.returncode, "the cluster is running" in running.stderr) == (1, True)
