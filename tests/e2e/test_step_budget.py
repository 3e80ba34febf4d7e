"""A model's step budget reaches its engines."""

from pathlib import Path

from tests.e2e.cluster import Cluster


def test_an_engine_gets_its_models_budget(tmp_path, tiny_model):
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1, "--step-budget", "0.25s").up()
    try:
        assert "--step-ms 250 " in Path(f"/proc/{cluster.engine('n1')}/cmdline").read_text().replace("\0", " ").replace("=", " ")
    finally:
        cluster.down()
