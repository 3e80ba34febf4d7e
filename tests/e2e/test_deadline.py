"""Nobody works for those who wait no longer."""

import threading

import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.fleet import Fleet


@pytest.fixture
def fleet(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, engines=1, engine_options=("--streams", 1))
    yield fleet
    fleet.stop()


def test_who_waits_no_longer_is_told_so(fleet):
    """The engine serves one at a time. Whoever would wait for too long is refused at once, or dropped when that turns out: the
    router's prediction decides."""
    over = threading.Event()

    def ask():
        while not over.is_set():
            fleet.complete("They swim", max_tokens=200, extra_body={"ignore_eos": True})

    def refused():
        """None: it was served in time."""
        try:
            fleet.complete("They fly", max_tokens=1, extra_headers={"x-request-timeout-ms": "1"})
        except openai.InternalServerError as error:
            return error
        return None

    threads = [threading.Thread(target=ask) for _ in range(2)]
    for thread in threads:
        thread.start()
    try:
        error = wait_for("a request that came too late", refused)
    finally:
        over.set()
        for thread in threads:
            thread.join()
    assert (error.status_code, error.code) in ((503, "overloaded"), (504, "deadline_exceeded"))
    assert fleet.complete("They fly", max_tokens=1, temperature=0).usage.completion_tokens == 1
