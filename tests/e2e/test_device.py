"""CUDA devices in the place of the CPU: the same texts, also when a stream, a prefix or a whole engine moves between the
two. The devices are stand-ins that run the module's own kernels on this machine's CPU (tests/support/device_host.h)."""

import json
import shutil
import signal

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.offline import run_lines, shoal_run
from tests.support.tiny_model import Shape, TinyModel

PROMPT = "The small fish swim together in the cold clear water of the bay. " * 3


@pytest.fixture(autouse=True)
def modules(monkeypatch):
    folder = BIN.parent / "modules"
    if not (folder / "shoal-cuda.so").exists():
        pytest.skip("no CUDA headers here, so the module's stand-in was not built")
    monkeypatch.setenv("SHOAL_MODULES", str(folder))


@pytest.mark.unsanitized  # the stand-in switches stacks, which takes a sanitizer minutes
def test_run_says_the_same_on_a_device(tiny_model):
    lines = [{"id": i, "prompt": PROMPT[:20 + 40 * i], "max_tokens": 12, "temperature": 0.8 * (i % 2), "seed": i}
             for i in range(4)]
    want = run_lines(tiny_model, lines)
    assert run_lines(tiny_model, lines, "--device", "cuda") == want
    assert run_lines(tiny_model, lines, "--device", "cuda:3", "--layout", "tp=2,pp=2") == want


def test_a_device_that_is_not_there_is_refused_by_name(tiny_model):
    for device, words in (("cuda:99", "no CUDA device 99"), ("tpu", "no device 'tpu'")):
        done = shoal_run(tiny_model, "--device", device, text="x")
        assert done.returncode == 1 and words in done.stderr


@pytest.mark.unsanitized
def test_without_cublas_the_fast_device_says_why_and_computes_exactly(tmp_path, monkeypatch):
    TinyModel(3).write(tmp_path / "model", "BF16")
    (tmp_path / "shoal-cuda.so").symlink_to(BIN.parent / "modules/shoal-cuda.so")
    monkeypatch.setenv("SHOAL_MODULES", str(tmp_path))
    done = shoal_run(tmp_path / "model", "--device", "cuda-fast", "--max-tokens", 4, "--temperature", 0, text="x")
    assert done.returncode == 0 and "rung=exact" in done.stderr and "libcublasLt.so" in done.stderr
    assert done.stdout == shoal_run(tmp_path / "model", "--max-tokens", 4, "--temperature", 0, text="x").stdout


def ask(cluster, text):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=90)
    answer = client.completions.create(model=cluster.model_name, prompt=text, max_tokens=12, temperature=0)
    return answer.choices[0].text, answer.usage.prompt_tokens_details.cached_tokens


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.parametrize("layout", ["tp=1", "tp=2", "tp=2,pp=2"])
def test_a_cluster_on_devices(tmp_path, tiny_model, layout):
    """Ranks as processes with a device each. A killed engine's successor finds the prefixes that the devices computed."""
    if "tp=2" in layout and shutil.which("mpirun") is None:
        pytest.skip("no mpirun (openmpi-bin)")
    text = run_lines(tiny_model, [{"id": 0, "prompt": PROMPT, "max_tokens": 12, "temperature": 0}])[0]["text"]
    stages = 2 if "pp=2" in layout else 1
    cluster = Cluster(tmp_path, tiny_model, "--nodes", stages, "--coordinators", 1, "--device", "cuda", "--layout",
                      layout).up()
    try:
        assert "cpu=cuda" in cluster.logs(1000)
        assert ask(cluster, PROMPT)[0] == text
        again = ask(cluster, PROMPT)
        assert again[0] == text and again[1] >= 64
        old = cluster.engine("n1")
        cluster.kill(old)
        wait_for("another engine", lambda: cluster.engine("n1") not in (None, old))
        cluster.ready(1)
        wait_for("the router serves it", lambda: cluster.get(f"/v1/models/{cluster.model_name}")[0] == 200)
        assert ask(cluster, PROMPT) == again, cluster.logs(60)
    finally:
        cluster.down()


@pytest.mark.long
@pytest.mark.alone
def test_ranks_and_stages_on_tensor_cores_agree_on_their_class(tmp_path):
    if shutil.which("mpirun") is None:
        pytest.skip("no mpirun (openmpi-bin)")
    TinyModel(3).write(tmp_path / "model", "BF16")
    line = {"id": 0, "prompt": PROMPT, "max_tokens": 12, "temperature": 0}
    text = run_lines(tmp_path / "model", [line], "--device", "cuda-fast:2")[0]["text"]
    cluster = Cluster(tmp_path / "state", tmp_path / "model", "--nodes", 2, "--coordinators", 1, "--device", "cuda-fast",
                      "--layout", "tp=2,pp=2").up("--timeout", 110)
    try:
        assert "cpu=cuda-fast" in cluster.logs(1000) and cluster.logs(1000).count("rung=tuned") == 4
        assert ask(cluster, PROMPT)[0] == text
    finally:
        cluster.down()


@pytest.mark.long
@pytest.mark.alone
def test_loading_kept_blocks_for_seconds_is_no_hang(tmp_path, monkeypatch):
    TinyModel(3, Shape(dim=32, layers=1, heads=2, kv_heads=1, ffn=32)).write(tmp_path / "model", "F32")
    monkeypatch.setenv("FAKE_CUDA_COPY_US", "30000")
    prompt = [10 + i % 251 for i in range(1300)]
    cluster = Cluster(tmp_path / "state", tmp_path / "model", "--nodes", 1, "--coordinators", 1, "--device", "cuda").up()
    try:
        text = ask(cluster, prompt)[0]
        old = cluster.engine("n1")
        cluster.kill(old, signal.SIGTERM)  # it saves what is left
        wait_for("another engine", lambda: cluster.engine("n1") not in (None, old))
        cluster.ready(1)
        assert ask(cluster, prompt) == (text, 1296) and "hung" not in cluster.logs(1000)
    finally:
        cluster.down()


def engines(cluster, node):
    """{replica: (pid, devices)} of those that run."""
    agent = json.loads((cluster.folder / node / "agent.json").read_text())
    return {e["running"]["replica"]: (e["pid"], e["running"]["devices"]) for e in agent["engines"] if e["pid"]}


@pytest.mark.long
@pytest.mark.alone
def test_replicas_share_a_machine_and_no_device(tmp_path, tiny_model, monkeypatch):
    """Four devices, two replicas of two ranks. One loses its engine; the other goes on, and the lost one gets its own back."""
    monkeypatch.setenv("FAKE_CUDA_DEVICES", "4")
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1, "--device", "cuda", "--layout",
                      "tp=2").up("--timeout", 110)
    try:
        cluster.shoal("model set", cluster.model_name, "--replicas", 2, "--detach")
        cluster.ready(2, 300)
        before = engines(cluster, "n1")
        assert sorted(devices for _, devices in before.values()) == [0b0011, 0b1100]
        node, = json.loads(cluster.shoal("node ls", "-o", "json").stdout)
        assert (len(node["devices"]), node["devices_used"]) == (4, 4)
        text = ask(cluster, PROMPT)[0]
        (lost, (pid, devices)), (kept, other) = before.items()
        cluster.kill(pid)
        assert ask(cluster, PROMPT)[0] == text
        wait_for("its successor", lambda: engines(cluster, "n1").get(lost, (pid,))[0] != pid)
        cluster.ready(2, 300)
        after = engines(cluster, "n1")
        assert after[kept] == other and after[lost][1] == devices
        cluster.shoal("model set", cluster.model_name, "--replicas", 3, "--detach")
        third = wait_for("a third replica that waits", lambda: next(
            (row for row in cluster.rows("replica").values() if row["state"] == "pending"), None))
        assert "needs 2 free devices" in third["reason"]
    finally:
        cluster.down()


@pytest.mark.long
@pytest.mark.alone
def test_an_engine_keeps_to_its_share_of_a_device(tmp_path, tiny_model):
    cluster = Cluster(tmp_path, tiny_model, "--nodes", 1, "--coordinators", 1, "--device", "cuda").up("--timeout", 110)
    try:
        share = [tiny_model, "--replicas", 1, "--gpu-memory", "32MiB"]
        cluster.shoal("model add", *share, "--name", "fits")
        assert "--gpu-memory holds" in cluster.shoal("model add", *share, "--name", "large", "--pool-tokens", 500000, check=False).stderr
    finally:
        cluster.down()
