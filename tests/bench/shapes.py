#!/usr/bin/env python3
"""shapes: writes a GGUF with a few layers of a large model's shapes and random weights, for engine.py and its peers.

Usage: shapes.py gpt-oss|qwen35|qwen35moe FILE, with Python's packages gguf and numpy.

The shapes are those of gpt-oss-20b, Qwen3.5-4B and Qwen3.5-35B-A3B. The vocabulary shrinks with the number of layers, so
that the output matrix keeps its share of the time. There is no tokenizer.
"""
import sys
from pathlib import Path

import gguf
import numpy as np

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from model_files import ENCODERS  # noqa: E402

SPREAD = 0.02


class Model:
    def __init__(self, path: str, architecture: str, layers: int, hidden: int, vocabulary: int) -> None:
        self.writer = gguf.GGUFWriter(path, architecture)
        self.rng = np.random.default_rng(1)
        self.writer.add_tokenizer_model("none")
        self.keys({"block_count": layers, "embedding_length": hidden, "vocab_size": vocabulary, "context_length": 8192,
                   "attention.layer_norm_rms_epsilon": 1e-6, "rope.freq_base": 1e6})
        self.add("token_embd.weight", "Q8_0", vocabulary, hidden)
        self.add("output.weight", "Q8_0", vocabulary, hidden)
        self.fill("output_norm.weight", 1, hidden)

    def keys(self, keys: dict) -> None:
        adders = {int: self.writer.add_uint32, float: self.writer.add_float32, list: self.writer.add_array}
        for key, value in keys.items():
            adders[type(value)](f"{self.writer.arch}.{key}", value)

    def fill(self, name: str, value: float, *shape: int) -> None:
        self.writer.add_tensor(name, np.full(shape, value, np.float32))

    def add(self, name: str, kind: str, *shape: int) -> None:
        """Quantized tensors are drawn from a few thousand blocks, which is quick."""
        if kind == "F32":
            self.writer.add_tensor(name, self.rng.normal(0, SPREAD, shape).astype(np.float32))
            return
        number = gguf.GGMLQuantizationType[kind]
        block, block_bytes = gguf.GGML_QUANT_SIZES[number]
        floats = self.rng.normal(0, SPREAD, (4096, block)).astype(np.float32)
        encoded = ENCODERS[kind](floats) if kind in ENCODERS else gguf.quants.quantize(floats, number).tobytes()
        blocks = np.frombuffer(encoded, np.uint8).reshape(-1, block_bytes)
        drawn = blocks[self.rng.integers(0, len(blocks), np.prod(shape) // block, np.uint16)]
        self.writer.add_tensor(name, drawn.reshape(*shape[:-1], -1), raw_dtype=number)

    def feed_forward(self, name: str, kind: str, hidden: int, width: int, *experts: int) -> None:
        for part, shape in ("gate", (width, hidden)), ("up", (width, hidden)), ("down", (hidden, width)):
            self.add(name.format(part), kind, *experts, *shape)

    def write(self) -> None:
        self.writer.write_header_to_file()
        self.writer.write_kv_data_to_file()
        self.writer.write_tensors_to_file()


def gpt_oss(path: str) -> Model:
    hidden, layers = 2880, 2
    model = Model(path, "gpt-oss", layers, hidden, 16384)
    model.keys({"feed_forward_length": hidden, "expert_feed_forward_length": hidden, "expert_count": 32,
                "expert_used_count": 4, "attention.head_count": 64, "attention.head_count_kv": 8,
                "attention.key_length": 64, "attention.value_length": 64, "attention.sliding_window": 128})
    for at in (f"blk.{layer}." for layer in range(layers)):
        for name in "attn_norm", "post_attention_norm":
            model.fill(f"{at}{name}.weight", 1, hidden)
        model.fill(at + "attn_sinks.weight", 0, 64)
        for name, rows, columns in ("q", 4096, hidden), ("k", 512, hidden), ("v", 512, hidden), ("output", hidden, 4096):
            model.add(f"{at}attn_{name}.weight", "Q8_0", rows, columns)
            model.fill(f"{at}attn_{name}.bias", 0, rows)
        model.add(at + "ffn_gate_inp.weight", "F32", 32, hidden)
        model.fill(at + "ffn_gate_inp.bias", 0, 32)
        model.feed_forward(at + "ffn_{}_exps.weight", "MXFP4", hidden, hidden, 32)
        for part in "gate", "up", "down":
            model.fill(f"{at}ffn_{part}_exps.bias", 0, 32, hidden)
    return model


def qwen35(path: str, has_experts: bool) -> Model:
    hidden, kv_heads, layers = (2048, 2, 4) if has_experts else (2560, 4, 4)
    model = Model(path, "qwen35moe" if has_experts else "qwen35", layers, hidden, 24576 if has_experts else 30720)
    model.keys({"attention.head_count": 16, "attention.head_count_kv": kv_heads, "attention.key_length": 256,
                "attention.value_length": 256, "rope.dimension_count": 64, "rope.dimension_sections": [11, 11, 10, 0],
                "full_attention_interval": 4, "ssm.conv_kernel": 4, "ssm.state_size": 128, "ssm.group_count": 16,
                "ssm.time_step_rank": 32, "ssm.inner_size": 4096})
    model.keys({"expert_count": 256, "expert_used_count": 8, "expert_feed_forward_length": 512,
                "expert_shared_feed_forward_length": 512} if has_experts else {"feed_forward_length": 9216})
    for layer in range(layers):
        at = f"blk.{layer}."
        if layer % 4 == 3:
            norms = {"attn_q_norm": 256, "attn_k_norm": 256}
            rows, out = {"attn_q": 8192, "attn_k": 256 * kv_heads, "attn_v": 256 * kv_heads}, "attn_output"
        else:
            norms = {"ssm_norm": 128}
            rows, out = {"attn_qkv": 8192, "attn_gate": 4096, "ssm_alpha": 32, "ssm_beta": 32}, "ssm_out"
            model.fill(at + "ssm_a", -0.1, 32)
            model.fill(at + "ssm_dt.bias", 0, 32)
            model.add(at + "ssm_conv1d.weight", "F32", 8192, 4)
        for name, length in {**norms, "attn_norm": hidden, "post_attention_norm": hidden}.items():
            model.fill(f"{at}{name}.weight", 1, length)
        for name, count in rows.items():
            model.add(f"{at}{name}.weight", "Q4_K", count, hidden)
        model.add(f"{at}{out}.weight", "Q4_K", hidden, 4096)
        if has_experts:
            model.add(at + "ffn_gate_inp.weight", "F32", 256, hidden)
            model.add(at + "ffn_gate_inp_shexp.weight", "F32", hidden)
            model.feed_forward(at + "ffn_{}_exps.weight", "Q4_K", hidden, 512, 256)
            model.feed_forward(at + "ffn_{}_shexp.weight", "Q4_K", hidden, 512)
        else:
            model.feed_forward(at + "ffn_{}.weight", "Q4_K", hidden, 9216)
    return model


def main() -> None:
    if len(sys.argv) != 3 or sys.argv[1] not in ("gpt-oss", "qwen35", "qwen35moe"):
        raise SystemExit(__doc__)
    name, path = sys.argv[1:]
    (gpt_oss(path) if name == "gpt-oss" else qwen35(path, name == "qwen35moe")).write()


if __name__ == "__main__":
    main()
