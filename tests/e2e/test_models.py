"""Many models side by side: each answers as itself, whichever come and go meanwhile; and several behind one name."""

import collections
import sys
import threading

import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster, wait_for

sys.path.insert(0, str(ROOT / "tests/support"))
from tiny_model import TinyModel  # noqa: E402

MODELS = 10


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("models")
    for seed in range(MODELS + 1):
        TinyModel(seed + 20).write(folder / f"m{seed}.gguf", "Q8_0")
    return [folder / f"m{seed}.gguf" for seed in range(MODELS + 1)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, files):
    cluster = Cluster(tmp_path_factory.mktemp("many"), files[0], "--nodes", 2, "--replicas", 1, "--routers", 2)
    cluster.up()
    for file in files[1:MODELS]:
        cluster.shoal("model add", file, "--detach")
    cluster.ready(MODELS)
    wait_until_served(cluster, {file.stem for file in files[:MODELS]})
    yield cluster
    cluster.down()


def client(cluster, router):
    port = int(cluster.url.split(":")[2].split("/")[0]) + router
    return openai.OpenAI(base_url=f"http://127.0.0.1:{port}/v1", api_key=cluster.api_key, max_retries=0, timeout=60)


def wait_until_served(cluster, names):
    """--detach does not wait for the routers to hear of a model."""
    wait_for("the routers' lists of models", lambda: all(
        {model.id for model in client(cluster, router).models.list()} == names for router in (0, 1)))


def ask(at, model, **fields):
    return at.completions.create(model=model, prompt="Once", max_tokens=12, temperature=0, **fields).choices[0].text


def test_ten_models_while_one_comes_and_one_goes(cluster, files):
    names = [file.stem for file in files]
    expected = {name: ask(client(cluster, 0), name) for name in names[:MODELS]}
    assert len(set(expected.values())) == MODELS
    gone, is_over, faults, counts = threading.Event(), threading.Event(), [], collections.Counter()

    def keep_asking(number):
        at = client(cluster, number % 2)
        while not is_over.is_set():
            for name in names[:MODELS]:
                try:
                    if ask(at, name) != expected[name]:
                        faults.append(f"{name} said something else")
                    counts[name] += 1
                except openai.NotFoundError as error:
                    if name != names[1] or not gone.is_set():
                        faults.append(f"{name}: {error}")
                except openai.OpenAIError as error:
                    faults.append(f"{name}: {error!r}")

    clients = [threading.Thread(target=keep_asking, args=(number,)) for number in range(4)]
    for one in clients:
        one.start()
    try:
        cluster.shoal("model add", files[MODELS])
        new = {ask(client(cluster, router), names[MODELS]) for router in (0, 1)}
        gone.set()
        cluster.shoal("model remove", names[1], "--yes")
        for router in (0, 1):
            with pytest.raises(openai.NotFoundError):
                ask(client(cluster, router), names[1])
        before = sum(counts.values())
        while sum(counts.values()) < before + 2 * MODELS and not faults:
            assert ask(client(cluster, 0), names[MODELS]) in new
    finally:
        is_over.set()
        for one in clients:
            one.join()
    assert not faults and len(new) == 1 and not new & set(expected.values())


def test_models_share_a_name_by_weight(cluster, files):
    old, new = files[2].stem, files[3].stem
    at = client(cluster, 0)
    told = {ask(at, name): name for name in (old, new)}
    cluster.shoal("model set", old, "--alias", "best")
    refused = cluster.shoal("model set", new, "--alias", "best", check=False)
    assert refused.returncode == 1 and f"{old} is called best already; with a weight" in refused.stderr
    cluster.shoal("model set", old, "--weight", 3)
    cluster.shoal("model set", new, "--alias", "best", "--weight", 1)
    for router in (0, 1):
        at = client(cluster, router)
        shares = collections.Counter(told[ask(at, "best")] for _ in range(160))
        assert 15 <= shares[new] <= 70, shares  # 40 ± 5.5
        together = {ask(at, "best", extra_body={"prompt_cache_key": "a chat"}) for _ in range(20)}
        assert len(together) == 1
        assert [model.id for model in at.models.list()].count("best") == 1
    cluster.shoal("model set", new, "--alias", "")
    assert {told[ask(client(cluster, router), "best")] for router in (0, 1) for _ in range(20)} == {old}
