"""What nobody uses costs nothing: models rest and wake, give way to each other, and nodes are switched off and on."""

import json
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anthropic
import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.confined import small_disk
from tests.e2e.conftest import make_model
from tests.e2e.idle_fleet import Fleet, running


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory, tiny_model: Path) -> Iterator[Fleet]:
    with running(Fleet(tmp_path_factory.mktemp("idle"), tiny_model, nodes=1, coordinators=1)) as fleet:
        yield fleet


@pytest.fixture
def large_fleet(tmp_path: Path, tiny_model: Path) -> Iterator[Fleet]:
    with running(Fleet(tmp_path, tiny_model, nodes=3, coordinators=3)) as fleet:
        yield fleet


@pytest.fixture
def no_model_stays(fleet: Fleet) -> Iterator[None]:
    yield
    for model in json.loads(fleet.shoal("model ls", "-o", "json").stdout):
        fleet.shoal("model remove", model["name"], "--yes")


def test_an_unused_model_rests_until_a_paying_request(fleet: Fleet, no_model_stays: None) -> None:
    fleet.add("a", "--idle", "2s")
    expected = fleet.ask("a")
    fleet.await_rest("a")
    assert [model.id for model in fleet.client().models.list()] == ["a"]
    assert " a scaled to zero " in " ".join(fleet.shoal("status").stdout.split())
    fleet.shoal("doctor")
    fleet.shoal("tenant add", "poor")
    poor = fleet.shoal("key create", "--tenant", "poor").stdout.strip()
    fleet.shoal("budget set", "--tenant", "poor", "--tokens-total", 1)
    for key, status in (("sk-nobody", 401), (poor, 429)):
        with pytest.raises(openai.APIStatusError) as refused:
            fleet.ask("a", key)
        assert refused.value.status_code == status
    since = time.time()
    sweeps = fleet.folder / "n1/models"
    wait_for("the agent to have swept its files", lambda: time.time() - since > 3)  # it does every two seconds
    assert fleet.resting()["a"]["state"] == "resting" and list(sweeps.glob("*/tiny.gguf"))
    assert fleet.ask("a") == expected
    fleet.shoal("model remove", "a", "--yes")
    wait_for("its files to go", lambda: not list(sweeps.glob("*/tiny.gguf")))


def test_models_take_turns_and_priority_wins(fleet: Fleet, no_model_stays: None) -> None:
    fleet.add("a")
    fleet.add("b")
    assert "a was preempted by b and is scaled to zero" in fleet.shoal("status", "a").stdout
    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(fleet.ask, "abab"))) == 1
    fleet.shoal("model set", "b", "--priority", 5)
    fleet.shoal("model wake", "b")
    with pytest.raises(openai.InternalServerError, match="no room") as refused:
        fleet.ask("a")
    assert refused.value.response.headers["retry-after"] == "30"
    assert fleet.shoal("model rest", "b").stderr.endswith("b is scaled to zero; the next request wakes it\n")
    assert fleet.ask("a")
    assert "--idle has no effect" in fleet.shoal("model set", "a", "--replicas", 1, "--idle", "5m").stderr
    assert "--replicas 0..1" in fleet.shoal("model rest", "a", check=False).stderr


def test_a_request_that_would_wait_too_long_is_told_when_to_come_back(fleet: Fleet, no_model_stays: None) -> None:
    """With its node asleep, which has never been woken, the wake is taken to last 30 s."""
    fleet.add("a")
    fleet.shoal("model rest", "a")
    fleet.shoal("node set", "n1", "--power", "auto")
    fleet.await_nodes(n1="asleep")
    fleet.shoal("doctor")
    (fleet.folder / "booting").touch()
    headers, messages = {"x-request-timeout-ms": "5000"}, [{"role": "user", "content": "Hi"}]
    claude = anthropic.Anthropic(base_url=fleet.url, api_key=fleet.key, max_retries=0)
    calls = [lambda: fleet.client().chat.completions.create(model="a", messages=messages, stream=True, extra_headers=headers),
             lambda: fleet.client().responses.create(model="a", input="Hi", extra_headers=headers),
             lambda: claude.messages.create(model="a", messages=messages, max_tokens=4, extra_headers=headers)]
    with ThreadPoolExecutor(3) as pool:
        errors: list[Any] = [future.exception() for future in [pool.submit(call) for call in calls]]
    assert [error.status_code for error in errors] == [503, 503, 529]
    assert all(5 <= int(error.response.headers["retry-after"]) < 40 and "is starting" in error.message for error in errors)
    (fleet.folder / "booting").unlink()
    wait_for("the model to wake all the same", lambda: fleet.resting() == {})
    assert fleet.ask("a")
    assert (fleet.folder / "switched").read_text().startswith("off n1\non n1\n")
    assert "power: auto" in fleet.shoal("export").stdout
    fleet.shoal("node set", "n1", "--power", "manual")


@pytest.mark.long
def test_archived_files_go_when_the_disk_is_needed(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    models = {name: make_model(tmp_path_factory, "--seed", str(seed)) for seed, name in enumerate("abc")}
    with (small_disk(tmp_path / "n1/models", models["a"].stat().st_size * 5 // 2 + 32768) as disk,
          running(Fleet(tmp_path, models["a"], nodes=1, coordinators=1)) as fleet):
        for name, path in models.items():
            fleet.model = path
            fleet.add(name)
            fleet.shoal("model rest", name)
        names = {path.read_bytes(): name for name, path in models.items()}
        assert {names[path.read_bytes()] for path in disk.glob("*/tiny.gguf")} == {"b", "c"}
        assert fleet.ask("a")


@pytest.mark.long
def test_nodes_sleep_and_wake_across_a_leaders_death(large_fleet: Fleet) -> None:
    fleet = large_fleet
    fleet.add("a", "--idle", "2s")
    expected = fleet.ask("a")
    file = fleet.folder / "fleet.yaml"
    file.write_text("nodes: {n1: {power: auto, price: 9}, n2: {power: auto, price: 5}, n3: {power: auto, price: 1}}")
    fleet.shoal("apply", file)
    fleet.await_nodes(n1="asleep", n2="asleep", n3="asleep")
    wait_for("all agents to end", lambda: all(worker.process.poll() is not None for worker in fleet.workers))
    fleet.shoal("model set", "a", "--idle", "1h")
    fleet.host.coordinators[int(fleet.operator.leader()[1:]) - 1].stop(signal.SIGKILL)
    wait_for("a leader", fleet.operator.leader)
    assert fleet.ask("a") == expected
    fleet.await_nodes(n1="asleep", n2="up", n3="stuck")
    assert "no route to the BMC of n3" in fleet.operator.rows("node")["n3"]["reason"]
    assert "did not wake" in fleet.shoal("doctor").stdout
    assert not [path for path in fleet.folder.glob("c?/**/*") if path.is_file() and bytes(fleet.program) in path.read_bytes()]
