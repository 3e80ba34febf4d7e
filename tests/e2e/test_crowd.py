"""More requests at once than an engine has places for: they wait in the router, in order, and none is sent in vain."""

import asyncio
import json
import time

from tests.e2e.cluster import wait_for
from tests.e2e.fleet import KEYS, Fleet

REQUESTS = 2000


async def ask(fleet, number):
    """(HTTP status, headers, seconds) of one request with a short answer."""
    body = json.dumps({"model": fleet.model_name, "max_tokens": 16, "prompt": f"Story {number}: once"}).encode()
    begin = time.monotonic()
    reader, writer = await asyncio.open_connection("127.0.0.1", fleet.router_port)
    writer.write(f"POST /v1/completions HTTP/1.1\r\nHost: x\r\nConnection: close\r\nAuthorization: Bearer "
                 f"{KEYS['default']}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
                 .encode() + body)
    try:
        answer = await reader.read()
    finally:
        writer.close()
    head = answer.partition(b"\r\n\r\n")[0].decode().lower()
    return int(head.split()[1]), head, time.monotonic() - begin


def crowd(fleet, count=REQUESTS):
    async def all_at_once():
        return await asyncio.gather(*(ask(fleet, number) for number in range(count)))

    return asyncio.run(all_at_once())


def test_a_crowd_is_served_or_told_to_come_again(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=1)
    try:
        answers = crowd(fleet)
        assert {status for status, _, _ in answers} <= {200, 503}
        assert sum(status == 200 for status, _, _ in answers) > 320  # more than the engine has places for
        assert all("retry-after" in head for status, head, _ in answers if status == 503)
        assert fleet.metric("shoal_streams_restarted_total") == 0
        assert fleet.metric("shoal_streams_resumed_total") == 0
    finally:
        fleet.stop()


def test_a_busy_router_logs_every_request_while_it_lives(tmp_path, tiny_model):
    """Requests that wait for no engine, one behind the other, leave it no time: then it gathers its lines."""
    count, body = 5001, '{"prompt": "Once upon a time"}'
    request = (f"POST /tokenize HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {KEYS['default']}\r\n"
               f"Content-Length: {len(body)}\r\n\r\n{body}").encode()

    async def ask_all():
        reader, writer = await asyncio.open_connection("127.0.0.1", fleet.router_port)
        writer.write(request * count)
        for _ in range(count):
            await reader.readuntil(b"HTTP/1.1 200 ")
        writer.close()

    fleet = Fleet(tmp_path, tiny_model, engines=1)
    try:
        asyncio.run(ask_all())
        wait_for("a line for each request", lambda: (tmp_path / "r1.log").read_text().count("path=/tokenize") == count, 10)
    finally:
        fleet.stop()
