#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Keeps the packages of NVIDIA's driver at the version that runs. Holding the named packages would not do: they are metapackages,
and accept later versions of the libraries."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: driver
short_description: Hold the packages of NVIDIA's driver
description:
  - Releases only the holds that it has made.
options:
  packages:
    description: The packages that the inventory names. The holds are released when they change, and none are made without any.
    type: list
    elements: str
    required: true
  version:
    description: The running driver's version. Without it, no hold is added.
    type: str
    default: ""
  record:
    description: The file that lists the holds.
    type: path
    default: /var/lib/shoal/gpu-holds.json
author: the authors of shoal
"""
EXAMPLES = """
- name: Hold the driver
  shoal.fleet.driver:
    packages: [nvidia-open]
    version: 580.126.20
"""
RETURN = """
mismatched:
  description: The installed fabric managers, if none has the driver's version.
  returned: always
  type: list
  elements: str
"""


def main() -> None:
    module = AnsibleModule({
        "packages": {"type": "list", "elements": "str", "required": True},
        "version": {"type": "str", "default": ""},
        "record": {"type": "path", "default": "/var/lib/shoal/gpu-holds.json"},
    }, supports_check_mode=True)
    if shutil.which("dpkg-query") is None:
        module.exit_json(changed=False, mismatched=[])
    named, version, record = module.params["packages"], module.params["version"], Path(module.params["record"])
    before = json.loads(record.read_text(encoding="utf-8")) if record.exists() else {"named": named, "held": []}
    listed = module.run_command(["dpkg-query", "--show", "--showformat=${Package} ${Version} ${Status}\n"], check_rc=True,
                                expand_user_and_vars=False)[1]
    rows = re.findall(r"^(\S*(?:nv|cuda)\S*) (?:\d+:)?([\d.]+)\S* (\w+) ok installed$", listed, re.MULTILINE)
    ours = {name for name, _, wish in rows if wish == "hold" and name in before["held"]}
    held = set(ours) if before["named"] == named else set()
    held |= {name for name, its, wish in rows if named and its == version and (wish != "hold" or name in ours)}
    if not module.check_mode and (held != ours or before["named"] != named):
        if ours - held:
            module.run_command(["apt-mark", "unhold", *sorted(ours - held)], check_rc=True)
        record.parent.mkdir(exist_ok=True)
        record.write_text(json.dumps({"named": named, "held": sorted(held)}), encoding="utf-8")
        if held - ours:
            module.run_command(["apt-mark", "hold", *sorted(held - ours)], check_rc=True)
    managers = {name: its for name, its, _ in rows if re.fullmatch(r"nvidia-fabricmanager(-\d+)?", name)}
    module.exit_json(changed=held != ours,
                     mismatched=[f"{name} {its}" for name, its in managers.items() if version and version not in managers.values()])


if __name__ == "__main__":
    main()
