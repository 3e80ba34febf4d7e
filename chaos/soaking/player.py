"""Reads a soak's script and plays it, while other threads sample the status, the batches and the processes."""
import json
import math
import re
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped, unused-ignore]

from chaos.hosts import LabError
from chaos.soaking import promises
from chaos.soaking.clients import Clients
from chaos.soaking.record import Command, Deadly, Fault, Record
from chaos.soaking.testbed import HOSTS, NODES, Testbed, gpu_of

Step = tuple[float, str, list[str]]
HOST = f"(leader|{'|'.join(HOSTS)})"
STEPS = {"shoal": r".+", "key": r".+", "client": r"\S+ \S+ r[12] \d+( plain| same| pinned| long| shared| agent| coder| hasty)?", "batch": r"\S+ r[12] \d+ \S+( \S+)?",
         "save": r"\d+", "edit": r"\d+ \S+ \S+", "drop": r"\d+ \w+", "apply": r"\d+( .+)?", "revert": r"\d+( .+)?",
         "kill": HOST, "restart": HOST, "crash": r"n[1-4]", "cut": f"{HOST}( in| out)?", "lossy": r"\d\d?", "skew": rf"{HOST} -?\d+", "heal": "",
         "fill": HOST, "gpus": "", "sick": r"n[1-4] [0-3]", "break": r"n[1-4] [0-3]", "hang": r"n[1-4]",
         "slow": r"\d+", "mute": r"n[1-4]", "deadly": r"\S+ \S+ r[12] (exit|error|hang)",
         "job": r"\S+ r[12] \d+ \S+ (exit|error|hang)",
         "wall": r"n[1-4]( r[12])?", "pause": HOST, "stall": r"n[1-4]", "plague": r"n[1-4]", "reboot": HOST, "abandon": HOST}
# Steps of seeds that only the simulator can play.
SIMULATED = ("lag", "after", "write", "backup", "restore", "leak", "spare", "end", "person", "ail", "weak", "foreign", "lose-rank")
STEPS |= dict.fromkeys(SIMULATED, ".*")
LEAP_S_MIN = 86400  # so that the times in a log tell which clock wrote them
ENDING_MAX_S = 180
THREADS_MAX = 256


def parse(text: str) -> list[Step]:
    steps = []
    for number, line in enumerate(text.splitlines(), 1):
        words = line.split("#")[0].split()
        if not words:
            continue
        if (len(words) < 2 or not re.fullmatch(r"\d+(\.\d+)?", words[0]) or words[1] not in STEPS
                or not re.fullmatch(STEPS[words[1]], " ".join(words[2:]))):
            raise LabError(f"line {number} is not a step of docs/internals/simulator.md: {line}")
        steps.append((float(words[0]), words[1], words[2:]))
    return steps


def with_vllm(text: str) -> str:
    """Of a seed's models that have no adapter, the one that it adds last moves to vLLM.

    On GPUs all do, since the stand-in driver computes nothing. The tenant `studio` and its models need the simulated server.
    """
    text = re.sub(r"(?m)^.* (foreign|studio|talk|ears)\b.*\n", "", text)
    if re.search(r"(?m)^0 gpus$", text):
        return re.sub(r" model add \S+", r"\g<0> --engine vllm", text)
    names = dict.fromkeys(re.findall(r" model add \S+\.gguf --name (\S+)", text))
    free = [name for name in names if f"--base {name}" not in text]
    if not free or "--engine" in text:
        return text
    text = re.sub(r"( deadly \S+| job \S+ \S+ \d+) \S+", rf"\1 {free[-1]}", text)
    return re.sub(rf" model add \S+ --name {re.escape(free[-1])}(?!\S)", r"\g<0> --engine vllm --stall-s 15", text)


class Skipped(Exception):
    """Why a step can't be played."""


class Player:
    def __init__(self, testbed: Testbed, record: Record) -> None:
        self.testbed, self.record = testbed, record
        self.clients = Clients(testbed, record)
        self.pool = ThreadPoolExecutor(THREADS_MAX)
        self.asking: list[Future[None]] = []
        self.stops: dict[tuple[str, str, str], threading.Event] = {}
        self.marks: dict[str, int] = {}
        self.is_over, self.cancels = threading.Event(), False

    def play(self, steps: list[Step], length_s: float) -> None:
        samplers = [self.pool.submit(self.repeat, every_s, look) for every_s, look in (
            (1, self.sample_status), (5, self.sample_resources), (2, lambda: self.clients.follow_batches(self.cancels)))]
        try:
            self.sample_export()
            try:
                for step in steps:
                    self.step(*step)
                time.sleep(max(length_s - self.record.now(), 0))
            except KeyboardInterrupt:
                self.record.skipped.append("the rest of the script (interrupted)")
            self.finish()
        finally:
            for stop in (self.is_over, *self.stops.values()):
                stop.set()
        for sampler in samplers:
            sampler.result()
        self.record.end = self.record.now()
        for job in (one for one in self.record.deadlies if one.lines):
            job.kills = self.testbed.kills(job.prompt)
            job.end = next((batch.end for batch in self.record.batches if batch.begin >= job.begin), job.begin)
        self.record.log = sorted(self.testbed.log(self.record.start), key=lambda line: line[0])

    def step(self, at_s: float, verb: str, words: list[str]) -> None:
        time.sleep(max(at_s - self.record.now(), 0))
        self.record.late_s = max(self.record.late_s, self.record.now() - at_s)
        print(f"{self.record.now():7.1f} {verb} {' '.join(words)}", flush=True)
        words = [word.replace("/models/", f"{self.testbed.models}/") for word in words]
        try:
            if verb in SIMULATED or (verb == "client" and (words[-1] in ("agent", "coder", "hasty") or words[0] == "lab")):
                raise Skipped("only the simulator plays it")
            if verb in ("kill", "restart", "crash", "cut", "lossy", "mute", "wall", "pause", "stall", "plague", "reboot"):
                self.fault(verb, *words)
            else:
                getattr(self, f"do_{verb}")(*words)
        except Skipped as why:
            self.record.skipped.append(f"{verb} ({why})")

    def finish(self) -> None:
        """Clients go on while the cluster recovers. Then all traffic ends, so that the bill stands still."""
        record = self.record
        print(f"{record.now():7.1f} waiting for everything to end", flush=True)
        self.do_heal()
        self.wait(record.settle_s + 5, lambda: all(one.end == math.inf for one in record.faults_during(record.now() - 5, math.inf)))
        self.sample_export()
        healed = record.now()

        def has_ended() -> bool:
            record.unfinished = promises.unfinished(record, healed)
            return not record.unfinished

        def is_billed() -> bool:
            record.cost = (self.ask("cost", "--by", "tenant", "--since", "30d") or {}).get("rows")
            return not promises.charges(record).breaches

        self.wait(ENDING_MAX_S, has_ended)
        for stop in self.stops.values():
            stop.set()
        for client in self.asking:
            client.result()
        self.cancels = True
        if not self.wait(60, lambda: not promises.open_batches(record)):
            record.unfinished += [f"batch {batch.id} could not be cancelled" for batch in promises.open_batches(record)]
        time.sleep(3)  # routers report once a second, and a charge too many must have time to arrive
        self.wait(30, is_billed)

    def wait(self, seconds: float, check: Callable[[], bool]) -> bool:
        deadline = self.record.now() + seconds
        while not (holds := check()) and self.record.now() < deadline:
            time.sleep(1)
        return holds

    # ---- samples

    def repeat(self, every_s: float, look: Callable[[], None]) -> None:
        look()
        while not self.is_over.wait(every_s):
            look()

    def ask(self, *words: str) -> Any:
        code, out, _ = self.testbed.shoal(*words, "-o", "json")
        return json.loads(out) if code == 0 else None

    def sample_status(self) -> None:
        if status := self.ask("status"):
            self.record.statuses.append((self.record.now(), status))
            for node in {row["node"] for row in promises.replicas(status) if row["state"] == "ready"} & self.testbed.plagued:
                self.testbed.crash(node)

    def sample_export(self) -> None:
        code, out, _ = self.testbed.shoal("export")
        self.record.exports.append((self.record.now(), (yaml.safe_load(out) or {}) if code == 0 else None))

    def sample_resources(self) -> None:
        for measure, owner, value in self.testbed.resources():
            self.record.resources.setdefault(measure, {}).setdefault(owner, []).append((self.record.now(), value))

    # ---- steps

    def run(self, *words: str) -> Command:
        begin = self.record.now()
        code, out, err = self.testbed.shoal(*words)
        self.record.commands.append(Command(begin, self.record.now(), list(words), code, out, err))
        if code not in (0, 3):
            print(f"        exit {code}: {promises.last_line(err)}", flush=True)
        return self.record.commands[-1]

    def do_shoal(self, *words: str) -> Command:
        command = self.run(*words)
        self.sample_export()
        return command

    def do_key(self, tenant: str, *flags: str) -> None:
        if key := self.run("key", "create", "--tenant", tenant, *flags).out.strip():
            self.clients.keys[tenant] = key

    def do_client(self, tenant: str, model: str, router: str, every_ms: str, kind: str = "plain") -> None:
        self.stops.pop((tenant, model, router), threading.Event()).set()
        if int(every_ms) > 0:
            stop = self.stops[tenant, model, router] = threading.Event()
            self.asking.append(self.pool.submit(self.clients.keep_asking, tenant, model, router, int(every_ms) / 1000, kind, stop))

    def poison(self, tenant: str, model: str, how: str, lines: int = 0) -> Deadly:
        if promises.setting(self.record.exports[-1][1], "models", model, "engine") != "vllm":
            raise Skipped("only the stand-in for vLLM dies of a prompt")
        self.record.deadlies.append(Deadly(self.record.now(), model, tenant=tenant, lines=lines, prompt=self.testbed.poison(how)))
        return self.record.deadlies[-1]

    def do_deadly(self, tenant: str, model: str, router: str, how: str) -> None:
        deadly = self.poison(tenant, model, how)
        self.asking.append(self.pool.submit(self.clients.insist, tenant, router, deadly.prompt, deadly))

    def do_job(self, tenant: str, router: str, lines: str, model: str, how: str) -> None:
        self.clients.submit(tenant, router, int(lines), [model], self.poison(tenant, model, how, int(lines)).prompt)

    def do_batch(self, tenant: str, router: str, lines: str, *models: str) -> None:
        self.clients.submit(tenant, router, int(lines), list(models))

    def do_save(self, number: str) -> None:
        export, history = self.run("export"), self.ask("history", "--last", "1")
        if export.code != 0 or not history:
            raise Skipped("no leader answered")
        self.marks[number] = history[0]["index"]
        self.saved(number).write_text(export.out)

    def saved(self, number: str) -> Path:
        if number not in self.marks:
            raise Skipped("nothing was saved")
        return self.testbed.folder / f"fleet-{number}.yaml"

    def do_edit(self, number: str, old: str, new: str) -> None:
        self.saved(number).write_text(self.saved(number).read_text().replace(old, new))

    def do_drop(self, number: str, section: str) -> None:
        self.saved(number).write_text(re.sub(rf"(?m)^{section}:.*\n( .*\n)*", "", self.saved(number).read_text()))

    def do_apply(self, number: str, *flags: str) -> None:
        file = str(self.saved(number))
        plan = ["plan", file, *{"--prune"}.intersection(flags)]
        before, apply = self.run(*plan), self.do_shoal("apply", file, *flags)
        has_waited = apply.code == 0 and {"--detach", "-d"}.isdisjoint(flags)
        self.record.applies.append((before, apply, self.run(*plan) if has_waited else None))

    def do_revert(self, number: str, *flags: str) -> None:
        self.saved(number)
        self.do_shoal("revert", str(self.marks[number]), "--yes", "--timeout=10", *flags)

    def fault(self, kind: str, target: str, *detail: str) -> None:
        target = (self.ask("status") or {}).get("leader", "") if target == "leader" else target
        if not target:
            raise Skipped("there was no leader")
        fault = Fault(self.record.now(), kind, target, detail="".join(detail))
        self.record.faults.append(fault)
        getattr(self.testbed, kind)(target, *detail)
        if kind in ("restart", "crash", "reboot"):
            fault.end = self.record.now()

    def do_slow(self, seconds: str) -> None:
        self.testbed.script(load_s=int(seconds))

    def do_gpus(self) -> None:
        """The testbed has started with them."""

    def do_sick(self, node: str, gpu: str) -> None:
        """What runs there goes on, so this excuses no failure."""
        self.testbed.gpus.set(gpu_of(node, gpu), ecc=1)

    def do_break(self, node: str, gpu: str) -> None:
        self.record.faults.append(Fault(self.record.now(), "break", node))
        self.testbed.break_gpu(node, gpu_of(node, gpu))

    def do_hang(self, *_: str) -> None:
        raise Skipped("the lab's hosts share a driver")

    def do_skew(self, host: str, seconds: str) -> None:
        if int(seconds) < LEAP_S_MIN:
            raise Skipped("a clock in the lab can only leap ahead, by a day or more")
        self.fault("skew", host, seconds)

    def do_fill(self, host: str) -> None:
        if host not in NODES:
            raise Skipped("the lab's routers share a disk")
        self.fault("fill", host)

    def do_abandon(self, host: str) -> None:
        self.record.abandoned.append(host)

    def do_heal(self) -> None:
        self.testbed.heal(self.record.abandoned)
        for fault in self.record.faults:
            if fault.target not in self.record.abandoned or fault.kind == "break":
                fault.end = min(fault.end, self.record.now())
