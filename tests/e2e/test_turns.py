"""A later turn sends its engine only new IDs, and gets the answer that all of them would."""

import subprocess
import sys

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.event_client import come_back, events_of, open_stream, said
from tests.e2e.fleet import KEYS, Fleet


def test_an_engine_gets_the_ids_that_it_lacks(tmp_path):
    model = tmp_path / "tiny.gguf"
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", model, "--layers", "1", "--context", "8192"], check=True)
    pool = tmp_path / "pool"
    pool.touch()
    fleet = Fleet(tmp_path, model, engines=1, routers=2,
                  engine_options=("--log-level", "debug", "--pool-tokens", 32768, "--pool-file", pool))
    urls = [f"http://127.0.0.1:{port}/v1" for port in fleet.router_ports]
    ids = [10 + number * number % 199 for number in range(5000)]

    def turn(length, tenant="default"):
        body = {"model": "tiny", "prompt": ids[:length], "max_tokens": 6, "temperature": 0, "logprobs": 1, "stream": True}
        response = open_stream(urls[0], KEYS[tenant], "/completions", body)
        return response.getheader("x-shoal-stream"), list(events_of(response))

    def log():
        return (tmp_path / "e0.log").read_text()

    try:
        turn(4400)
        turn(4500)  # a router hashes a prompt only once a replica holds it
        right = said(turn(5000, "other")[1])
        assert "ids=named" not in log()
        stream, events = turn(5000)
        assert said(events) == right
        wait_for("a short submit", lambda: "ids=named" in log())
        assert said(events[:2] + come_back(urls[1], KEYS["default"], stream, events[:2])) == right
        fleet.kill("e0")
        fleet.wait_serving(0)
        fleet.start_engine(0)  # with its blocks, and without the IDs
        fleet.wait_serving(1)
        wait_for("its blocks", lambda: fleet.of_replica("shoal_replica_blocks_cached", 0) > 600)
        assert said(turn(5000)[1]) == right
        wait_for("a refusal", lambda: "status=not_found" in log())
    finally:
        fleet.stop()
