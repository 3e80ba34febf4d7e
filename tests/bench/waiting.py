"""Who waits, on real processes in front of the scripted vLLM. A step takes 100 ms, and a prompt's token 0.5 ms.

    python -m tests.bench.waiting MODEL CASE

MODEL needs a context of 4,096 tokens. A case takes two to five minutes, and mostly waits.
"""
import argparse
import asyncio
import contextlib
import dataclasses
import itertools
import random
import statistics
import tempfile
import time
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

from tests.e2e.cluster import Cluster
from tests.engines.paced_cluster import Answer, Endpoint
from tests.support import scripted_server


@dataclasses.dataclass
class Clients:
    name: str
    endpoints: list[Endpoint]
    count: int
    prompt: int  # that each turn adds
    answer: int
    turns: int = 1
    pause_s: float = 0
    patience_s: float | None = None
    ramp_s: float = 5
    answers: list[Answer] = dataclasses.field(default_factory=list)

    async def run(self, number: int, until_s: float) -> None:
        await asyncio.sleep(self.ramp_s * number / self.count)
        ids: list[int] = []
        for turn in itertools.count(number):
            if time.monotonic() > until_s:
                return
            ids = ids if turn % self.turns else []
            ids += random.choices(range(100, 125), k=(1 + turn % self.turns) * self.prompt - len(ids))
            asking = self.endpoints[number % len(self.endpoints)].ask(ids, round(self.answer * random.uniform(0.5, 1.5)))
            with contextlib.suppress(asyncio.TimeoutError):
                self.answers.append(answer := await asyncio.wait_for(asking, self.patience_s))
                await asyncio.sleep(2 if answer.error else self.pause_s * random.uniform(0.3, 1.7))

    def summary(self) -> str:
        served = [answer for answer in self.answers if not answer.error]
        ttfts = [answer.ttft_s for answer in served] or [float("nan")]
        return (f"{self.name:10} {len(served):4} answers, TTFT median {statistics.median(ttfts):5.1f} s, longest {max(ttfts):5.1f} s, "
                f"{sum(ttft_s > 2 for ttft_s in ttfts)} over 2 s; {sum(answer.gap_s > 5 for answer in served)} stood still for 5 s, "
                f"{len(self.answers) - len(served)} failed")


class Stage(Cluster):
    def key(self, tenant: str = "default", tier: str = "default") -> list[Endpoint]:
        """A new one, at each router."""
        self.shoal("tenant add", tenant, check=False)
        key, port = self.shoal("key create", "--tenant", tenant, "--tier", tier).stdout.strip(), urllib.parse.urlsplit(self.url).port
        return [Endpoint(port + number, self.model_name, key) for number in range(len(self.rows("router")))]

    async def play(self, seconds: int, *kinds: Clients, then: tuple[str, ...] = ()) -> None:
        """After a minute the model gets the flags `then`, and answers begin to count."""
        until_s, sizes = time.monotonic() + 60 + seconds, []
        tasks = [asyncio.create_task(kind.run(number, until_s)) for kind in kinds for number in range(kind.count)]
        await asyncio.wait(tasks, timeout=60)
        if then:
            await asyncio.to_thread(self.shoal, "model set", self.model_name, *then)
        for kind in kinds:
            kind.answers.clear()
        while time.monotonic() < until_s:
            sizes.append(len(await asyncio.to_thread(self.rows, "replica")))
            await asyncio.wait(tasks, timeout=5)
        print(*(kind.summary() for kind in kinds), f"replicas: {[size for size, _ in itertools.groupby(sizes)]}", sep="\n")
        print(*(entry["reason"] for entry in self.status()["scaling"]), flush=True)


@contextlib.contextmanager
def staged(model: str, *flags: str, slots: int = 256, pool_tokens: int = 65536) -> Iterator[Stage]:
    with tempfile.TemporaryDirectory() as name:
        program = scripted_server.install(folder := Path(name), "vllm")
        scripted_server.script(folder, step_s=0.1, token_s=5e-4, context=4096, slots=slots, pool_tokens=pool_tokens)
        stage = Stage(folder / "state", model, "--coordinators=1", "--engine=vllm", f"--engine-path=vllm={program}",
                      f"--engine-arg=--max-num-seqs={slots}", *flags).up()
        try:
            yield stage
        finally:
            stage.down()


def routers(model: str) -> None:
    """A tenant on three routers and a tenant on one should get halves of the slots."""
    with staged(model, "--routers=4", slots=8) as stage:
        asyncio.run(stage.play(60, Clients("three", stage.key()[:3], 36, 100, 40), Clients("one", stage.key("b")[3:], 36, 100, 40)))


def caches(model: str) -> None:
    """So should their agents of the caches, and a person's small requests should not wait for them."""
    with staged(model, "--routers=4", pool_tokens=20480) as stage:
        asyncio.run(stage.play(160, Clients("three", stage.key()[:3], 36, 150, 10, 20, 2), Clients("one", stage.key("b")[3:], 36, 150, 10, 20, 2),
                               Clients("person", stage.key(), 2, 60, 10, pause_s=3)))


def memory(model: str) -> None:
    """Long answers that fit into three servers' KV memory together should not stand still."""
    with staged(model, "--nodes=3", pool_tokens=8192) as stage:
        asyncio.run(stage.play(240, Clients("long", stage.key(), 48, 100, 800, pause_s=40, ramp_s=120)))


def patience(model: str) -> None:
    """A key whose clients give up should strand no patient key of its tenant."""
    with staged(model, slots=8) as stage:
        asyncio.run(stage.play(60, Clients("impatient", stage.key(), 56, 100, 30, patience_s=8), Clients("patient", stage.key(), 3, 100, 30)))


def agents(model: str) -> None:
    """Warm agents should keep the replicas whose caches they need."""
    with staged(model, "--nodes=6", "--replicas=4", pool_tokens=20480) as stage:
        asyncio.run(stage.play(240, Clients("agents", stage.key(), 30, 150, 20, 20, 6, ramp_s=30), then=("--replicas=1..6", "--shrink-after=60s")))


def flex(model: str) -> None:
    """Flex should add replicas only if the model says so."""
    with staged(model, "--nodes=3", "--replicas=1", slots=16) as stage:
        for scales in ("off", "on"):
            stage.shoal("model set", stage.model_name, "--replicas=1..3", f"--scale-for-flex={scales}")
            asyncio.run(stage.play(20, Clients(scales, stage.key(tier="flex"), 64, 100, 100)))


if __name__ == "__main__":
    cases = {case.__name__: case for case in (routers, caches, memory, patience, agents, flex)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog="\n".join(f"{name:9} {case.__doc__}" for name, case in cases.items()))
    parser.add_argument("model")
    parser.add_argument("case", choices=cases)
    options = parser.parse_args()
    cases[options.case](options.model)
