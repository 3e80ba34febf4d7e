"""docs/reference/settings.md: a model's settings, the fleet file's schema and the server programs' options."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from docs.generate import manpage
from docs.generate.markdown import document, output, sentence, table

PROGRAMS = ("shoal-coordinator", "shoal-router", "shoal-worker", "shoal-engine")
INTRODUCTION = """
[Model settings](#models) and the [fleet file](#fleet-file) are replicated cluster state. [Program options](#program-options) belong
to one process. The Ansible collection has [its own variables](ansible.md).
"""
MODELS = """
Set these with `shoal model add` or `shoal model set`, or under `models.NAME` in the fleet file.
"""
FLEET_FILE = """
Besides the model settings above, a [fleet file](../guides/operate/fleet-file.md) has these fields. `null` resets a field to its default.
Integers accept the suffixes `k`, `M` and `B`.
"""
OPTIONS = """
Pass these on the command line or in a [configuration file](../guides/install/systemd.md#configuration-files). `shoal-engine` is normally
started by `shoal-worker`.
"""


def values(schema: dict[str, Any]) -> str:
    if "anyOf" in schema:
        return values(schema["anyOf"][-1])
    if "enum" in schema:
        return ", ".join(f"`{word}`" for word in schema["enum"] if isinstance(word, str))
    if "maximum" in schema:
        return f"{schema['minimum']:,} to {schema['maximum']:,}"
    if "maxItems" in schema:
        return f"list of up to {schema['maxItems']:,}"
    if "items" in schema:
        return "list"
    return "amount" if "number" in schema["type"] else "text"


def fields(path: str, schema: dict[str, Any]) -> Iterator[tuple[str, str, str]]:
    if "description" in schema:
        yield f"`{path}`", values(schema), sentence(schema["description"])
    elif "items" in schema:
        yield from fields(f"{path}[]", schema["items"])
    elif schema["additionalProperties"]:
        yield from fields(f"{path}.NAME", schema["additionalProperties"])
    else:
        for name, member in schema["properties"].items():
            yield from fields(f"{path}.{name}" if path else name, member)


def page(programs: Path) -> str:
    models = output(programs / "print_settings_doc")
    schema = json.loads(output(programs / "shoal", "export", "--schema"))
    others = [row for row in fields("", schema) if f"| {row[0].replace('models.NAME.', '')} |" not in models]
    blocks = ["## Models", MODELS, models, "## Fleet file", FLEET_FILE, table(("Field", "Values", "Description"), others),
              "## Program options", OPTIONS]
    for program in PROGRAMS:
        blocks += [f"### {program}", *manpage.blocks(output(programs / program, "--help=man"))]
    return document("Settings", "the tables of settings and options", INTRODUCTION, *blocks)
