"""shoal believes what a loaded vLLM publishes: its ranks, its preemptions and its count of cached tokens. The server is scripted."""

import contextlib
import json
import os
import random
import re
import signal
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.engines.servers import get_locally
from tests.support import scripted_server


class OneServer(Cluster):
    def ask(self, prompt, max_tokens=2, **fields):
        stream = fields.pop("stream", False)
        return self.client.completions.create(model=self.model_name, prompt=[], max_tokens=max_tokens, stream=stream,
                                              extra_body={"prompt": prompt, "ignore_eos": True, **fields})  # the client is slow on lists

    def published(self, name):
        """For each rank."""
        if self.server_url:
            with urllib.request.urlopen(self.server_url + "/metrics", timeout=60) as answer:
                text = answer.read().decode()
        else:
            text = get_locally(next(self.folder.glob("n1/jobs/*/*.sock")), "/metrics")
        return [float(line.split()[-1]) for line in text.splitlines() if line.startswith(f"vllm:{name}{{")]

    def assert_billed_as_counted(self, answers):
        def charged(name):
            return sum(row[name] for row in json.loads(self.shoal("cost", "-o", "json", "--since", "1d").stdout)["rows"])

        counted = sum(self.published("prompt_tokens_cached_total"))
        assert sum(answer.usage.prompt_tokens_details.cached_tokens for answer in answers) == counted > 0
        wait_for("the settled usage of every answer", lambda: charged("requests") == len(answers) and charged("cached_tokens") >= counted)
        assert charged("cached_tokens") == counted


@contextlib.contextmanager
def serving(folder, model, attached_with=None, **script):
    program, url = scripted_server.install(folder, "vllm"), None
    scripted_server.script(folder, **script)
    with contextlib.ExitStack() as stack:
        if attached_with:
            url = f"http://127.0.0.1:{(port := free_port())}"
            server = stack.enter_context(subprocess.Popen(
                [program, "serve", model, "--host=127.0.0.1", f"--port={port}", "--enable-scale-out", attached_with],
                stdout=subprocess.PIPE, start_new_session=True))
            stack.callback(os.killpg, server.pid, signal.SIGKILL)
            assert b"listening" in server.stdout.readline()
        cluster = OneServer(folder / "state", model, "--nodes=1", "--coordinators=1", "--engine=vllm",
                            f"--url={url}" if url else f"--engine-path=vllm={program}").up()
        stack.callback(cluster.down)
        cluster.server_url = url
        cluster.client = stack.enter_context(openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0))
        yield cluster


def ids(count):
    return random.choices(range(10, 90), k=count)


def test_every_data_parallel_rank_gets_a_long_prompt(tmp_path, tiny_model):
    with serving(tmp_path, tiny_model, "--data-parallel-size=4", context=65536, token_s=0.002) as cluster, ThreadPoolExecutor(4) as pool:
        cluster.ask(ids(300))  # from which shoal learns that the long prompts will take minutes
        scripted_server.script(tmp_path, endless_prompts=True)
        answers = [pool.submit(cluster.ask, ids(50000)) for _ in range(4)]
        try:
            wait_for("a prompt on each rank", lambda: min(cluster.published("kv_cache_usage_perc")) > 0.5, 15)
        finally:
            scripted_server.script(tmp_path)
        assert [answer.result().usage.completion_tokens for answer in answers] == [2] * 4


@contextlib.contextmanager
def overflowing(folder, model):
    """Ten flex streams, which fill the cache with their first 50 tokens."""
    with serving(folder, model, context=1024, pool_tokens=1024, step_s=0.02) as cluster, contextlib.ExitStack() as stack:
        for _ in range(10):
            stack.enter_context(cluster.ask(ids(40), 900, stream=True, service_tier="flex"))
        wait_for("a preemption", lambda: sum(cluster.published("num_preemptions_total")))
        yield cluster
        assert cluster.metric("shoal_resubmissions_total") == 0
        assert [(row["state"], row.get("sickness")) for row in cluster.rows("replica").values()] == [("ready", None)]


def test_status_says_that_the_kv_cache_is_full(tmp_path, tiny_model):
    with overflowing(tmp_path, tiny_model) as cluster:
        assert cluster.ask(ids(8)).usage.completion_tokens == 2
        wait_for("word of it", lambda: "KV cache is full" in " ".join(cluster.shoal("status", check=False).stdout.split()), 20, every=0.2)


@pytest.mark.long
def test_preempted_streams_are_not_resubmitted_when_a_higher_tier_passes_them(tmp_path, tiny_model):
    """They are silent for 750 steps, which is well over the 10 s after which a stream can count as dropped."""
    def chat_and_count_steps():
        assert cluster.ask(ids(8)).usage.completion_tokens == 2
        return sum(cluster.published("iteration_tokens_total_count"))

    with overflowing(tmp_path, tiny_model) as cluster:
        first = chat_and_count_steps()
        wait_for("750 steps", lambda: chat_and_count_steps() >= first + 750, every=0.5)


@pytest.mark.parametrize("attached_with", [None, "--enable-prompt-tokens-details"], ids=["supervised", "attached"])
def test_simultaneous_questions_about_a_new_text_are_billed_as_the_server_counts(tmp_path, tiny_model, attached_with):
    with serving(tmp_path, tiny_model, attached_with) as cluster, ThreadPoolExecutor(8) as pool:
        scripted_server.script(tmp_path, endless_prompts=True)
        text = ids(96)
        answers = [pool.submit(cluster.ask, text + ids(8)) for _ in range(8)]
        try:
            wait_for("questions that run together", lambda: sum(cluster.published("num_requests_running")) > 2)
        finally:
            scripted_server.script(tmp_path)
        cluster.assert_billed_as_counted([answer.result() for answer in answers])


@pytest.mark.parametrize("attached_with", ["--enable-prompt-tokens-details", "--disable-uvicorn-access-log"], ids=["counting", "silent"])
def test_a_repeated_prompt_is_billed_as_cached_however_its_answer_ends(tmp_path, tiny_model, attached_with):
    with serving(tmp_path, tiny_model, attached_with, step_s=0.01) as cluster:
        text = ids(1378)
        answers = [cluster.ask(text, 200), cluster.ask(text), cluster.ask(text, 200, stop=" ")]
        assert [answer.usage.prompt_tokens_details.cached_tokens for answer in answers] == [0, 1376, 1376]
        assert answers[-1].usage.completion_tokens < answers[0].usage.completion_tokens
        cluster.assert_billed_as_counted(answers)


def test_a_hybrid_model_is_billed_as_the_server_counts(tmp_path, tiny_model):
    """Its events announce the text's blocks, but it can reuse them only for the next turn, and not for another question."""
    with serving(tmp_path, tiny_model, hybrid=True) as cluster:
        text, question = ids(640), ids(40)
        first = cluster.ask(text + question)
        wait_for("the router to hear of the blocks", lambda: cluster.metric("shoal_replica_blocks_cached") >= 40)
        cluster.assert_billed_as_counted([first, cluster.ask(text + ids(40)), cluster.ask(text + question + ids(40))])


def test_a_busy_proxy_gathers_tokens(tmp_path, tiny_model):
    """The server sends 2,400 tokens a second, one at a time. A slow machine only makes the proxy's packets fewer."""
    def packets():
        lines = subprocess.check_output(["ss", "--tcp", "--info", "--numeric", "--processes", "--oneline"], text=True)
        return sum(map(int, re.findall(rf"pid={cluster.engine('n1')},.*data_segs_out:(\d+)", lines)))

    with serving(tmp_path, tiny_model, context=65536, step_s=0.01, staggers=True) as cluster, contextlib.ExitStack() as stack:
        for _ in range(24):
            stream = stack.enter_context(cluster.ask(ids(2), max_tokens=10000, stream=True))
            next(stream)
        started, before = time.monotonic(), packets()
        for _ in range(50):
            next(stream)
        assert packets() - before <= 20 + 600 * (time.monotonic() - started)
        assert before > 0
