"""A NaN never becomes a token or a cached block, and an engine with damaged blocks stops using them."""

import contextlib
import mmap
import os
import signal
import struct
import subprocess
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.fleet import Fleet

PROMPT = "The small fish swim together in the cold clear water of the bay. " * 6


@pytest.fixture(scope="module")
def bad_model(tmp_path_factory, slow_model):
    """With 4 KiB of NaN in a layer's weights."""
    data = bytearray(slow_model.read_bytes())
    data[len(data) // 2:len(data) // 2 + 4096] = b"\xff" * 4096
    path = tmp_path_factory.mktemp("bad") / slow_model.name
    path.write_bytes(data)
    return path


def ask(cluster, prompt=PROMPT, **more):
    with openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0) as client:
        done = client.completions.create(model=cluster.model_name, prompt=prompt, **{"max_tokens": 8, "temperature": 0, **more})
    return done.choices[0].text, done.usage.prompt_tokens_details.cached_tokens


def damage_pool(pid, pattern):
    """Overwrites the pages of the engine's pool that blocks were written to, but not its header and seals."""
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if "shoal-kv" in os.readlink(link):
                with link.open("r+b") as file, mmap.mmap(file.fileno(), 0) as pool:
                    pages = [at for at in range(0, len(pool), 4096) if pool[at:at + 4096].count(0) < 100]
                    for at in pages:
                        pool[at:at + 4096] = pattern * (4096 // len(pattern))
                    assert pages
                    return
    raise AssertionError("the engine has no pool")


def test_a_nan_is_an_error_and_leaves_no_block(tmp_path, bad_model):
    fleet = Fleet(tmp_path, bad_model, engines=1, engine_options=("--step-tokens", 32, "--streams", 4))
    try:
        for more in ({"temperature": 0}, {"temperature": 1, "logprobs": 2}, {"echo": True, "logprobs": 1}):
            with pytest.raises(openai.InternalServerError, match="NaN"):
                fleet.complete(PROMPT, max_tokens=4, **more)
        assert fleet.processes["e0"].poll() is None
        assert fleet.of_replica("shoal_replica_blocks_cached", 0) == 0
    finally:
        fleet.stop()


def test_a_local_run_fails(bad_model):
    done = subprocess.run([BIN / "shoal", "run", bad_model, "fish"], capture_output=True, text=True, check=False,
                          stdin=subprocess.DEVNULL)
    assert done.returncode != 0 and "NaN" in done.stderr


@pytest.mark.parametrize("split", [(), pytest.param(("--layout", "pp=2"), marks=pytest.mark.long),
                                   pytest.param(("--layout", "tp=2"), marks=pytest.mark.long)], ids=["whole", "stages", "ranks"])
def test_a_nan_in_the_cache_is_computed_again(tmp_path, slow_model, split):
    cluster = Cluster(tmp_path, slow_model, "--nodes", 1 + ("pp=2" in split), "--coordinators", 1, "--pool-tokens", 2048, *split).up()
    try:
        right, _ = ask(cluster)
        engine = cluster.engine("n1")
        damage_pool(cluster.child("n1"), b"\xff")
        assert ask(cluster)[0] == right
        assert "event=stream_fault" in cluster.logs(1000) and cluster.engine("n1") == engine
        text, cached = ask(cluster)
        assert text == right and cached > 0
    finally:
        cluster.down()


@pytest.mark.long
def test_the_owner_of_a_damaged_block_drops_its_cache(tmp_path, slow_model):
    cluster = Cluster(tmp_path, slow_model, "--nodes", 2, "--coordinators", 1, "--replicas", 1, "--pool-tokens", 2048).up()
    try:
        right, _ = ask(cluster)
        owner = next(node for node in ("n1", "n2") if cluster.engine(node))
        damage_pool(cluster.child(owner), struct.pack("<e", 3.0))
        assert ask(cluster)[0] != right
        cluster.shoal("model set", cluster.model_name, "--replicas", 2)  # the new one is warmed with that prefix
        wait_for("the owner's check", lambda: "event=own_block_damaged" in cluster.logs(1000))
        cluster.kill(cluster.engine("n1" if owner == "n2" else "n2"), signal.SIGKILL)
        assert ask(cluster)[0] == right
    finally:
        cluster.down()
