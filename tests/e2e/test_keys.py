"""What a key is good for, how long, and what a router makes of it when it can't reach the coordinators."""

import contextlib
import json
import signal
import time

import openai
import pytest

from tests.e2e.cluster import PATIENCE, Cluster, wait_for
from tests.e2e.fleet import Fleet

MODELS, EXPIRES_S = 5, 6  # fields of view_key


def test_a_key_sees_and_uses_its_models_only(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=1, other_models=["secret"], keys={"other": {MODELS: [{1: "tiny"}]}})
    try:
        assert {model.id for model in fleet.client().models.list()} == {"tiny", "secret"}
        limited = fleet.client("other")
        assert [model.id for model in limited.models.list()] == ["tiny"]
        assert limited.models.retrieve("tiny").id == "tiny"
        assert limited.completions.create(model="tiny", prompt="a", max_tokens=2, temperature=0).usage.completion_tokens > 0

        def refusal(ask, name):
            with pytest.raises(openai.NotFoundError) as refused:
                ask(name)
            assert refused.value.code == "model_not_found"
            return refused.value.message.replace(name, "?")

        def chat(name):
            return limited.chat.completions.create(model=name, messages=[{"role": "user", "content": "a"}])

        for ask in (limited.models.retrieve, chat, lambda name: limited.completions.create(model=name, prompt="a"),
                    lambda name: limited.embeddings.create(model=name, input="a")):
            assert refusal(ask, "secret") == refusal(ask, "nobody")
    finally:
        fleet.stop()


def test_a_key_ends_on_time(tmp_path, tiny_model):
    """By the router's clock: there is no coordinator here that could remove it."""
    end = int(time.time()) + 8
    fleet = Fleet(tmp_path, tiny_model, engines=0, keys={"other": {EXPIRES_S: end}})
    try:
        def is_refused():
            asked = time.time()
            try:
                fleet.client("other").models.list()
            except openai.AuthenticationError as refused:
                assert refused.code == "invalid_api_key" and time.time() >= end
                return True
            assert asked < end + 1.5
            return False

        wait_for("the key's end", is_refused)
        assert fleet.client().models.list().data
    finally:
        fleet.stop()


def test_a_router_that_is_cut_off_lets_nobody_in(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, engines=1, coordinators=3, router_options=("--keys-stale-s", 3))
    coordinators = [fleet.processes[name] for name in fleet.coordinators]

    def refusal():
        try:
            fleet.client().models.list()
        except openai.InternalServerError as refused:
            assert refused.status_code == 503 and refused.code == "keys_stale"
            assert refused.response.headers["retry-after"] == "1"
            return True
        return False

    def begun():
        with contextlib.suppress(openai.InternalServerError):
            return fleet.client().completions.create(model="tiny", prompt="a", max_tokens=1500, stream=True,
                                                     extra_body={"ignore_eos": True})

    try:
        stream = wait_for("contact", begun)
        assert next(iter(stream)).choices
        for process in coordinators[1:]:  # the last one answers that it has nothing newer, for ever
            process.send_signal(signal.SIGSTOP)
        wait_for("keys_stale", refusal)
        assert fleet.health()["status"] == "ok"
        assert fleet.metrics()["shoal_contact_age_seconds"] > 2.9
        assert sum(1 for chunk in stream if chunk.choices) > 100  # what runs goes on
        for process in coordinators[1:]:
            process.send_signal(signal.SIGCONT)
        wait_for("contact again", lambda: not refusal())
    finally:
        for process in coordinators:
            process.send_signal(signal.SIGCONT)
        fleet.stop()


@pytest.mark.parametrize("is_timed", [False, pytest.param(True, marks=[pytest.mark.long, pytest.mark.alone])])
def test_a_revoked_key_ends_on_every_router(tmp_path, tiny_model, is_timed):
    """Before the command returns, with five coordinators and two routers. On idle cores, the quickest of five takes under a second."""
    cluster = Cluster(tmp_path, tiny_model, "--coordinators", 5, "--routers", 2, "--nodes", 1, "--replicas", 1).up()
    port = int(cluster.url.split(":")[2].split("/")[0])
    urls = [f"http://127.0.0.1:{port + router}/v1" for router in range(2)]

    def is_refused(key, url):
        try:
            openai.OpenAI(base_url=url, api_key=key, max_retries=0, timeout=10).models.list()
        except openai.AuthenticationError:
            return True
        return False

    try:
        took = []
        for _ in range(5):
            made = json.loads(cluster.shoal("key create", "--tenant", "default", "-o", "json").stdout)
            for url in urls:
                wait_for("the new key", lambda url=url, key=made["key"]: not is_refused(key, url))
            begin = time.monotonic()
            cluster.shoal("key revoke", made["id"], "--yes")
            took.append(time.monotonic() - begin)
            assert all(is_refused(made["key"], url) for url in urls)  # the command has waited for that
        assert not is_timed or min(took) <= PATIENCE, took
        status = cluster.status()
        views = [row["view_index"] for row in status["rows"] if row["role"] == "router"]
        assert len(views) == 2 and all(0 < index <= status["index"] for index in views)
    finally:
        cluster.down()


def test_by_default_keys_hold_while_coordinators_are_away(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=0)
    try:
        assert fleet.client().models.list().data
        assert fleet.metrics()["shoal_contact_age_seconds"] == float("inf")
    finally:
        fleet.stop()
