"""HTTPS, as clients and operators meet it: the official client over a private certificate, a certificate that is replaced
while everybody talks, files that can't be used, and whoever comes with the wrong scheme.
"""

import http.client
import json
import os
import signal
import socket
import ssl
import subprocess
import threading
import urllib.error
import urllib.request

import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.fleet import KEYS, Fleet, stream_all
from tests.e2e.members import make_certificate

CLIENTS = 16
QUESTION = {"prompt": "Once upon a time", "max_tokens": 24, "temperature": 0, "ignore_eos": True}


class Served:
    """A router that has one of two certificates, which all clients of this process trust."""

    def __init__(self, folder, model):
        self.folder = folder
        self.certificates = {name: [path.read_bytes() for path in make_certificate(folder, name)] for name in ("first", "second")}
        (folder / "trusted.pem").write_bytes(b"".join(pem for pem, _ in self.certificates.values()))
        os.environ["SSL_CERT_FILE"] = str(folder / "trusted.pem")
        self.files = folder / "own.pem", folder / "own.key"
        self.lay(*self.certificates["first"])
        self.fleet = Fleet(folder, model, engines=1, router_options=("--tls-cert", self.files[0], "--tls-key", self.files[1]))
        self.silent = socket.create_connection(("127.0.0.1", self.fleet.router_port))

    def lay(self, certificate, key):
        for path, text in zip(self.files, (certificate, key)):
            path.write_bytes(text)
            path.chmod(0o600)

    def reload(self):
        self.fleet.processes["r1"].send_signal(signal.SIGHUP)

    def shown(self):
        """The certificate that a new client gets."""
        return ssl.get_server_certificate(("127.0.0.1", self.fleet.router_port)).strip().encode()

    def shows(self, name):
        return self.shown() == self.certificates[name][0].strip()

    def refusals(self):
        log = (self.folder / "r1.log").read_text().splitlines()
        return [line for line in log if "event=certificate_refused" in line]


@pytest.fixture(scope="module")
def served(tmp_path_factory, tiny_model):
    before = os.environ.get("SSL_CERT_FILE")
    served = Served(tmp_path_factory.mktemp("tls"), tiny_model)
    yield served
    served.fleet.stop()
    os.environ.pop("SSL_CERT_FILE")
    if before is not None:
        os.environ["SSL_CERT_FILE"] = before


def test_the_official_client_and_the_probes_speak_it(served):
    fleet = served.fleet
    text, finish = fleet.stream_text(**QUESTION_OF_OPENAI)
    assert finish == "length" and fleet.complete(**QUESTION_OF_OPENAI).choices[0].text == text
    assert fleet.health()["replicas_serving"] == 1
    assert fleet.metric("shoal_certificate_expires_seconds") > 1.7e9


QUESTION_OF_OPENAI = {key: value for key, value in QUESTION.items() if key != "ignore_eos"} | {
    "extra_body": {"ignore_eos": True}}


def test_a_certificate_is_replaced_under_load(served):
    """16 clients ask again and again, on new connections, until the new certificate has served each of them."""
    known, = stream_all(served.fleet, [QUESTION])
    wrong, counts, enough = [], [0] * CLIENTS, threading.Event()

    def ask(number):
        while not enough.is_set() and not wrong:
            try:
                answer, = stream_all(served.fleet, [QUESTION])
                if answer != known:
                    wrong.append(answer)
            except Exception as problem:  # whatever it is, it is a request that failed
                wrong.append(problem)
            counts[number] += 1

    kept = http.client.HTTPSConnection("127.0.0.1", served.fleet.router_port, timeout=60)
    kept.request("GET", "/health")
    assert kept.getresponse().read()
    threads = [threading.Thread(target=ask, args=(number,)) for number in range(CLIENTS)]
    for thread in threads:
        thread.start()
    try:
        wait_for("an answer for each", lambda: wrong or min(counts) > 0, 120)
        served.lay(*served.certificates["second"])
        served.reload()
        wait_for("the new certificate", lambda: served.shows("second"))
        then = list(counts)
        wait_for("two more answers for each", lambda: wrong or all(a > b + 1 for a, b in zip(counts, then)), 120)
    finally:
        enough.set()
        for thread in threads:
            thread.join()
    assert not wrong, wrong[0]
    kept.request("GET", "/health")  # a connection of before
    assert kept.getresponse().status == 200


def test_a_broken_certificate_leaves_the_old_one(served):
    serves = served.shown()
    first, second = served.certificates["first"], served.certificates["second"]
    for pair, reason in (((b"nonsense", first[1]), f"{served.files[0]} contains no PEM certificate"),
                         ((first[0], second[1]), f"{served.files[1]} is not the key of the certificate in {served.files[0]}")):
        served.lay(*pair)
        served.reload()
        wait_for("a line in the log", lambda reason=reason: [line for line in served.refusals() if reason in line])
        assert served.shown() == serves


def test_plain_http_is_told_to_use_https(served):
    with pytest.raises(urllib.error.HTTPError) as refused:
        urllib.request.urlopen(f"http://127.0.0.1:{served.fleet.router_port}/v1/models", timeout=30)
    assert refused.value.code == 400
    error = json.load(refused.value)["error"]
    assert error["code"] == "https_required" and "https://" in error["message"]


def test_tls_1_2_agrees_on_a_cipher_that_http_2_allows(served):
    context = ssl.create_default_context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-ECDSA-AES128-SHA256:ECDHE-ECDSA-AES128-GCM-SHA256")
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", served.fleet.router_port)), server_hostname="localhost") as client:
        assert (client.selected_alpn_protocol(), client.cipher()[0]) == ("h2", "ECDHE-ECDSA-AES128-GCM-SHA256")


def test_a_client_of_http_1_0_is_served(served):
    context = ssl.create_default_context()
    context.set_alpn_protocols(["http/1.0"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", served.fleet.router_port)), server_hostname="localhost") as client:
        client.sendall(b"GET /health HTTP/1.0\r\n\r\n")
        assert client.recv(100).split()[1] == b"200"


def chat(url, *options, **environment):
    return subprocess.run([BIN / "shoal", "chat", "--url", url, "--key", KEYS["default"], *options, "-n", "5", "Hello"],
                          env={**os.environ, **environment}, capture_output=True, text=True, stdin=subprocess.DEVNULL,
                          timeout=120)


def test_shoal_chat_trusts_whom_it_is_told_to(served):
    port = served.fleet.router_port
    strangers = {"SSL_CERT_FILE": "/dev/null"}
    assert chat(f"https://127.0.0.1:{port}/v1").returncode == 0
    assert chat(f"https://localhost:{port}/v1", "--ca", served.folder / "trusted.pem", **strangers).returncode == 0
    refused = chat(f"https://127.0.0.1:{port}/v1", **strangers)
    assert refused.returncode == 1 and "self-signed certificate" in refused.stderr and "--ca" in refused.stderr
    refused = chat(f"https://127.0.0.1:{port}/v1", "--ca", served.folder / "first.key")
    assert refused.returncode == 1 and "first.key contains no PEM certificate" in refused.stderr
    refused = chat(f"http://127.0.0.1:{port}/v1")
    assert refused.returncode == 1 and "use https://" in refused.stderr


def test_a_router_refuses_to_start_without_its_files(served):
    words = [BIN / "shoal-router", "--identity", served.folder / "r1.key", "--members", served.folder / "members.json",
             "--state", served.folder / "none", "--listen", "127.0.0.1:0", "--tls-cert", served.folder / "first.pem"]
    for more, code, reason in ((["--tls-key", served.folder / "second.key"], 1, "second.key is not the key"),
                               (["--tls-key", served.folder / "second.key", "--check"], 2, "second.key is not the key"),
                               ([], 2, "--tls-cert needs --tls-key")):
        done = subprocess.run([*words, *more], capture_output=True, text=True, timeout=60)
        assert done.returncode == code and reason in done.stderr, done.stderr


def test_who_never_greets_is_let_go(served):
    """Long before --idle-s is over, which is for clients that were let in."""
    served.silent.settimeout(60)
    assert served.silent.recv(1) == b""


def test_shoal_up_speaks_it(tmp_path, tiny_model, monkeypatch):
    certificate, key = make_certificate(tmp_path, "own")
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    cluster = Cluster(tmp_path / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--tls-cert", certificate)
    refused = cluster.shoal("up", "--model", tiny_model, "--tls-cert", certificate, "--tls-key", certificate, check=False)
    assert refused.returncode == 1 and f"{certificate} can be read by others" in refused.stderr
    cluster.up("--tls-key", key)
    try:
        assert cluster.url.startswith("https://") and cluster.get("/v1/models")[0] == 200
        assert f"OPENAI_BASE_URL={cluster.url}" in cluster.shoal("env").stdout.replace("'", "")
        assert cluster.url in cluster.shoal("status").stdout
        monkeypatch.setenv("SSL_CERT_FILE", "/dev/null")  # its own certificate needn't be named again
        assert cluster.shoal("chat", "-n", 5, "Hello").stdout
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
        cluster.shoal("up")  # as before
        refused = cluster.shoal("up", "--tls-cert", "", check=False)
        assert refused.returncode == 1 and "serves HTTPS" in refused.stderr
        with socket.create_connection(("127.0.0.1", int(cluster.url.rsplit(":", 1)[1].removesuffix("/v1")))) as clear:
            clear.sendall(b"GET / HTTP/1.0\r\n\r\n")
            assert clear.recv(100).startswith(b"HTTP/1.1 400 ")
    finally:
        cluster.down()
