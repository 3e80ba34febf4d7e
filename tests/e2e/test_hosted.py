"""Hosted providers, before the strict imitation in tests/support/hosted_provider.py."""

import concurrent.futures
import gzip
import contextlib
import decimal
import http.client
import json
import random
import threading
import time
import urllib.parse

import anthropic
import openai
import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for
from tests.support import hosted_provider
from tests.support.hosted_provider import KEY, SIGNATURE, Fault, Provider

MODELS = {"rented": ("--engine", "openai"), "claude": ("--engine", "anthropic"),
          "vectors": ("--engine", "openai", "--pass", "embeddings")}


def units(amount):
    return int(decimal.Decimal(amount) * 10**10)


class Hosted(Cluster):
    def add(self, name, *flags):
        self.shoal("model add", name, *flags, "--url", self.provider.url, "--context", "8k",
                   *(() if "--served-name" in flags else ("--served-name", hosted_provider.MODEL)))

    def tenant(self, name, *flags):
        self.shoal("tenant add", name)
        if flags:
            self.shoal("tenant set", name, *flags)
        key = self.shoal("key create", "--tenant", name).stdout.strip()
        return openai.OpenAI(base_url=self.url, api_key=key, max_retries=0, timeout=60)

    def buyer(self, name):
        return self.tenant(name, "--providers", "on")

    def bill(self, name, by="tenant"):
        rows = json.loads(self.shoal("cost", "--by", by, "-o", "json", "--since", "1d").stdout)["rows"]
        return sum(units(row["amount"]) for row in rows if row[by] == name)

    def await_invoice(self, tenant):
        """The tenant's prompts have its name."""
        invoice = self.provider.invoice(tenant)
        assert invoice > 0
        with contextlib.suppress(AssertionError):
            wait_for("the bill", lambda: self.bill(tenant) == invoice, timeout=10)
        assert self.bill(tenant) == invoice

    def calls(self, bill):
        return sum(value for series, value in self.metrics().items() if "provider_calls" in series and f'"{bill}"' in series)

    def reason(self, model):
        return " ".join(f"{row['reason']} {row.get('warning')}" for name, row in self.rows("replica").items() if name.startswith(model))

    def engine_of(self, model):
        engines = json.loads((self.folder / "n1/agent.json").read_text())["engines"]
        return next((one["pid"] for one in engines if one["running"]["replica"].startswith(f"{model}/")), None)


@pytest.fixture(scope="module")
def running(tmp_path_factory, slow_model):
    folder, provider = tmp_path_factory.mktemp("hosted"), Provider()
    (folder / "key").write_text(KEY + "\n")
    cluster = Hosted(folder / "state", slow_model, "--nodes", 1, "--coordinators", 1, "--engine-dial", "127.0.0.1",
                     f"--engine-key-file=127.0.0.1:{provider.server_port}={folder}/key")
    cluster.provider, cluster.key_file = provider, folder / "key"
    cluster.up()
    try:
        for name, flags in MODELS.items():
            cluster.add(name, *flags)
            cluster.shoal("price set", name, *hosted_provider.PRICE_FLAGS)
        yield cluster
    finally:
        cluster.down()
        provider.shutdown()
        provider.server_close()


@pytest.fixture
def cluster(running):
    yield running
    running.provider.fault = lambda _: Fault()


def say(text):
    return [{"role": "user", "content": text}]


def chat(client, text, model="rented", **fields):
    return client.chat.completions.create(model=model, messages=say(text), **fields)


def messages_of(client):
    return anthropic.Anthropic(base_url=str(client.base_url).removesuffix("/v1/"), api_key=client.api_key, max_retries=0).messages


def test_every_api_works_and_the_bill_is_the_invoice(cluster):
    client = cluster.buyer("all-apis")
    answer = chat(client, "all-apis", n=2, seed=7, tools=[{"type": "function", "function": {"name": "f"}, "other": 1}])
    assert [choice.message.content for choice in answer.choices] == ["Fish swim."] * 2
    assert (answer.model, answer.usage.completion_tokens) == ("rented", 600)
    assert "".join(chunk.choices[0].delta.content or "" for chunk in chat(client, "all-apis" * 1000, stream=True)) == "Fish swim."
    assert client.responses.create(model="rented", input="all-apis").output_text == "Fish swim."
    assert messages_of(client).create(model="rented", max_tokens=500, messages=say("all-apis")).content[0].text == "Fish swim."
    assert chat(client, "all-apis", "claude").choices[0].message.content == "Fish swim."
    assert len(client.embeddings.create(model="vectors", input=["all-apis", "all-apis too"]).data) == 2
    cluster.provider.fault = lambda _: Fault(finish="content_filter")
    assert chat(client, "all-apis").choices[0].finish_reason == "content_filter"
    cluster.await_invoice("all-apis")
    assert all("all-apis" in body for body in cluster.provider.log), "shoal makes no call of its own"


def test_messages_keep_their_signatures_and_marks_and_nothing_that_costs_more(cluster):
    messages = messages_of(cluster.buyer("relayed"))
    history = [*say("relayed"), {"role": "assistant", "content": [
        {"type": "thinking", "thinking": "Ours.", "signature": "shoal"}, {"type": "thinking", "thinking": "Hm.", "signature": SIGNATURE},
        {"type": "text", "text": "Yes."}]}, *say("Go on.")]
    fields = {"model": "claude", "max_tokens": 2000, "messages": history, "thinking": {"type": "enabled", "budget_tokens": 1024},
              "system": [{"type": "text", "text": "Be brief.", "cache_control": {"type": "ephemeral", "ttl": "1h"}}],
              "tools": [{"name": "f", "input_schema": {"type": "object", "title": "kept"}}, {"type": "web_search_20250305", "name": "web_search"}],
              "service_tier": "auto", "metadata": {"user_id": "ann"}, "extra_body": {"speed": "fast", "inference_geo": "us"}}
    with messages.stream(**fields) as stream:
        streamed = stream.get_final_message()
    for answer in (streamed, messages.create(**fields)):
        assert (answer.model, answer.content[0].signature, answer.content[1].text) == ("claude", SIGNATURE, "Fish swim.")
    sent = cluster.provider.calls[-1].body
    assert [block.get("thinking") for block in sent["messages"][1]["content"]] == ["Hm.", None]
    assert sent["system"][0]["cache_control"] == {"type": "ephemeral"}
    assert sent["tools"] == fields["tools"][:1]
    cluster.await_invoice("relayed")


def test_no_prompt_leaves_without_consent_or_against_a_residency_rule(cluster):
    with pytest.raises(openai.PermissionDeniedError, match="shoal tenant set private --providers on"):
        chat(cluster.tenant("private"), "private")
    with pytest.raises(openai.APIStatusError, match="region=eu"):
        chat(cluster.tenant("private-eu", "--providers", "on", "--within", "region=eu"), "private")
    assert not [body for body in cluster.provider.log if "private" in body]


def test_a_provider_needs_a_price_and_an_own_server_needs_nothing(cluster):
    cluster.add("mine", "--engine", "openai")
    try:
        with pytest.raises(openai.PermissionDeniedError, match="shoal price set mine"):
            chat(cluster.buyer("unpriced"), "unpriced", "mine")
        cluster.shoal("model set", "mine", "--own", "on", "--yes")
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        assert chat(client, "mine", "mine").choices[0].message.content == "Fish swim."
    finally:
        cluster.shoal("model remove", "mine", "--yes")


def test_only_the_closed_list_goes_out(cluster):
    one, other = cluster.buyer("closed-one"), cluster.buyer("closed-other")
    for client in (one, other):
        chat(client, "closed", prompt_cache_key="same", user="ann", service_tier="priority", store=True, metadata={"a": "b"})
    sent = [call.body for call in cluster.provider.calls[-2:]]
    assert len({"same", *(body["prompt_cache_key"] for body in sent)}) == 3
    assert [(body["store"], "max_completion_tokens" in body) for body in sent] == [(False, True)] * 2
    with pytest.raises(openai.BadRequestError, match="'top_k'"):
        chat(one, "closed", extra_body={"top_k": 3})


def test_a_client_that_leaves_pays_what_the_provider_counts(cluster):
    gate = threading.Event()
    cluster.provider.fault = lambda _: Fault(gate=gate)
    client = cluster.buyer("leaves")
    with chat(client, "leaves", stream=True) as stream:
        next(stream)
    assert chat(client, "a later request", cluster.model_name, max_tokens=1).choices  # so the router has seen it leave
    gate.set()
    cluster.await_invoice("leaves")
    assert "499" in cluster.shoal("requests", "--tenant", "leaves").stdout


def test_a_call_without_a_count_costs_its_most(cluster):
    cluster.provider.fault = lambda _: Fault(breaks=True)
    estimated = cluster.calls("estimated")
    with pytest.raises(openai.APIError):
        list(chat(cluster.buyer("broken"), "broken", stream=True, max_tokens=1000))
    assert cluster.calls("estimated") == estimated + 1
    assert cluster.provider.invoice("broken") < wait_for("the bill", lambda: cluster.bill("broken")) < units("0.007")


def test_the_end_of_a_budget_lowers_the_limit_and_then_refuses(cluster):
    client = cluster.buyer("small")
    cluster.shoal("budget set", "--tenant", "small", "--day", "0.007")
    limits = []
    with pytest.raises(openai.RateLimitError, match="daily budget"):
        for _ in range(20):
            chat(client, "small", max_tokens=4000)
            limits.append(cluster.provider.calls[-1].body["max_completion_tokens"])
    assert limits == sorted(limits, reverse=True) and 250 <= limits[-1] < limits[0] < 4000
    cluster.await_invoice("small")


def test_the_end_of_a_token_budget_buys_no_answer_that_it_withholds(cluster):
    client = cluster.buyer("counted")
    cluster.shoal("budget set", "--tenant", "counted", "--tokens-day", "3000")
    answers = 0
    with pytest.raises(openai.RateLimitError, match="token budget"):
        for _ in range(20):
            assert chat(client, "counted").choices[0].message.content == "Fish swim."
            answers += 1
    assert answers == sum("counted" in body for body in cluster.provider.log) > 2


def test_a_429_pauses_the_replica_for_as_long_as_it_asks_and_costs_nothing(cluster):
    times = []

    def fault(_):
        times.append(time.monotonic())
        return Fault(429, {"message": "Slow down."}, {"Retry-After": "9", "retry-after-ms": "1500"}) if len(times) == 1 else Fault()

    cluster.provider.fault = fault
    assert chat(cluster.buyer("paused"), "paused").choices[0].message.content == "Fish swim."
    assert len(times) == 2 and 1.5 <= times[1] - times[0] < 9
    cluster.await_invoice("paused")


def test_status_has_a_spent_quota_and_a_bad_key_but_nothing_has_the_key(cluster, tmp_path):
    client = cluster.buyer("troubled")
    cluster.provider.fault = lambda _: Fault(429, {"code": "insufficient_quota", "message": f"The key {KEY} has no credit."})
    with pytest.raises(openai.InternalServerError, match=r"The key \*+ has no credit"):
        chat(client, "troubled")
    wait_for("the reason", lambda: "has no credit" in cluster.shoal("status").stdout)
    cluster.provider.fault = lambda _: Fault()
    chat(client, "troubled")
    wait_for("its end", lambda: "has no credit" not in cluster.shoal("status").stdout)
    cluster.provider.key = "sk-renewed"
    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            answer = pool.submit(chat, client, "troubled")
            wait_for("the reason", lambda: "refuses the API key" in cluster.reason("rented"))
            cluster.provider.key = KEY
            assert answer.result().choices[0].message.content == "Fish swim."
    finally:
        cluster.provider.key = KEY
    cluster.await_invoice("troubled")
    assert not [path for path in cluster.folder.rglob("*") if path.is_file() and KEY[6:].encode() in path.read_bytes()]
    cluster.shoal("debug", tmp_path / "report.tar.gz")
    report = gzip.decompress((tmp_path / "report.tar.gz").read_bytes())
    assert b"rented" in report and KEY[6:].encode() not in report


def test_a_fleet_file_has_all_of_it(cluster, tmp_path):
    cluster.shoal("budget set", "--model", "vectors", "--month", "2000")
    fleet = yaml.safe_load(cluster.shoal("export").stdout)
    assert fleet["per_model"] == {"vectors": {"budget": {"month": 2000}}}
    (tmp_path / "fleet.yml").write_text(yaml.safe_dump(fleet))
    cluster.shoal("plan", tmp_path / "fleet.yml")  # ends with 3 if there are changes
    fleet["per_model"] = {"vectors": {"budget": {"month": 0}}}
    fleet["models"]["org-model"] = {"path": "org/model", "engine": "openai", "urls": [cluster.provider.url], "context": 8000}
    (tmp_path / "fleet.yml").write_text(yaml.safe_dump(fleet))
    cluster.shoal("apply", tmp_path / "fleet.yml", "--yes")
    with pytest.raises(openai.RateLimitError, match="all tenants on model `vectors`"):
        cluster.buyer("any").embeddings.create(model="vectors", input="any")
    cluster.shoal("budget remove", "--model", "vectors", "--month", "--yes")
    cluster.shoal("model remove", "org-model", "--yes")


def test_a_sleeping_model_wakes_while_its_provider_answers(cluster):
    client = cluster.tenant("early", "--providers", "on", "--fallback", "on")
    cluster.shoal("model add", cluster.model, "--name", "sleepy", "--replicas", "0..1", "--idle", "1s", "--fallback", "rented")
    try:
        wait_for("no replica", lambda: not any(name.startswith("sleepy") for name in cluster.rows("replica")))
        cluster.shoal("model set", "sleepy", "--idle", "1h")
        first = client.chat.completions.with_raw_response.create(model="sleepy", messages=say("early"), max_tokens=4)
        assert (first.parse().model, first.headers["x-shoal-fallback-from"]) == ("rented", "sleepy")
        wait_for("its replica", lambda: any(name.startswith("sleepy") and row["state"] == "ready" for name, row in cluster.rows("replica").items()))
        wait_for("an answer at home", lambda: chat(client, "another", "sleepy", max_tokens=4).model == "sleepy")
        later = [*say("early"), {"role": "assistant", "content": "Fish swim."}, *say("Go on.")]
        assert client.chat.completions.create(model="sleepy", messages=later, max_tokens=4).model == "rented", "it is cached there"
        assert client.chat.completions.create(model="sleepy", messages=later, max_tokens=4, service_tier="flex").model == "sleepy"
        cluster.provider.fault = lambda _: Fault(400, {"message": "No."})
        assert client.chat.completions.create(model="sleepy", messages=later, max_tokens=4).model == "sleepy"
        cluster.await_invoice("early")
    finally:
        cluster.shoal("model remove", "sleepy", "--yes")


def post(cluster, key, path, body, leaves):
    """The status; 0: the connection broke."""
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(cluster.url).netloc, timeout=90)
    try:
        connection.request("POST", path, json.dumps(body), {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
        answer = connection.getresponse()
        answer.read(1 if leaves else None)
        return answer.status
    except (OSError, http.client.HTTPException):
        wait_for("the router", lambda: cluster.metric_or_none("shoal_requests_open") is not None)
        return 0
    finally:
        connection.close()


def draw_fault(rng):
    draw = rng.random()
    if draw < 0.01:
        return Fault(429, {"message": "Slow down."}, {"retry-after-ms": "20"})
    return Fault(500, {"message": "Sorry."}) if draw < 0.02 else Fault(breaks=draw < 0.03)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_the_invoice_never_exceeds_the_cap_whatever_is_killed(cluster):
    """The cap is reached after about four fifths of the requests."""
    count, cap, rng, provider = 10000, 8, random.Random(1), cluster.provider
    cluster.add("capped", "--engine", "anthropic")
    cluster.shoal("price set", "capped", *hosted_provider.PRICE_FLAGS)
    cluster.shoal("budget set", "--model", "capped", "--month", cap)
    keys = [cluster.buyer("drawn-a").api_key, cluster.buyer("drawn-b").api_key]
    outsider = cluster.tenant("outsider").api_key
    provider.fault = lambda _: draw_fault(rng)

    def send(number):
        own = random.Random(number)
        if number % (count // 6) == count // 12:
            with contextlib.suppress(ProcessLookupError, TypeError):
                cluster.kill(cluster.engine_of("capped") if number // (count // 6) % 2 else cluster.child("r1"))
        is_outsider = own.random() < 0.02
        text = ("outsider " if is_outsider else "drawn ") + "x" * int(own.expovariate(1 / 2500))
        body = {"model": "capped", "messages": say(text), "max_tokens": own.choice([100, 300, 1000]), "stream": own.random() < 0.7}
        return post(cluster, outsider if is_outsider else own.choice(keys), own.choice(["/v1/messages", "/v1/chat/completions"]), body,
                    leaves=own.random() < 0.1)

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        statuses = list(pool.map(send, range(count)))
    invoice = provider.invoice("drawn ")
    print({status: statuses.count(status) for status in set(statuses)}, invoice / units(cap), cluster.bill("capped", "model") / units(cap))
    assert statuses.count(200) > count // 2 and statuses[-1] in (403, 429) and 0 in statuses
    wait_for("the bill", lambda: cluster.bill("capped", "model") >= invoice)
    assert invoice <= cluster.bill("capped", "model") <= units(cap)
    assert not [body for body in provider.log if "outsider" in body]


def test_a_cluster_can_begin_with_only_a_provider(cluster, tmp_path):
    gateway = Hosted(tmp_path / "state", hosted_provider.MODEL, "--coordinators", 1, "--engine", "openai", "--url", cluster.provider.url,
                     "--context", "8k", "--engine-key-file", f"127.0.0.1={cluster.key_file}").up()
    try:
        gateway.shoal("price set", gateway.model_name, *hosted_provider.PRICE_FLAGS)
        client = gateway.buyer("gateway")
        gateway.down()
        gateway.shoal("up")
        assert chat(client, "gateway", gateway.model_name).choices[0].message.content == "Fish swim."
    finally:
        gateway.down()
