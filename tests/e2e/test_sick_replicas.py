"""Replicas that are up but of no use, on real engines and a real network. test_degrade.py has slow and wrong servers under load."""

import json
import re
from pathlib import Path

import openai
import pytest

from chaos.degrading.record import Record
from chaos.degrading.trial import PORT, Trial
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.lab import need_lab

pytestmark = pytest.mark.long


def damage_weights(pid, change):
    """In the engine's memory, where no checksum sees it."""
    mapping, = (line for line in Path(f"/proc/{pid}/maps").read_text().splitlines() if "weights" in line)
    begin, end = (int(address, 16) for address in mapping.split()[0].split("-"))
    with open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        memory.seek((begin + end) // 2)
        old = memory.read(4096)
        memory.seek((begin + end) // 2)
        memory.write(change(old))


def test_a_wrong_engine_is_replaced_and_its_blocks_end(tmp_path, slow_model):
    def ask():
        answer = client.completions.create(model=cluster.model_name, prompt=list(range(10, 110)), max_tokens=4, temperature=0, logprobs=1)
        return answer.choices[0].logprobs.token_logprobs, answer.usage.prompt_tokens_details.cached_tokens

    cluster = Cluster(tmp_path, slow_model, "--nodes=4", "--replicas=3", "--coordinators=1").up()
    try:
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        right = ask()[0]
        assert ask() == (right, 96)
        name, row = next(iter(cluster.rows("replica").items()))
        damage_weights(cluster.engine(row["node"]), lambda old: bytes(byte ^ 1 for byte in old))
        cluster.kill(cluster.child("r1"))  # a new router probes at once
        wait_for("the substitute", lambda: name not in (cluster.rows("replica") or [name]))
        cluster.ready(3)
        assert re.search(f"{name}.*differs from that of 2 other replicas", cluster.shoal("events").stdout)
        assert row["node"] not in [other["node"] for other in cluster.rows("replica").values()]
        assert [ask(), ask()] == [(right, 0), (right, 96)]

        cluster.shoal("model restart", cluster.model_name)
        assert ask() == (right, 0)
    finally:
        cluster.down()


def test_a_replica_behind_an_mtu_black_hole_gets_a_substitute(tmp_path):
    def replicas():
        return {row["node"]: row for row in json.loads(trial.shoal("status", "-o", "json"))["rows"] if row["role"] == "replica"}

    def is_replaced():
        prompts = [[number] * 1000 for number in range(10, 14)]
        assert len(client.completions.create(model="fish", prompt=prompts, max_tokens=2).choices) == 4
        return node not in replicas()

    need_lab()
    trial = Trial(tmp_path, Record("firewall", 3))
    try:
        trial.up()
        trial.shoal("model", "set", "fish", "--replicas=2")
        wait_for("an empty node", lambda: len(replicas()) == 2)
        client = openai.OpenAI(base_url=f"http://{trial.lab.hosts['r1']}:{PORT}/v1", api_key=trial.keys["default"], max_retries=0)
        node = min(replicas())
        for router in ("r1", "r2"):
            trial.lab.rules(node, {"input": "saddr"}, router, "meta length > 1400 drop")
        wait_for("the substitute", is_replaced)
        assert [row["state"] for row in replicas().values()] == ["ready"] * 2
        assert "MTU" in trial.shoal("events")
    finally:
        trial.lab.down()
