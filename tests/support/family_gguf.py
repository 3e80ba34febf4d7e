"""The keys and tensors of the GGUF that llama.cpp's converter makes of a model folder, without a tokenizer.

Needs numpy only. tests/e2e/test_families.py compares the result with the converter's own files where they are at hand.
Matrices keep the folder's type. Gemma 3 and the Qwen models before Qwen3-VL get keys for their windows and scale that
published files lack.
"""

import json
import math
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
from model_files import F32, U32, Bools, Ints

Config = dict[str, Any]
Tensors = dict[str, np.ndarray]

ARCHITECTURES = {
    "mistral": "llama", "mixtral": "llama", "gemma3_text": "gemma3", "gemma4_text": "gemma4", "gpt_oss": "gpt-oss",
    "qwen3_vl_text": "qwen3vl", "qwen3_moe": "qwen3moe", "qwen3_5_text": "qwen35", "qwen3_5_moe_text": "qwen35moe",
    "ministral3": "mistral3", "deepseek_v3": "deepseek2", "kimi_k2": "deepseek2", "glm4_moe_lite": "deepseek2",
}
IN_PAIRS = ("llama", "smollm3", "mistral3", "granite", "granitemoe")


def read_tensors(path: Path) -> Tensors:
    """Of a safetensors file: U8 as it is, F32 and BF16 as float32."""
    data = path.read_bytes()
    start = 8 + int.from_bytes(data[:8], "little")
    header = json.loads(data[8:start])
    header.pop("__metadata__", None)
    out = {}
    for name, entry in header.items():
        kind = {"F32": "<f4", "F16": "<f2", "BF16": "<u2", "U8": "u1"}[entry["dtype"]]
        array = np.frombuffer(data, kind, math.prod(entry["shape"]), start + entry["data_offsets"][0])
        if entry["dtype"] == "BF16":
            array = (array.astype(np.uint32) << 16).view(np.float32)
        out[name] = array.reshape(entry["shape"])
    return out


def head_dim(config: Config) -> int:
    return int(config.get("head_dim", config["hidden_size"] // config["num_attention_heads"]))


def rope_of(config: Config) -> Config:
    rope = config.get("rope_parameters") or config.get("rope_scaling") or {}
    return {"rope_theta": config.get("rope_theta"), "rope_type": rope.get("type"), **rope.get("full_attention", rope)}


def predictors(config: Config) -> int:
    """The prediction heads that the file keeps: not DeepSeek's."""
    if config["model_type"] == "glm4_moe_lite":
        return int(config["num_nextn_predict_layers"])
    return int(config.get("mtp_num_hidden_layers", 0))


# Keys ------------------------------------------------------------------------------------------------------------

COUNTS = {
    "max_position_embeddings": "context_length", "hidden_size": "embedding_length",
    "intermediate_size": "feed_forward_length", "num_attention_heads": "attention.head_count",
    "num_key_value_heads": "attention.head_count_kv", "sliding_window": "attention.sliding_window",
    "num_local_experts": "expert_count", "num_experts": "expert_count", "n_routed_experts": "expert_count",
    "num_experts_per_tok": "expert_used_count", "top_k_experts": "expert_used_count",
    "moe_intermediate_size": "expert_feed_forward_length", "n_shared_experts": "expert_shared_count",
    "shared_expert_intermediate_size": "expert_shared_feed_forward_length", "n_group": "expert_group_count",
    "topk_group": "expert_group_used_count", "first_k_dense_replace": "leading_dense_block_count",
    "q_lora_rank": "attention.q_lora_rank", "kv_lora_rank": "attention.kv_lora_rank",
    "v_head_dim": "attention.value_length_mla", "qk_rope_head_dim": "rope.dimension_count",
    "linear_conv_kernel_dim": "ssm.conv_kernel", "linear_key_head_dim": "ssm.state_size",
    "linear_num_key_heads": "ssm.group_count", "linear_num_value_heads": "ssm.time_step_rank",
    "full_attention_interval": "full_attention_interval", "num_kv_shared_layers": "attention.shared_kv_layers",
    "hidden_size_per_layer_input": "embedding_length_per_layer_input",
    "original_max_position_embeddings": "rope.scaling.original_context_length",
}
NUMBERS = {
    "rms_norm_eps": "attention.layer_norm_rms_epsilon", "final_logit_softcapping": "final_logit_softcapping",
    "attention_multiplier": "attention.scale", "embedding_multiplier": "embedding_scale",
    "residual_multiplier": "residual_scale", "logits_scaling": "logit_scale",
    "routed_scaling_factor": "expert_weights_scale", "rope_theta": "rope.freq_base",
    "beta_fast": "rope.scaling.yarn_beta_fast", "beta_slow": "rope.scaling.yarn_beta_slow",
    "llama_4_scaling_beta": "attention.temperature_scale",
}


def lengths(key: int, value: int, ending: str = "") -> Config:
    return {f"attention.key_length{ending}": U32(key), f"attention.value_length{ending}": U32(value)}


def gemma4_keys(config: Config) -> Config:
    windowed = [kind == "sliding_attention" for kind in config["layer_types"]]
    near, far = config["head_dim"], config["global_head_dim"]
    out = {**lengths(far, far), **lengths(near, near, "_swa"), "attention.sliding_window_pattern": Bools(windowed),
           "rope.dimension_count": U32(far), "rope.dimension_count_swa": U32(near),
           "rope.freq_base_swa": F32(config["rope_parameters"]["sliding_attention"]["rope_theta"])}
    if config.get("use_double_wide_mlp"):
        shared, width = config["num_kv_shared_layers"], config["intermediate_size"]
        out["feed_forward_length"] = Ints([width] * (len(windowed) - shared) + [2 * width] * shared)
    if config["num_global_key_value_heads"]:
        heads = config["num_global_key_value_heads"], config["num_key_value_heads"]
        out["attention.head_count_kv"] = Ints(heads[each] for each in windowed)
    return out


def own_keys(arch: str, config: Config) -> Config:
    """What is more than a setting under another name."""
    rope = rope_of(config)
    out: Config = {}
    if arch in IN_PAIRS:
        out |= {"vocab_size": U32(config["vocab_size"]), "rope.dimension_count": U32(head_dim(config))}
    if arch == "gemma3":
        out["attention.scale"] = F32(config["query_pre_attn_scalar"] ** -0.5)
    elif arch == "gemma4":
        out |= gemma4_keys(config)
    elif arch == "gpt-oss":
        out |= {"expert_feed_forward_length": U32(config["intermediate_size"]),
                "rope.scaling.yarn_truncate": rope["truncate"]}
    elif arch == "mistral3":
        out["rope.scaling.yarn_log_multiplier"] = F32(rope["mscale_all_dim"])
    elif arch == "qwen3vl":
        out["n_deepstack_layers"] = U32(len(config["vision_config"]["deepstack_visual_indexes"]))
    elif arch == "phi3":
        original = config["original_max_position_embeddings"]
        magnitude = math.sqrt(1 + math.log(config["max_position_embeddings"] / original) / math.log(original))
        out |= {"rope.scaling.attn_factor": F32(magnitude), "rope.dimension_count": U32(2 * len(rope["long_factor"])),
                "attention.sliding_window": U32(config.get("sliding_window", 0))}
    elif arch.startswith("qwen35"):
        recurrent = [kind == "linear_attention" for kind in config["layer_types"]] + [False] * predictors(config)
        out |= {"attention.recurrent_layers": Bools(recurrent),
                "ssm.inner_size": U32(config["linear_num_value_heads"] * config["linear_value_head_dim"]),
                "rope.dimension_count": U32(config["head_dim"] * rope["partial_rotary_factor"])}
    elif arch == "deepseek2":
        rank, rotated = config["kv_lora_rank"], config["qk_rope_head_dim"]
        out |= {**lengths(rank + rotated, rank), "attention.key_length_mla": U32(config["qk_nope_head_dim"] + rotated),
                "attention.head_count_kv": U32(1), "vocab_size": U32(config["vocab_size"]),
                "expert_weights_norm": config["norm_topk_prob"]}
        if config.get("scoring_func") == "sigmoid":
            out["expert_gating_func"] = U32(2)
        if "mscale_all_dim" in rope:
            out["rope.scaling.yarn_log_multiplier"] = F32(0.1 * rope["mscale_all_dim"])
    return out


def metadata(arch: str, config: Config) -> Config:
    rope = rope_of(config)
    given = {key: value for key, value in {**config, **rope}.items() if value is not None}
    out: Config = {"block_count": U32(config["num_hidden_layers"] + predictors(config))}
    out |= {key: U32(given[name]) for name, key in COUNTS.items() if name in given}
    out |= {key: F32(given[name]) for name, key in NUMBERS.items() if name in given}
    if "head_dim" in config:
        out |= lengths(config["head_dim"], config["head_dim"])
    if predictors(config):
        out["nextn_predict_layers"] = U32(predictors(config))
    if rope["rope_type"] in ("linear", "yarn"):
        out |= {"rope.scaling.type": rope["rope_type"], "rope.scaling.factor": F32(rope["factor"])}
    if "mrope_section" in rope:
        out["rope.dimension_sections"] = Ints([*rope["mrope_section"], 0])
    return {"general.architecture": arch, "tokenizer.ggml.model": "none",
            **{f"{arch}.{key}": value for key, value in (out | own_keys(arch, config)).items()}}


# Tensors ---------------------------------------------------------------------------------------------------------

WHOLE = {"embed_tokens": "token_embd", "norm": "output_norm", "lm_head": "output",
         "embed_tokens_per_layer": "per_layer_token_embd", "per_layer_model_projection": "per_layer_model_proj",
         "per_layer_projection_norm": "per_layer_proj_norm"}
PARTS = {
    "input_layernorm": "attn_norm", "post_attention_layernorm": "ffn_norm", "pre_feedforward_layernorm": "ffn_norm",
    "post_feedforward_layernorm": "post_ffw_norm", "post_feedforward_layernorm_1": "post_ffw_norm_1",
    "post_feedforward_layernorm_2": "post_ffw_norm_2", "pre_feedforward_layernorm_2": "pre_ffw_norm_2",
    "per_layer_input_gate": "inp_gate", "per_layer_projection": "proj", "post_per_layer_input_norm": "post_norm",
    "layer_scalar": "layer_output_scale",
    # self_attn
    "q_proj": "attn_q", "k_proj": "attn_k", "v_proj": "attn_v", "o_proj": "attn_output", "qkv_proj": "attn_qkv",
    "q_norm": "attn_q_norm", "k_norm": "attn_k_norm", "sinks": "attn_sinks", "q_a_proj": "attn_q_a",
    "q_a_layernorm": "attn_q_a_norm", "q_b_proj": "attn_q_b", "kv_a_proj_with_mqa": "attn_kv_a_mqa",
    "kv_a_layernorm": "attn_kv_a_norm", "kv_b_proj": "attn_kv_b",
    # linear_attn
    "in_proj_qkv": "attn_qkv", "in_proj_z": "attn_gate", "in_proj_a": "ssm_alpha", "in_proj_b": "ssm_beta",
    "conv1d": "ssm_conv1d", "norm": "ssm_norm", "out_proj": "ssm_out",
    # mlp, block_sparse_moe
    "gate_proj": "ffn_gate", "up_proj": "ffn_up", "down_proj": "ffn_down", "gate_up_proj": "ffn_up",
    "gate": "ffn_gate_inp", "router": "ffn_gate_inp", "router.layer": "ffn_gate_inp", "router.proj": "ffn_gate_inp",
    "shared_expert_gate": "ffn_gate_inp_shexp", "experts.gate_up_proj": "ffn_gate_up_exps",
    "input_linear": "ffn_gate_up_exps", "output_linear": "ffn_down_exps",
    "experts.w1": "ffn_gate_exps", "experts.w3": "ffn_up_exps", "experts.w2": "ffn_down_exps",
    **{f"{module}.{part}_proj": f"ffn_{part}_{ending}" for part in ("gate", "up", "down")
       for module, ending in (("experts", "exps"), ("shared_expert", "shexp"), ("shared_experts", "shexp"))},
    # prediction heads
    "fc": "nextn.eh_proj", "pre_fc_norm_embedding": "nextn.enorm", "pre_fc_norm_hidden": "nextn.hnorm",
    **{part: "nextn." + part.replace(".", "_")
       for part in ("eh_proj", "enorm", "hnorm", "embed_tokens", "shared_head.norm", "shared_head.head")},
}
VECTORS = {"A_log": "ssm_a", "dt_bias": "ssm_dt.bias", "gate.e_score_correction_bias": "exp_probs_b.bias",
           "router.scale": "ffn_gate_inp.scale", "router.per_expert_scale": "ffn_down_exps.scale"}


def gguf_name(name: str, arch: str, layers: int) -> str:
    name = re.sub(r"^(model\.|language_model\.)+", "", name).replace("mtp.norm", "mtp.shared_head.norm")
    name = re.sub(r"^mtp\.(layers\.0\.)?", f"layers.{layers}.", name)
    match = re.fullmatch(r"layers\.(\d+)\.(?:(?:self_attn|linear_attn|mlp|block_sparse_moe)\.)?(.*)", name)
    if match is None:
        return WHOLE[name.removesuffix(".weight")] + ".weight"
    if match[2] in VECTORS:
        return f"blk.{match[1]}.{VECTORS[match[2]]}"
    part = re.sub(r"\.weight$|[._]bias$", "", match[2])
    is_post = part == "post_attention_layernorm" and arch.startswith(("gemma", "qwen35", "gpt-oss"))
    ending = "bias" if name.endswith("bias") else "weight"
    return f"blk.{match[1]}.{'post_attention_norm' if is_post else PARTS[part]}.{ending}"


def joined(tensors: Tensors) -> Tensors:
    """A layer's experts as one tensor; MXFP4 as blocks of a scale and 16 bytes with values i and i + 16 in each."""
    out = {}
    for name, array in tensors.items():
        start, is_one, part = name.partition(".experts.0.")
        if is_one:
            count = sum(other.startswith(f"{start}.experts.") and other.endswith(part) for other in tensors)
            out[f"{start}.experts.{part}"] = np.stack([tensors[f"{start}.experts.{i}.{part}"] for i in range(count)])
        elif name.endswith("_blocks"):
            name = name.removesuffix("_blocks")
            values = np.stack([array & 15, array >> 4], -1).reshape(*array.shape[:-1], 32)
            out[name] = np.concatenate([tensors[f"{name}_scales"][..., None], values[..., :16] | values[..., 16:] << 4], -1)
        elif not re.search(r"\.experts\.\d|_scales$|vision|visual", name):
            out[name] = array
    return out


def pairs(array: np.ndarray, size: int) -> np.ndarray:
    """Rows of each head from halves (i, i + d/2) to interleaved pairs (2i, 2i + 1)."""
    return array.reshape(-1, 2, size // 2, *array.shape[1:]).swapaxes(1, 2).reshape(array.shape)


def recurrent(config: Config, name: str, array: np.ndarray) -> np.ndarray:
    """Value heads go from next to the others of their key head to one of each key head in turn."""
    keys, values = config["linear_num_key_heads"], config["linear_num_value_heads"]

    def dealt(rows: np.ndarray) -> np.ndarray:
        return rows.reshape(keys, values // keys, -1).swapaxes(0, 1).reshape(rows.shape)

    if re.search(r"attn_qkv|ssm_conv1d", name):
        first = 2 * keys * config["linear_key_head_dim"]
        return np.concatenate([array[:first], dealt(array[first:])]).reshape(len(array), -1)
    if "ssm_out" in name:
        return dealt(array.T).T
    if name.endswith("ssm_a"):
        return -np.exp(dealt(array))
    return dealt(array) if re.search(r"attn_gate|ssm_(alpha|beta|dt)", name) else array


def converted(arch: str, config: Config, name: str, array: np.ndarray) -> Iterator[tuple[str, np.ndarray]]:
    if arch in IN_PAIRS and re.search(r"\.attn_[qk]\.", name):
        array = pairs(array, head_dim(config))
    if arch.startswith(("gemma3", "qwen35")) and "norm" in name and "ssm_norm" not in name:
        array = array + np.float32(1)
    if arch.startswith("qwen35"):
        array = recurrent(config, name, array)
    if arch == "gpt-oss" and name.endswith("_exps.weight") and array.dtype != np.uint8:
        array = array.swapaxes(1, 2)
    if "gate_up_exps" in name and arch != "gemma4":
        gate, up = (array[:, ::2], array[:, 1::2]) if arch == "gpt-oss" else np.split(array, 2, axis=1)
        yield name.replace("gate_up", "gate"), gate
        yield name.replace("gate_up", "up"), up
    elif "attn_kv_b" in name:
        heads = array.reshape(config["num_attention_heads"], -1, array.shape[1])
        yield name.replace("kv_b", "k_b"), heads[:, : config["qk_nope_head_dim"]].swapaxes(1, 2)
        yield name.replace("kv_b", "v_b"), heads[:, config["qk_nope_head_dim"] :]
    else:
        yield name, array


def rope_tensors(config: Config) -> Tensors:
    rope = rope_of(config)
    if rope["rope_type"] == "longrope":
        return {f"rope_factors_{kind}.weight": np.array(rope[f"{kind}_factor"]) for kind in ("long", "short")}
    if rope["rope_type"] == "proportional":
        count = config["global_head_dim"] // 2
        return {"rope_freqs.weight": np.where(np.arange(count) < count * rope["partial_rotary_factor"], 1, 1e30)}
    return {}


def fuse_recurrent_inputs(tensors: Tensors) -> None:
    for first, second, both in (("attn_qkv", "attn_gate", "attn_qkv_gate"), ("ssm_beta", "ssm_alpha", "ssm_beta_alpha")):
        for name in [name for name in tensors if f".{first}." in name]:
            parts = [tensors.pop(name), tensors.pop(name.replace(first, second))]
            tensors[name.replace(first, both)] = np.concatenate(parts)


def type_of(config: Config, name: str, array: np.ndarray) -> str:
    if array.dtype == np.uint8:
        return "MXFP4"
    is_matrix = array.ndim > 1 and name.endswith(".weight") and not re.search(r"ffn_gate_inp|conv1d", name)
    return "BF16" if is_matrix and config["torch_dtype"] == "bfloat16" else "F32"


def convert(folder: Path) -> tuple[Config, dict[str, tuple[np.ndarray, str]]]:
    """What model_files.write_gguf takes."""
    config = json.loads((folder / "config.json").read_text())
    config |= config.get("text_config", {})
    arch = ARCHITECTURES.get(config["model_type"], config["model_type"])
    layers = config["num_hidden_layers"]
    tensors = rope_tensors(config)
    for stored, array in joined(read_tensors(folder / "model.safetensors")).items():
        name = gguf_name(stored, arch, layers)
        if not name.startswith(f"blk.{layers + predictors(config)}."):
            tensors.update(converted(arch, config, name, array))
    if arch == "qwen35":
        fuse_recurrent_inputs(tensors)
    return metadata(arch, config), {name: (array, type_of(config, name, array)) for name, array in tensors.items()}
