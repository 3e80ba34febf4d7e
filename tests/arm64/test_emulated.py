"""The programs of the preset arm64 under qemu-user, beside those for x86-64."""

import itertools
import json
import os
import shlex
import signal
import subprocess

import openai
import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.conftest import slow_model, tiny_model  # noqa: F401
from tests.e2e.swarm import nodes  # noqa: F401

BUILD = ROOT / "build/arm64"


def emulated(program, *options, cpu="neoverse-n1"):
    return ["qemu-aarch64", "-cpu", cpu, "-L", str(ROOT / "build/arm64-root"), *options, str(BUILD / "bin" / program)]


def output_of(*words):
    done = subprocess.run(words, capture_output=True, errors="backslashreplace", stdin=subprocess.DEVNULL, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize("cpu", ["neoverse-n1", "cortex-a53"], ids=["sdot", "no sdot"])
def test_every_processor_gives_the_same_text(tiny_model, cpu):  # noqa: F811
    words = ["run", tiny_model, "Name a fish.", "--seed", "5", "--temperature", "1", "--max-tokens", "40", "--ignore-eos"]
    assert output_of(*emulated("shoal", cpu=cpu), *words) == output_of(BIN / "shoal", *words)


def test_a_stream_goes_on_from_an_x86_engine_to_an_arm_one(nodes, slow_model, tmp_path):  # noqa: F811
    def begin():
        stream = client.completions.create(model=name, prompt="Name a fish.", seed=5, temperature=1, max_tokens=80, logprobs=1,
                                           stream=True, extra_body={"ignore_eos": True})
        return itertools.chain([next(stream)], stream)

    def finish(stream):
        pieces = [one for chunk in stream for one in chunk.choices]
        return "".join(one.text for one in pieces), [value for one in pieces if one.logprobs for value in one.logprobs.token_logprobs]

    def begin_on_x86():
        streams.append(begin())
        return cluster.metrics().get(f'shoal_replica_own_begun{{replica="{cluster.replica_on("n1")}"}}')

    def lose_x86():
        pid = cluster.engine("n1")
        x86.stop(signal.SIGKILL)
        os.kill(pid, signal.SIGKILL)

    x86, arm, shoal = nodes.workers["n1"], nodes.workers["n2"], nodes.operator.shoal
    cluster = Cluster(tmp_path, "")
    cluster.url = f"http://{nodes.router.options['listen']}/v1"
    engine = tmp_path / "shoal-engine"
    engine.write_text(f'#!/bin/sh\nexec {shlex.join(emulated("shoal-engine"))} "$@"\n')
    engine.chmod(0o755)
    arm.write(engine=engine)
    x86.words.insert(-3, "SHOAL_CPU=c")  # so that a stream lasts for seconds
    for service in (nodes.coordinators[0], nodes.router, arm):
        service.words[-3:-2] = emulated(service.words[-3].name)
    for service in (nodes.coordinators[0], nodes.router, x86):
        service.hear("READY=1")
    nodes.coordinators[0].write(first_start="false")
    for service in (nodes.coordinators[0], nodes.router, x86):
        service.stop()
        service.start().hear("READY=1")
    name = shoal("model add", slow_model, "--timeout", 100).stdout.strip()
    shoal("tenant add", "default")
    cluster.api_key = shoal("key create", "--tenant", "default").stdout.strip()
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    nodes.join("n2")
    undisturbed, streams = finish(begin()), []
    shoal("model set", name, "--replicas", 2, "--timeout", 600, timeout=700)
    wait_for("a stream on the x86 engine", begin_on_x86)
    lose_x86()
    assert len(undisturbed[1]) > 40 and [finish(stream) for stream in streams] == [undisturbed] * len(streams)
    assert cluster.metric("shoal_streams_resumed_total") >= 1
    wait_for("NEON's kernels", lambda: "neon" in [row.get("kernels") for row in nodes.operator.rows("replica").values()])


def test_neon_takes_fewer_instructions_than_plain_c(tmp_path):
    """QEMU lists a block's instructions before it first runs, and logs each run in a line that ends with the function's name."""
    trace, counts, sizes, listed, total = tmp_path / "trace", [], {}, 0, 0
    products = map(str.split, output_of(*emulated("bench_instructions", "-d", "in_asm,exec,nochain", "-D", trace)).splitlines())
    with trace.open("rb") as lines:
        for line in lines:
            if line.startswith(b"Trace"):
                if listed:
                    sizes[line], listed = listed, 0
                total += sizes[line]
                if line.endswith(b" trace_mark\n"):
                    counts.append(total)
            elif line.startswith(b"0x"):
                listed += 1
    trace.unlink()
    table = {}
    for (kind, tokens, path, operations), begin, end in zip(products, counts[::2], counts[1::2], strict=True):
        table.setdefault(f"{kind}, tokens: {tokens}", {})[path] = round(1000 * (end - begin) / int(operations))
    print("Instructions for 1,000 multiply-adds", *(f"{case} {json.dumps(row)}" for case, row in table.items()), sep="\n")
    assert table and all(row["neon"] < row["c"] for row in table.values())


def test_the_package_is_for_arm64_and_names_its_libraries(tmp_path):
    output_of("cpack", "--config", BUILD / "CPackConfig.cmake", "-G", "DEB", "-B", tmp_path)
    [package] = tmp_path.glob("shoal_*_arm64.deb")
    needs = {one.split()[0] for one in output_of("dpkg-deb", "--field", package, "Depends").split(",")}
    assert needs >= {"libc6", "libzmq5", "libsodium23", "procps"}
    assert "shoal-worker.1.gz" in output_of("dpkg-deb", "--contents", package)
