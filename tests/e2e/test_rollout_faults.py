"""No request fails, and no stream changes its version, when any process is killed in any phase of a rollout.

tests/engines/test_real_rollouts.py does the same with real models.
"""

import json

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.conftest import make_model
from tests.e2e.rollouts import Streams, deploy_under_kills


@pytest.mark.long
@pytest.mark.timeout(900)
def test_any_process_may_be_killed_in_any_phase(tmp_path, tmp_path_factory, tiny_model):
    new, golden = make_model(tmp_path_factory, "--seed", "4"), tmp_path / "set.jsonl"
    golden.write_text("".join(json.dumps({"prompt": f"fish {i}", "max_tokens": 2, "pattern": "^"}) + "\n" for i in range(400)))
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--coordinators", 3, "--routers", 2).up()
    try:
        with Streams(cluster, {"prompt": "The small fish", "max_tokens": 32, "ignore_eos": True}) as streams:
            old = streams.answer(0)
            rollout = deploy_under_kills(cluster, "--path", new, "--golden", golden, "--shadow", "50%", "--shadow-requests", 100,
                                         "--canary", "50%")
            assert rollout["state"] == "done" and rollout["steps"][1]["both"] == 400, rollout
            assert streams.answers | {old} == {old, streams.answer(1)} != {old}
    finally:
        cluster.down()
