"""Garbage at the ports of a cluster of our own is dropped and counted, fills no log, and stops nothing."""

import ctypes
import json
import random
import re
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.support import curve

PIECES = 200
ZMQ_DEALER, ZMQ_LINGER, ZMQ_CURVE_PUBLICKEY, ZMQ_CURVE_SECRETKEY, ZMQ_CURVE_SERVERKEY = 5, 17, 48, 49, 50
WANTED_ASK = b"\x93\x01\x5a\x80"  # version, opcode, no fields


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, tiny_model: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("garbage"), tiny_model, "--nodes", 1, "--coordinators", 1).up()
    wait_for("the pages of all", lambda: (cluster.folder / "metrics.json").exists() and {"c1", "r1", "n1"} <= set(pages(cluster)))
    yield cluster
    cluster.down()


def key_of(cluster: Cluster, name: str) -> tuple[str, str]:
    pair = json.loads((cluster.folder / "keys" / f"{name}.key").read_text())
    return pair["public"], pair["secret"]


@contextmanager
def sent(endpoint: str, server: str, pair: tuple[str, str], frames: list[bytes]) -> Iterator[None]:
    """The frames are on their way, by the library that the programs use, for as long as the block lasts."""
    zmq = ctypes.CDLL("libzmq.so.5")
    zmq.zmq_ctx_new.restype = zmq.zmq_socket.restype = ctypes.c_void_p
    context = ctypes.c_void_p(zmq.zmq_ctx_new())
    dealer = ctypes.c_void_p(zmq.zmq_socket(context, ZMQ_DEALER))
    try:
        for option, value in ((ZMQ_LINGER, bytes(4)), (ZMQ_CURVE_SERVERKEY, server.encode()),
                              (ZMQ_CURVE_PUBLICKEY, pair[0].encode()), (ZMQ_CURVE_SECRETKEY, pair[1].encode())):
            assert zmq.zmq_setsockopt(dealer, option, value, ctypes.c_size_t(len(value))) == 0
        assert zmq.zmq_connect(dealer, endpoint.encode()) == 0
        for frame in frames:
            assert zmq.zmq_send(dealer, frame, ctypes.c_size_t(len(frame)), 0) == len(frame)
        yield
    finally:
        zmq.zmq_close(dealer)
        zmq.zmq_ctx_term(context)


def pages(cluster: Cluster) -> dict[str, str]:
    """Where each program has its metrics."""
    groups = json.loads((cluster.folder / "metrics.json").read_text())
    return {group["labels"]["instance"]: f"http://{group['targets'][0]}/metrics" for group in groups}


def counted(cluster: Cluster, name: str, kind: str) -> float:
    with urllib.request.urlopen(pages(cluster)[name], timeout=10) as answer:
        series = dict(line.rsplit(" ", 1) for line in answer.read().decode().splitlines())
    return float(series[f'shoal_garbage_total{{kind="{kind}"}}'])


def totals(log: Path, event: str) -> list[int]:
    return [int(line.rsplit("refused_total=", 1)[1]) for line in log.read_text().splitlines() if f"event={event} " in line]


def knock(endpoint: str, words: bytes = b"GET / HTTP/1.1\r\n\r\n") -> None:
    """Speaks something else, until the other side has had enough."""
    host, port = endpoint.removeprefix("tcp://").rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        connection.sendall(words)
        try:
            while connection.recv(4096):
                pass
        except ConnectionResetError:
            pass


def test_a_coordinator_counts_each_kind(cluster: Cluster) -> None:
    endpoint, server = cluster.rows("coordinator")["c1"]["address"], key_of(cluster, "c1")[0]
    for _ in range(PIECES):
        knock(endpoint)
    with sent(endpoint, server, curve.keypair(), []):
        wait_for("a stranger to be counted", lambda: counted(cluster, "c1", "key") > 0)
    noise = [b"\xc1" + random.randbytes(size) for size in range(PIECES)]
    with sent(endpoint, server, key_of(cluster, "r1"), noise + [WANTED_ASK] * PIECES):
        wait_for("an operator's questions from a router", lambda: counted(cluster, "c1", "message") == PIECES)
    assert counted(cluster, "c1", "frame") == PIECES
    for event in ("frame_refused", "message_refused"):
        told = totals(cluster.folder / "logs/c1.log", event)
        assert told[0] == 1 and len(told) < PIECES / 2
    wait_for("connections without a handshake", lambda: counted(cluster, "c1", "connection") >= PIECES)


def test_an_engine_drops_it_and_serves_on(cluster: Cluster) -> None:
    [replica] = cluster.ready(1)
    engine, [log] = cluster.engine("n1"), cluster.folder.glob("n1/jobs/*/engine.log")
    with sent(replica["address"], key_of(cluster, "n1")[0], key_of(cluster, "r1"), [b"\xc1"] * PIECES):
        wait_for("a line", lambda: totals(log, "frame_refused"))
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60)
        assert client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=4).choices
    assert cluster.engine("n1") == engine and len(totals(log, "frame_refused")) < PIECES / 2
    wait_for("its agent to count for it", lambda: counted(cluster, "n1", "frame") == PIECES)
    assert counted(cluster, "r1", "frame") == 0


def test_an_engines_link_counts_whom_it_keeps_out(cluster: Cluster) -> None:
    """A replica without siblings admits no address."""
    cluster.ready(1)
    [log], before = cluster.folder.glob("n1/jobs/*/engine.log"), counted(cluster, "n1", "connection")
    [port] = re.findall(r"link_port=(\d+)", log.read_text())
    for _ in range(PIECES):
        with socket.socket() as stranger:
            stranger.setblocking(False)
            stranger.connect_ex(("127.0.0.1", int(port)))
    wait_for("its agent to count them", lambda: counted(cluster, "n1", "connection") >= before + PIECES)


def test_a_page_of_metrics_counts_what_is_no_request(cluster: Cluster) -> None:
    before = counted(cluster, "c1", "connection")
    for _ in range(PIECES):
        knock(pages(cluster)["c1"].split("/")[2], b"\x16\x03\x01 no HTTP\r\n\r\n")
    wait_for("them", lambda: counted(cluster, "c1", "connection") >= before + PIECES)
