"""A tenant that must stay within a region, and a site that serves on without its link.

The quick tests use one machine. The long ones have two regions in the lab of hosts, with a slow link between them.
"""

import asyncio
import json
import shutil
import sys
import time
import types
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.lab import LabCluster
from tests.e2e.regions import EU, US, complete, post, routers_of
from tests.e2e.streams import requests_of, run, until

DELAY_MS = 40
WARM_UP_BLOCKS = 4  # of the prompt that every engine makes up for itself; the cache outlives an engine


def confined_key(cluster, label):
    cluster.shoal("tenant add", "clinic")
    cluster.shoal("tenant set", "clinic", "--within", label)
    return cluster.shoal("key create", "--tenant", "clinic").stdout.strip()


@pytest.fixture(scope="module")
def local(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("regions"), tiny_model, "--coordinators", 1, "--nodes", 1, "--routers", 2,
                      "--router-label", EU, "--router-label", f"r2:{US}").up()
    try:
        cluster.key = confined_key(cluster, EU)
        yield cluster
    finally:
        cluster.down()


def test_each_dialect_says_why_it_refuses(local):
    routers, model = routers_of(local), local.model_name
    chat = {"model": model, "max_tokens": 2, "messages": [{"role": "user", "content": "Hi"}]}
    calls = {"/v1/chat/completions": chat, "/v1/messages": chat, "/v1/responses": {"model": model, "input": "Hi"},
             f"/v2/models/{model}/generate": {"text_input": "Hi"}}
    local.shoal("node set", "n1", "--label", EU)  # returns when the routers know
    assert complete(routers["r1"], local.key, model)[0] == 200
    local.shoal("node set", "n1", "--label", "region=", "--yes")
    wait_for("r2 knows of r1", lambda: routers["r1"] in complete(routers["r2"], local.key, model)[1]["error"]["message"])
    for path, body in calls.items():
        for router, code, why in (("r1", "region_unavailable", "no replica of"), ("r2", "outside_region", routers["r1"])):
            status, answer = post(routers[router] + path, local.key, body)
            error = answer["error"]
            message = error if path.startswith("/v2") else error["message"]
            assert status == (529 if path == "/v1/messages" else 503)
            assert EU in message and why in message
            assert path in ("/v1/messages", f"/v2/models/{model}/generate") or error["code"] == code
    assert complete(routers["r2"], local.api_key, model)[0] == 200


def test_the_rule_is_shown_kept_in_files_and_lifted(local, tmp_path):
    def within():
        return {row["name"]: row.get("within") for row in json.loads(local.shoal("tenant ls", "-o", "json").stdout)}["clinic"]

    assert within() == EU and EU in local.shoal("tenant ls").stdout
    assert {name: row["labels"] for name, row in local.rows("router").items()} == {"r1": {"region": "eu"}, "r2": {"region": "us"}}
    assert f"r1 {EU}, r2 {US}" in local.shoal("status").stdout
    assert f"within={EU}" in local.shoal("audit").stdout
    assert "one label" in local.shoal("tenant set", "clinic", "--within", "eu", check=False).stderr
    exported = local.shoal("export").stdout
    assert f'within: "{EU}"' in exported
    (tmp_path / "fleet.yaml").write_text(exported.replace(f'within: "{EU}"', "within: ''"))
    refused = local.shoal("apply", tmp_path / "fleet.yaml", check=False)
    assert refused.returncode != 0 and f"no longer stay within {EU}" in refused.stderr and within() == EU
    local.shoal("tenant set", "clinic", "--within", "")
    assert within() is None and complete(routers_of(local)["r2"], local.key, local.model_name)[0] == 200
    assert "no router has that label" in local.shoal("tenant set", "clinic", "--within", "region=mars").stderr
    (tmp_path / "fleet.yaml").write_text(exported)
    local.shoal("apply", tmp_path / "fleet.yaml", "--yes")
    assert within() == EU


@pytest.fixture
def regions(tmp_path, slow_model):
    """r1, n1 and n2 are in the EU; r2 and n3 in the US. Each node has a replica."""
    cluster = LabCluster(tmp_path, slow_model, 3, "--router-label", f"r1:{EU}", "--router-label", f"r2:{US}", routers=2).up()
    try:
        cluster.lab.make_site(["r2", "n3"], DELAY_MS)
        for node, label in (("n1", EU), ("n2", EU), ("n3", US)):
            cluster.shoal("node set", node, "--label", label)
        cluster.key = confined_key(cluster, EU)
        cluster.ready(3)
        wait_for("r1 reaches every replica", lambda: cluster.metric("shoal_replicas_serving") == 3)
        yield cluster
    finally:
        cluster.down()


def blocks(cluster, node):
    """Every prompt that an engine has computed or copied leaves blocks in its cache. This is the engine's own report of them."""
    def reported():
        replica = next((name for name, row in cluster.rows("replica").items() if row.get("node") == node), None)
        metrics = cluster.metrics()
        counts = {name: metrics.get(f'shoal_replica_{name}{{replica="{replica}"}}')
                  for name in ("blocks_used", "blocks_cached", "pulled_blocks_total")}
        return counts["blocks_cached"] and counts

    held = sum(wait_for(f"a report of {node}'s engine", reported).values())
    return held - WARM_UP_BLOCKS * (cluster.folder / f"logs/{node}.log").read_text().count("event=engine_started")


@pytest.mark.long
def test_engines_outside_compute_and_hold_nothing_of_the_tenant(regions):
    cluster, routers = regions, routers_of(regions)
    client = types.SimpleNamespace(url=cluster.url, api_key=cluster.key, model_name=cluster.model_name)
    cluster.shoal("model set", cluster.model_name, "--hedge", "on")
    # With equal lengths the clients would keep in step, and a kill could fall between their answers.
    undisturbed = run(client, [{**request, "max_tokens": 48 + 7 * number} for number, request in enumerate(requests_of(client, 12))])

    def disturbed_by(what):
        async def disturb(_round, _tasks):
            await until("streams run", lambda: cluster.metric("shoal_replica_own_begun") >= 4)
            await asyncio.to_thread(what)

        assert run(client, undisturbed.requests, disturb).texts == undisturbed.texts
        assert blocks(cluster, "n3") == 0

    def kill_engines(*nodes):
        for node in nodes:
            cluster.lab.fault(node, "kill", "shoal-engine")

    def kill_region():
        """Both stop first, so that no stream goes on at the second engine while the first one is being killed."""
        for node in ("n1", "n2"):
            cluster.lab.fault(node, "pause", "shoal-engine")
        kill_engines("n1", "n2")

    disturbed_by(kill_region)
    assert cluster.metric("shoal_streams_resumed_total") > 0
    cluster.ready(3)
    disturbed_by(lambda: kill_engines("n3"))  # a new engine is offered the prefixes that are in demand
    cluster.ready(3)
    disturbed_by(lambda: cluster.shoal("node drain", "n1", "--accept-loss"))

    with ThreadPoolExecutor(400) as pool:  # more than n2 has places for, and slower to answer than to send
        flood = [pool.submit(complete, routers["r1"], cluster.key, cluster.model_name, f"Flood {i} " * 4, max_tokens=100, ignore_eos=True)
                 for i in range(400)]
        wait_for("requests queue in the router", lambda: cluster.metric("shoal_waiting_streams") > 0)
        assert {answer.result()[0] for answer in flood} <= {200, 503}
    cluster.shoal("node drain", "n2", "--accept-loss")
    wait_for("503", lambda: complete(routers["r1"], cluster.key, cluster.model_name)[1].get("error", {}).get("code")
             == "region_unavailable")
    assert complete(routers["r2"], cluster.key, cluster.model_name)[1]["error"]["code"] == "outside_region"
    assert blocks(cluster, "n3") == 0
    assert complete(routers["r1"], cluster.api_key, cluster.model_name, "Any other tenant may go there. " * 4)[0] == 200
    wait_for("that prompt shows in n3's blocks", lambda: blocks(cluster, "n3"))


@pytest.mark.long
def test_others_get_the_nearest_region(regions):
    cluster, routers = regions, routers_of(regions)

    def ask(router, number):
        begin = time.monotonic()
        assert complete(routers[router], cluster.api_key, cluster.model_name, f"{router} asks for the {number}. time. " * 3)[0] == 200
        return time.monotonic() - begin

    for number in range(10):
        ask("r1", number)
    near = wait_for("the EU has those prompts", lambda: blocks(cluster, "n1") + blocks(cluster, "n2"))
    assert blocks(cluster, "n3") == 0
    assert min(ask("r2", number) for number in range(10)) >= 2 * DELAY_MS / 1000, "the link has no delay"
    wait_for("the US has those prompts", lambda: blocks(cluster, "n3"))
    log = (cluster.folder / "logs/r2.log").read_text()
    (far,) = (name for name, row in cluster.rows("replica").items() if row["node"] == "n3")
    assert near > 0 and {line.split("replica=")[1].split()[0] for line in log.splitlines() if "event=request " in line
                         and "replica=" in line} == {far}


ASK = """import json, sys, urllib.request
request = urllib.request.Request(sys.argv[1], sys.argv[3].encode(), {
    "Authorization": "Bearer " + sys.argv[2], "Content-Type": "application/json", "x-request-timeout-ms": "5000"})
try:
    print(json.load(urllib.request.urlopen(request, timeout=60))["choices"][0]["text"].encode().hex() or "-")
except OSError:
    pass
"""


@pytest.mark.long
def test_a_site_serves_on_while_its_link_is_down(tmp_path, tiny_model):
    """docs/guides/scale/edge.md"""
    cluster = LabCluster(tmp_path, tiny_model, 2, "--replicas", 1, "--router-label", "r2:region=harbor", routers=2).up()
    lab = cluster.lab
    try:
        lab.make_site(["r2", "n2"], DELAY_MS)
        cluster.shoal("node set", "n2", "--label", "region=harbor")
        for host in ("r2", "n2"):  # a download needs more spare room than the lab's disks have
            lab.run(None, "mount", "-o", "remount,size=8g", cluster.folder / host)
        source = tmp_path / "source"  # as a server at the center, which the site can't reach without its link
        source.mkdir()
        shutil.copy(tiny_model, source / "quay.gguf")
        cluster.shoal("model add", "/nowhere/quay.gguf", "--from", source, "--on", "region=harbor", "--replicas", 1)
        cluster.shoal("model remove", cluster.model_name, "--yes")
        key = confined_key(cluster, "region=harbor")
        cluster.shoal("budget set", "--tenant", "clinic", "--tokens-day", "20M", "--tokens-grace", "1M")
        body = json.dumps({"model": "quay", "prompt": "Once", "max_tokens": 8, "temperature": 0, "ignore_eos": True})
        url, answered = routers_of(cluster)["r2"] + "/v1/completions", []

        def served(when):
            answered.append(wait_for(f"an answer {when}", lambda: lab.run("n2", sys.executable, "-c", ASK, url, key, body)))
            assert answered[-1] == answered[0]

        def restart(host, program=""):
            before = lab.processes(host, program)
            lab.fault(host, "kill", program)
            wait_for(f"the end of {program} on {host}", lambda: not before.keys() & lab.processes(host, program).keys())

        def node_state():
            return cluster.rows("node").get("n2", {}).get("state")

        served("with the link")
        lab.set_link("down")
        shutil.rmtree(source)
        wait_for("the coordinators give the node up", lambda: node_state() == "down")
        served("without the link")
        restart("r2")
        served("after the router's restart")
        restart("n2", "shoal-engine")
        served("after the engine's restart")
        restart("r2")
        restart("n2")
        served("after a power cut")

        lab.fault("n2", "cut", cluster.leader())  # the link is back for so short that only the router hears of it
        lab.set_link("up")
        wait_for("the router learns that its replica is lost", lambda: cluster.rows("router")["r2"]["state"] == "up"
                 and cluster.rows("router")["r2"]["view_index"] == cluster.rows("router")["r1"]["view_index"])
        lab.set_link("down")
        served("from a replica that counts as lost")

        engine = lab.processes("n2", "shoal-engine")
        lab.fault("n2", "clear")
        lab.set_link("up")
        cluster.ready(1)
        served("with the link again")
        assert lab.processes("n2", "shoal-engine") == engine
        wait_for("all usage is billed", lambda: sum(
            row["requests"] for row in json.loads(cluster.shoal("cost", "--by", "tenant", "-o", "json").stdout)["rows"]
            if row["tenant"] == "clinic") == len(answered))
    finally:
        cluster.down()
