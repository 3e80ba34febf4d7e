"""Folders in FP8 give the same output as their weights do in F32, whatever a scale covers. Other quantized folders are
refused by name."""

import json
import struct
import sys

import numpy as np
import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.offline import run_lines, shoal_run

sys.path.insert(0, str(ROOT / "tests/support"))
from model_files import ENCODERS  # noqa: E402
from tiny_model import Shape, TinyModel  # noqa: E402

SHAPE = Shape(dim=160, layers=2, heads=4, kv_heads=2, head_dim=40, ffn=288)  # the last blocks are partial
LINES = [{"id": i, "ids": list(range(5, 5 + length)), "max_tokens": 24} for i, length in enumerate((1, 7, 90))]
E4M3 = np.array([(m if e == 0 else (8 + m) * 2 ** (e - 1)) / 512 for e in range(16) for m in range(8)][:127], np.float32)


def compressed(**weights):
    weights = {"type": "float", "num_bits": 8, "symmetric": True, "strategy": "channel", **weights}
    return {"quant_method": "compressed-tensors", "format": "float-quantized",
            "config_groups": {"group_0": {"weights": weights}}}


def write(folder, config, tile, ending="_scale", dtype="F32", change=lambda entries: None):
    """The folder in FP8. Returns the model with the weights that it has there."""
    model = TinyModel(4, SHAPE)
    model.write_hf(folder)
    entries = {}
    for name, weights in model.tensors.items():
        if not name.endswith("proj.weight"):
            entries[name] = "F32", weights.shape, ENCODERS["F32"](weights)
            continue
        rows, columns = (np.arange(size) // (step or size) for size, step in zip(weights.shape, tile))
        scales = np.random.default_rng(len(entries)).uniform(1, 2, (rows[-1] + 1, columns[-1] + 1))
        scales = (scales * np.abs(weights).max() / 448).astype(np.float16).astype(np.float32)
        each = scales[np.ix_(rows, columns)]
        codes = np.minimum(np.searchsorted(E4M3, np.abs(weights) / each), 126)
        model.tensors[name] = np.sign(weights).astype(np.float32) * E4M3[codes] * each
        entries[name] = "F8_E4M3", weights.shape, (codes | (weights < 0) << 7).astype(np.uint8).tobytes()
        entries[name + ending] = dtype, scales.shape if any(tile) else (), ENCODERS[dtype](scales)
        entries[name.replace("weight", "input_scale")] = "F32", (), ENCODERS["F32"](np.ones(1))
    change(entries)
    header, body = {}, b""
    for name, (kind, shape, data) in entries.items():
        header[name] = {"dtype": kind, "shape": list(shape), "data_offsets": [len(body), len(body) + len(data)]}
        body += data
    text = json.dumps(header).encode()
    (folder / "model.safetensors").write_bytes(struct.pack("<Q", len(text)) + text + body)
    (folder / "config.json").write_text(json.dumps({**model.config("F32"), "quantization_config": config}))
    return model


@pytest.mark.parametrize("form", [
    ({"quant_method": "fp8", "weight_block_size": [128, 128]}, (128, 128), "_scale_inv"),
    ({"quant_method": "fp8", "activation_scheme": "static"}, (0, 0)),
    (compressed(), (1, 0), "_scale", "F16"),
], ids=["block", "tensor", "row"])
def test_fp8_is_its_weights_in_f32(tmp_path, form):
    write(tmp_path / "fp8", *form).write_hf(tmp_path / "f32")
    wanted = [answer["ids"] for answer in run_lines(tmp_path / "f32", LINES, "--ignore-eos")]
    for options in (), ("--layout", "tp=2"):
        assert [answer["ids"] for answer in run_lines(tmp_path / "fp8", LINES, "--ignore-eos", *options)] == wanted


DOWN = "model.layers.1.mlp.down_proj.weight"


@pytest.mark.parametrize("config, change, says", [
    ({"quant_method": "awq"}, None, 'quant_method "awq" isn\'t supported'),
    ({"quant_method": "fp8", "weight_block_size": [1, 32]}, None, "weight_block_size [1,32]"),
    (compressed(type="int"), None, 'weights of type "int"'),
    (compressed(strategy="group"), None, 'strategy "group"'),
    ({**compressed(), "format": "pack-quantized"}, None, 'format "pack-quantized"'),
    (compressed(), lambda entries: entries.pop(DOWN + "_scale"), f"{DOWN} is in FP8, but its scales are missing"),
    (compressed(), lambda entries: entries.update({DOWN + "_scale": ("F32", (5, 1), bytes(20))}), "for each row"),
    (compressed(), lambda entries: entries.update({DOWN + "_zero_point": ("F32", (1,), bytes(4))}), "_zero_point"),
])
def test_other_forms_are_refused_by_name(tmp_path, config, change, says):
    write(tmp_path, config, (1, 0), change=change or (lambda entries: None))
    done = shoal_run(tmp_path, lines=LINES)
    assert done.returncode != 0 and says in done.stderr, done.stderr


def test_a_gpu_refuses_the_type_by_name(tmp_path):
    write(tmp_path, compressed(), (1, 0))
    done = shoal_run(tmp_path, "--device", "cuda", lines=LINES)
    assert done.returncode != 0 and "Weights of type FP8 run on the CPU, not on cuda" in done.stderr, done.stderr
