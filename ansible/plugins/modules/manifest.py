#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Makes a cluster as a file of C(shoal export) says: C(shoal plan) for check mode and the diff, C(shoal apply) to do it."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import LEADER_S, POLL_S, ask, ask_json, status

DOCUMENTATION = """
module: manifest
short_description: Apply a fleet file of models, tenants, budgets and prices
description:
  - Runs on a host that has an operator's key. What the file does not say stays as it is.
options:
  content:
    description: The file's contents, in the format of C(shoal export).
    type: raw
    required: true
  prune:
    description: Also remove models, tenants and keys that the file does not list.
    type: bool
    default: false
  confirmed:
    description: Make changes that shorten a retention, widen access or drop a price. Otherwise the task names them, and fails.
    type: bool
    default: false
  wait:
    description: >-
      Seconds without progress to wait until the file's models are serving with its settings; 0 does not wait. The task
      fails if the cluster withdraws a change.
    type: int
    default: 0
  seed:
    description: What the module C(seed) has returned, for a model that this host does not have.
    type: str
author: the authors of shoal
"""
EXAMPLES = """
- name: Serve two replicas
  shoal.fleet.manifest:
    content: |
      models:
        qwen3-8b: {path: /srv/models/qwen3-8b, replicas: 2}
"""
RETURN = """
changes:
  description: The changes, in the format of C(shoal plan -o json).
  returned: always
  type: list
  elements: dict
"""
CHANGES = 3  # the exit code of `shoal plan` where there are some
NOT_SERVING = 6  # and of `shoal apply` where it has stopped waiting


def lines_of(changes: list[dict[str, Any]], side: str) -> str:
    """The changes' fields on one side of the diff."""
    lines = []
    for change in changes:
        what = f"{change['kind']} {change['name']}"
        if change["action"] == "remove":
            lines += [what] if side == "from" else []
        elif side == "to" or change["action"] != "create":
            lines += [f"{what}: {field} = {json.dumps(values[side])}" for field, values in change["fields"].items()] or [what]
    return "".join(line + "\n" for line in lines)


def wait_for_nodes(module: AnsibleModule) -> None:
    """New nodes check themselves before they take models."""
    deadline = time.monotonic() + int(LEADER_S)
    while not status(module)["settled"] and time.monotonic() < deadline:
        time.sleep(POLL_S)


def apply(module: AnsibleModule, content: str, options: list[str], index: int) -> None:
    def is_loading() -> bool:
        is_saved = ask(module, "plan", *options, "-", data=content, accept=(0, 1, CHANGES))[0] == 0
        return is_saved and any(row["role"] == "replica" and row["state"] == "starting" for row in status(module)["rows"])

    wait = module.params["wait"]
    detach = [] if wait else ["--detach"]
    code, _, said = module.run_command(["shoal", "apply", *options, *detach, "--yes", "--check-index", str(index),
                                        "--timeout", str(wait or LEADER_S), "-"], data=content, environ_update={"HOME": "/root"})
    if code == NOT_SERVING and wait and is_loading():  # a load shows no progress; by default `apply` allows it the start limit
        ask(module, "apply", *options, "--yes", "-", data=content)
    elif code != 0:
        module.fail_json(msg=said.strip(), rc=code)


def main() -> None:
    module = AnsibleModule({
        "content": {"type": "raw", "required": True},
        "prune": {"type": "bool", "default": False},
        "confirmed": {"type": "bool", "default": False},
        "wait": {"type": "int", "default": 0},
        "seed": {"type": "str"},
    }, supports_check_mode=True)
    content, options = module.params["content"], ["--prune"] if module.params["prune"] else []
    if not isinstance(content, str):
        content = json.dumps(content)  # Ansible takes a text that looks like JSON for what it says
    if module.check_mode and not module.get_bin_path("shoal"):
        module.exit_json(changed=True, changes=[], diff={"before": "", "after": content})
    if module.params["seed"]:
        seed = Path(module.tmpdir, "seed")
        seed.write_text(module.params["seed"].rstrip("\n") + "\n", encoding="utf-8")
        options += ["--seed", str(seed)]
    if module.params["wait"] and not module.check_mode:
        wait_for_nodes(module)
    plan = ask_json(module, "plan", *options, "--timeout", LEADER_S, "-", data=content, accept=(0, CHANGES))
    changes = plan["changes"]
    for warning in plan.get("warnings", []):
        module.warn(warning)
    if plan.get("risks") and not module.params["confirmed"]:
        said = f"{plan['risks']}\nTo confirm that, pass -e model_confirmed=true, or give this module confirmed: true."
        if not module.check_mode:
            module.fail_json(msg=f"Nothing was applied. {said}")
        module.warn(said)
    if not module.check_mode and (changes or module.params["wait"]):
        apply(module, content, options, plan["index"])
    module.exit_json(changed=bool(changes), changes=changes,
                     diff={"before": lines_of(changes, "from"), "after": lines_of(changes, "to")})


if __name__ == "__main__":
    main()
