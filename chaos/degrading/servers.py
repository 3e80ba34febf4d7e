"""Scripted vLLM servers with a GPU's timing, which can fall sick. One step of 40 ms serves a whole batch, and prompts lengthen it."""
import asyncio
import contextlib
import json
import time
from dataclasses import dataclass, field
from typing import Any

STEP_S, TOKEN_S, STEP_TOKENS, CONTEXT, BLOCK = 0.04, 1e-4, 2048, 16384, 64


@dataclass(frozen=True)
class Sickness:
    decode: float = 1  # times as slow
    prefill: float = 1
    is_mute: bool = False  # it ends every answer at once
    refusal: int = 0  # the status of every request for more than one token
    forgets: int = 0  # one of so many requests
    fatal_tokens: int = 0  # it dies of a larger batch
    is_down: bool = False


@dataclass(eq=False)
class Job:
    prompt: list[int]
    left: int
    has_ids: bool
    writer: asyncio.StreamWriter
    computed: int = 0


@dataclass
class Server:
    ids: list[int]  # of each byte
    slots: int
    sickness: Sickness = Sickness()
    jobs: list[Job] = field(default_factory=list)
    blocks: set[int] = field(default_factory=set)
    has_work: asyncio.Event = field(default_factory=asyncio.Event)
    served: list[float] = field(default_factory=list)  # when each client's request came
    deaths: list[float] = field(default_factory=list)
    steps: int = 0

    def is_down(self) -> bool:
        return self.sickness.is_down or any(time.monotonic() < death + 1 for death in self.deaths[-1:])

    def keys_of(self, job: Job) -> list[int]:
        keys = [0]
        for at in range(0, len(job.prompt) - BLOCK, BLOCK):
            keys.append(hash((keys[-1], *job.prompt[at:at + BLOCK])))
        return keys[1:]

    def say(self, job: Job) -> None:
        job.left = 0 if self.sickness.is_mute else job.left - 1
        text, id_, reason = ("", 2, "stop") if self.sickness.is_mute else ("x", self.ids[ord("x")], "length")
        choice = {**({"token_ids": [id_]} if job.has_ids else {"text": text}), "finish_reason": None if job.left else reason}
        job.writer.write(f"data: {json.dumps({'choices': [choice]})}\n\n".encode() + b"data: [DONE]\n\n" * (job.left == 0))
        if job.left == 0:
            self.jobs.remove(job)
            job.writer.close()

    async def run(self) -> None:
        """Its clock catches up, so that a busy host does not slow it."""
        while await self.has_work.wait():
            clock = time.monotonic()
            while batch := self.jobs[:self.slots]:
                if self.is_down() or 0 < self.sickness.fatal_tokens < sum(len(job.prompt) for job in batch):
                    self.die()
                    break
                tokens = 0
                for job in (job for job in batch if job.computed < len(job.prompt)):
                    keys = self.keys_of(job)
                    job.computed = max(job.computed, BLOCK * sum(key in self.blocks for key in keys))
                    chunk = min(len(job.prompt) - job.computed, STEP_TOKENS - tokens)
                    job.computed, tokens = job.computed + chunk, tokens + chunk
                    self.blocks.update(keys[:job.computed // BLOCK])
                clock += STEP_S * self.sickness.decode + tokens * TOKEN_S * self.sickness.prefill
                await asyncio.sleep(clock - time.monotonic())
                self.steps += 1
                for job in batch:
                    if job.computed == len(job.prompt) and job in self.jobs:
                        self.say(job)
            self.has_work.clear()

    def die(self) -> None:
        self.deaths.append(time.monotonic())
        self.blocks.clear()
        while self.jobs:
            self.jobs.pop().writer.transport.abort()

    def facts(self, path: str, body: dict[str, Any]) -> str:
        if path == "/metrics":
            return (f"vllm:iteration_tokens_total_count {self.steps}\nvllm:kv_cache_usage_perc 0\n"
                    f'vllm:num_requests_waiting {len(self.jobs[self.slots:])}\nvllm:cache_config_info{{kv_cache_size_tokens="1000000"}} 1\n')
        answers = {"/version": {"version": "0.35.0"}, "/v1/models": {"data": [{"id": "fish", "max_model_len": CONTEXT}]},
                   "/tokenize": {"tokens": [self.ids[byte] for byte in body.get("prompt", "").encode()], "max_model_len": CONTEXT}}
        return json.dumps(answers.get(path, {"model_path": "fish", "served_model_name": "fish"}))

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def reply(status: int, text: str) -> None:
            writer.write(f"HTTP/1.1 {status} Status\r\nConnection: close\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())

        with contextlib.suppress(OSError, EOFError, asyncio.CancelledError), contextlib.closing(writer):
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
            body = json.loads(await reader.readexactly(sum(int(line.split()[1]) for line in lines if line.startswith("content-length:"))) or "{}")
            count = body.get("sampling_params", body).get("max_tokens", 0)
            if self.is_down():
                return
            if count == 0:
                return reply(200, self.facts(first.split()[1], body))
            self.served += [time.monotonic()] * (count > 16)
            if self.sickness.refusal and count > 1:
                return reply(self.sickness.refusal, json.dumps({"error": {"message": "no", "code": self.sickness.refusal}}))
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/event-stream\r\n\r\n")
            job = Job(body.get("token_ids") or list(body["prompt"].encode()), count, "token_ids" in body, writer)
            if not (self.sickness.forgets and count > 16 and len(self.served) % self.sickness.forgets == 0):
                self.jobs.append(job)
                self.has_work.set()
            try:
                await reader.read()
            finally:
                self.jobs = [other for other in self.jobs if other is not job]
