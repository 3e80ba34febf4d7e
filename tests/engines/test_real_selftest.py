"""`shoal selftest` passes with shoal's own engine and with real servers."""

import pytest

from tests.e2e.selftest import Selftest
from tests.engines.servers import KINDS, START_S, fetched


@pytest.mark.timeout(3 * START_S)
@pytest.mark.parametrize("name", ["shoal", "llama.cpp", "vllm"])
def test_it_passes(tmp_path, name):
    model, options = fetched("fetch-model"), []
    if name in KINDS:
        program = fetched("fetch-engine", name)
        model = program.with_name("model") if name == "vllm" else model
        options = ["--engine-path", f"{name}={program}", *(f"--engine-arg={word}" for word in KINDS[name].arguments)]
    selftest = Selftest(tmp_path, "--model", model, "--engine", name, *options).run()
    assert selftest.having("FAILED") == [] and set(selftest.having("skipped")) <= {"tools", "sleep"}
    assert ("from the bare server" in selftest.details["speed"]) == (name in KINDS)
