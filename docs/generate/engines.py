"""The tables of docs/reference/engines.md, from the rows in worker/kinds. The rest of that page is written by hand."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable

from docs.generate.markdown import ROOT, sources, table

BEGIN = "<!-- Generated from worker/kinds by tools/reference. Do not edit from here to the end mark. -->"
END = "<!-- End of the generated part. -->"

Kind = dict[str, str]  # the initializers of a `struct kind`, by member
Cell = Callable[[Kind], str]


def find(pattern: str, text: str) -> str:
    match = re.search(pattern, text, re.DOTALL)
    if match is None:
        sys.exit(f"docs/generate/engines.py: nothing in the source matches {pattern}")
    return match[1]


def has(kind: Kind, feature: str) -> bool:
    return find(rf"\b({feature}) =", sources()["worker/kinds/kind.h"]) in re.findall(r"\w+", kind["features"])


def servers() -> list[Kind]:
    text = "\n".join(text for path, text in sources().items() if path.startswith("worker/kinds/"))
    rows = [find(rf"const struct kind {name} = \{{(.*?\n)\}};", text)
            for name in re.findall(r"&(\w+)", find(r"\bkinds\[\] = \{(.*?)\}", text))]
    kinds = [{member: value.strip('"') for member, value in re.findall(r"\.(\w+) =\s+(.*?), *\n", row, re.DOTALL)} for row in rows]
    return [kind for kind in kinds if not has(kind, "KIND_LIBRARY") and not has(kind, "KIND_HOSTED")]


def by_feature(feature: str, yes: str = "Yes", no: str = "No") -> Cell:
    return lambda kind: yes if has(kind, feature) else no


def by_member(member: str, yes: str = "Yes", no: str = "No") -> Cell:
    return lambda kind: yes if find(rf"\*({member})\b", sources()["worker/kinds/kind.h"]) in kind else no


def by_list(macro: str) -> Cell:
    return lambda kind: "Yes" if kind["name"] in find(rf'{macro} +"(.*?)"', sources()["proto/settings.h"]).split("|") else "No"


# A title, the cell of shoal's own engine, which has no row in the source, and the cell of a server.
FEATURES: list[tuple[str, str, Cell]] = [
    ("Schemas, grammars, forced and strict tool calls", "Yes", by_feature("KIND_GRAMMARS")),
    ("`logprobs`", "Yes", by_feature("KIND_SCORES")),
    ("Embeddings", "Yes", by_feature("KIND_EMBEDS")),
    ("[Images](../guides/api/images.md)", "No", by_feature("KIND_IMAGES")),
    ("[LoRA adapters](../guides/models/adapters.md)", "On CPUs", by_member("adapter_load_path")),
    ("Pipeline stages, `--layout pp=N`", "Yes", by_feature("KIND_SPANS_NODES")),
    ("[Data parallelism](#data-parallelism), `--layout dp=N`", "No", by_list("SETTING_DATA_PARALLEL_ENGINES")),
    ("[KV transfer](../guides/models/kv-transfer.md) between replicas", "Yes", by_feature("KIND_PULLS", "With `--kv-transfer on`")),
    ("Tenants' prefix caches", "Separate", by_feature("KIND_CACHE_SALT", "Salted", "Off, or shared")),
    ("Prefix-aware routing goes by", "KV events", by_feature("KIND_KV_EVENTS", "KV events", "Recent prompts")),
    ("`min_tokens`", "Yes", by_feature("KIND_MIN_TOKENS", no="With a second prefill")),
    ("Presence and frequency penalties after a failover", "Unchanged",
     by_feature("KIND_PROMPT_PENALTIES", "Unchanged", "Approximated")),
    ("Highest `repetition_penalty`", "100", lambda kind: kind["repetition_max"]),
    ("Progress, for `--stall-limit`, is", "A step", by_member("load_path", "A step", "A token")),
]


def page() -> str:
    kinds = servers()
    listens = by_feature("KIND_LOOPBACK", "A loopback port", "A Unix socket")
    programs = table(("`--engine`", "Oldest version", "Program", "Listens on", "Endpoint"),
                     [(f"`{kind['name']}`", kind.get("version_min", "Any"), f"`{kind['program']}`", listens(kind),
                       f"`{kind['generate_path']}`") for kind in kinds])
    features = table(("Feature", "`shoal`", *(f"`{kind['name']}`" for kind in kinds)),
                     [(title, own, *map(cell, kinds)) for title, own, cell in FEATURES])
    text = (ROOT / "docs/reference/engines.md").read_text(encoding="utf-8")
    return "\n\n".join([text[:text.index(BEGIN)] + BEGIN, programs, features, text[text.index(END):]])
