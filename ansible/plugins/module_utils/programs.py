# Copyright (c) the authors of shoal. Apache-2.0.
"""Where the package and its units have what belongs to each program, and how shoal's own commands are asked."""

from __future__ import annotations

import json
import os
import shlex
from typing import Any

ETC = "/etc/shoal"
OPERATOR = os.path.expanduser("~root/.local/state/shoal")  # where `shoal` looks when root runs it

LEADER_S = "60"  # coordinators that have just started elect one first
POLL_S = 0.5
FURTHER_ROUTERS = [f"router@{number}" for number in range(2, 17)]  # of one host


def key_file(program: str) -> str:
    return f"{OPERATOR}/keys/operator.key" if program == "operator" else f"{ETC}/{program}.key"


def link_members() -> None:
    """So that root's `shoal` finds the cluster."""
    link = f"{OPERATOR}/keys/members.json"
    if not os.path.islink(link):
        os.symlink(f"{ETC}/members.json", link)


def ask(module: Any, *words: str, data: str | None = None, accept: tuple[int, ...] = (0,), fatal: str = "") -> tuple[int, str]:
    """A shoal command's exit code and output; the module fails with what the command said when it is none of `accept`,
    or when that contains `fatal`."""
    code, output, said = module.run_command(["shoal", *words], data=data, environ_update={"HOME": "/root"})
    if code not in accept or (fatal and fatal in said):
        module.fail_json(msg=said.strip() or output.strip() or f"shoal {words[0]} exited with status {code}", rc=code)
    return code, output


def ask_json(module: Any, *words: str, data: str | None = None, accept: tuple[int, ...] = (0,)) -> Any:
    return json.loads(ask(module, *words, "--output", "json", data=data, accept=accept)[1])


def status(module: Any) -> Any:
    return ask_json(module, "status", "--timeout", LEADER_S)


def environment() -> dict[str, str]:
    """What the units of workers and routers read: credentials, proxies and certificate authorities."""
    try:
        with open(f"{ETC}/environment", encoding="utf-8") as file:
            return dict(word.split("=", 1) for word in shlex.split(file.read(), comments=True) if "=" in word)
    except (OSError, ValueError):
        return {}
