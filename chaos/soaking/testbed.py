"""The soak's cluster in a lab of hosts: its models, commands, faults, processes and logs."""
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import uuid
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

from chaos.hosts import Lab, LabError
from chaos.soaking.record import ROUTERS
from tests.cluster import models
from tests.e2e.cluster import BIN
from tests.support import fake_gpus, scripted_server

NODES = ["n1", "n2", "n3", "n4"]
HOSTS = ["c1", "c2", "c3", *ROUTERS, *NODES]
PORT = 8000
NODE_GPUS = 4
COMMAND_MAX_S = 90
LOG_FIELD = re.compile(r'(\w+)=("(?:[^"\\]|\\.)*"|\S*)')
LOG_EVENTS = re.compile(r" event=(request|ended|engine_exited|engine_fenced) ")


def gpu_of(node: str, gpu: str) -> int:
    """`shoal up` deals the machine's GPUs to its nodes."""
    return NODES.index(node) * NODE_GPUS + int(gpu)


class Testbed:
    def __init__(self, folder: Path, has_gpus: bool = False) -> None:
        self.folder, self.cluster, self.models = folder, folder / "cluster", folder / "models"
        self.lab = Lab(folder)
        self.hurt: set[str] = set()
        self.has_gpus, self.gpus = has_gpus, fake_gpus.FakeGpus(folder / "gpus", BIN)
        self.full: set[str] = set()
        self.plagued: set[str] = set()
        self.leaps_s = {0}
        self.broken: list[str] = []
        self.poisons: dict[str, str] = {}

    def up(self) -> None:
        models.write(self.models)
        vllm = scripted_server.install(self.folder, "vllm")
        self.lab.up(HOSTS, os.getpid())
        for host in HOSTS:  # agents copy no files to a disk as small as the lab's
            self.resize(host)
        self.lab.write_hosts(self.cluster, self.folder)
        flags = [f"--router-label={router}:{label}" for router, label in ROUTERS.items()]
        self.gpus.set(fake_gpus.DRIVER, count=len(NODES) * NODE_GPUS)
        flags += ["--device=cuda", "--engine=vllm"] if self.has_gpus else []
        for words in (["up", f"--model={self.models}/a.gguf", f"--nodes={len(NODES)}", "--replicas=1", f"--routers={len(ROUTERS)}",
                       f"--port={PORT}", f"--engine-path=vllm={vllm}", "--timeout=180", *flags], ["model", "remove", "a", "--yes"]):
            code, _, err = self.shoal(*words)
            if code != 0:
                raise LabError(f"shoal {words[0]} failed; logs are in {self.cluster}/logs:\n{err}")

    def down(self) -> None:
        for node in NODES if self.lab.alive else []:  # the hosts' disks go with the lab
            for log in self.lab.disk(node).glob("jobs/*/engine.log"):
                with contextlib.suppress(OSError):
                    shutil.copy(log, self.cluster / "logs" / f"{node}.{log.parent.name}.engine")
        self.lab.down()

    def shoal(self, *words: str) -> tuple[int, str, str]:
        """Exit code, output and errors. One that takes too long is interrupted, and ends with 124."""
        done = subprocess.run([*self.lab.inside(), "timeout", "--foreground", str(COMMAND_MAX_S), BIN / "shoal", *words],
                              capture_output=True, text=True, errors="replace", check=False, stdin=subprocess.DEVNULL,
                              env={**os.environ, **(self.gpus.environment if self.has_gpus else {}), "SHOAL_DIR": str(self.cluster)})
        return done.returncode, done.stdout, done.stderr

    def address(self, router: str) -> tuple[str, int]:
        return self.lab.hosts[router], PORT + list(ROUTERS).index(router)

    # ---- faults

    def kill(self, host: str) -> None:
        (self.folder / f"{host}.down").touch()
        self.lab.fault(host, "pause")  # or an agent could replace an engine before its own turn
        self.lab.fault(host, "kill")

    def restart(self, host: str) -> None:
        self.kill_programs(host, "shoal-coordinator", "shoal-router", "shoal-worker")

    def reboot(self, host: str) -> None:
        (self.folder / f"{host}.boot").write_text(f"export SHOAL_BOOT_ID={uuid.uuid4().hex}\n")
        self.lab.fault(host, "pause")
        self.lab.fault(host, "kill")

    def skew(self, host: str, seconds: str) -> None:
        """A program reads its clock's offset when it starts."""
        self.leaps_s.add(int(seconds))
        (self.folder / f"{host}.clock").write_text(f"export SHOAL_CLOCK_AHEAD_S={int(seconds)}\n")
        self.restart(host)

    def pause(self, host: str, program: str = "") -> None:
        self.hurt.add(host)
        self.lab.fault(host, "pause", program)

    def stall(self, node: str) -> None:
        self.pause(node, "shoal-engine")

    def plague(self, node: str) -> None:
        """The player crashes its engines whenever one is ready."""
        self.plagued.add(node)

    def fill(self, node: str) -> None:
        self.full.add(node)
        self.resize(node, shutil.disk_usage(self.lab.disk(node)).used + 2**20)
        self.hurt.add(node)
        self.lab.fault(node, "full")

    def resize(self, host: str, size: int = 4 * 2**30) -> None:
        self.lab.run(None, "mount", "-o", f"remount,size={size}", self.cluster / host)

    def wall(self, node: str, router: str = "") -> None:
        self.hurt.add(node)
        for one in [router] if router else ROUTERS:
            self.lab.fault(node, "cut", one)

    def mute(self, node: str) -> None:
        (self.folder / f"{node}.down").touch()
        self.restart(node)

    def crash(self, node: str) -> None:
        self.kill_programs(node, "shoal-engine")

    def kill_programs(self, host: str, *programs: str) -> None:
        for pid, line in self.lab.processes(host).items():
            if line.split(" ")[0].endswith(programs):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)

    def break_gpu(self, node: str, gpu: int) -> None:
        """Its servers die, and no new one starts there. The driver reports nothing."""
        self.broken.append(fake_gpus.uuid(gpu))
        self.script(sick_gpus=self.broken)
        for pid in self.lab.processes(node):
            with contextlib.suppress(OSError):
                if f"CUDA_VISIBLE_DEVICES={self.broken[-1]}\0".encode() in Path(f"/proc/{pid}/environ").read_bytes():
                    os.kill(pid, signal.SIGKILL)

    def script(self, **keys: object) -> None:
        """Changes these keys of the scripted server, and keeps the others."""
        path = self.folder / "script.json"
        scripted_server.script(self.folder, **{**(json.loads(path.read_text()) if path.exists() else {}), **keys})

    def cut(self, host: str, direction: str = "") -> None:
        """From the other hosts and the operator. Clients still reach a router."""
        self.hurt.add(host)
        for chain, side in (("input", "saddr"), ("output", "daddr")):
            if chain.startswith(direction):
                self.lab.rules(host, {chain: side}, None, f"ip {side} != 10.{self.lab.subnet}.255.254 drop")

    def lossy(self, percent: str) -> None:
        """Of the packets between hosts; TCP turns that into delays and broken connections."""
        self.hurt.update(HOSTS)
        for host in HOSTS:
            self.lab.rules(host, {"input": "saddr"}, None,
                           f"ip saddr 10.{self.lab.subnet}.0.0/24 numgen random mod 100 < {percent} drop")

    def poison(self, how: str) -> str:
        """A new prompt that kills the stand-in for vLLM."""
        prompt = f"☠{'🐟'.join(str(len(self.poisons)))}☠"
        self.poisons[prompt] = how
        self.script(deadly=self.poisons)
        return prompt

    def kills(self, prompt: str) -> int:
        deaths = self.folder / "deaths"
        return deaths.read_text().split().count(prompt) if deaths.exists() else 0

    def heal(self, abandoned: list[str]) -> None:
        self.broken.clear()
        self.script(sick_gpus=[])
        for gpu in range(len(NODES) * NODE_GPUS):
            self.gpus.set(gpu)
        for host in set(HOSTS).difference(abandoned):
            if host in self.full:
                self.resize(host)
            if host in self.hurt:
                self.lab.fault(host, "clear")
            for hosts in (self.hurt, self.full, self.plagued):
                hosts.discard(host)
            if (clock := self.folder / f"{host}.clock").exists():
                clock.unlink()
                self.restart(host)
            (self.folder / f"{host}.down").unlink(missing_ok=True)

    # ---- observations

    def resources(self) -> Iterator[tuple[str, str, float]]:
        """Measure, owner and value. Memory leaves out mapped files and KV pools, whose sizes are fixed."""
        for host in HOSTS:
            yield "Disk (MiB)", host, shutil.disk_usage(self.lab.disk(host)).used / 2**20
            for pid in self.lab.processes(host):
                with contextlib.suppress(OSError, KeyError):  # it has ended meanwhile
                    facts = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
                    program = Path(f"/proc/{pid}/exe").readlink().name
                    if program.startswith("shoal-"):
                        yield "Memory (MiB)", f"{host} {program} {pid}", int(facts["RssAnon"].split()[0]) / 1024
                        yield "Descriptors", f"{host} {program} {pid}", len(os.listdir(f"/proc/{pid}/fd"))

    def log(self, start: float) -> Iterator[tuple[float, str, dict[str, str]]]:
        for path in self.cluster.glob("logs/*.log*"):
            for line in filter(LOG_EVENTS.search, path.read_text(errors="replace").splitlines()):
                fields = {name: value.strip('"') for name, value in LOG_FIELD.findall(line)}
                at = datetime.fromisoformat(fields["ts"].replace("Z", "+00:00")).timestamp() - start
                yield min((at - leap_s for leap_s in self.leaps_s), key=abs), path.name.split(".")[0], fields
