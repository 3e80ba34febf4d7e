"""KV blocks over real verbs: two engines behind a router, and whatever may happen to them and to their shoal-fabric."""

import itertools
import json
import os
import random
import re
import signal
import subprocess
import tempfile
import time

import pytest

from tests.e2e import long_prefix
from tests.e2e.cluster import is_alive, wait_for
from tests.e2e.fleet import KEYS, Fleet, in_parallel
from tests.rdma.client import DEVICE, complete, post

WORDS = "the small fish swim together in the cold clear water of the bay".split()
TOKENS = 8
STREAM_TOKENS = 32  # enough to occupy an engine; emulated, each takes a tenth of a second
FAULTS = 50
ENGINE_OPTIONS = ("--log-level", "debug", "--streams", 1, "--pool-tokens", 4096, "--context", 1024)
STORIES = itertools.count(1)


class Pair(Fleet):
    """Each engine takes one stream at a time."""

    def __init__(self, folder, model, devices=(DEVICE, DEVICE), ranks=1, options=ENGINE_OPTIONS):
        self.devices = devices
        self.pools = [tempfile.NamedTemporaryFile(dir="/dev/shm") for _ in devices]  # noqa: SIM115
        super().__init__(folder, model, links=True, ranks=ranks, engine_options=options)

    def engine_words(self, number):
        fabric = ["--fabric", "ucx", "--fabric-devices", self.devices[number]] if self.devices[number] else []
        return [*super().engine_words(number), "--pool-file", self.pools[number].name, *fabric]

    def start_engine(self, number):
        """At its old port, where the other one looks for it."""
        self.processes.pop(f"e{number}", None)
        super().start_engine(number)

    def log(self, number):
        return (self.folder / f"e{number}.log").read_text()

    def path(self, number):
        """(path, why) of what this engine pulls from the other, as of now."""
        since = re.split("event=sibling_lost|state=loading", self.log(number))[-1]
        return (re.findall(r"event=path replica=\S+ stage=0 path=(\S+) why=(.*)", since) or [("", "")])[-1]

    def wait_for_fabric(self):
        wait_for("rc_verbs both ways", lambda: all(self.path(n)[0].startswith("rc_") for n in (0, 1)), 600, every=0.5)

    def reader(self, number):
        return int(re.findall(r"room=fabric event=ready pid=(\d+)", self.log(number))[-1])

    def pulls(self):
        """(blocks, of, bytes, bytes over the fabric so far) of each pull."""
        pattern = r"event=fetched from=\S+ blocks=(\d+) of=(\d+) bytes=(\d+) .* fabric_bytes_total=(\d+)"
        return [[tuple(map(int, found)) for found in re.findall(pattern, self.log(number))] for number in (0, 1)]

    def story(self, disturb=lambda: None):
        """One engine computes a new prompt. A long stream then occupies it, so the next request for that prompt goes to
        the other. All three must begin with the same text."""
        salt = next(STORIES)
        prompt = f"Story {salt}. " + " ".join(WORDS[(i * salt + i // 7) % len(WORDS)] for i in range(45))
        request = (f"{self.url}/v1", KEYS["default"], self.model_name, prompt)
        expected = complete(*request, TOKENS).rstrip("\ufffd")
        with post(*request, STREAM_TOKENS, True) as stream:
            pieces = (json.loads(line[5:])["choices"][0]["text"] for line in stream if line.startswith(b"data:"))
            text = next(pieces)
            assert in_parallel([lambda: complete(*request, TOKENS), disturb], 2)[0].startswith(expected)
            while len(text) < len(expected):
                text += next(pieces)
        assert text.startswith(expected)

    def pull(self):
        """Stories until one of them is pulled whole. The puller, its bytes, and how many of them came over the fabric."""
        before = self.pulls()

        def pulled():
            self.story()
            for number, (old, new) in enumerate(zip(before, self.pulls(), strict=True)):
                if len(new) > len(old) and new[-1][0] == new[-1][1]:
                    return number, new[-1][2], new[-1][3] - (new[-2][3] if len(new) > 1 else 0)
            return None

        return wait_for("a pull", pulled, 10)


@pytest.fixture
def pair(tmp_path, tiny_model, request):
    pair = Pair(tmp_path, tiny_model, *getattr(request, "param", ()))
    yield pair
    print(pair.logs(40))
    pair.stop()


def link_bytes_sent(pair, number):
    """What the kernel has sent from this engine's link port."""
    said = subprocess.run(["ss", "-Htin", f"sport = :{pair.link_ports[number]}"], capture_output=True, text=True, check=True)
    return sum(map(int, re.findall(r"bytes_sent:(\d+)", said.stdout)))


def test_a_prefix_is_read_without_its_owners_help(pair):
    """The owner's shoal-fabric is stopped, and its engine sends little more than the offer."""
    pair.wait_for_fabric()
    assert pair.path(0)[0].endswith("/" + DEVICE)
    os.kill(pair.reader(0), signal.SIGSTOP)

    def pulled_from_first():
        before = link_bytes_sent(pair, 0)
        asker, pulled, over_fabric = pair.pull()
        return asker == 1 and (pulled, over_fabric, link_bytes_sent(pair, 0) - before)

    pulled, over_fabric, sent = wait_for("a pull from the first engine", pulled_from_first, 25)
    print(f"the owner sent {sent} bytes over TCP, heartbeats included, for {pulled} that were pulled")
    assert over_fabric == pulled
    assert 0 < sent < pulled / 10


def test_a_prefix_of_128k_tokens_is_read_whole(tmp_path):
    pair = Pair(tmp_path, long_prefix.write_model(tmp_path), options=long_prefix.ENGINE_OPTIONS)
    try:
        pair.wait_for_fabric()
        assert long_prefix.pulled_tokens(pair) == long_prefix.TOKENS
        (blocks, _, pulled, over_fabric), = itertools.chain(*pair.pulls())
        assert (blocks, over_fabric) == (8192, pulled)
    finally:
        print(pair.logs(40))
        pair.stop()


def test_a_reader_that_hangs_means_tcp_until_it_is_replaced(pair):
    pair.wait_for_fabric()
    stopped = [pair.reader(0), pair.reader(1)]
    for pid in stopped:
        os.kill(pid, signal.SIGSTOP)
    asker, _, over_fabric = pair.pull()
    assert over_fabric == 0
    assert pair.path(asker) == ("tcp", '"a read was too slow"')
    wait_for("new readers", lambda: not {pair.reader(0), pair.reader(1)} & set(stopped), 120, every=1)
    pair.wait_for_fabric()
    _, pulled, over_fabric = pair.pull()
    assert over_fabric == pulled


@pytest.mark.parametrize("pair", [[(DEVICE, "none0:1")]], indirect=True)
def test_a_missing_device_is_named_and_means_tcp(pair):
    wait_for("the reason", lambda: "at the peer: UCX can't use none0:1" in pair.path(0)[1])
    assert pair.pull()[2] == 0


@pytest.mark.parametrize("pair", [[(DEVICE, DEVICE), 2]], indirect=True)
def test_ranks_under_mpirun_pull_over_the_fabric(pair):
    pair.wait_for_fabric()
    _, pulled, over_fabric = pair.pull()
    assert over_fabric == pulled


def test_kills_and_stops_lose_no_stream_and_let_no_wrong_block_in(pair, capsys):
    """Every other fault hits while the fabric connects: a reader is killed first, and the fault follows its new start."""
    chance = random.Random(1)
    kinds = itertools.cycle(itertools.product(("engine", "reader"), (0, 1), (signal.SIGKILL, signal.SIGSTOP), (False, True)))
    for count, (victim, number, fault, while_connecting) in enumerate(itertools.islice(kinds, FAULTS), 1):
        with capsys.disabled():
            print(f"fault {count} of {FAULTS}: {fault.name} to {victim} {number}{' while it connects' * while_connecting}; "
                  f"{sum(map(len, pair.pulls()))} pulls so far")
        pair.wait_for_fabric()
        if while_connecting:
            first = pair.reader(number)
            os.kill(first, signal.SIGKILL)
            wait_for("a new reader", lambda n=number, pid=first: pair.reader(n) != pid, 600, every=0.05)
        pid = pair.processes[f"e{number}"].pid if victim == "engine" else pair.reader(number)

        def disturb(pid=pid, fault=fault):
            time.sleep(chance.uniform(0, 0.03))  # chooses the moment, and waits for nothing
            os.kill(pid, fault)

        if while_connecting:
            disturb()
        pair.story((lambda: None) if while_connecting else disturb)
        if fault == signal.SIGSTOP and is_alive(pid):
            os.kill(pid, signal.SIGCONT)
        elif victim == "engine":
            pair.processes[f"e{number}"].wait()
            pair.start_engine(number)
        pair.wait_serving(2)
    pair.wait_for_fabric()
    _, pulled, over_fabric = pair.pull()
    assert over_fabric == pulled
    assert not any("event=damaged_block" in pair.log(number) for number in (0, 1))
    assert sum(map(len, pair.pulls())) >= FAULTS // 5, "too few stories were pulled for the faults to have met any"
