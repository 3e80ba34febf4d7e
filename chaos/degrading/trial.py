"""One run of chaos/degrade: a cluster in a lab of hosts, clients that arrive at a fixed rate and never retry, and the losses."""
import asyncio
import contextlib
import itertools
import json
import os
import time
from pathlib import Path

from chaos.degrading.record import SLOTS, TIERS, TOKEN_S, TOKENS, Answer, Phase, Record
from chaos.hosts import Lab
from tests.e2e.cluster import BIN
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel

ROUTERS = ("r1", "r2")
PORT = 8000
WARM_UP_S = 8
PATIENCE_S = 120
EXPECTED = scripted_server.TEXT.encode()[:TOKENS].decode(errors="replace")


class Trial:
    def __init__(self, folder: Path, record: Record) -> None:
        self.folder, self.record, self.lab = folder, record, Lab(folder)
        self.nodes = [f"n{number + 1}" for number in range(record.nodes)]
        self.keys: dict[str, str] = {}
        self.start = 0.0

    def shoal(self, *words: str) -> str:
        return str(self.lab.run(None, BIN / "shoal", *words, "--dir", self.folder / "cluster"))

    def up(self) -> None:
        self.lab.up(["c1", "c2", "c3", *ROUTERS, *self.nodes], os.getpid())
        TinyModel(1).write(self.folder / "fish.gguf")
        server = scripted_server.install(self.folder, "vllm")
        scripted_server.script(self.folder, step_s=TOKEN_S, slots=SLOTS)
        self.lab.write_hosts(self.folder / "cluster", self.folder)
        self.shoal("up", f"--model={self.folder}/fish.gguf", f"--nodes={len(self.nodes)}", f"--routers={len(ROUTERS)}", f"--port={PORT}",
                   "--engine=vllm", f"--engine-path=vllm={server}", f"--engine-arg=--max-num-seqs={SLOTS}", "--timeout=180")
        for tier in TIERS:
            self.shoal("tenant", "add", f"{tier}-clients")
            self.keys[tier] = self.shoal("key", "create", f"--tenant={tier}-clients", f"--tier={tier}").strip()

    def take(self, node: str) -> None:
        """Neither fault closes a connection: the node's peers only stop hearing it."""
        if self.record.fault == "firewall":
            for router in ROUTERS:
                self.lab.fault(node, "cut", router)
        else:
            (self.folder / f"{node}.down").touch()
            for fault in ("cut", "pause", "kill"):
                self.lab.fault(node, fault)

    def give_back(self, node: str) -> None:
        self.lab.fault(node, "clear")
        (self.folder / f"{node}.down").unlink(missing_ok=True)

    def now(self) -> float:
        return time.monotonic() - self.start

    async def read(self, reader: asyncio.StreamReader, answer: Answer) -> None:
        answer.status, text = int((await reader.readuntil(b"\r\n\r\n")).split()[1]), ""
        async for line in reader:
            if b'"error"' in line:
                answer.error = line.decode().strip()
            elif line.startswith(b"data: {"):
                text += "".join(choice["text"] for choice in json.loads(line[6:])["choices"])
                answer.ttft = self.now() - answer.begin if text and answer.ttft is None else answer.ttft
            elif line.startswith(b"data: [DONE]"):
                answer.is_whole = text == EXPECTED and not answer.error
                answer.error = answer.error or ("" if answer.is_whole else f"the text is {text!r}")

    async def ask(self, number: int) -> None:
        answer, router = Answer(TIERS[number % len(TIERS)], self.now()), number % len(ROUTERS)
        body = json.dumps({"model": "fish", "prompt": f"{number} fish", "max_tokens": TOKENS, "stream": True})
        try:
            reader, writer = await asyncio.open_connection(self.lab.hosts[ROUTERS[router]], PORT + router)
            with contextlib.closing(writer):
                writer.write(f"POST /v1/completions HTTP/1.0\r\nAuthorization: Bearer {self.keys[answer.tier]}\r\n"
                             f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
                await asyncio.wait_for(self.read(reader, answer), PATIENCE_S)
        except (OSError, EOFError, ValueError) as problem:
            answer.error = repr(problem)
        answer.end = self.now()
        self.record.answers.append(answer)

    async def lose(self, losses: list[int], settle_s: float, measure_s: float) -> None:
        before = 0
        for lost in (0, *losses, 0):
            begin = self.now()
            print(f"{begin:5.0f} s  {lost} of {len(self.nodes)} nodes are lost", flush=True)
            await asyncio.gather(*(asyncio.to_thread(self.take, node) for node in self.nodes[before:lost]),
                                 *(asyncio.to_thread(self.give_back, node) for node in self.nodes[lost:before]))
            settled = begin + (settle_s if self.record.phases else WARM_UP_S)
            await asyncio.sleep(settled + measure_s - self.now())
            self.record.phases.append(Phase(lost, begin, settled, settled + measure_s))
            (self.folder / f"status-{len(self.record.phases)}.txt").write_text(await asyncio.to_thread(self.shoal, "status"))
            before = lost

    async def play(self, losses: list[int], settle_s: float, measure_s: float) -> None:
        self.start = time.monotonic()
        tasks = [asyncio.create_task(self.lose(losses, settle_s, measure_s))]
        for number in itertools.takewhile(lambda _: not tasks[0].done(), itertools.count()):
            await asyncio.sleep(number / self.record.demand - self.now())
            tasks.append(asyncio.create_task(self.ask(number)))
        await asyncio.gather(*tasks)
