"""Promise: every family gives the same tokens after its engine is killed in the middle of its streams, and over ranks
and stages that are processes. The models are those of tests/support/families.py; their logits are checked in
tests/unit/worker/test_families.c."""

import os
import re
import sys
from pathlib import Path

import numpy as np
import pytest

from tests.e2e.cluster import ROOT, Cluster
from tests.e2e.family_models import FOLDERS, NAMES, with_tokenizer
from tests.e2e.kills import kill_round
from tests.e2e.streams import requests_of, run

sys.path.insert(0, str(ROOT / "tests/support"))
import families  # noqa: E402

TABLE = re.findall(r'\{\.name = "([^"]+)"', FOLDERS.with_suffix(".h").read_text())
ALWAYS = ("granite-moe", "qwen35")


def requests(cluster, count, max_tokens=60):
    rng = np.random.default_rng(1)
    start = rng.integers(2, 47, 40).tolist()
    for i, request in enumerate(requests_of(cluster, count, max_tokens=max_tokens)):
        yield {**request, "prompt": start[: 20 * (i % 3)] + rng.integers(2, 47, 1 + i % 9).tolist(), "ignore_eos": True}


def test_the_table_has_every_model():
    assert sorted(TABLE) == sorted(families.MODELS) == sorted(os.listdir(FOLDERS))


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name in ALWAYS else pytest.mark.long) for name in NAMES])
def test_streams_survive_a_killed_engine(tmp_path, name):
    cluster = Cluster(tmp_path / "cluster", with_tokenizer(name, tmp_path / name), "--context", 256).up()
    try:
        cluster.ready(2)
        undisturbed = run(cluster, requests(cluster, 40, 200))  # these models take a millisecond for a step
        assert len(set(undisturbed.texts)) > 20
        kill_round(cluster, undisturbed, "engine")
    finally:
        cluster.down()


@pytest.mark.long
@pytest.mark.parametrize("name", NAMES)
def test_ranks_and_stages_give_the_same_tokens(tmp_path, name):
    model, texts = with_tokenizer(name, tmp_path / name), []
    for number, layout in enumerate([(), ("--layout", "tp=2,pp=2")]):
        cluster = Cluster(tmp_path / f"cluster{number}", model, "--context", 256, "--replicas", 1, *layout).up()
        try:
            cluster.ready(1)
            texts += [run(cluster, requests(cluster, 8)).texts for _ in ("computed", "cached")]
        finally:
            cluster.down()
    assert texts == [texts[0]] * 4


def test_our_ggufs_are_the_converters(tmp_path):
    """$SHOAL_CONVERTED_FAMILIES has NAME.gguf from convert_hf_to_gguf.py --outtype bf16, with or without a tokenizer."""
    if "SHOAL_CONVERTED_FAMILIES" not in os.environ:
        pytest.skip("the converter's files are not here: SHOAL_CONVERTED_FAMILIES")
    gguf = pytest.importorskip("gguf")

    def keys(file):
        return {key: (field.types, field.contents()) for key, field in file.fields.items()
                if key == "general.architecture" or not key.startswith(("GGUF.", "general.", "tokenizer."))}

    paths = [path for path in Path(os.environ["SHOAL_CONVERTED_FAMILIES"]).glob("*.gguf") if path.stem in families.MODELS]
    assert paths
    for path in paths:
        families.write_gguf(FOLDERS / path.stem, tmp_path)
        ours, theirs = gguf.GGUFReader(tmp_path / path.name), gguf.GGUFReader(path)
        assert keys(ours) == keys(theirs)
        for a, b in zip(*(sorted(file.tensors, key=lambda tensor: tensor.name) for file in (ours, theirs)), strict=True):
            assert (a.name, a.tensor_type, list(a.shape)) == (b.name, b.tensor_type, list(b.shape))
            rounding = 3e-7 if a.name.endswith("ssm_a") else 0  # of an exponential
            assert np.allclose(a.data, b.data, rtol=rounding, atol=0), (path.name, a.name)
