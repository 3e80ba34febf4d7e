"""Draws the runs of chaos/degrade as one SVG: each tier's goodput, stacked, under the capacity and the demand."""
from collections.abc import Iterable, Iterator

from chaos.degrading.record import FAULTS, NODE_RATE, TIERS, Record

WIDTH, PANEL, LEFT, RIGHT, LEGEND, PLOT = 760, 215, 36, 16, 30, 150
BUCKET_S = 4
COLORS = ("#1f5f9e", "#5b9bd5", "#b7d4ee")
CAPACITY, DEMAND = 'fill="none" stroke="#c0392b" stroke-width="2"', 'fill="none" stroke="#222" stroke-dasharray="5 4"'


def text(x: float, y: float, words: str, anchor: str = "start", weight: str = "normal") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" font-weight="{weight}">{words}</text>'


def panel(record: Record, top: int) -> Iterator[str]:
    end, most = record.phases[-1].end, record.nodes * NODE_RATE

    def x(time: float) -> float:
        return LEFT + time / end * (WIDTH - LEFT - RIGHT)

    def y(rate: float) -> float:
        return top + 40 + PLOT * (1 - rate / most)

    def line(points: Iterable[tuple[float, float]], style: str) -> str:
        return f'<polyline points="{" ".join(f"{x(time):.0f},{y(rate):.0f}" for time, rate in points)}" {style}/>'

    yield text(LEFT, top + 14, FAULTS[record.fault], weight="bold")
    for rate in (most * quarter / 4 for quarter in range(5)):
        yield line([(0, rate), (end, rate)], 'stroke="#e3e3e3"') + text(LEFT - 6, y(rate) + 4, f"{rate:g}", "end")
    for minute in range(int(end // 60) + 1):
        yield text(x(60 * minute), y(0) + 15, f"{minute} min", "middle")
    for count in range(len(TIERS), 0, -1):
        rates = [(begin + BUCKET_S / 2, record.goodput(begin, begin + BUCKET_S, TIERS[:count]))
                 for begin in range(BUCKET_S, int(end) - BUCKET_S + 1, BUCKET_S)]
        yield line([(rates[0][0], 0), *rates, (rates[-1][0], 0)], f'fill="{COLORS[count - 1]}"')
    yield line([(0, record.demand), (end, record.demand)], DEMAND)
    yield line([(time, record.capacity(phase)) for phase in record.phases for time in (phase.begin, phase.end)], CAPACITY)
    for phase in record.phases[1:]:
        yield text(x((phase.begin + phase.end) / 2), top + 34, f"{phase.lost} of {record.nodes} lost" if phase.lost else "all back", "middle")


def legend() -> Iterator[str]:
    yield text(LEFT, 18, "Whole answers per second:")
    styles = [*(f'stroke="{color}" stroke-width="10"' for color in COLORS), CAPACITY, DEMAND]
    for number, (name, style) in enumerate(zip([*TIERS, "capacity", "demand"], styles)):
        left = 230 + 100 * number
        yield f'<path d="M{left} 14h22" {style}/>' + text(left + 28, 18, name)


def draw(records: list[Record]) -> str:
    height = LEGEND + PANEL * len(records)
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12">',
                      f'<rect width="{WIDTH}" height="{height}" fill="#fff"/>', *legend(),
                      *(part for number, record in enumerate(records) for part in panel(record, LEGEND + PANEL * number)), "</svg>\n"])
