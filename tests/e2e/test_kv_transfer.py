"""KV transfer between replicas of the scripted vLLM, which has the real one's traps. tests/engines has the real one."""

import itertools
import json
import random
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.scripted_cluster import NODES, Scripted
from tests.support.scripted_server import TEXT

PREFIX_TOKENS = 896
SEEDS = itertools.count()


class Pair(Scripted):
    def log(self, node):
        """Of its present server."""
        return next((self.folder / node).glob("jobs/*/engine.log")).read_text().rpartition("event=server_started")[2]

    def environment(self, node):
        return dict(item.partition("=")[::2] for item in Path(f"/proc/{self.processes(node)[1]}/environ").read_text().split("\0"))

    def tier(self, node):
        return json.loads(re.search(r'\{"type":"p2p".*?}', Path(f"/proc/{self.processes(node)[1]}/cmdline").read_text())[0])

    def connected(self):
        wait_for("both replicas", lambda: self.metric("shoal_replicas_serving") == len(NODES))
        for node, other in itertools.permutations(NODES):
            session = f"session with 127.0.0.1:{self.tier(other)['port']}"
            wait_for(session, lambda node=node, session=session: session in self.log(node))

    def restart(self, node, number=signal.SIGKILL):
        engine, server, _ = self.processes(node)
        self.kill(server if number == signal.SIGKILL else engine, number)
        wait_for("the next engine", lambda: self.engine(node) not in (None, engine) and "server_ready" in self.log(node))

    def pulled(self):
        return sum(row.get("pulled_tokens", 0) for row in self.rows("replica").values())

    def asks(self):
        """How often a server has asked its sibling."""
        return sum(self.log(node).count("asking ") for node in NODES)

    def complete(self, prompt, key=None, **fields):
        """Returns the cached tokens."""
        answer = self.client.with_options(api_key=key or self.api_key).completions.create(
            model=self.model_name, prompt=prompt, max_tokens=200, **fields)
        assert answer.choices[0].text == TEXT
        return answer.usage.prompt_tokens_details.cached_tokens

    def compute(self, key=None):
        """A new prefix, which one replica has afterwards."""
        prefix, before = ids(PREFIX_TOKENS), self.metric("shoal_replica_blocks_cached")
        assert self.complete([*prefix, 10], key) == 0
        wait_for("its blocks", lambda: self.metric("shoal_replica_blocks_cached") >= before + PREFIX_TOKENS // 16)
        return prefix

    def beside(self, prefix, prompt):
        """Sends the prompt while a stream fills the batch of the prefix's holder."""
        wait_for("idle replicas", lambda: self.metric("shoal_replica_streams") == 0)
        with self.client.completions.create(model=self.model_name, prompt=[*prefix, 11], max_tokens=1000, stream=True,
                                            extra_body={"ignore_eos": True}) as stream:
            next(stream)
            return self.complete(prompt)

    def script(self, **keys):
        super().script(**{"step_s": 0.02, "quick": len(TEXT.encode()) + 1, "token_s": 0.0005, **keys})


def ids(count):
    return random.Random(next(SEEDS)).choices(range(10, 100), k=count)


@pytest.fixture(scope="module")
def started(tmp_path_factory, tiny_model):
    cluster = Pair(tmp_path_factory.mktemp("transfer"), tiny_model, "vllm")
    cluster.up("--kv-transfer", "on", "--kv-host-memory", "64MiB", "--engine-arg=--max-num-seqs=1")
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


@pytest.fixture
def pair(started):
    started.script()
    started.connected()
    return started


def test_servers_keep_to_the_nodes_address_and_ports_and_spell_the_model_alike(pair):
    for variables, tier in ((pair.environment(node), pair.tier(node)) for node in NODES):
        assert (tier["host"], variables["UCX_NET_DEVICES"]) == ("127.0.0.1", "lo")
        assert 7600 <= tier["port"] < 7650 and variables["UCX_TCP_PORT_RANGE"] == "7650-7799"
    assert len({re.search(r" serve (model-\w+) ", pair.log(node))[1] for node in NODES}) == 1


def test_launches_agree_in_the_variables_that_key_vllms_compile_cache(pair):
    first, second = ({name: value for name, value in pair.environment(node).items() if name.startswith("VLLM_")} for node in NODES)
    assert first == second


def test_the_first_pull_counts_and_no_client_or_other_tenant_gets_one(pair):
    before, prefix = pair.pulled(), pair.compute()
    assert pair.beside(prefix, [*prefix, 12]) == PREFIX_TOKENS
    wait_for("the pull in status", lambda: pair.pulled() == before + PREFIX_TOKENS)
    wait_for("the pull in the metrics", lambda: 16 * pair.metric("shoal_replica_pulled_blocks_total") == before + PREFIX_TOKENS)
    pair.shoal("tenant add", "other")
    key, asks = pair.shoal("key create", "--tenant", "other").stdout.strip(), pair.asks()
    source = {"kv_request_id": "1", "remote_host": "127.0.0.1", "remote_port": pair.tier("n1")["port"]}
    assert pair.complete([*prefix, 10], key, extra_body={"kv_transfer_params": {"remote_kv_source": source}}) == 0
    assert pair.asks() == asks


@pytest.mark.parametrize("lending", ["empty", "frozen"])
def test_a_holder_that_gives_nothing_costs_no_request(pair, lending):
    prefix, asks = pair.compute(), pair.asks()
    pair.script(lending=lending)
    pair.beside(prefix, [*prefix, 12])
    assert pair.asks() > asks


def test_a_drained_stream_takes_its_blocks_along(pair):
    pair.script(step_s=0.3, quick=1)
    with ThreadPoolExecutor(1) as pool:
        stream = pool.submit(pair.complete, ids(PREFIX_TOKENS))
        node = pair.busy_node()
        other, = (pair.replica_on(name) for name in NODES if name != node)
        before = pair.rows("replica")[other].get("pulled_tokens", 0)
        pair.script()  # only the first attempt is slow
        pair.restart(node, signal.SIGTERM)
        assert stream.result() == 0  # cached tokens: the bill is that of an undisturbed stream
    wait_for("the pull", lambda: pair.rows("replica")[other].get("pulled_tokens", 0) >= before + PREFIX_TOKENS)


def test_a_kill_leaves_no_tier_and_status_says_why_siblings_cannot_share(pair):
    tier = Path(f"/dev/shm/vllm_offload_{pair.processes('n1')[1]}.mmap")
    assert tier.exists()
    pair.script(lending="refused")
    pair.restart("n1")
    assert not tier.exists()
    wait_for("the reason", lambda: all("config fingerprint mismatch" in row.get("pull_trouble", "") for row in pair.rows("replica").values()))
    assert "no connection to" in pair.shoal("status", check=False).stdout
    pair.script()
    for node in NODES:
        pair.restart(node)


def test_roles_need_no_restart(pair):
    engines, before = [pair.engine(node) for node in NODES], pair.pulled()
    pair.shoal("model set", pair.model_name, "--roles", "prefill=1,decode=1")
    wait_for("a decoder to pull a new prompt", lambda: pair.beside([], ids(600)) == 0 and pair.pulled() >= before + 592)
    assert [pair.engine(node) for node in NODES] == engines
    assert "--kv-transfer on" in pair.shoal("model set", pair.model_name, "--kv-transfer", "off", check=False).stderr
    pair.shoal("model set", pair.model_name, "--roles", "prefill=0,decode=0")


@pytest.mark.parametrize(("options", "said"), [
    ([], "always shares prefixes"), (["--engine", "llama.cpp"], "needs --engine vllm or sglang"),
    (["--engine", "sglang", "--engine-arg=--hicache-storage-backend=file"], "a store of your own"),
    (["--engine", "vllm", "--layout", "pp=2"], "on one node; use tp"),
    (["--engine", "vllm", "--layout", "dp=2", "--replicas", "2", "--roles", "prefill=1,decode=1"], "which rank"),
    (["--engine", "vllm", "--kv-host-memory", "9000GiB"], "9000")])
def test_what_cannot_work_is_said(started, options, said):
    done = started.shoal("model add", started.model, "--name", "second", "--kv-transfer", "on", *options, check=False)
    started.shoal("model rm", "second", "--yes", check=False)
    assert done.returncode != 0 and said in done.stdout + done.stderr
