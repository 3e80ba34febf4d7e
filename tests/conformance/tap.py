"""An HTTP proxy between shoal and the server. It notes what shoal asks for each case and what the server says.

It also finds lag without measuring time: it stops a stream after a drawn event, until shoal's client has all that was sent so far.
"""

import contextlib
import http.client
import json
import random
import re
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from tests.conformance.answers import ANSWER_S, Answer, parsed
from tests.conformance.cases import Case
from tests.e2e.cluster import PATIENCE

Reply = tuple[int, str, bytes]  # the status, the content's type, and the content
Upstream = Callable[[str, str, bytes], Reply]  # takes a method, a path and a body

LAG_S = 10 * PATIENCE


def forward(port: int, method: str, path: str, body: bytes) -> Reply:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=ANSWER_S)) as connection:
        connection.request(method, path, body or None, {"Content-Type": "application/json"})
        response = connection.getresponse()
        try:
            content = response.read()
        except http.client.IncompleteRead as broken:
            content = broken.partial
        return response.status, response.getheader("Content-Type", "text/plain"), content


def seed_in(body: bytes) -> int | None:
    found = re.search(rb"Case (\d+)\.", body)
    return int(found[1]) if found else None


@dataclass
class Passage:
    asked: dict[str, Any]  # by shoal
    said: Answer  # by the server
    lag: str = ""


class Watch:
    """One case on its way through shoal."""

    def __init__(self, case: Case):
        self.case, self.changed = case, threading.Condition()
        self.passage: Passage | None = None
        self.received, self.has_ended = [0, 0, 0], False

    def on_event(self, answer: Answer, has_ended: bool = False) -> None:
        with self.changed:
            self.received, self.has_ended = answer.progress(), has_ended
            self.changed.notify_all()

    def relay(self, body: bytes, status: int, content: bytes, send: Callable[[bytes], Any]) -> None:
        def note(answer: Answer) -> None:
            thoughts, text, calls = answer.progress()
            if answer.calls:  # text and thoughts may wait from here on
                thoughts, text, _ = stops[-1][1]
            is_behind_open_call = any(not arguments or not isinstance(parsed(arguments), dict) for _, arguments in list(answer.calls.values())[:-1])
            if not is_behind_open_call and not answer.finish and not answer.error:
                stops.append((len(answer.raw) + 1, [thoughts * self.case.shows_thoughts, text, calls]))

        stops = [(0, [0, 0, 0])]  # after how many bytes the client is due how much
        asked = json.loads(body)
        self.passage = Passage(asked, Answer("chat", bool(asked.get("stream")), status).read(content.splitlines(keepends=True), note))
        at, due = random.Random(self.case.seed).choice(stops) if self.case.is_streamed and self.case.choices == 1 else stops[0]
        send(content[:at])
        with self.changed:
            if not self.changed.wait_for(lambda: self.has_ended or all(has >= wants for has, wants in zip(self.received, due)), LAG_S):
                self.passage.lag = f"the client has {self.received} characters of thoughts, text and calls, but the server has sent {due}"
        send(content[at:])


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: "Tap"

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # shoal hangs up when it has had enough
            super().handle()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, kind, content = self.server.upstream(self.command, self.path, body)
        self.send_response_only(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        if watch := self.server.watches.get(seed_in(body)):
            watch.relay(body, status, content, self.wfile.write)
        else:
            self.wfile.write(content)

    do_GET = do_POST


class Tap(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, upstream: Upstream):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream = upstream
        self.watches: dict[int | None, Watch] = {}

    @contextlib.contextmanager
    def running(self) -> Iterator["Tap"]:
        with self:
            threading.Thread(target=self.serve_forever, args=[0.05]).start()
            try:
                yield self
            finally:
                self.shutdown()
