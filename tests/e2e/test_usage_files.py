"""What tenants used outlives the hour: in files that are equal on every coordinator, which mend each other's."""

import json

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for


def test_closed_hours_lie_in_equal_files(tmp_path, tiny_model, monkeypatch):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1)
    held = {name: cluster.folder / name / "usage/usage-0001" for name in ("c1", "c2", "c3")}

    def used():
        """None where the sums lack something."""
        done = cluster.shoal("cost", "--since", "2d", "-o", "json", check=False)
        assert done.returncode == 0 or "usage-0001" in done.stderr, done.stderr
        total = json.loads(done.stdout)["total"]
        return (total["requests"], total["input_tokens"], total["output_tokens"]) if done.returncode == 0 else None

    def node_hours():
        """By the hour: whether what the node computed, and what it stood idle, has a price."""
        done = cluster.shoal("cost", "--since", "2d", "--by", "hour,node", "-o", "json", check=False)
        rows = json.loads(done.stdout)["rows"] if done.returncode == 0 else []
        return {(row["hour"], row["model"]) for row in rows if row["node"] == "n1" and float(row["amount"]) > 0}

    def equal():
        files = {path.read_bytes() if path.exists() else b"" for path in held.values()}
        return files.pop() if len(files) == 1 else b""

    try:
        cluster.up()
        cluster.shoal("node set", "n1", "--price", "2.10")
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60)
        usages = [client.completions.create(model="tiny", prompt="a" * n, max_tokens=4).usage for n in (1, 2, 3)]
        told = (3, sum(usage.prompt_tokens for usage in usages), sum(usage.completion_tokens for usage in usages))
        wait_for("the usage", lambda: used() == told)
        wait_for("what the node did", lambda: {"tiny", None} <= {model for _, model in node_hours()})
        cluster.down()
        monkeypatch.setenv("SHOAL_CLOCK_AHEAD_S", "3700")
        cluster.up()
        whole = wait_for("equal files", equal)
        wait_for("the usage of an hour that is over", lambda: used() == told)
        wait_for("the node's next hour", lambda: len({hour for hour, _ in node_hours()}) > 1)

        def leaders_file():
            return held[wait_for("a leader", cluster.leader)]

        def found():
            """Only the coordinator that is asked looks: once more where another one has come to lead."""
            leaders_file().write_bytes(whole[: len(whole) // 2])
            return used() is None

        wait_for("the damage", found)
        wait_for("a mended file", lambda: used() == told and leaders_file().read_bytes().startswith(whole))
        assert sum(row["requests"] for row in client.get("/usage", cast_to=object)["data"]) == 3
        for path in held.values():
            path.write_bytes(b"")
        with pytest.raises(openai.InternalServerError, match="can't read some rows"):
            client.get("/usage", cast_to=object)
    finally:
        cluster.shoal("down", check=False)
