"""No request fails, and no stream changes its version, when any process is killed in any phase of a rollout.

tests/engines/test_real_rollouts.py does the same with real models.
"""

import json
import threading
import urllib.parse

import pytest

from tests.e2e.cluster import Cluster, is_alive, wait_for
from tests.e2e.conftest import make_model
from tests.e2e.event_client import BROKEN, come_back, events_of, open_stream
from tests.e2e.test_changing_models import await_one_version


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


@pytest.mark.long
@pytest.mark.timeout(900)
def test_any_process_may_be_killed_in_any_phase(tmp_path, tmp_path_factory, tiny_model):
    new, golden = make_model(tmp_path_factory, "--seed", "4"), tmp_path / "set.jsonl"
    golden.write_text("".join(json.dumps({"prompt": f"fish {i}", "max_tokens": 2, "pattern": "^"}) + "\n" for i in range(400)))
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--coordinators", 3, "--routers", 2).up()
    try:
        with Streams(cluster, {"prompt": "The small fish", "max_tokens": 32, "ignore_eos": True}) as streams:
            old = streams.answer(0)
            rollout = deploy_under_kills(cluster, "--path", new, "--golden", golden, "--shadow", "50%", "--shadow-requests", 100,
                                         "--canary", "50%")
            assert rollout["state"] == "done" and rollout["steps"][1]["both"] == 400, rollout
            assert streams.answers | {old} == {old, streams.answer(1)} != {old}
    finally:
        cluster.down()
