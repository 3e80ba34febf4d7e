"""The README, with its table of measurements taken from the one that opens docs/BENCHMARKS.md."""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TABLE = re.compile(r"(?m)^\| Measurement \|.*\n(?:\|.*\n)+")
# The beginnings of the rows to show. The row that shoal loses by the most is always added.
SHOWN = ("Streams that finish", "p90 TTFT of real chats at full", "p99 TTFT of those", "CPU time to route a coding agent's turn",
         "Tokens/s in bursts", "p90 TTFT of agents", "Tokens/s of 16 chats at once on Granite 1B, new", "Commits/s of the control plane, 64")


def loss(row: str) -> float:
    found = re.search(r"\*\*Worse(?:, ([\d.]+)×)?", row)
    return float(found[1] or "inf") if found else 0


def page() -> str:
    head, rule, *rows = TABLE.findall((ROOT / "docs/BENCHMARKS.md").read_text(encoding="utf-8"))[0].splitlines(keepends=True)
    shown = [row for row in rows if row.removeprefix("| ").startswith(SHOWN)]
    if len(shown) != len(SHOWN):
        sys.exit("docs/generate/readme.py: SHOWN must name one row of docs/BENCHMARKS.md with each of its entries")
    worst = max(rows, key=loss)
    if loss(worst) > 0:
        shown = [row for row in rows if row in shown or row == worst]  # in its place, since it may refer to the row above
    return TABLE.sub(lambda _: "".join([head, rule, *shown]), (ROOT / "README.md").read_text(encoding="utf-8"))
