"""A fleet whose models sleep, and whose nodes a script powers on and off."""

import contextlib
import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import openai

from tests.e2e.cluster import BIN, Cluster, is_alive, wait_for
from tests.e2e.services import Host, Service

MEMORY_MIB, POOL_TOKENS = 200, 360_000  # room for one engine, also with what a sanitizer adds to it
# Starts and stops real agents, as IPMI would their machines. They boot while the file `booting` exists. Nothing answers for n3.
POWER = """#!/bin/sh
cd "{folder}"
echo "$1 $2" >> switched
[ "$1 $2" = "on n3" ] && {{ echo "no route to the BMC of n3"; exit 1; }}
if [ "$1" = off ]; then
    [ ! -e "$2.pid" ] || kill "$(cat "$2.pid")"
    rm -f "$2.pid"
elif [ ! -e "$2.pid" ]; then
    setsid -f sh -c 'echo $$ > "$1.pid"; while [ -e booting ]; do sleep 0.05; done
                     exec "{worker}" --config "$1.conf"' sh "$2" >> "$2.log" 2>&1
    until [ -s "$2.pid" ]; do sleep 0.01; done
fi
"""


class Fleet:
    """Programs as a service manager runs them. Each node has room for one of the tiny models, and fetches its files."""

    def __init__(self, folder: Path, model: Path, nodes: int, coordinators: int) -> None:
        self.folder, self.model, self.host = folder, model, Host(folder, coordinators)
        self.names = [f"n{number}" for number in range(1, nodes + 1)]
        self.operator = Cluster(folder / "operator", "")
        self.routers = [self.host.router]
        self.workers: list[Service] = []  # as first started
        self.program = folder / "power"
        self.program.write_text(POWER.format(folder=folder, worker=BIN / "shoal-worker"))
        self.program.chmod(0o755)

    def start(self) -> None:
        host, folder = self.host, self.folder
        host._add("operators", "operator")
        for name in self.names[1:]:
            host._add("nodes", name)
        keys = folder / "operator/keys"
        keys.mkdir(parents=True)
        for path in (keys / "members.json", folder / "members.json"):
            path.write_text(json.dumps(host.members))
        (folder / "operator.key").rename(keys / "operator.key")
        for coordinator in host.coordinators:
            coordinator.write(power_program=self.program, power_idle_s=1, down_ms=1500)
            coordinator.start()
        for router in self.routers:
            router.start()
        for name in self.names:
            worker = Service(folder, name, no_preflight="true", on_term="stop", models_keep_s=1, memory_mib=MEMORY_MIB,
                             models_spare_mib=0)
            worker.start()
            (folder / f"{name}.pid").write_text(str(worker.process.pid))
            self.workers.append(worker)
        wait_for("all nodes", lambda: len(self.operator.rows("node")) == len(self.names))
        self.shoal("tenant add", "team")
        self.key = self.shoal("key create", "--tenant", "team").stdout.strip()
        self.url = f"http://{host.router.options['listen']}"

    def stop(self) -> None:
        for router in self.routers:
            router.stop()
        self.host.stop()
        for path in self.folder.glob("n*.pid"):
            pid = int(path.read_text())
            if is_alive(pid):
                os.kill(pid, signal.SIGTERM)
                wait_for(f"the end of {path.stem}", lambda pid=pid: not is_alive(pid))
        for worker in self.workers:
            worker.stop()

    def shoal(self, command: str, *words: object, check: bool = True) -> Any:
        return self.operator.shoal(command, *words, "--timeout", 120, check=check, timeout=200)

    def add(self, name: str, *words: object) -> None:
        self.shoal("model add", f"/nowhere/{self.model.name}", "--from", self.model.parent, "--name", name, "--replicas", "0..1",
                   "--pool-tokens", POOL_TOKENS, *words)

    def resting(self) -> dict[str, Any]:
        return {row["model"]: row for row in (self.operator.status() or {"resting": []})["resting"]}

    def await_rest(self, model: str) -> None:
        wait_for(f"{model} to rest", lambda: self.resting().get(model, {}).get("state") == "resting"
                 and not any(row["model"] == model for row in self.operator.rows("replica").values()))

    def await_nodes(self, **states: str) -> None:
        wait_for(f"nodes {states}", lambda: states.items() <= {name: row["state"] for name, row in self.operator.rows("node").items()}.items())

    def client(self, key: str | None = None) -> openai.OpenAI:
        return openai.OpenAI(base_url=f"{self.url}/v1", api_key=key or self.key, max_retries=0, timeout=120)

    def ask(self, model: str, key: str | None = None) -> str:
        return self.client(key).completions.create(model=model, prompt="The small fish", max_tokens=8, temperature=0).choices[0].text


@contextlib.contextmanager
def running(fleet: Fleet) -> Iterator[Fleet]:
    try:
        fleet.start()
        yield fleet
    finally:
        fleet.stop()
