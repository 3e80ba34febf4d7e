"""Named builds of a server: a model moves between them like between versions, and no other model notices."""

import json
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for
from tests.support import scripted_server


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("builds")
    (folder / "nightly").mkdir()
    cluster = Cluster(folder / "state", tiny_model, "--nodes", 1, "--coordinators", 1, "--engine", "vllm",
                      "--engine-path", f"vllm={scripted_server.install(folder, 'vllm')}",
                      "--engine-path", "vllm@nightly=/overridden", "--engine-path", "vllm@broken=/bin/false",
                      "--engine-path", f"vllm@nightly={scripted_server.install(folder / 'nightly', 'vllm')}")
    yield cluster.up()
    cluster.down()


def pids(cluster, model):
    engines = json.loads((cluster.folder / "n1/agent.json").read_text())["engines"]
    return [engine["pid"] for engine in engines if engine["pid"] and engine["running"]["model"] == model]


def runs_nightly(cluster):
    [pid] = wait_for("one engine", lambda: found if len(found := pids(cluster, "new")) == 1 else None)
    return "/nightly/vllm" in Path(f"/proc/{pid}/cmdline").read_text()


def test_a_build_is_part_of_one_models_version(cluster, tmp_path):
    others = pids(cluster, cluster.model_name)
    cluster.shoal("model add", cluster.model, "--name", "new", "--engine", "vllm@nightly")
    assert runs_nightly(cluster)
    assert yaml.safe_load(cluster.shoal("export").stdout)["models"]["new"]["engine_build"] == "nightly"
    file = tmp_path / "fleet.yaml"
    for same in ("engine: vllm@nightly", "engine_build: nightly, engine: vllm", "replicas: 1"):
        file.write_text(f"models: {{new: {{{same}}}}}")
        index = cluster.shoal("plan", file).stdout.split()[-1]
    file.write_text("models: {new: {engine: vllm}}")
    cluster.shoal("apply", file)
    assert not runs_nightly(cluster)
    cluster.shoal("revert", index, "--yes")
    assert runs_nightly(cluster)
    assert pids(cluster, cluster.model_name) == others


def test_a_build_that_fails_is_withdrawn(cluster):
    before = pids(cluster, cluster.model_name)
    assert "keeps its former version" in cluster.shoal("model set", cluster.model_name, "--engine", "vllm@broken", check=False).stderr
    assert before[0] in pids(cluster, cluster.model_name)


def test_nodes_list_their_builds_and_status_names_a_missing_one(cluster):
    wait_for("its version", lambda: "vllm@nightly 0." in cluster.shoal("node ls").stdout)
    [node] = json.loads(cluster.shoal("node ls", "-o", "json").stdout)
    assert [one.get("build") for one in node["engines"] if one["kind"] == "vllm"] == [None, "broken", "nightly"]
    for engine, why in [("vllm@", "--engine must be"), ("vllm@a/b", "a build's name"), ("shoal@x", "does not take a named build"),
                        ("vllm@night", "--engine-path vllm@night=PROGRAM")]:
        assert why in cluster.shoal("model add", cluster.model, "--name", "other", "--engine", engine, check=False).stderr
    assert "no node has the engine vllm@night;" in cluster.shoal("status", check=False).stdout
