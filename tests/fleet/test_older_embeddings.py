"""Embedding models that 0.3.0 deployed keep their vectors, bit for bit, until their operator switches them."""

import json
import shutil

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.embedders import ENCODERS, PROMPTS, embed, make, warnings
from tests.fleet.installed import built_release


def test_an_upgrade_changes_no_vector(tmp_path):
    cluster = Cluster(tmp_path / "state", make(tmp_path / "plain", {}), "--nodes", 1, "--replicas", 1, "--coordinators", 1)
    files = PROMPTS | {"sentence_bert_config.json": {"do_lower_case": True}, "tokenizer_config.json": {"model_max_length": 12}}
    make(tmp_path / "prompted", files)
    cased = {"tokenizer.json": json.loads((ENCODERS / "bert/tokenizer.json").read_text()),
             "tokenizer_config.json": {"tokenizer_class": "BertTokenizer", "do_lower_case": False}}
    shutil.rmtree(make(tmp_path / "flat", cased) / "1_Pooling")

    def vectors():
        return [embed(cluster, name, "Cod and eel and ray", normalize=False, prompt_name="query")
                for name in ("plain", "prompted", "flat")]

    cluster.bin = built_release("0.3.0") / "bin"
    cluster.up()
    try:
        for name in ("prompted", "flat"):
            cluster.shoal("model add", tmp_path / name)
        before = vectors()
        (tmp_path / "fleet.yaml").write_text(cluster.shoal("export").stdout)
        cluster.down()
        cluster.bin = BIN
        cluster.up().ready(3)
        wait_for("level 3", lambda: cluster.status()["format_level"] >= 3)
        cluster.shoal("apply", tmp_path / "fleet.yaml", "--prune", "--yes")
        cluster.shoal("model set", "prompted", "--keep-answers-s", 600)
        assert vectors() == before and "embedding_pipeline" not in cluster.shoal("export").stdout
        wait_for("a warning of two", lambda: "keeps the output of 0.3.0 for flat and 1 more" in warnings(cluster))

        cluster.shoal("model set", "flat", "--embedding-pipeline", "legacy")
        wait_for("a warning of one", lambda: "it ignores: default prompt" in warnings(cluster))
        cluster.shoal("model set", "prompted", "--embedding-pipeline", "full")
        wait_for("no warning", lambda: not warnings(cluster))
        assert embed(cluster, "prompted", "Cod") == embed(cluster, "plain", "tell cod")
    finally:
        cluster.down()
