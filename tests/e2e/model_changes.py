"""A cluster whose model is replaced while streams run."""

import json
import os
import shutil
import threading

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.event_client import events_of, open_stream

TIMEOUT = ("--timeout", 240)


def replace(path, source):
    """As a deployment does it: whoever has the old file open keeps that."""
    shutil.copy(source, f"{path}.new")
    os.rename(f"{path}.new", path)


def start(folder, model, *options):
    replace(folder / "m.gguf", model)
    return Cluster(folder / "cluster", folder / "m.gguf", *options).up()


def body_of(cluster, tokens):
    return {"model": cluster.model_name, "prompt": "The small fish", "max_tokens": tokens, "temperature": 0, "stream": True,
            "ignore_eos": True}


def answer(cluster, tokens=48):
    """The text and the fingerprint of a stream that ends well."""
    events = [event.data for event in events_of(open_stream(cluster.url, cluster.api_key, "/completions", body_of(cluster, tokens)))]
    assert events[-1] == "[DONE]", events[-2:]
    chunks = [json.loads(event) for event in events[:-1]]
    return "".join(chunk["choices"][0]["text"] for chunk in chunks), chunks[-1]["system_fingerprint"]


class Traffic:
    """Streams, one after the other, for as long as a `with` block lasts; none of them may fail."""

    def __init__(self, cluster, clients=2, tokens=48, pause_s=0.1):
        self.answers, self.failures, self.is_over = set(), [], threading.Event()
        self.answered = 0
        self.threads = [threading.Thread(target=self.ask, args=(cluster, tokens, pause_s)) for _ in range(clients)]

    def ask(self, cluster, tokens, pause_s):
        while not self.is_over.wait(pause_s):
            try:
                self.answers.add(answer(cluster, tokens))
                self.answered += 1
            except Exception as failure:
                self.failures.append(failure)

    def await_answer(self):
        before = self.answered
        wait_for("an answer", lambda: self.answered > before or self.failures)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *raised):
        self.is_over.set()
        for thread in self.threads:
            thread.join()
        assert not self.failures and self.answers


def settings(cluster):
    return json.loads(cluster.shoal("model show", cluster.model_name, "-o", "json").stdout)


def await_one_version(cluster):
    wait_for("the old replicas to leave", lambda: (rows := cluster.rows("replica")) and all(
        "rollout" not in row and row["state"] == "ready" for row in rows.values()), timeout=90)
