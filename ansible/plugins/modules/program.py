#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Runs one of shoal's programs under systemd, as its files are now, and says why when it does not come up.

Whether a program has to start again is read off its process, not off what this run of a playbook has changed: so a run that
broke off is made up for by the next one.
"""

from __future__ import annotations

import datetime
import json
import os
import time
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import ETC, FURTHER_ROUTERS, ask

DOCUMENTATION = """
module: program
short_description: Run or stop one of shoal's programs
description:
  - Starts a program that does not run, and waits until it is ready. One that runs with older settings, or from an older
    package, is started again; a router hands its clients over to its successor.
  - A coordinator is started again only once the others have a quorum without it, and then has to find the leader.
options:
  name:
    description: The program.
    type: str
    choices: [coordinator, router, worker, api,
      router@2, router@3, router@4, router@5, router@6, router@7, router@8, router@9,
      router@10, router@11, router@12, router@13, router@14, router@15, router@16]
    required: true
  state:
    description: C(stopped) also stops a worker's engines.
    type: str
    choices: [started, stopped]
    default: started
  engines:
    description: Whether a worker also counts as outdated when its engines are from an older package.
    type: bool
    default: false
  timeout:
    description: Seconds to wait until it is ready.
    type: int
    default: 180
author: the authors of shoal
"""
EXAMPLES = """
- name: Run the router
  shoal.fleet.program:
    name: router
"""
RETURN = """
done:
  description: What was done, such as C(started) or C(reloaded); empty when nothing was.
  returned: always
  type: str
"""

FIRST_START = "/var/lib/shoal/coordinator/first-start"  # the coordinator's mark that its log was made
DROP_IN = "/run/systemd/system/shoal-coordinator.service.d/first-start.conf"
PROPERTIES = ("LoadState", "ActiveState", "UnitFileState", "FragmentPath", "MainPID", "InvocationID", "StatusText",
              "ExecMainStartTimestamp", "ActiveEnterTimestamp", "ExecMainStatus", "ExecMainCode", "NRestarts")
HAS_LEADER = ("leads", "following")  # how a coordinator's status then begins
POLL_S = 0.2
ENGINES_S = 3600
ENDS_MAX = 5  # while it is waited for; systemd starts it again every second
USAGE = "2"  # the exit status of a program that can't run with these options, however often it is tried


def seconds(timestamp: str) -> float:
    """Since 1970, of a time as systemd shows it."""
    moment = datetime.datetime.strptime(timestamp.rsplit(" ", 1)[0], "%a %Y-%m-%d %H:%M:%S.%f")
    return moment.replace(tzinfo=datetime.timezone.utc).timestamp()


class Program:
    def __init__(self, module: Any) -> None:
        self.module, self.name = module, module.params["name"]
        self.unit = f"shoal-{self.name}.service"
        self.drop_in = f"/etc/systemd/system/{self.unit}.d/ansible.conf"

    def control(self, *words: str, check: bool = True) -> str:
        code, output, said = self.module.run_command(["systemctl", *words])
        if check and code != 0:
            self.fail(said.strip())
        return str(output)

    def show(self) -> dict[str, str]:
        lines = self.control("show", self.unit, "--timestamp=us+utc", "--property=" + ",".join(PROPERTIES)).splitlines()
        return dict(line.split("=", 1) for line in lines if "=" in line)

    def fail(self, what: str) -> None:
        log = ["journalctl", f"--unit={self.unit}", "--lines=8", "--output=cat", "--no-pager"]
        tail = self.module.run_command(log)[1].strip()
        self.module.fail_json(msg=f"{self.unit} on {os.uname().nodename}: {what}\n{tail}")

    # ---- what differs between the process and its files

    def replaced(self, program: str = "shoal-") -> list[str]:
        """The processes whose program a package has replaced since."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            try:
                name = os.path.basename(os.readlink(f"/proc/{pid}/exe"))
            except OSError:
                continue  # it has ended, or is the kernel's
            if name.startswith(program) and name.endswith(" (deleted)"):
                found.append(pid)
        return found

    def is_outdated(self, state: dict[str, str]) -> bool:
        if state["MainPID"] in self.replaced("shoal") or (self.module.params["engines"] and self.replaced("shoal-engine")):
            return True
        files = [f"{ETC}/{self.name}.conf", f"{ETC}/members.json", *[f"{ETC}/environment"] * (self.name == "worker"),
                 *[f"{ETC}/router.pem"] * self.name.startswith("router")]
        return any(os.stat(path).st_ctime > seconds(state["ExecMainStartTimestamp"]) for path in files if os.path.exists(path))

    def has_former_unit(self, state: dict[str, str]) -> bool:
        """systemd hands a key over, and sets the sandbox up, when it starts a unit; reloading keeps both."""
        files = (f"{ETC}/{self.name}.key", self.drop_in, *[f"{ETC}/api.secret", f"{ETC}/api.pem"] * (self.name == "api"))
        return any(os.stat(path).st_ctime > seconds(state["ActiveEnterTimestamp"]) for path in files if os.path.exists(path))

    # ---- start and stop

    def wait(self, differs: str, before: dict[str, str], what: str, says: tuple[str, ...] = ("",)) -> None:
        """Until it is ready, the property `differs` is not what it was, and its status begins with one of `says`."""
        deadline = time.monotonic() + self.module.params["timeout"]
        restarts: set[str] = set()
        while True:
            state = self.show()
            restarts.add(state["NRestarts"])
            if state["ActiveState"] == "active" and state[differs] != before[differs] and state["StatusText"].startswith(says):
                return
            if state["ActiveState"] != "active" and state["ExecMainStatus"] == USAGE and state["ExecMainCode"] == "1":
                self.fail("its settings are invalid")
            if len(restarts) > ENDS_MAX:
                self.fail("it ends at every start; its log says why")
            if time.monotonic() > deadline:
                why = f"; it says: {state['StatusText']}" if state["StatusText"] else ""
                self.fail(f"not {what} after {self.module.params['timeout']} s{why}")
            time.sleep(POLL_S)

    def wait_until_dispensable(self) -> None:
        """Of a coordinator that has a leader. One or two coordinators never have a quorum to spare."""
        deadline = time.monotonic() + self.module.params["timeout"]
        while True:
            code, output = ask(self.module, "status", "--output", "json", accept=(0, 1, 4))
            if code == 1:  # this host has no operator's key yet
                return
            rows = [row for row in json.loads(output)["rows"] if row["role"] == "coordinator"] if code == 0 else []
            silent = [row["name"] for row in rows if row["state"] == "silent"]
            if rows and (len(rows) <= 2 or len(rows) - len(silent) - 1 > len(rows) // 2):
                return
            if time.monotonic() > deadline:
                self.module.fail_json(msg=f"{self.unit} on {os.uname().nodename} was not restarted, since the cluster would have no quorum "
                                          f"meanwhile. First bring back {', '.join(silent) or 'the leader'}")
            time.sleep(POLL_S)

    def wait_for_engines(self) -> None:
        """Engines that disagree with a worker's new options restart, and should serve again before the next worker's do."""
        deadline = time.monotonic() + ENGINES_S
        while self.show()["StatusText"].startswith("applying options"):
            if time.monotonic() > deadline:
                self.fail(f"its engines are not ready with the new options after {ENGINES_S} s; see shoal status")
            time.sleep(POLL_S)

    def is_founder(self) -> bool:
        """One of the coordinators that began the cluster. Those that joined later are told by the others whether to make a log."""
        with open(f"{ETC}/{self.name}.key", encoding="utf-8") as key, open(f"{ETC}/members.json", encoding="utf-8") as members:
            return bool(json.load(key)["public"] in [one["key"] for one in json.load(members)["coordinators"]])

    def start(self, state: dict[str, str]) -> None:
        first = self.name == "coordinator" and not os.path.exists(FIRST_START) and self.is_founder()
        if first and state["UnitFileState"] == "enabled":
            self.fail(f"it ran before, but its state is gone ({FIRST_START} is missing). The data that it had acknowledged to the other "
                      "coordinators is lost, so it must not restart under the same identity. Remove its key (/etc/shoal/coordinator.key): then "
                      "site joins it as a new coordinator")
        if first:
            self.begin_log(state)
        has_leader = self.name == "coordinator" and state["ActiveState"] == "active" and state["StatusText"].startswith(HAS_LEADER)
        if has_leader:
            self.wait_until_dispensable()
        if os.path.exists(self.drop_in):  # systemd does not always notice a new one
            self.control("daemon-reload")
        self.control("restart", "--no-block", self.unit)
        self.wait("InvocationID", state, "ready", HAS_LEADER if has_leader else ("",))
        self.wait_for_engines()
        if first:
            os.unlink(DROP_IN)
            self.control("daemon-reload")

    def begin_log(self, state: dict[str, str]) -> None:
        """Only this one start may make the coordinator's log; a log that is lost later is never made again."""
        with open(state["FragmentPath"], encoding="utf-8") as unit:
            command = next(line for line in unit if line.startswith("ExecStart="))
        os.makedirs(os.path.dirname(DROP_IN), exist_ok=True)
        with open(DROP_IN, "w", encoding="utf-8") as drop_in:
            drop_in.write(f"[Service]\nExecStart=\n{command.strip()} --first-start\n")
        self.control("daemon-reload")

    def run(self) -> str:
        state, done = self.show(), []
        if state["LoadState"] != "loaded":
            if self.module.check_mode:
                return "started"  # the package comes first
            self.fail("there is no such unit: install the package first")
        is_active = state["ActiveState"] == "active"
        needs_start = not is_active or self.has_former_unit(state)
        if needs_start or self.is_outdated(state):
            done.append("started" if not is_active else "restarted" if needs_start or not self.name.startswith("router") else "reloaded")
            if self.module.check_mode:
                pass
            elif done == ["reloaded"]:
                self.control("reload", self.unit)
                self.wait("MainPID", state, "handed over to its successor")
            else:
                self.start(state)
        if state["UnitFileState"] != "enabled":
            done.append("enabled")
            if not self.module.check_mode:
                self.control("enable", "--quiet", self.unit)
        return ", ".join(done)

    def stop(self) -> str:
        state = self.show()
        engines = ["shoal-engines.service"] if self.name == "worker" else []
        if state["LoadState"] != "loaded" or (state["ActiveState"] == "inactive" and state["UnitFileState"] != "enabled"):
            return ""
        if not self.module.check_mode:
            self.control("disable", "--quiet", self.unit)
            self.control("stop", self.unit, *engines)
        return "stopped"


def main() -> None:
    module = AnsibleModule({
        "name": {"type": "str", "choices": ["coordinator", "router", "worker", "api", *FURTHER_ROUTERS], "required": True},
        "state": {"type": "str", "choices": ["started", "stopped"], "default": "started"},
        "engines": {"type": "bool", "default": False},
        "timeout": {"type": "int", "default": 180},
    }, supports_check_mode=True)
    program = Program(module)
    done = program.run() if module.params["state"] == "started" else program.stop()
    module.exit_json(changed=bool(done), done=done, diff={"before": "", "after": f"{done}\n" if done else ""})


if __name__ == "__main__":
    main()
