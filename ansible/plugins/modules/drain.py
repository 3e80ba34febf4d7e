#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Moves all that some nodes have to others, or lets those nodes take part again, with C(shoal node)."""

from __future__ import annotations

import time
from collections import Counter
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import LEADER_S, POLL_S, ask, status

DOCUMENTATION = """
module: drain
short_description: Drain nodes, or return them to service
description:
  - Runs on a host that has an operator's key. Replicas get a substitute elsewhere first. Where there is no room for one, they end,
    unless a model would have no ready replica left.
options:
  nodes:
    description: Node names.
    type: list
    elements: str
    required: true
  state:
    description: C(open) waits until the replicas that are placed on these nodes are serving.
    type: str
    choices: [drained, open]
    default: drained
  deadline:
    description: Drain deadline, in the format of C(shoal node drain). Without one, it waits while substitutes copy or load.
    type: str
  wait:
    description: How many seconds may pass without progress until replicas serve again.
    type: int
    default: 600
author: the authors of shoal
"""
EXAMPLES = """
- name: Take a node out of service
  shoal.fleet.drain:
    nodes: [h4]
"""
RETURN = """
nodes:
  description: The nodes whose state changed.
  returned: always
  type: list
  elements: str
"""
DONE_LATE = 6  # the exit code of `shoal node drain` where the deadline came first
START_LIMIT_LEVEL = 3  # from this format level on, the cluster ends a start that hangs
STARTS_MAX = 3  # of one replica, that count as progress: the third is on other GPUs


def replicas_on(now: Any, nodes: set[str]) -> set[str]:
    """Those that are there at least in part."""
    return {row["name"].split(" stage ")[0] for row in now["rows"] if row["role"] in ("replica", "stage") and row.get("node") in nodes}


def ready_replicas(now: Any) -> list[Any]:
    return [row for row in now["rows"] if row["role"] == "replica" and row["state"] == "ready"]


def last_replicas(now: Any, nodes: set[str]) -> set[str]:
    """The models whose ready replicas are all on these nodes."""
    ready, there = ready_replicas(now), replicas_on(now, nodes)
    return {row["model"] for row in ready} - {row["model"] for row in ready if row["name"] not in there}


class Progress:
    """Tells replicas that advance from those that stand still or go round in circles."""

    def __init__(self) -> None:
        self.best: dict[Any, int] = {}
        self.starts: Counter[str] = Counter()
        self.starting: set[str] = set()

    def has_advanced(self, rows: list[Any], level: int) -> bool:
        marks = {(row["name"], row.get("node"), row["state"].split()[0]): row.get("files_done", 0) for row in rows}
        records = {key: mark for key, mark in marks.items() if key not in self.best or mark > self.best[key]}
        self.best.update(records)
        starting = {row["name"] for row in rows if row["state"] == "starting"}
        self.starts.update(starting - self.starting)
        self.starting = starting | (self.starting & {row["name"] for row in rows if "files_done" in row})
        return bool(records) or (level >= START_LIMIT_LEVEL and any(self.starts[name] <= STARTS_MAX for name in starting))


def wait_until_serving(module: AnsibleModule, nodes: set[str], seconds: int) -> None:
    """A model that fails here and serves nowhere else says nothing about these nodes, so it only gets a warning."""
    deadline, progress = time.monotonic() + seconds, Progress()
    while True:
        now = status(module)
        there, served = replicas_on(now, nodes), {row["model"] for row in ready_replicas(now)}
        unready = [row for row in now["rows"] if row["role"] == "replica" and row["state"] != "ready"
                   and (row["name"] in there or (row["state"] == "pending" and not now["settled"]))]
        why = "; ".join(f"{row['name']} is {row['state']}{': ' if row['reason'] else ''}{row['reason']}" for row in unready)
        if all(row["state"] == "failed" and row["model"] not in served for row in unready):
            if why:
                module.warn(why)
            return
        if progress.has_advanced([row for row in now["rows"] if row["name"].split(" stage ")[0] in there], now.get("format_level") or 0):
            deadline = time.monotonic() + seconds
        if time.monotonic() > deadline:
            module.fail_json(msg=f"after {seconds} s without progress, {why}")
        time.sleep(POLL_S)


def drain(module: AnsibleModule, now: Any, nodes: list[str]) -> None:
    watched, deadline = [], ["--deadline", module.params["deadline"]] if module.params["deadline"] else []
    for node in nodes:
        command = ["node", "drain", node, *deadline, "--timeout", LEADER_S]
        if ask(module, *command, "--detach", accept=(0, 1), fatal="would cut off")[0] != 0:  # there is no room for a substitute
            last = last_replicas(now, set(nodes))
            if last:
                ask(module, "node", "undrain", node, accept=(0, 1))
                module.fail_json(msg=f"no node has room for the replicas of {', '.join(nodes)}, including the last ready replica of "
                                     f"{', '.join(sorted(last))}. Nothing was done to {node}")
            command.append("--accept-loss")
            ask(module, *command, "--detach")
        watched.append(command)
    for command in watched:
        if ask(module, *command, accept=(0, DONE_LATE), fatal=f"{command[2]} is still draining")[0] == DONE_LATE:
            module.warn(f"the drain of {command[2]} reached its deadline, which stopped what was left there")


def main() -> None:
    module = AnsibleModule({
        "nodes": {"type": "list", "elements": "str", "required": True},
        "state": {"type": "str", "choices": ["drained", "open"], "default": "drained"},
        "deadline": {"type": "str"},
        "wait": {"type": "int", "default": 600},
    }, supports_check_mode=True)
    now, is_out = status(module), module.params["state"] == "drained"
    states = {row["name"]: row["state"] for row in now["rows"] if row["role"] == "node"}
    nodes = [node for node in module.params["nodes"]
             if node in states and (states[node] != "drained" if is_out else states[node] in ("cordoned", "draining", "drained"))]
    if not module.check_mode:
        if is_out:
            drain(module, now, nodes)
        else:
            for node in nodes:
                ask(module, "node", "undrain", node, "--timeout", LEADER_S)
            wait_until_serving(module, set(module.params["nodes"]), module.params["wait"])
    after = "drained" if is_out else "up"
    module.exit_json(changed=bool(nodes), nodes=nodes, diff={"before": "".join(f"{node} {states[node]}\n" for node in nodes),
                                                "after": "".join(f"{node} {after}\n" for node in nodes)})


if __name__ == "__main__":
    main()
