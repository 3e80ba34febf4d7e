"""The record of traffic, host memory and schedules, with the scripted vLLM. tests/bench/cheaper judges the advice on the real one."""

import contextlib
import datetime
import json
import os
import random
import signal
import subprocess
import zoneinfo
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import join_operator
from tests.e2e.model_changes import await_one_version, settings
from tests.e2e.scripted_cluster import running
from tests.support.scripted_server import install


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    with running(tmp_path_factory.mktemp("cheaper"), tiny_model, "vllm", "--router-label", "region=eu") as cluster:
        yield cluster


def test_the_export_shows_shared_prefixes_within_a_tenant_and_nothing_of_a_confined_one(cluster, tmp_path):
    assert "recorded no request" in cluster.shoal("workload", "--from-cluster", cluster.model_name, check=False).stderr
    keys = {}
    for tenant in ("shop", "bank"):
        cluster.shoal("tenant add", tenant)
        keys[tenant] = cluster.shoal("key create", "--tenant", tenant).stdout.strip()
    for node in ("n1", "n2"):
        cluster.shoal("node set", node, "--label", "region=eu")
    cluster.shoal("tenant set", "bank", "--within", "region=eu")
    prefix = random.choices(range(40, 120), k=600)
    for number, key in enumerate((cluster.api_key, cluster.api_key, keys["shop"], keys["bank"], keys["bank"])):
        cluster.client.with_options(api_key=key).completions.create(model=cluster.model_name, prompt=[*prefix, 40 + number], max_tokens=3)

    (trace := tmp_path / "hour.jsonl").write_text(cluster.shoal("workload", "--from-cluster", cluster.model_name).stdout)
    rows = list(map(json.loads, trace.read_text().splitlines()))
    assert [(row["input_length"], row["output_length"]) for row in rows] == [(601, 3)] * 5
    first, second, *others = (row.get("hash_ids", [None])[0] for row in rows)
    assert first is not None and first == second and first not in others and (others[1] is None or others[1] != others[2])
    subprocess.run([BIN / "shoal", "workload", "--trace", trace, "-o", "table"], check=True, capture_output=True)

    found, = json.loads(cluster.shoal("advise", "-o", "json").stdout)
    assert (found["verdict"], found["requests"], found["advice"]) == ("too_little_traffic", 5, [])
    reader = join_operator(cluster, tmp_path / "reader", "rita", "read")
    for words in (("advise",), ("workload", "--from-cluster", cluster.model_name)):
        refused = reader.shoal(*words, check=False)
        assert refused.returncode != 0 and "operate" in refused.stderr, refused.stderr


def test_a_size_in_a_fleet_file_has_no_effect_until_offload_is_on(cluster, tmp_path):
    def tier():
        node = next(iter(cluster.rows("replica").values()))["node"]
        words = Path(f"/proc/{cluster.processes(node)[1]}/cmdline").read_text().split("\0")
        return next((json.loads(word.partition("=")[2])["kv_connector_extra_config"] for word in words if "kv-transfer-config" in word), None)

    def change(command, *words):
        done = cluster.shoal(command, "--timeout", 120, *words)
        await_one_version(cluster)
        return done

    (file := tmp_path / "fleet.yaml").write_text(json.dumps({"models": {cluster.model_name: {"kv_host_mib": 64}}}))
    assert "`kv_offload: on`" in " ".join(cluster.shoal("apply", file, check=False).stderr.split()) and tier() is None
    file.write_text(json.dumps({"models": {cluster.model_name: {"kv_host_mib": 64, "kv_offload": "on"}}}))
    change("apply", file)
    assert tier()["cpu_bytes_to_use"] == 64 << 20 and "secondary_tiers" not in tier()
    assert "--kv-offload" not in cluster.shoal("status", check=False).stdout
    assert "becomes --kv-host-memory" in change("model set", cluster.model_name, "--", "--kv-offloading-size=0.125").stderr
    assert tier()["cpu_bytes_to_use"] == 128 << 20
    assert "auto is" in cluster.shoal("model set", cluster.model_name, "--kv-host-memory", "auto", "--detach").stderr
    assert settings(cluster)["kv_host_mib"] > 128
    change("model set", cluster.model_name, "--kv-host-memory", "0")
    assert tier() is None


def test_up_and_add_size_the_host_memory(tmp_path, tiny_model):
    with running(tmp_path, tiny_model, "vllm", "--kv-host-memory=auto") as cluster:
        assert settings(cluster)["kv_host_mib"] > 128
        assert "auto is" in cluster.shoal("up", "--kv-host-memory=auto").stderr
        assert "auto is" in cluster.shoal("model add", tiny_model, "--name=other", "--engine=vllm", "--kv-host-memory=auto", "--detach").stderr


def test_the_clients_of_an_attached_server_keep_its_name(tmp_path, tiny_model):
    flags = ["serve", tiny_model, "--enable-scale-out", "--served-model-name", "chat", "--host", "127.0.0.1", "--port", str(port := free_port())]
    with subprocess.Popen([install(tmp_path, "vllm"), *flags], stdout=subprocess.PIPE, start_new_session=True) as server, contextlib.ExitStack() as stack:
        stack.callback(os.killpg, server.pid, signal.SIGKILL)
        assert server.stdout.readline().startswith(b"listening")
        attached = Cluster(tmp_path / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--engine", "vllm", "--url", f"http://127.0.0.1:{port}").up()
        stack.callback(attached.down)
        client = openai.OpenAI(base_url=attached.url, api_key=attached.api_key, max_retries=0)
        wait_for("the router to know it", lambda: "chat" in [model.id for model in client.models.list()])
        assert client.completions.create(model="chat", prompt="Count", max_tokens=2).usage.completion_tokens == 2


def test_replicas_follow_the_clocks_of_their_schedule(cluster):
    def scaling():
        return cluster.status()["scaling"][0]

    def schedule(from_hours, replicas):
        now = datetime.datetime.now(zoneinfo.ZoneInfo("Asia/Kathmandu"))
        begin, end = (now + datetime.timedelta(hours=hours) for hours in (from_hours, from_hours + 2))
        return "--schedule", f"Asia/Kathmandu {begin.strftime('%a').lower()} {begin:%H:%M}-{end:%H:%M} {replicas}"

    for words, said in (((*schedule(-1, 2), "--replicas", 1), "--replicas 1..2"), (("--schedule", "UTC monday 8-18 2"), "mon-fri"),
                        (("--schedule", "Europe/Berlim mon 08:00-18:00 2"), "time zone")):
        assert said in cluster.shoal("model set", cluster.model_name, *words, check=False).stderr
    cluster.shoal("model set", cluster.model_name, "--replicas", "1..2", *schedule(-1, 1))
    wait_for("one replica", lambda: scaling()["replicas"] == 1 and scaling()["scheduled"])
    cluster.shoal("model set", cluster.model_name, *schedule(2, 2))
    wait_for("the model's own range", lambda: not scaling().get("scheduled"))
    assert scaling()["replicas"] == 1
    cluster.shoal("model set", cluster.model_name, *schedule(-1, 2))
    cluster.ready(2)
    assert "2 to 2 replicas now, by its schedule" in " ".join(cluster.shoal("status", cluster.model_name, check=False).stdout.split())
