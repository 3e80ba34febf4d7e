"""Recordings of what real servers streamed for our dictated text, so that tests/e2e/test_recorded_answers.py needs no server.

Each line of recorded.jsonl has a case, the server's events, and the answer of shoal's that was found to conform. Its `kept` names the
client's fields that reached the server unchanged. `compare-with --record` adds a line.
"""

import dataclasses
import json
from pathlib import Path

from tests.conformance.answers import Json
from tests.conformance.compare import Trial
from tests.conformance.servers import CONTEXT, MODEL
from tests.conformance.tap import Reply, seed_in

FILE = Path(__file__).with_name("recorded.jsonl")
ABOUT = {"/version": {"version": "0.35.0"}, "/v1/models": {"data": [{"id": MODEL, "max_model_len": CONTEXT}]}}
USAGE = {"prompt_tokens": 9, "completion_tokens": 1}
PROBED = [{"choices": [{"index": 0, "delta": {"content": "Fish"}, "finish_reason": "stop"}], "usage": USAGE}, {"choices": [], "usage": USAGE}]


def recordings() -> list[Json]:
    return list(map(json.loads, FILE.read_text().splitlines()))


def record(name: str, trial: Trial) -> None:
    assert trial.passage, "only a request that was passed to the server can be recorded"
    events = [{key: event[key] for key in ("choices", "usage", "timings") if key in event} for event in trial.passage.said.events]
    kept = [key for key, value in trial.case.body.items() if trial.passage.asked.get(key) == value]
    line = {"name": name, "from": f"{trial.server}, {trial.setup}", "case": dataclasses.asdict(trial.case) | {"chat": {}}, "kept": kept,
            "events": events, "answer": trial.ours.aspects()}
    with FILE.open("a") as file:
        print(json.dumps(line, ensure_ascii=False, separators=(",", ":")), file=file)


@dataclasses.dataclass
class Player:
    """Takes the server's place behind a tap. It answers any case with `events`."""

    events: list[Json] = dataclasses.field(default_factory=list)

    def __call__(self, method: str, path: str, body: bytes) -> Reply:
        if method == "GET":
            return 200, "application/json", json.dumps(ABOUT.get(path, {})).encode()
        events = PROBED if seed_in(body) is None else self.events
        return 200, "text/event-stream", "".join(f"data: {data}\n\n" for data in [*map(json.dumps, events), "[DONE]"]).encode()
