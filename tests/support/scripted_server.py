"""A stand-in for each kind of inference server that has its traps, and no model.

    program = scripted_server.install(folder, "vllm")      # for --engine-path vllm=PROGRAM
    scripted_server.script(folder, step_s=0.01)            # read again for every request

Whatever the prompt, it recites TEXT with one token for each byte, and goes on from wherever the prompt ends in it, so a
resumed stream equals the undisturbed one. Under a grammar it draws at random by its seed, so a resumed one doesn't. The
model's files only give it a byte-level vocabulary.

As the real ones do:
- vLLM exits at a seed of 63 bits or more, and refuses with status 200. Its worker process outlives it, and /health is
  fine while that is stopped. It tells cached tokens only at the end, with --enable-prompt-tokens-details and include_usage.
  It publishes KV events once a prompt is computed, and groups the ids after the first by stream_interval.
- llama-server sends no event for an id that ends inside a character, ignores stop ids and min_tokens, lets everybody use
  its cache, takes no --flag=value, and fails on output that isn't UTF-8 unless it is given a chat parser.
- SGLang wants its key, repeats all ids in each event unless told not to, and keeps six tokens of its context back.
  Only its admin key may load and unload adapters.
As their documentation and source say:
- trtllm-serve refuses fields that it doesn't know, and leaves the end id out.
- "completions" takes only text and OpenAI's basic fields, as Triton's front end does, and sends only text.

A test may start one by hand, with --host and --port, and --api-key or --served-model-name. All have /v1/completions.
With --nnodes, vLLM and SGLang listen only when their followers have come, and none of them exits when another is lost.

Images: one takes (its bytes % 50) + 20 tokens, or N if it ends with `tokens=N`; one that ends with `broken` is refused. The
answer is `recital(images)`. vLLM trusts an image's uuid, and logs whether it knew it. llama-server needs --mmproj.

With --kv-transfer-config, vLLM pulls blocks from the peer that a request names, but not at the first contact, and not if the
two spell the model's path differently. It keeps a file in /dev/shm. The script's key `lending` is "frozen", "empty" or "refused".

The script's key replies ({a text: an answer}) replaces TEXT by the answer of the first text that the prompt has, such as a tool
call. Such a stream can't be resumed. Its key context sets the context length at the start. With its key agent, vLLM answers as
scripted_agent.py says.

The script's key slots, which is read at the start, is how many streams it computes at once. The others wait, by priority.

vLLM has --data-parallel-size ranks (scripted_rank.py), each with its own slots, cache and metrics. With the script's key pool_tokens,
which is read at the start, a rank evicts and preempts; without it, the cache of 65,536 tokens never runs out. While the key
endless_prompts is set, only probes get a first token. With the key hybrid, a cache hit must end where an earlier prompt ended.
No hit is longer than cached_max tokens, and with --no-enable-prefix-caching there is none.

With --enable-sleep-mode and VLLM_SERVER_DEV_MODE, vLLM sleeps and wakes, in sleep_s and wake_s. Asleep it is healthy, but requests
hang; it tells that its cache is gone only with the next request, or with never_clears not at all.
The key waking is "damaged", "drifting" (wrong from the tenth token on), "refused" or "hung". Adapters that were loaded before a sleep
have no effect after it. With the key
remainder_gib, which it keeps in its sleep, it books its share of the stand-in GPUs, and dies if that is not free. It adds a line to the
file `offences` for that, for a request in its sleep, and for a sleep that would end streams.

With the script's key stops_decoding, which is read at the start, every request gets its first token and no other.

With the script's key staggers, tokens come at random times, step_s apart on average, and one at a time.

vLLM also takes passed requests, and llama-server passed chats: scripted_passing.py.

With the script's key compile_s, the first request that has top_p below 1 waits until a child called cicc has run for so long, and
so does the first one whose prompt has the key compiles_for.

The script's key sick_gpus lists entries of CUDA_VISIBLE_DEVICES on which a start fails.

The script's key missed_events is how many of the first KV events only a replay brings, as for a subscriber that comes late.

With --enable-lora they load up to 64 adapters of rank 16 or less. An adapter's log-probabilities are minus its alpha.

The script's keys: step_s (between tokens, but for the first `quick` ones); version; version_line and version_s (what --version prints, and when); shift (added to the ids of /tokenize);
load_s (before it listens); token_s (that vLLM takes for each token of a prompt that it computes); tells_seeds (it logs whether each request has one);
keeps_alive (after so many streams it closes a connection, unannounced; each adds its number to the file `streams`);
crash (a line to die with at the start); faults ({name of a fault: how many requests of several tokens get it}, counted by
each server); deadly ({a text in the prompt: how the server dies of it}: "exit", "hang", or "error", after which it answers
every stream with an error, as vLLM does before it exits). Each such death adds its text as a line to the file `deaths`.
The vocabulary must spell the text byte by byte, as it does "☠1☠". A router's probe gets no fault, and its steps take 50 ms at most.
"""

import asyncio
import base64
import codecs
import contextlib
import contextvars
import ctypes
import itertools
import json
import os
import random
import signal
import struct
import sys
import threading
import time
import zlib
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
import frames  # noqa: E402
import gbnf  # noqa: E402
import scripted_agent  # noqa: E402
import scripted_passing  # noqa: E402
from scripted_rank import BLOCK, Rank, Request  # noqa: E402

TEXT = "~" + " ".join(f"{n}🐟" for n in range(1, 13)) + "."
EOS, CONTEXT = 2, 2048
CLIENT = contextvars.ContextVar("the reader and the header lines of the request that this task answers")
ZMQ_PUB, ZMQ_ROUTER, ZMQ_SNDMORE = 1, 6, 2
PROGRAMS = {"vllm": "vllm", "llama.cpp": "llama-server", "sglang": "sglang", "tensorrt-llm": "trtllm-serve",
            "completions": "shoal-completions-server"}
FAULTS = {"cut": b'data: {"tok', "malformed": b"data: {nonsense}\n\n", "endless": b"data: " + b"x" * 4096,
          "abort": b'data: {"choices": [{"delta": {}, "finish_reason": "abort"}]}\n\ndata: [DONE]\n\n'}


def install(folder, kind):
    program = Path(folder) / PROGRAMS[kind]
    program.write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "{Path(__file__).resolve()}" {kind} "{folder}" "$@"\n')
    program.chmod(0o755)
    return program


def script(folder, **keys):
    (Path(folder) / "script.new").write_text(json.dumps(keys))
    (Path(folder) / "script.new").rename(Path(folder) / "script.json")


def recital(images=()):
    return TEXT.replace("~", f"~{zlib.crc32(b''.join(images)):08x} ") if images else TEXT


def image_tokens(image):
    told = image.rpartition(b"tokens=")[2]
    return int(told) if told.isdigit() else len(image) % 50 + 20


def image_of(url):
    assert url.startswith("data:image/"), "a real server would fetch it"
    return base64.b64decode(url.partition(";base64,")[2], validate=True)


def byte_ids(model):
    """The id of each byte, in a .gguf file or a folder."""
    if model.is_dir() and not (model / "tokenizer.json").exists():
        return list(range(3, 259))
    if model.is_dir():
        ids = json.loads((model / "tokenizer.json").read_text())["model"]["vocab"]
    else:
        with model.open("rb") as file:
            data = file.read(4 << 20)
        at, ids = data.index(b"tokenizer.ggml.tokens") + len("tokenizer.ggml.tokens") + 16, {}
        for id_ in range(struct.unpack_from("<Q", data, at - 8)[0]):
            length, = struct.unpack_from("<Q", data, at)
            ids[data[at + 8:at + 8 + length].decode()], at = id_, at + 8 + length
    others = itertools.count(256)
    return [ids.get(chr(byte if 32 < byte < 127 or byte > 160 and byte != 173 else next(others))) for byte in range(256)]


def flags_of(arguments):
    """{flag: value} of --flag=value and --flag value. One without a value has the next word."""
    return dict(word.split("=", 1) if "=" in word else (word, following)
                for word, following in itertools.pairwise([*arguments, ""]) if word.startswith("--"))


def check_key(key, lines):
    """The answer to a request whose header lines lack the key, or None."""
    return (401, {"error": "Unauthorized"}) if key and f"authorization: bearer {key.lower()}" not in lines else None


class EngineDead(Exception):
    pass


class Slots:
    """A server's queue: the lowest priority first, then by arrival. A request whose client has left takes no slot."""

    def __init__(self, count):
        self.free, self.waiting = count, []

    @contextlib.asynccontextmanager
    async def one(self, priority, reader):
        self.free -= 1
        waits = self.free < 0
        if waits:
            self.waiting.append((priority, turn := asyncio.Event()))
            self.waiting.sort(key=lambda entry: entry[0])
            await turn.wait()
        try:
            if waits and reader.at_eof():
                raise ConnectionResetError
            yield
        finally:
            self.free += 1
            if self.waiting:
                self.waiting.pop(0)[1].set()


class Server:
    """What all kinds share. A subclass has `version`, `version_line` and `routes`."""

    dying = None  # how
    known_fields = None  # of /v1/completions; None: it ignores others
    tells_ids = False  # there, if it is asked to

    def __init__(self, folder, model, flags):
        self.folder, self.ids, self.flags = folder, byte_ids(Path(model)), flags
        self.name, self.key = flags.get("--served-model-name", model), flags.get("--api-key")
        self.bytes = {id_: bytes([byte]) for byte, id_ in enumerate(self.ids)}
        self.steps, self.blocks, self.faults, self.kernels = 0, set(), {}, set()
        self.stops_decoding = self.script.get("stops_decoding")
        self.queue = Slots(self.script.get("slots", sys.maxsize))

    @staticmethod
    def script_of(folder):
        return json.loads((folder / "script.json").read_text()) if (folder / "script.json").exists() else {}

    @property
    def script(self):
        return self.script_of(self.folder)

    def recite(self, prompt, biases, images):
        said = b"".join(self.bytes.get(id_, b"?") for id_ in prompt if id_ != scripted_passing.SPECIAL or not self.script.get("specials"))
        at = len(said) - said.rindex(b"~") if b"~" in said else 0
        replies = (reply.encode() for cue, reply in self.script.get("replies", {}).items() if cue.encode() in said)
        if self.script.get("agent") and scripted_agent.ANSWERS.encode() in said:
            replies = iter([scripted_agent.answer(said.decode()).encode()])
        for number, byte in enumerate(next(replies, recital(images).encode()[at:])):
            if byte == ord(" ") and self.script.get("specials") and (number > 0 or prompt[-1] != scripted_passing.SPECIAL):
                yield scripted_passing.SPECIAL
            yield self.ids[byte]
        while True:
            yield EOS if biases.get(EOS, 0) > -100 else self.ids[ord(".")]

    def draw(self, grammar, seed):
        follower, rng = gbnf.Follower(grammar), random.Random(seed)
        while (character := follower.draw(rng)) is not None:
            yield from (self.ids[byte] for byte in character.encode())
        yield EOS

    async def compute(self, prompt, count, biases, grammar, seed, images=()):
        script = {"step_s": min(self.script.get("step_s", 0), 0.05)} if self.is_probe(prompt) else self.script
        step_s, quick = script.get("step_s", 0), script.get("quick", 0)
        seed = None if seed is None else seed + len(prompt)
        if script.get("tells_seeds"):
            print(f"seeded: {seed is not None}", flush=True)
        ids = self.draw(grammar, seed) if grammar else self.recite(prompt, biases, images)
        await self.wait(0)  # a stopped worker begins nothing
        self.take_poison(prompt)
        for made, id_ in enumerate(itertools.islice(ids, count)):
            if step_s and made >= quick:
                await self.wait(step_s * random.uniform(0.5, 1.5) if script.get("staggers") else step_s)
            if script.get("staggers"):
                time.sleep(0.0002)  # the loop's timers fire together, once a millisecond
            if self.dying == "error":
                raise EngineDead
            if self.dying == "hang" or made > 0 and self.stops_decoding:
                await asyncio.Event().wait()
            self.steps += 1
            yield id_

    async def compile(self, prompt, top_p):
        script, said = self.script, b"".join(self.bytes.get(id_, b"?") for id_ in prompt)
        kernel = "sampler" if top_p < 1 else "shape" if script.get("compiles_for", "\0\0").encode() in said else None
        if "compile_s" not in script or kernel is None or kernel in self.kernels:
            return
        print(f"compiling the {kernel}", flush=True)
        end = time.monotonic() + script["compile_s"]
        if (compiler := os.fork()) == 0:
            Path("/proc/self/comm").write_text("cicc")
            while time.monotonic() < end:
                sum(range(200000))
                time.sleep(0.05)
            os._exit(0)
        os.waitpid(compiler, 0)  # within its step, so the whole server stands still
        self.kernels.add(kernel)

    def is_probe(self, prompt):
        """The router's, whose text a vocabulary may merge and cut short."""
        if isinstance(prompt, str):
            return "a b c" in prompt[:8]
        said = b"".join(self.bytes.get(id_, b"") for id_ in prompt).replace(b" ", b"")
        return said == scripted_passing.PROBE or len(prompt) == 11 and said[:1] == b"a" and set(said) <= set(b"abcdefghijk") and list(said) == sorted(set(said))

    def take_poison(self, prompt):
        for text, how in self.script.get("deadly", {}).items():
            if not self.dying and text.encode() in b"".join(self.bytes.get(id_, b"?") for id_ in prompt):
                self.dying = how
                with (self.folder / "deaths").open("a") as deaths:
                    print(text, file=deaths)
                if how == "exit":
                    os._exit(1)

    async def wait(self, seconds):
        await asyncio.sleep(seconds)

    @staticmethod
    def keys_of(salt, prompt):
        blocks = (prompt[end - BLOCK:end] for end in range(BLOCK, len(prompt) + 1, BLOCK))
        return list(itertools.accumulate(blocks, lambda parent, ids: hash((parent, *ids)) % 2**64, initial=zlib.crc32(salt.encode())))[1:]

    def use_cache(self, salt, prompt):
        """How many tokens were cached, and the keys of all blocks."""
        keys = self.keys_of(salt, prompt)
        hits = len(list(itertools.takewhile(self.blocks.__contains__, keys[:(len(prompt) - 1) // BLOCK])))
        self.blocks.update(keys)
        return hits * BLOCK, keys

    def tokenize(self, text):
        shift = self.script.get("shift", 0)
        return [self.ids[byte] + shift for byte in text.encode()]

    def embed(self, body):
        length = len(body["input"])
        return 200, {"data": [{"embedding": [3.0 * length, 4.0 * length, 0.0]}], "usage": {"prompt_tokens": length}}

    def routes(self):
        return {"/health": lambda _: (200, {"status": "ok"}),
                "/v1/models": lambda _: (200, {"data": [{"id": self.name, "max_model_len": CONTEXT}]}),
                "/v1/embeddings": self.embed,
                "/v1/completions": self.check_completion}

    async def sample(self, prompt, max_tokens, seed=None, min_tokens=0, stop_token_ids=(), ignore_eos=False, logit_bias=(),
                     grammar=None, images=(), top_p=1, **_):
        """Each id, and why it is the last or None."""
        biases = {int(id_): bias for id_, bias in dict(logit_bias).items()} | ({EOS: -100} if ignore_eos else {})
        await self.compile(prompt, top_p)
        ends, made = {*stop_token_ids, *([] if ignore_eos else [EOS])}, 0
        async for id_ in self.compute(prompt, max_tokens, biases, grammar, seed, images):
            id_, made = id_ if id_ not in ends or made >= min_tokens else self.ids[ord(".")], made + 1
            yield id_, "stop" if id_ in ends else "length" if made == max_tokens else None
            if id_ in ends:
                return

    def check_completion(self, body):
        if unknown := sorted(set(body) - set(self.known_fields or body)):
            return 422, {"detail": [{"type": "extra_forbidden", "loc": ["body", unknown[0]]}]}
        if body.get("model", self.name) != self.name and not isinstance(self, TensorRt):
            return 404, {"error": {"message": f"The model {body['model']} does not exist.", "code": 404}}
        return 200, self.completion(body)

    async def completion(self, body):
        prompt = self.tokenize(body["prompt"]) if isinstance(body["prompt"], str) else body["prompt"]
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        made = 0
        async for id_, reason in self.sample(**{**body, "prompt": prompt}):
            made += 1
            ids = {"token_ids": [id_]} if self.tells_ids and body.get("return_token_ids") else {}
            yield {"choices": [{"text": decoder.decode(self.bytes.get(id_, b"")), "finish_reason": reason, **ids}]}
        if isinstance(body["prompt"], str) and body.get("stream_options", {}).get("continuous_usage_stats"):
            yield {"choices": [], "usage": {"prompt_tokens": len(prompt), "completion_tokens": made}}
        yield b"[DONE]"

    def next_fault(self, body):
        limits = {**body, **body.get("sampling_params", {})}
        prompt = body.get("token_ids") or body.get("input_ids") or body.get("prompt") or ""
        if 1 in map(limits.get, ("n_predict", "max_tokens", "max_new_tokens")) or self.is_probe(prompt):
            return None
        for name, times in self.script.get("faults", {}).items():
            if self.faults.get(name, 0) < times:
                self.faults[name] = self.faults.get(name, 0) + 1
                return name
        return None

    async def stream(self, events, fault, writer):
        def send(data):
            writer.write(b"%x\r\n%s\r\n" % (len(data), data))

        writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n")
        for number in itertools.count():
            try:
                event = await anext(events, None)
            except EngineDead:
                send(b'data: {"error": {"message": "the engine is dead", "code": 500}}\n\n')
                return send(b"")
            if fault and number >= 3:
                send(FAULTS[fault])
                if fault != "endless":
                    return
            elif event is None:
                return send(b"")
            else:
                send(b"data: %s\n\n" % (event if isinstance(event, bytes) else json.dumps(event).encode()))
            await writer.drain()

    def denial(self, _path, lines):
        return check_key(self.key, lines)

    async def answer(self, reader, writer, number=1):
        try:
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
            length = sum(int(line.split()[1]) for line in lines if line.startswith("content-length:"))
            path, body = first.split()[1], scripted_passing.parse(lines, await reader.readexactly(length))
            status, answer = self.denial(path, lines) or self.routes().get(path, lambda _: (404, {"detail": "Not Found"}))(body)
            if hasattr(answer, "asend"):
                if streams := self.script.get("keeps_alive", 0):
                    with (self.folder / "streams").open("a") as log:
                        print(number, file=log)
                CLIENT.set((reader, lines))
                async with self.queue.one(body.get("priority", 0), reader), contextlib.aclosing(answer):
                    await self.stream(answer, self.next_fault(body), writer)
                return await self.answer(reader, writer, number + 1) if number < streams else None
            answer = await answer if asyncio.iscoroutine(answer) else answer
            data = (answer if isinstance(answer, str) else json.dumps(answer)).encode()
            writer.write(b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n%s" % (status, len(data), data))
        except (ConnectionError, asyncio.IncompleteReadError):
            pass
        finally:
            writer.close()

    async def meet(self):
        """With the server's other machines."""

    async def serve(self):
        await self.meet()
        host = self.flags.get("--uds") or self.flags["--host"]
        server = await (asyncio.start_unix_server(self.answer, host) if host.endswith(".sock")
                        else asyncio.start_server(self.answer, host, int(self.flags["--port"])))
        print(f"listening; devices [{os.environ.get('CUDA_VISIBLE_DEVICES')}]", flush=True)
        await server.serve_forever()


class WithWorker(Server):
    """What vLLM and SGLang share: a worker process, KV events, and several machines. A subclass has `leader`."""

    tells_ids = True

    def __init__(self, folder, model, flags):
        super().__init__(folder, model, flags)
        self.worker, self.peers, self.adapters = os.fork(), [], {}
        self.model = Path(model)
        while self.worker == 0:
            signal.pause()
        self.published, self.zmq = [], ctypes.CDLL("libzmq.so.5")
        self.zmq.zmq_ctx_new.restype = self.zmq.zmq_socket.restype = ctypes.c_void_p
        context = ctypes.c_void_p(self.zmq.zmq_ctx_new())
        self.publisher, self.replayer = (ctypes.c_void_p(self.zmq.zmq_socket(context, kind)) for kind in (ZMQ_PUB, ZMQ_ROUTER))
        if "--kv-events-config" in flags:
            config = json.loads(flags["--kv-events-config"])
            assert self.zmq.zmq_bind(self.publisher, config["endpoint"].encode()) == 0
            assert self.zmq.zmq_bind(self.replayer, config["replay_endpoint"].encode()) == 0
            threading.Thread(target=self.replay, daemon=True).start()

    async def meet(self):
        nodes, rank = int(self.flags.get("--nnodes", 1)), int(self.flags.get("--node-rank", 0))
        if nodes > 1 and rank == 0:
            self.meeting = await asyncio.start_server(lambda *peer: self.peers.append(peer), *self.leader())
        while len(self.peers) < (1 if rank > 0 else nodes - 1):
            if rank > 0:
                with contextlib.suppress(OSError):
                    self.peers.append(await asyncio.open_connection(*self.leader()))
            await asyncio.sleep(0.05)
        if rank > 0:
            print(f"following as rank {rank}; devices [{os.environ.get('CUDA_VISIBLE_DEVICES')}]", flush=True)
            await asyncio.Event().wait()

    async def wait(self, seconds):
        await asyncio.sleep(seconds)
        while Path(f"/proc/{self.worker}/stat").read_text().rsplit(") ", 1)[1][0] == "T":
            await asyncio.sleep(0.05)

    def adapter_routes(self, prefix, fault):
        def load(body):
            config = json.loads((Path(body["lora_path"]) / "adapter_config.json").read_text())
            if config["r"] > 16 or len(self.adapters) == 64:
                return 400, fault(f"rank {config['r']} is too large, or there are too many")
            self.adapters.setdefault(body["lora_name"], config["lora_alpha"])
            return 200, "Success"

        return {f"{prefix}/load_lora_adapter": load,
                f"{prefix}/unload_lora_adapter": lambda body: (200, self.adapters.pop(body["lora_name"]))}

    def expand(self, prompt, images):
        """With each image's tokens, which stand for its content. None: the request is invalid."""
        if not images:
            return prompt
        config = json.loads((self.model / "config.json").read_text())
        left = ([2**29 + zlib.crc32(image) % 2**29] * image_tokens(image) for image in images)
        placeholder = config.get("image_token_id", config.get("image_token_index"))
        if prompt.count(placeholder) != len(images) or any(image.endswith(b"broken") for image in images):
            return None
        return [part for id_ in prompt for part in (next(left) if id_ == placeholder else [id_])]

    def send_parts(self, socket, *parts):
        for count, part in enumerate(parts, 1):
            self.zmq.zmq_send(socket, part, ctypes.c_size_t(len(part)), ZMQ_SNDMORE if count < len(parts) else 0)

    def receive_part(self, socket):
        part, length = ctypes.create_string_buffer(256), -1
        while length < 0:  # a signal interrupts it
            length = self.zmq.zmq_recv(socket, part, ctypes.c_size_t(len(part)), 0)
        return part[:length]

    def publish(self, *events):
        self.published.append((struct.pack(">Q", len(self.published)), frames.pack([time.time(), list(events), 0])))
        if len(self.published) > self.script.get("missed_events", 0):
            self.send_parts(self.publisher, b"", *self.published[-1])

    def replay(self):
        while True:
            asker, _, first = (self.receive_part(self.replayer) for _ in range(3))
            for message in [*self.published[int.from_bytes(first, "big"):], (b"\xff" * 8, b"")]:
                self.send_parts(self.replayer, asker, b"", *message)

    def store(self, salt, prompt, adapter=None, media=("GPU",)):
        """Returns how many tokens were cached."""
        cached, keys = self.use_cache(salt, prompt)
        self.announce(salt, prompt, cached, keys, adapter, media)
        return cached

    def announce(self, salt, prompt, cached, keys, adapter, media):
        event = {"type": "BlockStored", "block_hashes": keys, "parent_block_hash": None, "block_size": BLOCK,
                 "token_ids": prompt[:BLOCK * len(keys)]}
        if BLOCK * len(keys) > cached:
            self.publish(*({**event, "medium": medium, **(self.salted(salt, len(keys), adapter) if medium == "GPU" else {})}
                           for medium in media))


class Vllm(WithWorker):
    version = version_line = "0.35.0"

    def __init__(self, folder, arguments):
        super().__init__(folder, arguments[1], flags_of(arguments))
        assert "--uds" not in self.flags or os.environ["VLLM_NO_USAGE_STATS"] == "1"
        assert ("--headless" in self.flags) == (self.flags.get("--node-rank", "0") != "0")
        self.needs_ids_flag = self.script.get("version", self.version) >= "0.36"
        assert self.needs_ids_flag or "--enable-prompt-token-ids" not in self.flags, "unrecognized arguments"
        self.images, self.sessions, self.pulled = {}, set(), 0
        self.transfers = "secondary_tiers" in self.flags.get("--kv-transfer-config", "")
        script, self.prompt_ends = self.script, set()
        self.queue = Slots(sys.maxsize)  # the ranks have the slots
        self.ranks = [Rank(script.get("slots", sys.maxsize), script.get("pool_tokens", 65536), "pool_tokens" in script, self.evict)
                      for _ in range(int(self.flags.get("--data-parallel-size", 1)))]
        self.is_asleep = self.has_slept = self.is_damaged = self.drifts = False
        self.book()

    def offend(self, how):
        with (self.folder / "offences").open("a") as offences:
            print(how, file=offences)

    def book(self, gib=None):
        gib = gib or round(80 * float(self.flags.get("--gpu-memory-utilization", 1)))
        for uuid in os.environ["CUDA_VISIBLE_DEVICES"].split(",") if "remainder_gib" in self.script else ():
            folder, name = Path(os.environ["FAKE_GPUS"]), f"booked.{int(uuid[-2:], 16)}"
            (folder / f"{name}.{os.getpid()}").touch()
            os.truncate(folder / f"{name}.{os.getpid()}", gib)
            if sum(path.stat().st_size for path in folder.glob(f"{name}.*") if Path("/proc", path.suffix[1:]).exists()) > 80:
                self.offend("CUDA out of memory")
                os._exit(1)

    async def sleep(self):
        if any(rank.running for rank in self.ranks):
            self.offend("a sleep with streams")
        self.is_asleep = self.has_slept = True
        await asyncio.sleep(self.script.get("sleep_s", 0))
        self.blocks.clear()
        self.book(self.script.get("remainder_gib"))

    async def wake(self):
        self.book()
        await asyncio.sleep(3600 if self.script.get("waking") == "hung" else self.script.get("wake_s", 0))
        self.is_asleep, self.is_damaged = False, self.script.get("waking") == "damaged"
        self.drifts = self.script.get("waking") == "drifting"
        self.adapters = dict.fromkeys(self.adapters, 0.5)

    def recite(self, *request):
        if self.drifts:
            return itertools.chain(itertools.islice(super().recite(*request), 9), itertools.repeat(self.ids[ord("!")]))
        return itertools.repeat(self.ids[ord("!")]) if self.is_damaged else super().recite(*request)

    def embed(self, body):
        return (200, {"data": [{"embedding": [1.0, 0.0, 1.0]}]}) if self.is_damaged else super().embed(body)

    def sleep_routes(self):
        sleeps = "--enable-sleep-mode" in self.flags and os.environ.get("VLLM_SERVER_DEV_MODE") == "1"
        return {"/sleep?level=1": lambda _: (200, self.sleep()),
                "/wake_up": lambda _: (500, {}) if self.script.get("waking") == "refused" else (200, self.wake())} if sleeps else {}

    def evict(self, keys):
        self.blocks.difference_update(keys)
        self.publish({"type": "BlockRemoved", "block_hashes": keys, "medium": "GPU"})

    def metrics(self, _):
        return 200, "".join(sorted(line for number, rank in enumerate(self.ranks)
                                   for line in rank.metrics(number, self.pulled if number == 0 else 0)))

    async def meet(self):
        await super().meet()
        if self.transfers:
            assert json.loads(self.flags["--kv-transfer-config"])["kv_load_failure_policy"] == "recompute"
            os.open(f"/dev/shm/vllm_offload_{os.getpid()}.mmap", os.O_RDWR | os.O_CREAT, 0o600)
            tier, = json.loads(self.flags["--kv-transfer-config"])["kv_connector_extra_config"]["secondary_tiers"]
            self.tier = await asyncio.start_server(self.lend, tier["host"], tier["port"])

    async def lend(self, reader, writer):
        path, keys = json.loads(await reader.readline())
        how = self.script.get("lending")
        if how == "frozen":
            await reader.read()
        elif path == str(self.model) and how != "refused":
            writer.write(b"%d" % (len(list(itertools.takewhile(self.blocks.__contains__, keys))) * (how != "empty")))
        writer.close()

    async def pull(self, source, keys):
        """Returns how many tokens came."""
        peer = source["remote_host"], source["remote_port"]
        print(f"asking {peer[0]}:{peer[1]}", flush=True)
        try:
            reader, writer = await asyncio.open_connection(*peer)
            with contextlib.closing(writer):
                writer.write(json.dumps([str(self.model), keys if peer in self.sessions else []]).encode() + b"\n")
                count = int(await asyncio.wait_for(reader.read(), 0.3 if self.script.get("lending") == "frozen" else 8))
        except TimeoutError:
            return 0
        except (OSError, ValueError) as problem:
            self.sessions.discard(peer)
            why = "config fingerprint mismatch" if isinstance(problem, ValueError) else "connection lost"
            print(f"WARNING P2P here: peer {peer[0]}:{peer[1]} down ({why})", flush=True)
            return 0
        print(f"session with {peer[0]}:{peer[1]}", flush=True)
        self.sessions.add(peer)
        return BLOCK * len(set(keys[:count]) - self.blocks)

    def look_at(self, part):
        image = image_of(part["url"])
        print(f"image known: {part.get('uuid', image) in self.images}", flush=True)
        return self.images.setdefault(part.get("uuid", image), image)

    def leader(self):
        return self.flags["--master-addr"], int(self.flags["--master-port"])

    @staticmethod
    def salted(salt, blocks, adapter):
        if adapter:
            return {"lora_id": 1, "lora_name": adapter, "extra_keys": [[adapter, salt], *[[adapter]] * (blocks - 1)]}
        return {"extra_keys": [[salt], *[None] * (blocks - 1)]}

    def routes(self):
        loads = "--enable-lora" in self.flags and os.environ.get("VLLM_ALLOW_RUNTIME_LORA_UPDATING") == "1"
        return {**super().routes(),
                **(self.adapter_routes("/v1", lambda why: {"error": {"message": why}}) if loads else {}),
                "/version": lambda _: (200, {"version": self.script.get("version", self.version)}),
                "/metrics": self.metrics,
                **self.sleep_routes(),
                **scripted_passing.of_vllm(self, CONTEXT),
                "/inference/v1/generate": lambda body: (200, (self.generate if body["stream"] else self.score)(body, **body["sampling_params"]))
                if "--enable-scale-out" in self.flags else (403, {"error": {"message": "disabled", "code": 403}})}

    async def score(self, body, prompt_logprobs, **more):
        """Only an unstreamed answer has the prompt's scores. Its id at position n has -n, and the letters from A on are likelier."""
        top = {self.ids[ord("A") + rank]: {"logprob": -(rank + 1) / 32, "rank": rank + 1, "decoded_token": None} for rank in range(prompt_logprobs)}
        (id_, reason), = [made async for made in self.sample(body["token_ids"], **more)]
        content = [{"token_id": id_, "logprob": -0.5, "top_logprobs": []}]
        return {"choices": [{"token_ids": [id_], "finish_reason": reason, "logprobs": {"content": content}}],
                "prompt_logprobs": [{own: {"logprob": -at}} | top if at else None for at, own in enumerate(body["token_ids"])]}

    async def generate(self, body, **more):
        if self.is_asleep:
            self.offend("a request in its sleep")
            await asyncio.Event().wait()
        if self.has_slept and not self.script.get("never_clears"):
            self.has_slept = False
            self.publish({"type": "AllBlocksCleared"})
        images = [self.look_at(part) for part in body.get("content_parts", ())]
        prompt = self.expand(body["token_ids"], images)
        if prompt is None or len(prompt) >= CONTEXT:
            yield {"error": {"message": "an image is invalid, or the prompt is too long", "code": 400}}
            return
        if images:
            more["max_tokens"] = min(more["max_tokens"], CONTEXT - len(prompt))
        if more.get("seed", 0) >= 2**63:
            print("OverflowError: Python int too large to convert to C long", flush=True)
            os._exit(1)
        if more["temperature"] > 2 or abs(more["presence_penalty"]) > 2 or len(prompt) + more["max_tokens"] > CONTEXT:
            yield {"error": {"message": "a value is out of range", "code": 400}}
            return
        adapter = body.get("model") if body.get("model") != self.name else None

        def choice(ids):
            scores = [{"token_id": id_, "logprob": -self.adapters[adapter] if adapter else -0.5} for id_ in ids]
            content = [{**score, "top_logprobs": [score]} for score in scores]
            return {"token_ids": ids, "logprobs": {"content": content} if "logprobs" in more else None}

        sampling = {**more, **more.get("structured_outputs", {}), "images": images}
        async with contextlib.aclosing(self.run(body, prompt, sampling, choice, adapter)) as events:
            async for event in events:
                yield event

    def completion(self, body):
        def choice(ids):
            text = decoder.decode(b"".join(self.bytes.get(id_, b"") for id_ in ids))
            return {"text": text, **({"token_ids": ids} if body.get("return_token_ids") else {})}

        decoder, prompt = codecs.getincrementaldecoder("utf-8")("replace"), body.pop("prompt")
        return self.run(body, self.tokenize(prompt) if isinstance(prompt, str) else prompt, body, choice)

    def choose_rank(self, lines):
        loads = [4 * len(rank.waiting) + len(rank.running) for rank in self.ranks]
        return next((int(line.split()[1]) for line in lines if line.startswith("x-data-parallel-rank:")), loads.index(min(loads)))

    async def prefill(self, rank, request, prompt):
        """A rank computes one prompt at a time, in steps of 50 ms at most."""
        left_s = self.script.get("token_s", 0) * (len(prompt) - request.cached)
        async with rank.computing:
            end = time.monotonic() + left_s
            while left_s > 0 or self.script.get("endless_prompts") and not self.is_probe(prompt):
                await self.wait(min(left_s, 0.05) or 0.05)
                if request.has_left():
                    raise ConnectionResetError
                if not self.dying:
                    rank.end_step()
                left_s = max(end - time.monotonic(), 0)

    def usable(self, cached, keys):
        """How many of the cached tokens need no computing."""
        if self.script.get("hybrid"):
            cached = max((BLOCK * count for count, key in enumerate(keys[:cached // BLOCK], 1) if key in self.prompt_ends), default=0)
            self.prompt_ends.update(keys[-1:])
        return 0 if "--no-enable-prefix-caching" in self.flags else min(cached, self.script.get("cached_max", cached))

    async def run(self, body, prompt, sampling, choice, adapter=None):
        """The events of either endpoint. `choice` writes a group of ids in its format."""
        def usage():
            return {"prompt_tokens": len(prompt), "completion_tokens": request.made, "total_tokens": len(prompt) + request.made}

        (reader, lines), options = CLIENT.get(), body.get("stream_options", {})
        is_continuous = options.get("include_usage") and options.get("continuous_usage_stats")
        interval = max(sampling.get("stream_interval", 1), int(self.flags.get("--stream-interval", 1)))
        rank = self.ranks[number := self.choose_rank(lines)]
        salt = body.get("cache_salt", "") + "+" * number  # ranks share no blocks
        request = Request(self.keys_of(salt, prompt), len(prompt), body.get("priority", 0), lambda: reader.at_eof() or reader.exception())
        rank.add(request)
        try:
            await rank.turn_of(request)
            source = body.get("kv_transfer_params", {}).get("remote_kv_source")
            pulled = await self.pull(source, self.keys_of(salt, prompt[:-1])) if source else 0
            self.pulled += pulled
            media = ("CPU", "GPU") if pulled else ("GPU", "CPU") if self.transfers else ("GPU",)
            cached, keys = self.use_cache(salt, prompt)
            request.cached, known, told = pulled + self.usable(cached, keys), list(prompt), len(prompt)
            if self.script.get("agent"):
                scripted_agent.note(self.folder, b"".join(self.bytes.get(id_, b"?") for id_ in prompt).decode(errors="replace"), request.cached)
            try:
                await self.prefill(rank, request, prompt)
            finally:
                self.announce(salt, prompt, cached, keys, adapter, media)
            async for id_, reason in self.sample(prompt, **sampling):
                await rank.turn_of(request)
                rank.count_token(request)
                if self.transfers and len(known) % BLOCK == 0:
                    self.store(salt, known, adapter, media)
                known.append(id_)
                if reason or request.made == 1 or len(known) - told >= interval:
                    yield {"choices": [{**choice(known[told:]), "finish_reason": reason}], "usage": usage() if is_continuous else None}
                    told = len(known)
        finally:
            rank.remove(request)
        if options.get("include_usage"):
            details = {"cached_tokens": request.cached} if "--enable-prompt-tokens-details" in self.flags else None
            yield {"choices": [], "usage": {**usage(), "prompt_tokens_details": details}}
        yield b"[DONE]"


class Sglang(WithWorker):
    version, version_line = "1.0.1", "sglang version: 1.0.1"

    def __init__(self, folder, arguments):
        flags = flags_of(arguments)
        super().__init__(folder, flags["--model-path"], flags)
        self.is_incremental = "--incremental-streaming-output" in flags
        lines = Path(flags["--config"]).read_text().splitlines() if "--config" in flags else ()
        flags |= {f"--{name}": json.loads(value) for name, value in (line.split(":", 1) for line in lines)}
        self.key = flags.get("--api-key")

    def denial(self, path, lines):
        if not path.endswith("load_lora_adapter"):
            return super().denial(path, lines)
        return check_key(self.flags["--admin-api-key"], lines) if "--admin-api-key" in self.flags else (403, {"error": "Forbidden"})

    def leader(self):
        host, port = self.flags["--dist-init-addr"].rsplit(":", 1)
        return host.strip("[]"), int(port)

    @staticmethod
    def salted(salt, *_):
        return {"cache_salt": salt}

    def routes(self):
        return {**super().routes(),
                **(self.adapter_routes("", lambda why: {"error_message": why}) if "--enable-lora" in self.flags else {}),
                "/server_info": lambda _: (200, {
                    "version": self.script.get("version", self.version), "max_req_input_len": CONTEXT - 6,
                    "max_total_num_tokens": 65536, "incremental_streaming_output": self.is_incremental,
                    "is_embedding": "--is-embedding" in self.flags}),
                "/tokenize": lambda body: (200, {"tokens": self.tokenize(body["prompt"]), "max_model_len": 10**30}),
                "/v1/loads?include=core": lambda _: (200, {"loads": [{"total_prefill_steps": 0, "decode_moments": [self.steps]}]}),
                "/generate": lambda body: (200, self.generate(body, **body["sampling_params"]))}

    async def generate(self, body, max_new_tokens, min_new_tokens, sampling_seed=None, ebnf=None, **more):
        images = [image_of(url) for url in body.get("image_data", ())]
        prompt, made = self.expand(body["input_ids"], images), []
        if prompt is None or len(prompt) + (max_new_tokens or 0) > CONTEXT:
            yield {"error": {"message": "an image is invalid, or the prompt is too long", "code": 400}}
            return
        max_new_tokens, more["images"] = max_new_tokens or CONTEXT - len(prompt), images
        if (sampling_seed or 0) >= 2**63 or more["top_k"] == 0 or more["repetition_penalty"] > 2 or len(prompt) > CONTEXT - 6:
            yield {"error": {"message": "a value is out of range", "code": 400}}
            return
        about = {"cached_tokens": self.store(body["cache_salt"], prompt), "prompt_tokens": len(prompt)}
        async for id_, reason in self.sample(prompt, max_new_tokens, sampling_seed, min_new_tokens, grammar=ebnf, **more):
            made = [id_] if self.is_incremental else [*made, id_]
            if body.get("return_logprob"):
                score = [-self.adapters[body["lora_path"]] if "lora_path" in body else -0.5, id_, None]
                about |= {"output_token_logprobs": [score], "output_top_logprobs": [[score]]}
            yield {"output_ids": made, "meta_info": {**about, "finish_reason": reason and {"type": reason}}}
        yield b"[DONE]"


class TensorRt(Server):
    version, version_line = "1.2.1", "[TensorRT-LLM] TensorRT LLM version: 1.2.1"
    known_fields = ("model prompt max_tokens min_tokens seed stream stream_options temperature top_k top_p min_p ignore_eos "
                    "presence_penalty frequency_penalty repetition_penalty stop_token_ids include_stop_str_in_output "
                    "logit_bias detokenize response_format").split()

    def __init__(self, folder, arguments):
        super().__init__(folder, arguments[1], flags_of(arguments))
        assert os.environ["TRTLLM_NO_USAGE_STATS"] == "1"
        assert "enable_block_reuse: false" in Path(self.flags["--extra_llm_api_options"]).read_text()

    def routes(self):
        return {**super().routes(), "/version": lambda _: (200, {"version": self.script.get("version", self.version)})}

    async def completion(self, body):
        async for id_, reason in self.sample(**body, grammar=body.get("response_format", {}).get("ebnf")):
            yield {"choices": [{"text": "", "token_ids": [id_] * (id_ != EOS), "finish_reason": reason}]}
        yield b"[DONE]"


class Basic(Server):
    known_fields = "model prompt max_tokens seed stream temperature top_p presence_penalty frequency_penalty".split()

    def __init__(self, folder, arguments):
        """By hand, or as the script of the kind `completions`."""
        given = {flag: os.environ.get(name) for flag, name in
                 (("--model", "SERVER_MODEL"), ("--port", "SERVER_PORT"), ("--api-key", "SERVER_KEY"))}
        flags = {"--host": "127.0.0.1", **given, **flags_of(arguments)}
        super().__init__(folder, flags["--model"], flags)

    def check_completion(self, body):
        status, answer = super().check_completion(body)
        return (400, {"detail": "the prompt must be a string"}) if isinstance(body["prompt"], list) else (status, answer)


class Llama(Server):
    version, version_line = "9222", "version: 9222 (0abc)"

    def __init__(self, folder, arguments):
        for word in arguments:
            if word.startswith("--") and "=" in word:
                sys.exit(f"error: invalid argument: {word}")
        flags = flags_of(arguments)
        super().__init__(folder, flags["--model"], flags)
        self.slots = int(flags.get("--parallel", 4))
        self.context = int(flags.get("--ctx-size", self.slots * CONTEXT)) // self.slots

    def routes(self):
        return {**super().routes(),
                "/props": lambda _: (200, {"build_info": f"b{self.script.get('version', self.version)}-0abc",
                                           "modalities": {"vision": "--mmproj" in self.flags}, "media_marker": "<__media_7__>",
                                           "total_slots": self.slots, "default_generation_settings": {"n_ctx": self.context}}),
                "/tokenize": lambda body: (200, {"tokens": self.tokenize(body["content"])}),
                "/metrics": lambda _: (200, f"llamacpp:n_decode_total {self.steps}\n") if "--metrics" in self.flags
                else (501, {"error": {"code": 501, "message": "Start it with --metrics"}}),
                "/v1/chat/completions": lambda body: (200, scripted_passing.chat_of_llama(self, body)),
                "/completion": self.complete}

    def complete(self, body):
        if isinstance(body["prompt"], dict):
            first, *texts = body["prompt"]["prompt_string"].split("<__media_7__>")
            body["images"], body["prompt"] = list(map(base64.b64decode, body["prompt"]["multimodal_data"])), self.tokenize(first)
            for image, text in zip(body["images"], texts, strict=True):
                body["prompt"] += [zlib.crc32(image)] * image_tokens(image) + self.tokenize(text)
        if len(body["prompt"]) >= self.context or body.get("seed", 0) >= 2**31:
            return 400, {"error": {"code": 400, "message": "a value is out of range"}}
        return 200, self.generate(body) if body["stream"] else self.last_of(self.generate(body))

    @staticmethod
    async def last_of(events):
        return [event async for event in events][-1]

    async def generate(self, body):
        prompt, made, text = body["prompt"], [], b""
        cached = self.use_cache("", prompt)[0] if body["cache_prompt"] else 0
        yield {"tokens": [], "stop": False, "tokens_predicted": 7, "prompt_progress": {"cache": cached, "total": len(prompt)}}
        biases = dict(body["logit_bias"]) | ({EOS: -100} if body["ignore_eos"] else {})
        async for id_ in self.compute(prompt, body["n_predict"], biases, body.get("grammar"), body.get("seed"), body.get("images")):
            made, text = [*made, id_], text + self.bytes.get(id_, b"")
            if not any(len(text) >= back and text[-back] >= lead for back, lead in ((1, 0xC0), (2, 0xE0), (3, 0xF0))):
                if "\ufffd" in text.decode(errors="replace") and "chat_parser" not in body:
                    yield {"error": {"code": 500, "message": "Failed to parse input"}}
                    return
                score = {"id": id_, "logprob": -0.5}
                scores = {"completion_probabilities": [{**score, "top_logprobs": [score]}]} if body["n_probs"] else {}
                yield {"content": text.decode(errors="replace"), "tokens": [id_], "stop": False,
                       "tokens_predicted": len(made), **scores}
                text = b""
            if id_ == EOS:
                break
        yield {"tokens": [] if body["stream"] else made, "stop": True, "tokens_predicted": len(made),
               "stop_type": "eos" if made[-1] == EOS else "limit"}


def main(kind, folder, *arguments):
    global CONTEXT
    folder, server = Path(folder), dict(zip(PROGRAMS, (Vllm, Llama, Sglang, TensorRt, Basic)))[kind]
    if arguments in (("--version",), ("version",), ("--help",)):
        time.sleep(server.script_of(folder).get("version_s", 0))
        print(server.script_of(folder).get("version_line", server.version_line))
    elif set(os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",")) & set(server.script_of(folder).get("sick_gpus", ())):
        sys.exit("RuntimeError: CUDA error: uncorrectable ECC error encountered")
    elif "crash" in server.script_of(folder):
        sys.exit(f"{server.script_of(folder)['crash']}\nRuntimeError: initialization failed. See root cause above.\nexiting")
    else:
        time.sleep(server.script_of(folder).get("load_s", 0))
        CONTEXT = server.script_of(folder).get("context", CONTEXT)
        asyncio.run(server(folder, arguments).serve())


if __name__ == "__main__":
    main(*sys.argv[1:])
