"""Whoever follows a request's trace finds its whole way at a collector, and no client ever waits for that one."""

import itertools
import json

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.collector import Collector, attributes
from tests.e2e.fleet import Fleet

TRACE, CALLER = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
WAY = ["accept", "admit", "encode", "route", "queue", "prefill", "decode"]


@pytest.fixture
def collector(monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    collector = Collector()
    yield collector
    collector.stop()


def start(folder, model, collector, engines=1):
    return Fleet(folder, model, engines=engines, router_options=("--traces", collector.url, "--trace-share", 1))


def ask(fleet, name, **options):
    """A streamed completion under this x-request-id, in the caller's trace."""
    return fleet.client().completions.create(
        model="tiny", prompt="Once upon a time", stream=True,
        extra_headers={"x-request-id": name, "traceparent": f"00-{TRACE}-{CALLER}-01"}, **options)


def times(span):
    return int(span["startTimeUnixNano"]), int(span["endTimeUnixNano"])


def test_a_streamed_request_is_one_trace_with_its_way_in_order(tmp_path, tiny_model, collector):
    fleet = start(tmp_path, tiny_model, collector)
    try:
        chunks = list(ask(fleet, "followed", max_tokens=8, temperature=0, extra_body={"ignore_eos": True}))
        own, *parts = wait_for("its spans", lambda: collector.trace_of("followed"))
    finally:
        fleet.stop()
    assert own["parentSpanId"] == CALLER and {span["traceId"] for span in [own, *parts]} == {TRACE}
    assert own["name"] == "text_completion tiny" and own["kind"] == 2
    facts = attributes(own)
    assert facts["gen_ai.response.id"] == chunks[0].id and facts["gen_ai.response.finish_reasons"] == ["length"]
    assert facts["gen_ai.usage.output_tokens"] == 8 and facts["gen_ai.request.stream"] is True
    named = [part["name"] for part in parts]
    assert named[:4] == WAY[:4] and named[-1] == "decode" and set(named) <= set(WAY)
    ends = [times(own)[0], *(times(part)[1] for part in parts)]
    assert [times(part)[0] for part in parts] == ends[:-1] and ends[-1] == times(own)[1]
    assert "Once" not in json.dumps(collector.asked)
    (path, kind, body), *_ = collector.asked
    assert (path, kind) == ("/v1/traces", "application/json")
    assert attributes(body["resourceSpans"][0]["resource"])["service.instance.id"] == "r1"


def test_a_hosted_collector_gets_its_path_its_key_and_its_pause(tmp_path, tiny_model, collector, monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-team=a, Authorization=Basic%20a2V5=")
    collector.path, collector.retry_after_s = "/otlp/v1/traces", 3
    fleet = Fleet(tmp_path, tiny_model, engines=1, router_options=("--traces", f"{collector.url}/otlp"))
    try:
        list(ask(fleet, "hosted", max_tokens=1))
        own, *_ = wait_for("its spans", lambda: collector.trace_of("hosted"))
    finally:
        fleet.stop()
    (first_s, *first), (second_s, *second) = collector.tried
    assert first == second == ["/otlp/v1/traces", "Basic a2V5="] and second_s - first_s >= 3
    assert attributes(own)["gen_ai.response.model"] == "tiny"


def test_opentelemetrys_variables_are_followed(tmp_path, tiny_model, collector, monkeypatch):
    collector.path = "/exactly"
    for name, value in {"EXPORTER_OTLP_TRACES_ENDPOINT": f"{collector.url}/exactly", "EXPORTER_OTLP_PROTOCOL": "http/protobuf",
                        "SERVICE_NAME": "llm-prod", "RESOURCE_ATTRIBUTES": "service.name=lost, team=a%2Cb,broken",
                        "TRACES_SAMPLER": "parentbased_always_on"}.items():
        monkeypatch.setenv(f"OTEL_{name}", value)
    fleet = Fleet(tmp_path, tiny_model, engines=1)
    try:
        fleet.complete("Once", max_tokens=1)
        [(_, kind, body)] = wait_for("its spans", lambda: collector.asked)
    finally:
        fleet.stop()
    assert kind == "application/x-protobuf" and len(collector.tried) == 1
    assert b"service.name\x12\x0a\x0a\x08llm-prod" in body["protobuf"] and b"team\x12\x05\x0a\x03a,b" in body["protobuf"]


def test_a_collector_may_have_a_path_of_its_own(tmp_path, tiny_model, collector):
    collector.path = "/spans"
    fleet = Fleet(tmp_path, tiny_model, engines=1,
                  router_options=("--traces", f"{collector.url}/spans", "--traces-header", "Authorization: Bearer key"))
    try:
        for name in ("first", "second"):
            list(ask(fleet, name, max_tokens=1))
            wait_for("its spans", lambda name=name: collector.trace_of(name))
    finally:
        fleet.stop()
    assert [tried[1:] for tried in collector.tried] == [(path, "Bearer key") for path in ("/spans/v1/traces", "/spans", "/spans")]


def test_a_request_that_moved_is_still_one_trace(tmp_path, slow_model, collector):
    fleet = start(tmp_path, slow_model, collector, engines=2)
    numbers = itertools.count()

    def moved():
        """The spans of a stream whose engine died in the middle; none if it was over before."""
        name = f"moved-{next(numbers)}"
        fleet.wait_serving(2)
        stream = iter(ask(fleet, name, max_tokens=1500, extra_body={"ignore_eos": True}))
        next(stream)
        victim = next((n for n in (0, 1) if fleet.of_replica("shoal_replica_own_begun", n)), None)
        if victim is not None:
            fleet.kill(f"e{victim}")
            fleet.start_engine(victim)
        assert list(stream)[-1].choices[0].finish_reason == "length"
        spans = wait_for("its spans", lambda: collector.trace_of(name))
        return spans if len(hosts(spans)) > 1 else None

    def hosts(spans):
        return {attributes(span)["shoal.replica"] for span in spans if span["name"] == "decode"}

    try:
        own, *parts = wait_for("a stream that moved", moved, timeout=300)
    finally:
        fleet.stop()
    assert {span["traceId"] for span in [own, *parts]} == {TRACE}
    moves = [attributes(event) for event in own["events"]]
    assert all(event["name"] == "move" for event in own["events"])
    assert moves and {move["shoal.replica"] for move in moves} <= {"tiny/0", "tiny/1"}
    assert all(move["shoal.why"] for move in moves)


def test_no_client_waits_for_a_collector(tmp_path, tiny_model, collector):
    fleet = start(tmp_path, tiny_model, collector)

    def answers(name):
        return list(ask(fleet, name, max_tokens=4, extra_body={"ignore_eos": True}))[-1].choices[0].finish_reason

    try:
        collector.may_answer.clear()
        assert [answers(f"held-{number}") for number in range(3)] == ["length"] * 3
        assert collector.spans() == []
        collector.may_answer.set()
        names = (f"later-{number}" for number in itertools.count())
        wait_for("spans", lambda: answers(next(names)) and collector.spans())
        collector.stop()
        assert [answers(f"lost-{number}") for number in range(3)] == ["length"] * 3
        wait_for("lost spans to be counted",
                 lambda: fleet.metrics()['shoal_spans_dropped_total{why="unreachable"}'] > 0)
        assert answers("last") == "length"
    finally:
        fleet.stop()
