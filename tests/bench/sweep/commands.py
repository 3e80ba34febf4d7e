"""Commands: pull, quantize, eval, capacity, plan and advise."""

import functools
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.bench.processes import tiny_model
from tests.bench.sweep.rows import THREADS, Row, beside, cluster_with, prose, run, seconds_of
from tests.e2e import hub
from tests.e2e.cluster import BIN
from tests.support import many_keys

SHOAL = BIN / "shoal"
SHAPES = {"7M": "--dim 512 --heads 8 --kv-heads 4 --head-dim 64 --ffn 1536 --layers 2",
          "60M": "--dim 2048 --heads 32 --kv-heads 8 --head-dim 64 --ffn 8192 --layers 1"}


def measure_pull(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    server, home = hub.Hub(), folder / "home"
    server.repos = {"team/small": {"small-Q8_0.gguf": tiny_model(folder).read_bytes()},
                    "team/large": {"large-Q4_1.gguf": Path(has["chat"]).read_bytes()}}

    def download(*words: object) -> float:
        shutil.rmtree(home, ignore_errors=True)
        return seconds_of(lambda: run(*words, env={"HF_ENDPOINT": server.url, "HF_HOME": str(home), "HF_HUB_DISABLE_TELEMETRY": "1"}))

    for name, files in server.repos.items():
        [(file, data)] = files.items()
        python = f"import huggingface_hub; huggingface_hub.hf_hub_download({name!r}, {file!r})"
        yield beside(f"`pull` of {len(data) / 1e6:.1f} MB on loopback", functools.partial(download, SHOAL, "pull", name),
                     {"huggingface_hub": functools.partial(download, sys.executable, "-c", python)})


def measure_quantize(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    """`shoal quantize` always measures its file against the original, on about 3,400 tokens. So one row has the peer do that, too."""
    made, text, logits, threads = folder / "made.gguf", folder / "text.txt", folder / "logits", ["-t", THREADS]
    text.write_text(prose(5000))

    def ours(model: Path, kind: str) -> float:
        made.unlink(missing_ok=True)
        return seconds_of(lambda: run(SHOAL, "quantize", model, "--quick", "--type", kind, "-o", made))

    def theirs(model: Path, kind: str, measures: bool) -> None:
        run(Path(has["llama"], "llama-quantize"), model, made, kind, THREADS)
        for words in (["-m", model, "-f", text, "--chunks", 7], ["-m", made, "--kl-divergence"]) if measures else ():
            run(Path(has["llama"], "llama-perplexity"), *words, "--kl-divergence-base", logits, "-b", 512, *threads)

    for (weights, shape), kind in zip(SHAPES.items(), ("Q8_0", "Q4_K_M"), strict=True):
        model = tiny_model(folder, "--type", "F16", "--context", "2048", *shape.split())
        for peer, measures in ("llama-quantize, which measures nothing", False), ("llama-quantize and llama-perplexity", True):
            yield beside(f"`quantize --quick` of {weights} weights to {kind}", functools.partial(ours, model, kind),
                         {peer: functools.partial(theirs, model, kind, measures)})


def measure_eval(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    text, peer = folder / "text.txt", Path(has["llama"], "llama-perplexity")
    text.write_text(prose(5000))
    for chunks in 1, 4:
        yield beside(f"`eval` on {512 * chunks:,} tokens", functools.partial(run, SHOAL, "eval", has["chat"], "--text", text, "--chunks", chunks),
                     {peer.name: functools.partial(run, peer, "-m", has["chat"], "-f", text, "-b", 512, "-t", THREADS, "--chunks", chunks)})


def measure_capacity(folder: Path, has: dict[str, str]) -> Iterator[Row]:
    """Without the calibration, whose length is fixed."""
    saved = folder / "calibration.json"
    with cluster_with(folder, has["chat"], "--context", 2048) as (cluster, _):
        cluster.shoal("capacity", "--rate", 1, "--prompt", 200, "--answer", 20, "--ttft", "20s", "--save", saved, timeout=600)
    for rate in 2, 20:
        load = ["--rate", rate, "--for", "10m", "--prompt", "100..300", "--answer", "10..30"]
        yield beside(f"`capacity` for {rate} requests a second", functools.partial(run, SHOAL, "capacity", "--calibration", saved, "--ttft", "20s", *load),
                     {"one simulation of the load": functools.partial(run, SHOAL, "simulate", "routes", "--policy", "shoal", "--replicas", rate, *load)},
                     is_floor=True)


def measure_fleet(folder: Path, _has: dict[str, str]) -> Iterator[Row]:
    with cluster_with(folder, tiny_model(folder, "--context", "2048")) as (cluster, _):
        file = folder / "fleet.yaml"
        for keys in 10, 10000:
            file.write_text(many_keys.fleet_file(keys, 10, lambda _: ""))
            cluster.shoal("apply", file)
            yield beside(f"`plan` with {keys:,} keys", lambda: cluster.shoal("plan", file), {"`export`": lambda: cluster.shoal("export")}, is_floor=True)
        for requests in 100, 10000:
            cluster.shoal("bench", "--requests", requests, "--users", 16, "--prompt", 64, "--answer", 4)
            yield beside(f"`advise` after {requests:,} requests", lambda: cluster.shoal("advise"), {"`status`": lambda: cluster.shoal("status")}, is_floor=True)
