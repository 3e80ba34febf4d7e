#!/usr/bin/env python3
"""The Ansible collection hangs together: its YAML parses, every variable of a role is in the role's argument_specs, of
which docs/reference/ansible.md is made, every boolean setting is read through `| bool`, and every playbook takes the example
inventories. (ansible-lint, which takes longer, runs with tests/fleet.)

Needs PyYAML and Jinja, so it goes on in .venv. Exit status 77 where that is not there.
"""
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Iterator

ROOT = Path(__file__).resolve().parents[2]
PYTHON = ROOT / ".venv/bin/python"
COLLECTION = ROOT / "ansible"
SKIPPED = 77
EXPRESSIONS = {"when", "that", "failed_when", "changed_when", "until"}  # Jinja without braces
KNOWN = {"groups", "hostvars", "group_names", "inventory_dir", "inventory_hostname", "playbook_dir", "omit", "item", "query",
         "lookup", "loop", "namespace", "ansible_facts", "ansible_host", "ansible_check_mode", "ansible_play_hosts",
         "ansible_play_hosts_all", "ansible_port", "ansible_playbook_python", "now", "dict", "range"}

try:
    import yaml
    from jinja2 import Environment, nodes
except ImportError:
    if Path(sys.executable) == PYTHON or not PYTHON.exists():
        print("there is no .venv with PyYAML and Jinja: tools/deps --all makes it")
        sys.exit(SKIPPED)
    os.execv(PYTHON, [str(PYTHON), *sys.argv])


def texts(value: Any, is_expression: bool = False) -> Iterator[str]:
    """Everything in a YAML document that Ansible puts variables into."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from texts(inner, key in EXPRESSIONS)
    elif isinstance(value, list):
        for inner in value:
            yield from texts(inner, is_expression)
    elif isinstance(value, str):
        yield "{{ " + value + " }}" if is_expression else value


def used(text: str) -> set[str]:
    tree = Environment().parse(text)
    names = list(tree.find_all(nodes.Name))
    return {name.name for name in names if name.ctx == "load"} - {
        name.name for name in names if name.ctx != "load"} - {macro.name for macro in tree.find_all(nodes.Macro)}


def made(tasks: Any) -> set[str]:
    """What tasks register, set or hand on."""
    found: set[str] = set()
    for task in tasks:
        found |= {task["register"]} if "register" in task else set()
        found |= set(task.get("ansible.builtin.set_fact", {})) | set(task.get("vars", {}))
        found |= made(task.get("block", []) + task.get("rescue", []) + task.get("always", []))
    return found


def load(path: Path) -> Any:
    return yaml.safe_load(path.read_text(encoding="utf-8")) if path.exists() else None


def check_role(role: Path, shared: set[str]) -> list[str]:
    specs = load(role / "meta/argument_specs.yml")["argument_specs"].values()
    options = {name: option for spec in specs for name, option in spec["options"].items()}
    defaults, constants = load(role / "defaults/main.yml") or {}, load(role / "vars/main.yml") or {}
    tasks = [task for path in sorted(role.glob("tasks/*.yml")) for task in load(path) or []]
    known = KNOWN | set(options) | set(constants) | made(tasks) | shared
    found = [text for part in (defaults, constants, tasks) for text in texts(part)]
    found += [path.read_text(encoding="utf-8") for path in role.glob("templates/*.j2")]
    wrong = [f"{role.name}: {name} is in no argument_specs" for name in sorted(set().union(*map(used, found)) - known)]
    for name, value in defaults.items():
        if name not in options:
            wrong.append(f"{role.name}: {name} has a default, and is in no argument_specs")
        elif "default" in options[name] and options[name]["default"] != value:
            wrong.append(f"{role.name}: {name} has another default in its argument_specs")
    return wrong


def check_booleans(booleans: set[str]) -> list[str]:
    """`-e name=false` and INI inventories give text, which argument_specs accept without converting it; and "false" is true."""
    wrong = []
    for path in sorted([*COLLECTION.rglob("*.yml"), *COLLECTION.rglob("*.j2")]):
        for text in [path.read_text(encoding="utf-8")] if path.suffix == ".j2" else texts(load(path)):
            tree = Environment().parse(text)
            converted = {id(one.node) for one in tree.find_all(nodes.Filter) if one.name == "bool"}
            wrong += [f"{path.relative_to(COLLECTION)}: {name.name} may be text: write {name.name} | bool"
                      for name in tree.find_all(nodes.Name) if name.name in booleans and id(name) not in converted]
    return wrong


def check_examples(settings: set[str]) -> list[str]:
    """Inventories that set only what there is; where there is Ansible, every playbook takes them."""
    wrong, examples = [], sorted((COLLECTION / "examples").glob("*.yml"))
    for example in examples:
        groups = load(example)
        names = {name for group in groups.values() for name in group.get("vars", {}) if not name.startswith("ansible_")}
        wrong += [f"{example.name}: there is no setting {name}" for name in sorted(names - settings)]
    if not shutil.which("ansible-playbook"):
        print("SKIP lint.collection::syntax: there is no ansible-playbook")
        return wrong
    if re.search(r"core 2\.1[0-3]\.", subprocess.run(["ansible-playbook", "--version"], check=False, capture_output=True, text=True).stdout):
        print("SKIP lint.collection::syntax: the collection needs ansible-core 2.14, and this system has an older one")
        return wrong
    with tempfile.TemporaryDirectory() as folder:
        environment = {**os.environ, "ANSIBLE_HOME": folder, "ANSIBLE_COLLECTIONS_PATH": folder, "ANSIBLE_NOCOLOR": "1"}
        playbooks = [f"shoal.fleet.{path.stem}" for path in sorted((COLLECTION / "playbooks").glob("*.yml"))]
        commands: list[list[Any]] = [["ansible-galaxy", "collection", "install", "--offline", "--collections-path", folder, COLLECTION]]
        commands += [["ansible-playbook", "--syntax-check", "--inventory", example, *playbooks] for example in examples]
        for command in commands:
            done = subprocess.run(command, cwd=folder, env=environment, check=False, capture_output=True, text=True)
            if done.returncode != 0 or "Failed to parse" in done.stderr:
                wrong.append(f"{' '.join(map(str, command[:2]))}: {done.stderr.strip()}")
    return wrong


def main() -> int:
    for path in COLLECTION.rglob("*.yml"):
        load(path)
    roles = sorted((COLLECTION / "roles").iterdir())
    tasks = [task for role in roles for path in role.glob("tasks/*.yml") for task in load(path) or []]
    shared = {name for task in tasks for name in task.get("ansible.builtin.set_fact", {})}  # facts outlive their play
    options = {name: option for role in roles for spec in load(role / "meta/argument_specs.yml")["argument_specs"].values()
               for name, option in spec["options"].items()}
    shared |= set(options)  # what the inventory may say to one role, others may ask for
    shared |= set(load(COLLECTION / "roles/host/vars/main.yml"))  # the role that all others run with
    wrong = [line for role in roles for line in check_role(role, shared | {"host_keys"})]
    wrong += check_booleans({name for name, option in options.items() if option["type"] == "bool"})
    wrong += check_examples(shared)
    print("\n".join(wrong) or f"{len(roles)} roles are in order")
    return 1 if wrong else subprocess.run([sys.executable, ROOT / "packaging/fleet_settings.py", "--check"], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
