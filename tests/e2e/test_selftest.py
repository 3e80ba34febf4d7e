"""`shoal selftest` on the scripted vLLM with stand-in GPUs. tests/engines has the real engines."""

import os
import signal
import subprocess

import pytest

from tests.e2e.cluster import BIN, wait_for
from tests.e2e.people import free_port, running
from tests.e2e.selftest import Selftest
from tests.support import scripted_server
from tests.support.fake_gpus import DRIVER, FakeGpus
from tests.support.tiny_model import Shape, TinyModel

SOUND = {"replies": {"Japan": "Tokyo"}, "step_s": 0.01, "quick": 64, "keeps_alive": 10000}
SECRET = "hf_not-for-the-archive"


@pytest.fixture
def gpus(tmp_path):
    gpus = FakeGpus(tmp_path, BIN)
    gpus.set(DRIVER, count=1)
    return gpus


@pytest.fixture
def selftest(tmp_path, gpus):
    TinyModel(3, Shape(context=2048)).write(tmp_path / "model", "F32")
    program = scripted_server.install(tmp_path, "vllm")
    return Selftest(tmp_path, "--model", tmp_path / "model", "--engine", "vllm", "--engine-path", f"vllm={program}", HF_TOKEN=SECRET, **gpus.environment)


def test_a_server_that_does_not_start_is_quoted_but_for_secrets(selftest, tmp_path):
    scripted_server.script(tmp_path, crash=f"Traceback with {SECRET}\ntorch.OutOfMemoryError: CUDA out of memory")
    selftest.run("--engine-arg=--max-num-seqs=37")
    assert selftest.having("FAILED") == ["start"] and "CUDA out of memory" in selftest.details["start"]
    assert "Traceback with (redacted)" in selftest.archived and "--max-num-seqs=37" in selftest.archived and SECRET not in selftest.archived


@pytest.mark.parametrize("is_allowed", [True, False])
def test_no_value_that_may_be_secret_is_published(selftest, tmp_path, is_allowed):
    secrets = ["KEY1", "73914682", "in/the+json", "in-a-header", "in-the-file", "of-a-new-flag", "in-a-default", SECRET]
    scripted_server.script(tmp_path, crash="ValueError: rejected " + " ".join(secrets))
    (tmp_path / "flags.yaml").write_text("dtype: bfloat16\nadditional-config:\n  login: in-the-file\n")
    allowed = ["--model-loader-extra-config", "--additional-config", "--novel", "OTEL_*"] if is_allowed else []
    selftest.run(*(f"--engine-allow=vllm={name}" for name in allowed), "--engine-arg=--novel", "--engine-arg=of-a-new-flag",
                 "--engine-env", "OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer in-a-header", "--", "--api-key", "KEY1", "73914682",
                 "--model-loader-extra-config", '{"s3_secret_access_key": "in/the+json"}', "--config", tmp_path / "flags.yaml",
                 "--default-chat-template-kwargs", '{"password": "in-a-default"}', "--kv-cache-dtype", "fp8_e4m3")
    assert ("rejected" if is_allowed else "does not allow") in selftest.details["start"]
    assert [secret for secret in secrets if secret in selftest.archived + selftest.details["start"]] == []
    assert "--kv-cache-dtype fp8_e4m3" in selftest.archived


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 2])
def test_a_sound_server_passes(selftest, gpus, tmp_path, nodes):
    scripted_server.script(tmp_path, **SOUND)
    gpus.set(DRIVER, count=nodes)
    selftest.run("--device", "cuda", "--nodes", nodes)
    assert selftest.having("FAILED") == selftest.having("skipped") == []
    assert ("from the bare server" in selftest.details["speed"]) == (nodes == 1) and "vllm 0." in selftest.details["start"]


@pytest.mark.long
@pytest.mark.parametrize(("fault", "check", "cause"), [({"replies": {"Japan": "!?!"}}, "chat", "it says '!?!'"),
                                                       ({"waking": "damaged"}, "sleep", "test prompt has changed")])
def test_a_fault_is_named(selftest, tmp_path, fault, check, cause):
    scripted_server.script(tmp_path, **SOUND | fault)
    selftest.run("--device", "cuda")
    assert selftest.having("FAILED")[0] == check and cause in selftest.details[check]


@pytest.mark.long
def test_the_time_limit_and_a_signal_end_a_start_that_hangs(selftest, tmp_path):
    def interrupt(process):
        wait_for("the server", lambda: any("server_started" in log.read_text() for log in tmp_path.glob("shoal-*/cluster/n1/jobs/*/engine.log")))
        process.send_signal(signal.SIGINT)

    scripted_server.script(tmp_path, load_s=3600)
    assert "--timeout" in selftest.run("--timeout", 3).details["start"]
    assert "interrupted" in selftest.run(meanwhile=interrupt).details["start"]


def test_it_asks_before_it_loads_a_running_server(tmp_path):
    done = subprocess.run([BIN / "shoal", "selftest", "--engine", "vllm", "--url", f"http://127.0.0.1:{free_port()}"], cwd=tmp_path, input="",
                          capture_output=True, text=True)
    assert done.returncode == 1 and "pass --yes" in done.stderr and not list(tmp_path.iterdir())


@pytest.mark.long
def test_a_running_server_is_left_running(selftest, tmp_path):
    port = free_port()
    scripted_server.script(tmp_path, **SOUND)
    (tmp_path / "key").write_text("the-servers-key\n")
    with running(["setsid", scripted_server.install(tmp_path, "vllm"), "serve", tmp_path / "model", "--host", "127.0.0.1", "--port", port,
                  "--api-key", "the-servers-key", "--enable-prompt-tokens-details"], port, tmp_path / "server.log") as server:
        try:
            selftest.run("--url", f"http://127.0.0.1:{port}", "--engine-key-file", f"127.0.0.1={tmp_path}/key", "--yes")
            assert server.poll() is None
        finally:
            os.killpg(server.pid, signal.SIGKILL)  # with its worker
    assert selftest.having("FAILED") == [] and selftest.having("skipped") == ["tools", "schema", "kill", "sleep"]  # it lacks --enable-scale-out
    assert "--pass chat" in selftest.details["schema"] and "of an unknown version" in selftest.details["start"]
    assert "from the bare server" in selftest.details["speed"] and "the-servers-key" not in selftest.archived
