"""What `shoal show` promises: what a model is, which memory it needs, and all that keeps it from running."""

import json
import math
import re
import struct
import subprocess
import sys

import pytest

from tests.e2e.cluster import BIN, ROOT

sys.path.insert(0, str(ROOT / "tests/support"))
from tiny_model import Shape, TinyModel  # noqa: E402


def show(path, *options, code=0):
    done = subprocess.run([BIN / "shoal", "show", *options, path], capture_output=True, text=True, timeout=60)
    assert done.returncode == code, done
    return done.stdout if code == 0 else done.stderr


def facts(path):
    return json.loads(show(path, "-o", "json"))


def with_type(data, tensor, number):
    """The file with another type's number in a matrix' row of the header."""
    place = data.index(tensor.encode()) + len(tensor) + 4 + 2 * 8
    return data[:place] + struct.pack("<I", number) + data[place + 4:]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("show")
    model = TinyModel(3)
    model.write(folder / "tiny.gguf", "F16")
    model.write(folder / "tiny-hf", "F32")
    return folder


def test_sizes_are_the_files(files):
    answer = facts(files / "tiny.gguf")
    shape = TinyModel(3).shape
    assert (answer["family"], answer["context"], answer["layers"]) == ("llama", shape.context, shape.layers)
    assert answer["refused"] is None
    assert {row["type"] for row in answer["types"]} == {"F32", "F16"}
    folder = facts(files / "tiny-hf")
    assert folder["parameters"] == answer["parameters"]
    assert [row["type"] for row in folder["types"]] == ["F32"]
    assert folder["types"][0]["bytes"] == 4 * answer["parameters"]


@pytest.mark.parametrize("family", ["granite-moe", "gemma4-moe", "gpt-oss", "deepseek3"])
def test_experts_count_in_full_and_as_active(family):
    folder = ROOT / "tests/unit/worker/families" / family
    data = (folder / "model.safetensors").read_bytes()
    header = json.loads(data[8:8 + struct.unpack_from("<Q", data)[0]])
    answer = facts(folder)
    sizes = {name: math.prod(entry["shape"]) for name, entry in header.items()
             if not re.search(rf"__metadata__|vision|layer_scalar|layers\.{answer['layers']}\.", name)}
    routed = sum(size for name, size in sizes.items() if re.search(r"\.experts\.|put_linear", name))
    assert answer["parameters"] == sum(sizes.values())
    assert answer["active_parameters"] == answer["parameters"] - routed + routed // answer["experts"] * answer["experts_used"]
    assert f"{answer['active_parameters']:,} active parameters" in show(folder)


def test_memory_grows_with_the_context_alone(files):
    answer = facts(files / "tiny.gguf")
    by_type = {row["kv_type"]: row for row in answer["memory"]}
    assert set(by_type) == {"f32", "f16", "bf16", "int8"}
    assert by_type["f32"]["token_bytes"] == 2 * by_type["f16"]["token_bytes"]
    for row in answer["memory"]:
        assert row["context_here"] == answer["context"]
        assert list(row["bytes"]) == [str(answer["context"])]


def test_a_context_longer_than_the_memory_is_told(tmp_path):
    context = 1 << 24
    TinyModel(3, Shape(context=context, heads=8, kv_heads=8, head_dim=128)).write(tmp_path / "long.gguf", "F16")
    answer = facts(tmp_path / "long.gguf")
    row = answer["memory"][0]
    here = row["context_here"]
    assert 4096 < here < context
    assert here * row["token_bytes"] < answer["machine"]["memory"] < row["bytes"][str(context)]
    assert list(row["bytes"]) == ["4096", "32768", str(context)]
    assert f"It runs here with a context of {here:,} tokens." in show(tmp_path / "long.gguf")


def test_all_reasons_come_at_once_and_the_rest_is_shown(files, tmp_path):
    data = (files / "tiny.gguf").read_bytes()
    other = with_type(with_type(data, "blk.0.attn_q.weight", 17), "blk.1.attn_k.weight", 21)
    (tmp_path / "types.gguf").write_bytes(other)
    answer = facts(tmp_path / "types.gguf")
    assert ": weights of type IQ2_XS and IQ3_S aren't supported; shoal reads F32, F16" in answer["refused"]
    assert answer["vocabulary"] == facts(files / "tiny.gguf")["vocabulary"]
    (tmp_path / "both.gguf").write_bytes(other.replace(b"\5\0\0\0\0\0\0\0llama", b"\5\0\0\0\0\0\0\0whale", 1))
    text = show(tmp_path / "both.gguf")
    assert ": architecture whale isn't supported; docs/reference/models.md lists" in text
    assert "; weights of type IQ2_XS and IQ3_S aren't supported" in text


def test_what_the_kernels_cannot_run_is_not_said_to_run(tmp_path):
    TinyModel(3, Shape(heads=1, kv_heads=1, head_dim=1024)).write(tmp_path / "wide.gguf", "F16")
    assert "Heads of 1024" in facts(tmp_path / "wide.gguf")["refused"]


def test_tokens_need_no_weights_that_are_read(files, tmp_path):
    data = (files / "tiny.gguf").read_bytes()
    (tmp_path / "types.gguf").write_bytes(with_type(data, "token_embd.weight", 17))
    ids = [subprocess.run([BIN / "shoal", "tokenize", path, "small fish"], capture_output=True, timeout=60, check=True)
           for path in (files / "tiny.gguf", tmp_path / "types.gguf")]
    assert ids[0].stdout == ids[1].stdout != b""


def test_an_encoder_makes_vectors_and_writes_nothing():
    path = ROOT / "tests/unit/worker/encoders/bert"
    answer = facts(path)
    assert (answer["embedding"], answer["chat"], answer["refused"], answer["context"]) == (36, False, None, 310)
    assert [row["kv_type"] for row in answer["memory"]] == ["none"]
    assert "36 dimensions, mean pooling" in show(path)
    done = subprocess.run([BIN / "shoal", "run", path, "Hello"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "is an embedding model and does not generate text" in done.stderr


def test_what_is_no_model_is_an_error(tmp_path):
    (tmp_path / "notes.gguf").write_text("GGUF? no")
    assert "shoal show: " in show(tmp_path / "notes.gguf", code=1)
    assert "shoal show: " in show(tmp_path / "absent.gguf", code=1)


def test_names_that_other_programs_know_get_an_answer(tmp_path):
    for command in (["show"], ["run"], ["tokenize"], ["up", "--dir", tmp_path, "--model"], ["pull"]):
        done = subprocess.run([BIN / "shoal", *command, "llama3.2"], capture_output=True, text=True, timeout=60,
                              stdin=subprocess.DEVNULL)
        assert done.returncode == 1
        assert done.stderr.startswith(f"shoal {command[0]}: there is no llama3.2 here; known model names are "
                                      "smollm2-135m-instruct, ")
        assert done.stderr.endswith(", and OWNER/NAME on Hugging Face\n")
