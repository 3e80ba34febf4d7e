"""The simulated server (tests/simserver) gives clients what the real ones give them at the same pace. shoal takes no part.

Where a figure differs by more than a fifth, the simulated server is wrong. A step takes 160 ms, so that a busy host adds little.
"""

import asyncio
import contextlib
import json
import os
import random
import signal
import statistics
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT, wait_for
from tests.e2e.fleet import free_port
from tests.engines.paced.paced import PACE, WORDS
from tests.engines.paced_cluster import START_S, Answer, Endpoint
from tests.engines.paced_sglang_cluster import ATTACHED_FLAGS
from tests.engines.servers import fetched

SETUP = PACE | {"times": 8, "slots": 8, "step_tokens": 512, "pool_tokens": 4096}
COMMANDS = {
    "vllm": "paced/vllm serve {model} --max-model-len=2048 --max-num-seqs={slots} --max-num-batched-tokens={step_tokens} "
            "--block-size=16 --scheduling-policy=priority --enable-prompt-tokens-details",
    "sglang": "paced_sglang/sglang serve --model-path={model} --context-length=2048 --max-running-requests={slots} "
              "--chunked-prefill-size={step_tokens} --enable-cache-report " + " ".join(ATTACHED_FLAGS),
}


def loads():
    """Each has groups of requests, which are compared one by one."""
    def ids(count):
        return dice.choices(WORDS, k=count)

    def group(prompts, tokens, from_s=0, every_s=0.1, priority=5):
        return [{"at_s": from_s + number * every_s, "prompt": prompt, "tokens": tokens, "priority": priority}
                for number, prompt in enumerate(prompts)]

    dice = random.Random(1)
    texts = [ids(1200) for _ in range(4)]
    return {
        "slots": {"early": group([ids(200) for _ in range(16)], 20), "urgent": group([ids(200) for _ in range(8)], 20, 2, priority=0)},
        "prompts": {"streams": group([ids(300) for _ in range(3)], 40), "long": group([ids(1400) for _ in range(2)], 8, 3)},
        "memory": {"all": group([ids(560) for _ in range(7)], 100)},
        "cache": {"all": group([texts[number] + ids(300) for number in (0, 1, 0, 2, 3, 0, 3, 1)], 4, every_s=3)},
    }


@contextlib.contextmanager
def real_server(kind, folder):
    def listens():
        assert process.poll() is None, (folder / "log").read_text()[-3000:]
        return not asyncio.run(server.ask([WORDS[0]], 4, priority=5)).error

    program, server = fetched("fetch-engine", kind), Endpoint(free_port(), "m")
    (folder / "pace.json").write_text(json.dumps(SETUP))
    script, *words = [word.format(model=program.with_name("model"), **SETUP) for word in COMMANDS[kind].split()]
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen([ROOT / "tests/engines" / script, *words, "--served-model-name=m", "--host=127.0.0.1", f"--port={server.address}"],
                                   env=os.environ | {"PACED": str(folder / "pace.json"), f"PACED_{kind.upper()}": str(program)},
                                   stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    try:
        wait_for("the server", listens, START_S, every=0.5)
        yield server
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


async def play(server, requests):
    async def ask(request):
        await asyncio.sleep(request["at_s"])
        return await server.ask(request["prompt"], request["tokens"], priority=request["priority"])

    return await asyncio.gather(*map(ask, requests))


def simulate(kind, requests, path):
    path.write_text(json.dumps(SETUP | {"kind": kind, "requests": requests}))
    return [Answer(**json.loads(line)) for line in subprocess.check_output([BIN / "simserver-play", path]).splitlines()]


@pytest.mark.parametrize("kind", COMMANDS)
def test_clients_get_the_same_within_a_fifth(kind, tmp_path):
    misses = []
    with real_server(kind, tmp_path) as server:
        for load, groups in loads().items():
            names, requests = zip(*((name, request) for name, group in groups.items() for request in group))
            runs = asyncio.run(play(server, requests)), simulate(kind, requests, tmp_path / f"{load}.json")
            assert [answer.error for answer in runs[0] if answer.error] == []
            for name in groups:
                for figure in ("ttft_s", "gap_s", "finish_s", "cached", "output"):
                    real, simulated = (statistics.mean(getattr(answer, figure) for own, answer in zip(names, run) if own == name) for run in runs)
                    print(line := f"{kind}, {load}, {name}: mean {figure} is {real:.2f}, and simulated {simulated:.2f}")
                    if abs(simulated - real) > real / 5:
                        misses.append(line)
    assert misses == []
