"""A passed stream gets on through faults and moves, a bounded number of times. The servers are scripted."""

import json

import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.scripted_cluster import HELLO, NODES, running
from tests.support import scripted_server
from tests.support.scripted_server import TEXT


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("moves")
    scripted_server.script(folder, resumes=True)
    with running(folder, tiny_model, "vllm", "--replicas=2", "--pass=chat") as started:
        yield started


def text_of(chunks):
    return "".join(chunk.choices[0].delta.content or "" for chunk in chunks if chunk.choices)


def whole(cluster):
    cluster.ready(2)
    wait_for("both replicas", lambda: cluster.metric("shoal_replicas_serving") == 2)


@pytest.mark.parametrize("fault", ["cut", "abort"])
def test_a_chat_goes_on_after_a_fault_of_a_server_that_lives(cluster, fault):
    whole(cluster)
    cluster.script(resumes=True, faults={fault: 1})
    stream = cluster.chat(stream=True, timeout=30)
    first = text_of([next(stream), next(stream)])
    cluster.script(resumes=True)
    assert first + text_of(stream) == TEXT


def test_a_chat_that_fails_again_and_again_ends(cluster):
    whole(cluster)
    cluster.script(resumes=True, faults={"malformed": 100})
    with pytest.raises(openai.APIError, match="failed on several engines"):
        list(cluster.chat(stream=True, timeout=30))


@pytest.mark.parametrize(("tokens", "said"), [pytest.param(6, "~1🐟", id="before"), pytest.param(9, "~1🐟 2", id="after")])
def test_a_drain_moves_a_chat_beside_a_special_token(cluster, tokens, said):
    whole(cluster)
    cluster.script(resumes=True, specials=True, quick=tokens, step_s=60)
    stream, heard = cluster.chat(stream=True, timeout=30), ""
    while heard != said:
        heard += text_of([next(stream)])
    node = cluster.busy_node()
    cluster.script(resumes=True, specials=True)
    cluster.shoal("node drain", node, "--detach", "--accept-loss")
    try:
        assert heard + text_of(stream) == TEXT
    finally:
        cluster.shoal("node undrain", node)


def test_a_huge_body_is_sent_once(cluster):
    """A developer's message has the proxy change the body, which has five million values."""
    whole(cluster)
    cluster.script(resumes=True, deltas=[{"content": "Fish."}])
    before = cluster.metric("shoal_resubmissions_total")
    tools = [{"type": "function", "function": {"name": "f", "parameters": {"enum": [1] * 5_000_000}}}]
    body = {"model": cluster.model_name, "messages": [{"role": "developer", "content": "Be brief."}, *HELLO], "tools": tools}
    answer = cluster.client.post("/chat/completions", content=json.dumps(body, separators=(",", ":")).encode(), cast_to=object)
    assert answer["choices"][0]["message"]["content"] == "Fish."
    assert cluster.metric("shoal_resubmissions_total") == before
    assert '"role": "developer"' in (cluster.scripts / "passed").read_text()[-300:]
    assert all(cluster.engine(node) for node in NODES)
