"""Traffic during a rollout, and kills in each of its phases."""

import json
import threading
import time
import urllib.parse
import urllib.request

from tests.e2e.cluster import is_alive, wait_for
from tests.e2e.event_client import BROKEN, come_back, events_of, open_stream
from tests.e2e.model_changes import await_one_version


def post(cluster, path, url=None, **body):
    request = urllib.request.Request((url or cluster.url) + path,
                                     json.dumps({"model": cluster.model_name, "temperature": 0, **body}).encode(),
                                     {"Authorization": f"Bearer {cluster.api_key}", "Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        return json.load(answer)


class Traffic:
    """Requests, one after the other, for as long as a `with` block lasts."""

    def __init__(self, ask, pause_s=0.001):
        self.answers, self.refusals, self.is_over = [], [], threading.Event()
        self.thread = threading.Thread(target=self.run, args=(ask, pause_s))

    def run(self, ask, pause_s):
        while not self.is_over.wait(pause_s):
            asked = time.monotonic()
            try:
                self.answers.append(ask())
            except OSError as refusal:
                self.refusals.append((asked, refusal))

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *raised):
        self.is_over.set()
        self.thread.join()

    def fingerprints(self):
        return {answer["system_fingerprint"] for answer in self.answers}


def outcomes(rollout):
    return [(step["phase"], step["outcome"]) for step in rollout["steps"]]


def router_urls(cluster):
    port = urllib.parse.urlsplit(cluster.url).port
    return [cluster.url, cluster.url.replace(f":{port}", f":{port + 1}")]


class Streams:
    """Clients behind a balancer: they try the other router if one is away, and resume there what it breaks off."""

    def __init__(self, cluster, body, clients=2):
        self.cluster, self.body = cluster, {"model": cluster.model_name, "temperature": 0, "stream": True, **body}
        self.answers, self.failures, self.is_over = set(), [], threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(client % 2,)) for client in range(clients)]

    def answer(self, first):
        one, other = router_urls(self.cluster)[::1 if first == 0 else -1]
        try:
            response = open_stream(one, self.cluster.api_key, "/completions", self.body)
        except BROKEN:
            response = open_stream(other, self.cluster.api_key, "/completions", self.body)
        events = list(events_of(response))
        if not events or events[-1].data != "[DONE]":
            events += come_back(other, self.cluster.api_key, response.getheader("x-shoal-stream"), events)
        assert events[-1].data == "[DONE]", events[-2:]
        chunks = [json.loads(event.data) for event in events[:-1]]
        (fingerprint,) = {chunk["system_fingerprint"] for chunk in chunks}
        return "".join(chunk["choices"][0]["text"] for chunk in chunks), fingerprint

    def run(self, first):
        while not self.is_over.wait(0.01):
            try:
                self.answers.add(self.answer(first))
            except (AssertionError, ValueError, KeyError, *BROKEN) as failure:
                self.failures.append(failure)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *raised):
        self.is_over.set()
        for thread in self.threads:
            thread.join()
        assert not self.failures


def rollout_of(cluster):
    return wait_for("a leader", cluster.status)["rollouts"][0]


def engines_of(cluster):
    return [engine["pid"] for path in sorted(cluster.folder.glob("n*/agent.json")) for engine in json.loads(path.read_text())["engines"]
            if engine["pid"] and is_alive(engine["pid"])]


def await_replicas(cluster):
    def all_serve():
        rows = cluster.rows("replica").values()
        return rows and all(row["state"] == "ready" and "requests" in row for row in rows if row.get("rollout") != "retired")

    wait_for("all replicas", all_serve)


def kill_each(cluster):
    """The router that runs golden sets, the leader, an agent, and each engine of both versions."""
    for name in ("r1", wait_for("a leader", cluster.leader), "n1"):
        pid = wait_for(name, lambda name=name: cluster.child(name))
        cluster.kill(pid)
        wait_for(f"{name} again", lambda name=name, pid=pid: cluster.child(name) not in (None, pid))
    for pid in engines_of(cluster):
        if is_alive(pid):
            cluster.kill(pid)
            await_replicas(cluster)


def deploy_under_kills(cluster, *words):
    """Each phase is paused until everything was killed in it, while its gate goes on judging. After a rollback, everything is killed once
    more. Returns the rollout at its end."""
    cluster.shoal("deploy", cluster.model_name, *words, "--detach")
    for phase in dict.fromkeys(step["phase"] for step in rollout_of(cluster)["steps"]):
        reached = wait_for(phase, lambda phase=phase: (now := rollout_of(cluster))["state"] == "rolled back"
                           or (now["phase"] == phase and now), timeout=600)
        if reached is True:
            break
        paused = cluster.shoal("deploy pause", cluster.model_name, check=False)
        assert paused.returncode == 0 or phase == "all" or "was rolled back" in paused.stderr, paused.stderr
        if phase == "loading":
            wait_for("the new engine", lambda: len(engines_of(cluster)) > len(list(cluster.folder.glob("n*/agent.json"))))
        kill_each(cluster)
        cluster.shoal("deploy resume", cluster.model_name, "--timeout", 60, check=False)
    wait_for("the end", lambda: rollout_of(cluster)["state"] in ("done", "rolled back"), timeout=600)
    if rollout_of(cluster)["state"] == "rolled back":
        kill_each(cluster)
    await_one_version(cluster)
    return rollout_of(cluster)
