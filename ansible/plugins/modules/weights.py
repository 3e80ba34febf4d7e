#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Fetches a model by its name with C(shoal pull), and returns where it lies."""

from __future__ import annotations

import os

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.shoal.fleet.plugins.module_utils import programs

DOCUMENTATION = """
module: weights
short_description: Fetch a model by its name
description:
  - What is there already stays as it is, and nobody is asked for a newer one.
options:
  model:
    description: A name that C(shoal pull) accepts, such as C(Qwen/Qwen3-0.6B), or a path on the host.
    type: str
    required: true
  folder:
    description: Folder for models.
    type: path
    required: true
  engine:
    description: The inference server that will run it, if not shoal's own.
    type: str
  tokenizer:
    description: Leave out the weights, for a model that is attached to running servers.
    type: bool
    default: false
  endpoint:
    description: A mirror of Hugging Face.
    type: str
  token:
    description: Hugging Face token, for gated or private models.
    type: str
author: the authors of shoal
"""
EXAMPLES = """
- name: Fetch the weights
  shoal.fleet.weights:
    model: Qwen/Qwen3-0.6B
    folder: /var/lib/shoal/models
"""
RETURN = """
path:
  description: The model's file or folder on the host; empty where check mode did not fetch it.
  returned: always
  type: str
can_seed:
  description: Whether the installed shoal can offer it to other nodes, with the module C(seed).
  returned: for a name, if shoal is installed
  type: bool
"""


def in_real_folder(path: str) -> str:
    """In the hub's cache a file is a link to a blob, and the parts of a GGUF find each other by the links' names."""
    return os.path.join(os.path.realpath(os.path.dirname(path)), os.path.basename(path))


def main() -> None:
    module = AnsibleModule({
        "model": {"type": "str", "required": True},
        "folder": {"type": "path", "required": True},
        "engine": {"type": "str"},
        "tokenizer": {"type": "bool", "default": False},
        "endpoint": {"type": "str"},
        "token": {"type": "str", "no_log": True},
    }, supports_check_mode=True)
    model, folder = module.params["model"], module.params["folder"]
    if os.path.isabs(model):
        if not os.path.exists(model) and not module.check_mode:
            module.fail_json(msg=f"{os.uname().nodename} has no {model}, and neither has the control machine")
        module.exit_json(changed=False, path=model)
    environment = {**programs.environment(), "HF_HOME": folder, "HOME": folder, "XDG_CACHE_HOME": folder}
    for variable, value in (("HF_ENDPOINT", module.params["endpoint"]), ("HF_TOKEN", module.params["token"])):
        if value:
            environment[variable] = value
    if module.check_mode and not module.get_bin_path("shoal"):
        module.exit_json(changed=True, path="")
    os.umask(0o022)  # the services read it as a user of their own
    command = ["shoal", "pull", "--quiet", model]
    if module.params["tokenizer"]:
        command.append("--tokenizer")
    elif module.params["engine"]:
        command += ["--engine", module.params["engine"]]
    code, path, said = module.run_command(command, environ_update={**environment, "HF_HUB_OFFLINE": "1"})
    changed = code != 0
    if changed and not module.check_mode:
        os.makedirs(folder, exist_ok=True)
        code, path, said = module.run_command(command, environ_update=environment)
        if code != 0:
            module.fail_json(msg=said.strip())
    can_seed = module.run_command(["shoal", "model", "seed", "--help"])[0] == 0
    module.exit_json(changed=changed, path=in_real_folder(path.strip()) if path else "", can_seed=can_seed)


if __name__ == "__main__":
    main()
