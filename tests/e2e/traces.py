"""Five traces of docs/guides/operate/troubleshooting.md: each causes trouble, and finds its cause with `shoal status` and the command
that it names. They run on any cluster that serves `tiny`, and print what the operator sees.
"""

import json
import re
import shlex
import urllib.error
import urllib.request

from tests.e2e.cluster import PATIENCE, wait_for


class Desk:
    def __init__(self, shoal, url, kill_engine):
        """shoal(*words) runs in a joined admin's home and returns the output; kill_engine(node) ends that node's only engine."""
        self.run, self.url, self.kill_engine = shoal, url, kill_engine

    def shoal(self, line, *more):
        return self.run(*shlex.split(line), *more, "--timeout", "60")

    def key(self, tenant, *options):
        self.shoal("tenant add", tenant)
        return self.shoal("key create --label website --tenant", tenant, *options).strip()

    def ask(self, key, prompt="Once"):
        """(Status, request ID.)"""
        request = urllib.request.Request(f"{self.url}/completions", json.dumps({"model": "tiny", "prompt": prompt, "max_tokens": 8}).encode(),
                                         {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
        try:
            answer = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as refused:
            answer = refused
        with answer:
            answer.read()
            return answer.status, answer.headers["x-request-id"]

    def trace(self, problem):
        """What the command prints that `shoal status` has below that problem."""
        found = wait_for(problem, lambda: re.search(rf"^! {problem}.*\n +shoal (.*)", self.shoal("status"), re.M), every=0.2)
        said = self.shoal(found[1])
        print(found.string, said, sep="\n")
        return said


def a_spent_budget(desk):
    key = desk.key("shop")
    desk.shoal("budget set --tenant shop --tokens-day 40")
    wait_for("the budget's end", lambda: desk.ask(key)[0] == 429)
    assert "budget" in desk.trace("Tenant shop: .*429 insufficient_quota")


def an_expired_key(desk):
    key = desk.key("search", "--expires", f"{round(3 * PATIENCE)}s")
    wait_for("the key's end", lambda: desk.ask(key)[0] == 401, every=0.5)
    said = desk.trace("Tenant search: .*401")
    assert "expired at" in said and key not in said


def a_slow_request(desk):
    desk.shoal("model set tiny --ttft 1ms")
    key = desk.key("docs")  # which waits for the routers
    status, request = desk.ask(key, "fish " * 400)
    assert status == 200
    assert request in desk.trace("Model tiny: .*missed their TTFT target")
    story = desk.shoal("requests", request)
    print(story)
    assert "tiny/" in story
    desk.shoal("model set tiny --ttft 2s")


def a_crash_loop(desk):
    def first():
        return next(row for row in json.loads(desk.shoal("status tiny --json"))["rows"] if row["role"] == "replica")

    def has_restarted(count):
        return first()["restarts"] == count and json.loads(desk.shoal("events --json", row["name"]))[-1]["event"] == "started"

    row = first()
    for count in range(row["restarts"] + 1, row["restarts"] + 4):
        desk.kill_engine(row["node"])
        wait_for(f"restart {count}", lambda count=count: has_restarted(count), every=0.2)
    assert "signal=9" in desk.trace(f"Replicas? {row['name']}.*: crashed {count} times, .*signal 9")


def a_model_that_does_not_fit(desk):
    desk.shoal("model add --name huge --pool-tokens 1000000000 --detach", json.loads(desk.shoal("model show tiny --json"))["path"])
    assert "MEMORY" in desk.trace(r"Replica huge/1: pending: needs \S+ GiB, but no free node has more than")
    assert re.search(r"^reason +needs \S+ GiB", desk.shoal("model show huge"), re.M)
    assert not re.search(r"(?m)^(?!! Router).*huge", desk.shoal("status tiny"))  # routers' warnings concern every model
    desk.shoal("model remove huge --yes")


TRACES = [a_spent_budget, an_expired_key, a_slow_request, a_crash_loop, a_model_that_does_not_fit]
