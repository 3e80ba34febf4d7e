"""The Ansible role `model` against a local cluster, with this machine as the only host."""

import getpass
import shutil
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.conftest import make_model
from tests.e2e.hub import Hub
from tests.e2e.model_changes import Traffic, answer
from tests.e2e.playbooks import SERVE, Desk
from tests.e2e.swarm import Nodes, nodes  # noqa: F401
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel

pytestmark = [pytest.mark.outside, pytest.mark.long]

WEIGHTS = {"include_role": {"name": "shoal.fleet.model", "tasks_from": "weights"}}


def test_new_weights_under_the_old_name_roll_and_overwrite_nothing(tmp_path, tmp_path_factory, tiny_model):
    def site(fails=False):
        return desk.play(WEIGHTS, SERVE, fails=fails, shoal_model="m.gguf", model_name=cluster.model_name)

    desk = Desk(tmp_path)
    shutil.copy(tiny_model, tmp_path / "m.gguf")
    desk.play(WEIGHTS, shoal_model="m.gguf")
    cluster = Cluster(tmp_path / "cluster", desk.models / "m.gguf", "--coordinators", 1).up()
    try:
        (tmp_path / "fleet.yaml").write_text(cluster.shoal("export").stdout)
        assert "changed=0" in site()
        old = answer(cluster)
        with Traffic(cluster) as traffic:
            shutil.copy(make_model(tmp_path_factory, "--seed", "4"), tmp_path / "m.gguf")
            site()
            new = answer(cluster)
            assert "changed=0" in site(), "the fleet file names the first path"
            (tmp_path / "m.gguf").write_bytes(tiny_model.read_bytes()[:-1000])
            assert "withdrawn" in site(fails=True)
            assert answer(cluster) == new
        assert new[0] != old[0] and new[1] != old[1] and traffic.answers == {old, new}
        assert (desk.models / "m.gguf").read_bytes() == tiny_model.read_bytes()
    finally:
        cluster.down()


def test_new_weights_go_through_the_policy_that_comes_with_them(tmp_path, tmp_path_factory, tiny_model):
    desk = Desk(tmp_path)
    shutil.copy(tiny_model, tmp_path / "m.gguf")
    desk.play(WEIGHTS, shoal_model="m.gguf")
    cluster = Cluster(tmp_path / "cluster", desk.models / "m.gguf", "--coordinators", 1).up()
    try:
        old = answer(cluster)
        shutil.copy(make_model(tmp_path_factory, "--seed", "4"), tmp_path / "m.gguf")
        (tmp_path / "set.jsonl").write_text('{"prompt": "fish", "max_tokens": 2, "contains": "no model says this", "must": true}\n')
        (tmp_path / "fleet.yaml").write_text(
            f"models:\n  {cluster.model_name}:\n    rollout:\n      golden: {desk.models}/golden/set.jsonl\n      canary: 10%,50%\n")
        said = desk.play(WEIGHTS, SERVE, fails=True, shoal_model="m.gguf", model_name=cluster.model_name, model_golden="set.jsonl")
        assert "golden failed: 1 must case failed (line 1)" in said and answer(cluster) == old
    finally:
        cluster.down()


def test_the_parts_of_a_gguf_keep_their_names(tmp_path, tiny_model):
    desk, hub = Desk(tmp_path), Hub()
    names = [f"tiny-Q8_0-0000{part}-of-00002.gguf" for part in (1, 2)]
    hub.repos["team/tiny"] = {name: tiny_model.read_bytes() + name.encode() for name in names}
    try:
        desk.play(WEIGHTS, {"copy": {"content": "{{ model_path }}", "dest": str(tmp_path / "path")}},
                  shoal_model="team/tiny", model_endpoint=hub.url)
    finally:
        hub.close()
    path = Path((tmp_path / "path").read_text())
    assert path.name == names[0] and path.with_name(names[1]).exists()


def test_the_cluster_fetches_a_named_model_once(tmp_path, tiny_model):
    desk, hub = Desk(tmp_path, "[coordinators]\nc1\n[workers]\nn1\nn2\n"), Hub()
    hub.repos["team/tiny"] = {"tiny-Q8_0.gguf": tiny_model.read_bytes()}
    nodes = Nodes(tmp_path, HF_ENDPOINT=hub.url)  # noqa: F811
    try:
        (tmp_path / "cluster").symlink_to(nodes.operator.folder)
        nodes.join("n2")
        desk.play(WEIGHTS, SERVE, shoal_model="team/tiny", model_spread=True)
        assert not desk.models.exists()
        assert [row["state"] for row in nodes.operator.rows("replica").values()] == ["ready"] * 2
        assert "changed=0" in desk.play(WEIGHTS, SERVE, shoal_model="team/tiny", model_spread=True)
    finally:
        nodes.stop()
        hub.close()


def test_the_modules_of_earlier_releases_spread_a_download(tmp_path, tiny_model, nodes):  # noqa: F811
    desk, hub = Desk(tmp_path), Hub()
    (tmp_path / "cluster").symlink_to(nodes.operator.folder)
    nodes.join("n2")
    hub.repos["team/tiny"] = {"tiny-Q8_0.gguf": tiny_model.read_bytes()}
    try:
        desk.play({"shoal.fleet.weights": {"model": "team/tiny", "folder": str(desk.models), "endpoint": hub.url}, "register": "got"},
                  {"shoal.fleet.seed": {"path": "{{ got.path }}", "user": getpass.getuser(), "models": str(tmp_path / "n1/models")},
                   "register": "offer"},
                  {"shoal.fleet.manifest": {"content": "models: {tiny: {path: {{ got.path }}, replicas: 2}}", "seed": "{{ offer.seed }}",
                                            "wait": 60}})
    finally:
        hub.close()
    assert [row["state"] for row in nodes.operator.rows("replica").values()] == ["ready"] * 2
    assert "changed=0" in desk.play(WEIGHTS, SERVE, shoal_model="team/tiny", model_spread=True, model_replicas=2), "its files stay"


def test_the_fleet_file_lies_over_the_variables(tmp_path, tmp_path_factory, tiny_model):
    def site(text, fails=False, **settings):
        (tmp_path / "fleet.yaml").write_bytes(text.encode())
        return desk.play(WEIGHTS, SERVE, fails=fails, **{"shoal_model": "m.gguf", "model_name": "tiny", "model_replicas": 2, **settings})

    desk = Desk(tmp_path)
    shutil.copy(tiny_model, tmp_path / "m.gguf")
    desk.play(WEIGHTS, shoal_model="m.gguf")
    cluster = Cluster(tmp_path / "cluster", desk.models / "m.gguf", "--coordinators", 1, "--replicas", 1).up()
    try:
        cluster.shoal("model add", tiny_model, "--name", "elsewhere", "--on", "gpu=none", "--detach")
        site("\ufefftenants:\r\n  no: {budget: {month: 0.10}}\r\n  007:\r\n")
        assert sum(name.startswith("tiny/") for name in cluster.rows("replica")) == 2
        assert {"no", "007"} <= set(cluster.shoal("tenant ls").stdout.split())
        assert "line 4" in site("# ours\nmodels:\n  tiny:\n    replcias: 1\n", fails=True)
        cluster.shoal("model remove", "elsewhere", "--yes")
        cluster.shoal("model set", "tiny", "--path", make_model(tmp_path_factory, "--seed", "4"), "--replicas", "1..2",
                      "--request-defaults", '{"temperature": 0.5, "stop": ["{{ 1 }}", "1"]}')
        said = site(cluster.shoal("export").stdout)
        assert "changed=0" in said and "models.tiny.path" in said
        assert "changed=1" in site('{"tenants": {"json": null}}', shoal_model="")
    finally:
        cluster.down()


def test_an_adapter_that_was_trained_again_is_a_new_version(tmp_path, tiny_model):
    def site():
        return desk.play(WEIGHTS, SERVE, shoal_model=str(tiny_model), model_name="tiny", model_adapters={"support": "lora/"})

    desk, answers = Desk(tmp_path), set()
    desk.play(WEIGHTS, shoal_model=str(tiny_model))
    cluster = Cluster(tmp_path / "cluster", desk.models / tiny_model.name, "--coordinators", 1, "--nodes", 1).up()
    try:
        cluster.model_name = "support"
        for seed in (1, 2):
            TinyAdapter(TinyModel(3), seed).write(tmp_path / "lora")
            site()
            answers.add(answer(cluster))
            (tmp_path / "fleet.yaml").write_text(cluster.shoal("export").stdout)  # which names this copy
        assert len(answers) == 2 and "changed=0" in site()
    finally:
        cluster.down()
