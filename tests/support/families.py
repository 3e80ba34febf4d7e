#!/usr/bin/env python3
"""Tiny models of each family with their logits, made by transformers, and the same weights as a GGUF.

    families.py make OUT [NAME]...  # writes OUT/NAME for the models below; needs transformers and torch, once
    families.py forms FOLDERS OUT   # what others make of each folder; needs numpy only: OUT/NAME.gguf, as a converter
                                    # writes it, the same in two parts, and OUT/NAME-part, a model that sees, too

A folder is what a publisher uploads (config.json and tensors in the form that the family's models are published
in), with expected.safetensors beside it: `ids` and, for every position, the `logits` behind it. The weights are
random, but loud enough that every part of a layer shows in the logits; sizes are odd, windows short.
"""

import copy
import json
import re
import sys
from pathlib import Path
from typing import Any

import numpy as np

sys.path.insert(0, str(Path(__file__).parent))
import family_gguf  # noqa: E402
import model_files  # noqa: E402
from family_gguf import Config, Tensors, read_tensors  # noqa: E402



def common(config: Config) -> Config:
    if "text_config" in config:
        return config
    return {"vocab_size": 47, "max_position_embeddings": 1024, "rms_norm_eps": 1e-6, "torch_dtype": "float32",
            "bos_token_id": None, "eos_token_id": 1, "pad_token_id": None, **config}


def llama(scaling: Config) -> Config:
    return {"model_type": "llama", "architectures": ["LlamaForCausalLM"], "hidden_size": 24, "intermediate_size": 20,
            "num_hidden_layers": 2, "num_attention_heads": 2, "num_key_value_heads": 1, "hidden_act": "silu",
            "head_dim": 16, "rope_theta": 10000.0, "rope_scaling": scaling, "tie_word_embeddings": False}


# Besides what `common` says. What is missing here is missing in published files, too.
MODELS: dict[str, Config] = {
    "qwen2": {
        "model_type": "qwen2", "architectures": ["Qwen2ForCausalLM"], "hidden_size": 28, "intermediate_size": 46,
        "num_hidden_layers": 4, "num_attention_heads": 7, "num_key_value_heads": 1, "hidden_act": "silu",
        "rope_theta": 1000000.0, "sliding_window": 8, "use_sliding_window": True, "max_window_layers": 2,
        "tie_word_embeddings": True,
    },
    "mistral": {
        "model_type": "mistral", "architectures": ["MistralForCausalLM"], "hidden_size": 36, "intermediate_size": 50,
        "num_hidden_layers": 3, "num_attention_heads": 3, "num_key_value_heads": 3, "head_dim": 10,
        "hidden_act": "silu", "rope_theta": 10000.0, "sliding_window": 8, "tie_word_embeddings": False,
    },
    "qwen3": {
        "model_type": "qwen3", "architectures": ["Qwen3ForCausalLM"], "hidden_size": 30, "intermediate_size": 37,
        "num_hidden_layers": 3, "num_attention_heads": 6, "num_key_value_heads": 2, "head_dim": 10,
        "hidden_act": "silu", "attention_bias": True, "max_position_embeddings": 1024, "sliding_window": 8,
        "use_sliding_window": True, "max_window_layers": 1, "tie_word_embeddings": False,
        "rope_parameters": {"rope_theta": 1000000.0, "rope_type": "default"},
    },
    "gemma3": {
        "model_type": "gemma3_text", "architectures": ["Gemma3ForCausalLM"], "hidden_size": 30,
        "intermediate_size": 16, "num_hidden_layers": 7, "num_attention_heads": 3, "num_key_value_heads": 1,
        "head_dim": 12, "hidden_activation": "gelu_pytorch_tanh", "query_pre_attn_scalar": 20, "sliding_window": 8,
        "rope_theta": 1000000.0, "rope_local_base_freq": 10000.0, "final_logit_softcapping": 30.0,
        "rope_scaling": {"factor": 8.0, "rope_type": "linear"},
    },
    "smollm3": {
        "model_type": "smollm3", "architectures": ["SmolLM3ForCausalLM"], "hidden_size": 24, "intermediate_size": 20,
        "num_hidden_layers": 5, "num_attention_heads": 4, "num_key_value_heads": 2, "hidden_act": "silu",
        "rope_theta": 2000000.0, "no_rope_layers": [1, 1, 1, 0, 1],
    },
    # Rotations, each in a model of two layers.
    "llama-linear": llama({"rope_type": "linear", "factor": 4.0}),
    "llama-llama3": llama({"rope_type": "llama3", "factor": 8.0, "low_freq_factor": 1.0, "high_freq_factor": 4.0,
                           "original_max_position_embeddings": 128}),
    "llama-yarn": llama({"rope_type": "yarn", "factor": 8.0, "original_max_position_embeddings": 128}),
    "llama-yarn-scaled": llama({"rope_type": "yarn", "factor": 8.0, "original_max_position_embeddings": 128,
                                "beta_fast": 16, "mscale": 1.2, "mscale_all_dim": 0.7}),
    "llama-dynamic": llama({"rope_type": "dynamic", "factor": 2.0}),
}
PLAIN = sorted(MODELS)  # in float32, with layers of attention and a dense part: those that reference.py computes


def shape(model_type: str, architecture: str, layers: int, heads: int, kv_heads: int, **more: Any) -> Config:
    return {"model_type": model_type, "architectures": [architecture], "torch_dtype": "bfloat16", "hidden_size": 30,
            "intermediate_size": 22, "num_hidden_layers": layers, "num_attention_heads": heads,
            "num_key_value_heads": kv_heads, "tie_word_embeddings": False, **more}


def seeing(model_type: str, text: Config, vision: Config) -> Config:
    """A model with a tower for images, whose text part is `text`."""
    text = common(text)
    return {"model_type": model_type, "architectures": text.pop("architectures"), "text_config": text,
            "vision_config": vision, "tie_word_embeddings": text["tie_word_embeddings"], "torch_dtype": "bfloat16"}


def phi3(original: int, pairs: int, **more: Any) -> Config:
    factors = {"short_factor": [1 + i / 8 for i in range(pairs)], "long_factor": [1.5 + i * i for i in range(pairs)]}
    return shape("phi3", "Phi3ForCausalLM", 3, 3, 1, hidden_size=48, rope_theta=10000.0,
                 original_max_position_embeddings=original, rope_scaling={"type": "longrope", **factors}, **more)


def qwen35(model_type: str, architecture: str, key_heads: int, **more: Any) -> Config:
    kinds = ["linear_attention", "linear_attention", "full_attention", "linear_attention", "full_attention"]
    rope = {"rope_type": "default", "rope_theta": 10000000, "partial_rotary_factor": 0.25, "mrope_interleaved": True,
            "mrope_section": [2, 1, 1]}
    text = shape(f"{model_type}_text", architecture, 5, 4, 2, hidden_size=24, head_dim=32, attn_output_gate=True,
                 layer_types=kinds, full_attention_interval=4, linear_conv_kernel_dim=4, linear_key_head_dim=16,
                 linear_value_head_dim=16, linear_num_key_heads=key_heads, linear_num_value_heads=2 * key_heads,
                 mtp_num_hidden_layers=1, mtp_use_dedicated_embeddings=False, rope_parameters=rope, **more)
    if "num_experts" in text:
        del text["intermediate_size"]
    return seeing(model_type, text, {**QWEN_TOWER, "model_type": model_type, "deepstack_visual_indexes": []})


def gemma4(kinds: str, heads: int, kv_heads: int, **more: Any) -> Config:
    """`kinds` has a letter for each layer: w for a window, g for global."""
    rope = {"full_attention": {"rope_type": "proportional", "partial_rotary_factor": 0.25, "rope_theta": 1000000.0},
            "sliding_attention": {"rope_type": "default", "rope_theta": 10000.0}}
    text = shape("gemma4_text", "Gemma4ForConditionalGeneration", len(kinds), heads, kv_heads, hidden_size=24,
                 head_dim=16, hidden_activation="gelu_pytorch_tanh", final_logit_softcapping=30.0, sliding_window=20,
                 layer_types=["sliding_attention" if kind == "w" else "full_attention" for kind in kinds],
                 rope_parameters=rope, tie_word_embeddings=True, vocab_size_per_layer_input=47, pad_token_id=0, **more)
    tower = {"model_type": "gemma4_vision", "hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1,
             "patch_size": 2, "position_embedding_size": 4}
    return seeing("gemma4", text, tower)


def gpt_oss(layers: int, **more: Any) -> Config:
    rope = {"rope_type": "yarn", "factor": 8.0, "beta_fast": 32.0, "beta_slow": 1.0, "truncate": False,
            "original_max_position_embeddings": 128}
    return shape("gpt_oss", "GptOssForCausalLM", layers, 4, 2, head_dim=16, attention_bias=True, sliding_window=20,
                 layer_types=[("sliding_attention", "full_attention")[i % 2] for i in range(layers)],
                 num_local_experts=6, num_experts_per_tok=3, experts_per_token=3, swiglu_limit=7.0, rope_theta=150000,
                 rope_scaling=rope, **more)


def latent(model_type: str, architecture: str, **more: Any) -> Config:
    return shape(model_type, architecture, 3, 3, 3, **{
        "q_lora_rank": 20, "kv_lora_rank": 32, "qk_nope_head_dim": 16, "qk_rope_head_dim": 8, "v_head_dim": 16,
        "first_k_dense_replace": 1, "moe_intermediate_size": 10, "n_routed_experts": 6, "n_shared_experts": 1,
        "num_experts_per_tok": 3, "n_group": 1, "topk_group": 1, "topk_method": "noaux_tc", "norm_topk_prob": True,
        "num_nextn_predict_layers": 1, **more})


def yarn(beta_fast: float) -> Config:
    return {"type": "yarn", "factor": 8.0, "original_max_position_embeddings": 128, "beta_fast": beta_fast,
            "beta_slow": 1.0, "mscale": 1.0, "mscale_all_dim": 1.0}


QWEN_TOWER = {"depth": 1, "hidden_size": 8, "intermediate_size": 8, "num_heads": 1, "out_hidden_size": 24,
              "patch_size": 2, "num_position_embeddings": 4}
GRANITE = {"attention_multiplier": 0.2, "embedding_multiplier": 1.7, "residual_multiplier": 0.6, "logits_scaling": 3.0,
           "rope_theta": 1500000.0, "rope_scaling": None, "tie_word_embeddings": True}

MODELS |= {
    "qwen3-vl": seeing("qwen3_vl", shape(
        "qwen3_vl_text", "Qwen3VLForConditionalGeneration", 3, 4, 2, hidden_size=24, head_dim=12, rope_theta=5000000,
        rope_scaling={"rope_type": "default", "mrope_interleaved": True, "mrope_section": [2, 2, 2]},
        tie_word_embeddings=True), {**QWEN_TOWER, "model_type": "qwen3_vl", "deepstack_visual_indexes": [0]}),
    "ministral3": seeing("mistral3", shape(
        "ministral3", "Mistral3ForConditionalGeneration", 3, 4, 2, head_dim=12, sliding_window=None,
        rope_parameters={**yarn(32.0), "rope_type": "yarn", "rope_theta": 1000000.0, "factor": 16.0,
                         "original_max_position_embeddings": 64, "llama_4_scaling_beta": 0.1}),
        {"model_type": "pixtral", "hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "patch_size": 2,
         "num_attention_heads": 1, "head_dim": 8, "image_size": 4}),
    "granite": shape("granite", "GraniteForCausalLM", 3, 3, 1, **GRANITE),
    "phi3": phi3(256, 8, sliding_window=24),  # the text is shorter than the original context
    "phi3-long": phi3(128, 6, partial_rotary_factor=0.75, tie_word_embeddings=True),  # as Phi-4-mini
    "mixtral": shape("mixtral", "MixtralForCausalLM", 3, 3, 1, num_local_experts=5, num_experts_per_tok=2,
                     rope_theta=1000000.0, sliding_window=None),
    "qwen3-moe": shape("qwen3_moe", "Qwen3MoeForCausalLM", 3, 4, 2, head_dim=12, rope_theta=1000000.0, num_experts=7,
                       num_experts_per_tok=3, moe_intermediate_size=13, norm_topk_prob=True, decoder_sparse_step=1,
                       mlp_only_layers=[]),
    # With a dense layer, and shares that are not renormalised: a GGUF can say neither.
    "qwen3-moe-mixed": shape("qwen3_moe", "Qwen3MoeForCausalLM", 3, 4, 2, head_dim=12, rope_theta=1000000.0,
                             num_experts=4, num_experts_per_tok=2, moe_intermediate_size=13, mlp_only_layers=[1]),
    "granite-moe": shape("granitemoe", "GraniteMoeForCausalLM", 3, 3, 1, intermediate_size=14, num_local_experts=7,
                         num_experts_per_tok=3, **GRANITE),
    "qwen35": qwen35("qwen3_5", "Qwen3_5ForConditionalGeneration", 3, tie_word_embeddings=True),
    "qwen35-moe": qwen35("qwen3_5_moe", "Qwen3_5MoeForConditionalGeneration", 2, num_experts=5, num_experts_per_tok=2,
                         moe_intermediate_size=10, shared_expert_intermediate_size=14),
    # As E2B: an embedding for each layer; the last two layers read others' keys and values, and are twice as wide.
    "gemma4": gemma4("wgwgwwg", 4, 2, global_head_dim=32, hidden_size_per_layer_input=6, num_kv_shared_layers=2,
                     use_double_wide_mlp=True, attention_k_eq_v=False, num_global_key_value_heads=None),
    # As 26B-A4B: experts beside the dense part; the global layer has heads of 512, and one matrix for keys and values.
    "gemma4-moe": gemma4("wwg", 2, 2, global_head_dim=512, hidden_size_per_layer_input=0, num_kv_shared_layers=0,
                         attention_k_eq_v=True, num_global_key_value_heads=1, enable_moe_block=True, num_experts=5,
                         top_k_experts=2, moe_intermediate_size=10),
    "gpt-oss": gpt_oss(3, intermediate_size=14),
    "gpt-oss-mxfp4": gpt_oss(2, hidden_size=64, intermediate_size=32, quantization_config={
        "quant_method": "mxfp4", "modules_to_not_convert": ["model.layers.*.self_attn", "model.layers.*.mlp.router",
                                                            "model.embed_tokens", "lm_head"]}),
    "deepseek3": latent("deepseek_v3", "DeepseekV3ForCausalLM", n_routed_experts=12, n_group=4, topk_group=2,
                        routed_scaling_factor=2.5, scoring_func="sigmoid", moe_layer_freq=1, rope_theta=10000,
                        rope_scaling=yarn(32)),
    # Its queries come from one matrix, as those of Moonshot's small models do.
    "kimi-k2": latent("kimi_k2", "DeepseekV3ForCausalLM", q_lora_rank=None, n_shared_experts=2, moe_layer_freq=1,
                      routed_scaling_factor=2.827, scoring_func="sigmoid", num_nextn_predict_layers=0,
                      rope_theta=50000.0, rope_scaling=yarn(1.0)),
    "glm4-flash": latent("glm4_moe_lite", "Glm4MoeLiteForCausalLM", v_head_dim=32, routed_scaling_factor=1.8,
                         partial_rotary_factor=1.0, rms_norm_eps=1e-5, rope_theta=1000000, rope_scaling=None),
}

# Of the text. Long where attention itself is new, so that it runs over several spans.
LENGTHS = {name: 600 if name in (*PLAIN, "gemma4", "gpt-oss", "deepseek3") else 160 for name in MODELS}


def weights(shapes: dict[str, tuple[int, ...]], norm: float, seed: int) -> Tensors:
    """Matrices that keep the size of what they multiply, norms around `norm`, small biases."""
    rng = np.random.default_rng(seed)
    out = {}
    for name, dims in sorted(shapes.items()):
        values = rng.standard_normal(dims)
        if name.endswith(("linear_attn.norm.weight", "scale", "layer_scalar")):
            values = 1 + values * 0.2
        elif "norm" in name:
            values = norm + values * 0.2
        elif name.endswith("correction_bias"):
            values = values * 0.1
        elif name.endswith("bias"):
            values = values * 0.5
        elif name.endswith("A_log"):
            values = values * 1.5 - 2.5  # some heads forget at once, some over a hundred tokens
        elif "embed" not in name and not name.endswith("sinks"):
            values = values * 1.5 / np.sqrt(dims[-1])
        out[name] = values.astype(np.float32)
    return out


def add_prediction_heads(text: Config, shapes: dict[str, tuple[int, ...]]) -> None:
    """Publishers' files have them, though transformers' models don't."""
    hidden, layers = text["hidden_size"], text["num_hidden_layers"]
    last = {name.partition(f".layers.{layers - 1}.")[2]: dims for name, dims in shapes.items()
            if f".layers.{layers - 1}." in name}
    if text.get("mtp_num_hidden_layers"):
        shapes |= {f"mtp.layers.0.{name}": dims for name, dims in last.items()}
        shapes |= {f"mtp.{name}.weight": (hidden,) for name in ("norm", "pre_fc_norm_embedding", "pre_fc_norm_hidden")}
        shapes["mtp.fc.weight"] = (hidden, 2 * hidden)
    if text.get("num_nextn_predict_layers"):
        last |= {f"{name}.weight": (hidden,) for name in ("enorm", "hnorm", "shared_head.norm")}
        last |= {f"{name}.weight": (text["vocab_size"], hidden) for name in ("embed_tokens", "shared_head.head")}
        last["eh_proj.weight"] = (hidden, 2 * hidden)
        shapes |= {f"model.layers.{layers}.{name}": dims for name, dims in last.items()}


def mxfp4(name: str, dims: tuple[int, ...], size: float) -> Tensors:
    """Random experts [count, columns, rows] in blocks of 32, with values of about `size`."""
    rng = np.random.default_rng(sum(name.encode()))
    blocks = (dims[0], dims[2], dims[1] // 32)
    exponent = 127 + round(np.log2(size / 3))
    return {f"{name}_blocks": rng.integers(0, 256, (*blocks, 16), np.uint8),
            f"{name}_scales": rng.integers(exponent - 1, exponent + 2, blocks, np.uint8)}


def publish(config: Config, name: str, array: np.ndarray) -> Tensors:
    """A tensor of transformers' model as the family's publisher stores it."""
    family = config["model_type"]
    if family == "mistral3":
        name = re.sub(r"^model\.", "", name).replace("language_model.", "language_model.model.")
        return {name.replace("lm_head", "language_model.lm_head"): array}
    if family == "gemma4" and "q_norm" in name:  # scores are not scaled
        return {name: array * 2 / np.sqrt(len(array))}
    if family in ("gemma4", "granite", "granitemoe") and name.endswith("embed_tokens.weight"):
        return {name: array / 4}  # else the model only repeats the last token, whatever went before
    if family == "gpt_oss" and name.endswith("_proj"):  # stored by columns; gate and up shall reach their limit
        size = (4 if "gate_up" in name else 0.15) / np.sqrt(array.shape[1])
        is_packed = "quantization_config" in config
        return mxfp4(name, array.shape, size) if is_packed else {name: array * size / array.std()}
    if family == "granitemoe":
        for own, stored in (("router", "router.layer"), ("experts.gate_up_proj", "input_linear.weight"),
                            ("experts.down_proj", "output_linear.weight")):
            name = name.replace(own, stored)
    gate, up, down = ("w1", "w3", "w2") if family == "mixtral" else ("gate_proj", "up_proj", "down_proj")
    if family == "mixtral":
        name = name.replace(".mlp.", ".block_sparse_moe.")
    start, is_experts, part = name.partition(".experts.")
    if not is_experts or (family in ("qwen3_5_moe", "gemma4", "gpt_oss") and not name.startswith("mtp.")):
        return {name: array}
    parts = {down: array} if part == "down_proj" else dict(zip((gate, up), np.split(array, 2, axis=1)))
    return {f"{start}.experts.{i}.{part}.weight": one for part, each in parts.items() for i, one in enumerate(each)}


def write_folder(name: str, config: Config, folder: Path) -> None:
    import safetensors.torch
    import torch
    import transformers

    text = config.get("text_config", config)
    kind = getattr(transformers, config["architectures"][0])
    given = {key: value for key, value in config.items() if key not in ("model_type", "quantization_config")}
    with torch.device("meta"):
        state = kind(kind.config_class(**copy.deepcopy(given))).state_dict()
    shapes = {key: tuple(value.shape) for key, value in state.items()
              if not is_tower(key) or re.search(r"patch_(embed|conv)", key)}  # a sample of the tower will do
    if config.get("tie_word_embeddings", True):
        del shapes["lm_head.weight"]
    add_prediction_heads(text, shapes)
    norm = 0.0 if text["model_type"].startswith(("gemma3", "qwen3_5")) else 1.0  # theirs are stored less 1
    tensors = {}
    for key, array in weights(shapes, norm, sum(name.encode())).items():
        for stored, part in publish(config, key, array).items():
            is_exact = stored.endswith(("A_log", "linear_attn.norm.weight", "correction_bias"))
            dtype = torch.float32 if is_exact else getattr(torch, config["torch_dtype"])
            tensors[stored] = torch.tensor(part, dtype=torch.uint8 if part.dtype == np.uint8 else dtype)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "config.json").write_text(json.dumps(config, indent=1) + "\n")
    safetensors.torch.save_file(tensors, folder / "model.safetensors", {"format": "pt"})


def is_tower(name: str) -> bool:
    return re.search(r"vision|visual|multi_modal", name) is not None


def text_without_ties(model: Any, length: int, margin: float) -> tuple[np.ndarray, np.ndarray]:
    """Random ids and their logits. A token for which a router's last choice leads by less than `margin` of the
    spread of its scores is drawn again: there, rounding would choose another expert."""
    import torch

    class Routers(torch.overrides.TorchFunctionMode):
        def __torch_function__(self, function: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
            result = function(*args, **(kwargs or {}))
            if function in (torch.topk, torch.Tensor.topk) and args[0].ndim == 2:
                scores, chosen = -np.sort(-args[0].numpy()), result[0].shape[1]
                if chosen < scores.shape[1]:
                    spread = scores[:, 0] - np.where(np.isfinite(scores), scores, np.inf).min(axis=1)
                    near.extend(np.flatnonzero(scores[:, chosen - 1] - scores[:, chosen] < margin * spread))
            return result

    rng = np.random.default_rng(1)
    ids = rng.integers(0, 47, length)
    while True:
        near: list[int] = []
        with torch.no_grad(), Routers():
            logits = model(torch.from_numpy(ids)[None]).logits[0].numpy()
        if not near:
            return ids, logits
        ids[near] = rng.integers(0, 47, len(near))


def make(name: str, config: Config, folder: Path) -> None:
    import torch
    import transformers

    write_folder(name, config, folder)
    is_packed = "quantization_config" in config
    options = {"quantization_config": transformers.Mxfp4Config(dequantize=True)} if is_packed else {}
    kind = getattr(transformers, config["architectures"][0])
    if config["model_type"] == "kimi_k2":  # a name that transformers doesn't know
        options["config"] = kind.config_class(**copy.deepcopy({**config, "model_type": "deepseek_v3"}))
    model, report = kind.from_pretrained(
        folder, dtype=torch.float32, attn_implementation="eager", experts_implementation="eager",
        use_kernels=False, output_loading_info=True, **options)
    assert all(map(is_tower, report["missing_keys"])), report
    ids, logits = text_without_ties(model.float(), LENGTHS[name], 0.03 if is_packed else 0.005)
    expected = {"ids": ids.astype(np.float32), "logits": logits}
    model_files.write_safetensors(folder / "expected.safetensors", expected, "F16")
    size = sum(path.stat().st_size for path in folder.iterdir())
    print(f"{name}: {size} bytes, logits up to {np.abs(logits).max():.2f}")


def write_gguf(folder: Path, out: Path) -> None:
    """Whole, and in two parts."""
    metadata, tensors = family_gguf.convert(folder)
    model_files.write_gguf(out / f"{folder.name}.gguf", metadata, tensors)
    names = list(tensors)
    for part, (own, values) in enumerate([(names[:9], metadata), (names[9:], {})]):
        values.update({"split.no": model_files.U32(part), "split.count": model_files.U32(2)})
        path = out / f"{folder.name}-{part + 1:05}-of-00002.gguf"
        model_files.write_gguf(path, values, {name: tensors[name] for name in own})


def write_part(folder: Path, out: Path) -> None:
    """The folder as the text part of a model that has a tower of convolutions, too."""
    text = json.loads((folder / "config.json").read_text())
    config = {"architectures": ["SomeForConditionalGeneration"], "model_type": "some", "vision_config": {},
              "text_config": text, "tie_word_embeddings": text.get("tie_word_embeddings")}
    tensors = {f"language_model.{name}": array for name, array in read_tensors(folder / "model.safetensors").items()}
    tensors["vision_tower.patch.weight"] = np.zeros((2, 3, 4, 4), np.float32)
    out.mkdir(exist_ok=True)
    (out / "config.json").write_text(json.dumps(config))
    model_files.write_safetensors(out / "model.safetensors", tensors, "F32")


def main() -> None:
    if sys.argv[1:2] == ["make"] and len(sys.argv) >= 3:
        for name, config in MODELS.items():
            if len(sys.argv) == 3 or name in sys.argv[3:]:
                make(name, common(config), Path(sys.argv[2]) / name)
    elif sys.argv[1:2] == ["forms"] and len(sys.argv) == 4:
        for file in Path(sys.argv[2]).glob("*/config.json"):
            write_gguf(file.parent, Path(sys.argv[3]))
            if file.parent.name in PLAIN:
                write_part(file.parent, Path(sys.argv[3]) / f"{file.parent.name}-part")
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main()
