#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Lets a host's program into a running cluster by its public key, or takes it out, with C(shoal member) and C(shoal coordinator)."""

from __future__ import annotations

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import LEADER_S, ask, ask_json

DOCUMENTATION = """
module: member
short_description: Add or remove a cluster member
description:
  - Runs on a host that has an operator's key. Nothing restarts.
options:
  role:
    description: The member's role.
    type: str
    choices: [router, node, coordinator, operator]
    required: true
  name:
    description: The member's name.
    type: str
    required: true
  key:
    description: Its public key. An existing member with this name and another key counts as reinstalled, and is replaced.
    type: str
  endpoint:
    description: Address at which other members reach a coordinator, as HOST:PORT.
    type: str
  access:
    description: Access level of a new operator; admin by default.
    type: str
  state:
    description: Whether it should be a member.
    type: str
    choices: [present, absent]
    default: present
author: the authors of shoal
"""
EXAMPLES = """
- name: Add a node
  shoal.fleet.member:
    role: node
    name: h4
    key: "{{ host_member['keys'].worker }}"
"""
RETURN = ""


def known_members(module: AnsibleModule) -> dict[tuple[str, str], str]:
    """Their keys, by role and name."""
    members = ask_json(module, "member", "ls", "--timeout", LEADER_S)
    if module.params["role"] == "coordinator":
        members = [{**one, "role": "coordinator"} for one in ask_json(module, "coordinator", "ls", "--timeout", LEADER_S)]
    return {(member["role"], member["name"]): member["key"] for member in members}


def forget(module: AnsibleModule, role: str, name: str) -> None:
    """A node that is gone keeps what was placed there until somebody says that it won't come back."""
    if role == "node":
        ask(module, "node", "remove", name, "--dead", "--yes", "--timeout", LEADER_S, accept=(0, 1))
    what = ["coordinator", "remove", name] if role == "coordinator" else ["member", "remove", f"{role}/{name}"]
    ask(module, *what, "--yes", "--timeout", LEADER_S)


def admit(module: AnsibleModule, role: str, name: str, key: str) -> None:
    what = ["coordinator", "add", "--endpoint", module.params["endpoint"]] if role == "coordinator" else ["member", "add", "--role", role]
    what += ["--access", module.params["access"]] if module.params["access"] else []
    ask(module, *what, "--name", name, f"--key={key}", "--timeout", LEADER_S)


def main() -> None:
    module = AnsibleModule({
        "role": {"type": "str", "choices": ["router", "node", "coordinator", "operator"], "required": True},
        "name": {"type": "str", "required": True},
        "key": {"type": "str", "no_log": False},
        "endpoint": {"type": "str"},
        "access": {"type": "str"},
        "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
    }, supports_check_mode=True, required_if=[("state", "present", ["key"])])
    role, name, key = (module.params[option] for option in ("role", "name", "key"))
    if module.check_mode and not module.get_bin_path("shoal"):
        module.exit_json(changed=True)
    members = known_members(module)
    known = members.get((role, name))
    wanted = key if module.params["state"] == "present" else None
    if role == "operator" and wanted and wanted in [its for (one, _), its in members.items() if one == role]:
        known = wanted  # an operator may work from several hosts, with one key and name
    if known != wanted and not module.check_mode:
        if known:
            forget(module, role, name)
        if wanted:
            admit(module, role, name, wanted)
    diff = [f"{role}/{name} {one}\n" if one else "" for one in (known, wanted)]
    module.exit_json(changed=known != wanted, diff={"before": diff[0], "after": diff[1]})


if __name__ == "__main__":
    main()
