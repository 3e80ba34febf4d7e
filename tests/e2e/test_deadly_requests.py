"""A request that kills servers costs three, is then refused at every router, and fails nobody else."""

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor

import anthropic
import openai
import pytest

from tests.e2e.batches import Tenant
from tests.e2e.cluster import Cluster, wait_for
from tests.support import scripted_server


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("deadly")
    cluster = Cluster(folder / "cluster", tiny_model, "--coordinators", 1, "--routers", 2, "--nodes", 3, "--stall-s", 10,
                      "--engine", "vllm", "--engine-path", f"vllm={scripted_server.install(folder, 'vllm')}").up()
    yield cluster
    cluster.down()


@pytest.mark.parametrize("how", ["exit", "error", pytest.param("hang", marks=pytest.mark.long)])
def test_it_is_contained(cluster, how):
    scripts, poison = cluster.folder.parent, f"☠{how[1]}☠"
    scripted_server.script(scripts, step_s=0.02, deadly={poison: how})
    routers = [row["address"] for row in cluster.rows("router").values()]
    key = Tenant(cluster, how).key  # a second quarantine would confine a shared one
    clients = [openai.OpenAI(base_url=f"{router}/v1", api_key=key, max_retries=0) for router in routers]

    def chat(client, text, **fields):
        return client.chat.completions.create(model=cluster.model_name, messages=[{"role": "user", "content": text}], **fields)

    with ThreadPoolExecutor(6) as pool:
        others = list(pool.map(lambda n: chat(clients[n % 2], f"fish {n}", stream=True), range(6)))
    with pytest.raises(openai.InternalServerError, match="Do not retry"):  # a retry would have got 400
        chat(clients[0].with_options(max_retries=2), poison, max_tokens=9, extra_headers={"x-request-id": how})
    for stream in others:
        assert "".join(chunk.choices[0].delta.content or "" for chunk in stream) == scripted_server.TEXT

    shown, = wait_for("the status", lambda: [one for one in cluster.status()["quarantined"] if one["request_id"] == how])
    assert f"Request {how} of tenant {shown['tenant']} crashed" in cluster.shoal("status").stdout
    wait_for("the other router", lambda: any(
        "event=quarantine_learned" in line and f"req={how}" in line.replace('"', "")
        for line in (cluster.folder / "logs/r2.log").read_text().splitlines()))
    with pytest.raises(openai.BadRequestError, match="Do not retry"):
        chat(clients[1], poison, max_tokens=9)
    with pytest.raises(anthropic.BadRequestError, match="Do not retry"):
        anthropic.Anthropic(base_url=routers[1], api_key=key).messages.create(
            model=cluster.model_name, max_tokens=9, messages=[{"role": "user", "content": poison}])
    assert (scripts / "deaths").read_text().split().count(poison) == 3


@pytest.mark.long
@pytest.mark.parametrize("good", [0, 8])
def test_a_deadly_batch_costs_six_servers_at_most(cluster, good):
    def ask(client):
        with contextlib.suppress(openai.PermissionDeniedError):
            return client.completions.create(model=cluster.model_name, prompt="fish", max_tokens=2)

    scripts, poison, tenant = cluster.folder.parent, f"☠{good}☠", Tenant(cluster, f"job{good}")
    scripted_server.script(scripts, deadly={poison: "exit"})
    cluster.ready(3)
    batch = tenant.start([{"model": cluster.model_name, "prompt": f"{i} {poison * (i >= good)}", "max_tokens": 2} for i in range(50)],
                         "/v1/completions")
    batch = tenant.finish(batch)
    assert (batch.status, batch.errors.data[0].code) == ("failed", "batch_quarantined")
    assert batch.request_counts.completed + len(tenant.results(batch.error_file_id)) == 50
    assert (scripts / "deaths").read_text().split().count(poison) <= 6
    if good == 0:
        block, = wait_for("the block", lambda: cluster.status()["blocked_keys"])
        assert block["state"] == "refused" and f"key unblock {block['key']}" in cluster.shoal("status").stdout
        wait_for("both routers", lambda: all(
            len(re.findall(r"event=(request_quarantined|quarantine_learned) .*tenant=job0", (cluster.folder / f"logs/{name}.log").read_text())) == 2
            for name in ("r1", "r2")))
        assert not any(map(ask, tenant.clients))
        cluster.shoal("key unblock", block["key"])
        assert not cluster.status()["blocked_keys"]
        wait_for("both routers", lambda: all(map(ask, tenant.clients)))
