#!/usr/bin/python
# Copyright (c) the authors of shoal. Apache-2.0.
"""Says whether a host is fit for what the inventory wants to run there. Changes nothing, and needs nothing of shoal's."""

from __future__ import annotations

import json
import os
import platform
import time
from typing import Any

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: preflight
short_description: Check whether a host is suitable for the cluster
description:
  - Looks at the release, rights, clock, ports, disk and memory, and asks C(shoal preflight) where shoal is installed.
options:
  ports:
    description: Ports and port ranges that shoal's programs will listen on. Ports that they already use count as free.
    type: list
    elements: str
    default: []
  now:
    description: The control machine's time in seconds since 1970.
    type: float
    required: true
  folder:
    description: Where models will be. It need not exist yet.
    type: path
    default: /var/lib
  disk_gib:
    description: Required free space in that folder.
    type: float
    default: 10
  memory_gib:
    description: Required memory.
    type: float
    default: 2
author: the authors of shoal
"""
EXAMPLES = """
- name: Check the host
  shoal.fleet.preflight:
    ports: ["7401", "7500-7599"]
    now: "{{ now().timestamp() }}"
"""
RETURN = """
found:
  description: The results, by check.
  returned: always
  type: dict
unfit:
  description: The problems, one sentence each; empty if the host passed.
  returned: always
  type: list
  elements: str
"""
TESTED = ("debian 12", "debian 13", "ubuntu 22.04", "ubuntu 24.04", "ubuntu 26.04")
GLIBC_MIN, SYSTEMD_MIN = (2, 34), 249
CLOCK_S = 30  # more than a busy connection takes
GIB = 1 << 30


class Host:
    def __init__(self, module: Any) -> None:
        self.module, self.found, self.unfit = module, dict[str, str](), list[str]()

    def note(self, what: str, seen: str, is_fit: bool, advice: str) -> None:
        self.found[what] = seen
        if not is_fit:
            self.unfit.append(advice)

    def look_at_system(self) -> None:
        with open("/etc/os-release", encoding="utf-8") as file:
            fields = dict(line.rstrip().replace('"', "").split("=", 1) for line in file if "=" in line)
        release = f"{fields.get('ID')} {fields.get('VERSION_ID')}"
        self.note("release", release, any(map(self.module.get_bin_path, ("apt-get", "dnf"))),
                  f"runs {release}, which has neither apt nor dnf to install the package")
        if release not in TESTED:
            self.module.warn(f"{os.uname().nodename} runs {release}; shoal is tested on {', '.join(TESTED)}")
        glibc = platform.libc_ver()[1] or "0"
        self.note("glibc", glibc, tuple(map(int, glibc.split(".")[:2])) >= GLIBC_MIN,
                  f"has glibc {glibc}: shoal needs {'.'.join(map(str, GLIBC_MIN))} or later")
        machine = platform.machine()
        self.note("cpu", f"{os.cpu_count()} {machine}", machine in ("x86_64", "aarch64"),
                  f"has the architecture {machine}: shoal runs on x86_64 and aarch64")
        has_systemd = os.path.isdir("/run/systemd/system")
        self.note("systemd", "runs", has_systemd, "was not started by systemd, which runs shoal's programs")
        version = int(self.module.run_command(["systemctl", "--version"], check_rc=True)[1].split()[1]) if has_systemd else SYSTEMD_MIN
        if version < SYSTEMD_MIN:
            self.unfit.append(f"has systemd {version}: shoal's units need {SYSTEMD_MIN} or later")
        self.note("root", "yes", os.geteuid() == 0, "does not let its user become root: use --ask-become-pass, or passwordless sudo")

    def look_at_clock(self) -> None:
        ahead = time.time() - self.module.params["now"]
        self.note("clock", "right" if abs(ahead) < CLOCK_S else f"{ahead:+.0f} s", abs(ahead) < CLOCK_S,
                  f"has a clock that is {abs(ahead):.0f} s {'ahead of' if ahead > 0 else 'behind'} the control machine's")

    def look_at_room(self) -> None:
        folder = self.module.params["folder"]
        while not os.path.exists(folder):
            folder = os.path.dirname(folder) or "/"
        disk, memory = os.statvfs(folder), os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / GIB
        free, wanted = disk.f_bavail * disk.f_frsize / GIB, self.module.params
        self.note("disk", f"{free:.1f} GiB free", free >= wanted["disk_gib"],
                  f"has {free:.1f} GiB free under {folder}: {wanted['disk_gib']:g} are needed (preflight_disk_gib)")
        self.note("memory", f"{memory:.1f} GiB", memory >= wanted["memory_gib"],
                  f"has {memory:.1f} GiB of memory: {wanted['memory_gib']:g} are needed (preflight_memory_gib)")

    def look_at_ports(self) -> None:
        """Lines of ss end with users:(("NAME",pid=…))."""
        wanted = set[int]()
        for ports in self.module.params["ports"]:
            first, _, last = ports.partition("-")
            wanted |= set(range(int(first), int(last or first) + 1))
        taken = {}
        for line in self.module.run_command(["ss", "-Hltnp"], check_rc=True)[1].splitlines():
            port, users = int(line.split()[3].rsplit(":", 1)[1]), line.partition('users:(("')[2]
            if port in wanted and not users.startswith("shoal"):
                taken[port] = users.partition('"')[0] or "another program"
        said = ", ".join(f"{port} ({user})" for port, user in sorted(taken.items()))
        self.note("ports", f"taken: {said}" if taken else "free", not taken, f"has ports that shoal needs in use: {said}")

    def ask_shoal(self) -> None:
        if not self.module.get_bin_path("shoal"):
            self.found["shoal"] = "not installed"
            return
        code, output, said = self.module.run_command(["shoal", "preflight", "--state", "/var/lib/shoal", "--output", "json"],
                                                     environ_update={"HOME": "/root"})
        if code not in (0, 1):
            self.module.fail_json(msg=said.strip())
        result = json.loads(output)
        self.found["shoal"] = f"{result['version']}: {result['result']}"
        self.unfit += [f"fails a check of `shoal preflight`: {row['check']}: {row['found']}. {row['advice']}"
                       for row in result["rows"] if row["result"] == "fail" and row["check"] != "gpu"]  # placement avoids those


def main() -> None:
    module = AnsibleModule({
        "ports": {"type": "list", "elements": "str", "default": []},
        "now": {"type": "float", "required": True},
        "folder": {"type": "path", "default": "/var/lib"},
        "disk_gib": {"type": "float", "default": 10},
        "memory_gib": {"type": "float", "default": 2},
    }, supports_check_mode=True)
    host = Host(module)
    host.look_at_clock()
    host.look_at_system()
    host.look_at_ports()
    host.look_at_room()
    host.ask_shoal()
    module.exit_json(changed=False, found=host.found, unfit=host.unfit)


if __name__ == "__main__":
    main()
