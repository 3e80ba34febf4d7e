#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Finds a program of shoal's that runs under somebody else's unit, and lets the package's own unit go on with what it has."""

from __future__ import annotations

import json
import os
import shutil
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import ETC, OPERATOR, link_members

DOCUMENTATION = """
module: former
short_description: Adopt a program that was set up by hand
description:
  - What belongs to the program is read off the command line of its process. The originals stay where they are.
options:
  name:
    description: The program.
    type: str
    choices: [coordinator, router, worker]
    required: true
  state:
    description: >-
      C(known) copies its key and the members file to where the package's units look for them. C(stopped) ends and disables its
      unit besides, and copies what a coordinator has stored.
    type: str
    choices: [known, stopped]
    required: true
  called:
    description: Its expected member name.
    type: str
    required: true
  port:
    description: The expected endpoint of a coordinator.
    type: int
    default: 0
author: the authors of shoal
"""
EXAMPLES = """
- name: Stop the old router
  shoal.fleet.former:
    name: router
    state: stopped
    called: r1
"""
RETURN = """
unit:
  description: The old systemd unit; empty if there is none, or if it was already adopted.
  returned: always
  type: str
"""

LOG = "/var/lib/shoal/coordinator"


class Former:
    def __init__(self, module: Any) -> None:
        self.module, self.name = module, module.params["name"]
        self.note = f"{ETC}/{self.name}.former"  # a run that broke off finds no process any more

    def look(self) -> dict[str, str]:
        """Its unit, and the files that its command line names; nothing: there is none."""
        for pid in filter(str.isdigit, os.listdir("/proc")):
            try:
                program = os.path.basename(os.readlink(f"/proc/{pid}/exe")).split(" ")[0]
                if program != f"shoal-{self.name}":
                    continue
                with open(f"/proc/{pid}/cgroup", encoding="utf-8") as groups:
                    units = {line.strip().rsplit("/", 1)[1] for line in groups if line.strip().endswith(".service")}
                with open(f"/proc/{pid}/cmdline", encoding="utf-8") as file:
                    words = file.read().split("\0")
                folder = os.readlink(f"/proc/{pid}/cwd")
            except OSError:
                continue  # it has ended
            if f"shoal-{self.name}.service" in units:
                continue
            if not units:
                self.module.fail_json(msg=f"shoal-{self.name} (pid {pid}) is not running under a systemd unit, so it can't be kept from starting again")
            paths = {}
            for option in ("identity", "members", "state"):  # --option VALUE or --option=VALUE
                at = next(number for number, word in enumerate(words) if word.split("=", 1)[0] == f"--{option}")
                paths[option] = os.path.join(folder, words[at].split("=", 1)[1] if "=" in words[at] else words[at + 1])
            return {"unit": units.pop(), **paths}
        if os.path.exists(self.note):
            with open(self.note, encoding="utf-8") as file:
                found: dict[str, str] = json.load(file)
            return found
        return {}

    def lay(self, source: str, target: str, mode: int, what: str = "public") -> None:
        """Copies a file; one that says something else of `what` is another cluster's."""
        if os.path.exists(target):
            with open(source, encoding="utf-8") as one, open(target, encoding="utf-8") as other:
                if json.load(one)[what] != json.load(other)[what]:
                    self.module.fail_json(msg=f"{target} already exists, and differs from {source}: this host has been set up for another cluster")
            return
        os.makedirs(os.path.dirname(target), mode=0o700 if target.startswith(OPERATOR) else 0o755, exist_ok=True)
        shutil.copyfile(source, target + ".new")
        os.chmod(target + ".new", mode)
        os.rename(target + ".new", target)

    def know(self, found: dict[str, str]) -> None:
        with open(found["identity"], encoding="utf-8") as file:
            called = json.load(file)["name"]
        if called != self.module.params["called"]:
            self.module.fail_json(msg=f"the cluster calls this host's {self.name} {called}: set that in the inventory with host_names: "
                                      f"{{{self.name}: {called}}}")
        with open(found["members"], encoding="utf-8") as file:
            endpoint = next((one["endpoint"] for one in json.load(file)["coordinators"] if one["name"] == called), "")
        if self.name == "coordinator" and self.module.params["port"] not in (0, int(endpoint.rsplit(":", 1)[-1] or 0)):
            self.module.fail_json(msg=f"the others reach this host's coordinator at {endpoint}: set that in the inventory with coordinator_port")
        self.lay(found["identity"], f"{ETC}/{self.name}.key", 0o600)
        self.lay(found["members"], f"{ETC}/members.json", 0o644, "cluster_id")
        operator = os.path.join(os.path.dirname(found["members"]), "operator.key")
        if self.name == "coordinator" and os.path.exists(operator):
            self.lay(operator, f"{OPERATOR}/keys/operator.key", 0o600)
            link_members()
        with open(self.note, "w", encoding="utf-8") as file:
            json.dump(found, file)

    def stop(self, found: dict[str, str]) -> None:
        """The log is copied once nobody writes it. Engines of a worker end with its unit, or would serve on beside the new ones."""
        for words in (["disable", "--quiet"], ["stop"], ["kill", "--signal=KILL"]):
            code, _, said = self.module.run_command(["systemctl", *words, found["unit"]])
            if code != 0 and words[0] == "stop":
                self.module.fail_json(msg=f"{found['unit']} failed to stop: {said.strip()}")
        if self.name == "coordinator" and not os.path.exists(f"{LOG}/first-start"):
            shutil.rmtree(LOG, ignore_errors=True)
            shutil.copytree(found["state"], LOG)
            with open(f"{LOG}/first-start", "w", encoding="utf-8") as mark:
                mark.write("The log here was made once, and never will be again.\n")
            for folder, _, files in os.walk(LOG):
                for path in (folder, *(os.path.join(folder, file) for file in files)):
                    shutil.chown(path, "shoal", "shoal")
            os.chmod(LOG, 0o700)
        os.unlink(self.note)


def main() -> None:
    module = AnsibleModule({
        "name": {"type": "str", "choices": ["coordinator", "router", "worker"], "required": True},
        "state": {"type": "str", "choices": ["known", "stopped"], "required": True},
        "called": {"type": "str", "required": True},
        "port": {"type": "int", "default": 0},
    }, supports_check_mode=True)
    former = Former(module)
    found = former.look()
    if found and not module.check_mode:
        former.know(found)
        if module.params["state"] == "stopped":
            former.stop(found)
    module.exit_json(changed=bool(found), unit=found.get("unit", ""))


if __name__ == "__main__":
    main()
