"""LoRA adapters in a cluster: model names of their own on a base's replicas, with the tokens of `shoal run --adapter`.

tests/unit/worker/test_adapters.c has the engine's cases, and test_control_adapters.c the leader's.
"""

import json
import shutil
import subprocess
from contextlib import closing

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.e2e.completions import PROMPT, TOKENS, complete, text
from tests.e2e.event_client import come_back, events_of, open_stream
from tests.e2e.hub import Hub
from tests.e2e.rollouts import Traffic, outcomes
from tests.e2e.scripted_cluster import running
from tests.e2e.source import Source
from tests.e2e.streams import run, until
from tests.e2e.swarm import NOWHERE, answer, nodes  # noqa: F401
from tests.support.scripted_server import TEXT
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel

MODEL = TinyModel(3)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("adapters")
    MODEL.write(folder / "base.gguf")
    for seed, name in enumerate(("red", "green", "blue.gguf"), 1):
        TinyAdapter(MODEL, seed).write(folder / name)
    return folder


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, files):
    cluster = Cluster(tmp_path_factory.mktemp("served") / "cluster", files / "base.gguf", "--coordinators", 1, "--routers", 2).up()
    try:
        for name in ("red", "green", "blue.gguf"):
            cluster.shoal("model add", files / name, "--base", "base")
        yield cluster
    finally:
        cluster.down()


def alone(files, adapter=None):
    line = json.dumps({"id": 1, "prompt": PROMPT, "max_tokens": TOKENS, "temperature": 0, "ignore_eos": True})
    done = subprocess.run([BIN / "shoal", "run", files / "base.gguf", "--jsonl", "--threads", "1",
                           *(("--adapter", files / adapter) if adapter else ())], input=line, capture_output=True, text=True, check=True)
    return json.loads(done.stdout.splitlines()[0])["text"]


def mixed(names, count, max_tokens):
    return [{"model": names[i % len(names)], "prompt": PROMPT, "max_tokens": max_tokens, "stream": True, "temperature": 0.9 * (i % 2),
             "seed": i, "ignore_eos": True} for i in range(count)]


def test_each_name_has_its_own_tokens_blocks_and_replica(cluster, files):
    names = {"base": None, "red": "red", "green": "green", "blue": "blue.gguf"}
    first = {name: complete(cluster, name) for name in names}
    assert [one.choices[0].text for one in first.values()] == [alone(files, adapter) for adapter in names.values()]
    assert len({one.choices[0].text for one in first.values()}) == len({one.system_fingerprint for one in first.values()}) == 4
    assert [(one.model, one.usage.prompt_tokens_details.cached_tokens) for one in first.values()] == [(name, 0) for name in names]
    wait_for("the router to hear of all three", lambda: cluster.metric("shoal_replica_adapters") == 3)
    assert complete(cluster, "red").usage.prompt_tokens_details.cached_tokens > 0
    for i in range(24):
        complete(cluster, ("red", "green", "blue")[i % 3], prompt=f"{i} fish", max_tokens=1)
    assert cluster.metric("shoal_replica_adapters") == 3, "requests go where their adapter is"
    assert "Adapters of base: blue, green, red." in cluster.shoal("status", "base").stdout
    assert cluster.get("/ready?model=red")[0] == cluster.get("/v1/models/red")[0] == 200


def test_an_adapter_has_its_own_keys_and_price(cluster):
    cluster.shoal("tenant add", "painters")
    key = cluster.shoal("key create", "--tenant", "painters", "--models", "green").stdout.strip()
    cluster.shoal("price set", "green", "--input", 1000, "--output", 2000)
    usage = complete(cluster, "green", key, prompt="fish").usage
    for other in ("base", "red"):
        with pytest.raises(openai.NotFoundError):
            complete(cluster, other, key)
    # A router reports what it has sent every second, so one answer can reach the bill in two parts.
    [row] = wait_for("the bill of the whole answer", lambda: [
        row for row in json.loads(cluster.shoal("cost", "-o", "json").stdout)["rows"]
        if row["tenant"] == "painters" and row["output_tokens"] >= TOKENS])
    assert row["model"] == "green" and float(row["amount"]) == pytest.approx((usage.prompt_tokens + 2 * TOKENS) / 1000)


def test_what_cannot_work_is_refused_by_name(cluster, files, tmp_path):
    add = ("model add", "--name", "other", "--base")
    for words, said in [((*add, "base", TinyAdapter(MODEL, use_dora=True).write(tmp_path / "dora")), "use_dora"),
                        ((*add, "base", TinyAdapter(TinyModel(3, Shape(ffn=32))).write(tmp_path / "thin")), "for another model"),
                        ((*add, "base", files / "base.gguf"), "is not a LoRA adapter"),
                        ((*add, "bass", files / "red"), "its base bass is not a model"),
                        ((*add, "red", files / "green"), "is an adapter itself"),
                        ((*add, "base", files / "red", "--replicas", 2), "no setting 'replicas'"),
                        (("model add", files / "red"), "--base"),
                        (("model set", "red", "--context", 64), "no setting 'context'"),
                        (("model set", "red", "--base", ""), "can't be changed"),
                        (("model set", "base", "--engine", "llama.cpp"), "adapters need shoal, vllm or sglang"),
                        (("model remove", "base", "--yes"), "is the base of the adapter")]:
        refused = cluster.shoal(*words, check=False)
        assert refused.returncode == 1 and said in refused.stderr, (words, refused.stderr)


def test_fleet_files_have_adapters(cluster, files, tmp_path):
    fleet = tmp_path / "fleet.yaml"
    fleet.write_text(cluster.shoal("export").stdout)
    assert "base: base" in fleet.read_text() and cluster.shoal("plan", "--prune", fleet).returncode == 0
    fleet.write_text(f"models:\n  also-red: {{path: {files / 'red'}, base: base, aliases: [crimson]}}\n")
    cluster.shoal("apply", fleet)
    assert text(cluster, "crimson") == text(cluster, "red")
    cluster.shoal("model remove", "also-red", "--yes")
    with pytest.raises(openai.NotFoundError):
        text(cluster, "crimson")
    fleet.write_text(f"models:\n  lost: {{path: {files / 'red'}, base: nothing}}\n")
    assert "its base nothing is not a model" in cluster.shoal("plan", fleet, check=False).stderr


@pytest.mark.long
def test_a_new_version_goes_through_deploy(cluster, files, tmp_path):
    def train(name):
        shutil.copytree(files / name, folder, dirs_exist_ok=True)

    def deploy(*gates):
        return cluster.shoal("deploy", "tuned", "--path", folder, *gates, "-o", "json", "--timeout", 120, check=False, timeout=600)

    folder, golden = tmp_path / "tuned", tmp_path / "golden.jsonl"
    train("red")
    cluster.shoal("model add", folder, "--base", "base")
    engines = [cluster.engine(node) for node in ("n1", "n2")]
    red, green = (text(cluster, name, max_tokens=4) for name in ("red", "green"))
    golden.write_text(json.dumps({"prompt": PROMPT, "max_tokens": 4, "contains": red.strip(), "must": True}) + "\n")
    train("green")
    with Traffic(lambda: text(cluster, "tuned", max_tokens=4)) as traffic:
        failed = deploy("--golden", golden)
    assert failed.returncode == 1 and "1 must case failed" in failed.stderr and set(traffic.answers) == {red}
    with Traffic(lambda: text(cluster, "tuned", max_tokens=4)) as traffic:
        done = deploy("--shadow", "50%", "--shadow-requests", 5, "--canary", "80%")
    assert done.returncode == 0 and set(traffic.answers) == {red, green} and not traffic.refusals, done.stderr
    assert outcomes(json.loads(done.stdout)) == [(phase, "passed") for phase in ("loading", "shadow", "canary", "all")]
    assert json.loads(done.stdout)["steps"][1]["top1"] < 1 and text(cluster, "tuned", max_tokens=4) == green
    train("red")
    cluster.shoal("model set", "tuned", "--path", folder)
    assert text(cluster, "tuned", max_tokens=4) == red and [cluster.engine(node) for node in ("n1", "n2")] == engines
    cluster.shoal("model remove", "tuned", "--yes")


def test_streams_fail_over_with_the_same_tokens(cluster):
    async def kill(streams, _):
        def busy():
            return next((node for node in ("n1", "n2")
                         if cluster.metrics().get(f'shoal_replica_own_begun{{replica="{cluster.replica_on(node)}"}}', 0) >= 4), None)

        found = []
        await until("streams under way", lambda: found.append(busy()) or found[-1])
        cluster.kill(cluster.engine(found[-1]))

    # Streams of one length end in the same step, which may come between the look and the kill.
    requests = [{**one, "max_tokens": 150 + 30 * i} for i, one in enumerate(mixed(("red", "green", "blue", "base", "red"), 20, 150))]
    assert run(cluster, requests).texts == run(cluster, requests, kill).texts
    assert cluster.metric("shoal_streams_resumed_total") > 0
    cluster.ready(2)


def test_another_router_resumes_a_stream_for_a_key_of_the_adapter(cluster):
    def said(events):
        return "".join(json.loads(event.data)["choices"][0]["text"] for event in events if event.data != "[DONE]")

    key = cluster.shoal("key create", "--tenant", "default", "--models", "blue").stdout.strip()
    other = next(row["address"] for row in cluster.rows("router").values() if row["address"] not in cluster.url) + "/v1"
    [request] = mixed(("blue",), 1, 150)
    with open_stream(cluster.url, key, "/completions", request) as response:
        had = [next(events_of(response))]
    rest = come_back(other, key, json.loads(had[0].data)["id"], had)
    assert said(had + rest) == text(cluster, "blue", max_tokens=150)


def test_ranks_and_stages_on_several_nodes(files, tmp_path):
    cluster = Cluster(tmp_path / "cluster", files / "base.gguf", "--coordinators", 1, "--layout", "tp=2,pp=2", "--replicas", 1).up()
    try:
        engines = [cluster.engine(node) for node in ("n1", "n2")]
        for name in ("red", "blue.gguf"):
            cluster.shoal("model add", files / name, "--base", "base")
        assert text(cluster, "red") == alone(files, "red")
        for node in ("n1", "n2"):  # a stage that lacks it costs the request, and not the replica
            folder = cluster.folder / node / "models/adapters"
            folder.rename(folder.with_name("away"))
            with pytest.raises(openai.APIStatusError):
                complete(cluster, "blue", extra_headers={"x-request-timeout-ms": "300"})
            folder.with_name("away").rename(folder)
        assert text(cluster, "blue") == alone(files, "blue.gguf") and text(cluster, "base") == alone(files)
        assert [cluster.engine(node) for node in ("n1", "n2")] == engines
    finally:
        cluster.down()


@pytest.mark.long
def test_files_come_from_a_source_and_from_other_nodes(nodes, files):  # noqa: F811
    source = Source(files)
    nodes.operator.shoal("tenant add", "default")
    nodes.operator.shoal("model add", f"{NOWHERE}/base.gguf", "--from", source.url)
    nodes.operator.shoal("model add", f"{NOWHERE}/red", "--base", "base", "--from", f"{source.url}/red")
    source.close()
    red = answer(nodes, "red")
    nodes.join("n2")
    nodes.spread("base", 2)
    wait_for("both nodes to have it", lambda: nodes.operator.status()["adapters"][0]["nodes_ready"] == 2)
    nodes.workers["n1"].stop()
    assert answer(nodes, "red") == red != answer(nodes, "base")


@pytest.mark.long
def test_a_name_is_fetched_from_the_hub(cluster, files, tmp_path, monkeypatch):
    with closing(Hub()) as hub:
        hub.add("painters/red-lora", files / "red")
        monkeypatch.setenv("HF_ENDPOINT", hub.url)
        monkeypatch.setenv("HF_HUB_CACHE", str(tmp_path))
        assert cluster.shoal("model add", "painters/red-lora", "--base", "base").stdout == "red-lora\n"
    assert text(cluster, "red-lora") == text(cluster, "red")
    cluster.shoal("model remove", "red-lora", "--yes")


@pytest.mark.long
@pytest.mark.parametrize("kind", ["vllm", "sglang"])
def test_other_servers_load_adapters_through_their_own_interfaces(files, tmp_path, kind):
    with running(tmp_path, files / "base.gguf", kind) as cluster:
        assert "needs --engine-arg=--enable-lora" in cluster.shoal("model add", files / "red", "--base", "base", check=False).stderr
        cluster.shoal("model set", "base", "--engine-arg=--enable-lora", "--replicas", 1)
        assert "PEFT folders" in cluster.shoal("model add", files / "blue.gguf", "--base", "base", check=False).stderr
        fleet = {f"a{i}": {"path": str(TinyAdapter(MODEL, alpha=i + 1).write(tmp_path / f"a{i}")), "base": "base"} for i in range(70)}
        fleet["wide"] = {"path": str(TinyAdapter(MODEL, rank=32).write(tmp_path / "wide")), "base": "base"}
        (tmp_path / "fleet.json").write_text(json.dumps({"models": fleet}))
        cluster.shoal("apply", tmp_path / "fleet.json")
        for i in (*range(70), 0):  # the scripted server tells the adapter's alpha as its log-probabilities, and holds 64
            choice = cluster.chat(model=f"a{i}", logprobs=True).choices[0]
            assert choice.message.content == TEXT and choice.logprobs.content[0].logprob == -(i + 1)
        assert cluster.chat(logprobs=True).choices[0].logprobs.content[0].logprob == -0.5
        wait_for("a cached prefix", lambda: cluster.chat(model="a0").usage.prompt_tokens_details.cached_tokens)
        with pytest.raises(openai.BadRequestError, match="rank 32 is too large"):
            cluster.chat(model="wide")


def test_model_add_names_what_it_does_not_follow(cluster, tmp_path):
    folder = TinyAdapter(MODEL, use_magic=True).write(tmp_path / "own")
    (folder / "chat_template.jinja").write_text("{{ messages }}")
    done = cluster.shoal("model add", folder, "--base", "base", check=False)
    assert done.returncode != 0 and "chat template differs" in done.stderr
    (folder / "chat_template.jinja").unlink()
    assert "use_magic" in cluster.shoal("model add", folder, "--base", "base").stderr and text(cluster, "own")
    cluster.shoal("model remove", "own", "--yes")
    MODEL.write(folder)
    (folder / "config.json").write_text(json.dumps(MODEL.config("F32") | {"is_causal": False}))
    done = cluster.shoal("model add", folder, check=False)
    assert done.returncode != 0 and "is_causal=false isn't supported" in done.stderr and "also has a LoRA adapter" in done.stderr


def test_more_adapters_than_an_earlier_release_could_list(tmp_path, files):
    cluster = Cluster(tmp_path / "cluster", files / "base.gguf", "--coordinators", 1, "--nodes", 1).up()
    try:
        file = tmp_path / "fleet.json"
        file.write_text(json.dumps({"models": {f"a{i}": {"path": str(files / "red"), "base": "base"} for i in range(1300)}}))
        cluster.shoal("apply", file, "--timeout", 120)
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
        assert len(client.models.list().data) == 1301 and len(cluster.status()["adapters"]) == 1300
        assert client.completions.create(model="a999", prompt=PROMPT, max_tokens=1).model == "a999"
        page = cluster.get("/metrics")[1]
        assert 'shoal_model_requests_total{model="a999",code="200"} 1' in page and "a998" not in page
        assert cluster.shoal("export").stdout.count("base: base") == 1300
    finally:
        cluster.down()
