#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Makes the key pairs of a host's programs, where they stay, and returns the public halves."""

from __future__ import annotations

import os

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils.programs import FURTHER_ROUTERS, ask_json, key_file, link_members

DOCUMENTATION = """
module: keys
short_description: Generate key pairs for a host's programs
description:
  - Makes those that are missing. The secret halves never leave the host.
options:
  name:
    description: Member name of this host.
    type: str
    required: true
  names:
    description: Member names of individual programs, if they differ.
    type: dict
    default: {}
  programs:
    description: The programs that need keys.
    type: list
    elements: str
    choices: [coordinator, router, worker, operator, api,
      router@2, router@3, router@4, router@5, router@6, router@7, router@8, router@9,
      router@10, router@11, router@12, router@13, router@14, router@15, router@16]
    required: true
author: the authors of shoal
"""
EXAMPLES = """
- name: Generate a router's key
  shoal.fleet.keys:
    name: h1
    programs: [router]
"""
RETURN = """
public:
  description: The public keys by program; empty for a key that check mode did not generate.
  returned: always
  type: dict
"""


def main() -> None:
    programs = {"type": "list", "elements": "str", "required": True,
                "choices": ["coordinator", "router", "worker", "operator", "api", *FURTHER_ROUTERS]}
    module = AnsibleModule({"name": {"type": "str", "required": True}, "names": {"type": "dict", "default": {}},
                            "programs": programs}, supports_check_mode=True)
    public, made = {}, []
    for program in module.params["programs"]:
        path, name = key_file(program), []
        if not os.path.exists(path):
            made.append(path)
            if module.check_mode:
                public[program] = ""
                continue
            name = ["--name", module.params["names"].get(program, module.params["name"])]
            os.makedirs(os.path.dirname(path), mode=0o700 if program == "operator" else 0o755, exist_ok=True)
            if program == "operator":
                link_members()
        public[program] = ask_json(module, "identity", path, *name)["key"]
    after = "".join(f"{path}\n" for path in made)
    module.exit_json(changed=bool(made), public=public, diff={"before": "", "after": after})


if __name__ == "__main__":
    main()
