"""Sends drawn requests to a real server directly and through shoal, and reports where the answers differ.

The programs are those in $SHOAL_BIN, or else in build/release/bin. The exit status is 1 if a difference is not in differences.py, or if
one of shoal's processes dies.
"""

import argparse
import random
import signal
import sys
import tempfile
from pathlib import Path

from tests.conformance.differences import PASSED, TOKENS
from tests.conformance.recorded import record
from tests.conformance.run import ROUND, run
from tests.conformance.servers import SERVERS


def main() -> int:
    parser = argparse.ArgumentParser("tests/conformance/compare-with", description=__doc__)
    parser.add_argument("server", choices=SERVERS)
    parser.add_argument("--seed", type=int, default=ROUND * random.randrange(10**6), help="of the first request (default: a new one)")
    parser.add_argument("--count", type=int, default=5000, help="of requests (default: 5000)")
    parser.add_argument("--path", choices=[PASSED, TOKENS], help="compare only this path")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="keep the logs and the cluster's state in this new folder")
    parser.add_argument("--record", metavar="NAME", help="if nothing differs, add the first request to recorded.jsonl under this name")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"starting {options.server} for {options.count} requests from the seed {options.seed}", flush=True)
    with tempfile.TemporaryDirectory(prefix="shoal-") as temporary:
        folder = Path(options.keep or temporary).resolve()
        with SERVERS[options.server](options.server, folder / "server").running() as server:
            for kind, names in server.parsers.items():
                rest = sorted(set(names) - {getattr(setup, f"{kind}_parser") for setup in server.setups})
                print(f"families.py writes for {len(names) - len(rest)} of {len(names)} {kind} parsers, and not for: {', '.join(rest)}", flush=True)
            seeds = range(options.seed, options.seed + options.count)
            summary = run(server, folder / "state", seeds, [options.path] if options.path else [PASSED, TOKENS])
    print(summary)
    if options.record and summary.is_clean and summary.first:
        record(options.record, summary.first)
    return 0 if summary.is_clean else 1


if __name__ == "__main__":
    sys.exit(main())
