#!/usr/bin/env python3
"""Checks packaging/monitoring: each alert has its tests and its paragraph in docs/guides/operate/alerts.md, and the dashboards are as
their source writes them; promtool, where there is one, finds the rules and their tests in order, and amtool that each
severity reaches its receiver.

tools/deps lays both into build/. Exit status 77 without any.
"""
import os
import re
import shutil
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FOLDER = os.path.join(ROOT, "packaging", "monitoring")
RUNBOOK = "docs/guides/operate/alerts.md"
SKIPPED = 77
RECEIVERS = {"page": "pagerduty", "ticket": "tickets"}


def read(*path: str) -> str:
    with open(os.path.join(ROOT, *path), encoding="utf-8") as file:
        return file.read()


def missing() -> list[str]:
    """What nobody has written for an alert."""
    rules, tests, runbook = read(FOLDER, "alerts.yml"), read(FOLDER, "alerts_test.yml"), read(RUNBOOK)
    found = []
    for alert in re.findall(r"- alert: (\w+)", rules):
        if not re.search(rf"- alertname: {alert}\n +eval_time: \w+\n +exp_alerts:\n", tests):
            found.append(f"{alert}: alerts_test.yml does not show it firing")
        if f"{{alertname: {alert}, eval_time:" not in tests:
            found.append(f"{alert}: alerts_test.yml does not show it silent")
        if f"{RUNBOOK}\" }}}}#{alert.lower()}'" not in rules:
            found.append(f"{alert}: its runbook_url does not lead to its entry")
        if f"\n### {alert}\n" not in runbook:
            found.append(f"{alert}: {RUNBOOK} does not say what to do")
    found += [f"alerts.yml: nobody gets severity: {severity}"
              for severity in set(re.findall(r"severity: (\w+)", rules)) - set(RECEIVERS)]
    return found


def worst(commands: list[list[str]]) -> int:
    return max(subprocess.run(command, cwd=FOLDER, check=False).returncode for command in commands)


def main() -> int:
    found = missing()
    print("\n".join(found))
    if found or worst([[sys.executable, "dashboards.py", "--check"]]):
        return 1
    promtool, amtool = (shutil.which(name) or os.path.join(ROOT, "build", name) for name in ("promtool", "amtool"))
    for tool in (promtool, amtool):
        if not os.path.exists(tool):
            print(f"SKIP lint.alerts: there is no {os.path.basename(tool)}; tools/deps --all fetches it")
            return SKIPPED
    routes = [[amtool, "config", "routes", "test", "--config.file=alertmanager.yml", f"--verify.receivers={receiver}",
               "alertname=ShoalAny", f"severity={severity}"] for severity, receiver in RECEIVERS.items()]
    rules = [[promtool, "check", "rules", "alerts.yml"], [promtool, "test", "rules", "alerts_test.yml"]]
    said = subprocess.run([amtool, "--version"], check=False, capture_output=True, text=True)
    if re.search(r"version 0\.2[0-4]\.", said.stdout + said.stderr):
        print("SKIP lint.alerts::routes: a key in a file needs Alertmanager 0.25, and this system has an older one")
        return worst(rules)
    return worst([*rules, [amtool, "check-config", "alertmanager.yml"], *routes])


if __name__ == "__main__":
    sys.exit(main())
