"""chaos/degrade: each promise notices its breach, and a small cluster keeps them."""

import asyncio
import dataclasses
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from chaos.degrading import gray
from chaos.degrading.record import Answer, Phase, Record
from chaos.degrading.verdict import breaches
from tests.e2e.cluster import ROOT
from tests.e2e.lab import need_lab

SERVED = Answer("priority", 0, 2, 200, 0.1, True)
REFUSED = Answer("flex", 0, 0.01, 503, error='"code":"overloaded"')
FULL = [SERVED] * 40  # what one node gives in 10 s


@pytest.mark.parametrize("answers, words", [
    ([*FULL, REFUSED], None),
    (FULL[:35], "goodput is 88%"),
    (FULL[:20] + [dataclasses.replace(SERVED, tier="default")] * 20, "priority got 2.0 answers/s"),
    ([*FULL, dataclasses.replace(REFUSED, end=3)], "refusals took 3.0 s"),
    ([*FULL, dataclasses.replace(REFUSED, ttft=0.01)], "neither answered nor refused"),
    ([*FULL, Answer("flex", 0, 120, error="TimeoutError()")], "neither answered nor refused"),
])
def test_each_breach_is_noticed(answers, words):
    found = breaches(Record("power", 10, [Phase(9, 0, 0, 10)], answers))
    assert [words in breach for breach in found] == ([True] if words else [])


@pytest.mark.long
@pytest.mark.alone
def test_a_small_cluster_serves_on_behind_a_firewall(tmp_path):
    need_lab()
    done = subprocess.run([sys.executable, ROOT / "chaos/degrade", "--by=firewall", "--nodes=4", "--lose=1", "--settle=8", "--measure=8",
                           "--dir", tmp_path], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "1 of 4 lost" in ElementTree.parse(tmp_path / "degrade.svg").getroot().itertext()


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.parametrize("name", ["slow", "wrong", "retries-sdks"])
def test_clients_fare_well_within_30_s_of_a_gray_failure(tmp_path, name):
    result = asyncio.run(gray.Play(tmp_path, gray.CASES[name]).play())
    assert list(result.breaches()) == [], f"{result}\n{result.status}"
