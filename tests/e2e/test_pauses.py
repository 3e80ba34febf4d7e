"""A stream that gives its slot to a higher tier goes on whole, and is billed as if it had run through. The servers are scripted."""

import json
import os
import signal
import subprocess
from contextlib import ExitStack

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.scripted_cluster import HELLO
from tests.support import scripted_server


def text_of(chunks):
    return "".join(chunk.choices[0].delta.content or "" for chunk in chunks if chunk.choices)


@pytest.mark.parametrize("kind, flag", [("vllm", "--max-num-seqs=1"), ("llama.cpp", "--parallel=1")])
def test_flex_is_paused_for_a_higher_tier(kind, flag, tmp_path, tiny_model):
    def start(**fields):
        stream = client.chat.completions.create(model=cluster.model_name, messages=HELLO, stream=True,
                                                stream_options={"include_usage": True}, **fields)
        return stream, next(stream)

    def holdings():
        return {one["tier"]: (one["running"], one["paused"]) for one in (cluster.status() or {}).get("holdings", [])}

    def billed():
        rows = json.loads(cluster.shoal("cost", "-o", "json", "--since", "1d").stdout)["rows"]
        return [sum(row[name] for row in rows) for name in ("requests", "input_tokens")]

    program = scripted_server.install(tmp_path, kind)
    scripted_server.script(tmp_path, slots=1, quick=40, step_s=1)
    cluster = Cluster(tmp_path / "state", tiny_model, "--nodes=1", "--coordinators=1", f"--engine={kind}",
                      f"--engine-path={kind}={program}", f"--engine-arg={flag}").up()
    try:
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        cluster.shoal("tenant set", "default", "--weight", 3)
        assert "weight: 3" in cluster.shoal("export").stdout
        flex, first = start(service_tier="flex")
        higher, _ = start()
        wait_for("the pause in the status", lambda: holdings() == {"default": (1, 0), "flex": (0, 1)})
        assert "is full: default (default) has 1 running" in cluster.shoal("status", cluster.model_name).stdout
        higher.close()
        chunks = [first, *flex]
        assert text_of(chunks) == scripted_server.TEXT
        assert chunks[-1].usage.completion_tokens == len(scripted_server.TEXT.encode()) + 1
        assert chunks[-1].usage.prompt_tokens_details.cached_tokens == 0
        wait_for("both bills", lambda: billed() == [2, 2 * chunks[-1].usage.prompt_tokens])
        assert cluster.metric("shoal_streams_paused_total") >= 1
        assert "paused" in [one["gap_cause"] for one in json.loads(cluster.shoal("requests", "-o", "json").stdout)]
    finally:
        cluster.down()


@pytest.mark.parametrize("presence_penalty, pauses", [(0, 1), (0.5, 0)])
def test_a_pause_changes_neither_the_bill_nor_the_penalty(presence_penalty, pauses, tmp_path, tiny_model):
    """The server sends no KV events, so only its count at the end of an answer could tell what was cached."""
    def start(word, **fields):
        return client.chat.completions.create(model=cluster.model_name, messages=[{"role": "user", "content": word * 30}], stream=True,
                                              stream_options={"include_usage": True}, **fields)

    program = scripted_server.install(tmp_path, "vllm")
    scripted_server.script(tmp_path, slots=1, quick=2, step_s=0.05)
    with subprocess.Popen([program, "serve", tiny_model, "--host=127.0.0.1", f"--port={(port := free_port())}", "--enable-scale-out",
                           "--enable-prompt-tokens-details"], stdout=subprocess.PIPE, start_new_session=True) as server, ExitStack() as stack:
        stack.callback(os.killpg, server.pid, signal.SIGKILL)
        assert b"listening" in server.stdout.readline()
        cluster = Cluster(tmp_path / "state", tiny_model, "--nodes=1", "--coordinators=1", "--engine=vllm", f"--url=http://127.0.0.1:{port}").up()
        stack.callback(cluster.down)
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        flex = start("eels ", service_tier="flex", presence_penalty=presence_penalty)
        chunks = [next(flex), next(flex)]
        list(start("cods ", max_tokens=2))
        chunks += flex
        assert text_of(chunks) == scripted_server.TEXT
        assert min(cluster.metric("shoal_streams_paused_total"), 1) == pauses
        assert chunks[-1].usage.prompt_tokens_details.cached_tokens == 0
