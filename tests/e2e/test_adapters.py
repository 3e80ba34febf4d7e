"""LoRA adapters in `shoal run` and `shoal eval`: the logits of the merged model, and refusals by name."""

import json
import subprocess

import numpy as np
import pytest

from tests.e2e.cluster import BIN
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel

MODEL = TinyModel(3)


@pytest.fixture(scope="module")
def bases(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bases")
    for name in ("tiny", "tiny.gguf"):
        MODEL.write(folder / name)
    return folder


def shoal(*args):
    return subprocess.run([BIN / "shoal", *map(str, args), "--threads", "1"], capture_output=True, text=True,
                          stdin=subprocess.DEVNULL, check=False)


def divergence(base, adapter, reference, *options):
    done = shoal("eval", base, "--adapter", adapter, "--against", reference, "--context", 32, "--chunks", 2, "--kv-type", "f32",
                 "--against-kv-type", "f32", "-o", "json", *options)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["kl"]


@pytest.mark.parametrize("base, name, config, scale_of", [
    ("tiny", "peft", {}, lambda _: 6 / 4),
    ("tiny.gguf", "peft", {}, lambda _: 6 / 4),
    ("tiny", "lora.gguf", {}, lambda _: 6 / 4),
    ("tiny.gguf", "lora.gguf", {"modules": "k_proj"}, lambda _: 6 / 4),
    ("tiny", "peft", {"use_rslora": True}, lambda _: 6 / 2),
    ("tiny", "peft", {"alpha_pattern": {"proj": 99, r"^model\.layers\.1\.mlp\.up_proj": 2, "up_proj": 12}},
     lambda name: (2 if name.endswith("1.mlp.up_proj") else 12 if name.endswith("up_proj") else 6) / 4),
])
def test_logits_are_those_of_the_merged_model(bases, tmp_path, base, name, config, scale_of):
    adapter = TinyAdapter(MODEL, **config)
    adapter.merged(scale_of).write(tmp_path / "merged")
    path = adapter.write(tmp_path / name)
    assert divergence(bases / base, path, tmp_path / "merged", "--layout", "tp=2,pp=2") < 1e-7
    assert divergence(bases / base, path, bases / base) > 1e-2


def test_run_applies_it(bases, tmp_path):
    adapter = TinyAdapter(MODEL)
    adapter.merged(lambda _: 6 / 4).write(tmp_path / "merged")

    def answer(*args):
        return json.loads(shoal("run", *args, "Once", "-n", 12, "--ignore-eos", "--kv-type", "f32", "-o", "json").stdout)

    assert answer(bases / "tiny", "--adapter", adapter.write(tmp_path / "peft")) == answer(tmp_path / "merged") != answer(bases / "tiny")
    assert "is a LoRA adapter" in shoal("run", tmp_path / "peft", "Once").stderr
    assert "is not a LoRA adapter" in shoal("run", bases / "tiny", "Once", "--adapter", bases / "tiny.gguf").stderr
    assert "not on cuda" in shoal("run", bases / "tiny", "Once", "--adapter", tmp_path / "peft", "--device", "cuda").stderr


def diverged():
    adapter = TinyAdapter(MODEL)
    adapter.pairs["model.layers.2.mlp.up_proj"][1][5, 3] = np.nan
    return adapter


REFUSED = {"use_dora": True, "modules_to_save": ["lm_head"], "bias": "all", "lora_bias": True, "trainable_token_indices": [1],
           "target_parameters": ["x"], "layer_replication": [[0, 1]], "alora_invocation_tokens": [1], "peft_type": "LOHA",
           "init_lora_weights": "pissa_niter_4", "alpha_pattern": {"(q|k)_proj": 1}}


@pytest.mark.parametrize("adapter, words", [
    *((TinyAdapter(MODEL, **{key: value}), key) for key, value in REFUSED.items()),
    (TinyAdapter(MODEL, modules="lm_head"), "lm_head.lora_A.weight: only LoRA on"),
    (TinyAdapter(MODEL, r=8), "its rank is 4"),
    (TinyAdapter(TinyModel(3, Shape(ffn=32))), "for another model: its mlp."),
    (TinyAdapter(TinyModel(3, Shape(layers=4))), "for another model: it has a layer 3"),
    (diverged(), "NaN"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_what_is_not_supported_is_refused_by_name(bases, tmp_path, adapter, words):
    done = shoal("run", bases / "tiny", "Once", "--adapter", adapter.write(tmp_path / "peft"))
    assert done.returncode != 0 and done.stdout == "" and words in done.stderr
