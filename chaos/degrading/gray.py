"""The phases of chaos/degrade in which nothing dies for good: four scripted servers (servers.py) fall sick behind shoal or another gateway."""
import asyncio
import contextlib
import itertools
import json
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from chaos.degrading.servers import Server, Sickness
from chaos.degrading.verdict import quantile
from tests.e2e.cluster import Cluster
from tests.support.gateways import gateway
from tests.support.scripted_server import byte_ids
from tests.support.tiny_model import TinyModel

WARM_UP_S, WITHIN_S, RETURN_S, GOOD_MIN = 20, 30, 90, 0.95


@dataclass(frozen=True)
class Case:
    title: str
    sickness: Sickness
    named: str = ""  # what `status` must say
    sick: int = 1  # so many servers
    spell_s: float = 0  # the fault ends after so long, and the 30 s count from then; 0: it lasts
    rate: float = 7
    slots: int = 4
    prompts: tuple[int, ...] = (300,)  # tokens, for each tenant
    tokens: int = 25
    chats: int = 0  # so many prompts recur
    good_s: float = 5  # a good answer is whole by then; one takes 1.1 s
    retries: int = 0  # its client gives up then, and tries so many more times
    has_sdks: bool = False
    speeds: tuple[float, ...] = (1, 1, 1, 1)  # times as slow, from the start
    measure_s: float = 20


SLOW, STALLED = Sickness(decode=10, prefill=10), Sickness(decode=20, prefill=20)
CASES = {
    "slow": Case("A node is 10 times slower", SLOW, "as long as it used to", slots=64, rate=12, prompts=(2000,), chats=24),
    "wrong": Case("A node ends every answer at once", Sickness(is_mute=True), "answer to a test prompt"),
    "retries": Case("All are slow for 15 s, and clients retry", STALLED, "missed their TTFT", sick=4, spell_s=15, rate=10, retries=2),
    "retries-sdks": Case("The same with the official SDKs", STALLED, sick=4, spell_s=15, rate=10, retries=2, has_sdks=True),
    "retries-tenants": Case("The same with 20 tenants", STALLED, sick=4, spell_s=15, rate=10, retries=2, prompts=(300,) * 20),
    "restart": Case("All restart under long chats", Sickness(is_down=True), sick=4, spell_s=3, rate=10, retries=2, prompts=(8000,), chats=48),
    "slow-decode": Case("A node decodes 10 times slower", Sickness(decode=10), "as long as it used to"),
    "slow-prefill": Case("A node's prompts are 10 times slower", Sickness(prefill=10), "as long as it used to", rate=5, prompts=(1500,)),
    "crawl": Case("A node is 50 times slower in mid-stream", Sickness(decode=50), "as long as it used to", rate=1, tokens=150, good_s=10),
    "all-slow": Case("All are 4 times slower", Sickness(decode=4, prefill=4), "as long as it used to", sick=4, slots=64, good_s=10),
    "refuses": Case("A node refuses with 400", Sickness(refusal=400), "refused its last probes"),
    "fails": Case("A node fails with 500", Sickness(refusal=500), "failed its last probes"),
    "forgets": Case("A node drops every fifth request", Sickness(forgets=5), "has dropped", good_s=10),
    "memory": Case("All die of batches above 2,500 tokens", Sickness(fatal_tokens=2500), "larger batches", sick=4, rate=4, prompts=(1600, 100)),
    "healthy": Case("Mixed speeds at 90 % load", Sickness(), sick=0, rate=9, speeds=(1, 1, 2, 4), good_s=20, measure_s=600),
}
DEFAULT_CASES = ["slow", "wrong", "retries"]


@dataclass
class Result:
    case: Case
    good: float = 0  # the share of the requests that began in the measured time
    p99_s: float = 0
    longest_s: float = 0  # of all since the fault
    status: str = ""
    ejected: set[str] = field(default_factory=set)
    back_s: float | None = None  # after the repair, until the node had its share again

    def breaches(self) -> Iterator[str]:
        if self.good < GOOD_MIN:
            yield f"{self.good:.0%} of the requests got a good answer"
        if self.case.named not in " ".join(self.status.split()):
            yield f"status does not say '{self.case.named}'"
        if len(self.ejected) > (self.case.sick == 1):
            yield f"the router avoided {', '.join(sorted(self.ejected))}"
        if self.case.sick == 1 and self.back_s is None:
            yield "the node did not get its share back"
        if self.case.sick == 1 and self.longest_s > WITHIN_S + self.case.good_s:
            yield f"a request took {self.longest_s:.0f} s"

    def __str__(self) -> str:
        back = "" if self.back_s is None else f"; back {self.back_s:.0f} s after the repair"
        return f"{self.good:.1%} good, p99 {self.p99_s:.1f} s, longest {self.longest_s:.1f} s{back}"


class Play:
    """`gateway` names one of tests/support/gateways.py, which then stands in shoal's place."""

    def __init__(self, folder: Path, case: Case, gateway: str = "") -> None:
        self.folder, self.case, self.gateway, self.random = folder, case, gateway, random.Random(1)
        folder.mkdir(parents=True, exist_ok=True)
        TinyModel(1).write(folder / "fish.gguf")
        self.servers = [Server(byte_ids(folder / "fish.gguf"), case.slots, Sickness(times, times)) for times in case.speeds]
        self.cluster = Cluster(folder / "cluster", folder / "fish.gguf")
        self.url, self.keys = "", [""] * len(case.prompts)
        self.answers: list[tuple[float, float, bool]] = []  # begin, seconds, whole

    def start_shoal(self, stack: contextlib.ExitStack, urls: list[str]) -> None:
        self.cluster.up("--nodes=1", "--coordinators=1", "--engine=vllm", "--timeout=100", *(f"--url={url}" for url in urls))
        stack.callback(self.cluster.down)
        self.url = self.cluster.url
        for number in range(len(self.keys)):
            self.cluster.shoal("tenant add", f"t{number}")
            self.keys[number] = self.cluster.shoal("key create", f"--tenant=t{number}").stdout.strip()
        if self.case.has_sdks:
            from chaos.degrading.sdks import Sdks  # they take seconds to load
            self.ask_sdk = Sdks(self.url, self.keys[0], self.case.good_s, self.case.tokens).ask

    def start_gateway(self, stack: contextlib.ExitStack, urls: list[str]) -> None:
        server = stack.enter_context(gateway(self.gateway, [urlsplit(url).port or 0 for url in urls]))
        self.url = f"http://127.0.0.1:{server.port}/v1"

    async def attempt(self, key: str, prompt: str) -> str:
        body = json.dumps({"model": "fish", "prompt": prompt, "max_tokens": self.case.tokens, "stream": True})
        reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(self.url).port)
        with contextlib.closing(writer):
            writer.write(f"POST /v1/completions HTTP/1.0\r\nHost: fish\r\nAuthorization: Bearer {key}\r\n"
                         f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            events = [json.loads(line[6:]) for line in (await reader.read()).splitlines() if line.startswith(b"data: {")]
        return "".join(choice["text"] for event in events for choice in event.get("choices", ()))

    async def ask(self, number: int) -> None:
        case, begin, text, tenant = self.case, time.monotonic(), "", self.random.randrange(len(self.keys))
        letters = random.Random(self.random.randrange(case.chats) if case.chats else number)
        prompt = "".join(letters.choices("QXZJ", k=case.prompts[tenant])) + str(number)
        for _ in range(1 if case.has_sdks else 1 + case.retries):
            with contextlib.suppress(OSError, asyncio.TimeoutError):
                text = await (self.ask_sdk(number, prompt) if case.has_sdks else
                              asyncio.wait_for(self.attempt(self.keys[tenant], prompt), case.good_s if case.retries else 60))
            if text:
                break
        self.answers.append((begin, time.monotonic() - begin, text == "x" * case.tokens))

    def infect(self, sickness: Sickness) -> None:
        for server in self.servers[:self.case.sick]:
            server.sickness = sickness

    async def direct(self, result: Result) -> float:
        """Returns when the measured time began."""
        await asyncio.sleep(WARM_UP_S)
        self.infect(self.case.sickness)
        if self.case.spell_s:
            await asyncio.sleep(self.case.spell_s)
            self.infect(Sickness())
        await asyncio.sleep(WITHIN_S)
        begin = time.monotonic()
        if not self.gateway:
            result.status = (await asyncio.to_thread(self.cluster.shoal, "status", check=False)).stdout
        await asyncio.sleep(begin + self.case.measure_s + self.case.good_s - time.monotonic())
        self.infect(Sickness())
        for second in range(RETURN_S if self.case.sick == 1 else 0):
            await asyncio.sleep(1)
            shares = [sum(came > time.monotonic() - 5 for came in server.served) for server in self.servers]
            if 8 * shares[0] >= sum(shares) > 0:
                result.back_s = second + 1
                break
        return begin

    async def play(self) -> Result:
        result, runs = Result(self.case), [asyncio.create_task(server.run()) for server in self.servers]
        sockets = [await asyncio.start_server(server.answer, "127.0.0.1", 0, limit=1 << 20) for server in self.servers]
        with contextlib.ExitStack() as stack:
            urls = [f"http://127.0.0.1:{one.sockets[0].getsockname()[1]}" for one in sockets]
            await asyncio.to_thread(self.start_gateway if self.gateway else self.start_shoal, stack, urls)
            director, clients, due = asyncio.create_task(self.direct(result)), [], time.monotonic()
            fault = due + WARM_UP_S
            for number in itertools.takewhile(lambda _: not director.done(), itertools.count()):
                await asyncio.sleep((due := due + self.random.expovariate(self.case.rate)) - time.monotonic())
                clients.append(asyncio.create_task(self.ask(number)))
            await asyncio.gather(*clients)
        for run in runs:
            run.cancel()
        measured = [answer for answer in self.answers if 0 <= answer[0] - director.result() < self.case.measure_s]
        result.good = sum(is_whole and seconds <= self.case.good_s for _, seconds, is_whole in measured) / len(measured)
        result.p99_s = quantile([seconds for _, seconds, _ in measured], 0.99)
        result.longest_s = max(seconds for begin, seconds, _ in self.answers if begin + seconds > fault)
        lines = (line for log in self.folder.glob("cluster/**/*.log") for line in log.read_text().splitlines())
        result.ejected = {line.split("name=")[1].split()[0] for line in lines if "replica_sick" in line and "room=router" in line}
        (self.folder / "status.txt").write_text(result.status)
        (self.folder / "answers.json").write_text(json.dumps([(begin - fault, *rest) for begin, *rest in sorted(self.answers)]))
        return result
