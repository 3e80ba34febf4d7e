"""shoal before the real SGLang at a GPU's pace: its caches are found, a dead rank is left, prefixes are shared, and it sleeps."""

import asyncio
import json
import os
import random
import re
import shutil
import signal
import subprocess
import urllib.error
from dataclasses import replace
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, is_alive, wait_for
from tests.engines.paced.paced import WORDS, token_after
from tests.engines.paced_cluster import START_S, Answer, Setup, since, usage_of
from tests.engines.paced_sglang_cluster import PacedSglang
from tests.engines.servers import NODES, descendants, fetched

EAGLE = ("--speculative-algorithm=EAGLE", "--speculative-num-steps=3", "--speculative-eagle-topk=1", "--speculative-num-draft-tokens=4",
         "--page-size=64")
HOST_TIER = ("--enable-hierarchical-cache", "--hicache-ratio=5")
TRANSFER = ("--kv-transfer=on", "--kv-host-memory=1GiB")
PREFIX = 8000

pytestmark = pytest.mark.timeout(2 * START_S)


def paced(folder: Path, setup: Setup, *options: str) -> PacedSglang:
    cluster = PacedSglang(folder, fetched("fetch-engine", "sglang"), setup)
    cluster.options += options
    return cluster


def ids(count: int) -> list[int]:
    return random.choices(WORDS, k=count)


def sound(answers: list[Answer]) -> list[Answer]:
    assert [answer.error for answer in answers if answer.error] == []
    return answers


def ask(cluster: PacedSglang, prompts: list[list[int]], tokens: int, meanwhile=lambda: None) -> list[Answer]:
    async def ask_all() -> list[Answer]:
        return (await asyncio.gather(asyncio.to_thread(meanwhile), *(cluster.router.ask(prompt, tokens) for prompt in prompts)))[1:]

    return sound(asyncio.run(ask_all()))


def cached_share(cluster: PacedSglang, conversations: int, tokens: int) -> float:
    """Of three later turns. The order changes, so that dealing them in turn finds nothing by luck."""
    histories, later = [ids(tokens) for _ in range(conversations)], []
    for turn in range(4):
        random.shuffle(histories)
        for at in range(0, conversations, 3):
            later += ask(cluster, histories[at:at + 3], 8) * (turn > 0)
        for history in histories:
            for _ in range(8):
                history.append(token_after(history[-1], len(history)))
            history += ids(20)
    print(f"{usage_of(later)['cached'] / usage_of(later)['prompt']:.3f} of the later turns were cached")
    return usage_of(later)["cached"] / usage_of(later)["prompt"]


def once_all_have_begun(cluster: PacedSglang, streams: int) -> None:
    wait_for("the streams", lambda: cluster.metric("shoal_replica_own_begun") == streams)


def busiest(cluster: PacedSglang) -> str:
    return max(NODES, key=lambda node: cluster.metrics().get(f'shoal_replica_own_begun{{replica="{cluster.replica_on(node)}"}}', 0))


def test_conversations_are_found_with_speculation_and_in_the_host_tier(tmp_path: Path) -> None:
    """They outgrow the two pools."""
    with paced(tmp_path, Setup(2, pace={"pool_tokens": 12000}, flags=EAGLE + HOST_TIER)) as cluster:
        assert cached_share(cluster, 12, 3000) >= 0.95
        assert cluster.findings() == set() and cluster.counted()["wrong"] == 0


def test_conversations_stay_on_their_ranks_and_leave_a_killed_one(tmp_path: Path) -> None:
    def kill_a_rank() -> None:
        once_all_have_begun(cluster, 8)
        family = descendants(cluster.engine(busiest(cluster)))
        os.kill(next(pid for pid in family if b"sglang::scheduler" in Path(f"/proc/{pid}/cmdline").read_bytes()), signal.SIGKILL)

    with paced(tmp_path, Setup(2), "--layout=dp=2") as cluster:
        assert cached_share(cluster, 9, 3000) >= 0.95
        pause_s = max(answer.gap_s for answer in ask(cluster, [ids(100) for _ in range(8)], 400, kill_a_rank))
        print(f"the streams paused for {pause_s:.1f} s")
        assert pause_s < 10
        wait_for("the reason", lambda: "a process of sglang was killed by signal 9" in " ".join(cluster.findings()))


def test_answers_that_wait_for_long_prompts_are_not_moved(tmp_path: Path) -> None:
    def send_prompts() -> None:
        once_all_have_begun(cluster, 8)
        ask(cluster, [ids(20000) for _ in range(20)], 2)

    with paced(tmp_path, Setup(2, pace={"times": 1.5})) as cluster:
        ask(cluster, [ids(100) for _ in range(8)], 300, send_prompts)
        assert cluster.metric("shoal_resubmissions_total") == 0 and cluster.findings() == set()


def test_it_sleeps_and_wakes_for_nobody_but_shoal(tmp_path: Path) -> None:
    def rest() -> int:
        cluster.shoal("model rest", cluster.model_name)
        return wait_for("its sleep", lambda: cluster.status()["warm"], every=0.5)[0]["pid"]

    with paced(tmp_path, Setup(1)) as cluster:
        cold = cluster.engine("n1")
        cluster.shoal("model set", cluster.model_name, "--replicas=0..1", "--keep-warm=1h")
        wait_for("the server that can sleep", lambda: not is_alive(cold) and cluster.engine("n1"), START_S)
        server = cluster.find_servers()[-1]
        for path in ("/release_memory_occupation", "/resume_memory_occupation", "/update_weights_from_disk"):
            with pytest.raises(urllib.error.HTTPError, match="401"):
                replace(server, key="guessed").fetch(path, "POST")
        engine, prompt = cluster.engine("n1"), ids(500)
        for _ in range(3):
            assert (ask(cluster, [prompt], 8)[0].cached, rest()) == (0, engine)
        log = "".join(path.read_text() for path in cluster.folder.rglob("engine.log"))
        assert log.count("memory saver: pause") == 9 and log.count("memory saver: resume") == 6


def test_the_store_survives_mutated_questions_and_answers() -> None:
    sglang = fetched("fetch-engine", "sglang")
    subprocess.run([ROOT / "tests/engines/paced_sglang/sglang", "1", "2000"], check=True, timeout=START_S,
                   env={**os.environ, "PACED_SGLANG": str(sglang), "PACED_MAIN": "fuzz_sglang_store", "PYTHONPATH": str(ROOT / "tests/engines")})


def test_without_nixl_it_serves_without_sharing_and_says_so(tmp_path: Path) -> None:
    with paced(tmp_path, Setup(1), *TRANSFER) as cluster:
        ask(cluster, [ids(500)], 8)
        said = wait_for("the reason", cluster.findings)
        assert len(said) == 1 and "KV transfer: off" in str(said) and "nixl" in str(said), said


def test_a_store_of_ones_own_outlives_a_server_but_not_its_weights(tmp_path: Path) -> None:
    def cached_after_restart() -> int:
        os.kill(engine := cluster.engine("n1"), signal.SIGTERM)
        wait_for("the next server", lambda: not is_alive(engine) and cluster.engine("n1"), START_S)
        cluster.find_servers()
        wait_for("the router to have it", lambda: cluster.metric("shoal_replicas_serving") == 1)
        return ask(cluster, [prompt], 20)[0].cached

    store, prompt = tmp_path / "store", ids(1025)
    flags, variable = ("--hicache-storage-backend=file", "--hicache-storage-prefetch-policy=wait_complete"), "SGLANG_HICACHE_FILE_BACKEND_STORAGE_DIR"
    cluster = paced(tmp_path, Setup(1, flags=HOST_TIER + flags), f"--engine-env={variable}={store}",
                    *(f"--engine-allow=sglang={word.partition('=')[0]}" for word in (*flags, variable)))
    cluster.model = Path(shutil.copytree(cluster.model, tmp_path / "model"))
    with cluster:
        ask(cluster, [prompt], 20)
        wait_for("its pages", lambda: len(list(store.rglob("*.bin"))) >= 64)
        assert cached_after_restart() == 1024
        with (cluster.model / "model.safetensors").open("r+b") as weights:
            weights.seek(-(1 << 26), os.SEEK_END)
            weights.write(bytes(1 << 26))
        assert cached_after_restart() == 0


# ---- sharing prefixes


@pytest.fixture(scope="module", params=["tp=1", "tp=2"])
def sharing(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory):
    """NIXL is that of vLLM's installation."""
    folder = tmp_path_factory.mktemp("sharing")
    (packages := folder / "packages").mkdir()
    for path in [*fetched("fetch-engine", "vllm").parent.glob("lib/python3.13/site-packages/*nixl*"), ROOT / "tests/engines/vllm_on_cpu/sitecustomize.py"]:
        (packages / path.name).symlink_to(path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(packages))
        with paced(folder, Setup(2, flags=("--max-running-requests=4",)), *TRANSFER, f"--layout={request.param}") as cluster:
            wait_for("the warm-up, the greeting and the router's probe", lambda: min(of_servers(cluster, "total_received_reqs")) >= 3)
            cluster.counted()
            assert cluster.findings() == set()
            yield cluster


def of_servers(cluster: PacedSglang, figure: str) -> list[int]:
    return [json.loads(server.fetch("/v1/loads"))["loads"][0][figure] for server in cluster.servers]


def computed(cluster: PacedSglang) -> list[int]:
    return of_servers(cluster, "total_prefill_uncached_tokens")


def pulled(cluster: PacedSglang) -> int:
    return 16 * round(cluster.metric("shoal_replica_pulled_blocks_total"))


def test_fourteen_prompts_compute_their_prefix_once_and_another_tenant_finds_nothing(sharing: PacedSglang) -> None:
    """The others come once the first has been computed. Prompts that come at the same moment are computed side by side."""
    prefix, before, each_before, pulled_before = ids(PREFIX), sharing.counted(), computed(sharing), pulled(sharing)
    prompts = [prefix + ids(30) for _ in range(14)]
    answers = ask(sharing, prompts[:1], 100) + ask(sharing, prompts[1:], 100)
    counted, each = since(before, sharing.counted()), [now - then for now, then in zip(computed(sharing), each_before, strict=True)]
    print(f"the servers computed {each} tokens, and {usage_of(answers)} were billed")
    assert min(each) >= 30 and sum(each) < PREFIX + 14 * 64 and counted["wrong"] == 0
    assert usage_of(answers)["cached"] == counted["cached"] >= 13 * PREFIX
    wait_for("the pull in the metrics", lambda: pulled(sharing) >= pulled_before + PREFIX)
    sharing.shoal("tenant add", "other")
    other = replace(sharing.router, key=sharing.shoal("key create", "--tenant", "other").stdout.strip())
    assert sound([asyncio.run(other.ask(prompts[0], 2))])[0].cached == 0
    assert sharing.findings() == set()


def test_prefill_and_decode_run_apart(sharing: PacedSglang) -> None:
    def set_roles(count: int) -> None:
        index = sharing.status()["index"]
        sharing.shoal("model set", sharing.model_name, "--roles", f"prefill={count},decode={count}")
        wait_for("the router to know the roles", lambda: sharing.rows("router")["r1"]["view_index"] > index)

    def send_prompts() -> None:
        once_all_have_begun(sharing, 1)  # an idle decoder would compute them itself
        ask(sharing, [ids(6000) for _ in range(3)], 20)

    before, each_before, pulled_before = sharing.counted(), computed(sharing), pulled(sharing)
    set_roles(1)
    ask(sharing, [ids(10)], 400, send_prompts)
    set_roles(0)
    each = sorted(now - then for now, then in zip(computed(sharing), each_before, strict=True))
    print(f"the decoder and the prefiller computed {each} tokens")
    assert sum(each) < 18200 and since(before, sharing.counted())["wrong"] == 0, "the decoder computed a prompt again"
    wait_for("the pulls", lambda: pulled(sharing) >= pulled_before + 6000)


def test_a_server_that_is_told_to_pull_another_tenants_pages_gets_none(sharing: PacedSglang) -> None:
    """The reader waits in vain here. For 15 s it then waits for no sibling's newest pages, which the tests above rely on."""
    def cached(server, salt: str, port: int | None = None) -> int:
        action = {"action_id": "", "action_type": "shoal.pull", "action_version": "1", "payload": {"host": "127.0.0.1", "port": port, "lacks": 0}}
        hints = {"kv_hints": {"protocol_version": "0.1", "message_id": "", "actions": [action]}} if port else {}
        body = {"input_ids": prompt, "cache_salt": salt, "sampling_params": {"max_new_tokens": 20}, **hints}
        return json.loads(server.fetch("/generate", "POST", body))["meta_info"]["cached_tokens"]

    (holder, reader), prompt = sharing.servers, ids(1025)
    port = int(re.findall(r'"port":(\d+)', Path(f"/proc/{descendants(sharing.engine('n1'))[0]}/cmdline").read_text())[0])
    assert (cached(holder, "ours"), cached(reader, "theirs", port), cached(reader, "ours", port)) == (0, 0, 1024)


@pytest.mark.parametrize("fate", ["frozen", "drained"])
def test_no_request_fails_with_its_holder(sharing: PacedSglang, fate: str) -> None:
    def hurt() -> None:
        once_all_have_begun(sharing, 1)
        engine = sharing.engine(holder := busiest(sharing))
        holders.append(holder)
        if fate == "drained":
            os.kill(engine, signal.SIGTERM)
            return
        rank = next(pid for pid in descendants(engine) if b"sglang::scheduler" in Path(f"/proc/{pid}/cmdline").read_bytes())
        os.kill(rank, signal.SIGSTOP)
        try:
            ask(sharing, [prefix + ids(30) for _ in range(8)], 20, thaw_once_it_shows(rank))
        finally:
            os.kill(rank, signal.SIGCONT)

    def thaw_once_it_shows(rank: int):
        def thaw() -> None:
            wait_for("the reason", lambda: "KV transfer: no connection to" in " ".join(sharing.findings()), 40, every=1)
            os.kill(rank, signal.SIGCONT)
        return thaw

    wait_for("siblings without trouble", lambda: not sharing.findings(), 120, every=1)
    prefix, holders, before = ids(PREFIX), [], dict(zip(NODES, computed(sharing), strict=True))
    ask(sharing, [prefix], 600, hurt)
    if fate == "drained":
        (node, server), = (one for one in zip(NODES, sharing.servers, strict=True) if one[0] not in holders)
        again = json.loads(server.fetch("/v1/loads"))["loads"][0]["total_prefill_uncached_tokens"] - before[node]
        print(f"after the drain, {again} tokens were computed again")
        assert 0 < again < 700
