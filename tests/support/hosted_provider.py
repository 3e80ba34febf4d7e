"""A strict imitation of a hosted provider, with OpenAI's chats and embeddings and Anthropic's messages.

It refuses every member that it does not know, counts only at the end, and keeps its own invoice. It charges for each call that it
has accepted, whether or not anybody reads the answer. Every other byte of a body is a token, so a guess of four bytes is wrong.
"""

import contextlib
import http.server
import json
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

KEY = "sk-of-the-provider-0123456789"
MODEL = "theirs"
SIGNATURE = "EqQBCkYIBxgC"
LONG_TOKENS = 3000
# In 10^-10 for a token: input, cached, written, output.
RATES, LONG_RATES = (4000, 400, 5000, 16000), (8000, 800, 10000, 24000)
PRICE_FLAGS = ("--input", "0.4", "--cached", "0.04", "--cache-write", "0.5", "--output", "1.6",
               "--long-after", str(LONG_TOKENS), "--long-input", "0.8", "--long-output", "2.4")

FREE = {"parameters", "schema", "input", "input_schema"}
MEMBERS = {
    "/v1/chat/completions": "model messages stream stream_options include_usage max_completion_tokens store prompt_cache_key seed "
                            "temperature top_p stop tools tool_choice type function name description parameters strict role content "
                            "text tool_calls id arguments tool_call_id image_url url response_format json_schema schema",
    "/v1/embeddings": "model input",
    "/v1/messages": "model messages stream max_tokens system role content type text cache_control tools name description input_schema "
                    "thinking budget_tokens signature id input tool_use_id temperature",
}

Json = dict[str, Any]


@dataclass
class Fault:
    """What becomes of a call. With a status, it is refused and costs nothing."""

    status: int = 0
    error: Json = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    breaks: bool = False  # the connection ends before the count
    finish: str = "stop"
    gate: threading.Event | None = None  # the answer stops after its first word, until this is set


@dataclass
class Call:
    path: str
    body: Json
    cost: int
    is_counted: bool = False  # the count was written


def unknown(value: object, members: list[str]) -> str | None:
    if isinstance(value, list):
        return next(filter(None, (unknown(item, members) for item in value)), None)
    for name, member in value.items() if isinstance(value, dict) else ():
        found = name if name not in members else None if name in FREE else unknown(member, members)
        if found:
            return found
    return None


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "Provider"

    def log_message(self, *_: object) -> None:
        pass

    def whole(self, status: int, body: Json, headers: dict[str, str] | None = None) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Length": str(len(data)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    def is_admitted(self) -> bool:
        key = self.headers.get("x-api-key" if self.path == "/v1/messages" else "Authorization", "").removeprefix("Bearer ")
        if key != self.server.key:
            self.whole(401, {"error": {"message": f"Incorrect API key provided: {key}"}})
        return key == self.server.key

    def do_GET(self) -> None:
        if self.is_admitted():
            self.whole(200, {"data": [{"id": "another"}, {"id": MODEL}]})

    def refusal(self, body: Json) -> Fault:
        name = unknown(body, MEMBERS[self.path].split())
        if name == "max_tokens":
            return Fault(400, {"message": "Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens' instead."})
        if name or (self.path == "/v1/messages" and "anthropic-version" not in self.headers):
            return Fault(400, {"message": f"Unrecognized request argument supplied: {name}"})
        if body["model"] != MODEL:
            return Fault(404, {"code": "model_not_found", "message": f"The model {body['model']} does not exist"})
        return self.server.fault(body)

    def do_POST(self) -> None:
        data = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.log.append(data.decode())
        if not self.is_admitted():
            return
        body = json.loads(data)
        fault = self.refusal(body)
        if fault.status:
            self.whole(fault.status, {"error": fault.error}, fault.headers)
            return
        is_chat = self.path != "/v1/embeddings"
        tokens = len(data) // 2 if is_chat else len(body["input"])
        cached, written = (tokens // 4, tokens // 8) if is_chat else (0, 0)
        output = min(body.get("max_completion_tokens") or body.get("max_tokens") or 1 << 20, self.server.output) if is_chat else 0
        rates = LONG_RATES if tokens > LONG_TOKENS else RATES
        call = Call(self.path, body, sum(map(int.__mul__, rates, (tokens - cached - written, cached, written, output))))
        self.server.calls.append(call)
        with contextlib.suppress(OSError):
            if not is_chat:
                self.whole(200, {"data": [{"embedding": [0.6, 0.8], "index": 0}], "usage": {"prompt_tokens": tokens}})
                call.is_counted = True
            elif self.path == "/v1/messages":
                self.message(call, fault, {"input_tokens": tokens - cached - written, "cache_read_input_tokens": cached,
                                           "cache_creation_input_tokens": written, "output_tokens": output})
            else:
                self.chat(call, fault, {"prompt_tokens": tokens, "completion_tokens": output, "total_tokens": tokens + output,
                                        "prompt_tokens_details": {"cached_tokens": cached, "cache_write_tokens": written}})

    def stream(self, call: Call, fault: Fault, first: list[Json], rest: list[Json]) -> None:
        def send(events: list[Json]) -> None:
            data = "".join(f"data: {json.dumps(event)}\n\n" for event in events).encode()
            self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))

        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        send(first)
        if fault.gate:
            fault.gate.wait()
        if fault.breaks:
            self.close_connection = True
            return
        call.is_counted = True
        send(rest)
        self.wfile.write(b"0\r\n\r\n")

    def chat(self, call: Call, fault: Fault, usage: Json) -> None:
        def chunk(delta: Json, finish: str | None = None) -> Json:
            return {"choices": [{"index": 0, "delta": delta, "finish_reason": finish}]}

        finish = "length" if usage["completion_tokens"] < self.server.output else fault.finish
        self.stream(call, fault, [chunk({"role": "assistant"}), chunk({"content": "Fish"})],
                    [chunk({"content": " swim."}, finish), {"choices": [], "usage": usage}])

    def message(self, call: Call, fault: Fault, usage: Json) -> None:
        thought, text = {"type": "thinking", "thinking": "Hm.", "signature": SIGNATURE}, {"type": "text", "text": "Fish swim."}
        message = {"id": "msg_1", "type": "message", "role": "assistant", "model": MODEL, "content": [], "stop_reason": None}
        if not call.body.get("stream"):
            call.is_counted = True
            self.whole(200, message | {"content": [thought, text], "stop_reason": "end_turn", "usage": usage})
            return

        def delta(index: int, kind: str, **members: str) -> Json:
            return {"type": "content_block_delta", "index": index, "delta": {"type": kind, **members}}

        self.stream(call, fault, [
            {"type": "message_start", "message": message | {"usage": usage | {"output_tokens": 1}}}, {"type": "ping"},
            {"type": "content_block_start", "index": 0, "content_block": thought | {"thinking": "", "signature": ""}},
            delta(0, "thinking_delta", thinking="Hm."),
        ], [
            delta(0, "signature_delta", signature=SIGNATURE), {"type": "content_block_stop", "index": 0},
            {"type": "content_block_start", "index": 1, "content_block": text | {"text": ""}},
            delta(1, "text_delta", text="Fish swim."), {"type": "content_block_stop", "index": 1},
            {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": usage["output_tokens"]}},
            {"type": "message_stop"},
        ])


class Provider(http.server.ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.key = KEY
        self.output = 300  # tokens of an answer, most of them hidden thoughts
        self.log: list[str] = []  # every body that has come
        self.calls: list[Call] = []
        self.fault: Callable[[Json], Fault] = lambda _: Fault()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """A killed proxy resets its connections."""

    def invoice(self, mark: str = "") -> int:
        """For the calls that have the mark in their bodies."""
        return sum(call.cost for call in self.calls if mark in json.dumps(call.body))
