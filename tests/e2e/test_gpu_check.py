"""Parts of tools/gpu-check, with the scripted server for vLLM and the stand-in for a GPU."""

import runpy
import shutil

import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.support import scripted_server
from tests.support.tiny_model import Shape, TinyModel


def test_all_that_is_lacking_is_named_before_the_build(tmp_path, monkeypatch):
    tool = runpy.run_path(str(ROOT / "tools/gpu-check"))
    for name in ("PATH", "CUDA_HOME", "CUDA_PATH"):
        monkeypatch.setenv(name, str(tmp_path))
    tool["CUDA_PLACES"].clear()
    with pytest.raises(tool["Failure"], match=r"(?s)cmake.*cmocka.*\.venv.*nccl.*nvcc"):
        tool["prepare"](tmp_path)


def test_a_vllm_pulls_a_prefix(tmp_path):
    tool = runpy.run_path(str(ROOT / "tools/gpu-check"))
    (tmp_path / "bin").symlink_to(BIN)
    TinyModel(3).write(tmp_path / "model", "F32")
    scripted_server.script(tmp_path, step_s=0.03, missed_events=1)
    machine = tool["Machine"](tmp_path, tmp_path, stand_in=True, vllm=str(scripted_server.install(tmp_path, "vllm")))
    assert list(tool["pull_vllm"](machine))[-1].startswith("pulled ")


@pytest.mark.long
@pytest.mark.unsanitized
def test_tensor_cores_are_reported_and_timed_beside_vllm(tmp_path):
    if not (BIN.parent / "modules/shoal-cuda.so").exists():
        pytest.skip("no CUDA headers here, so the module's stand-in was not built")
    tool = runpy.run_path(str(ROOT / "tools/gpu-check"))
    (tmp_path / "bin").symlink_to(BIN)
    (tmp_path / "stand-in").symlink_to(BIN.parent / "modules")
    TinyModel(3).write(tmp_path / "model", "BF16")
    scripted_server.script(tmp_path, step_s=0.001)
    machine = tool["Machine"](tmp_path, tmp_path, stand_in=True, vllm=str(scripted_server.install(tmp_path, "vllm")),
                              compared=tmp_path / "model")
    report = "\n".join([*tool["measure_tensor_cores"](machine), *tool["fail_over"](machine, tmp_path / "model", "cuda-fast"),
                        *tool["compare_engines"](machine)])
    print(report)
    for words in ("mode: tuned", "| 256x256 | 512 |", "70%: missed", "50%: missed", "resumed with the same text", "| 2 |",
                  "a prompt of 128"):
        assert words in report


@pytest.fixture
def checked(tmp_path):
    """The tool, and a machine with the stand-in."""
    if not (BIN.parent / "modules/shoal-cuda.so").exists():
        pytest.skip("no CUDA headers here, so the module's stand-in was not built")
    tool = runpy.run_path(str(ROOT / "tools/gpu-check"))
    (tmp_path / "bin").symlink_to(BIN)
    shutil.copytree(BIN.parent / "modules", tmp_path / "stand-in")
    machine = tool["Machine"](tmp_path, tmp_path, stand_in=True)
    TinyModel(3).write(machine.model, "Q8_0")
    TinyModel(3, Shape(heads=2, head_dim=64)).write(machine.half_model, "BF16")  # attends on tensor cores
    return tool, machine


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.unsanitized
def test_a_stream_on_four_gpus_outlives_a_killed_rank(checked, monkeypatch):
    """The last rank of the last stage can't pin memory, which `status` tells."""
    tool, machine = checked
    monkeypatch.setenv("FAKE_CUDA_DEVICES", "4")
    monkeypatch.setenv("FAKE_CUDA_UNPINNING", str(1 << 3))
    _, warning, resumed = tool["fail_over"](machine, machine.half_model, "cuda-fast", "tp=2,pp=2")
    assert "can't be pinned" in warning and resumed.endswith("resumed with the same text")


@pytest.mark.long
@pytest.mark.unsanitized
def test_a_prefix_is_pulled_with_one_gpu(checked, monkeypatch):
    tool, machine = checked
    monkeypatch.setenv("FAKE_CUDA_DEVICES", "1")
    assert list(tool["pull"](machine))[-1].endswith("gave the same text")
