"""The loads of compare.py, and the servers that each needs. A load is a list of clients, drawn from a seed before anything is sent."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.engines.paced.paced import WORDS
from tests.engines.paced_cluster import Setup


@dataclass
class Turn:
    pause_s: float  # since the answer before, or since the load began
    ids: list[int]  # are added to the conversation
    tokens: int


@dataclass
class Client:
    kind: str
    turns: list[Turn]
    until_s: float = float("inf")  # it begins no turn after that
    is_flex: bool = False
    is_guest: bool = False  # of a second tenant
    bypasses: bool = False  # it always asks the first server directly


@dataclass
class Load:
    setup: str
    clients: Callable
    throughput_min: float = 0.97  # 0.95 where keys or tiers compete
    fills_cache: tuple = ()  # of these engines, so that `status` may say so


def ids(dice, least, most=None):
    return dice.choices(WORDS, k=dice.randint(least, most or least))


def arrivals(dice, every_s, from_s, until_s):
    """One at a random moment of each interval. Poisson arrivals would need much longer runs for a stable p90."""
    return [from_s + (number + dice.random()) * every_s for number in range(round((until_s - from_s) / every_s))]


def chats(dice, every_s, from_s, until_s):
    return [Client("chat", [Turn(at_s, ids(dice, 200), dice.randint(30, 50))]) for at_s in arrivals(dice, every_s, from_s, until_s)]


def burst(dice):
    """Three times, 600 short prompts at once."""
    return [Client("short", [Turn(at_s, ids(dice, 60), dice.randint(40, 60))]) for at_s in (0, 17, 34) for _ in range(600)]


def long_prompts(dice):
    """Long prompts at about 70 % of capacity, and groups of eight simultaneous questions about a new text."""
    clients = [Client("long", [Turn(at_s, ids(dice, 6000, 16000), 40)]) for at_s in arrivals(dice, 1.1, 0, 132)]
    for at_s in arrivals(dice, 4, 0, 128):
        text = ids(dice, 1500)
        clients += [Client("question", [Turn(at_s, text + ids(dice, 20), 30)]) for _ in range(8)]
    return clients


def agents(dice):
    """18 agents fill nine tenths of the caches, beside short chats of their own tenant and of another."""
    clients = [Client("agent", [Turn(at_s, ids(dice, 15000), 60), *(Turn(2, ids(dice, 50), 60) for _ in range(30))], until_s=60)
               for at_s in arrivals(dice, 1, 0, 18)]
    guests = [Client("guest", [Turn(at_s, ids(dice, 200), 40), Turn(2, ids(dice, 30), 40)], is_guest=True)
              for at_s in arrivals(dice, 1.5, 18, 54)]
    return clients + guests + chats(dice, 0.7, 18, 60)


def overflow(dice):
    """Long flex answers outgrow the caches, beside short chats of the default tier."""
    return [Client("flex", [Turn(at_s, ids(dice, 700), dice.randint(600, 1800))], is_flex=True)
            for at_s in arrivals(dice, 0.05, 0, 1.4)] + chats(dice, 0.6, 2, 44)


def people(dice):
    """Chats with pauses of over 30 s outgrow the caches of servers that have time to spare."""
    clients = []
    for at_s in arrivals(dice, 1, 0, 90):
        turns = [Turn(at_s, ids(dice, 250, 750), dice.randint(60, 140))]
        while (at_s := at_s + 3 + (pause_s := dice.uniform(30, 40))) < 90:
            turns.append(Turn(pause_s, ids(dice, 20, 60), dice.randint(60, 140)))
        clients.append(Client("person", turns))
    return clients


def ranks(dice):
    """Prompts of 20,000 tokens keep two or three of a server's four data-parallel ranks busy."""
    return [Client("long", [Turn(1.3 * number, ids(dice, 20000), 30)]) for number in range(32)]


def others(dice):
    """After 20 s, other clients begin to send long prompts to one of three attached servers."""
    return [*(Client("chat", [Turn(at_s, ids(dice, 1000), 60)]) for at_s in arrivals(dice, 1 / 1.5, 0, 70)),
            *(Client("other", [Turn(at_s, ids(dice, 8000), 20)], bypasses=True) for at_s in arrivals(dice, 1 / 0.45, 20, 70))]


SETUPS = {
    # At full pace a burst makes 12,000 tokens a second, which needs more than two cores for the servers, shoal and the clients.
    "two supervised servers at a third of the pace": Setup(2, pace={"times": 3}),
    "two supervised servers": Setup(2),
    "two supervised servers with small caches": Setup(2, pace={"pool_tokens": 16000}),
    "an attached server with four ranks": Setup(1, is_attached=True, flags=("--data-parallel-size=4", "--api-server-count=1")),
    "three attached servers": Setup(3, is_attached=True, pace={"times": 2}),
}
LOADS = {
    "burst": Load("two supervised servers at a third of the pace", burst),
    # SGLang's answers stand still while prompts keep coming. They then fill over nine tenths of its cache, also without shoal.
    "long": Load("two supervised servers", long_prompts, fills_cache=("sglang",)),
    "agents": Load("two supervised servers", agents, throughput_min=0.95, fills_cache=("vllm", "sglang")),
    "people": Load("two supervised servers with small caches", people),
    "overflow": Load("two supervised servers with small caches", overflow, throughput_min=0.95, fills_cache=("vllm", "sglang")),
    "dp": Load("an attached server with four ranks", ranks),
    "others": Load("three attached servers", others),
}
