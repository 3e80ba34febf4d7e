"""What the router does itself, before servers that compute nothing: batches, stored responses, images and providers."""

import base64
import contextlib
import http.server
import json
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.bench.processes import tiny_model
from tests.bench.router import turns
from tests.bench.sweep.rows import Client, Row, beside, cluster_with, prose
from tests.e2e.cluster import BIN, wait_for
from tests.e2e.fleet import KEYS
from tests.support.gateways import all_gateways

CHAT, AT_ONCE = "/v1/chat/completions", 16


def chat(content: object, **more: object) -> dict[str, Any]:
    return {"model": "tiny", "messages": [{"role": "user", "content": content}], "max_tokens": turns.ANSWER_TOKENS, **more}


def time_batch(client: Client, url: str, count: int) -> Row:
    bodies = [chat(prose(8), max_tokens=1) for _ in range(count)]
    lines = "\n".join(json.dumps({"custom_id": str(at), "method": "POST", "url": CHAT, "body": body}) for at, body in enumerate(bodies))
    form = ('--B\r\nContent-Disposition: form-data; name="purpose"\r\n\r\nbatch\r\n'
            f'--B\r\nContent-Disposition: form-data; name="file"; filename="a.jsonl"\r\n\r\n{lines}\r\n--B--\r\n').encode()

    def batch() -> None:
        file = json.loads(client.send("/v1/files", form, "multipart/form-data; boundary=B"))
        made = client.ask("/v1/batches", {"input_file_id": file["id"], "endpoint": CHAT, "completion_window": "24h"})
        output = wait_for("the batch", lambda: client.ask(f"/v1/batches/{made['id']}")["output_file_id"], 600, every=0.01)
        assert client.send(f"/v1/files/{output}/content").count(b"\n") == count

    def send_some(first: int) -> None:
        own = Client(url, client.key)
        for body in bodies[first::AT_ONCE]:
            own.send(CHAT, body)

    def online() -> None:
        with ThreadPoolExecutor(AT_ONCE) as pool:
            list(pool.map(send_some, range(AT_ONCE)))

    return beside(f"A batch of {count:,} lines, from upload to download", batch, {f"the same chats from {AT_ONCE} clients": online}, is_floor=True)


def time_stored(client: Client, count: int) -> Row:
    items, common, previous = list[object](), {"model": "tiny", "max_output_tokens": 1}, None
    for _ in range(count):
        items.append({"role": "user", "content": prose(4)})
        made = client.ask("/v1/responses", common | {"input": items[-1:], "previous_response_id": previous})
        items, previous = items + made["output"], made["id"]
    return beside(f"A stored response after {count} turns", client.job("/v1/responses", lambda: common | {"input": prose(4), "previous_response_id": previous}),
                  {"all turns sent, and none stored": client.job("/v1/responses", lambda: common | {
                      "input": [*items, {"role": "user", "content": prose(4)}], "store": False})}, is_floor=True)


def measure_stores(folder: Path, _has: dict[str, str]) -> Iterator[Row]:
    with cluster_with(folder, tiny_model(folder, "--context", "16384"), "--context", 16384) as (cluster, client):
        cluster.shoal("tenant set", "default", "--store-responses", "1d")
        yield from (time_batch(client, cluster.url, count) for count in (10, 5000))
        yield from (time_stored(client, count) for count in (1, 200))


def with_image(size: int) -> dict[str, Any]:
    url = "data:image/png;base64," + base64.b64encode(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\4\0\0\0\4\0\x08\2\0\0\0" + os.urandom(size)).decode()
    return chat([{"type": "text", "text": prose(8)}, {"type": "image_url", "image_url": {"url": url}}], stream=True)


def measure_passing(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    with contextlib.ExitStack() as stack:
        stub = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), turns.Stub))
        threading.Thread(target=stub.serve_forever, daemon=True).start()
        stack.callback(stub.shutdown)
        fleet = turns.Attached(folder, Path(has["chat"]), BIN, stub.server_port, is_passed=True)
        stack.callback(fleet.stop)
        passed = Client(fleet.url, KEYS["default"])
        cluster, hosted = stack.enter_context(cluster_with(folder, "tiny", "--engine", "openai", "--url", f"http://127.0.0.1:{stub.server_port}/v1",
                                                     "--served-name", "tiny", "--context", "1000k"))
        cluster.shoal("model set", "tiny", "--own", "on")
        peers = {name: Client(f"http://127.0.0.1:{server.port}") for name, server in all_gateways(stack, [stub.server_port]).items()}
        for what, ours, make in (("A passed chat with an image of 50 KB", passed, lambda: with_image(50_000)),
                                 ("A passed chat with an image of 5 MB", passed, lambda: with_image(5_000_000)),
                                 ("A chat of 100 words for a provider", hosted, lambda: chat(prose(100), stream=True)),
                                 ("A chat of 50,000 words for a provider", hosted, lambda: chat(prose(50000), stream=True))):
            yield beside(what, ours.job(CHAT, make), {name: peer.job(CHAT, make) for name, peer in peers.items()})
