"""Every panel of every dashboard shows something, on a Prometheus that scrapes a real cluster; and promtool has nothing
against any program's page."""

import contextlib
import json
import re
import subprocess
import threading

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, NotYet, wait_for
from tests.e2e.watchers import FILES, Watchers, program

CHOSEN = {"$__rate_interval": "15s", "$model": "tiny", "$node": "n1"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    """With all that a panel can be about: GPUs (a stand-in for their driver), a tier, prices, and a budget that is half
    used up."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LD_LIBRARY_PATH", str(BIN.parent / "stand-ins"))
        cluster = Cluster(tmp_path_factory.mktemp("cluster"), tiny_model, "--nodes", 1, "--tier-mib", 64).up()
    cluster.shoal("price set", "tiny", "--input", 1000, "--output", 1000)
    cluster.shoal("node set", "n1", "--price", 2)
    cluster.shoal("tenant set", "default", "--ttft", "5s")
    cluster.shoal("tenant add", "search")
    cluster.shoal("budget set", "--tenant", "search", "--tokens-total", 60)
    ask(cluster, cluster.shoal("key create", "--tenant", "search").stdout.strip())
    yield cluster
    cluster.down()


def ask(cluster, key):
    """40 tokens."""
    client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0)
    used = client.completions.create(model="tiny", prompt="Once upon a time there was a fish", max_tokens=20,
                                     extra_body={"ignore_eos": True}).usage
    assert used.total_tokens == 40
    return used


@contextlib.contextmanager
def somebody_asks(cluster):
    over = threading.Event()

    def go_on_asking():
        while not over.wait(0.2):
            ask(cluster, cluster.api_key)

    asker = threading.Thread(target=go_on_asking)
    asker.start()
    try:
        yield
    finally:
        over.set()
        asker.join()


def queries():
    for name in ("fleet", "model", "node", "cost", "quality"):
        for panel in json.loads((FILES / f"{name}.json").read_text())["panels"]:
            for target in panel.get("targets", []):
                expression = target["expr"]
                for variable, value in CHOSEN.items():
                    expression = expression.replace(variable, value)
                yield f"{name}: {panel['title']}", expression


def test_every_panel_shows_something(cluster, tmp_path):
    watchers = Watchers(tmp_path / "watchers", cluster)
    empty = dict.fromkeys(queries())

    def all_have_numbers():
        for query in list(empty):
            if any(sample["value"][1] != "NaN" for sample in watchers.ask(query[1])):
                del empty[query]
        return not empty

    try:
        with somebody_asks(cluster):
            wait_for("a number in each panel", all_have_numbers, every=0.5)
    except NotYet as missing:
        raise NotYet(f"{missing}: {list(empty)}") from None
    finally:
        watchers.stop()


@pytest.mark.long
def test_the_figures_equal_what_clients_got(cluster, tmp_path):
    cluster.shoal("tenant add", "counted")
    cluster.shoal("budget set", "--tenant", "counted", "--tokens-total", 1000)
    key = cluster.shoal("key create", "--tenant", "counted").stdout.strip()
    watchers = Watchers(tmp_path / "watchers", cluster)

    def shown(title, label):
        """A rate is replaced by the area under it: what its counter has gained since Prometheus first saw it."""
        totals = [re.sub(r"(?:rate|increase)\((.*?)\[\w+\]\)", r"(\1 - min_over_time(\1[1h]))", text)
                  for name, text in queries() if name == title]
        return [float(one["value"][1]) for text in totals for one in watchers.ask(text) if any(
            label in value for value in one["metric"].values())]

    try:
        wait_for("a first scrape", lambda: shown("model: Tokens per second by tenant", "counted") == [0])
        cached = sum(ask(cluster, key).prompt_tokens_details.cached_tokens for _ in range(5))
        for _ in range(7):
            with pytest.raises(openai.BadRequestError):
                openai.OpenAI(base_url=cluster.url, api_key=key).completions.create(model="tiny", prompt="fish " * 50_000)
        assert cached > 0
        for title, label, figure in [
                ("model: Responses by HTTP status", "400", 7), ("model: Responses by HTTP status", "200", 5),
                ("model: Tokens per second by tenant", "counted", 200), ("model: Tokens per second", "cached", cached),
                ("cost: Input tokens per hour", "counted", 100), ("cost: Output tokens per hour", "counted", 100),
                ("cost: Share of input served from cache", "counted", cached / 100), ("cost: Cost per hour, by tenant", "counted", 0.2),
                ("cost: Budgets spent", "counted", 0.2)]:
            wait_for(f"{title}: {figure}", lambda title=title, label=label, figure=figure: shown(title, label) == [pytest.approx(figure)],
                     timeout=30, every=0.5)
        whole, free, _ = shown("node: Memory", "n1")
        assert free <= whole and shown("fleet: Memory by program", "tiny/")[0] > 0 and shown("fleet: CPU usage by program", "tiny/")
    finally:
        watchers.stop()


def test_promtool_finds_no_fault(cluster):
    targets = wait_for("all programs", lambda: (
        lambda found: found if len(found) == 5 else None)(json.loads((cluster.folder / "metrics.json").read_text())))
    for target in targets:
        page = cluster.get("/metrics", f"http://{target['targets'][0]}")[1]
        done = subprocess.run([program("promtool"), "check", "metrics"], input=page, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout + done.stderr) == (0, ""), target
