"""The files of packaging/proxies as they ship, with only the addresses and the user changed."""

import concurrent.futures
import contextlib
import http.server
import json
import re
import signal
import subprocess
import threading
import urllib.error
import urllib.request

import openai
import pytest
import yaml

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.fleet import KEYS, Fleet, free_port
from tests.e2e.tools import fetched_tool

pytestmark = [pytest.mark.long, pytest.mark.outside, pytest.mark.timeout(600)]
FILES = ROOT / "packaging/proxies"
NGINX_MAIN = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
include shoal.conf; }"""
CLIENTS = 4


def status_of(url, body=None):
    try:
        with urllib.request.urlopen(url, body, timeout=60) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None


@contextlib.contextmanager
def proxy(name, folder, router_ports):
    program, port = fetched_tool(name), free_port()
    text = (FILES / {"nginx": "nginx.conf", "haproxy": "haproxy.cfg"}[name]).read_text()
    text, listeners = re.subn(r"(listen|bind) :?8080", rf"\1 127.0.0.1:{port}", text)
    text, routers = re.subn(r"router(\d)\.example\.com:8000", lambda it: f"127.0.0.1:{router_ports[int(it[1]) - 1]}", text)
    assert (listeners, routers) == (1, 5)  # both once more for responses, and the first for batches
    (folder / "shoal.conf").write_text(re.sub(r"(?m)^ +(user|group) haproxy$", "", text))
    (folder / "main.conf").write_text(NGINX_MAIN)
    words = {"nginx": ["-e", "stderr", "-p", folder, "-c", "main.conf"], "haproxy": ["-dW", "-f", folder / "shoal.conf"]}[name]
    process = subprocess.Popen([program, *words])
    try:
        url = f"http://127.0.0.1:{port}"
        wait_for(f"{name} to serve", lambda: process.poll() is not None or status_of(f"{url}/ready") == 200)
        assert process.poll() is None
        yield url
    finally:
        process.terminate()
        process.wait(60)


def complete(url, streams):
    body = {"model": "tiny", "prompt": "A shoal", "max_tokens": 60, "ignore_eos": True, "seed": 1, "stream": streams}
    headers = {"Authorization": f"Bearer {KEYS['default']}", "Content-Type": "application/json"}
    with urllib.request.urlopen(urllib.request.Request(f"{url}/v1/completions", json.dumps(body).encode(), headers), timeout=90) as answer:
        text = answer.read().decode()
    if not streams:
        return json.loads(text)["choices"][0]["text"]
    *events, last = [line.removeprefix("data: ") for line in text.split("\n\n") if line]
    assert last == "[DONE]"
    return "".join(json.loads(event)["choices"][0]["text"] for event in events)


@pytest.mark.parametrize("name", ["nginx", "haproxy"])
def test_no_request_fails_in_a_rolling_restart(name, tmp_path, tiny_model):
    fetched_tool(name)
    shipped = dict(re.findall(r"(?m)^(leave-s|drain-s) = (\d+)", (ROOT / "packaging/router.conf").read_text()))
    fleet = Fleet(tmp_path, tiny_model, engines=1, routers=2, coordinators=1, router_options=[f"--{key}={value}" for key, value in shipped.items()])
    routers = [f"http://127.0.0.1:{port}" for port in fleet.router_ports]
    over, answers = threading.Event(), []

    def client(url, streams):
        while not over.is_set():
            answers.append(complete(url, streams))

    def has_served(router):
        with urllib.request.urlopen(f"{router}/metrics", timeout=60) as answer:
            return re.search(r"(?m)^shoal_completion_tokens_total\S* [1-9]", answer.read().decode())

    try:
        wait_for("both routers", lambda: all(status_of(f"{router}/ready?model=tiny") == 200 for router in routers))
        expected = complete(fleet.url, False)
        with proxy(name, tmp_path, fleet.router_ports) as url, concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(client, url, number > 0) for number in range(CLIENTS)]
            try:
                for number, router in enumerate(routers):
                    fleet.kill(f"r{number + 1}", signal.SIGTERM)
                    assert fleet.processes[f"r{number + 1}"].returncode == 0
                    fleet.start_router(number)
                    wait_for("the new router", lambda router=router: status_of(f"{router}/ready") == 200)
                wait_for("traffic on both", lambda: any(one.done() for one in clients) or all(map(has_served, routers)))
            finally:
                over.set()
            for one in clients:
                one.result()
            assert status_of(f"{url}/metrics") == 404
        print(f"{name}: {len(answers)} requests")
        assert len(answers) > CLIENTS and set(answers) == {expected}
    finally:
        fleet.stop()


class HeldRouter(http.server.BaseHTTPRequestHandler):
    """Ends a stream only when the test has seen its first event, and hangs up on every other POST."""

    seen, posts = threading.Event(), []

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        if self.path == "/stream":
            self.wfile.write(b"data: first\n\n")
            self.wfile.write(b"data: in time\n\n" if self.seen.wait(60) else b"data: buffered\n\n")

    def do_POST(self):
        self.posts.append(len(self.rfile.read(int(self.headers["Content-Length"]))))

    def log_message(self, *_):
        pass


@pytest.mark.parametrize("name", ["nginx", "haproxy"])
def test_a_websocket_passes(name, tmp_path, tiny_model):
    fetched_tool(name)
    fleet = Fleet(tmp_path, tiny_model, engines=1, routers=2, coordinators=1)
    try:
        wait_for("both routers", lambda: all(status_of(f"http://127.0.0.1:{port}/ready?model=tiny") == 200 for port in fleet.router_ports))
        with proxy(name, tmp_path, fleet.router_ports) as url:
            client = openai.OpenAI(base_url=f"{url}/v1", api_key=next(iter(KEYS.values())))
            with client.responses.connect() as connection:
                connection.response.create(model="tiny", input="Hello", max_output_tokens=3)
                last = next(event for event in connection if event.type in ("response.completed", "response.incomplete", "error"))
        assert last.response.usage.output_tokens > 0
    finally:
        fleet.stop()


@pytest.mark.parametrize("name", ["nginx", "haproxy"])
def test_events_are_not_buffered_and_posts_are_not_repeated(name, tmp_path):
    HeldRouter.seen.clear()
    HeldRouter.posts.clear()
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), HeldRouter)) for _ in range(2)]
        for server in servers:
            threading.Thread(target=server.serve_forever).start()
            stack.callback(server.shutdown)
        url = stack.enter_context(proxy(name, tmp_path, [server.server_port for server in servers]))
        with urllib.request.urlopen(f"{url}/stream", timeout=90) as answer:
            assert answer.readline() == b"data: first\n"
            HeldRouter.seen.set()
            assert answer.read() == b"\ndata: in time\n\n"
        with urllib.request.urlopen(urllib.request.Request(url, headers={"Authorization": "Bearer " + "x" * 12_000}), timeout=90) as answer:
            assert answer.status == 200  # a token with 200 groups
        sizes = [10, 2 << 20]  # the second is above NGINX's default limit
        assert [status_of(f"{url}/v1/completions", b"x" * size) for size in sizes] == [502, 502]
        assert HeldRouter.posts == sizes


class NamedRouter(HeldRouter):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(str(self.server.server_port).encode())


@pytest.mark.parametrize("name", ["nginx", "haproxy"])
def test_responses_go_to_one_router_while_it_serves(name, tmp_path):
    def answering(path):
        return {int(urllib.request.urlopen(url + path, b"{}", timeout=60).read()) for _ in range(8)}

    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), NamedRouter)) for _ in range(2)]
        for server in servers:
            threading.Thread(target=server.serve_forever).start()
            stack.callback(server.shutdown)
        first, second = (server.server_port for server in servers)
        url = stack.enter_context(proxy(name, tmp_path, [first, second]))
        assert (answering("/v1/completions"), answering("/v1/responses")) == ({first, second}, {first})
        servers[0].shutdown()
        servers[0].server_close()
        assert answering("/v1/responses") == {second}


ENVOY_CHECK = """
import importlib, re, sys
from envoy.config.bootstrap.v3.bootstrap_pb2 import Bootstrap
from google.protobuf import json_format
text = sys.stdin.read()
for package in re.findall(r'type.googleapis.com/([a-z0-9_.]+)\\.[A-Z]', text):
    importlib.import_module(f"{package}.{package.split('.')[-2]}_pb2")
json_format.Parse(text, Bootstrap())
"""


def test_envoys_file_fits_its_protobuf_definitions():
    python, text = fetched_tool("xds-protos"), (FILES / "envoy.yaml").read_text()

    def check(text):
        return subprocess.run([python, "-c", ENVOY_CHECK], input=json.dumps(yaml.safe_load(text)), capture_output=True, text=True)

    done = check(text)
    assert done.returncode == 0, done.stderr
    assert 'no field named "retry_when"' in check(text.replace("retry_on", "retry_when")).stderr  # within a typed_config
