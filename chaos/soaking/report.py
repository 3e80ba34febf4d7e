"""A soak's report: text for the terminal, and one HTML page with the timeline that needs no other file."""
import zlib
from collections import Counter, defaultdict
from html import escape

from chaos.soaking.promises import Verdict, excuse, last_line
from chaos.soaking.record import Answer, Record

Series = dict[str, list[tuple[float, float]]]
WIDTH, HEIGHT, BUCKETS = 900, 140, 180
COLOURS = {"succeeded": "#2a8", "4xx": "#d90", "failed": "#d22", "median": "#27c", "slowest": "#a4c",
           "shoal-coordinator": "#27c", "shoal-router": "#2a8", "shoal-worker": "#d90", "shoal-engine": "#a4c"}
STYLE = """body { font: 15px system-ui; max-width: 1000px; margin: 2em auto; padding: 0 1em } pre { white-space: pre-wrap }
h2 { font-size: 1.05em; margin: 1.4em 0 .2em } text { font-size: 11px; fill: #555 } rect { fill: #d22; opacity: .08 }
polyline { fill: none; stroke-width: 1.5 } polyline:hover { stroke-width: 4 } line { stroke: #ddd }"""


def outcome(answer: Answer) -> str:
    return "succeeded" if not answer.error else "4xx" if 400 <= answer.status < 500 else "failed"


def counted(names: list[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in Counter(names).most_common()) or "none"


def text(record: Record, verdicts: list[Verdict], breaches_max: int = 5) -> str:
    ttfts = sorted(1000 * answer.ttft for answer in record.answers if answer.ttft is not None)
    excuses = [why for answer in record.answers if (why := excuse(record, answer))]
    lines = [f"Length    {record.end:.0f} s; steps began up to {record.late_s:.0f} s late",
             f"Requests  {counted([outcome(answer) for answer in record.answers])}",
             f"Strict    {100 - 100 * len(excuses) / max(len(record.answers), 1):.0f} % of the requests; could have failed: {counted(excuses)}",
             f"TTFT      median {ttfts[len(ttfts) // 2]:.0f} ms, p99 {ttfts[len(ttfts) * 99 // 100]:.0f} ms" if ttfts else "TTFT      none",
             f"Batches   {counted([batch.state for batch in record.batches])}",
             f"Commands  {counted([f'with exit {command.code}' for command in record.commands])}",
             f"Faults    {counted([fault.kind for fault in record.faults])}",
             f"Skipped   {counted(record.skipped)}"]
    for measure, owners in record.resources.items():
        peak, owner = max((value, owner) for owner, series in owners.items() for _, value in series)
        lines.append(f"Peak      {measure}: {peak:.0f}, {owner}")
    lines.append("")
    for verdict in verdicts:
        word = "BROKEN" if verdict.breaches else "held" if verdict.checked else "untested"
        lines.append(f"{word:<9} {verdict.promise} ({verdict.checked} {verdict.unit})")
        lines += [f"{at:13.1f} s  {what}" for at, what in sorted(verdict.breaches)[:breaches_max]]
        if len(verdict.breaches) > breaches_max:
            lines.append(f"{'':17}and {len(verdict.breaches) - breaches_max} more")
    return "\n".join(lines)


def chart(title: str, record: Record, lines: Series) -> str:
    top = max((value for series in lines.values() for _, value in series), default=0) or 1
    scale = WIDTH / record.end
    parts = [f'<rect x="{fault.begin * scale:.1f}" width="{max((min(fault.end, record.end) - fault.begin) * scale, 2):.1f}" height="{HEIGHT}">'
             f"<title>{fault.kind} {fault.target}</title></rect>" for fault in record.faults]
    for i in range(5):
        y = HEIGHT * (1 - i / 4)
        parts.append(f'<line x2="{WIDTH}" y1="{y}" y2="{y}"/><text x="-6" y="{y + 4}" text-anchor="end">{top * i / 4:.1f}</text>'
                     f'<text x="{WIDTH * i / 4}" y="{HEIGHT + 16}" text-anchor="middle">{record.end * i / 4:.0f} s</text>')
    legend = {}
    for name, series in lines.items():
        group = name.split()[1] if " " in name else name
        legend[group] = COLOURS.get(group, f"hsl({zlib.crc32(group.encode()) % 360} 60% 42%)")
        points = " ".join(f"{at * scale:.1f},{HEIGHT * (1 - value / top):.1f}" for at, value in series)
        parts.append(f'<polyline stroke="{legend[group]}" points="{points}"><title>{escape(name)}</title></polyline>')
    keys = " ".join(f'<span style="color: {colour}">■</span> {escape(group)}' for group, colour in legend.items())
    return f'<h2>{title}</h2>{keys}<svg role="img" aria-label="{title}" viewBox="-60 -10 {WIDTH + 90} {HEIGHT + 32}">{"".join(parts)}</svg>'


def traffic(record: Record) -> dict[str, Series]:
    step = max(record.end / BUCKETS, 2)
    buckets = defaultdict(list)
    for answer in record.answers:
        buckets[int(answer.begin / step)].append(answer)
    rates: Series = {"succeeded": [], "4xx": [], "failed": []}
    ttft: Series = {"median": [], "slowest": []}
    for i in range(int(record.end / step) + 1):
        for name, series in rates.items():
            series.append((i * step, sum(outcome(answer) == name for answer in buckets[i]) / step))
        if times := sorted(1000 * answer.ttft for answer in buckets[i] if answer.ttft is not None):
            ttft["median"].append((i * step, times[len(times) // 2]))
            ttft["slowest"].append((i * step, times[-1]))
    return {"Requests per second": rates, "TTFT (ms)": ttft}


def page(title: str, record: Record, verdicts: list[Verdict]) -> str:
    events = [(fault.begin, f"FAULT {fault.kind} {fault.target}, until {fault.end:.1f} s") for fault in record.faults]
    events += [(one.begin, f"shoal {' '.join(one.words)}" + (f" → exit {one.code} {last_line(one.err)}" if one.code else ""))
               for one in record.commands]
    events += [(one.begin, f"batch of {one.lines} lines for {one.tenant}: {one.state}") for one in record.batches]
    errors = defaultdict(list)
    for answer in (answer for answer in record.answers if answer.error):
        errors[answer.begin // 60, answer.tenant, answer.model, answer.status].append(answer)
    events += [(first.begin, f"ERROR {first.status} for {first.tenant} on {first.model}, {1 + len(rest)} in this minute: {first.error}")
               for first, *rest in errors.values()]
    charts = "\n".join(chart(name, record, lines) for name, lines in {**traffic(record), **record.resources}.items())
    listed = "\n".join(f"{at:7.1f} s  {what}" for at, what in sorted(events))
    return (f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{escape(title)}</title><style>{STYLE}</style>\n'
            f"<h1>{escape(title)}</h1><pre>{escape(text(record, verdicts, 50))}</pre>\n"
            f"<p>Faults are shaded. Point at one, or at a line, for its name.</p>\n{charts}\n<h2>Events</h2><pre>{escape(listed)}</pre></html>\n")
