"""A model with one replica, or none, on the scripted vLLM: there is no sibling to compare it with, or to speak for it."""

import pytest

from tests.e2e.cluster import is_alive, wait_for
from tests.e2e.shared_gpu import SharedGpu
from tests.support.scripted_server import TEXT


@pytest.fixture(scope="module")
def started(tmp_path_factory, tiny_model):
    with SharedGpu(tmp_path_factory.mktemp("lone"), tiny_model, count=2) as cluster:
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
