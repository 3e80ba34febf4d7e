"""One server of another project on two nodes. The scripted one never exits when its other half is lost, so shoal must end both."""

import re
import signal

import openai
import pytest

from tests.e2e.cluster import BIN, Cluster, is_alive, wait_for
from tests.e2e.scripted_cluster import processes_of
from tests.support import scripted_server
from tests.support.scripted_server import TEXT

NODES = ("n1", "n2")


@pytest.fixture(scope="module", params=["vllm", pytest.param("sglang", marks=pytest.mark.long)])
def cluster(request, tmp_path_factory, tiny_model):
    folder, kind = tmp_path_factory.mktemp("stages"), request.param
    cluster = Cluster(folder / "state", tiny_model, "--coordinators", 1, "--engine", kind, "--device", "cuda",
                      "--layout", "tp=4,pp=2", "--engine-path", f"{kind}={scripted_server.install(folder, kind)}")
    with pytest.MonkeyPatch.context() as patch:  # eight GPUs
        patch.setenv("SHOAL_MODULES", str(folder))
        patch.setenv("LD_LIBRARY_PATH", str(BIN.parent / "stand-ins/driver"))
        cluster.up()
    cluster.scripts, cluster.client = folder, openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    last = everything(cluster)
    cluster.down()
    wait_for("the end of both halves", lambda: not any(map(is_alive, last)))


def everything(cluster):
    return [pid for node in NODES for pid in processes_of(cluster.engine(node))]


def node_of(cluster, stage):
    return cluster.rows("stage")[f"{cluster.model_name}/1 stage {stage}"]["node"]


def test_each_node_runs_its_rank_on_its_own_gpus(cluster):
    logs = [next(cluster.folder.glob(f"{node_of(cluster, stage)}/jobs/*/engine.log")).read_text() for stage in (0, 1)]
    devices = [re.search(rf"{what}; devices \[(.*?)\]", log)[1] for what, log in zip(("listening", "following as rank 1"), logs)]
    assert sorted(devices) == ["0,1,2,3", "4,5,6,7"]


@pytest.mark.parametrize("stage, number", [(1, signal.SIGKILL), pytest.param(0, signal.SIGKILL, marks=pytest.mark.long),
                                           pytest.param(1, signal.SIGSTOP, marks=pytest.mark.long)])
def test_both_halves_start_again_when_one_is_lost(cluster, stage, number):
    cluster.ready(1)
    scripted_server.script(cluster.scripts, quick=10, step_s=0.4)
    stream = cluster.client.chat.completions.create(model=cluster.model_name, messages=[{"role": "user", "content": "Fish?"}],
                                                    stream=True)
    text = next(stream).choices[0].delta.content or ""
    before, engine = everything(cluster), cluster.engine(node_of(cluster, stage))
    with open(f"/proc/{engine}/task/{engine}/children") as children:
        cluster.kill(int(children.read()), number)
    scripted_server.script(cluster.scripts)
    assert text + "".join(chunk.choices[0].delta.content or "" for chunk in stream) == TEXT
    assert not any(map(is_alive, before))
