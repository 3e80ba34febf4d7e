"""What all parts of the sweep share: a row of its table, the way to time one, and clients."""

import contextlib
import functools
import http.client
import json
import os
import random
import statistics
import subprocess
import time
import urllib.parse
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.e2e.cluster import ROOT, Cluster

ROUNDS_MAX, ROW_S = 200, 5  # a row is repeated for so many seconds, and at least once
THREADS = str(len(os.sched_getaffinity(0)))  # shoal takes all
Job = Callable[[], object]


@dataclass(frozen=True)
class Row:
    what: str
    ours_s: float
    other: str
    theirs_s: float
    is_floor: bool = False  # the other side is shoal, doing only a part of the work

    @property
    def ratio(self) -> float:
        return self.theirs_s / self.ours_s

    def __str__(self) -> str:
        other = f"Floor: {self.other}" if self.is_floor else self.other
        return f"| {self.ratio:.2f} | {self.what} | {1000 * self.ours_s:,.1f} ms | {1000 * self.theirs_s:,.1f} ms | {other} |"


def seconds_of(job: Job) -> float:
    """A job that returns a float has timed itself."""
    began = time.perf_counter()
    result = job()
    return result if isinstance(result, float) else time.perf_counter() - began


def beside(what: str, ours: Job, others: dict[str, Job], is_floor: bool = False) -> Row:
    """All take turns, and the first round only warms them up. The row has the medians of ours and of the fastest other."""
    jobs, rounds, end = [ours, *others.values()], list[list[float]](), time.monotonic() + ROW_S
    while len(rounds) < 2 or (len(rounds) <= ROUNDS_MAX and time.monotonic() < end):
        rounds.append([seconds_of(job) for job in jobs])
    ours_s, *others_s = map(statistics.median, zip(*rounds[1:], strict=True))
    theirs_s, other = min(zip(others_s, others, strict=True))
    return Row(what, ours_s, other, theirs_s, is_floor)


class Client:
    """Keeps its connection, as the SDKs do."""

    def __init__(self, url: str, key: str = "") -> None:
        self.address, self.key = urllib.parse.urlsplit(url).netloc, key
        self.connection, self.used = http.client.HTTPConnection(self.address, timeout=600), time.monotonic()

    def send(self, path: str, body: object = None, kind: str = "application/json") -> bytes:
        if time.monotonic() - self.used > 2:  # servers close idle connections
            self.connection.close()
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        self.connection.request("GET" if body is None else "POST", path, data, {"Authorization": f"Bearer {self.key}", "Content-Type": kind})
        response = self.connection.getresponse()
        answer, self.used = response.read(), time.monotonic()
        assert response.status == 200, f"{path}: {response.status} {answer[:500]!r}"
        return answer

    def ask(self, path: str, body: object = None) -> Any:
        return json.loads(self.send(path, body))

    def job(self, path: str, make: Callable[[], object]) -> Job:
        """Each round has a new body, so that no cache answers. Making it is not timed."""
        def once() -> float:
            body = json.dumps(make()).encode()
            return seconds_of(lambda: self.send(path, body))

        return once


@contextlib.contextmanager
def cluster_with(folder: Path, model: object, *options: object) -> Iterator[tuple[Cluster, Client]]:
    cluster = Cluster(folder / "cluster", model, "--nodes", 1, "--coordinators", 1, *options).up()
    try:
        yield cluster, Client(cluster.url, cluster.api_key)
    finally:
        cluster.down()


def run(*words: object, **environment: Any) -> str:
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, errors="replace", stdin=subprocess.DEVNULL, check=False, **environment)
    assert done.returncode == 0, f"{words}: {done.stderr[-2000:]}"
    return done.stdout


@functools.cache
def manual() -> list[str]:
    return [word for path in sorted((ROOT / "docs/guides").rglob("*.md")) for word in path.read_text().split() if word.strip(".,").isalpha()]


def prose(words: int) -> str:
    """Passages of the manual, of 40 words each, from drawn places."""
    return " ".join([word for _ in range(words // 40 + 1) for at in [random.randrange(len(manual()) - 40)] for word in manual()[at:at + 40]][:words])
