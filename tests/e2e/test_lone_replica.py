"""A model with one replica, or none, on the scripted vLLM: there is no sibling to compare it with, or to speak for it."""

import pytest

from tests.e2e.cluster import is_alive, wait_for
from tests.e2e.shared_gpu import SharedGpu
from tests.support.scripted_server import TEXT
from tests.support.tiny_model import TinyModel


@pytest.fixture(scope="module")
def started(tmp_path_factory, tiny_model):
    with SharedGpu(tmp_path_factory.mktemp("lone"), tiny_model, count=2, flags=["--engine-allow=vllm=--own-login"]) as cluster:
        yield cluster


@pytest.fixture
def cluster(started):
    started.script()
    yield started
    for name in {row["model"] for row in started.status()["scaling"]}:
        started.shoal("model remove", name, "--yes")


@pytest.mark.long
def test_a_server_that_makes_only_first_tokens_is_replaced(cluster):
    def is_replaced():
        streams.append(cluster.ask("a", f"Count {len(streams)}", stream=True))
        return not is_alive(engine)

    cluster.script(stops_decoding=True)
    cluster.add("a", "--stall-limit", "6s")
    cluster.script()
    engine, streams = cluster.engines()["a/1"], []
    wait_for("the end of the engine", is_replaced, timeout=40, every=1)
    assert {"".join(event.choices[0].text for event in stream) for stream in streams} == {TEXT}
    assert "has decoded nothing" in cluster.shoal("events").stdout


def contexts(cluster):
    return {model.id: getattr(model, "max_model_len", None) for model in cluster.client.models.list()}


def test_a_model_without_a_replica_tells_its_context(cluster):
    cluster.script(context=300)
    cluster.add("a")
    cluster.rest("a")
    cluster.shoal("model set", "a", "--alias", "resting")
    wait_for("a view without the replica", lambda: "resting" in contexts(cluster))
    assert contexts(cluster)["a"] == 300
    told = cluster.client.post(cluster.url.removesuffix("/v1") + "/tokenize", body={"model": "a", "prompt": "a"}, cast_to=object)
    assert told["max_model_len"] == 300
    cluster.script(load_s=600)
    cluster.shoal("model set", "a", "--context", 200, "--detach")
    wait_for("the context of a version that has never started", lambda: contexts(cluster)["a"] == 200)


def test_an_alias_tells_the_shortest_context_of_its_models(cluster):
    for name, context in ("a", 300), ("b", 200):
        cluster.add(name, "--context", context, "--alias", "chat", "--weight", 1)
    wait_for("both models", lambda: contexts(cluster).get("b"))
    assert contexts(cluster) == {"a": 300, "b": 200, "chat": 200}
    assert cluster.client.models.retrieve("chat").max_model_len == 200


def test_the_log_has_the_models_flags_but_no_unknown_value(cluster):
    words = ["--kv-cache-dtype", "fp8", "--own-login", "first-secret", "--max-num-seqs=7", "--own-login=second-secret"]
    cluster.add("a", *(f"--engine-arg={word}" for word in words))
    log = cluster.shoal("logs", "a/1").stdout
    assert "--kv-cache-dtype fp8" in log and "--max-num-seqs=7" in log and "--own-login (redacted)" in log
    assert "-secret" not in log


def test_a_model_is_named_after_modelscopes_link(cluster, tmp_path):
    TinyModel().write_hf(tmp_path / "Fish2___5-0___5B")
    for link, name in ("Fish2.5-0.5B", "fish2.5-0.5b"), ("current", "fish2___5-0___5b"):
        (tmp_path / link).symlink_to("Fish2___5-0___5B")
        assert cluster.shoal("model add", f"{tmp_path}/{link}/", "--engine=vllm", "--replicas=0..1").stdout.strip() == name
        assert cluster.ask(name).choices[0].text == TEXT
