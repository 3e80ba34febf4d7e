"""cache_timing: whether a tenant can tell from its latency what another tenant has asked.

    .venv/bin/python tests/bench/cache_timing.py MODEL [--trials 40]

Starts `shoal up` with two tenants. In each trial the victim sends a random prompt. Then, in random order, the other tenant
sends that prompt and a new one, and the victim repeats its own. A paired Wilcoxon test compares each time with that of the
new prompt. Exits with 1 if the other tenant sees a difference, and with 2 if the victim does not see its own cache: such a
run proves nothing. SHOAL_BIN names the programs.

To see it fail, take the salt out: make `requests_receive` leave `request->keys.tenant_secret` zero.
"""

import argparse
import http.client
import json
import math
import random
import statistics
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.e2e.cluster import Cluster

SIGNIFICANCE = 0.001


@dataclass
class Channel:
    name: str
    prompt_tokens: int  # below 16, the prefix cache has no block of it
    answer_tokens: int  # the time is that until the last one
    keeps_answers_s: int


# Drafts can't speed up a first token, so that channel is timed to the end of the answer.
CHANNELS = (Channel("Prefix cache", 96, 1, 0), Channel("Response cache", 12, 1, 600), Channel("Drafts", 12, 24, 0))


def seconds(connection: http.client.HTTPConnection, key: str, body: dict[str, Any]) -> float:
    begin = time.perf_counter()
    connection.request("POST", "/v1/completions", json.dumps(body), {"Authorization": f"Bearer {key}"})
    response = connection.getresponse()
    text = response.read()
    assert response.status == 200, text
    return time.perf_counter() - begin


def p_value(differences: list[float]) -> float:
    """Of Wilcoxon's signed-rank test, two-sided, by the normal approximation."""
    count = len(differences)
    positive = sum(rank for rank, one in enumerate(sorted(differences, key=abs), 1) if one > 0)
    deviation = math.sqrt(count * (count + 1) * (2 * count + 1) / 24)
    return math.erfc(abs(positive - count * (count + 1) / 4) / deviation / math.sqrt(2))


def describe(log_ratios: list[float]) -> str:
    """The Hodges-Lehmann estimate of the ratio, its 95 % interval, and the p-value."""
    count = len(log_ratios)
    means = sorted((one + other) / 2 for i, one in enumerate(log_ratios) for other in log_ratios[i:])
    outside = max(0, int(len(means) / 2 - 1.96 * math.sqrt(count * (count + 1) * (2 * count + 1) / 24)))
    middle, low, high = (math.exp(one) for one in (statistics.median(means), means[outside], means[-1 - outside]))
    return f"{middle:.2f} ({low:.2f} to {high:.2f}), p = {p_value(log_ratios):.1g}"


def measure(cluster: Cluster, channel: Channel, keys: dict[str, str], trials: int) -> dict[str, list[float]]:
    """Each tenant's times for the victim's prompt, as logarithms of their ratio to a new prompt's."""
    cluster.shoal("model set", cluster.model_name, "--keep-answers-s", channel.keeps_answers_s)
    connection = http.client.HTTPConnection(urlsplit(cluster.url).netloc, timeout=120)
    rng = random.Random(channel.name)
    ratios: dict[str, list[float]] = {"victim": [], "other": []}

    def draw() -> dict[str, Any]:
        return {"model": cluster.model_name, "prompt": [rng.randrange(20, 250) for _ in range(channel.prompt_tokens)],
                "max_tokens": channel.answer_tokens, "ignore_eos": True, "temperature": 2, "seed": rng.randrange(1 << 31)}

    for trial in range(-5, trials):  # the engine first learns what its steps and drafts cost
        asked = draw()
        seconds(connection, keys["victim"], asked)
        probes = [("victim", keys["victim"], asked), ("other", keys["other"], asked), ("new", keys["other"], draw())]
        rng.shuffle(probes)
        times = {name: seconds(connection, key, body) for name, key, body in probes}
        for name, found in ratios.items() if trial >= 0 else ():
            found.append(math.log(times[name] / times["new"]))
    connection.close()
    return ratios


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("model", type=Path)
    parser.add_argument("--trials", type=int, default=40)
    options = parser.parse_args()
    leaks, blind = [], []
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(Path(folder) / "cluster", options.model, "--nodes", 1, "--coordinators", 1).up()
        try:
            keys = {}
            for tenant in ("victim", "other"):
                cluster.shoal("tenant add", tenant)
                keys[tenant] = cluster.shoal("key create", "--tenant", tenant).stdout.strip()
            print("| Channel | Another tenant's prompt ÷ a new one | Its own prompt ÷ a new one |\n|---|---|---|")
            for channel in CHANNELS:
                ratios = measure(cluster, channel, keys, options.trials)
                print(f"| {channel.name} | {describe(ratios['other'])} | {describe(ratios['victim'])} |", flush=True)
                if p_value(ratios["other"]) < SIGNIFICANCE:
                    leaks.append(channel.name)
                if p_value(ratios["victim"]) >= SIGNIFICANCE or statistics.median(ratios["victim"]) > 0:
                    blind.append(channel.name)
        finally:
            cluster.down()
    if leaks:
        print("FAILED: another tenant's prompt shows in:", ", ".join(leaks))
    if blind:
        print("INCONCLUSIVE: not even a tenant's own prompt is faster in:", ", ".join(blind))
    return 1 if leaks else 2 if blind else 0


if __name__ == "__main__":
    sys.exit(main())
