"""turns: what a coding agent's turn costs the router and an engine's proxy, in processor time beside HAProxy, SMG and vllm-router.

    tests/isolated .venv/bin/python tests/bench/router/turns.py --model MODEL [--only later,marks,...] [--dynamo PYTHON] [PROGRAMS ...]

Each of PROGRAMS is a folder with shoal-router and shoal-engine (default: SHOAL_BIN), which run twice: on the token path, and with
--pass chat. They and one thread of each peer stand before the same stub of vLLM, and get the same requests in turns. Medians of the
rounds are printed, and how often a process's threads were woken. Only MODEL's vocabulary and template are read.
A conversation starts with 90 tools and 80 calls with results of 3 KB, about 365 KB, and each turn adds one call.

    first   every request is a new conversation, with tools of its own
    later   the next turn of one conversation
    marks   the same with four cache_control marks
    many    the next turns of 40 conversations that have the same tools
    small   chats of 1 KB
    crowd   the same, 32 at once
    idle    a second without requests, after the workloads before it
    token   each token of a stream that is alone, and gets one every 2 ms
    messages, responses   later turns through those APIs; the peers get the same conversation as a chat
    socket  later turns of Responses over a WebSocket, each with the tools and the new items; the peers get the whole chat

The gateways leave rendering and tokenizing to the server. With --dynamo "$(tools/fetch-test-tool ai-dynamo)" and a Hugging Face folder as MODEL,
Dynamo's front end is measured, too, and so is the whole path with what a server in Python then has to do (turns_peers.py).
"""

import argparse
import contextlib
import http.client
import http.server
import itertools
import json
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import jinja2
from websockets.sync.client import connect

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT))

from tests.bench.other_engines import fetched, get  # noqa: E402
from tests.bench.router.router import TEXT, cpu_us, proxy, threads_of  # noqa: E402
from tests.e2e.cluster import BIN, wait_for  # noqa: E402
from tests.e2e.fleet import KEYS, Fleet, free_port  # noqa: E402
from tests.support.gateways import TITLES, all_gateways  # noqa: E402

TOOLS, CALLS, RESULT_BYTES, ANSWER_TOKENS, CONVERSATIONS, CROWD = 90, 80, 3000, 8, 40, 32
CODE = "".join(path.read_text() for path in sorted((ROOT / "lib/model").rglob("*.c")))
PROSE = " ".join((ROOT / "LICENSE").read_text().split())
WORKLOADS = ("first", "later", "marks", "many", "small", "crowd", "idle", "token", "messages", "responses", "socket")
SLOW_TOKENS, SLOW_STEP_S, WAKES = 100, 0.002, ": wake-ups"
ENGINE_TAG, PASS_TAG = 41, 48  # of view_model
MARK = {"cache_control": {"type": "ephemeral"}}
ENDS = ("response.completed", "response.incomplete", "response.failed", "error")
Object = dict[str, Any]


def events_of(path: str, count: int, prompt_tokens: int) -> list[str]:
    def event(made: int) -> Object:
        if not path.endswith("/chat/completions"):
            return {"choices": [{"token_ids": [300], "finish_reason": None}]}
        return {"id": "chatcmpl-1", "object": "chat.completion.chunk", "created": 1, "model": "tiny",
                "choices": [{"index": 0, "delta": {"content": f" w{made}"}, "finish_reason": "length" if made == count else None}],
                "usage": {"prompt_tokens": prompt_tokens, "completion_tokens": made}}

    events = [event(made + 1) for made in range(count)]
    if "usage" in events[-1]:
        events.append(events[-1] | {"choices": []})
    return [*(f"data: {json.dumps(each)}\n\n" for each in events), "data: [DONE]\n\n"]


class Stub(http.server.BaseHTTPRequestHandler):
    """As much of vLLM as the proxy needs. It reads no prompt, and has a router tokenize for it."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    router_port = 0

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # HAProxy resets idle connections
            super().handle()

    def log_message(self, *_: Any) -> None:
        """SMG tries gRPC, too."""

    def do_GET(self) -> None:
        self.reply({"/version": '{"version": "0.35.0"}', "/v1/models": '{"data": [{"id": "tiny", "max_model_len": 1000000}]}',
                    "/metrics": 'vllm:cache_config_info{kv_cache_size_tokens="8000000"} 1.0\n'}.get(self.path, "{}"))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/tokenize" and not self.router_port:  # only passed requests come
            return self.reply("{}")
        if self.path == "/tokenize":
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.router_port)) as router:
                tokens = json.loads(post(router, "/tokenize", body))["tokens"]
            return self.reply(json.dumps({"tokens": tokens, "max_model_len": 1000000}))
        is_slow = len(body) < 5000 and re.search(rb'_tokens": ?%d\b' % SLOW_TOKENS, body)
        events = events_of(self.path, SLOW_TOKENS if is_slow else ANSWER_TOKENS, len(body) // 4)
        if not is_slow:
            return self.reply("".join(events))
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {sum(map(len, events))}\r\n\r\n".encode())
        for event in events:
            time.sleep(SLOW_STEP_S)
            self.wfile.write(event.encode())
        return None

    def reply(self, text: str) -> None:
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


class Attached(Fleet):
    """A router and a proxy from one folder of programs."""

    def __init__(self, folder: Path, model: Path, programs: Path, stub_port: int, is_passed: bool) -> None:
        self.programs, self.is_passed = programs, is_passed
        words = ["--engine", "vllm", "--url", f"http://127.0.0.1:{stub_port}", "--context", 1000000, "--job", folder]
        super().__init__(folder, model, engines=1, engine_options=words + ["--pass", "chat"] * is_passed,
                         entry={PASS_TAG: "chat", ENGINE_TAG: "vllm"} if is_passed else None)

    def _start(self, name: str, *argv: Any) -> None:
        if not self.is_passed:
            Stub.router_port = self.router_port
        super()._start(name, self.programs / argv[0].name, *argv[1:])


def post(connection: http.client.HTTPConnection, path: str, body: bytes) -> bytes:
    connection.request("POST", path, body, {"Authorization": f"Bearer {KEYS['default']}", "Content-Type": "application/json"})
    response = connection.getresponse()
    answer = response.read()
    assert response.status == 200 and b'"error"' not in answer.replace(b'"error":null', b""), answer
    return answer


def excerpt(text: str, length: int) -> str:
    at = random.randrange(len(text) - length)
    return text[at:at + length]


def new_tools() -> list[Object]:
    return [{"type": "function", "function": {"name": f"tool_{number}", "description": excerpt(PROSE, 500), "parameters": {
        "type": "object", "required": ["path"],
        "properties": {name: {"type": "string", "description": excerpt(PROSE, 70)} for name in ("path", "pattern", "mode", "limit")}}}}
        for number in range(TOOLS)]


def body_of(messages: list[Object], **more: object) -> bytes:
    return json.dumps({"model": "tiny", "messages": messages, "max_tokens": ANSWER_TOKENS, "stream": True, **more}).encode()


def conversation(tools: list[Object], has_marks: bool = False) -> Iterator[bytes]:
    messages: list[Object] = [{"role": "system", "content": PROSE[:1000]}, {"role": "user", "content": excerpt(CODE, 300)}]
    for number in itertools.count(1):
        call = {"name": f"tool_{number % TOOLS}", "arguments": json.dumps({"path": f"src/{number}.c"})}
        messages += [{"role": "assistant", "content": None, "tool_calls": [{"id": f"call_{number}", "type": "function", "function": call}]},
                     {"role": "tool", "tool_call_id": f"call_{number}", "content": excerpt(CODE, RESULT_BYTES)}]
        if number >= CALLS:
            marked = (0, len(messages) - 3, len(messages) - 1) if has_marks else ()
            yield body_of([message | MARK if at in marked else message for at, message in enumerate(messages)],
                          tools=[*tools[:-1], tools[-1] | MARK] if has_marks else tools)


def translated(body: bytes, api: str) -> bytes:
    chat = json.loads(body)
    system, question, *rest = chat.pop("messages")
    functions, items = [tool["function"] for tool in chat.pop("tools")], [question]
    for asked, result in zip(rest[::2], rest[1::2]):
        call, name, text = asked["tool_calls"][0]["function"], result["tool_call_id"], result["content"]
        if api == "responses":
            items += [{"type": "function_call", "call_id": name, **call}, {"type": "function_call_output", "call_id": name, "output": text}]
        else:
            use = {"type": "tool_use", "id": name, "name": call["name"], "input": json.loads(call["arguments"])}
            items += [{"role": "assistant", "content": [use]},
                      {"role": "user", "content": [{"type": "tool_result", "tool_use_id": name, "content": text}]}]
    if api == "responses":
        chat.update(max_output_tokens=chat.pop("max_tokens"), instructions=system["content"], input=items, store=False,
                    tools=[{"type": "function", "strict": False, **function} for function in functions])
    else:
        chat.update(system=system["content"], messages=items,
                    tools=[{"input_schema": function.pop("parameters"), **function} for function in functions])
    return json.dumps(chat).encode()


@contextlib.contextmanager
def dynamo(options: argparse.Namespace, folder: Path) -> Iterator[dict[int, dict[str, int]]]:
    port = free_port()
    words = [options.dynamo, Path(__file__).with_name("turns_peers.py"), options.model.resolve(), folder, str(port)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        assert worker.stdout is not None
        pid = int(worker.stdout.readline())
        wait_for("Dynamo's front end", lambda: (get(port, "/v1/models") or {}).get("data"), 180)
        yield {port: {"Dynamo's front end": pid}}


def print_whole_path(options: argparse.Namespace, ms: dict[str, float]) -> None:
    """Of a later turn: a server parses, renders and tokenizes a chat, and only parses IDs."""
    body, environment = next(conversation(new_tools())), jinja2.Environment(trim_blocks=True, lstrip_blocks=True)
    environment.filters["tojson"] = json.dumps
    template = environment.from_string(json.loads((options.model / "tokenizer_config.json").read_text())["chat_template"])
    begin = time.thread_time()
    text = template.render(json.loads(body), add_generation_prompt=True)
    rendering = 1000 * (time.thread_time() - begin)
    words = [options.dynamo, Path(__file__).with_name("turns_peers.py"), options.model]
    tokenizing, reading = json.loads(subprocess.check_output(words, input=text.encode()))
    print(f"== later, with the server's part\n{min(ms[title] for title in TITLES) + rendering + tokenizing:7.1f} ms  the better gateway")
    for programs in options.programs:
        print(f"{ms[f'both of {programs}'] + reading:7.1f} ms  both of {programs}")


def rounds_of(workload: str) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """For each round, the requests that prepare it and those that are measured."""
    tools = new_tools()
    many = [conversation(tools) for _ in range(CONVERSATIONS)]
    for number in itertools.count():
        if workload == "first":
            yield [], [next(conversation(new_tools())) for _ in range(5)]
        elif workload == "many":
            yield [next(turns) for turns in many if number == 0], [next(turns) for turns in many]
        elif workload in ("small", "crowd"):
            yield [], [body_of([{"role": "user", "content": f"{random.random()} {TEXT}"}]) for _ in range(200 if workload == "small" else 640)]
        elif workload == "idle":
            yield [], []
        elif workload == "token":
            yield [], [body_of([{"role": "user", "content": f"{random.random()}"}], max_tokens=SLOW_TOKENS) for _ in range(2)]
        else:
            bodies = list(itertools.islice(conversation(tools, workload == "marks"), 14))
            yield bodies[:2], bodies[2:]


def spent_by(pids: dict[str, int]) -> dict[str, float]:
    found = {name: cpu_us(pid) / 1000 for name, pid in pids.items()}
    found |= {f"{name}{WAKES}": sum(int((thread / "schedstat").read_text().split()[2]) for thread in threads_of(pid)) for name, pid in pids.items()}
    return found | {name.replace("router of", "both of", 1): value + found[name.replace("router of", "proxy of", 1)]
                    for name, value in found.items() if name.startswith("router of")}


def spend(port: int, pids: dict[str, int], bodies: list[bytes], workload: str) -> dict[str, float]:
    """Each process's milliseconds and wake-ups for a request, and the sums of shoal's two."""
    is_shoal, api = len(pids) == 2, "chat/completions"
    if is_shoal and workload in ("messages", "responses"):
        api, bodies = workload, [translated(body, workload) for body in bodies]

    def send(some: list[bytes]) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            for body in some:
                post(connection, f"/v1/{api}", body)

    before, clients = spent_by(pids), CROWD if workload == "crowd" else 1
    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(send, (bodies[first::clients] for first in range(clients))))
    time.sleep(1 if workload == "idle" else 0.03)  # what they do after an answer counts, too
    count = max(len(bodies), 1) * (SLOW_TOKENS if workload == "token" else 1)
    return {name: (value - before[name]) / count for name, value in spent_by(pids).items()}


def spend_on_socket(port: int, pids: dict[str, int], preparing: list[bytes], measured: list[bytes]) -> dict[str, float]:
    previous, before = None, {}
    with connect(f"ws://127.0.0.1:{port}/v1/responses", additional_headers={"Authorization": f"Bearer {KEYS['default']}"},
                 max_size=None, proxy=None) as socket:
        for body in preparing + measured:
            before = spent_by(pids) if body is measured[0] else before
            turn = json.loads(translated(body, "responses"))
            turn.update(type="response.create", previous_response_id=previous, input=turn["input"][-2 if previous else 0:])
            socket.send(json.dumps(turn))
            last = next(event for event in map(json.loads, socket) if event["type"] in ENDS)
            assert last["type"] in ENDS[:2], last
            previous = last["response"]["id"]
        time.sleep(0.03)
        return {name: (value - before[name]) / len(measured) for name, value in spent_by(pids).items()}


def measure(workload: str, sides: dict[int, dict[str, int]], rounds: int) -> dict[str, float]:
    runs: list[dict[str, float]] = []
    for preparing, measured in itertools.islice(rounds_of(workload), rounds):
        runs.append({})
        for port, pids in sides.items():
            if workload == "socket" and len(pids) == 2:
                runs[-1] |= spend_on_socket(port, pids, preparing, measured)
                continue
            if preparing:
                spend(port, pids, preparing, workload)
            runs[-1] |= spend(port, pids, measured, workload)
    print(f"== {workload}: {max(map(len, measured), default=0) / 1000:.0f} KB")
    best = min(TITLES, key=lambda title: statistics.median(run[title] for run in runs))
    for name in (name for name in runs[0] if not name.endswith(WAKES)):
        print(f"{statistics.median(run[name] for run in runs):7.3f} ms {statistics.median(run[name + WAKES] for run in runs):5.1f} wake-ups "
              f"{statistics.median(run[name] / max(run[best], 1e-3) for run in runs):6.2f} times {best}  {name}", flush=True)
    return {name: statistics.median(run[name] for run in runs) for name in runs[0]}


def measure_all(options: argparse.Namespace, workloads: list[str]) -> list[dict[str, float]]:
    random.seed(1)
    http.server.ThreadingHTTPServer.request_queue_size = 2 * CROWD
    stub = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Stub)
    threading.Thread(target=stub.serve_forever, daemon=True).start()
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        haproxy = stack.enter_context(proxy("haproxy", fetched("fetch-test-tool", "haproxy"), folder, stub.server_port))
        peers = {"HAProxy": haproxy} | all_gateways(stack, [stub.server_port])
        sides = {server.port: {name: server.pid} for name, server in peers.items()}
        if options.dynamo:
            sides |= stack.enter_context(dynamo(options, folder))
        for programs, is_passed in itertools.product(options.programs, (False, True)):
            fleet = Attached(Path(tempfile.mkdtemp(dir=folder)), options.model.resolve(), programs, stub.server_port, is_passed)
            stack.callback(fleet.stop)
            name = f"{programs}, passed" if is_passed else programs
            sides[fleet.router_port] = {f"router of {name}": fleet.processes["r1"].pid, f"proxy of {name}": fleet.processes["e0"].pid}
        return [measure(workload, sides, options.rounds) for workload in workloads]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="*", type=Path, default=[BIN])
    parser.add_argument("--model", type=Path, default=os.environ.get("SHOAL_DEMO_MODEL"))
    parser.add_argument("--only", default=",".join(WORKLOADS))
    parser.add_argument("--dynamo", metavar="PYTHON")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    names = options.only.split(",")
    if unknown := set(names) - set(WORKLOADS):
        parser.error(f"--only: there is no workload '{min(unknown)}'")
    if options.model is None:
        parser.error("--model is needed")
    found = measure_all(options, names)
    if options.dynamo and "later" in names:
        print_whole_path(options, found[names.index("later")])


if __name__ == "__main__":
    main()
