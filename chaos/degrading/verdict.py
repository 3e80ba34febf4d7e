"""Judges a run of chaos/degrade by what its clients got."""
import math
from collections.abc import Iterator

from chaos.degrading.record import FAULTS, TIERS, Phase, Record

GOODPUT_MIN = 0.9  # of what is possible
TIER_SHARE = 7 / 8  # of the capacity: lower tiers are promised a ninth
REFUSAL_S, REFUSALS_QUICK = 1.0, 0.99


def quantile(values: list[float], share: float) -> float:
    return sorted(values)[math.ceil(share * len(values)) - 1] if values else 0


def efficiency(record: Record, phase: Phase) -> float:
    return record.goodput(phase.settled, phase.end) / min(record.demand, record.capacity(phase))


def refusal_s(record: Record, phase: Phase) -> float:
    return quantile([answer.end - answer.begin for answer in record.ended(phase.settled, phase.end) if not answer.is_whole], REFUSALS_QUICK)


def breaches_of(record: Record, phase: Phase) -> Iterator[str]:
    if efficiency(record, phase) < GOODPUT_MIN:
        yield f"goodput is {efficiency(record, phase):.0%} of what is possible"
    for count in range(1, len(TIERS)):
        got = record.goodput(phase.settled, phase.end, TIERS[:count])
        due = min(record.demand * count / len(TIERS), TIER_SHARE * record.capacity(phase))
        if got < GOODPUT_MIN * due:
            yield f"{' and '.join(TIERS[:count])} got {got:.1f} answers/s instead of {due:.1f}"
    if refusal_s(record, phase) > REFUSAL_S:
        yield f"refusals took {refusal_s(record, phase):.1f} s"


def breaches(record: Record) -> list[str]:
    """A begun stream must end whole at any time, even at the moment of a loss."""
    found = [f"with {phase.lost} lost at {phase.begin:.0f} s, {breach}" for phase in record.phases for breach in breaches_of(record, phase)]
    failed = [answer for answer in record.answers if not answer.is_whole and (answer.ttft is not None or '"overloaded"' not in answer.error)]
    if failed:
        found.append(f"{len(failed)} requests were neither answered nor refused, first at {failed[0].end:.0f} s: {failed[0].error}")
    return [f"{FAULTS[record.fault]}: {breach}" for breach in found]


def table(record: Record) -> str:
    rows = [["LOST", "CAPACITY/s", "GOODPUT/s", "OF POSSIBLE", *(f"{tier.upper()}, TTFT" for tier in TIERS), "p99 REFUSAL"]]
    for phase in record.phases:
        ttfts = [[answer.ttft for answer in record.ended(phase.settled, phase.end) if answer.tier == tier and answer.ttft] for tier in TIERS]
        rows.append([str(phase.lost), f"{record.capacity(phase):.0f}", f"{record.goodput(phase.settled, phase.end):.1f}",
                     f"{efficiency(record, phase):.0%}",
                     *(f"{record.goodput(phase.settled, phase.end, (tier,)):.1f}/s {quantile(of, 0.5):4.1f} s" for tier, of in zip(TIERS, ttfts)),
                     f"{refusal_s(record, phase):.3f} s" if refusal_s(record, phase) else "-"])
    widths = [max(map(len, column)) for column in zip(*rows)]
    begun = [answer for answer in record.answers if answer.ttft is not None]
    return "\n".join([*("  ".join(map(str.rjust, row, widths)) for row in rows),
                      f"{sum(answer.is_whole for answer in begun):,} of {len(begun):,} begun streams ended whole."])
