"""Routers and engines are killed under load, again and again, and no answer shows it: each client has, byte by byte, what it
would have had from a fleet that nobody disturbs.
"""

import itertools
import os
import random
import threading
import time

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.event_client import BROKEN, events_of, is_last, open_stream, said
from tests.e2e.fleet import KEYS, Fleet, in_parallel

CLIENTS = 12
PROGRESS = 60  # events between two deaths of engines: whoever has made nothing new at three of them is taken for their cause
CHAT = {"messages": [{"role": "user", "content": "Tell me of the small fish."}], "ignore_eos": True}
BOUND = {"messages": CHAT["messages"]}
ASKED = [
    ("/chat/completions", {**CHAT, "temperature": 0}),
    ("/chat/completions", {**CHAT, "temperature": 0.9, "frequency_penalty": 0.3}),
    ("/chat/completions", {**CHAT, "temperature": 0.9, "n": 3}),
    ("/chat/completions", {**CHAT, "logprobs": True, "top_logprobs": 2}),
    ("/completions", {"prompt": "The small fish", "temperature": 0.7, "ignore_eos": True}),
    ("/completions", {"prompt": "The small fish", "logprobs": 1, "stop": ["and all of the"]}),
    ("/chat/completions", {**BOUND, "guided_regex": "([a-z]{3,7} ){40}end"}),
    ("/chat/completions", {**BOUND, "tool_choice": "required", "tools": [{"type": "function", "function": {
        "name": "swim", "parameters": {"type": "object", "required": ["to"], "additionalProperties": False,
                                       "properties": {"to": {"type": "string", "minLength": 150}}}}}]}),
    ("/messages", CHAT),
]


class Client(threading.Thread):
    """Asks one thing after the other, of any router, and comes back whenever its connection breaks."""

    def __init__(self, fleet, expected, seed):
        super().__init__()
        self.fleet, self.expected, self.rng = fleet, expected, random.Random(seed)
        self.enough = threading.Event()
        self.problem = None
        self.seen = self.answers = self.returns = 0
        self.is_back = True  # as far as it knows
        self.pauses = []

    def run(self):
        try:
            while not self.enough.is_set():
                number = self.rng.randrange(len(ASKED))
                assert said(self.ask(number)) == self.expected[number], f"{ASKED[number]} was answered otherwise"
                self.answers += 1
        except BaseException as problem:
            self.problem = problem

    def ask(self, number):
        path, members = ASKED[number]
        body = body_of(self.fleet, members)
        had, stream, router = [], None, self.rng.randrange(2)
        while not (had and is_last(had[-1])):
            last = next((event.id for event in reversed(had) if event.id is not None), None)
            since = time.monotonic()
            try:
                url = f"http://127.0.0.1:{self.fleet.router_ports[router]}/v1"
                response = open_stream(url, KEYS["default"], f"/streams/{stream}" if stream else path,
                                       None if stream else body, last)
            except BROKEN:  # nobody listens there yet
                self.is_back = False
                router = 1 - router
                time.sleep(0.005)
                continue
            if response.status == 503:  # it has only just begun
                response.read()
                router = 1 - router
                continue
            self.returns += stream is not None
            stream = response.getheader("x-shoal-stream")
            for count, event in enumerate(events_of(response)):
                if had and count == 0:
                    self.pauses.append(time.monotonic() - since)
                had.append(event)
                self.seen += 1
                self.is_back = True
            self.is_back = bool(had) and is_last(had[-1])
            router = 1 - router
        return had


def body_of(fleet, members):
    return {"model": fleet.model_name, "stream": True, "seed": 5, "max_tokens": 160, **members}


def kill(fleet, name, clients):
    """One that was there for a while, when everybody is in the middle of something; the next one has to wait."""
    def problems():
        return [client.problem for client in clients if client.problem is not None]

    enough = [client.seen + (1 if name.startswith("r") else PROGRESS) for client in clients]
    wait_for("all clients to hear something", lambda: problems() or all(
        client.is_back and client.seen >= count for client, count in zip(clients, enough)), 120, 0.005)
    assert not problems(), problems()
    fleet.kill(name)
    number = int(name[1:])
    if name.startswith("r"):
        fleet.start_router(number - 1)
    else:
        fleet.start_engine(number)


def run(fleet, seed, routers, engines):
    """Kills so many, in an order that follows from the seed."""
    url = f"http://127.0.0.1:{fleet.router_port}/v1"
    expected = in_parallel([lambda path=path, members=members: said(list(events_of(
        open_stream(url, KEYS["default"], path, body_of(fleet, members))))) for path, members in ASKED], 4)
    rng = random.Random(seed)
    names = list(itertools.islice(itertools.cycle(["r1", "r2"]), routers)) + \
        list(itertools.islice(itertools.cycle(["e0", "e1"]), engines))
    rng.shuffle(names)
    clients = [Client(fleet, expected, seed + number) for number in range(CLIENTS)]
    for client in clients:
        client.start()
    try:
        for name in names:
            kill(fleet, name, clients)
            fleet.wait_serving(2)
    finally:
        for client in clients:
            client.enough.set()
        for client in clients:
            client.join()
    problems = [client.problem for client in clients if client.problem is not None]
    assert not problems, problems
    pauses = sorted(itertools.chain.from_iterable(client.pauses for client in clients))
    assert sum(client.returns for client in clients) >= routers and pauses
    print(f"{sum(client.answers for client in clients)} answers, {len(pauses)} went on at another router; "
          f"pause: median {pauses[len(pauses) // 2]:.3f} s, p99 {pauses[len(pauses) * 99 // 100]:.3f} s")


@pytest.fixture
def fleet(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, routers=2)
    yield fleet
    fleet.stop()


@pytest.mark.long
def test_kills_under_load(fleet):
    run(fleet, seed=1, routers=6, engines=6)


@pytest.mark.long
def test_many_kills_under_load(fleet):
    run(fleet, seed=2, routers=100, engines=int(os.environ.get("SHOAL_ENGINE_KILLS", "100")))
