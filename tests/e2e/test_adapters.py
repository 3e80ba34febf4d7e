"""LoRA adapters in `shoal run` and `shoal eval`: the logits of the merged model, and refusals by name."""

import json
import re
import subprocess

import numpy as np
import pytest

from tests.e2e.cluster import BIN
from tests.e2e.family_models import families, logprobs, with_tokenizer
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel, model_files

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
    ("tiny", "peft", {"alpha_pattern": {r"\d{2}\..*": 99, r".*?\.[^02-9]\.\w+\.(?:q|v)_proj$": 12}},
     lambda name: (12 if name.endswith(("1.self_attn.q_proj", "1.self_attn.v_proj")) else 6) / 4),
])
def test_logits_are_those_of_the_merged_model(bases, tmp_path, base, name, config, scale_of):
    adapter = TinyAdapter(MODEL, **config)
    adapter.merged(scale_of).write(tmp_path / "merged")
    path = adapter.write(tmp_path / name)
    assert divergence(bases / base, path, tmp_path / "merged", "--layout", "tp=2,pp=2") < 1e-7
    assert divergence(bases / base, path, bases / base) > 1e-2


def adapt_everything(base, out):
    """Writes an adapter on all of a folder's projections, and returns the merged tensors."""
    rng, pairs, stacks = np.random.default_rng(1), {}, set()
    tensors = families.read_tensors(base / "model.safetensors")
    config = json.loads((base / "config.json").read_text())
    layers = config.get("text_config", config)["num_hidden_layers"]
    for name, array in tensors.items():
        if array.ndim < 2 or re.search(rf"embed|lm_head|conv|bias|vis|layers\.{layers}\.", name):
            continue
        is_transposed = array.ndim == 3 and config["model_type"] == "gpt_oss"
        count, rows, columns = (1, *(array.swapaxes(1, 2) if is_transposed else array).shape)[-3:]
        a, b = (0.1 * rng.standard_normal(shape).astype(np.float32) for shape in ((count, 3, columns), (rows, 3, count)))
        tensors[name] = array + 2 * np.einsum("eri,ore->" + ("eio" if is_transposed else "eoi"), a, b).reshape(array.shape)
        module = "base_model.model." + name.rpartition(".")[0] + ".base_layer" * name.endswith("gate_up_proj")
        pairs |= {f"{module}.lora_A.weight": a.reshape(-1, columns), f"{module}.lora_B.weight": b.reshape(rows, -1)}
        stacks |= {name} if array.ndim == 3 else set()
    out.mkdir()
    (out / "adapter_config.json").write_text(json.dumps({"peft_type": "LORA", "r": 3, "lora_alpha": 6, "target_parameters": [*stacks]}))
    model_files.write_safetensors(out / "adapter_model.safetensors", pairs, "F32")
    return tensors


@pytest.mark.parametrize("family", ["phi3", "mixtral", "granite-moe", "qwen35", "qwen35-moe", "gemma4", "gemma4-moe", "gpt-oss",
                                    "deepseek3", "kimi-k2"])
def test_every_projection_is_adapted_in_both_formats_and_any_layout(tmp_path, family):
    base, merged = with_tokenizer(family, tmp_path / "base"), with_tokenizer(family, tmp_path / "merged")
    model_files.write_safetensors(merged / "model.safetensors", adapt_everything(base, tmp_path / "peft"), "F32")
    metadata, tensors = families.family_gguf.convert(base)
    words = TinyModel(1, Shape(alphabet=27, merges=10))
    words = TinyModel(1, Shape(alphabet=27, merges=10, padding=47 - words.vocab)).metadata()
    model_files.write_gguf(tmp_path / "base.gguf", metadata | {key: words[key] for key in words if "tokenizer" in key}, tensors)
    adapter = ("--adapter", tmp_path / "peft", "--threads")
    adapted = logprobs(base, *adapter, 1)
    assert adapted == pytest.approx(logprobs(merged), abs=2e-3)
    assert adapted == pytest.approx(logprobs(tmp_path / "base.gguf", *adapter, 3), abs=2e-3)
    assert adapted == logprobs(base, *adapter, 2, "--layout", "tp=2,pp=2")


def test_quantized_experts_are_adapted_alike_in_any_layout(tmp_path):
    base = with_tokenizer("gpt-oss-mxfp4", tmp_path / "base")
    adapter = TinyAdapter(MODEL, target_parameters=["experts.down_proj"])
    rng = np.random.default_rng(1)
    adapter.pairs = {"model.layers.0.mlp.experts": [0.1 * rng.standard_normal(shape, np.float32) for shape in ((24, 32), (64, 24))]}
    options = ("--adapter", adapter.write(tmp_path / "peft"), "--threads", 1)
    assert logprobs(base) != logprobs(base, *options) == logprobs(base, *options, "--layout", "tp=2")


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
           "kasa_config": {"beta": 1}, "layer_replication": [[0, 1]], "alora_invocation_tokens": [1], "peft_type": "LOHA",
           "init_lora_weights": "pissa_niter_4", "alpha_pattern": {"(?!q)._proj": 1}}


@pytest.mark.parametrize("adapter, words", [
    *((TinyAdapter(MODEL, **{key: value}), key) for key, value in REFUSED.items()),
    (TinyAdapter(MODEL, modules="lm_head"), "lm_head.lora_A.weight: only LoRA on"),
    (TinyAdapter(MODEL, r=8), "its rank is 4"),
    (TinyAdapter(TinyModel(3, Shape(ffn=32))), "for another model: its mlp."),
    (TinyAdapter(TinyModel(3, Shape(layers=4))), "for another model: it has a layer 3"),
    (TinyAdapter(MODEL, init_lora_weights="astra"), "init_lora_weights=astra"),
    (diverged(), "NaN"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_what_is_not_supported_is_refused_by_name(bases, tmp_path, adapter, words):
    done = shoal("run", bases / "tiny", "Once", "--adapter", adapter.write(tmp_path / "peft"))
    assert done.returncode != 0 and done.stdout == "" and words in done.stderr
