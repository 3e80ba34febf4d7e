#!/usr/bin/env python3
"""Writes docs/reference/ansible.md from the argument_specs of the collection's roles.

Run it after a change, in .venv; with --check it writes nothing, and fails where the page is not what it would write.
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs/reference/ansible.md"
ROLES = ("model", "host", "coordinator", "router", "api", "worker", "gpu", "engine", "firewall", "monitoring", "backup")
HEAD = """# Ansible variables

<!-- Generated from the roles' argument_specs by tools/reference. Do not edit. -->

Inventory variables of the [playbooks](../guides/install/ansible.md). None is required.
"""


def default_of(option: dict[str, Any]) -> str:
    value = option.get("default", "")
    return "" if value == "" else f"`{value if isinstance(value, str) else json.dumps(value)}`"


def section(role: str) -> str:
    spec = yaml.safe_load((ROOT / f"ansible/roles/{role}/meta/argument_specs.yml").read_text(encoding="utf-8"))["argument_specs"]["main"]
    lines = [f"\n## {spec['short_description']}\n", "| Variable | Type | Default | Description |", "|---|---|---|---|"]
    for name, option in spec["options"].items():
        text = re.sub(r"C\(([^)]*)\)", r"`\1`", option["description"]).replace("|", "\\|").removesuffix(".")
        lines.append(f"| `{name}` | {option['type']} | {default_of(option)} | {text} |")
    return "\n".join(lines) + "\n"


def main() -> int:
    page = HEAD + "".join(map(section, ROLES))
    if "--check" not in sys.argv:
        PAGE.write_text(page, encoding="utf-8")
    elif not PAGE.exists() or PAGE.read_text(encoding="utf-8") != page:
        print("docs/reference/ansible.md is out of date: run tools/reference and commit the result")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
