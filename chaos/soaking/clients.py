"""The soak's clients: streamed completions at a steady pace, and batches. They record what they get, and never retry."""
import contextlib
import http.client
import itertools
import json
import math
import threading
import time
from collections.abc import Iterator

from chaos.soaking.record import LONG_TOKENS, MAX_TOKENS, ROUTERS, Answer, Batch, Deadly, Json, Record
from chaos.soaking.testbed import Testbed

BROKEN = (OSError, http.client.HTTPException)
PATIENCE_S = 150
KINDS: dict[str, Json] = {"plain": {}, "same": {"prompt": "The same fish", "temperature": 0},
                          "long": {"max_tokens": LONG_TOKENS, "ignore_eos": True}, "shared": {"prompt": "All tenants ask about fish. " * 8},
                          "pinned": {"prompt": "The small fish swim together. " * 24, "prompt_cache_retention": "24h"}}
BATCH_ENDS = ("completed", "failed", "cancelled", "expired")


class Refused(Exception):
    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(body.decode(errors="replace").strip() or "no body")
        self.status = status


class Clients:
    def __init__(self, testbed: Testbed, record: Record) -> None:
        self.testbed, self.record = testbed, record
        self.keys: dict[str, str] = {}
        self.numbers = itertools.count()

    @contextlib.contextmanager
    def call(self, tenant: str, router: str, path: str, body: str | None = None, kind: str = "application/json",
             timeout_s: float = PATIENCE_S) -> Iterator[http.client.HTTPResponse]:
        with contextlib.closing(http.client.HTTPConnection(*self.testbed.address(router), timeout=timeout_s)) as connection:
            connection.request("GET" if body is None else "POST", "/v1" + path, body,
                               {"Authorization": f"Bearer {self.keys.get(tenant, 'none')}", "Content-Type": kind})
            with connection.getresponse() as response:
                if response.status != 200:
                    raise Refused(response.status, response.read())
                yield response

    def keep_asking(self, tenant: str, model: str, router: str, every_s: float, kind: str, stop: threading.Event) -> None:
        """One request at a time."""
        while not stop.is_set():
            body = {"model": model, "prompt": f"{next(self.numbers)} fish", "max_tokens": MAX_TOKENS, "stream": True,
                    "stream_options": {"include_usage": True}, **KINDS[kind]}
            answer = Answer(self.record.now(), tenant, model, router, len(body["prompt"]), kind=kind)
            try:
                with self.call(tenant, router, "/completions", json.dumps(body)) as response:
                    self.read_stream(response, answer)
            except Refused as refusal:
                answer.status, answer.error = refusal.status, str(refusal)
            except (*BROKEN, ValueError) as problem:
                answer.error = repr(problem)
            answer.end = self.record.now()
            self.record.answers.append(answer)
            stop.wait(answer.begin + every_s - answer.end)

    def insist(self, tenant: str, router: str, prompt: str, deadly: Deadly) -> None:
        """The one client that retries: at each router, whatever it is told."""
        body = json.dumps({"model": deadly.model, "prompt": prompt, "max_tokens": MAX_TOKENS, "stream": True,
                           "stream_options": {"include_usage": True}})
        for through in (router, *ROUTERS):
            answer = Answer(self.record.now(), tenant, deadly.model, through, len(prompt.encode()), kind="deadly")
            with contextlib.suppress(Refused, *BROKEN), self.call(tenant, through, "/completions", body, timeout_s=600) as response:
                self.read_stream(response, answer)
                answer.end = self.record.now()
                self.record.answers.append(answer)  # a fallback has answered and is paid for, or the refusal came in the stream
            time.sleep(2)
        deadly.end, deadly.kills = self.record.now(), self.testbed.kills(prompt)

    def read_stream(self, response: http.client.HTTPResponse, answer: Answer) -> None:
        answer.status, answer.id = 200, response.getheader("x-request-id", "")
        data = b""
        while part := response.read1():  # unlike reading by lines, this raises if the body is cut short
            data += part
            if answer.ttft is None and b'"choices"' in data:
                answer.ttft = self.record.now() - answer.begin
        answer.is_done = data.rstrip().endswith(b"data: [DONE]")
        for event in (json.loads(line[6:]) for line in data.splitlines() if line.startswith(b"data: {")):
            answer.error = json.dumps(event) if "error" in event else answer.error
            answer.usage = event.get("usage") or answer.usage
            answer.finish += "".join(choice["finish_reason"] or "" for choice in event.get("choices", []))

    def submit(self, tenant: str, router: str, count: int, models: list[str], text: str = "lines") -> None:
        lines = [json.dumps({"custom_id": str(i), "method": "POST", "url": "/v1/completions", "body": {
            "model": models[-1 if i == count // 10 else 0], "prompt": f"{next(self.numbers)} {text}", "max_tokens": MAX_TOKENS}})
            for i in range(count)]
        part = "--soak\r\nContent-Disposition: form-data; name="
        form = f'{part}"purpose"\r\n\r\nbatch\r\n{part}"file"; filename="in.jsonl"\r\n\r\n' + "\n".join(lines) + "\r\n--soak--\r\n"
        batch = Batch(self.record.now(), tenant, models, count)
        wish = None
        try:
            with self.call(tenant, router, "/files", form, "multipart/form-data; boundary=soak") as response:
                wish = {"input_file_id": json.load(response)["id"], "endpoint": "/v1/completions", "completion_window": "24h"}
            with self.call(tenant, router, "/batches", json.dumps(wish)) as response:
                batch.id = json.load(response)["id"]
        except (Refused, *BROKEN) as problem:
            status = problem.status if isinstance(problem, Refused) else 0
            self.record.answers.append(Answer(batch.begin, tenant, "a batch", router, 0, self.record.now(), status, error=repr(problem)))
            if status != 0 or wish is None:
                return
            batch.end = batch.begin
        self.record.batches.append(batch)

    def follow_batches(self, cancels: bool = False) -> None:
        """Through whichever router answers, since they share the folder."""
        for batch in [batch for batch in self.record.batches if batch.end == math.inf]:
            refusals = 0
            for router in ROUTERS:
                try:
                    self.follow(batch, router, cancels)
                    break
                except Refused as refusal:
                    refusals += refusal.status in (401, 404) or "outside_region" in str(refusal)
                except BROKEN:
                    continue
            if refusals == len(ROUTERS):
                batch.state = "out of reach"  # its key or tenant is gone

    def follow(self, batch: Batch, router: str, cancels: bool) -> None:
        def ask(path: str, body: str | None = None) -> bytes:
            with self.call(batch.tenant, router, path, body, timeout_s=10) as response:
                return response.read()

        told = json.loads(ask(f"/batches/{batch.id}"))
        done = told["request_counts"]["completed"] + told["request_counts"]["failed"]
        batch.moved = self.record.now() if done > batch.done else batch.moved
        batch.state, batch.done = told["status"], done
        if batch.state in BATCH_ENDS:
            files = filter(None, (told["output_file_id"], told["error_file_id"]))
            lines = [json.loads(line) for file in files for line in ask(f"/files/{file}/content").splitlines()]
            batch.results = [(line["custom_id"], (line["response"] or {}).get("body", {}).get("usage", {})) for line in lines]
            batch.end = self.record.now()
        elif cancels:
            ask(f"/batches/{batch.id}/cancel", "")
