"""How soon the web console shows a fleet, whose nodes bench_agents plays against three real coordinators.

Each round starts a router that has never been watched, and opens a new Chromium tab with an empty cache. The time is from the
start of the navigation until a frame with all nodes has been drawn.
"""

import contextlib
import functools
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.bench.sweep.rows import Client, Row, beside
from tests.e2e.browser import Browser, Tab
from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.support.gateways import unused_port

WATCH = """window.shown = new Promise(done => new MutationObserver(() => {
    if (document.querySelectorAll(".map i").length == %d) requestAnimationFrame(() => setTimeout(() => done(performance.now())));
}).observe(document, {childList: true, subtree: true}))"""


def knows(url: str, key: str) -> bool:
    with contextlib.suppress(OSError, AssertionError):
        return bool(Client(url, key).send("/ui/key"))
    return False


def seconds_to_show(browser: Browser, folder: Path, key: str, path: str, nodes: int) -> float:
    address = f"127.0.0.1:{unused_port()}"
    words = [BIN / "shoal-router", "--identity", folder / "keys/r1.key", "--members", folder / "keys/members.json", "--state", folder / "r1"]
    with subprocess.Popen([*words, "--listen", address], stderr=subprocess.DEVNULL) as router, contextlib.closing(Tab(browser)) as tab:
        try:
            wait_for("the router", lambda: knows(f"http://{address}", key))
            tab.call("Page.enable")
            tab.call("Page.addScriptToEvaluateOnNewDocument", source=WATCH % nodes)
            tab.open(f"http://{address}{path}")
            return float(wait_for("the nodes", lambda: tab.value("window.shown"))) / 1000
        finally:
            router.terminate()


def time_fleet(browser: Browser, folder: Path, nodes: int) -> Row:
    (folder / "keys").mkdir(parents=True)
    with subprocess.Popen([BIN / "bench_agents", str(nodes), str(nodes // 5), "3600", folder / "keys"], stdout=subprocess.PIPE) as agents:
        try:
            assert agents.stdout is not None and agents.stdout.readline(), "bench_agents did not start"
            operator = Cluster(folder, "")
            operator.shoal("tenant add", "bench")
            key = operator.shoal("key create", "--tenant", "bench", "--scope", "view", "--timeout", 2, check=False).stdout.strip()
            show = functools.partial(seconds_to_show, browser, folder, key)
            return beside(f"The console with {nodes:,} nodes", lambda: show(f"/ui#key={key}", nodes), {"an empty page": lambda: show("/version", 0)}, is_floor=True)
        finally:
            (folder / "keys/members.json").unlink(missing_ok=True)  # which ends bench_agents


def measure(folder: Path, _has: dict[str, str]) -> Iterator[Row]:
    with contextlib.closing(Browser(folder / "chromium")) as browser:
        yield from (time_fleet(browser, folder / str(nodes), nodes) for nodes in (10, 1000))
