"""The load of chaos/degrade, and what its clients got. Times are seconds since the load began, and rates are requests per second."""
from dataclasses import dataclass, field

FAULTS = {"power": "Power cut", "firewall": "Firewall between routers and nodes"}
TIERS = ("priority", "default", "flex")  # each asks for a third of the load
SLOTS, TOKENS, TOKEN_S = 8, 16, 0.125  # of each server, of each answer, for each token
NODE_RATE = SLOTS / (TOKENS * TOKEN_S)
LOAD = 0.7


@dataclass
class Answer:
    tier: str
    begin: float
    end: float = 0
    status: int = 0
    ttft: float | None = None  # None: no text came
    is_whole: bool = False  # it has the expected text, and ended properly
    error: str = ""


@dataclass
class Phase:
    """From one loss to the next. Only the time from `settled` on is measured."""

    lost: int
    begin: float
    settled: float
    end: float


@dataclass
class Record:
    fault: str
    nodes: int
    phases: list[Phase] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)

    @property
    def demand(self) -> float:
        return LOAD * self.nodes * NODE_RATE

    def capacity(self, phase: Phase) -> float:
        return (self.nodes - phase.lost) * NODE_RATE

    def ended(self, begin: float, end: float) -> list[Answer]:
        return [answer for answer in self.answers if begin <= answer.end < end]

    def goodput(self, begin: float, end: float, tiers: tuple[str, ...] = TIERS) -> float:
        return sum(answer.is_whole and answer.tier in tiers for answer in self.ended(begin, end)) / (end - begin)
