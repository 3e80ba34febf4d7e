"""console: how soon the web console shows a large fleet, and what a viewer costs the router.

    tests/isolated .venv/bin/python tests/bench/console.py [--nodes 1000] [--models 200] [--rounds 5]

bench_agents plays the nodes, with five replicas of each model, against three real coordinators. Each round starts a real
router that has never been watched, and opens the console in a new Chromium tab with an empty cache. The time is from the
start of the navigation until a frame with all nodes has been drawn. SHOAL_BIN names the programs.
"""

import argparse
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.browser import Browser, Tab  # noqa: E402
from tests.e2e.cluster import BIN, Cluster, wait_for  # noqa: E402

WATCH = """window.shown = new Promise(done => new MutationObserver(() => {
    if (document.querySelectorAll(".map i").length == %d) requestAnimationFrame(() => setTimeout(() => done(performance.now())));
}).observe(document, {childList: true, subtree: true}))"""


def get(url: str, key: str) -> bytes:
    try:
        with urllib.request.urlopen(urllib.request.Request(url, headers={"Authorization": f"Bearer {key}"})) as answer:
            return answer.read()
    except OSError:
        return b""


def one_round(browser: Browser, folder: Path, key: str, nodes: int) -> tuple[float, float, int]:
    """Milliseconds until the nodes show, those of one refresh, and its bytes."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    router = subprocess.Popen([BIN / "shoal-router", "--identity", folder / "keys/r1.key", "--members", folder / "keys/members.json",
                               "--state", folder / "r1", "--listen", address], stderr=subprocess.DEVNULL)
    tab = Tab(browser)
    try:
        wait_for("the router", lambda: get(f"http://{address}/ui/key", key))
        tab.call("Page.enable")
        tab.call("Page.addScriptToEvaluateOnNewDocument", source=WATCH % nodes)
        tab.open(f"http://{address}/ui#key={key}")
        shown_ms = wait_for("the nodes", lambda: tab.value("window.shown"))
        began = time.monotonic()
        size = len(get(f"http://{address}/ui/fleet?list=nodes", key))
        return shown_ms, 1000 * (time.monotonic() - began), size
    finally:
        tab.close()
        router.terminate()
        router.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--models", type=int, default=200)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "keys").mkdir()
        agents = subprocess.Popen([BIN / "bench_agents", str(options.nodes), str(options.models), "3600", folder / "keys"],
                                  stdout=subprocess.PIPE, text=True)
        browser = Browser(folder / "chromium")
        try:
            assert agents.stdout is not None
            print(agents.stdout.readline(), end="")
            operator = Cluster(folder, "")
            operator.shoal("tenant add", "bench")
            key = operator.shoal("key create", "--tenant", "bench", "--scope", "view", "--timeout", 2, check=False).stdout.strip()
            shown, refresh, size = zip(*(one_round(browser, folder, key, options.nodes) for _ in range(options.rounds)), strict=True)
        finally:
            browser.close()
            (folder / "keys/members.json").unlink(missing_ok=True)
            agents.wait()
    print(f"all nodes shown: median {statistics.median(shown):.0f} ms, from {min(shown):.0f} to {max(shown):.0f} ms")
    print(f"one refresh of the list of nodes: median {statistics.median(refresh):.1f} ms, {max(size) / 1000:.0f} kB")


if __name__ == "__main__":
    main()
