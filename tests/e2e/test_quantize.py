"""shoal quantize: files that compute what their source did, the same bytes however they are made, and bounds that hold."""

import fcntl
import json
import resource
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.e2e.evaluation import FAMILIES, quantize, report, shoal

sys.path.insert(0, str(ROOT / "tests/support"))
import families  # noqa: E402
from tiny_model import CORPUS, Shape, TinyModel  # noqa: E402

QUANTIZED = ["ministral3", "phi3-long", "granite-moe"]
QUANTIZED += [pytest.param(name, marks=pytest.mark.long) for name in ("qwen3-vl", "granite", "mixtral", "qwen3-moe-mixed")]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Its down projections have rows of 256, so they take K types."""
    folder = tmp_path_factory.mktemp("quantize")
    TinyModel(3, Shape(ffn=256)).write(folder / "model", "BF16")
    (folder / "text.txt").write_text(CORPUS)
    return folder


def with_a_tokenizer(family: str, folder: Path) -> Path:
    TinyModel(1, Shape(alphabet=27, merges=10)).write(folder)
    for name in ("config.json", "model.safetensors"):
        shutil.copy(FAMILIES / family / name, folder)
    return folder


@pytest.mark.parametrize("family", families.PLAIN + QUANTIZED)
def test_every_family_becomes_a_gguf_that_computes_the_same(files, tmp_path, family):
    with_a_tokenizer(family, tmp_path / "model")
    if family == "llama-yarn-scaled":
        done = shoal("quantize", tmp_path / "model", "-o", tmp_path / "out.gguf")
        assert done.returncode == 1 and "cannot describe the rotary embedding" in done.stderr
        assert [path.name for path in tmp_path.iterdir()] == ["model"]
    else:
        assert quantize(files, tmp_path / "model", tmp_path / "out.gguf", "--type", "F32")["kl"] < 1e-6


def write_wide(folder: Path, family: str, parts: dict[str, tuple[int, ...]], **config: object) -> Path:
    """Two layers with these tensors, whose rows are whole blocks."""
    TinyModel(1, Shape(alphabet=27, merges=10)).write(folder)
    parts = {"input_layernorm": (32,), "post_attention_layernorm": (32,), "self_attn.o_proj": (32, 32), **parts}
    shapes = {"embed_tokens": (47, 32), "norm": (32,)}
    shapes |= {f"layers.{layer}.{name}": shape for layer in range(2) for name, shape in parts.items()}
    rng, header, data = np.random.default_rng(1), {}, b""
    for name, shape in shapes.items():
        values = ((len(shape) == 1) + 0.2 * rng.standard_normal(shape)).astype("<f4").tobytes()
        header[f"model.{name}.weight"] = {
            "dtype": "F32", "shape": shape, "data_offsets": [len(data), len(data) + len(values)]}
        data += values
    text = json.dumps(header).encode()
    (folder / "model.safetensors").write_bytes(len(text).to_bytes(8, "little") + text + data)
    (folder / "config.json").write_text(json.dumps({
        "model_type": family, "vocab_size": 47, "hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 2,
        "num_attention_heads": 1, "max_position_embeddings": 128, "tie_word_embeddings": True, **config}))
    return folder


WIDE = {
    "granitemoe": {**{f"self_attn.{name}_proj": (32, 32) for name in "qkv"}, "block_sparse_moe.router.layer": (3, 32),
                   "block_sparse_moe.input_linear": (3, 64, 32), "block_sparse_moe.output_linear": (3, 32, 32)},
    "phi3": {"self_attn.qkv_proj": (96, 32), "mlp.gate_up_proj": (64, 32), "mlp.down_proj": (32, 32)},
}


@pytest.mark.parametrize("family", WIDE)
def test_a_mix_is_found_for_stacked_and_fused_matrices(files, tmp_path, family):
    model = write_wide(tmp_path / "model", family, WIDE[family], num_local_experts=3, num_experts_per_tok=2)
    said = quantize(files, model, tmp_path / "out.gguf", "--max-kl", 0.05, "--tokens", 512)
    assert 0 < said["kl"] < 0.05 and said["bytes"] < (model / "model.safetensors").stat().st_size / 2


@pytest.mark.parametrize(
    ("family", "feature"),
    [("qwen35", "recurrent layers"), ("deepseek3", "latent attention"), ("gpt-oss", "attention sinks")],
)
def test_what_cannot_be_written_is_refused_by_name(tmp_path, family, feature):
    done = shoal("quantize", with_a_tokenizer(family, tmp_path / "model"), "-o", tmp_path / "out.gguf")
    assert done.returncode == 1 and feature in done.stderr and "llama-quantize" in done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["model"]


@pytest.mark.parametrize("tokenizer", ["bpe", "spm"])
def test_a_folder_and_its_gguf_give_the_same_model(files, tmp_path, tokenizer):
    chat = json.dumps({"messages": [{"role": "user", "content": "Hello, world! 123 naïve"}], "max_tokens": 20})
    answers = set()
    for name in ("model", "model.gguf"):
        TinyModel(3, Shape(tokenizer=tokenizer, tied=True)).write(tmp_path / name)
        quantize(files, tmp_path / name, tmp_path / "out.gguf", "--type", "F32")
        answers |= {shoal("run", tmp_path / each, "--jsonl", stdin=chat).stdout for each in (name, "out.gguf")}
    assert len(answers) == 1 and '"ids"' in answers.pop()


def test_calibration_lowers_the_divergence_that_eval_confirms(files, tmp_path):
    quick = quantize(files, files / "model", tmp_path / "quick.gguf", "--type", "Q5_0", "--quick")
    said = quantize(files, files / "model", tmp_path / "out.gguf", "--type", "Q5_0", "--text", files / "text.txt")
    assert said["bytes"] == quick["bytes"] and said["kl"] < 0.9 * quick["kl"] and said["tokens_per_s"] > 0
    assert report(tmp_path / "out.gguf", "--against", files / "model", "--text", files / "text.txt")["kl"] == said["kl"]


def test_a_text_that_is_too_short_to_calibrate_on_does_no_harm(files, tmp_path):
    (tmp_path / "short.txt").write_text(CORPUS[:40])
    quick = quantize(files, files / "model", tmp_path / "quick.gguf", "--type", "Q4_0", "--quick")
    done = shoal("quantize", files / "model", "-o", tmp_path / "out.gguf", "--type", "Q4_0", "--text", tmp_path / "short.txt",
                 "--eval-text", files / "text.txt", "--tokens", 2048, "--json")
    assert "the built-in text is added" in done.stderr and json.loads(done.stdout)["kl"] < quick["kl"]


def test_bounds_hold_and_choose_the_types(files, tmp_path):
    preset = quantize(files, files / "model", tmp_path / "preset.gguf", "--type", "Q5_K_M")
    sized = quantize(files, files / "model", tmp_path / "sized.gguf", "--max-size", preset["bytes"])
    assert 0.97 * preset["bytes"] < sized["bytes"] <= preset["bytes"] and len(sized["matrices"]) > 2
    bound = quantize(files, files / "model", tmp_path / "bound.gguf", "--max-kl", 2 * sized["kl"])
    assert sized["kl"] < bound["kl"] <= 2 * sized["kl"] and bound["bytes"] < sized["bytes"]


def test_a_full_disk_leaves_no_file_and_the_next_run_resumes_to_the_same_bytes(files, tmp_path):
    """A limit on file sizes stands in for the disk. It is lowered once the first layer is stored."""
    whole = quantize(files, files / "model", tmp_path / "whole.gguf", "--threads", 3)
    output, work = tmp_path / "out.gguf", tmp_path / "out.gguf.shoal-work"
    output.write_text("earlier")
    command = [BIN / "shoal", "quantize", files / "model", "-o", output, "--tokens", "2048"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        while not (work / "stream").exists() and process.poll() is None:
            pass
        resource.prlimit(process.pid, resource.RLIMIT_FSIZE, (1000, 1000))
        said = process.communicate(timeout=120)[1]
    assert process.returncode == 1 and "File too large" in said and "finished work is kept" in said
    assert output.read_text() == "earlier" and not (work / "model.gguf").exists()
    with (work / "lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another process is already writing" in shoal(*command[1:]).stderr
    resumed = quantize(files, files / "model", output, "--threads", 1)
    assert resumed["resumed"] and not whole["resumed"] and output.read_bytes() == (tmp_path / "whole.gguf").read_bytes()


def test_what_cannot_work_is_refused_and_leaves_nothing(files, tmp_path, tiny_model):
    model, output = files / "model", ("-o", tmp_path / "out.gguf")
    for words, code, cause in [((model, *output, "--type", "Q3_K"), 2, "--type must be Q4_0"),
                               ((model, *output, "--type", "Q4_0", "--max-kl", 1), 2, "remove --type"),
                               ((model, *output, "--max-size", "1kB"), 1, "--max-size is too small"),
                               ((model, *output, "--text", tmp_path / "absent.txt"), 1, "absent.txt"),
                               ((model, "-o", tmp_path / "absent/out.gguf"), 1, "cannot write to"),
                               ((model, "-o", tmp_path), 1, "is not a regular file"),
                               ((tiny_model, *output), 1, "is already quantized (Q8_0)")]:
        done = shoal("quantize", *words)
        assert done.returncode == code and cause in done.stderr and not list(tmp_path.iterdir()), done.stderr
