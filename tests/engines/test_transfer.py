"""KV transfer between two real vLLMs in two network namespaces, over the real NIXL and UCX. Needs root."""

import contextlib
import itertools
import json
import os
import random
import re
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from tests.e2e.cluster import wait_for
from tests.engines.servers import ANSWER_S, NODES, Servers, get_locally
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel

ADDRESSES = {"n1": "198.18.49.1", "n2": "198.18.49.2"}  # of the range for tests of networks
OPENING_S = 10  # in which a new replica opens its places (sched/engine/credits), which no metric shows
SEEDS = itertools.count()


@contextlib.contextmanager
def second_network():
    """The words that enter it. It ends with its last process."""
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        if not holder.stdout.readline():
            pytest.skip("network namespaces need root")
        enter = ["nsenter", f"--net=/proc/{holder.pid}/ns/net", "unshare", "--mount",  # UCX finds its devices in /sys
                 "sh", "-c", 'mount -t sysfs sysfs /sys && exec "$@"', "sh"]
        subprocess.run(f"ip link add shoal-n1 type veth peer name shoal-n2 netns {holder.pid}".split(), check=True)
        for node, words in zip(NODES, ([], enter)):
            subprocess.run([*words, "ip", "-batch", "-"], text=True, check=True,
                           input=f"address add {ADDRESSES[node]}/30 dev shoal-{node}\nlink set shoal-{node} up\nlink set lo up\n")
        yield enter


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    folder, before = tmp_path_factory.mktemp("transfer"), set(Path("/dev/shm").glob("vllm_offload*"))
    with second_network() as enter:
        here = {"address": ADDRESSES["n1"]}
        (folder / "hosts.json").write_text(json.dumps({"c1": here, "n1": here, "n2": {"address": ADDRESSES["n2"], "enter": enter}}))
        with Servers(folder, "vllm", "--coordinators", 1, "--kv-transfer", "on", "--kv-host-memory", "300MiB",
                     "--engine-arg=--enable-lora", "--engine-arg=--max-num-seqs=1") as servers:
            yield servers
    assert set(Path("/dev/shm").glob("vllm_offload*")) <= before


@pytest.fixture
def servers(started):
    started.serving()
    wait_for("the warm-up and the greeting", lambda: all(started.of_server("vllm:request_success_total", node) >= 2 for node in NODES))
    return started


def ids(count):
    return random.Random(next(SEEDS)).sample(range(1000, 20000), count)


def ask(servers, prompt, tokens=6, key=None, model=None):
    begin = time.monotonic()
    stream = servers.openai.with_options(api_key=key or servers.api_key).completions.create(
        model=model or servers.model_name, prompt=prompt, max_tokens=tokens, temperature=0, stream=True,
        stream_options={"include_usage": True}, extra_body={"ignore_eos": True})
    first, ttft_s, *rest, last = next(stream), time.monotonic() - begin, *stream
    assert servers.note(last).usage.completion_tokens == tokens
    return SimpleNamespace(text="".join(chunk.choices[0].text for chunk in (first, *rest)), ttft_s=ttft_s,
                           cached=last.usage.prompt_tokens_details.cached_tokens)


def pulled(servers, nodes=NODES):
    """By the servers' own counts."""
    return sum(servers.of_server("vllm:prompt_tokens_cached_by_source_total", node, 'source="p2p"') for node in nodes)


def compute(servers, prompt, **fields):
    """The answer, and the node that holds the prompt."""
    before = {node: servers.computed(node) for node in NODES}
    answer = ask(servers, prompt, **fields)
    return answer, max(NODES, key=lambda node: servers.computed(node) - before[node])


def away_from(servers, holder, prompt, **fields):
    """Asks while a stream fills the holder's batch."""
    wait_for("idle replicas", lambda: servers.metric("shoal_replica_streams") == 0)
    with ThreadPoolExecutor(1) as pool:
        busy = pool.submit(ask, servers, prompt, 20, **fields)
        wait_for("that stream", lambda: servers.of_replica("shoal_replica_own_begun", holder))
        answer = ask(servers, prompt, **fields)
        busy.result()
    return answer


def test_each_data_parallel_rank_pulls_from_its_counterpart(tmp_path):
    """First in this file, so that its four ranks don't run beside the other servers."""
    TinyModel(3, Shape(dim=128, layers=2, heads=2, head_dim=64)).write(tmp_path / "model", "F32")
    numa = "VLLM_CPU_SIM_MULTI_NUMA"  # unless it is set, each rank on a CPU needs a NUMA node of its own
    with Servers(tmp_path / "cluster", "vllm", "--coordinators", 1, "--layout", "dp=2", "--kv-transfer", "on", "--kv-host-memory", "100MiB",
                 "--engine-allow", f"vllm={numa}", f"--engine-env={numa}=0",
                 "--engine-arg=--enable-lora", "--engine-arg=--max-num-seqs=1", model=tmp_path / "model") as servers, ThreadPoolExecutor(4) as pool:
        servers.serving()
        wait_for("the warm-up and the greetings", lambda: all(servers.of_server("vllm:request_success_total", node) >= 3 for node in NODES))

        def both_ranks_pulled():
            prompt = [10 + token % 300 for token in ids(500)]
            first = ask(servers, prompt, 24)
            assert {answer.text for answer in pool.map(lambda _: ask(servers, prompt, 24), range(4))} == {first.text}
            metrics = "".join(get_locally(path, "/metrics") for path in servers.folder.glob("n*/jobs/*/*.sock"))
            counts = re.findall(r'cached_by_source_total{engine="(.)".*source="p2p"} ([1-9].*)', metrics)
            print(counts)
            return {rank for rank, _ in counts} == {"0", "1"}

        wait_for("pulls of both ranks", both_ranks_pulled)


def test_a_long_prefix_is_pulled_by_its_tenant_only(servers):
    prompt = ids(900)
    first, holder = compute(servers, prompt)
    second = away_from(servers, holder, prompt)
    print(f"TTFT: {first.ttft_s:.2f} s computed, {second.ttft_s:.2f} s pulled")
    assert (first.cached, second.cached, pulled(servers), second.text) == (0, 896, 896, first.text)
    wait_for("the pull in status", lambda: 16 * servers.metric("shoal_replica_pulled_blocks_total") == 896)
    servers.shoal("tenant add", "other")
    assert ask(servers, prompt[:200], key=servers.shoal("key create", "--tenant", "other").stdout.strip()).cached == 0
    assert pulled(servers) == 896


def test_servers_listen_only_at_their_nodes_address_and_in_the_range(servers):
    listed = subprocess.check_output(["nsenter", f"--target={servers.engine('n2')}", "--net", "ss", "-Hltnp"], text=True)
    theirs = [line.split()[3].rsplit(":", 1) for line in listed.splitlines() if '"shoal-' not in line]
    public = [(host, int(port)) for host, port in theirs if host != "127.0.0.1"]
    assert 2 <= len(public) <= 8 and all(host == ADDRESSES["n2"] and 7600 <= port <= 7799 for host, port in public), listed


def test_an_adapter_has_its_own_answer_and_its_blocks_are_pulled(servers, tmp_path):
    shapes = SimpleNamespace(tensors={f"model.layers.{n}.self_attn.o_proj.weight": np.empty((576, 576)) for n in range(30)})
    servers.shoal("model add", TinyAdapter(shapes, rank=8, alpha=64).write(tmp_path / "tuned"), "--base", servers.model_name)
    prompt, before = ids(200), pulled(servers)
    plain = ask(servers, prompt)
    tuned, holder = compute(servers, prompt, model="tuned")
    assert tuned.cached == 0 and tuned.text != plain.text
    assert away_from(servers, holder, prompt, model="tuned").text == tuned.text and pulled(servers) >= before + 192


def test_prefill_and_decode_run_apart(servers):
    def set_roles(count):
        def are_known():
            return servers.rows("router")["r1"]["view_index"] > index

        index = servers.status()["index"]
        servers.shoal("model set", servers.model_name, "--roles", f"prefill={count},decode={count}")
        wait_for("the router to know the roles", are_known)

    opened_s = time.monotonic() + OPENING_S
    wait_for("the decoder to have a place for a second stream", lambda: time.monotonic() > opened_s, 2 * OPENING_S)
    wait_for("the probes of the start, whose tokens the servers count too",
             lambda: servers.metric("shoal_probes_total") >= len(NODES) and servers.metric("shoal_replica_streams") == 0)
    prefiller, decoder = sorted(NODES, key=servers.replica_on)
    prompt, before, made = ids(300), pulled(servers), servers.of_server("vllm:generation_tokens_total", prefiller)
    set_roles(1)
    with ThreadPoolExecutor(1) as pool:
        busy = pool.submit(ask, servers, ids(10), 20)  # an idle decoder would compute the prompt itself
        wait_for("that stream", lambda: servers.of_replica("shoal_replica_streams", decoder) and servers.of_replica("shoal_replica_own_begun", decoder))
        answer = ask(servers, prompt)
        busy.result()
    set_roles(0)
    assert servers.of_server("vllm:generation_tokens_total", prefiller) == made + 1 and pulled(servers) == before + 288
    assert (answer.text, answer.cached) == (ask(servers, prompt).text, 0)


@pytest.mark.parametrize("fate", ["frozen", "killed", "drained"])
def test_no_request_fails_with_its_holder(servers, fate):
    prompt = ids(200)
    first, holder = compute(servers, prompt, tokens=24)
    others = [node for node in NODES if node != holder]
    (engine, server, *_, worker), before = servers.processes(holder), pulled(servers, others)
    with ThreadPoolExecutor(4) as pool:
        streams = [pool.submit(ask, servers, prompt, 24)]
        wait_for("a stream", lambda: servers.metric("shoal_replica_own_begun"))
        os.kill(*{"frozen": (worker, signal.SIGSTOP), "killed": (server, signal.SIGKILL), "drained": (engine, signal.SIGTERM)}[fate])
        streams += [pool.submit(ask, servers, prompt, 24) for _ in range(0 if fate == "drained" else 3)]
        assert {stream.result().text for stream in streams} == {first.text}
    assert fate != "drained" or pulled(servers, others) >= before + 192
    wait_for("the next engine", lambda: servers.engine(holder) not in (None, engine), ANSWER_S)


def test_the_cost_is_the_sum_of_all_usage(started):
    started.assert_cost_is_usage()
