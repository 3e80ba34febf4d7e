"""Batches, caches, pins and rollouts on models that rest: clients come first, and nobody pays twice.

n1 and n2 each have room for one large model. The small ones run on n3.
"""

import contextlib
import json
import signal

import openai
import pytest

from tests.e2e.batches import line
from tests.e2e.cluster import wait_for
from tests.e2e.idle_fleet import POOL_TOKENS, Fleet, running
from tests.e2e.services import Service, free_port
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel

URL = "/v1/completions"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("origins")
    for seed, name in enumerate("ab", 3):
        TinyModel(seed).write(folder / f"{name}.gguf")
    fleet = Fleet(folder, folder / "a.gguf", nodes=2, coordinators=1)
    fleet.host._add("nodes", "n3")
    fleet.host._add("routers", "r2")
    fleet.routers.append(Service(folder, "r2", listen=f"127.0.0.1:{free_port()}"))
    with running(fleet):
        fleet.workers.append(Service(folder, "n3", no_preflight="true", on_term="stop", memory_mib=2000).start())
        fleet.await_nodes(n3="up")
        for node, size in (("n1", "small"), ("n2", "small"), ("n3", "large")):
            fleet.shoal("node set", node, "--label", f"size={size}", "--label", f"name={node}")
        add(fleet, "a", "name=n3")
        for name in ("night", "chat"):
            add(fleet, name, "name=n1", "--replicas", "0..1", "--priority", int(name == "night"), pool=POOL_TOKENS)
            fleet.shoal("model rest", name)
        yield fleet


def add(fleet, name, label, *words, pool=8192):
    fleet.shoal("model add", fleet.model, "--name", name, "--on", label, "--pool-tokens", pool, *words)


def tenant(fleet, name):
    fleet.shoal("tenant add", name)
    return fleet.client(fleet.shoal("key create", "--tenant", name).stdout.strip())


def start_batch(client, models, tokens=2):
    lines = (line(f"r{i}", {"model": model, "prompt": f"Fish {i}", "max_tokens": tokens, "ignore_eos": True}, URL)
             for i, model in enumerate(models))
    file = client.files.create(file=("lines.jsonl", "".join(lines).encode()), purpose="batch")
    return client.batches.create(input_file_id=file.id, endpoint=URL, completion_window="24h").id


def await_lines(client, batch, count):
    wait_for(f"{count} lines", lambda: client.batches.retrieve(batch).request_counts.completed >= count)


def bill(fleet, name, requests):
    def found():
        rows = json.loads(fleet.shoal("cost", "-o", "json", "--since", "1d", "--by", "tenant").stdout)["rows"]
        return next((row for row in rows if row["tenant"] == name and row["requests"] >= requests), None)
    return wait_for("the bill", found, every=0.2)


def rollout(fleet, model):
    return json.loads(fleet.shoal("deploy status", model, "-o", "json", check=False).stdout)


@contextlib.contextmanager
def canary(fleet, model, path):
    fleet.shoal("deploy", model, "--path", fleet.folder / path, "--canary", "50%", "--detach")
    try:
        wait_for("the canary", lambda: rollout(fleet, model)["phase"] == "canary")
        fleet.shoal("key create", "--tenant", "team")  # returns once the routers have the newest view
        yield
    finally:
        fleet.shoal("deploy abort", model, check=False)


def test_a_model_without_room_falls_back_and_counts_once_against_limits(fleet):
    shop = tenant(fleet, "shop")
    fleet.shoal("model set", "chat", "--fallback", "a")
    fleet.shoal("tenant set", "shop", "--fallback", "on")
    fleet.shoal("limit set", "--tenant", "shop", "--requests", "1/min")
    fleet.ask("night")
    raw = shop.completions.with_raw_response.create(model="chat", prompt="The small fish", max_tokens=8, temperature=0, n=2)
    answer = raw.parse()
    assert raw.headers["x-ratelimit-limit-requests"] == "1"
    assert (answer.model, answer.choices[1].text) == ("a", fleet.ask("a"))
    with pytest.raises(openai.InternalServerError, match="no room"):
        fleet.ask("chat")


def test_lines_without_room_hold_up_no_others(fleet):
    fleet.ask("night")
    client = fleet.client()
    batch = start_batch(client, ["chat", "a"] * 20)
    await_lines(client, batch, 20)
    fleet.shoal("model rest", "night")
    await_lines(client, batch, 40)


def test_a_batch_takes_no_room_from_clients_whatever_its_priority(fleet):
    fleet.shoal("model rest", "night")
    fleet.shoal("model wake", "chat")
    client = fleet.client()
    batch = start_batch(client, ["night"] * 5)
    wait_for("a decision", lambda: "chat" in (now := fleet.resting()) or now["night"]["lacks_room"])
    assert "chat" not in fleet.resting()
    assert "night has no clients" in fleet.shoal("status", "night").stdout
    fleet.shoal("model rest", "chat")
    await_lines(client, batch, 5)
    fleet.ask("chat")
    batch = start_batch(client, ["night"])
    wait_for("a decision", lambda: fleet.resting()["night"]["lacks_room"])
    fleet.shoal("model wake", "night")
    await_lines(client, batch, 1)


def test_a_pin_that_a_rest_has_ended_is_not_charged_again_by_any_router(fleet):
    first = tenant(fleet, "hourly")
    second = first.with_options(base_url=f"http://{fleet.routers[1].options['listen']}/v1")
    fleet.shoal("price set", "night", "--pinned", "100")
    answers = []
    for client in (first, first, second):
        answers.append(client.completions.create(model="night", prompt=[7] * 161, max_tokens=1,
                                                 extra_body={"prompt_cache_retention": "24h"}))
        fleet.shoal("model rest", "night")
    assert all(answer.usage.prompt_tokens_details.cache_write_tokens == 160 for answer in answers)
    assert 160 * 24 <= bill(fleet, "hourly", 3)["pinned_token_hours"] < 160 * 25


def test_cached_answers_and_lines_are_no_evidence_for_a_canary(fleet):
    def evidence(signal_name):
        step, = [step for step in rollout(fleet, "a")["steps"] if step["phase"] == "canary"]
        return sum(step.get(side, {}).get(signal_name, 0) for side in ("new", "old"))

    client = fleet.client()
    fleet.shoal("model set", "a", "--keep-answers-s", 600)
    with canary(fleet, "a", "b.gguf"):
        await_lines(client, start_batch(client, ["a"] * 5), 5)
        caches = [client.completions.with_raw_response.create(model="a", prompt="Probe", max_tokens=2, temperature=0)
                  .headers["x-shoal-cache"] for _ in range(20)]
        with pytest.raises(openai.BadRequestError):  # once the leader has this one, it has all
            client.completions.create(model="a", prompt="Last", max_tokens=100_000)
        wait_for("the last request", lambda: evidence("error"))
        assert evidence("requests") == caches.count("miss") + 1 <= 3


def test_a_base_stays_awake_during_its_adapters_rollout(fleet):
    for seed, name in enumerate(("red", "green"), 1):
        TinyAdapter(TinyModel(3), seed).write(fleet.folder / name)
    add(fleet, "base", "name=n3", "--replicas", "0..1")
    fleet.shoal("model add", fleet.folder / "red", "--base", "base")
    with canary(fleet, "red", "green"):
        fleet.shoal("model set", "base", "--idle", "1s")
        add(fleet, "witness", "name=n3", "--replicas", "0..1", "--idle", "1s", "--detach")
        fleet.await_rest("witness")
        assert "base" not in fleet.resting()
        fleet.shoal("model rest", "base")
        assert "shoal model wake base" in rollout(fleet, "red")["waits_for"]


def test_status_names_the_rollout_that_holds_the_room(fleet):
    for name in ("chat", "night"):
        fleet.shoal("model rest", name)
    add(fleet, "forgotten", "size=small", "--replicas", "0..1", "--priority", 1, pool=POOL_TOKENS)  # a lower one would give way
    with canary(fleet, "forgotten", "b.gguf"):
        with pytest.raises(openai.InternalServerError, match="no room"):
            fleet.ask("night")
        wait_for("the pending replica", lambda: "night/1" in fleet.operator.rows("replica"))
        assert "waits for the rollout of forgotten" in " ".join(fleet.shoal("status").stdout.split())
    wait_for("the room", lambda: "night" not in fleet.resting())


def test_a_line_counts_once_against_a_budget_through_a_crash(fleet):
    def spent():
        return int(json.loads(fleet.shoal("budget show", "--tenant", "bulk", "-o", "json").stdout)[0]["spent"])

    client, count = tenant(fleet, "bulk"), 200
    fleet.shoal("budget set", "--tenant", "bulk", "--tokens-total", 10_000_000)
    batch = start_batch(client, ["a"] * count, tokens=64)
    await_lines(client, batch, 1)
    fleet.host.router.stop(signal.SIGKILL)
    fleet.host.router.start().hear("READY=1")
    await_lines(fleet.client(client.api_key), batch, count)
    row = bill(fleet, "bulk", count)
    wait_for("the budget's count", lambda: spent() >= row["input_tokens"] + row["output_tokens"])
    assert (row["requests"], spent()) == (count, row["input_tokens"] + 64 * count)
