"""Scripted servers with a prefix cache and the step times of `shoal simulate routes`.

A server takes prompts in their order of arrival and in chunks, as vLLM does, and drops a request whose connection closes. It has a
clock of its own that catches up, so a busy host does not slow it. To save processor time, one ID of a prompt may stand for `scale`
tokens, and a stream's tokens after the first may be sent every `burst_s` seconds instead of after each step.
"""

import asyncio
import collections
import itertools
import json
import struct
import time

import aiohttp.web
import msgpack
import zmq

BLOCK, STEP_TOKENS, SLOTS, CONTEXT = 16, 2048, 256, 200_000


class Job:
    def __init__(self, ids, count, scale):
        self.ids, self.count, self.came, self.out = ids, count, time.monotonic(), asyncio.Queue()
        blocks = (tuple(ids[at:at + BLOCK]) for at in range(0, len(ids) - BLOCK + 1, BLOCK))
        self.keys = list(itertools.accumulate(blocks, lambda parent, block: hash((parent, block)) % 2**63, initial=0))[1:]
        self.tokens, self.done, self.made, self.told, self.told_at = len(ids) * scale, 0, 0, 0, 0
        self.held, self.own = 0, -(-(self.tokens + count) // (BLOCK * scale))  # its blocks in the cache, and outside


class Server:
    def __init__(self, setting, slowness):
        self.scale, self.burst_s, self.pool, self.slowness = setting.scale, setting.burst_s, setting.pool // setting.scale, slowness
        self.free, self.users, self.idle = self.pool // BLOCK, {}, {}  # idle: the least recently used first
        self.waiting, self.running, self.clock, self.steps = collections.deque(), [], 0, 0
        self.sums, self.salt = collections.Counter(), None
        self.stored = self.removed = lambda *_: None

    async def answer(self, ids, count):
        """Pairs of how many tokens have come, and whether they are the last."""
        self.waiting.append(job := Job(ids, count, self.scale))
        try:
            while job.told < count or not job.out.empty():
                yield await job.out.get()
        finally:
            if job in self.waiting:
                self.waiting.remove(job)
            elif job in self.running:
                self.publish(job)  # vLLM caches a step's blocks when it schedules the step, so a closed prompt keeps them
                self.release(job)

    def hold(self, key):
        self.idle.pop(key, None)
        self.users[key] = self.users.get(key, 0) + 1

    def release(self, job):
        self.running.remove(job)
        self.free += job.own
        for key in reversed(job.keys[:job.held]):
            self.users[key] -= 1
            if not self.users[key]:
                self.idle[key] = None

    def admit(self, job):
        hits = list(itertools.takewhile(self.users.__contains__, job.keys[:(len(job.ids) - 1) // BLOCK]))
        if job.own - len(hits) > self.free + len(self.idle) - sum(key in self.idle for key in hits):
            return False
        for key in hits:
            self.hold(key)
        job.held, job.done, job.own = len(hits), len(hits) * BLOCK * self.scale, job.own - len(hits)
        if gone := list(itertools.islice(self.idle, max(job.own - self.free, 0))):
            for key in gone:
                del self.idle[key], self.users[key]
            self.removed(gone)
        self.free += len(gone) - job.own
        self.sums.update(prompt=job.tokens, cached=job.done)
        return True

    def publish(self, job):
        first = None
        for at in range(job.held, job.done // (BLOCK * self.scale)):
            self.free += (known := job.keys[at] in self.users)
            first = at if first is None and not known else first
            self.hold(job.keys[at])
            job.held, job.own = job.held + 1, job.own - 1
        if first is not None:
            self.stored(job.keys[first:job.held], job.keys[first - 1] if first else None, job.ids[first * BLOCK:job.held * BLOCK])

    def end_step(self):
        for job in [job for job in self.running if not job.told or job.made == job.count or self.clock - job.told_at > self.burst_s]:
            if not job.told:
                self.publish(job)
            if job.made > job.told:
                job.out.put_nowait((job.made - job.told, job.made == job.count))
                job.told, job.told_at = job.made, self.clock
            if job.made == job.count:
                self.release(job)

    def begin_step(self, now):
        tokens = read = at = 0
        while tokens < STEP_TOKENS:
            if at == len(self.running):
                if not self.waiting or at == SLOTS or self.waiting[0].came > self.clock or not self.admit(self.waiting[0]):
                    break
                self.running.append(self.waiting.popleft())
            job, at = self.running[at], at + 1
            chunk = min(job.tokens - job.done, STEP_TOKENS - tokens) or 1
            tokens, read = tokens + chunk, read + chunk * (job.done + job.made) + chunk * chunk // 2
            job.done = min(job.done + chunk, job.tokens)
            job.made += job.done == job.tokens
        step_s, again = self.slowness * (10e-3 + 60e-6 * tokens + 4e-9 * read), 0
        if tokens == len(self.running) and not self.waiting:  # equal steps of decoding are taken at once
            again = min(int((now - self.clock) / step_s), *(job.count - job.made for job in self.running))
            for job in self.running:
                job.made += again
        self.clock, self.steps = self.clock + step_s * (1 + again), self.steps + 1 + again

    def advance(self, now):
        while self.clock <= now:
            self.end_step()
            if not self.running and not self.waiting:
                return
            self.clock = self.clock if self.running else max(self.clock, self.waiting[0].came)
            self.begin_step(now)


async def serve_http(server, words, path=None, port=None):
    """As much of vLLM and SGLang as the routers ask for."""
    async def handle(request):
        body, context = await request.json() if request.method == "POST" else {}, CONTEXT // server.scale + 2000
        if request.path == "/metrics":
            return aiohttp.web.Response(text=f"vllm:iteration_tokens_total_count {server.steps}\nvllm:kv_cache_usage_perc 0\n"
                                             f"vllm:num_requests_waiting {len(server.waiting)}\n"
                                             f'vllm:cache_config_info{{kv_cache_size_tokens="{server.pool}"}} 1\n')
        if request.path not in ("/v1/completions", "/inference/v1/generate"):
            context = min(context, server.pool)
            answers = {"/version": {"version": "0.35.0"}, "/v1/models": {"data": [{"id": "tiny", "max_model_len": context}]},
                       "/tokenize": {"tokens": words.tokenizer.encode(body.get("prompt", "")).ids, "max_model_len": context}}
            return aiohttp.web.json_response(answers.get(request.path, {"model_path": "tiny", "served_model_name": "tiny"}))
        server.salt = body.get("cache_salt")
        answer = server.answer(body.get("token_ids") or [words.ids[word] for word in body["prompt"].split()],
                               body.get("sampling_params", body)["max_tokens"])
        response = aiohttp.web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        try:
            await response.prepare(request)
            async for count, last in answer:
                made = {"token_ids": [words.ids["word"]] * count} if "token_ids" in body else {"text": " word" * count}
                event = json.dumps({"choices": [{**made, "finish_reason": "length" if last else None}]})
                await response.write((f"data: {event}\n\n" + "data: [DONE]\n\n" * last).encode())
        except ConnectionError:
            await answer.aclose()
        return response

    app = aiohttp.web.Application(client_max_size=1 << 26)
    app.router.add_route("*", "/{path:.*}", handle)
    await (runner := aiohttp.web.AppRunner(app, access_log=None, handler_cancellation=True)).setup()
    await (aiohttp.web.UnixSite(runner, path) if path else aiohttp.web.TCPSite(runner, "127.0.0.1", port)).start()


def publish_as_vllm(server, job_folder):
    (socket := zmq.Context.instance().socket(zmq.XPUB)).bind(f"ipc://{job_folder}/events")
    numbers = itertools.count()

    def send(**event):
        socket.send_multipart([b"", struct.pack(">Q", next(numbers)), msgpack.packb([0.0, [{**event, "medium": "GPU"}], 0])])

    server.removed = lambda keys: send(type="BlockRemoved", block_hashes=keys)
    server.stored = lambda keys, parent, ids: send(
        type="BlockStored", block_hashes=keys, parent_block_hash=parent, token_ids=ids, block_size=BLOCK,
        extra_keys=[None if parent else [server.salt], *[None] * (len(keys) - 1)])
