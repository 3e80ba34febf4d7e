"""Adapters together with changes of their base, tenants, prices and fleet files."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import openai
import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.completions import client_of, complete, text
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel

NARROW, WIDE = TinyModel(1), TinyModel(1, Shape(dim=96, heads=6))


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("together")
    for name, model in (("base", NARROW), ("wide", WIDE)):
        model.write(folder / f"{name}.gguf")
        TinyAdapter(model, 1).write(folder / f"{name}-lora")
    return folder


@pytest.fixture(scope="module")
def cluster(files):
    """The adapter `old` is from before its base had a price, and only a node has its files."""
    cluster = Cluster(files / "cluster", files / "base.gguf", "--coordinators", 1, "--replicas", 1).up()
    try:
        cluster.shoal("model add", TinyAdapter(NARROW, 2).write(files / "old"), "--base", "base")
        shutil.rmtree(files / "old")
        cluster.shoal("price set", "base", "--input", 1000, "--output", 2000)
        yield cluster
    finally:
        cluster.down()


def key_of(cluster, tenant):
    cluster.shoal("tenant add", tenant)
    return cluster.shoal("key create", "--tenant", tenant).stdout.strip()


def export(cluster):
    return yaml.safe_load(cluster.shoal("export").stdout)


def with_file(cluster, command, fleet, *flags, check=True):
    file = cluster.folder.parent / "fleet.yaml"
    file.write_text(yaml.safe_dump(fleet))
    return cluster.shoal(command, file, *flags, check=check)


@pytest.mark.parametrize("command, code", [("model set", 6), ("deploy", 1)])
def test_a_base_that_an_adapter_does_not_fit_is_withdrawn(cluster, files, command, code):
    before = text(cluster, "old")
    with ThreadPoolExecutor() as pool:
        change = pool.submit(cluster.shoal, command, "base", "--path", files / "wide.gguf", check=False)
        while not change.done():
            assert text(cluster, "old") == before
    done = change.result()
    assert done.returncode == code and "its adapter old does not fit" in done.stderr, done.stderr
    assert text(cluster, "old") == before


def test_a_new_adapter_does_not_get_past_a_spent_budget(cluster, files):
    key = key_of(cluster, "poor")
    cluster.shoal("model add", files / "base-lora", "--name", "new", "--base", "base")
    cluster.shoal("budget set", "--tenant", "poor", "--month", "0.0001")
    for model in ("base", "new"):
        with pytest.raises(openai.RateLimitError):
            complete(cluster, model, key)
    assert "Model old: no price, although the base has one" in cluster.shoal("status").stdout


def test_a_fleet_file_inherits_prices_and_converges(cluster, files):
    fleet = export(cluster)
    assert fleet["models"]["old"].pop("price") == {"input": 0, "cached": 0, "output": 0}
    fleet["models"]["filed"] = {"path": str(files / "base-lora"), "base": "base", "tenant": "filer"}
    assert "there is no tenant filer" in with_file(cluster, "plan", fleet, check=False).stderr
    fleet["tenants"]["filer"] = {}
    with_file(cluster, "apply", fleet, "--prune")
    with_file(cluster, "plan", fleet, "--prune")
    models = export(cluster)["models"]
    assert models["filed"]["price"] == models["base"]["price"] != models["old"]["price"]
    del fleet["tenants"]["filer"]
    assert "owns the adapter filed" in with_file(cluster, "plan", fleet, "--prune", check=False).stderr
    del fleet["models"]["filed"]
    with_file(cluster, "apply", fleet, "--prune", "--yes")


def test_a_tenants_adapter_is_invisible_to_others(cluster, files):
    bank, shop = key_of(cluster, "bank"), key_of(cluster, "shop")
    cluster.shoal("model set", "base", "--alias", "chat")
    cluster.shoal("model add", files / "base-lora", "--name", "secret", "--base", "base", "--tenant", "bank",
                  "--alias", "hush", "--alias", "chat", "--weight", 1000000)
    owner, other = client_of(cluster.url, bank), client_of(cluster.url, shop)
    assert {model.id for model in owner.models.list()} - {model.id for model in other.models.list()} == {"secret", "hush"}
    assert "secret" not in other.models.with_raw_response.list().text
    assert text(cluster, "secret", key=bank) != text(cluster, "chat", key=shop) == text(cluster, "base")
    for name in ("secret", "hush"):
        with pytest.raises(openai.NotFoundError):
            complete(cluster, name, shop)
        with pytest.raises(openai.NotFoundError):
            other.models.retrieve(name)
    line = {"custom_id": "1", "method": "POST", "url": "/v1/completions", "body": {"model": "secret", "prompt": "a", "max_tokens": 1}}

    def end_of_batch(client):
        file = client.files.create(file=("in.jsonl", json.dumps(line).encode()), purpose="batch")
        batch = client.batches.create(input_file_id=file.id, endpoint="/v1/completions", completion_window="24h")
        return wait_for("the batch's end", lambda: {client.batches.retrieve(batch.id).status} & {"completed", "failed"})

    assert (end_of_batch(owner), end_of_batch(other)) == ({"completed"}, {"failed"})
    (files / "open.yaml").write_text(cluster.shoal("export").stdout.replace("    tenant: bank\n", ""))
    for words, said in [(("apply", files / "open.yaml", "--prune"), "secret will no longer be private to bank"),
                        (("tenant remove", "bank", "--yes"), "owns the adapter secret"),
                        (("model set", "secret", "--tenant", "bang"), "tenant bang"),
                        (("model set", "base", "--tenant", "bank"), "only an adapter")]:
        refused = cluster.shoal(*words, check=False)
        assert refused.returncode == 1 and said in refused.stderr, refused.stderr
    cluster.shoal("model set", "secret", "--tenant", "")
    complete(cluster, "secret", shop)


def test_one_apply_replaces_a_base_and_its_adapters(cluster, files):
    models = {name: {"path": str(files / ("wide.gguf" if name == "base" else "wide-lora"))} for name in export(cluster)["models"]}
    with_file(cluster, "apply", {"models": models})
    assert text(cluster, "old") != text(cluster, "base")
