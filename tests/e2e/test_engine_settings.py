"""What surrounds another inference server: its settings, the nodes' say in them, and the end of all of a job's processes.

The server is the scripted vLLM, whose worker process outlives it as the real one's does. The model is of a family that
shoal's own engine refuses.
"""

import json
import os
import re
import signal
from pathlib import Path

import openai
import pytest
import yaml

from tests.e2e.cluster import BIN, Cluster, is_alive, wait_for
from tests.e2e.scripted_cluster import processes_of
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("engine-settings")
    model = folder / "novel.gguf"
    model.write_bytes(tiny_model.read_bytes().replace(b"llama", b"novel"))
    cluster = Cluster(folder / "state", model, "--nodes", 1, "--coordinators", 1, "--engine", "vllm",
                      "--engine-path", f"vllm={scripted_server.install(folder, 'vllm')}",
                      "--engine-path", f"llama.cpp={folder}/missing", "--engine-arg=--max-num-seqs=8")
    yield cluster.up()
    job = processes_of(cluster.engine("n1"))
    cluster.down()
    assert not [pid for pid in job if is_alive(pid)]


def refusal(cluster, *options):
    done = cluster.shoal("model add", cluster.model, "--name", "other", *options, check=False)
    cluster.shoal("model remove", "other", "--yes", check=False)
    assert done.returncode != 0
    return done.stderr


def test_nodes_show_their_engines_and_the_fleet_file_has_the_settings(cluster, tmp_path):
    def engines():
        return json.loads(cluster.shoal("node ls", "-o", "json").stdout)[0]["engines"]

    wait_for("the version", lambda: engines()[0]["version"])
    assert [engine["kind"] for engine in engines()] == ["vllm"]
    assert f"vllm {engines()[0]['version']}" in cluster.shoal("node ls").stdout
    file = tmp_path / "fleet.yml"
    file.write_text(cluster.shoal("export").stdout)
    fleet = yaml.safe_load(file.read_text())
    assert (fleet["models"]["novel"]["engine"], fleet["models"]["novel"]["engine_args"]) == ("vllm", ["--max-num-seqs=8"])
    cluster.shoal("plan", file)  # ends with 3 if there are changes

    fleet["models"]["second"] = {"path": str(cluster.model), "engine": "vllm"}
    fleet["models"]["third"] = {"path": str(cluster.model), "engine": "llama.cpp"}
    file.write_text(yaml.safe_dump(fleet))
    plan = " ".join(cluster.shoal("plan", file, check=False).stdout.split())
    assert "no node has the engine llama.cpp" in plan and "no node has the engine vllm" not in plan
    fleet["models"]["third"]["layout"] = {"pp": 2}
    file.write_text(yaml.safe_dump(fleet))
    assert "engine llama.cpp does not support pipeline stages" in cluster.shoal("plan", file, check=False).stderr


def test_what_cannot_run_says_why(cluster):
    assert "architecture novel" in refusal(cluster)
    assert "no node has the engine llama.cpp" in refusal(cluster, "--engine", "llama.cpp")
    assert "--engine-allow vllm=--trust-remote-code" in refusal(cluster, "--engine", "vllm", "--engine-arg=--trust-remote-code")
    assert "engine vllm does not support prefill and decode roles" in refusal(cluster, "--engine", "vllm", "--roles", "prefill=1")
    assert "--engine-path" in cluster.shoal("up", "--engine-path", "vllm=/elsewhere", check=False).stderr


@pytest.mark.parametrize("agent_dies", [False, True])
def test_a_job_ends_whole_before_the_next_one_starts(cluster, agent_dies):
    cluster.ready(1)
    engine = cluster.engine("n1")
    job = processes_of(engine)
    assert len(job) >= 3  # the engine, the server and its worker
    if agent_dies:
        agent = cluster.child("n1")
        cluster.kill(agent, signal.SIGSTOP)  # it doesn't see the engine die
    cluster.kill(engine)
    if agent_dies:
        cluster.kill(agent)
    wait_for("another engine", lambda: cluster.engine("n1") not in (None, engine))
    assert not [pid for pid in job if is_alive(pid)]
    wait_for("its server", lambda: len(processes_of(cluster.engine("n1"))) >= 3)


def test_replicas_get_whole_devices_and_all_files_that_a_server_reads(tmp_path, tiny_model, monkeypatch):
    """The devices are the stand-ins of test_device."""
    if not (BIN.parent / "modules/shoal-cuda.so").exists():
        pytest.skip("no CUDA headers here, so the module's stand-in was not built")
    monkeypatch.setenv("SHOAL_MODULES", str(BIN.parent / "modules"))
    monkeypatch.setenv("FAKE_CUDA_DEVICES", "4")
    source = tmp_path / "source"
    TinyModel().write_hf(source)
    (source / "preprocessor_config.json").write_text("{}")
    cluster = Cluster(tmp_path / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--device", "cuda", "--layout", "tp=2",
                      "--engine", "vllm", "--engine-path", f"vllm={scripted_server.install(tmp_path, 'vllm')}").up()
    try:
        cluster.shoal("model add", tmp_path / "nowhere/second", "--from", source, "--engine", "vllm", "--layout", "tp=2")
        logs = "".join(path.read_text() for path in cluster.folder.glob("n1/jobs/*/engine.log"))
        assert sorted(re.findall(r"listening; devices \[(.*?)\]", logs)) == ["0,1", "2,3"]
        assert list(cluster.folder.glob("n1/models/**/preprocessor_config.json"))
        assert "needs 1 free device" in refusal(cluster, "--engine", "vllm")
    finally:
        cluster.down()


def test_gpus_are_counted_without_the_cuda_module(tmp_path, tiny_model, monkeypatch):
    """The README's command, on a stand-in for the driver that has eight GPUs."""
    monkeypatch.setenv("SHOAL_MODULES", str(tmp_path))
    monkeypatch.setenv("LD_LIBRARY_PATH", str(BIN.parent / "stand-ins/driver"))
    program = scripted_server.install(tmp_path, "vllm")
    cluster = Cluster(tmp_path / "state", tiny_model, "--engine", "vllm", "--device", "cuda", "--nodes", 1, "--layout", "tp=2",
                      "--replicas", 4, "--coordinators", 1, "--engine-path", f"vllm={program}").up()
    try:
        logs = "".join(path.read_text() for path in cluster.folder.glob("n1/jobs/*/engine.log"))
        assert sorted(re.findall(r"listening; devices \[(.*?)\]", logs)) == ["0,1", "2,3", "4,5", "6,7"]
        assert "--streams\x00256\x00" in Path(f"/proc/{cluster.engine('n1')}/cmdline").read_text()
    finally:
        cluster.down()


@pytest.fixture(scope="module")
def full_host(tmp_path_factory, tiny_model):
    """One replica on all eight stand-in GPUs. Each of its servers has a segment of shared memory open, as vLLM has."""
    folder = tmp_path_factory.mktemp("full-host")
    segments, program = f"shoal-test-{os.getpid()}-", folder / "wrapper"
    program.write_text(f'#!/bin/sh\n[ "$1" = serve ] && exec 9<>/dev/shm/{segments}$$\n'
                       f'exec {scripted_server.install(folder, "vllm")} "$@"\n')
    program.chmod(0o755)
    scripted_server.script(folder, tells_seeds=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOAL_MODULES", str(folder))
        patch.setenv("LD_LIBRARY_PATH", str(BIN.parent / "stand-ins/driver"))
        cluster = Cluster(folder / "state", tiny_model, "--engine", "vllm", "--device", "cuda", "--nodes", 1, "--coordinators", 1,
                          "--layout", "tp=2,dp=4", "--engine-path", f"vllm={program}", "--engine-allow", "vllm=VLLM_HOST_*",
                          "--engine-env", "VLLM_HOST_IP=127.0.0.2", "--engine-env", "NCCL_DEBUG=a,b c").up()
    cluster.segments = lambda: [int(path.name.removeprefix(segments)) for path in Path("/dev/shm").glob(segments + "*")]
    yield cluster
    cluster.down()
    assert not cluster.segments()


def engine_log(cluster):
    return "".join(path.read_text() for path in cluster.folder.glob("n1/jobs/*/engine.log"))


def test_a_server_gets_its_data_parallel_ranks_and_variables(full_host):
    [server] = full_host.segments()
    words, variables = (Path(f"/proc/{server}/{name}").read_text().split("\0") for name in ("cmdline", "environ"))
    assert {"--tensor-parallel-size=2", "--data-parallel-size=4"} <= set(words) and "--kv-events-config" not in words
    assert {"VLLM_HOST_IP=127.0.0.2", "NCCL_DEBUG=a,b c"} <= set(variables)
    assert re.search(r"listening; devices \[(.*?)\]", engine_log(full_host))[1].count(",") == 7
    assert "tp=2,dp=4" in full_host.shoal("model ls").stdout
    assert "a,b c" not in full_host.shoal("audit").stdout + full_host.shoal("status", "-o", "json").stdout


def test_refused_flags_are_foreseen_and_stop_nothing(full_host, tmp_path):
    engine, file = full_host.engine("n1"), tmp_path / "fleet.yml"
    file.write_text(full_host.shoal("export").stdout)
    full_host.shoal("plan", file)
    words = ["--trust-remote-code", "--moe-backend=triton", '--speculative-config={"method":"eagle3","model":"/draft"}']
    fleet = yaml.safe_load(file.read_text())
    fleet["models"][full_host.model_name] |= {"engine_args": words, "engine_env": ["PYTHONPATH=/x"]}
    file.write_text(yaml.safe_dump(fleet))
    options = [*(f"--engine-arg={word}" for word in words), "--engine-env", "PYTHONPATH=/x"]
    for command in (["plan", file], ["apply", file, "--yes"], ["model set", full_host.model_name, *options],
                    ["model add", tmp_path / "not-looked-at", "--engine", "vllm", *options]):
        done = full_host.shoal(*command, check=False)
        assert done.returncode == 1, done
        assert "node n1 does not allow --trust-remote-code, --speculative-config.model, PYTHONPATH; remove" in done.stderr
    assert full_host.engine("n1") == engine


def test_only_a_clients_seed_reaches_the_server(full_host):
    with openai.OpenAI(base_url=full_host.url, api_key=full_host.api_key, max_retries=0) as client:
        for seed in (None, 0, None):
            client.completions.create(model=full_host.model_name, prompt="Once", max_tokens=2, seed=seed)
    wait_for("its log", lambda: re.findall(r"seeded: (\w+)", engine_log(full_host))[-3:] == ["False", "True", "False"])


def test_a_crash_leaves_no_shared_memory(full_host):
    [server] = full_host.segments()
    noted = os.stat(f"/proc/{server}/fd/9").st_ino.to_bytes(8, "little") + b"\2"
    wait_for("the agent's note", lambda: noted in next(full_host.folder.glob("n1/jobs/*/segments")).read_bytes())
    full_host.kill(server)
    wait_for("the next server", lambda: set(full_host.segments()) - {server})
    assert server not in full_host.segments()
    full_host.ready(1)


def test_another_engine_gets_another_list_of_files(cluster, tmp_path):
    source = tmp_path / "source"
    TinyModel().write_hf(source)
    (source / "preprocessor_config.json").write_text("{}")
    cluster.shoal("model add", tmp_path / "nowhere/moved", "--from", source)
    try:
        assert not list(cluster.folder.glob("n1/models/**/preprocessor_config.json"))
        cluster.shoal("model set", "moved", "--engine", "vllm")
        wait_for("the file", lambda: list(cluster.folder.glob("n1/models/**/preprocessor_config.json")))
    finally:
        cluster.shoal("model remove", "moved", "--yes")
