"""The time in a full server's own queue shows as a wait, and not as prefill. The server is scripted."""

import json
from concurrent.futures import ThreadPoolExecutor

import openai

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.scripted_cluster import HELLO
from tests.support import scripted_server


def test_a_full_model_shows_its_wait_and_its_keys(tmp_path, tiny_model):
    def start():
        stream = client.chat.completions.create(model=cluster.model_name, messages=HELLO, stream=True)
        next(chunk for chunk in stream if chunk.choices[0].delta.content)
        return stream

    def longest_wait():
        return max(json.loads(cluster.shoal("requests", "-o", "json").stdout), key=lambda one: one["wait_us"] or 0)

    def metric(name):
        return cluster.metrics()[f'{name}{{model="{cluster.model_name}",tier="default"}}']

    program = scripted_server.install(tmp_path, "vllm")
    scripted_server.script(tmp_path, slots=1, quick=8, step_s=1)
    cluster = Cluster(tmp_path / "state", tiny_model, "--nodes=1", "--coordinators=1", "--engine=vllm",
                      f"--engine-path=vllm={program}", "--engine-arg=--max-num-seqs=1").up()
    try:
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        with ThreadPoolExecutor() as pool, start():
            second = pool.submit(start)
            wait_for("a wait of 3 s", lambda: longest_wait()["wait_us"] > 3e6)
            assert metric("shoal_waiting_requests") == 1
            wait_for("the key", lambda: [(one["running"], one["waiting"]) for one in cluster.status()["key_holdings"]] == [(1, 1)])
            assert "Its largest keys: default/" in cluster.shoal("status", cluster.model_name).stdout
        second.result().close()
        one = longest_wait()
        assert one["ttft_us"] / 2 < one["wait_us"] <= one["ttft_us"]
        assert metric("shoal_wait_seconds_sum") > 0.99 * one["wait_us"] / 1e6 and metric("shoal_waiting_requests") == 0
    finally:
        cluster.down()
