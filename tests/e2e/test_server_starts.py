"""What real servers do on GPU hosts and in newer versions, played by the scripted ones."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.model_changes import await_one_version
from tests.e2e.scripted_cluster import running
from tests.support import scripted_server
from tests.support.scripted_server import TEXT

NEW_SHAPE = [{"role": "user", "content": "☠"}]
WITHDRAWN = 6  # an exit code
NEWER = {"resumes": True, "version": "0.36.0"}


def only_replica(cluster):
    replica, = cluster.rows("replica").values()
    return replica


def engine_log(cluster):
    return cluster.shoal("logs", only_replica(cluster)["name"], "-n", 1000).stdout


@pytest.mark.parametrize(("kind", "path"), [("sglang", []), ("vllm", ["--pass=chat"])])
def test_the_sampler_is_compiled_before_the_replica_is_ready(tmp_path, tiny_model, kind, path):
    scripted_server.script(tmp_path, compile_s=0.1)
    with running(tmp_path, tiny_model, kind, "--replicas=1", *path) as cluster:
        assert "compiling the sampler" in engine_log(cluster).partition("event=server_ready")[0]
        assert cluster.chat(top_p=0.9).choices[0].message.content == TEXT


@pytest.mark.long
def test_a_server_that_compiles_is_not_hung_until_its_start_limit(tmp_path, tiny_model):
    with running(tmp_path, tiny_model, "sglang", "--replicas=1") as cluster:
        cluster.shoal("model set", cluster.model_name, "--stall-s=3", "--start-limit=15s")
        await_one_version(cluster)
        engine = cluster.engine(only_replica(cluster)["node"])
        cluster.script(compile_s=8, compiles_for="☠")
        assert cluster.chat(messages=NEW_SHAPE).choices[0].message.content == TEXT
        assert "compiling the shape" in engine_log(cluster) and cluster.engine(only_replica(cluster)["node"]) == engine

        cluster.shoal("model restart", cluster.model_name)
        await_one_version(cluster)
        cluster.script(compile_s=3600, compiles_for="☠")
        with ThreadPoolExecutor() as pool:
            answer = pool.submit(cluster.chat, messages=NEW_SHAPE)
            wait_for("the endless build", lambda: "compiling the shape" in engine_log(cluster).rpartition("event=server_ready")[2])
            cluster.script()
            assert answer.result().choices[0].message.content == TEXT
        assert "sglang hangs" in json.dumps(cluster.status())


def test_a_newer_vllm_gets_the_flag_that_resumes_chats(tmp_path, tiny_model):
    """The agent has the replica's assignment before it has the version."""
    scripted_server.script(tmp_path, **NEWER, version_line="0.36.0", version_s=2)
    with running(tmp_path, tiny_model, "vllm", "--replicas=1", "--pass=chat") as cluster:
        server = cluster.processes(only_replica(cluster)["node"])[1]
        assert "--enable-prompt-token-ids" in Path(f"/proc/{server}/cmdline").read_text()
        assert "resumes=" in engine_log(cluster) and "fail over" not in cluster.shoal("status").stdout


def test_status_says_why_chats_cannot_fail_over(tmp_path, tiny_model):
    scripted_server.script(tmp_path, **NEWER)  # as if somebody else had started it, without the flag
    with running(tmp_path, tiny_model, "vllm", "--replicas=1", "--pass=chat") as cluster:
        said = wait_for("the warning", lambda: " ".join(cluster.shoal("status", check=False).stdout.split()).partition("its chats")[2])
        assert said.startswith(" can't fail over or pause; start vLLM 0.36 or later with --enable-prompt-token-ids")
        assert cluster.chat().choices[0].message.content == TEXT


@pytest.mark.parametrize(("kind", "variable"), [("vllm", "VLLM_ENGINE_READY_TIMEOUT_S"), ("sglang", "SGLANG_WARMUP_TIMEOUT")])
def test_only_the_start_limit_ends_a_start(tmp_path, tiny_model, kind, variable):
    with running(tmp_path, tiny_model, kind, "--replicas=1") as cluster:
        server = cluster.processes(only_replica(cluster)["node"])[1]
        assert f"{variable}=86400" in Path(f"/proc/{server}/environ").read_text().split("\0")
        assert "from 1 to 86400 s" in cluster.shoal("model set", cluster.model_name, "--start-limit=86401s", check=False).stderr


def test_a_restart_that_loses_an_ability_stops_until_the_operator_accepts_that(tmp_path, tiny_model):
    def replicas():
        return {name: (row.get("abilities"), row.get("lacks")) for name, row in cluster.rows("replica").items()}

    scripted_server.script(tmp_path, resumes=True)
    with running(tmp_path, tiny_model, "vllm", "--replicas=2", "--pass=chat") as cluster:
        before = replicas()
        assert list(before.values()) == [(["resumption", "load"], None)] * 2
        cluster.script(**NEWER)  # the agents still take it for 0.35
        stopped = cluster.shoal("model restart", cluster.model_name, check=False)
        said = " ".join(stopped.stderr.split())
        assert stopped.returncode == WITHDRAWN and "has lost resumption (its chats can't fail over" in said and "--may-lack resumption" in said
        wait_for("only the old replicas", lambda: replicas() == before)

        one = cluster.shoal("model restart", min(before), "--yes", check=False)
        assert one.returncode == 1 and "serves, but has lost resumption" in " ".join(one.stderr.split())

        assert "must be token-ids" in cluster.shoal("model set", cluster.model_name, "--may-lack=speed", check=False).stderr
        cluster.shoal("model set", cluster.model_name, "--may-lack=resumption")
        cluster.shoal("model restart", cluster.model_name)
        await_one_version(cluster)
        assert list(replicas().values()) == [(["load"], ["resumption"])] * 2


def test_a_loss_is_found_although_the_old_replica_had_to_stop_first(tmp_path, tiny_model):
    scripted_server.script(tmp_path, resumes=True)
    with running(tmp_path, tiny_model, "vllm", "--replicas=1", "--pass=chat") as cluster:
        node, = (one for one in json.loads(cluster.shoal("node ls", "-o", "json").stdout) if one["replicas"] == 1)
        cluster.shoal("node cordon", "n1" if node["name"] == "n2" else "n2")
        cluster.shoal("model set", cluster.model_name, f"--memory={node['memory_bytes'] * 6 // 10 >> 20}MiB")
        cluster.script(**NEWER)
        stopped = cluster.shoal("model restart", cluster.model_name, "--yes", check=False)
        assert stopped.returncode == WITHDRAWN and "has lost resumption" in " ".join(stopped.stderr.split())
