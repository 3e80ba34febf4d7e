"""Turns that follow demand, and warm servers. The scripted vLLM notes an overbooked GPU, a request in its sleep and a sleep with
streams as offences, which fail any test."""

import json
import signal
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import is_alive, wait_for
from tests.e2e.scripted_cluster import processes_of
from tests.e2e.shared_gpu import WARM, SharedGpu
from tests.support.scripted_server import TEXT
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel, model_files


@pytest.fixture(scope="module")
def started(tmp_path_factory, tiny_model):
    with SharedGpu(tmp_path_factory.mktemp("warm"), tiny_model) as cluster:
        yield cluster


@pytest.fixture
def cluster(started):
    started.script()
    yield started
    status = started.status()
    for name in {row["model"] for row in status["scaling"]}:
        started.shoal("model remove", name, "--yes")
    for server in status["warm"]:
        await_end(server["pid"])
    assert started.offences() == ""


def await_end(engine):
    wait_for("the end of the server", lambda: not any(map(is_alive, processes_of(engine))))


def add_sleeper(cluster, name, *flags):
    """Returns its engine's pid."""
    cluster.add(name, *WARM, *flags)
    pid = cluster.engines()[f"{name}/1"]
    cluster.rest(name)
    return pid


def answerer(cluster, name):
    assert cluster.ask(name).choices[0].text == TEXT
    return cluster.engines()[f"{name}/1"]


def test_models_take_turns_without_new_starts(cluster):
    cluster.script(sleep_s=0.5)  # a wake beside an unfinished sleep would overbook the GPU
    pids = {name: add_sleeper(cluster, name) for name in "ab"}
    wait_for("the measure", lambda: [server["gpu_bytes"] for server in cluster.warm().values()] == [3 << 30] * 2)
    assert cluster.warm()["a"]["host_bytes"] > cluster.model.stat().st_size
    assert "a is warm on n1, GPU 0, and wakes in about" in cluster.shoal("status", "a").stdout
    assert [answerer(cluster, name) for name in "ab"] == [pids["a"], pids["b"]]
    assert list(cluster.warm()) == ["a"]


@pytest.mark.long
def test_an_embedding_model_is_checked_by_its_vector(cluster, tmp_path):
    def embed():
        assert cluster.client.embeddings.create(model="e", input="fish").data[0].embedding == pytest.approx([0.6, 0.8, 0])
        return cluster.engines()["e/1"]

    model, tiny = tmp_path / "embedder.gguf", TinyModel()
    model_files.write_gguf(model, {**tiny.metadata(), "llama.pooling_type": model_files.U32(3)}, tiny.gguf_tensors("F32"))
    cluster.add("e", *WARM, model=model)
    pid = embed()
    cluster.rest("e")
    assert embed() == pid
    cluster.rest("e")
    cluster.script(waking="damaged")
    assert embed() != pid


def test_only_its_proxy_reaches_a_server_that_can_sleep(cluster):
    cluster.add("a", *WARM)
    engine = cluster.engines()["a/1"]
    words = Path(f"/proc/{min(set(processes_of(engine)) - {engine})}/cmdline").read_text().split("\0")
    socket, = (Path(word.removeprefix("--uds=")) for word in words if word.startswith(("--uds", "--port", "--host")))
    assert stat.S_IMODE(socket.parent.stat().st_mode) == 0o700
    assert {cluster.get(path)[0] for path in ("/sleep", "/wake_up", "/collective_rpc")} == {404}


@pytest.mark.parametrize(("waking", "reason"), [("drifting", "test prompt has changed"),
                                                pytest.param("damaged", "test prompt has changed", marks=pytest.mark.long),
                                                pytest.param("refused", "status 500", marks=pytest.mark.long),
                                                pytest.param("hung", "does not answer", marks=pytest.mark.long)])
def test_a_bad_wake_is_followed_by_a_cold_start(cluster, waking, reason):
    pid = add_sleeper(cluster, "a", *(("--stall-s", 10) if waking == "hung" else ()))
    cluster.script(waking=waking)
    assert answerer(cluster, "a") != pid
    wait_for("the reason", lambda: reason in " ".join(cluster.shoal("status", "a").stdout.split()))


@pytest.mark.long
def test_adapters_apply_after_a_wake(cluster, tmp_path):
    def alphas():
        return [-cluster.ask(f"a{alpha}", logprobs=1).choices[0].logprobs.token_logprobs[0] for alpha in (3, 4)]

    cluster.add("a", *WARM, "--engine-arg=--enable-lora")
    for alpha in 3, 4:
        cluster.shoal("model add", TinyAdapter(TinyModel(), alpha=alpha).write(tmp_path / f"a{alpha}"), "--base", "a")
    before, pids = alphas(), cluster.engines()
    cluster.rest("a")
    after = alphas()
    for alpha in 3, 4:
        cluster.shoal("model remove", f"a{alpha}", "--yes")
    assert before == after == [3, 4] and cluster.engines() == pids


def test_routers_expect_no_cached_prefix_after_a_wake(cluster):
    cluster.script(never_clears=True)
    cluster.add("a", *WARM)
    cluster.ask("a", [50] * 640, 1)
    wait_for("the prefix", lambda: cluster.metric("shoal_replica_blocks_cached") >= 40)
    cluster.rest("a")
    cluster.ask("a", [60] * 160, 1)
    assert wait_for("the new prefix", lambda: cluster.metric("shoal_replica_blocks_cached")) < 40


def test_a_restarted_agent_keeps_its_sleepers_and_a_drain_ends_them(cluster):
    pid, agent = add_sleeper(cluster, "a"), cluster.child("n1")
    cluster.kill(agent)
    wait_for("the next agent", lambda: cluster.child("n1"))
    assert answerer(cluster, "a") == pid
    cluster.rest("a")
    assert cluster.warm()["a"]["pid"] == pid
    cluster.shoal("node drain", "n1")
    await_end(pid)
    cluster.shoal("node undrain", "n1")


@pytest.mark.parametrize(("flags", "text"), [
    ((), "needs --engine vllm"), (("--engine", "vllm", "--layout", "pp=2"), "needs a replica on one node"),
    (("--engine", "vllm", "--layout", "tp=2,nodes=2"), "needs a replica on one node"),
    (("--engine", "sglang", "--engine-arg=--mem-fraction-static=0.9"), "use --gpu-memory"),
    (("--engine", "vllm", "--kv-transfer", "on"), "does not go with --kv-transfer"),
    (("--engine", "vllm", "--engine-arg=--gpu-memory-utilization=0.9"), "use --gpu-memory")])
def test_what_cannot_sleep_is_refused(started, flags, text):
    assert text in " ".join(started.shoal("model add", started.model, *WARM, *flags, check=False).stderr.split())


@pytest.mark.long
def test_sleepers_make_room_on_the_gpu(cluster):
    cluster.script(remainder_gib=7)
    pids = [add_sleeper(cluster, name) for name in "abc"]
    assert sorted(cluster.warm()) == ["b", "c"] and not is_alive(pids[0])
    assert answerer(cluster, "b") == pids[1]
    cluster.script(remainder_gib=20)
    cluster.rest("b")
    await_end(pids[1])
    wait_for("the agent's next heartbeat", lambda: "b" not in cluster.warm())
    assert list(cluster.warm()) == ["c"]
    cluster.add("whole")
    assert not is_alive(pids[2])


@pytest.mark.long
def test_what_a_sleeper_keeps_is_not_taken_for_another_programs(cluster):
    def foreign_bytes():
        return json.loads(cluster.shoal("node ls", "-o", "json").stdout)[0]["devices"][0]["foreign_bytes"]

    cluster.script(remainder_gib=7)
    add_sleeper(cluster, "a")
    wait_for("the measure", lambda: cluster.warm()["a"]["gpu_bytes"])
    cluster.gpus.set(0, used_gib=10)
    assert wait_for("the other program", foreign_bytes) == 10 << 30
    cluster.gpus.set(0)
    wait_for("its end", lambda: not foreign_bytes())


@pytest.mark.long
def test_a_model_returns_to_its_warm_gpu_only_while_it_fits_there(tmp_path, tiny_model):
    def take(gib):
        wait_for("the measure", lambda: cluster.warm()["a"]["gpu_bytes"])
        cluster.gpus.set(0, used_gib=gib)
        wait_for("the other program", lambda: json.loads(cluster.shoal("node ls", "-o", "json").stdout)[0]["devices"][0]["foreign_bytes"] == gib << 30)

    with SharedGpu(tmp_path, tiny_model, count=2) as cluster:
        pid = add_sleeper(cluster, "a")
        take(6)
        assert answerer(cluster, "a") == pid
        cluster.rest("a")
        take(40)
        assert answerer(cluster, "a") != pid


@pytest.mark.long
def test_sleepers_make_room_in_the_hosts_memory(cluster):
    mib = json.loads(cluster.shoal("node ls", "-o", "json").stdout)[0]["memory_bytes"] >> 20
    pid = add_sleeper(cluster, "a", "--memory-mib", mib // 10)
    assert cluster.warm()["a"]["host_bytes"] >= mib // 10 << 20
    cluster.add("b", "--gpu-memory", "10GiB", "--memory-mib", mib * 85 // 100)
    assert not is_alive(pid)


@pytest.mark.long
def test_no_server_stays_warm_after_its_time_a_restart_a_change_or_a_crash(cluster):
    await_end(add_sleeper(cluster, "a", "--keep-warm", "1s"))
    pid = add_sleeper(cluster, "b")
    cluster.shoal("model set", "b", "--context", 512)
    await_end(pid)
    pid, = cluster.engines().values()
    cluster.shoal("model restart", "b", "--yes")
    await_end(pid)
    cluster.rest("b")
    cluster.kill(pid := cluster.warm()["b"]["pid"], signal.SIGSTOP)
    assert answerer(cluster, "b") != pid
    cluster.shoal("model set", "b", "--keep-warm", "off")
    cluster.rest("b")
    assert not cluster.warm()


@pytest.mark.long
def test_a_wake_does_not_count_as_a_cold_start(cluster):
    cluster.script(load_s=4)
    pid = add_sleeper(cluster, "a")
    cluster.script(step_s=0.03)  # the leader takes a sample meanwhile
    assert answerer(cluster, "a") == pid
    cluster.rest("a")
    cluster.kill(pid)
    wait_for("the cold time", lambda: cluster.status()["resting"][0]["start_s"] >= 4 and not cluster.warm())


@pytest.mark.long
def test_replicas_return_to_their_warm_gpus_under_any_name(tmp_path, tiny_model):
    with SharedGpu(tmp_path, tiny_model, count=3) as cluster:
        cluster.script(remainder_gib=7, step_s=0.06)
        cluster.add("a", *WARM, "--replicas", 2)
        first, second = (cluster.engines()[f"a/{number}"] for number in (1, 2))
        streams = [cluster.ask("a", f"Count {number}", stream=True) for number in range(6)]
        cluster.shoal("model set", "a", "--replicas", "0..1")
        assert {"".join(event.choices[0].text for event in stream) for stream in streams} == {TEXT}
        cluster.rest("a")
        cluster.kill(first)
        wait_for("the leader to know of it", lambda: [server["pid"] for server in cluster.status()["warm"]] == [second])
        assert answerer(cluster, "a") == second
        cluster.shoal("model set", "a", "--replicas", 2)
        assert ["event=asleep replica=a/2" in cluster.shoal("logs", name).stdout for name in ("a/1", "a/2")] == [True, False]
        cluster.shoal("model set", "a", "--replicas", 1)
        pid = wait_for("a sleeper", cluster.warm)["a"]["pid"]
    await_end(pid)


@pytest.mark.long
def test_no_time_is_promised_while_another_model_finishes_an_answer(cluster):
    cluster.script(load_s=3)
    cluster.add("a", "--priority", 1)
    cluster.rest("a")
    cluster.script(quick=2, step_s=2)
    cluster.add("b")
    with cluster.ask("b", stream=True):
        with pytest.raises(openai.InternalServerError, match="when another model has finished its requests"):
            cluster.ask("a", extra_headers={"x-request-timeout-ms": "5000"})
        assert "another model must first finish" in " ".join(cluster.shoal("status", "a").stdout.split())


@pytest.mark.long
def test_an_idle_model_ends_its_turn_at_once(cluster):
    cluster.script(load_s=12)  # a turn is longer than routers wait
    cluster.add("a")
    cluster.rest("a")
    cluster.add("b")
    answerer(cluster, "b")
    answerer(cluster, "a")


@pytest.mark.long
@pytest.mark.timeout(600)
def test_replicas_kept_for_a_past_peak_give_way_to_needed_ones(tmp_path, tiny_model):
    def grow(name):
        def client():
            while not is_over.is_set():
                cluster.ask(name, tokens=20)

        is_over = threading.Event()
        with ThreadPoolExecutor(8) as pool:
            clients = [pool.submit(client) for _ in range(8)]
            try:
                wait_for(f"two replicas of {name}", timeout=240, every=0.5, check=lambda: [
                    row["state"] for row in cluster.rows("replica").values() if row["model"] == name] == ["ready"] * 2)
            finally:
                is_over.set()
        assert [one.result() for one in clients]

    with SharedGpu(tmp_path, tiny_model, count=3) as cluster:
        cluster.script(step_s=0.05, slots=4)
        for name in "ab":
            cluster.add(name, "--replicas", "1..2", "--shrink-after", "10m", "--engine-arg=--max-num-seqs=4")
        grow("a")
        grow("b")
        assert "a had a replica preempted by b" in cluster.shoal("status", "a").stdout
