"""shoal in front of servers that somebody else runs: here the test, with the scripted server on loopback."""

import contextlib
import os
import signal
import socket
import ssl
import subprocess
import threading
from pathlib import Path

import openai
import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.members import make_certificate
from tests.support import scripted_server
from tests.support.scripted_server import TEXT
from tests.support.tiny_model import TinyModel

KEY = "sk-of-the-servers"
HELLO = [{"role": "user", "content": "Count the fish."}]


class Server:
    def __init__(self, folder, model, *flags):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"
        self.command = [scripted_server.install(folder, "vllm"), "serve", model, "--host", "127.0.0.1", "--port", str(self.port),
                        *flags]
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, start_new_session=True)
        assert b"listening" in self.process.stdout.readline()

    def stop(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.process.stdout.close()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    """Two servers with a key, and one without a key or the flags that shoal likes. Only `shoal up` names the first two."""
    folder = tmp_path_factory.mktemp("attach")
    (folder / "key").write_text(KEY + "\n")
    servers = [Server(folder, tiny_model, "--enable-scale-out", "--api-key", KEY) for _ in range(2)]
    plain = Server(folder, tiny_model, "--served-model-name", "theirs")
    cluster = Cluster(folder / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--engine", "vllm",
                      "--engine-dial", "localhost", *(f"--url={server.url}/v1" for server in servers),
                      *(f"--engine-key-file=127.0.0.1:{server.port}={folder}/key" for server in servers))
    cluster.scripts, cluster.servers, cluster.plain, cluster.certificate = folder, servers, plain, make_certificate(folder, "gateway")
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("SSL_CERT_FILE", str(cluster.certificate[0]))
            cluster.up()
        cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        yield cluster
        cluster.down()
        assert [server.process.poll() for server in servers] == [None, None], "they are not shoal's to stop"
    finally:
        for server in (*servers, plain):
            server.stop()


@contextlib.contextmanager
def added(cluster, *options, model=None):
    """The result of adding the model `other`, which is there until the block ends."""
    try:
        yield cluster.shoal("model add", model or cluster.model, "--name", "other", "--engine", "vllm", *options, check=False)
    finally:
        cluster.shoal("model remove", "other", "--yes", check=False)


def text_of(cluster, model):
    return cluster.client.chat.completions.create(model=model, messages=HELLO).choices[0].message.content


def row_of(cluster, server):
    return next(row for row in cluster.rows("replica").values() if row["detail"].startswith(server.url))


def test_each_url_is_a_replica_and_the_key_is_nowhere_to_be_seen(cluster, tmp_path):
    assert text_of(cluster, cluster.model_name) == TEXT
    assert [row_of(cluster, server)["state"] for server in cluster.servers] == ["ready", "ready"]
    assert KEY not in Path(f"/proc/{cluster.engine('n1')}/cmdline").read_text()
    assert not [path for path in cluster.folder.rglob("*") if path.is_file() and KEY.encode() in path.read_bytes()]
    fleet = yaml.safe_load(cluster.shoal("export").stdout)
    model = fleet["models"][cluster.model_name]
    assert (model.pop("replicas"), model["urls"]) == (2, [f"{server.url}/v1" for server in cluster.servers])
    (tmp_path / "fleet.yml").write_text(yaml.safe_dump(fleet))
    cluster.shoal("plan", tmp_path / "fleet.yml")  # ends with 3 if there are changes


def test_connections_are_reused_and_the_server_may_close_them(cluster):
    texts, log = [], cluster.scripts / "streams"

    def has_closed_some():
        texts.append(text_of(cluster, cluster.model_name))
        return log.read_text().split().count("3") >= 4

    scripted_server.script(cluster.scripts, keeps_alive=3)
    try:
        wait_for("four connections with three streams each", has_closed_some)
    finally:
        scripted_server.script(cluster.scripts)
    assert texts == [TEXT] * len(log.read_text().split()), "one request each, and none to check on a server"


def test_a_stream_outlives_its_server_which_serves_again_when_it_is_back(cluster):
    def busy():
        return next((server for server in cluster.servers if row_of(cluster, server)["requests"]), None)

    scripted_server.script(cluster.scripts, quick=10, step_s=0.4)
    stream = cluster.client.chat.completions.create(model=cluster.model_name, messages=HELLO, stream=True)
    text = next(stream).choices[0].delta.content or ""
    victim = wait_for("the server that has the stream", busy)
    victim.stop()
    scripted_server.script(cluster.scripts)
    assert text + "".join(chunk.choices[0].delta.content or "" for chunk in stream) == TEXT
    wait_for("the reason", lambda: f"{victim.url}/v1: can't connect" in row_of(cluster, victim)["reason"])
    victim.start()
    cluster.ready(2)


def test_an_idle_server_that_is_gone_is_noticed(cluster):
    victim = cluster.servers[0]
    victim.stop()
    wait_for("the reason", lambda: "can't connect" in row_of(cluster, victim)["reason"])
    victim.start()
    cluster.ready(2)


def test_a_change_that_restarts_engines_keeps_one_replica_for_each_url(cluster):
    before = set(cluster.rows("replica"))
    cluster.shoal("model set", cluster.model_name, "--stall-s", 50)
    wait_for("the end of the old replicas", lambda: not before & set(cluster.rows("replica")))
    assert len(cluster.rows("replica")) == 2
    assert [row_of(cluster, server)["state"] for server in cluster.servers] == ["ready", "ready"]


def test_a_server_without_the_flags_serves_and_status_names_them(cluster, tmp_path):
    """The model is a folder without weights."""
    TinyModel().write_hf(tmp_path / "words")
    server = Server(cluster.scripts, tmp_path / "words")
    for weights in (tmp_path / "words").glob("*.safetensors*"):
        weights.unlink()
    try:
        with added(cluster, "--url", f"http://localhost:{server.port}", "--from", tmp_path / "words",
                   model=tmp_path / "nowhere/words") as done:
            assert done.returncode == 0, done.stderr
            assert text_of(cluster, "other") == TEXT
            assert "--enable-scale-out" in cluster.shoal("status").stdout
    finally:
        server.stop()


def test_what_cannot_be_used_says_why(cluster):
    def reason(*options):
        with added(cluster, "--detach", *options):
            return wait_for("a reason", lambda: cluster.rows("replica").get("other/1", {}).get("reason"))

    port = cluster.plain.port
    assert f"--engine-dial 127.0.0.1:{port}" in reason("--url", cluster.plain.url)
    assert "--engine-key-file localhost:" in reason("--url", f"http://localhost:{cluster.servers[0].port}")
    assert "ours does not exist" in reason("--url", f"http://localhost:{port}", "--engine", "completions", "--served-name", "ours")
    assert "--engine-dial" in cluster.shoal("up", "--url", cluster.plain.url, check=False).stderr


def test_https_behind_a_path(cluster):
    """A gateway that takes /team off each path."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*cluster.certificate)

    def relay(plain):
        with contextlib.suppress(OSError), context.wrap_socket(plain, server_side=True) as client, \
                socket.create_connection(("127.0.0.1", cluster.plain.port)) as server:
            request = client.recv(1 << 16)
            if b" /team/" in request:
                server.sendall(request.replace(b" /team/", b" /", 1))
                while data := server.recv(1 << 16):
                    client.sendall(data)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=relay, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        with added(cluster, "--url", f"https://localhost:{listener.getsockname()[1]}/team/v1") as done:
            assert done.returncode == 0, done.stderr
            assert text_of(cluster, "other") == TEXT
        listener.shutdown(socket.SHUT_RDWR)


@pytest.mark.long
def test_a_url_that_comes_back_with_another_model_fails_until_that_is_accepted(tmp_path, tiny_model):
    def refusal(other_than=None):
        return next((row for row in own.rows("replica").values() if row["state"] == "failed" and row["node"] != other_than and
                     "it served acme/reef-8b, but now serves other/kelp-coder" in row["reason"]), None)

    def serve(name):
        server.stop()
        server.command[-1] = name
        server.start()

    server = Server(tmp_path, tiny_model, "--enable-scale-out", "--served-model-name", "acme/reef-8b")
    own = Cluster(tmp_path / "state", tiny_model, "--nodes", 2, "--coordinators", 3, "--engine", "vllm", "--url", server.url)
    try:
        own.up()
        own.client = openai.OpenAI(base_url=own.url, api_key=own.api_key, max_retries=0)
        serve("other/kelp-coder")
        node = wait_for("both names", refusal)["node"]
        own.kill(own.child(own.leader()))
        own.shoal("node drain", node, "--accept-loss", "--detach", "--timeout", 60)
        wait_for("both names, from the other node", lambda: refusal(other_than=node))
        with pytest.raises(openai.APIError):
            own.client.with_options(timeout=2).chat.completions.create(model=own.model_name, messages=HELLO)
        own.shoal("model set", own.model_name, "--served-name", "other/kelp-coder")
        own.ready(1)
        assert text_of(own, own.model_name) == TEXT
        serve("acme/reef-8b")
        wait_for("the next change", lambda: "failed" in {row["state"] for row in own.rows("replica").values()})
    finally:
        own.shoal("down", check=False)
        server.stop()
