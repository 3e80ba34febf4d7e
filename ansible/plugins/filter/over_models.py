# Copyright (c) the authors of shoal. Apache-2.0.
"""Merges a fleet file and the inventory's models into one document for `shoal apply`.

shoal reads YAML without guessing types, and its errors name lines. So the file is never loaded into Python's values: each scalar
is written again as the same text, on the same line.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

import yaml
from ansible.utils.display import Display

DOCUMENTATION = """
name: over_models
short_description: Put a fleet file over the settings of some models
description:
  - Where both have a field, the file's value counts, with a warning if the two differ.
  - A file that shoal would not read comes back unchanged, so that C(shoal plan) says what is wrong with it.
options:
  _input:
    description: The file's text, which may be empty.
    type: str
    required: true
  models:
    description: Settings by model name.
    type: dict
    required: true
author: the authors of shoal
"""
SIZE = {"replicas", "replicas_min", "replicas_max"}
REPLACES = {**dict.fromkeys([*SIZE, "urls"], SIZE), "engine": {"engine_build"}}  # a field of the file, and the others that it settles
COPY = re.compile(r"/adapters/[0-9a-f]{12}/")
PLAIN = re.compile(r"~|[-+]?\w[\w.+-]*", re.ASCII)


def is_null(node: Any) -> bool:
    return isinstance(node, yaml.ScalarNode) and not node.style and node.value in ("", "~", "null")


def merge(over: Any, under: Any, path: tuple[str, ...] = ()) -> Any:
    if isinstance(under, yaml.MappingNode) and is_null(over) and len(path) <= 2:  # deeper down, null resets a field
        return under
    if isinstance(over, yaml.ScalarNode) and isinstance(under, yaml.ScalarNode) and over.value != under.value:
        if path[-1] == "path" and COPY.sub("/", over.value) == COPY.sub("/", under.value):  # an adapter that was trained again
            return under
        if path[-1] not in SIZE:
            Display().warning(f"the fleet file sets {'.'.join(path)} to {over.value}, so the inventory's {under.value} is not used")
    if not isinstance(over, yaml.MappingNode) or not isinstance(under, yaml.MappingNode):
        return over
    rest = {key.value: (key, value) for key, value in under.value}
    pairs = []
    for key, value in over.value:
        name = str(key.value)
        pairs.append((key, merge(value, rest.pop(name)[1], (*path, name)) if name in rest else value))
    for key, _ in over.value if len(path) == 2 else ():
        rest = {name: pair for name, pair in rest.items() if name not in REPLACES.get(str(key.value), ())}
    return yaml.MappingNode(over.tag, pairs + list(rest.values()))


class Writer:
    """Flow style, in which a line may end before any key or item."""

    def __init__(self) -> None:
        self.parts, self.line = ["--- "], 0  # without the marker, Ansible would take the text for a dictionary

    def write(self, node: Any) -> None:
        if isinstance(node, yaml.ScalarNode):
            self.scalar(node)
            return
        is_map = isinstance(node, yaml.MappingNode)
        self.parts.append("{" if is_map else "[")
        for item in node.value:
            if is_map:
                self.write(item[0])
                self.parts.append(": ")
            self.write(item[1] if is_map else item)
            self.parts.append(", ")
        self.parts.append("}" if is_map else "]")

    def scalar(self, node: Any) -> None:
        if node.start_mark is not None and node.start_mark.line > self.line:
            self.parts.append("\n" * (node.start_mark.line - self.line) + " ")
            self.line = node.start_mark.line
        is_text = node.style or (node.start_mark is None and node.tag.endswith(":str"))
        if not is_text and (is_null(node) or PLAIN.fullmatch(node.value)):
            self.parts.append(node.value or "null")
        else:
            self.parts.append(yaml.safe_dump(str(node.value), default_style='"', width=1 << 30).strip())


def over_models(text: str, models: dict[str, Any]) -> str:
    if not models:
        return text
    try:
        if any(getattr(event, "anchor", None) or getattr(event, "tag", None) for event in yaml.parse(str(text), yaml.SafeLoader)):
            return text
        file = yaml.compose(str(text), yaml.SafeLoader)
    except (yaml.YAMLError, RecursionError):
        return text
    under = yaml.representer.SafeRepresenter().represent_data({"models": json.loads(json.dumps(models, default=str))})
    writer = Writer()
    writer.write(under if file is None else merge(file, under))
    return "".join(writer.parts) + "\n"


class FilterModule:
    def filters(self) -> dict[str, Callable[..., str]]:
        return {"over_models": over_models}
