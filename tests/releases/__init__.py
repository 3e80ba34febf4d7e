"""The releases so far. README.md says what is kept of each."""

from pathlib import Path

_LINES = (Path(__file__).parent / "commits.txt").read_text().splitlines()
COMMITS = dict(line.split() for line in _LINES if not line.startswith("#"))  # by number, oldest first
LAST = list(COMMITS)[-1]
BELOW_FLOOR = list(COMMITS)[-2]  # the newest one whose programs are refused
