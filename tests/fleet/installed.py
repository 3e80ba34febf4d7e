"""A cluster as docs/guides/install/systemd.md builds it under systemd: hosts that boot (chaos/fleet), shoal's package on each of them, keys
from a cluster that `shoal up` has made, and units. Nothing else starts a program.
"""

import asyncio
import contextlib
import json
import shutil
import subprocess
import sys
import threading
import types
import urllib.parse
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, ROOT, wait_for
from tests.e2e.streams import Run, requests_of

sys.path.insert(0, str(ROOT / "chaos"))
from booted import Fleet  # noqa: E402

UNITS = {"c": "coordinator", "r": "router", "n": "worker"}
PLACES = {"c1": "h1", "c2": "h2", "c3": "h3", "r1": "h1", "r2": "h2", "n1": "h2", "n2": "h3"}
MODEL = "/srv/models/tiny.gguf"
KEYS = "/srv/operator/keys"  # the operator's, on h1
STREAMS = 16


def make_package(folder, *options):
    subprocess.run(["cpack", "--config", BIN.parent / "CPackConfig.cmake", "-G", "DEB", "-B", folder, "-D", "CPACK_COMPONENTS_ALL=shoal",
                    *options], check=True, stdout=subprocess.DEVNULL)
    return next(folder.glob("shoal_*.deb"))


def built_release(release):
    """The folder that tests/older has for it. Skips the test in a clone without its commit."""
    done = subprocess.run([ROOT / "tests/older", release], capture_output=True, text=True, check=False)
    if done.returncode == 77:
        pytest.skip(done.stderr.strip())
    assert done.returncode == 0, done.stderr
    return Path(done.stdout.strip())


def make_keys(folder, model):
    """Of a cluster that `shoal up` has made, with its coordinators' addresses on the hosts."""
    seed = folder / "seed"
    subprocess.run([BIN / "shoal", "up", "--dir", seed, "--model", model, "--nodes", "2", "--routers", "2"], check=True,
                   capture_output=True)
    subprocess.run([BIN / "shoal", "down", "--dir", seed], check=True, capture_output=True)
    members = json.loads((seed / "keys/members.json").read_text())
    for member in members["coordinators"]:
        member["endpoint"] = f"tcp://{PLACES[member['name']]}:7401"
    (seed / "keys/members.json").write_text(json.dumps(members))
    return seed / "keys"


class Installed(Fleet):
    routers = [host for name, host in PLACES.items() if name[0] == "r"]

    def build(self, package, keys, model):
        self.up(sorted(set(PLACES.values())))
        for host in self.hosts:
            self.install(host, package)
            assert self.on(host, "systemctl", "list-units", "--no-legend", "shoal*") == ""  # installing starts nothing
            for folder in ("/etc/shoal", KEYS, "/srv/models"):
                self.file_of(host, folder).mkdir(parents=True, exist_ok=True)
            shutil.copy(model, self.file_of(host, MODEL))
            shutil.copy(keys / "members.json", self.file_of(host, "/etc/shoal"))
        for name in ("operator.key", "members.json"):
            shutil.copy(keys / name, self.file_of("h1", KEYS))
        for name, host in PLACES.items():
            self.configure(name, host, keys)
        for name in PLACES:
            self.control(name, "enable", "--now", "--no-block")
        for name in PLACES:
            self.wait_active(name)
        self.shoal("model", "add", MODEL, "--replicas", "2")
        self.shoal("tenant", "add", "team")
        self.api_key = self.shoal("key", "create", "--tenant", "team").strip()
        return self

    def configure(self, name, host, keys):
        etc, unit = self.file_of(host, "/etc/shoal"), UNITS[name[0]]
        example = self.file_of(host, f"/usr/share/doc/shoal/examples/{unit}.conf").read_text()
        if any(other[0] == "n" and its == host for other, its in PLACES.items()):
            example = example.replace("election-ms = 200", "election-ms = 300").replace("heartbeat-ms = 25", "heartbeat-ms = 50")
        example = example.replace("#plain-http = true", "plain-http = true").replace("listen = 127.0.0.1:8000", "listen = 0.0.0.0:8000")
        (etc / f"{unit}.conf").write_text(example.replace("\nhost = 127.0.0.1\n", f"\nhost = {host}\n"))
        shutil.copy(keys / f"{name}.key", etc / f"{unit}.key")

    # ---- programs, by their names in members.json

    def control(self, name, verb, *options):
        return self.on(PLACES[name], "systemctl", verb, *options, f"shoal-{UNITS[name[0]]}")

    def property(self, name, key):
        return self.control(name, "show", "--value", f"--property={key}").strip()

    def wait_active(self, name):
        try:
            wait_for(f"{name} to be started", lambda: self.property(name, "ActiveState") == "active", 120)
        except AssertionError as missing:
            raise AssertionError(f"{missing}\n{self.journal(PLACES[name])}") from None

    def engines(self, host):
        with contextlib.suppress(Exception):
            return self.on(host, "pgrep", "--exact", "shoal-engine").split()
        return []

    def journal(self, host):
        return self.on(host, "journalctl", "--unit=shoal-*", "--no-pager", "--output=cat", "--lines=40")

    # ---- the operator

    def shoal(self, *words):
        return self.on("h1", "shoal", *words, "--dir", "/srv/operator")

    def wait_ready(self, replicas=2):
        def ready():
            rows = json.loads(self.shoal("status", "--timeout", "30", "-o", "json"))["rows"]
            ready = sum(row["role"] == "replica" and row["state"] == "ready" for row in rows)
            return ready == replicas and all(self.engines(PLACES[name]) for name in PLACES if name[0] == "n")

        wait_for(f"{replicas} ready replicas", ready, 120)


class Load:
    """16 streams of known text, all the time between `with` and its end, through the routers as a load balancer picks them:
    one that says it is ready, and another where a connection is refused."""

    def __init__(self, cluster, urls=None, probe="/ready"):
        urls = urls or [f"http://{cluster.hosts[host]}:8000/v1" for host in cluster.routers]
        self.probe, self.avoided, self.open = probe, None, {url: 0 for url in urls}
        self.targets = [types.SimpleNamespace(url=url, api_key=cluster.api_key, model_name="tiny") for url in urls]
        self.requests = list(requests_of(self.targets[0], STREAMS))
        self.known = asyncio.run(Run(self.targets[0], self.requests).all()).texts
        self.answered, self.wrong, self.over = 0, [], False

    def __enter__(self):
        self.thread = threading.Thread(target=lambda: asyncio.run(self.all()))
        self.thread.start()
        self.wait_answered(1)
        return self

    def __exit__(self, kind, *_):
        if kind is None:
            self.wait_answered(STREAMS)  # begun after all that was done to the cluster
        self.over = True
        self.thread.join()
        assert kind is not None or not self.wrong, "\n".join(self.wrong)

    def wait_answered(self, more):
        goal = self.answered + more
        wait_for("streams to end", lambda: self.answered >= goal or self.wrong, 120)

    def avoid(self, url):
        """Gives a router nothing new, as a load balancer is told, and waits until it has nothing left; None: all may have it."""
        self.avoided = url
        wait_for("the router's last stream", lambda: not self.open.get(url), 120)

    async def all(self):
        await asyncio.gather(*(self.repeat(number) for number in range(STREAMS)))

    async def repeat(self, number):
        while not self.over and len(self.wrong) < STREAMS:
            try:
                target = await self.pick(number)
                self.open[target.url] += 1
                try:
                    answer = await Run(target, []).one(self.requests[number])
                finally:
                    self.open[target.url] -= 1
                text, _ = Run(target, []).read(answer)
                if text != self.known[number]:
                    self.wrong.append(f"stream {number} differs")
            except ConnectionRefusedError:
                continue
            except (AssertionError, OSError) as error:
                self.wrong.append(f"stream {number}: {str(error)[:500]}")
            self.answered += 1

    async def pick(self, number):
        """Half of the streams prefer either router."""
        for target in (self.targets * 2)[number % 2:][:2] * 600:
            parts = urllib.parse.urlsplit(target.url)
            with contextlib.suppress(OSError):
                reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
                writer.write(f"GET {self.probe} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
                answer = await reader.read()
                writer.close()
                if answer.startswith(b"HTTP/1.1 200 ") and target.url != self.avoided:
                    return target
            await asyncio.sleep(0.05)
        raise AssertionError("no router is ready")
