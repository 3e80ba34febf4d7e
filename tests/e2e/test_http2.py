"""HTTP/2, as clients meet it: both official clients with many answers at once on one connection, a request that is taken back,
and a client that does nothing else.
"""

import asyncio
import json
import re
import socket
import ssl
import subprocess

import anthropic
import h2.config
import h2.connection
import h2.errors
import h2.events
import httpx2
import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.fleet import KEYS, Fleet
from tests.e2e.members import make_certificate

AT_ONCE = 40
TOKENS = 24


@pytest.fixture(scope="module")
def fleet(tmp_path_factory, slow_model):
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), slow_model, engines=1)
    yield fleet
    fleet.stop()


def over_http2():
    """Without HTTP/1.1 it begins with HTTP/2, in the clear, too."""
    return httpx2.AsyncClient(http1=False, http2=True, timeout=120)


def client_of(fleet):
    return openai.AsyncOpenAI(base_url=f"{fleet.url}/v1", api_key=KEYS["default"], max_retries=0, http_client=over_http2())


def anthropic_client_of(fleet):
    return anthropic.AsyncAnthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, http_client=over_http2())


def test_many_answers_on_one_connection(fleet):
    """Streamed and not, each is what HTTP/1.1 brings."""
    question = {"model": fleet.model_name, "max_tokens": TOKENS, "temperature": 0, "extra_body": {"ignore_eos": True}}
    prompts = [f"Story {number}: once upon a time" for number in range(4)]
    known = [fleet.client().completions.create(prompt=prompt, **question).choices[0].text for prompt in prompts]

    async def ask(client, number):
        prompt = prompts[number % 4]
        if number % 2 == 0:
            return (await client.completions.create(prompt=prompt, **question)).choices[0].text
        stream = await client.completions.create(prompt=prompt, stream=True, **question)
        return "".join([chunk.choices[0].text async for chunk in stream])

    async def ask_all():
        async with client_of(fleet) as client:
            before = fleet.metric("shoal_connections")
            texts = await asyncio.gather(*(ask(client, number) for number in range(AT_ONCE)))
            assert fleet.metric("shoal_connections") == before + 1
            return texts

    assert asyncio.run(ask_all()) == [known[number % 4] for number in range(AT_ONCE)]


def test_anthropics_client_on_one_connection(fleet):
    """Streamed and not, each is what HTTP/1.1 brings."""
    question = {"model": fleet.model_name, "max_tokens": TOKENS, "extra_body": {"temperature": 0}}
    chats = [[{"role": "user", "content": f"Tell story {number}."}] for number in range(4)]
    with anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, timeout=120) as client:
        known = [client.messages.create(messages=chat, **question).content for chat in chats]

    async def ask(client, number):
        chat = chats[number % 4]
        if number % 2 == 0:
            return (await client.messages.create(messages=chat, **question)).content
        async with client.messages.stream(messages=chat, **question) as stream:
            return (await stream.get_final_message()).content

    async def ask_all():
        async with anthropic_client_of(fleet) as client:
            before = fleet.metric("shoal_connections")
            answers = await asyncio.gather(*(ask(client, number) for number in range(AT_ONCE)))
            assert fleet.metric("shoal_connections") == before + 1
            return answers

    def texts(answers):
        return [[block.text for block in content] for content in answers]

    assert any(text for content in texts(known) for text in content)
    assert texts(asyncio.run(ask_all())) == texts([known[number % 4] for number in range(AT_ONCE)])


@pytest.fixture
def secure(tmp_path, tiny_model, monkeypatch):
    certificate, key = make_certificate(tmp_path, "own")
    key.chmod(0o600)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    fleet = Fleet(tmp_path, tiny_model, engines=1, router_options=("--tls-cert", certificate, "--tls-key", key))
    yield fleet, certificate
    fleet.stop()


def test_everybody_chooses_it_by_alpn(secure, tmp_path):
    """Both official clients, curl and h2load, all of which could speak HTTP/1.1 as well."""
    fleet, certificate = secure
    chat = {"model": fleet.model_name, "max_tokens": 4, "messages": [{"role": "user", "content": "Hello"}]}
    with httpx2.Client(http2=True, verify=ssl.create_default_context(cafile=certificate), timeout=120) as either:
        options = {"api_key": KEYS["default"], "max_retries": 0, "http_client": either}
        answers = [openai.OpenAI(base_url=f"{fleet.url}/v1", **options).chat.completions.with_raw_response.create(**chat),
                   anthropic.Anthropic(base_url=fleet.url, **options).messages.with_raw_response.create(**chat)]
        assert [answer.http_response.http_version for answer in answers] == ["HTTP/2"] * 2

    body = tmp_path / "chat.json"
    body.write_text(json.dumps({**chat, "stream": True}))
    words = ["-H", f"Authorization: Bearer {KEYS['default']}", "-H", "Content-Type: application/json",
             f"{fleet.url}/v1/chat/completions"]
    said = subprocess.run(["curl", "-sS", "--noproxy", "*", "--cacert", certificate, "-w", "%{http_version} %{http_code}", "-d",
                           f"@{body}", *words], check=True, capture_output=True, text=True, timeout=120).stdout
    assert said.endswith("data: [DONE]\n\n2 200")
    said = subprocess.run(["h2load", "-n", "64", "-c", "2", "-m", "16", "-d", body, *words], check=True, capture_output=True,
                          text=True, timeout=120).stdout
    assert "Application protocol: h2" in said and "status codes: 64 2xx" in said


class Client:
    """One that says what it is told to. (The official Python client doesn't tell a server that it left a stream.)"""

    def __init__(self, fleet):
        self.h2 = h2.connection.H2Connection(h2.config.H2Configuration(client_side=True))
        self.h2.initiate_connection()
        self.socket = socket.create_connection(("127.0.0.1", fleet.router_port), timeout=60)

    def ask(self, method, path, body=b"", is_whole=True, **headers):
        stream = self.h2.get_next_available_stream_id()
        self.h2.send_headers(stream, [(":method", method), (":scheme", "http"), (":authority", "x"), (":path", path),
                                      ("authorization", f"Bearer {KEYS['default']}"), *headers.items()], end_stream=is_whole and not body)
        if body:
            self.h2.send_data(stream, body, end_stream=True)
        return stream

    def events(self):
        """Until the router closes the connection."""
        self.socket.sendall(self.h2.data_to_send())
        while piece := self.socket.recv(65536):
            yield from self.h2.receive_data(piece)
            self.socket.sendall(self.h2.data_to_send())

    def wait(self, stream, kind):
        next(event for event in self.events() if isinstance(event, kind) and event.stream_id == stream)


def test_a_stream_that_is_left_ends_at_the_engine(fleet):
    """… and its connection serves on."""
    client = Client(fleet)
    with client.socket:
        stream = client.ask("POST", "/v1/completions", json.dumps({
            "model": fleet.model_name, "prompt": "Once", "max_tokens": 900, "stream": True, "ignore_eos": True}).encode())
        client.wait(stream, h2.events.DataReceived)
        client.h2.reset_stream(stream, h2.errors.ErrorCodes.CANCEL)
        client.wait(client.ask("GET", "/health"), h2.events.StreamEnded)
        wait_for("its end", lambda: fleet.health()["open_requests"] == 0)
    completion = re.findall(r" completion=(\d+)", (fleet.folder / "r1.log").read_text())[-1]
    assert int(completion) < 900


@pytest.mark.parametrize("request_bytes", [
    b"POST /v1/models HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes(9)])
def test_first_letters_may_come_alone(fleet, request_bytes):
    """… so that nobody knows yet which HTTP it is."""
    with socket.create_connection(("127.0.0.1", fleet.router_port), timeout=60) as client:
        client.sendall(request_bytes[:1])
        assert fleet.health()  # the router has seen it by now
        client.sendall(request_bytes[1:])
        answer = b"".join(iter(lambda: client.recv(65536), b""))
    if request_bytes.startswith(b"POST"):
        assert answer.startswith(b"HTTP/1.1 405 "), answer
    else:  # an empty frame of DATA is not a beginning: the router's settings, then GOAWAY
        assert answer[3] == 4 and b"\x07\0\0\0\0\0" in answer, answer


def test_who_only_takes_requests_back_is_sent_away(fleet):
    """No body comes, so no request is answered before its reset has arrived. A late reset would not count."""
    client = Client(fleet)
    with client.socket:
        for _ in range(1001):
            client.h2.reset_stream(client.ask("POST", "/v1/completions", is_whole=False), h2.errors.ErrorCodes.CANCEL)
        last = list(client.events())[-1]
    assert isinstance(last, h2.events.ConnectionTerminated) and last.error_code == h2.errors.ErrorCodes.NO_ERROR
    assert last.additional_data == b"More than 1000 streams were reset in 10 s."
    assert fleet.metrics()['shoal_http2_ended_total{reason="resets"}'] == 1
