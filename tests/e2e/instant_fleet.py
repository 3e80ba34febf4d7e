"""A real router before engines that compute nothing (tests/support/instant_engine.c), and a second tenant that streams beside a test.

The models are `chat`, which takes images, `embed`, and `tiny` for the second tenant.
"""

import concurrent.futures
import contextlib
import dataclasses
import hashlib
import http.client
import itertools
import json
import os
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from tests.e2e.cluster import BIN, PATIENCE
from tests.e2e.fleet import KEYS, Fleet
from tests.support import frames
from tests.support.tiny_model import Shape, TinyModel

CONTEXT, DIMENSIONS, TOKENS = 1 << 17, 4096, 8
UNUSED_TOKENS = 640  # so that the longest logit_bias is legal
MODELS = {"chat": 0, "embed": DIMENSIONS, "tiny": 0}
LONG_TOKEN = "=" * 128
TEMPLATE = ("{{ tools | tojson if tools }}{% for message in messages %}<|im_start|>{{ message.role }}:"
            "{% for part in message.content %}{{ '<|endoftext|>' if part.type == 'image' else part.text }}{% endfor %}"
            "<|im_end|>{% endfor %}")


def write_model(folder: Path, dimensions: int) -> Path:
    model = TinyModel(shape=Shape(context=CONTEXT, dim=dimensions or 64, layers=1, padding=UNUSED_TOKENS))
    model.merges[-7:] = [("=" * 2**i, "=" * 2**i) for i in range(7)]  # up to LONG_TOKEN
    model.tokens[-7:] = map("".join, model.merges[-7:])
    model.tokens += [f"<unused{i}>" for i in range(UNUSED_TOKENS)]
    model.kinds += [1] * UNUSED_TOKENS
    model.write_hf(folder)
    (folder / "chat_template.jinja").write_text(TEMPLATE)
    if dimensions:
        steps = {"Transformer": "", "Pooling": "pooling", "Normalize": "normalize"}
        (folder / "modules.json").write_text(json.dumps(
            [{"path": path, "type": f"sentence_transformers.models.{step}"} for step, path in steps.items()]))
        (folder / "pooling").mkdir()
        (folder / "pooling/config.json").write_text('{"pooling_mode_mean_tokens": false, "pooling_mode_lasttoken": true}')
    return folder


class InstantFleet(Fleet):
    def __init__(self, folder: Path, *router_options: object) -> None:
        super().__init__(folder, None, engines=len(MODELS), router_options=router_options)
        self.pid = self.processes["r1"].pid

    def _write_view(self) -> None:
        (self.folder / "r1").mkdir(mode=0o700)
        (self.folder / "r1/view").write_bytes(frames.view(
            1, [(name, write_model(self.folder / name, dimensions)) for name, dimensions in MODELS.items()],
            [(f"{name}/0", name, 10, f"tcp://127.0.0.1:{port}", self.node_key) for name, port in zip(MODELS, self.ports, strict=True)],
            [(tenant, hashlib.sha256(tenant.encode()).digest()) for tenant in KEYS],
            [(hashlib.blake2b(key.encode(), digest_size=32).digest(), tenant, {}) for tenant, key in KEYS.items()]))

    def engine_words(self, number: int) -> list[object]:
        return [BIN / "instant_engine", self.folder / "n1.key", self.folder / "members.json", self.ports[number],
                *list(MODELS.items())[number]]

    def memory_mib(self, field: str) -> int:
        return int(Path(f"/proc/{self.pid}/status").read_text().split(f"{field}:")[1].split()[0]) >> 10

    def loop_s(self) -> float:
        """The processor time of the router's main thread."""
        return sum(map(int, Path(f"/proc/{self.pid}/task/{self.pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


@contextlib.contextmanager
def post(port: int, path: str, body: object, tenant: str = "default") -> Iterator[http.client.HTTPResponse]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120 * PATIENCE)) as connection:
        connection.request("POST", path, body if isinstance(body, bytes) else json.dumps(body),
                           {"Authorization": f"Bearer {KEYS[tenant]}", "Content-Type": "application/json"})
        yield connection.getresponse()


def send(port: int, path: str, body: object) -> tuple[int, str]:
    """The response's status, and the end of its body."""
    with post(port, path, body) as response:
        end = b""
        while piece := response.read(1 << 20):
            end = (end + piece[-500:])[-500:]
        assert not response.length, "the response was cut off"
        return response.status, end.decode(errors="replace")


@dataclasses.dataclass
class Waits:
    ttfts_s: list[float] = dataclasses.field(default_factory=list)
    gaps_s: list[float] = dataclasses.field(default_factory=list)


@contextlib.contextmanager
def second_tenant(port: int) -> Iterator[Waits]:
    """Streams one short chat after another until the block ends, and fails unless each one is complete."""
    waits, is_over = Waits(), threading.Event()
    chat = {"model": "tiny", "messages": [{"role": "user", "content": "Name a fish."}], "max_tokens": TOKENS, "stream": True}

    def stream() -> None:
        while not (is_over.is_set() and waits.ttfts_s):
            begin = time.monotonic()
            with post(port, "/v1/chat/completions", chat, "other") as response:
                assert response.status == 200, response.read()
                times = [time.monotonic() for line in response if b'"delta":{"content"' in line]
            assert len(times) == TOKENS
            waits.ttfts_s.append(times[0] - begin)
            waits.gaps_s += [after - before for before, after in itertools.pairwise(times)]

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        streaming = pool.submit(stream)
        try:
            yield waits
        finally:
            is_over.set()
        streaming.result()
