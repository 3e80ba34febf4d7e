#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Replaces replicas with C(shoal model restart), so that they run the server that their hosts now start."""

from __future__ import annotations

from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import status

DOCUMENTATION = """
module: restart
short_description: Replace replicas by new ones
description:
  - Runs on a host that has an operator's key. It stops at the first restart that fails, and returns the error instead of failing.
options:
  replicas:
    description: Their names. With all of a model's replicas, or more than ten, the whole model rolls.
    type: list
    elements: str
    required: true
  pause:
    description: Also restart a model that stops serving meanwhile.
    type: bool
    default: false
author: the authors of shoal
"""
EXAMPLES = """
- name: Replace two replicas
  shoal.fleet.restart:
    replicas: [qwen3-8b/0, qwen3-8b/1]
"""
RETURN = """
error:
  description: Why a restart failed; empty if none did.
  returned: always
  type: str
"""
SINGLY_MAX = 10  # a whole model rolls in about as many loads


def targets(now: Any, replicas: set[str]) -> list[str]:
    rows = [row for row in now["rows"] if row["role"] == "replica"]
    found = []
    for model in sorted({row["model"] for row in rows if row["name"] in replicas}):
        its = [row for row in rows if row["model"] == model]
        named = [row["name"] for row in its if row["name"] in replicas]
        is_whole = all(row["name"] in replicas for row in its if row["state"] == "ready")
        found += [model] if is_whole or len(named) > SINGLY_MAX else named
    return found


def main() -> None:
    module = AnsibleModule({
        "replicas": {"type": "list", "elements": "str", "required": True},
        "pause": {"type": "bool", "default": False},
    })
    now = status(module)
    chosen = targets(now, set(module.params["replicas"]))
    for target in chosen:
        code, _, said = module.run_command(["shoal", "model", "restart", target, *["--yes"] * module.params["pause"]],
                                           environ_update={"HOME": "/root"})
        if code != 0:
            error = "\n".join(said.strip().splitlines()[-8:]).replace("pass --yes", "set engine_restart to always")
            module.exit_json(changed=True, error=f"{target}: {error or f'exit status {code}'}")
    module.exit_json(changed=bool(chosen), error="")


if __name__ == "__main__":
    main()
