"""llama.cpp runs the files of `shoal quantize`, in every type and family, and llama-perplexity agrees with `shoal eval` on them."""

import json
import re
import subprocess
import sys

import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.evaluation import FAMILIES, quantize, report
from tests.engines.servers import fetched

sys.path.insert(0, str(ROOT / "tests/support"))
from model_files import write_safetensors  # noqa: E402
from reference import Gguf, safetensors  # noqa: E402
from tiny_model import CORPUS, Shape, TinyModel  # noqa: E402

TYPES = ("F32", "F16", "BF16", "Q8_0", "Q6_K", "Q5_K_M", "Q5_K_S", "Q5_1", "Q5_0", "Q4_K_M", "Q4_K_S", "Q4_1", "Q4_0")
# The families' samples have settings that llama.cpp ignores or refuses. These are as in the published models.
AS_PUBLISHED = {"gemma3": {"query_pre_attn_scalar": 12}, "llama-dynamic": {}, "llama-linear": {}, "llama-llama3": {},
                "llama-yarn": {}, "mistral": {"sliding_window": None}, "qwen2": {"use_sliding_window": False},
                "qwen3": {"use_sliding_window": False, "attention_bias": False}, "smollm3": {}}


def llama(program, *words):
    done = subprocess.run([fetched("fetch-engine", "llama.cpp").with_name(program), *map(str, words)], capture_output=True,
                          text=True, errors="replace", check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def perplexities(model, text):
    """shoal's and llama.cpp's. llama-perplexity may exit before its logging thread has printed the result."""
    outputs = (llama("llama-perplexity", "-m", model, "-f", text, "-c", 64, "-b", 64, "-t", 1, "--no-warmup") for _ in range(20))
    theirs = next(figure for output in outputs for figure in re.findall(r"Final estimate: PPL = ([\d.]+)", output))
    return report(model, "--text", text, "-c", 64, "--threads", 1)["perplexity"], float(theirs)


def assert_same_weights(first, second, tolerance):
    ours, theirs = Gguf(first), Gguf(second)
    assert set(ours.tensors) == set(theirs.tensors)
    for name in ours.tensors:
        assert abs(ours.matrix(name).dense() - theirs.matrix(name).dense()).max() <= tolerance, name


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """All rows are 256 long, so every matrix takes K types."""
    folder = tmp_path_factory.mktemp("files")
    TinyModel(3, Shape(dim=256, heads=4, kv_heads=2, head_dim=64, ffn=256, layers=2)).write(folder / "model", "BF16")
    (folder / "text.txt").write_text(CORPUS)
    return folder


@pytest.mark.parametrize("kind", TYPES)
def test_every_type(files, tmp_path, kind):
    matrices = quantize(files, files / "model", tmp_path / "out.gguf", "--type", kind, "--threads", 1)["matrices"]
    assert max(matrices, key=matrices.get) == kind.removesuffix("_M").removesuffix("_S")
    ours, theirs = perplexities(tmp_path / "out.gguf", files / "text.txt")
    assert ours == pytest.approx(theirs, rel=0.002 if kind in ("F32", "F16") else 0.1)
    # Random weights amplify the rounding of activations, which differs. So the weights themselves are compared, too.
    llama("llama-quantize", "--allow-requantize", tmp_path / "out.gguf", tmp_path / "expanded.gguf", "F32", 1)
    assert_same_weights(tmp_path / "out.gguf", tmp_path / "expanded.gguf", 1e-6)


def test_q8_0_tensors_equal_llama_quantizes(files, tmp_path):
    for kind in ("BF16", "Q8_0"):
        quantize(files, files / "model", tmp_path / f"{kind}.gguf", "--type", kind, "--threads", 1)
    llama("llama-quantize", tmp_path / "BF16.gguf", tmp_path / "theirs.gguf", "Q8_0", 1)
    assert_same_weights(tmp_path / "Q8_0.gguf", tmp_path / "theirs.gguf", 0)


@pytest.mark.parametrize("family", AS_PUBLISHED)
def test_every_family(files, tmp_path, family):
    TinyModel(1, Shape(alphabet=27, merges=10)).write(tmp_path / "model")
    tensors = safetensors(FAMILIES / family / "model.safetensors")
    kept = {name: tensor.dense() for name, tensor in tensors.items() if not name.endswith("o_proj.bias")}
    write_safetensors(tmp_path / "model/model.safetensors", kept, "F32")
    config = json.loads((FAMILIES / family / "config.json").read_text())
    (tmp_path / "model/config.json").write_text(json.dumps({**config, **AS_PUBLISHED[family]}))
    (tmp_path / "text.txt").write_text(" ".join(re.findall("[a-z]+", CORPUS)))
    quantize(files, tmp_path / "model", tmp_path / "out.gguf", "--type", "F32", "--threads", 1)
    ours, theirs = perplexities(tmp_path / "out.gguf", tmp_path / "text.txt")
    assert ours == pytest.approx(theirs, rel=0.002)
