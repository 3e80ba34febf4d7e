"""A small collector on loopback: takes spans as OpenTelemetry's does (OTLP over HTTP, JSON), and keeps them."""

from __future__ import annotations

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Collector

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def do_POST(self) -> None:
        data = self.rfile.read(int(self.headers["Content-Length"]))
        body = json.loads(data) if "json" in self.headers["Content-Type"] else {"resourceSpans": [], "protobuf": data}
        self.server.may_answer.wait()
        if self.server.has_stopped:  # a connection that was kept ends with it
            self.close_connection = True
            return
        self.server.tried.append((time.monotonic(), self.path, self.headers["Authorization"]))
        code = 404 if self.path != self.server.path else 429 if self.server.retry_after_s else 200
        if code != 200:
            self.send_response(code)
            self.send_header("Content-Length", "0")
            if code == 429:
                self.send_header("Retry-After", str(self.server.retry_after_s))
                self.server.retry_after_s = 0
            self.end_headers()
            return
        with self.server.lock:
            self.server.asked.append((self.path, self.headers["Content-Type"], body))
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")


def plain(value: dict[str, Any]) -> Any:
    """What an attribute's value says."""
    (kind, inner), = value.items()
    if kind == "arrayValue":
        return [plain(item) for item in inner["values"]]
    return int(inner) if kind == "intValue" else inner


def attributes(of: dict[str, Any]) -> dict[str, Any]:
    return {pair["key"]: plain(pair["value"]) for pair in of["attributes"]}


class Collector(ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.lock = threading.Lock()
        self.asked: list[tuple[str, str, dict[str, Any]]] = []
        self.tried: list[tuple[float, str, str | None]] = []  # every request: when, path, Authorization
        self.path = "/v1/traces"  # the only one that it has
        self.retry_after_s = 0  # for the next request
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.has_stopped = False
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()

    def spans(self) -> list[dict[str, Any]]:
        with self.lock:
            return [span for _, _, body in self.asked for resource in body["resourceSpans"]
                    for scope in resource["scopeSpans"] for span in scope["spans"]]

    def trace_of(self, request: str) -> list[dict[str, Any]]:
        """All spans of the request with this x-request-id, its own first; empty: they have not come yet."""
        spans = self.spans()
        own = next((span for span in spans if attributes(span).get("shoal.request") == request), None)
        return [] if own is None else [own, *(span for span in spans if span.get("parentSpanId") == own["spanId"])]

    def stop(self) -> None:
        """Nobody listens there any more."""
        self.has_stopped = True
        self.may_answer.set()
        self.shutdown()
        self.server_close()
