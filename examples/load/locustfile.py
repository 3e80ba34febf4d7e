"""A Locust load test of an OpenAI-compatible server:

    eval "$(shoal env)"
    locust -f examples/load/locustfile.py --headless --users 8 --spawn-rate 8 --run-time 1m

Each user waits for its answer before it asks again (a closed loop), so a slow server gets less load and a stall hardly
shows in the percentiles. Each prompt is new, so the prefix cache does not flatter the result. Besides the requests, the
statistics have a row for the time to the first token and one for the time per token; ignore the row that aggregates them.
"""

import json
import os
import random
import time
from collections.abc import Iterator
from typing import Any

from locust import HttpUser, between, task
from requests import RequestException

PROMPT_WORDS = int(os.environ.get("PROMPT_WORDS", "200"))
ANSWER_TOKENS = int(os.environ.get("ANSWER_TOKENS", "50"))
WORDS = ["time", "year", "work", "life", "part", "hand", "week", "fact", "home", "room", "book", "word", "side", "city"]


def events_of(response: Any) -> Iterator[dict[str, Any]]:
    for line in response.iter_lines(chunk_size=None):  # a fixed size would hold events back
        if line.startswith(b"data: {"):
            yield json.loads(line.removeprefix(b"data: "))


def has_text(event: dict[str, Any]) -> bool:
    deltas = [choice["delta"] for choice in event.get("choices", [])]
    return any(delta.get("content") or delta.get("reasoning_content") for delta in deltas)


class ChatUser(HttpUser):
    host = os.environ.get("OPENAI_BASE_URL")
    wait_time = between(0, float(os.environ.get("PAUSE_MAX_S", "2")))

    def on_start(self) -> None:
        self.client.headers["Authorization"] = f"Bearer {os.environ.get('OPENAI_API_KEY')}"
        self.model = os.environ.get("MODEL") or self.client.get("/models").json()["data"][0]["id"]

    def record(self, name: str, seconds: float) -> None:
        self.environment.events.request.fire(request_type="TIME", name=name, response_time=1000 * seconds, response_length=0)

    @task
    def chat(self) -> None:
        body = {"model": self.model, "messages": [{"role": "user", "content": " ".join(random.choices(WORDS, k=PROMPT_WORDS))}],
                "max_tokens": ANSWER_TOKENS, "ignore_eos": True, "stream": True, "stream_options": {"include_usage": True}}
        began, times, last = time.perf_counter(), [], {}
        with self.client.post("/chat/completions", json=body, stream=True, catch_response=True, timeout=300) as response:
            if response.status_code != 200:
                return  # Locust counts it as a failure
            try:
                for last in events_of(response):
                    if has_text(last):
                        times.append(time.perf_counter())
            except RequestException as error:
                last = {"error": error}
            response.request_meta["response_time"] = 1000 * (time.perf_counter() - began)  # not only until the headers
            if not last.get("usage"):
                response.failure(f"the stream is incomplete: {last.get('error', 'it has no usage')}")
                return
        tokens = last["usage"]["completion_tokens"]  # not the number of events: one may carry several
        if times:
            self.record("first token", times[0] - began)
        if times and tokens > 1:
            self.record("per token", (times[-1] - times[0]) / (tokens - 1))
