"""shoal carries the answers of real servers that it once got wrong. tests/conformance recorded them."""

import pytest

from tests.conformance import sdks
from tests.conformance.cases import Case
from tests.conformance.compare import ask_passed
from tests.conformance.front import Front
from tests.conformance.recorded import Player, recordings
from tests.conformance.servers import CONTEXT
from tests.conformance.tap import Tap
from tests.support.tiny_model import Shape, TinyModel


@pytest.fixture(scope="module")
def tap():
    with Tap(Player()).running() as running:
        yield running


@pytest.fixture(scope="module")
def front(tap, tmp_path_factory):
    folder = tmp_path_factory.mktemp("recorded")
    TinyModel(shape=Shape(context=CONTEXT)).write_hf(folder / "model")
    with Front(folder / "state", folder / "model", "vllm", tap.server_port).running() as running:
        yield running


@pytest.mark.parametrize("recording", recordings(), ids=lambda recording: recording["name"])
def test_the_client_gets_what_the_server_said(front, tap, recording):
    case, tap.upstream.events = Case(**recording["case"]), recording["events"]
    answer, passage = ask_passed(front.endpoint(front.model_name), tap, case)
    assert answer.error == ""
    assert answer.aspects() == recording["answer"]
    assert {name: passage.asked.get(name) for name in recording["kept"]} == {name: case.body[name] for name in recording["kept"]}
    assert (passage.lag, sdks.objection(answer, assembles=True)) == ("", "")
