"""All that a soak has observed, from which its promises are judged afterwards. Times are seconds since its start."""
import json
import math
import time
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from typing import Any

Json = dict[str, Any]
ROUTERS = {"r1": "region=eu", "r2": "region=us"}
MAX_TOKENS, LONG_TOKENS = 8, 200
LINE_TOKENS_MAX = 40  # of a batch line's prompt


@dataclass
class Answer:
    begin: float
    tenant: str
    model: str
    router: str
    prompt_bytes: int
    end: float = 0
    status: int = 0  # 0: no response
    id: str = ""
    error: str = ""  # "": it succeeded
    ttft: float | None = None
    finish: str = ""
    is_done: bool = False
    usage: Json = field(default_factory=dict)
    kind: str = "plain"

    @property
    def max_tokens(self) -> int:
        return LONG_TOKENS if self.kind == "long" else MAX_TOKENS


@dataclass
class Batch:
    begin: float
    tenant: str
    models: list[str]
    lines: int
    id: str = ""  # "": it is not known whether it was created
    end: float = math.inf
    state: str = "unknown"
    done: int = 0
    moved: float = 0  # when `done` last rose
    results: list[tuple[str, Json]] | None = None  # custom_id and usage; None: not read


@dataclass
class Command:
    begin: float
    end: float
    words: list[str]
    code: int
    out: str
    err: str


@dataclass
class Fault:
    begin: float
    kind: str
    target: str
    end: float = math.inf
    detail: str = ""  # the direction of a cut, or the only router behind a wall


@dataclass
class Deadly:
    begin: float
    model: str
    end: float = math.inf
    kills: int = 0
    tenant: str = ""
    lines: int = 0  # of a batch; 0: it is one request
    prompt: str = ""


@dataclass
class Record:
    settle_s: float
    start: float = field(default_factory=time.time)
    end: float = 0
    late_s: float = 0
    answers: list[Answer] = field(default_factory=list)
    batches: list[Batch] = field(default_factory=list)
    commands: list[Command] = field(default_factory=list)
    applies: list[tuple[Command, Command, Command | None]] = field(default_factory=list)  # plan, apply, plan again
    faults: list[Fault] = field(default_factory=list)
    deadlies: list[Deadly] = field(default_factory=list)
    abandoned: list[str] = field(default_factory=list)  # hosts whose faults never heal
    skipped: list[str] = field(default_factory=list)
    statuses: list[tuple[float, Json]] = field(default_factory=list)
    exports: list[tuple[float, Json | None]] = field(default_factory=list)  # after each command; None: no leader answered
    resources: dict[str, dict[str, list[tuple[float, float]]]] = field(default_factory=dict)  # by measure and owner
    log: list[tuple[float, str, dict[str, str]]] = field(default_factory=list)  # time, program, fields
    unfinished: list[str] = field(default_factory=list)
    cost: list[Json] | None = None

    def now(self) -> float:
        return time.time() - self.start

    def faults_during(self, begin: float, end: float) -> list[Fault]:
        """Each with its settling time."""
        return [fault for fault in self.faults if fault.begin <= end and begin <= fault.end + self.settle_s]

    def save(self, path: Path) -> None:
        """Exports are read as YAML, so a key's expiry in them is a date."""
        path.write_text(json.dumps(self, default=lambda value: value.isoformat() if isinstance(value, date) else vars(value)))
