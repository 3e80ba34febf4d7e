"""An agent's /metrics has the own series of the servers that it supervises. The servers are scripted."""

import contextlib
import json
import re
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.watchers import Watchers
from tests.support import scripted_server

HEAD = b"HTTP/1.1 200 OK\r\nContent-Length: 5000000\r\n\r\n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, tiny_model: Path) -> Iterator[Any]:
    folder = tmp_path_factory.mktemp("servers")
    paths = [word for kind in ("vllm", "sglang") for word in ("--engine-path", f"{kind}={scripted_server.install(folder, kind)}")]
    cluster = Cluster(folder / "state", tiny_model, "--coordinators", 1, "--nodes", 1, "--engine", "vllm", *paths).up()
    try:
        cluster.shoal("model add", tiny_model, "--name", "other", "--engine", "vllm")
        yield cluster
    finally:
        cluster.down()


def series(cluster: Any) -> dict[str, float]:
    status, page = cluster.get("/metrics", f"http://{(cluster.folder / 'n1/metrics').read_text()}")
    assert status == 200
    return {name: float(value) for name, value in re.findall(r"(?m)^([^#].*) (\S+)$", page)}


def test_each_server_has_its_replica_and_our_name_for_the_model(cluster: Any) -> None:
    with ThreadPoolExecutor(8) as scrapers:
        pages = list(scrapers.map(series, [cluster] * 8))
    for page in pages:
        assert [name for name in page if name.startswith("vllm:prompt_tokens_total")] in (
            [f'vllm:prompt_tokens_total{{replica="{model}/1",model_name="{model}",engine="0"}}' for model in order]
            for order in (("tiny", "other"), ("other", "tiny")))
        assert page['shoal_server_metrics_up{replica="tiny/1"}'] == 1 and "scripted" not in json.dumps(page)


def test_prometheus_takes_them(cluster: Any, tmp_path: Path) -> None:
    watchers = Watchers(tmp_path / "watchers", cluster)
    try:
        wait_for("a rate", lambda: watchers.ask('rate(vllm:prompt_tokens_total{model_name="tiny", replica="tiny/1", instance="n1"}[15s])'))
    finally:
        watchers.stop()


@pytest.mark.parametrize("answer", [pytest.param(b"", id="none"), pytest.param(HEAD + b"a 1\n", id="cut"),
                                    pytest.param(HEAD + b"a 1\n" * 1_250_000, id="large")])
def test_a_server_that_answers_badly_costs_only_its_own_series(cluster: Any, answer: bytes) -> None:
    """The test answers in the place of one."""
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as scraper:
        (cluster.folder / "n1/jobs/other_1/metrics.json").write_text(json.dumps({"port": server.getsockname()[1]}))
        scrape = scraper.submit(series, cluster)
        with server.accept()[0] as call:
            call.recv(4096)
            if answer:
                with contextlib.suppress(OSError):  # the agent need not read all of it
                    call.sendall(answer)
                    call.shutdown(socket.SHUT_WR)
            page = scrape.result()
    assert [page[f'shoal_server_metrics_up{{replica="{model}/1"}}'] for model in ("tiny", "other")] == [1, 0]
    assert "shoal_node_cores" in page and not any('model_name="other"' in name for name in page)


def test_a_server_without_such_a_page_is_told_apart_and_leaves_with_its_model(cluster: Any) -> None:
    cluster.shoal("model rm", "other", "--yes")
    cluster.shoal("model add", cluster.model, "--name", "plain", "--engine", "sglang")
    page = wait_for("the end of the removed server", lambda: (lambda now: "other/1" not in json.dumps(now) and now)(series(cluster)))
    assert page['shoal_server_metrics_up{replica="plain/1"}'] == 0
