"""The cluster in front of the server under test."""

import contextlib
import json
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

from tests.conformance.answers import Endpoint
from tests.e2e.cluster import Cluster, is_alive, wait_for


class Front(Cluster):
    """`port` is that of a server of this kind, or of a tap."""

    def __init__(self, folder: Path, model: Path, kind: str, port: int):
        super().__init__(folder, model, "--coordinators=1", "--nodes=1", f"--engine={kind}", f"--url=http://127.0.0.1:{port}", "--pass=chat",
                         "--engine-dial=127.0.0.1")
        self.kind = kind

    @contextlib.contextmanager
    def running(self) -> Iterator["Front"]:
        self.up()
        try:
            yield self
        finally:
            self.down()

    def endpoint(self, model: str) -> Endpoint:
        def is_ready() -> bool:
            with contextlib.suppress(OSError):
                return self.get(f"/ready?model={model}")[0] == 200
            return False

        wait_for(f"the router to serve {model}", is_ready)
        return Endpoint(urllib.parse.urlsplit(self.url).port or 0, model, self.api_key)

    def attach(self, name: str, port: int, *options: str) -> Endpoint:
        """Attaches the server as a new model, so that shoal probes it again."""
        self.shoal("model add", self.model, f"--name={name}", f"--engine={self.kind}", f"--url=http://127.0.0.1:{port}", *options)
        return self.endpoint(name)

    def remove(self, name: str) -> None:
        self.shoal("model remove", name, "--yes")

    def processes(self, *endpoints: Endpoint) -> dict[str, int]:
        """The IDs of the coordinator, the router, the agent and the engines of these models, by name."""
        children = {name: child["pid"] for name, child in json.loads((self.folder / "children.json").read_text()).items()}
        engines = {one["running"]["replica"]: one["pid"] for one in json.loads((self.folder / "n1/agent.json").read_text())["engines"] if one["pid"]}
        return children | {name: pid for name, pid in engines.items() if any(name.startswith(one.model + "/") for one in endpoints)}


def dead_of(processes: dict[str, int]) -> list[str]:
    return [name for name, pid in processes.items() if not is_alive(pid)]
