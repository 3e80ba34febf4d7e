"""Which of a source's files a node takes, which it refuses, and what leaves its folders."""

import contextlib
import os
import shutil
import subprocess
import time

import pytest

from tests.e2e import confined
from tests.e2e.bucket import KEYS, SESSION, Store, set_environment
from tests.e2e.cluster import BIN, wait_for
from tests.e2e.hub import Hub
from tests.e2e.source import Source
from tests.e2e.swarm import Nodes, answer
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel

OWN = "/proc/self/cwd"  # each program has its own folder, so only n1 has what is in site.share
POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"0" * 64 + b"\nsize 1000000\n"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("files")
    (folder / "store/models").mkdir(parents=True)
    hub, store = Hub(), Store(folder / "store")
    with pytest.MonkeyPatch.context() as monkeypatch:
        set_environment(monkeypatch, HF_ENDPOINT=hub.url, HOME=folder / "laptop",
                        AWS_ENDPOINT_URL=store.url.replace("127.0.0.1", "localhost"))
        nodes = Nodes(folder, AWS_SESSION_TOKEN=SESSION, **KEYS)
        nodes.hub, nodes.store, nodes.bucket, nodes.shoal = hub, store, folder / "store/models", nodes.operator.shoal
        nodes.share, nodes.agent = folder / "home-n1", nodes.workers["n1"]
        try:
            nodes.agent.hear("READY=1")
            restart(nodes, engine_path=f"vllm={scripted_server.install(folder, 'vllm')}")
            nodes.shoal("tenant add", "default")
            yield nodes
        finally:
            nodes.stop()
            hub.close()
            store.close()


def restart(site, *words, **options):
    site.agent.stop()
    site.agent.write(**options)
    site.agent.start(*words).hear("READY=1")


def add(site, *words, check=True):
    """Without starting an engine."""
    done = site.shoal("model add", *words, "--on", "rack=none", "--detach", check=check)
    assert (done.returncode == 0) == check
    return done.stderr


def refusal(site, *words):
    return add(site, *words, check=False)


def private_file(folder):
    (folder / "diary").write_text("dear diary")
    (folder / "diary").chmod(0o600)
    return folder / "diary"


@pytest.mark.parametrize("name", ["chat_template.jinja", "added_tokens.json", "merges.txt"])
def test_a_link_to_a_private_file_is_refused(site, tmp_path, name):
    folder = site.share / name.split(".")[0]
    TinyModel(1).write(folder, "F32")
    (folder / name).symlink_to(private_file(tmp_path))
    for path in (f"{OWN}/{folder.name}", folder):  # read by the node, and by the command
        assert f"{name} is a link to a private file" in refusal(site, path)


def test_a_link_into_the_agents_folder_is_refused_whatever_its_mode(site):
    TinyModel(1).write(site.share / "nosy", "F32")
    (site.folder / "n1/chat_template.jinja").write_text("the agent's")
    (site.share / "nosy/chat_template.jinja").symlink_to(site.folder / "n1/chat_template.jinja")
    assert "is a link to a private file" in refusal(site, f"{OWN}/nosy")


def test_a_link_that_appears_after_the_model_was_added_is_not_followed(site, tmp_path):
    TinyModel(2).write(tmp_path / "later", "F32")
    add(site, tmp_path / "later")
    (tmp_path / "later/chat_template.jinja").symlink_to(private_file(tmp_path))
    site.router.stop()
    site.router.start()
    wait_for("the router", lambda: "is a link to a private file" in site.router.log.read_text())


def test_a_private_cache_with_loops_serves_and_its_top_names_the_snapshot(site):
    repo = site.share / "models--team--cached"
    snapshot = repo / "snapshots" / ("1" * 40)
    snapshot.mkdir(parents=True)
    TinyModel(3).write(repo / "blobs", "F32")
    for number, file in enumerate(sorted((repo / "blobs").iterdir())):
        file.rename(file.with_name(str(number))).chmod(0o600)
        (snapshot / file.name).symlink_to(f"../../blobs/{number}")
    for number in range(5):
        (snapshot / f"loop{number}").symlink_to(".")
    path = f"{OWN}/{snapshot.relative_to(site.share)}"
    assert f"give its snapshot, {path}" in refusal(site, f"{OWN}/{repo.name}")
    site.shoal("model add", path, "--name", "cached")
    assert answer(site, "cached")


def test_a_node_still_seeds_files_whose_checksums_it_has_forgotten(site):
    TinyModel(4).write(site.share / "old", "F32")
    site.shoal("model add", f"{OWN}/old")
    site.router.stop()
    shutil.rmtree(site.folder / "r1/models", ignore_errors=True)
    with open(site.folder / "n1/models/sums", "a") as sums:
        sums.writelines(f"{number:064} 1 1 1 {number} 1\n" for number in range(9000))
    site.router.start().hear("READY=1")
    assert answer(site, "old")


def test_a_draft_head_is_passed_over_and_the_choice_is_printed(site):
    (site.bucket / "reef").mkdir()
    TinyModel(5).write(site.bucket / "reef/Reef-Q8_0.gguf", "Q8_0")
    TinyModel(6).write(site.bucket / "reef/mtp-Reef-Q4_0.gguf", "Q4_0")
    site.hub.add("team/reef", site.bucket / "reef")
    for name, source in enumerate(("s3://models/reef", "team/reef")):
        assert f"chose Reef-Q8_0.gguf of {source}" in add(site, source, "--name", f"reef{name}")


def test_weights_beside_shards_are_refused(site, tmp_path):
    TinyModel(7).write(site.bucket / "both", "F32", shards=3)
    TinyModel(8).write(tmp_path, "F32")
    shutil.copy(tmp_path / "model.safetensors", site.bucket / "both")
    for name, source in enumerate(("s3://models/both", site.bucket / "both")):
        assert add(site, source, "--name", f"both{name}", check=False).count("two sets of weights") == 1
    assert "both" not in site.shoal("model ls").stdout


@pytest.mark.parametrize("why", ["truncated", "git lfs pull"])
def test_broken_weights_are_refused_for_any_engine(site, why):
    folder = site.bucket / why.split()[0]
    TinyModel(9).write(folder, "F32", shards=2)
    shard = max(folder.glob("*.safetensors"))
    shard.write_bytes(shard.read_bytes()[:-1] if why == "truncated" else POINTER)
    for source in (f"s3://models/{folder.name}", folder):
        for engine in ("vllm", "shoal"):
            said = refusal(site, source, "--engine", engine)
            assert why in said and shard.name in said
    with contextlib.closing(Source(folder)) as server:
        assert why in refusal(site, "/nowhere/broken", "--from", server.url, "--engine", "vllm")
    assert not list(site.folder.glob("n1/models/import-*")), "a refused download takes no room"


@pytest.mark.parametrize("heeds", [True, False])
def test_another_version_of_an_object_is_refused(site, monkeypatch, heeds):
    TinyModel(10).write(site.bucket / f"undone-{heeds}.gguf", "Q8_0")
    monkeypatch.setattr(site.store, "passing_version", "a-mistake")
    monkeypatch.setattr(site.store, "heeds_if_match", heeds)
    assert "changed during the download" in refusal(site, f"s3://models/undone-{heeds}.gguf")
    assert site.store.whole(f"models/undone-{heeds}.gguf") == (not heeds)


def test_a_store_that_wants_the_bucket_in_the_host_and_another_region_gets_both(site, monkeypatch):
    TinyModel(13).write(site.bucket / "abroad", "F32", shards=2)
    monkeypatch.setattr(site.store, "is_virtual", True)
    monkeypatch.setattr(site.store, "region", "eu-north-1")
    add(site, "s3://models/abroad")


def test_old_job_folders_go_but_not_those_of_running_engines(site):
    TinyModel(11).write(site.share / "lasting.gguf", "Q8_0")
    site.shoal("model add", f"{OWN}/lasting.gguf")
    jobs, then = site.folder / "n1/jobs", time.time() - 8 * 86400
    (jobs / "removed_1").mkdir()
    for path in (jobs / "lasting_1/engine.log", *jobs.iterdir()):
        os.utime(path, (then, then))
    (site.folder / "n1/models/seeded").touch()  # the agent looks at its folders again
    wait_for("the removal", lambda: not (jobs / "removed_1").exists() and not list(site.folder.glob("n1/.gone-*")))
    assert (jobs / "lasting_1/engine.log").exists()


def test_a_fifo_is_refused(site):
    os.mkfifo(site.share / "pipe.gguf")
    assert "not a regular file" in refusal(site, f"{OWN}/pipe.gguf")


def test_an_agent_stops_while_a_read_blocks(site, tmp_path):
    os.mkfifo(tmp_path / "sums")  # stands in for a dead mount
    restart(site, "--models", tmp_path, "--on-term", "leave")

    def open_for_a_reader():
        with contextlib.suppress(OSError):
            return os.open(tmp_path / "sums", os.O_WRONLY | os.O_NONBLOCK)

    with subprocess.Popen([BIN / "shoal", "model", "add", "--dir", site.operator.folder, f"{OWN}/any.gguf"]) as command:
        try:
            with open(wait_for("the read", open_for_a_reader), "w"):
                assert site.agent.stop() == 0
        finally:
            command.kill()
    restart(site)


@pytest.mark.long
def test_an_abandoned_download_gives_way_on_a_full_disk(site, tmp_path):
    TinyModel(12).write(site.bucket / "fits.gguf", "F32")
    (site.bucket / "large.gguf").write_bytes(bytes(9 << 20))
    with confined.small_disk(tmp_path / "disk", "8m"):
        left = tmp_path / "disk/import-0123456789abcdef"
        left.mkdir()
        (left / "half.gguf").write_bytes(bytes(7800 << 10))
        try:
            restart(site, "--models", tmp_path / "disk", "--models-spare-mib", 0)
            add(site, "s3://models/fits.gguf")
            assert not left.exists()
            assert "9.4 MB to download" in refusal(site, "s3://models/large.gguf")
        finally:
            restart(site)


def test_doctor_names_a_models_folder_that_cannot_be_written(site, tmp_path):
    (tmp_path / "disk").touch()
    idle = site.workers["n2"]
    idle.start("--models", tmp_path / "disk/models").hear("READY=1")
    wait_for("the check", lambda: "change --models" in site.shoal("doctor", check=False).stdout)
    (tmp_path / "disk").unlink()
    wait_for("its end", lambda: site.shoal("doctor", check=False).returncode == 0)
