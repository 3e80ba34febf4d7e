"""New conversations wait while running ones fill the KV cache and have missed it, on a scripted vLLM with 65,536 tokens of it."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from tests.e2e.cluster import wait_for
from tests.e2e.fleet import Fleet
from tests.support import scripted_server

HELD = 'shoal_streams_held{reason="caches"}'


def test_a_new_conversation_waits_for_the_running_ones_of_its_tenant_and_tier(tmp_path, tiny_model):
    def turn(conversation, tokens, tenant="default", tier="flex", **fields):
        body = {"prompt": [100 + conversation] * tokens, "service_tier": tier, "ignore_eos": True}  # the client checks its own fields slowly
        return fleet.client(tenant).completions.create(model="tiny", prompt="", extra_body=body, **{"max_tokens": 1, **fields})

    program = scripted_server.install(tmp_path, "vllm")
    pace = {"context": 20000, "step_s": 0.3, "quick": 1, "token_s": 3e-5}
    scripted_server.script(tmp_path, cached_max=16, **pace)
    (job := tmp_path / "job").mkdir()
    fleet = Fleet(tmp_path, tiny_model, engines=1, engine_options=["--engine", "vllm", "--engine-program", program, "--job", job])
    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        stack.callback(fleet.stop)
        stack.callback(fleet.kill, "e0", 15)  # so that it ends its server
        running = []
        for conversation in range(4):
            turn(conversation, 13000)
            turn(conversation, 13500)  # it misses, like the next one
            turn(conversation, 14000)
        scripted_server.script(tmp_path, **pace)
        for conversation in range(4):
            running.append(turn(conversation, 15000, max_tokens=1000, stream=True))
        for _ in range(3):  # load reports come between these tokens
            next(running[-1])
        new = pool.submit(turn, 4, 4000)
        wait_for("the held conversation", lambda: fleet.metrics()[HELD] == 1)
        assert turn(0, 16000).usage.prompt_tokens_details.cached_tokens > 14000
        assert turn(4, 4000, "other", timeout=30).usage.completion_tokens == 1
        assert turn(5, 4000, tier="default", timeout=30).usage.completion_tokens == 1
        assert turn(6, 200, timeout=30).usage.completion_tokens == 1
        assert not new.done()
        for stream in running[1:]:
            stream.close()
        assert new.result(60).usage.completion_tokens == 1
        running[0].close()
