"""Prefixes travel: an engine that is given a prompt whose prefix another one holds fetches it, and answers the same."""

import hashlib
import itertools
import re
import signal
import subprocess

import openai
import pytest

from tests.e2e import long_prefix
from tests.e2e.capture import Capture
from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import make_model
from tests.e2e.fleet import Fleet, in_parallel
from tests.e2e.lab import LabCluster
from tests.releases import LAST

WORDS = "the small fish swim together in the cold clear water of the bay ".split()


def words(count, salt):
    return " ".join(WORDS[(i * (salt + 1) + i // 7) % len(WORDS)] for i in range(count))


PREFIX = "A long story. " + words(450, 0)  # so long that no machine computes it sooner than it fetches it
BURST = 14


def ask_all(fleet, count=BURST, prefix=PREFIX):
    """One prefix, different ends: so many that the replica that holds the prefix is not the soonest for all of them."""
    return in_parallel([lambda i=i: fleet.complete(f"{prefix} {i} " + words(40, i + 1), max_tokens=12, seed=i,
                                                   temperature=0 if i % 2 else 0.8) for i in range(count)], BURST)


STORIES = itertools.count(1)


def ask_another(fleet):
    """A pull that comes too late gives way to computing, which on a busy machine may happen: then the next burst, with a
    prefix of its own, has its chance."""
    prefix = "Another story. " + words(450, next(STORIES))
    ask_all(fleet, 1, prefix)
    ask_all(fleet, prefix=prefix)


def texts(answers):
    return [answer.choices[0].text for answer in answers]


def fetched(fleet):
    """(blocks, of) of each pull that an engine reports."""
    return [tuple(map(int, found)) for found in
            re.findall(r"event=fetched from=\S+ blocks=(\d+) of=(\d+)", fleet.logs(1000000))]


def holder_of(fleet, blocks=1):
    """The engine that says it has so many cached; engines say so a moment after their answers."""
    return wait_for("who holds the prefix", lambda: next(
        (str(n) for n in (0, 1) if (fleet.of_replica("shoal_replica_blocks_cached", n) or 0) >= blocks), None))


@pytest.fixture(scope="module")
def slow_model(tmp_path_factory):
    """Routers expect 200 MB/s of an untried link. With this feed-forward layer, even a fast processor computes a token's KV more slowly."""
    return make_model(tmp_path_factory, "--seed", "7", "--dim", "256", "--heads", "8", "--kv-heads", "4", "--head-dim", "32",
                      "--ffn", "1536", "--layers", "6")


@pytest.fixture(scope="module")
def expected(tmp_path_factory, slow_model):
    """What an engine alone says."""
    fleet = Fleet(tmp_path_factory.mktemp("alone"), slow_model, engines=1)
    yield texts(ask_all(fleet))
    fleet.stop()


@pytest.fixture
def fleet(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model, engines=2, links=True, engine_options=("--log-level", "debug"))
    yield fleet
    fleet.stop()


def test_a_prefix_is_fetched_from_who_holds_it(expected, fleet):
    first = ask_all(fleet, 1)[0]
    assert texts(ask_all(fleet)) == expected
    whole = first.usage.prompt_tokens // 2 // 16

    def came_whole():
        """Or later: a pull that takes too long gives way to computing."""
        if any(got == of >= whole for got, of in fetched(fleet)):
            return True
        ask_another(fleet)
        return False

    wait_for("a pull of the common prefix", came_whole)


@pytest.mark.long
@pytest.mark.alone
def test_a_prefix_of_128k_tokens_is_pulled_whole(tmp_path):
    fleet = Fleet(tmp_path, long_prefix.write_model(tmp_path), links=True, engine_options=long_prefix.ENGINE_OPTIONS)
    try:
        assert long_prefix.pulled_tokens(fleet) == long_prefix.TOKENS
        assert fetched(fleet) == [(8192, 8192)]
    finally:
        fleet.stop()


@pytest.fixture
def mixed():
    """A class of fleets whose first engine is of the last release."""
    built = subprocess.run([ROOT / "tests/older", LAST], capture_output=True, text=True, check=False)
    if built.returncode == 77:
        pytest.skip("this clone lacks that release")

    class Mixed(Fleet):
        def engine_words(self, number):
            program, *words = super().engine_words(number)
            return [ROOT / built.stdout.strip() / "bin/shoal-engine" if number == 0 else program, *words]

    return Mixed


@pytest.mark.long
@pytest.mark.alone
def test_the_last_release_pulls_and_lends(tmp_path, slow_model, expected, mixed):
    fleet = mixed(tmp_path, slow_model, links=True, engine_options=("--log-level", "debug"))
    try:
        for holder, puller in (("e0", "e1"), ("e1", "e0")):
            prefix = PREFIX if holder == "e0" else "Another story. " + words(450, 1)
            fleet.kill(puller, signal.SIGSTOP)
            fleet.wait_serving(1)
            alone = texts(ask_all(fleet, prefix=prefix))
            fleet.kill(puller, signal.SIGCONT)
            fleet.wait_serving(2)
            assert texts(ask_all(fleet, prefix=prefix)) == alone
            log = tmp_path / f"{puller}.log"
            wait_for("a whole pull", lambda: re.search(r"event=fetched from=\S+ blocks=(\d+) of=\1 ", log.read_text()) or ask_another(fleet))
        assert texts(ask_all(fleet)) == expected and "message_refused" not in fleet.logs(1000000)
    finally:
        fleet.stop()


@pytest.mark.long
@pytest.mark.alone
def test_the_last_release_is_asked_for_no_more_than_it_accepts(tmp_path, mixed):
    """How many blocks arrive depends on the machine: that release takes quadratic time to lend them."""
    fleet = mixed(tmp_path, long_prefix.write_model(tmp_path), links=True, engine_options=long_prefix.ENGINE_OPTIONS)
    try:
        fleet.kill("e1", signal.SIGSTOP)  # so that the first one computes
        fleet.wait_serving(1)
        tokens = long_prefix.pulled_tokens(fleet, lambda: (fleet.kill("e1", signal.SIGCONT), fleet.wait_serving(2)))
        assert fetched(fleet) == [(tokens // 16, 4096)] and "message_refused" not in fleet.logs(1000000)
    finally:
        fleet.stop()


class WithPoolFiles(Fleet):
    def engine_words(self, number):
        (self.folder / f"pool{number}").touch()
        return [*super().engine_words(number), "--pool-file", self.folder / f"pool{number}"]


@pytest.mark.parametrize("links", ["encrypted", "plain"])
def test_the_network_sees_neither_token_nor_blocks(tmp_path, slow_model, links):
    """Plain links show that the search would find them."""
    fleet = WithPoolFiles(tmp_path, slow_model, links=True,
                          engine_options=("--log-level", "debug", "--links", links, "--pool-tokens", 8192))
    try:
        captures = [Capture(port) for port in fleet.link_ports]
        wait_for("a pull", lambda: any(got > 0 for got, _ in fetched(fleet)) or ask_another(fleet))
        seen = b"".join(capture.end() for capture in captures)
    finally:
        fleet.stop()
    sessions = [bytes.fromhex((fleet.job(number) / "session").read_text()) for number in (0, 1)]
    tokens = [hashlib.blake2b(b"shoal link token 1", key=session, digest_size=32).digest()[:16] for session in sessions]
    pool = (tmp_path / "pool0").read_bytes()
    pieces = [piece for at in range(0, len(pool), 1 << 16) if len(set(piece := pool[at:at + 32])) > 16]
    assert len(seen) > 16 << 10
    assert any(token in seen for token in tokens) == (links == "plain")
    assert any(piece in seen for piece in pieces) == (links == "plain")


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_a_holder_that_is_gone_costs_a_recomputation(expected, fleet, number):
    """While the router still believes in it: streams that were to fetch from it compute, and say the same."""
    ask_all(fleet, 1)
    holder = holder_of(fleet)
    fleet.kill(f"e{holder}", number)
    assert texts(ask_all(fleet)) == expected
    if number == signal.SIGSTOP:
        fleet.kill(f"e{holder}", signal.SIGCONT)
        wait_for("both serve", lambda: fleet.health().get("replicas_serving") == 2)


def test_an_engine_that_comes_back_gets_what_is_hot(fleet):
    """Nobody asks it for anything: what two prompts had in common is copied to it."""
    blocks = min(ask_all(fleet, 1)[0].usage.prompt_tokens for _ in range(2)) // 32
    other = 1 - int(holder_of(fleet, blocks))
    fleet.kill(f"e{other}")
    fleet.start_engine(other)
    wait_for("the prefix is there", lambda: (fleet.of_replica("shoal_replica_blocks_cached", other) or 0) >= blocks)


class Client:
    """A cluster, asked as a fleet is."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=90)

    def complete(self, prompt, **options):
        return self.client.completions.create(model=self.cluster.model_name, prompt=prompt, **options)


def pulled(cluster):
    return {name: value for name, value in cluster.metrics().items() if name.startswith("shoal_replica_pulled_blocks_total")}


def wait_for_a_pull(cluster, client):
    def has_pulled():
        if sum(pulled(cluster).values()) > 0:
            return True
        ask_another(client)
        return False

    wait_for("a pull in the metrics", has_pulled)


@pytest.fixture
def lab(tmp_path, slow_model):
    cluster = LabCluster(tmp_path, slow_model, 2).up()
    cluster.ready(2)
    # The coordinators know it before the router has said hello to both: until then all streams go to the one.
    wait_for("both served", lambda: sum(n.startswith("shoal_replica_blocks_cached") for n in cluster.metrics()) == 2)
    yield cluster
    cluster.down()


FAULTS = {"cut": ["cut"], "deaf": ["cut-in"], "mute": ["cut-out"], "loss": ["drop", "5"], "paused": ["pause"]}


def test_prefixes_travel_between_hosts(expected, lab):
    """Agents tell engines their siblings; the prefix crosses the network from one host to the other."""
    client = Client(lab)
    ask_all(client, 1)
    assert texts(ask_all(client)) == expected
    wait_for_a_pull(lab, client)
    wait_for("the lender's report", lambda: lab.metric("shoal_replica_lent_blocks_total") >= sum(pulled(lab).values()))


@pytest.mark.parametrize("layout, nodes", [("tp=2", 2), ("pp=2", 4)])
def test_prefixes_travel_between_groups(expected, tmp_path, slow_model, layout, nodes):
    """Two replicas of two ranks each, which share the pool that they fetch into; and two of two stages, each of which
    fetches its layers."""
    cluster = LabCluster(tmp_path, slow_model, nodes, "--layout", layout).up()
    try:
        cluster.ready(2)
        wait_for("both served",
                 lambda: sum(n.startswith("shoal_replica_blocks_cached") for n in cluster.metrics()) == 2)
        client = Client(cluster)
        ask_all(client, 1)
        assert texts(ask_all(client)) == expected
        wait_for_a_pull(cluster, client)
        wait_for("the lender's report", lambda: cluster.metric("shoal_replica_lent_blocks_total") >= sum(pulled(cluster).values()))
        wait_for("nobody holds blocks", lambda: cluster.metric("shoal_replica_blocks_used") == 0)
    finally:
        cluster.down()


@pytest.mark.parametrize("fault", FAULTS)
def test_a_holder_in_trouble(expected, lab, fault):
    """Whatever happens to the holder's host as a burst over its prefix begins: equal texts, nobody fails, and all is well
    again when it is over."""
    client = Client(lab)
    ask_all(client, 1)
    cached = {name.split('"')[1]: value for name, value in lab.metrics().items()
              if name.startswith("shoal_replica_blocks_cached")}
    holder = max(cached, key=cached.get)
    address = lab.rows("replica")[holder]["address"]
    host = next(name for name, own in lab.lab.hosts.items() if f"//{own}:" in address)
    lab.lab.fault(host, *FAULTS[fault])
    assert texts(ask_all(client)) == expected
    lab.lab.fault(host, "clear")
    lab.ready(2)
    wait_for("nobody holds blocks", lambda: lab.metric("shoal_replica_blocks_used") == 0)
    assert texts(ask_all(client)) == expected
