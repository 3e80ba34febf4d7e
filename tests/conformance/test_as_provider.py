"""A real server that is attached as `--engine openai` gives drawn requests the answers that it gives directly."""

import functools
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.conformance.cases import draw
from tests.conformance.differences import PASSED
from tests.conformance.front import Front
from tests.conformance.run import AT_ONCE, Round, Summary
from tests.conformance.servers import MODEL, QWEN, SERVERS
from tests.conformance.tap import Tap, forward

pytestmark = pytest.mark.timeout(900)

SAMPLING = {"temperature": {}, "top_p": {}}
FIELDS = {"chat": SAMPLING | {"seed": {}, "presence_penalty": {}}, "responses": SAMPLING, "messages": SAMPLING}


def is_plain(case):
    """OpenAI's API has no thoughts in its messages, and no switches for a template."""
    has_thoughts = any("reasoning_content" in message for message in case.chat["messages"])
    return case.dialect != "messages" and not has_thoughts and "continue_final_message" not in case.chat and "ignore_eos" not in case.chat


@pytest.mark.parametrize("kind", ["vllm", "llama.cpp"])
def test_drawn_requests_conform(kind, tmp_path):
    with (SERVERS[kind](kind, tmp_path / "server").running() as server, Tap(functools.partial(forward, server.port)).running() as tap,
          Front(tmp_path / "state", server.model, kind, server.port).running() as front, ThreadPoolExecutor(AT_ONCE) as pool):
        setup = QWEN if kind == "vllm" else server.setups[0]
        server.switch(setup)
        server.fields = FIELDS
        front.shoal("model add", "rented", "--engine=openai", f"--url=http://127.0.0.1:{tap.server_port}/v1", f"--served-name={MODEL}",
                    f"--context={server.context}")
        front.shoal("price set", "rented", "--input=1", "--output=1")
        front.shoal("tenant set", "default", "--providers=on")
        seeds = [seed for seed in range(200) if is_plain(draw(seed, FIELDS, server.context))]
        summary = Summary()
        for (trial,) in pool.map(Round(server, setup, tap, {PASSED: front.endpoint("rented")}).trials, seeds):
            summary.add(trial)
    assert summary.is_clean, str(summary)
    assert summary.counts["passed, both answered"] > 0.6 * len(seeds), str(summary)
