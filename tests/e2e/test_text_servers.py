"""A server with the habits of Triton's OpenAI front end: it takes only text, lists its helper models, ends every answer with
"stop", and computes all that it was asked for, whether or not anybody reads it."""

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import openai
import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.people import complete

ANSWER = "".join(f"{number} " for number in range(300))  # a token for each character


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, status, text=""):
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

    def do_GET(self):
        self.reply(200, json.dumps({"data": [{"id": "postprocessing"}, {"id": "reef"}]}))

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path != "/v1/completions" or not isinstance(body["prompt"], str):
            return self.reply(400)
        if body["model"] != "reef":
            return self.reply(500)
        text = ANSWER[len(body["prompt"].partition("Count:")[2]):][:body["max_tokens"]]
        self.server.asked.append(body["max_tokens"])
        events = [{"choices": [{"text": one, "finish_reason": None if one else "stop"}]} for one in [*text, ""]]
        return self.reply(200, "".join(f"data: {json.dumps(event)}\n\n" for event in events) + "data: [DONE]\n\n")


@pytest.fixture
def cluster(tmp_path, tiny_model):
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.asked = []
    threading.Thread(target=server.serve_forever, daemon=True).start()
    attached = ("--engine", "completions", "--url", f"http://127.0.0.1:{server.server_port}")
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1, *attached, "--served-name", "reef").up()
    cluster.asked, cluster.attached = server.asked, attached
    yield cluster
    cluster.down()
    server.shutdown()


def test_a_second_tenant_needs_a_shared_cache(cluster):
    cluster.shoal("tenant add", "other")
    key = cluster.shoal("key create", "--tenant", "other").stdout.strip()

    def statuses():
        return [complete(cluster, one).status for one in (cluster.api_key, key)]

    assert statuses() == [200, 404]
    assert "--shared-cache on" in " ".join(cluster.shoal("status", check=False).stdout.split())
    assert "--shared-cache on" in " ".join(cluster.shoal("model set", "tiny", "--tenants", "default,other", check=False).stderr.split())
    cluster.shoal("model set", "tiny", "--tenants", "other")
    assert statuses() == [404, 200] and "--shared-cache" not in cluster.shoal("status").stdout
    cluster.shoal("model set", "tiny", "--tenants", "default,other", "--shared-cache", "on", "--timeout", 60)
    assert statuses() == [200, 200]


def test_a_cost_limit_needs_a_canary(cluster):
    assert "also give --canary" in " ".join(cluster.shoal("model set", "tiny", "--max-cost", "1.2", check=False).stderr.split())
    cluster.shoal("model set", "tiny", "--max-cost", "1.2", "--canary", "10%")


def test_it_computes_little_that_nobody_reads_and_long_answers_are_whole(cluster):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    for tokens, finish in ((1500, "stop"), (600, "length")):
        [choice] = client.completions.create(model="tiny", prompt="Count:", max_tokens=tokens).choices
        assert (choice.text, choice.finish_reason) == (ANSWER[:tokens], finish)
    assert max(cluster.asked) == 512
    for field, value in (("top_k", 5), ("min_p", 0.1), ("repetition_penalty", 1.1), ("cache_salt", "mine")):
        with pytest.raises(openai.BadRequestError) as refused:
            client.completions.create(model="tiny", prompt="Count:", extra_body={field: value})
        assert refused.value.param == field
    assert client.completions.create(model="tiny", prompt="Count:", extra_body={"top_k": -1, "min_p": 0}).choices[0].text == ANSWER[:16]
    assert "takes only text" not in cluster.shoal("status").stdout.partition("PROBLEMS")[2]
    assert "note: the server takes only text" in cluster.ready(1)[0]["reason"]
    said = cluster.shoal("model add", cluster.model, "--name", "other", *cluster.attached, check=False).stderr
    assert "lists postprocessing, reef; choose one with --served-name" in " ".join(said.split())
