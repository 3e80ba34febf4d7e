"""What shoal's command line must achieve in the real SGLang: adapters load, and a failed step releases its streams at once."""

import itertools
import json
import shutil
import time

import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, wait_for
from tests.engines.servers import ANSWER_S, NODES, START_S, descendants, fetched
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel

# The paced SGLang gives every model this shape.
MODEL = TinyModel(3, Shape(dim=16, layers=1, heads=4, kv_heads=4, head_dim=4, ffn=16, padding=49152))
FLAGS = ["--enable-lora", "--max-lora-rank=8", "--lora-target-modules=o_proj", "--enable-metrics", "--schedule-pol=lpm"]
DIAGNOSTICS_S = 5  # for which SGLang would sleep after a failed step


class SlowCluster(Cluster):
    def shoal(self, command, *args, check=True, timeout=START_S):
        return super().shoal(command, *args, check=check, timeout=timeout)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Each server reads its pace from a file that is named after its process id."""
    home, sglang = tmp_path_factory.mktemp("sglang"), fetched("fetch-engine", "sglang")
    MODEL.write(home / "base", "F32")
    for name in ("tokenizer.json", "tokenizer_config.json"):
        shutil.copyfile(sglang.with_name("model") / name, home / "base" / name)
    program = home / "sglang"
    program.write_text(f'#!/bin/sh\nPACED="{home}/$$.json" PACED_SGLANG="{sglang}" exec "{ROOT}/tests/engines/paced_sglang/sglang" "$@"\n')
    program.chmod(0o755)
    cluster = SlowCluster(home / "state", home / "base", "--coordinators=1", "--nodes=2", "--engine=sglang", f"--engine-path=sglang={program}",
                          *(f"--engine-arg={flag}" for flag in FLAGS)).up()
    try:
        cluster.ready(len(NODES), START_S)
        wait_for("the router to have every replica", lambda: cluster.metric("shoal_replicas_serving") == len(NODES))
        yield cluster
    finally:
        cluster.down()


def complete(cluster, model, tokens, **fields):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=ANSWER_S)
    return client.completions.create(model=model, prompt=[1000, 1001], max_tokens=tokens, extra_body={"ignore_eos": True}, **fields)


def test_an_adapter_is_loaded(cluster, tmp_path):
    cluster.shoal("model add", TinyAdapter(MODEL, modules="o_proj").write(tmp_path / "tuned"), "--base", "base")
    assert complete(cluster, "tuned", 8).usage.completion_tokens == 8


def test_a_stream_moves_at_once_after_a_failed_step(cluster, tmp_path):
    servers = {cluster.replica_on(node): descendants(cluster.engine(node))[0] for node in NODES}
    events = complete(cluster, "base", 500, stream=True, stream_options={"include_usage": True})
    heard = [(next(events), time.monotonic())]
    busy, = [pid for replica, pid in servers.items() if cluster.metrics().get(f'shoal_replica_own_streams{{replica="{replica}"}}')]
    (tmp_path / "pace").write_text(json.dumps({"fails": True}))
    (tmp_path / "pace").replace(cluster.folder.parent / f"{busy}.json")
    heard += [(event, time.monotonic()) for event in events]
    pause_s = max(later - earlier for (_, earlier), (_, later) in itertools.pairwise(heard))
    print(f"the stream paused for {pause_s:.1f} s")
    assert heard[-1][0].usage.completion_tokens == 500 and pause_s < DIAGNOSTICS_S
    assert any(count > 0 for name, count in cluster.metrics().items() if name.startswith("shoal_resubmissions_total"))
