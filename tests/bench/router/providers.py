"""providers: what a streamed chat of 1 KB costs on its way to a hosted provider, through shoal and through LiteLLM.

    .venv/bin/python tests/bench/router/providers.py --litellm VENV/bin/litellm

Both stand before the same stub, and take turns on one core. shoal's time is that of all its processes, with a key, a price, a budget and
its usage journal. LiteLLM has only its master key, and no database. Latency is that of the whole answer at 5 requests/s.
"""

import argparse
import contextlib
import os
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.bench.router.router import CONNECTIONS, OTHER_CORE, Server, StubbedFleet, in_turns, pin, proxy, write_request  # noqa: E402
from tests.e2e.cluster import Cluster  # noqa: E402
from tests.e2e.fleet import KEYS  # noqa: E402

TOKENS, STEP_US, RATE = 8, 1000, 5


def start_shoal(stack: contextlib.ExitStack, folder: Path, behind: int) -> Server:
    cluster = Cluster(folder, "tiny", "--nodes", 1, "--coordinators", 1, "--engine", "openai", "--url", f"http://127.0.0.1:{behind}/v1",
                      "--served-name", "tiny", "--context", "8k")
    cluster.up()
    stack.callback(cluster.down)
    cluster.shoal("price set", "tiny", "--input", "0.4", "--output", "1.6")
    cluster.shoal("budget set", "--model", "tiny", "--month", "100000")
    cluster.shoal("tenant add", "lab")
    cluster.shoal("tenant set", "lab", "--providers", "on")
    KEYS["default"] = cluster.shoal("key create", "--tenant", "lab").stdout.strip()
    supervisor = int(Path(f"/proc/{cluster.child('r1')}/stat").read_text().rpartition(")")[2].split()[1])
    return Server(supervisor, int(cluster.url.removesuffix("/v1").rpartition(":")[2]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--litellm", required=True, metavar="PROGRAM")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--model", type=Path, default=os.environ.get("SHOAL_DEMO_MODEL"), help="any GGUF, which the stub needs to start")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        fleet = StubbedFleet(folder, options.model, TOKENS, STEP_US)
        stack.callback(fleet.stop)
        gateways = {"shoal": start_shoal(stack, folder / "cluster", fleet.stub_port),
                    "litellm": stack.enter_context(proxy("litellm", options.litellm, folder, fleet.stub_port))}
        stub = Server(fleet.processes["e0"].pid, fleet.stub_port)
        for pid in (0, stub.pid):
            os.sched_setaffinity(pid, {OTHER_CORE})
        for server in gateways.values():
            pin(server.pid)
        request = write_request(folder, TOKENS, True)
        full = in_turns(gateways, options.rounds, request, CONNECTIONS, 2)
        calm = in_turns({"stub": stub, **gateways}, options.rounds, request, CONNECTIONS, 4, RATE)
    for name, figures in full.items():
        print(f"{name:8} {figures['rate']:6.0f} requests/s, {figures['cpu_us']:6.0f} µs of CPU each; "
              f"adds {calm[name]['served_p50_us'] - calm['stub']['served_p50_us']:.0f} µs at the median")


if __name__ == "__main__":
    main()
