"""The demo model on our engine and on llama-server: its start, chats, tokenizing, structured output and adapters."""

import contextlib
import functools
import itertools
import json
import random
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from tests.bench.other_engines import get, listening
from tests.bench.sweep.rows import THREADS, Client, Row, beside, cluster_with, prose, run, seconds_of
from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.support.tiny_adapter import TinyAdapter

PEER, CONTEXT, FFN = "llama-server", 4096, 1536
CHAT = "/v1/chat/completions"
Object = dict[str, Any]


def start_peer(stack: contextlib.ExitStack, has: dict[str, str]) -> Client:
    port, _ = listening(stack, Path(has["llama"], PEER), "--threads", THREADS, "--model", has["chat"], "--offline", "--no-ui", "--ctx-size", str(CONTEXT), "--parallel", "1")
    wait_for(PEER, lambda: get(port, "/health"), 120, every=0.005)
    return Client(f"http://127.0.0.1:{port}")


def chat(words: int, tokens: int, **more: object) -> Object:
    return {"model": "chat", "messages": [{"role": "user", "content": prose(words)}], "max_tokens": tokens, "temperature": 0, **more}


def schema(properties: int) -> Object:
    """One that nobody has compiled yet."""
    kinds = itertools.cycle([{"type": "string", "maxLength": 40}, {"type": "integer"}, {"enum": prose(6).split()}, {"type": "string", "format": "date-time"},
                             {"type": "array", "items": {"type": "object", "properties": {"id": {"type": "number"}, "note": {"type": "string"}}}}])
    fields = {f"field_{random.getrandbits(32):x}": next(kinds) for _ in range(properties)}
    whole = {"type": "object", "properties": fields, "required": list(fields), "additionalProperties": False}
    return {"type": "json_schema", "json_schema": {"name": "record", "schema": whole}}


def as_response(body: Object) -> Object:
    return {"model": "chat", "input": body["messages"], "max_output_tokens": body["max_tokens"], "temperature": 0}


def tokenize(words: int) -> Object:
    return dict.fromkeys(("prompt", "content"), prose(words))  # each server reads one of them


REQUESTS: dict[str, tuple[str, Callable[[], object]]] = {
    "Chat, 10 words and 16 tokens": (CHAT, lambda: chat(10, 16, ignore_eos=True)),
    "Chat, 400 words and 16 tokens": (CHAT, lambda: chat(400, 16, ignore_eos=True)),
    "Responses, 10 words and a token": ("/v1/responses", lambda: as_response(chat(10, 1))),
    "Messages, 10 words and a token": ("/v1/messages", lambda: chat(10, 1)),
    "First token under a new schema of 3 properties": (CHAT, lambda: chat(4, 1, response_format=schema(3))),
    "First token under a new schema of 200 properties": (CHAT, lambda: chat(4, 1, response_format=schema(200))),
    "64 tokens under a new schema of 30 properties": (CHAT, lambda: chat(4, 64, response_format=schema(30))),
    "Tokenizing 20 words": ("/tokenize", lambda: tokenize(20)),
    "Tokenizing 100,000 words": ("/tokenize", lambda: tokenize(100000)),
    "Detokenizing 20 tokens": ("/detokenize", lambda: {"tokens": random.choices(range(100, 40000), k=20)}),
    "Detokenizing 100,000 tokens": ("/detokenize", lambda: {"tokens": random.choices(range(100, 40000), k=100000)}),
}


def time_adapter(cluster: Cluster, client: Client, folder: Path, rank: int) -> Row:
    shape = json.loads(run(BIN / "shoal", "show", cluster.model, "-o", "json"))
    dim, q, kv = shape["hidden"], shape["heads"] * shape["head_dim"], shape["kv_heads"] * shape["head_dim"]
    products = {"self_attn.q": (q, dim), "self_attn.v": (kv, dim), "mlp.up": (FFN, dim), "mlp.down": (dim, FFN)}
    model = SimpleNamespace(tensors={f"model.layers.{layer}.{name}_proj.weight": SimpleNamespace(shape=size)
                                     for layer in range(shape["layers"]) for name, size in products.items()})
    adapter, numbers = TinyAdapter(model, rank=rank, alpha=1).write(folder / f"rank-{rank}", "BF16"), itertools.count()

    def load() -> float:
        name = f"rank-{rank}-{next(numbers)}"
        seconds = seconds_of(lambda: (cluster.shoal("model add", adapter, "--base", cluster.model_name, "--name", name), client.send(CHAT, chat(4, 1, model=name))))
        cluster.shoal("model rm", name, "--yes")
        return seconds

    def floor() -> object:
        return cluster.shoal("tenant add", f"t{rank}-{next(numbers)}"), client.send(CHAT, chat(4, 1))

    return beside(f"A new adapter of rank {rank}, until its first token", load, {"one commit, and the base's token": floor}, is_floor=True)


def measure(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    with cluster_with(folder, has["chat"], "--context", CONTEXT) as (cluster, ours), contextlib.ExitStack() as stack:
        cluster.shoal("model set", cluster.model_name, "--alias", "chat")
        theirs = start_peer(stack, has)
        for what, request in REQUESTS.items():
            yield beside(what, ours.job(*request), {PEER: theirs.job(*request)})
        yield from map(functools.partial(time_adapter, cluster, ours, folder), (4, 64))


def measure_starts(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    def peer() -> float:
        with contextlib.ExitStack() as stack:
            return seconds_of(lambda: start_peer(stack, has).send(CHAT, chat(4, 1)))

    def up() -> float:
        began = time.perf_counter()
        with cluster_with(folder / f"{began}", has["chat"], "--context", CONTEXT) as (cluster, client):
            client.send(CHAT, chat(4, 1, model=cluster.model_name))
            return time.perf_counter() - began

    yield beside("`shoal up`, until the first token", up, {PEER: peer})
    with cluster_with(folder, has["chat"], "--context", CONTEXT) as (cluster, client):
        cluster.shoal("model set", cluster.model_name, "--alias", "chat", "--replicas", "0..1")

        def wake() -> float:
            cluster.shoal("model rest", cluster.model_name)
            wait_for("its rest", lambda: not cluster.rows("replica") and cluster.engine("n1") is None)
            return seconds_of(lambda: client.send(CHAT, chat(4, 1)))

        yield beside("A model at zero replicas, until the first token", wake, {PEER: peer})
