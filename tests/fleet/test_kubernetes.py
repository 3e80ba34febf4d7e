"""packaging/kubernetes, by the steps of docs/guides/install/kubernetes.md. tests/fleet/kubernetes.py says what is real and what is not."""

import concurrent.futures
import contextlib
import json
import os
import random
import re
import shutil
import subprocess
import sys
import threading

import pytest
import yaml

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.e2e.lab import Lab, need_lab
from tests.e2e.tools import fetched_tool
from tests.fleet.image import build
from tests.fleet.installed import make_package
from tests.fleet.kubernetes import ControlPlane, Kubelet, request
from tests.support.shared_data import shared
from tests.support.examples import examples

FILES = ROOT / "packaging/kubernetes"
HOSTS = [f"p{number}" for number in range(24)]
HUB = """
import pathlib, signal, sys, tests.e2e.hub
hub = tests.e2e.hub.Hub(sys.argv[1])
hub.repos[sys.argv[2]] = {"tiny-Q8_0.gguf": pathlib.Path(sys.argv[3]).read_bytes()}
print(hub.url, flush=True)
signal.pause()
"""


def patch(target, operation, path, value):
    return {"target": target, "patch": json.dumps([{"op": operation, "path": f"/spec/template/spec/containers/0/{path}", "value": value}])}


def steps(first):
    """The guide's block that begins so."""
    [text] = [example.text for example in examples(ROOT / "docs/guides/install/kubernetes.md") if example.first.startswith(first)]
    return text


def overlay(folder, **changes):
    """A copy of packaging/kubernetes below `folder`, in whose example the user has changed these keys."""
    shutil.copytree(FILES, folder / "packaging/kubernetes")
    path = folder / "packaging/kubernetes/example/kustomization.yaml"
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | changes))
    return path.parent


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    plane = ControlPlane(tmp_path_factory.mktemp("kubernetes"), fetched_tool("kubectl"))
    try:
        plane.up()
        plane.sh(f"kubectl apply -f {FILES}/example/namespace.yaml")
        yield plane
    finally:
        plane.down()


def dry_run(plane, text):
    return plane.sh("kubectl apply --dry-run=server --validate=strict --warnings-as-errors -f -", text=text, check=False)


def test_the_manifests_are_rendered_from_the_chart(plane, tmp_path):
    shutil.copytree(FILES, tmp_path / "copy")
    plane.sh(f"PATH={os.path.dirname(fetched_tool('helm'))}:$PATH {FILES}/render {tmp_path}/copy; diff -r {FILES} {tmp_path}/copy")
    assert f"project(shoal VERSION {yaml.safe_load((FILES / 'chart/Chart.yaml').read_text())['version']} " in (ROOT / "CMakeLists.txt").read_text()
    done = dry_run(plane, plane.sh(f"kubectl kustomize {overlay(tmp_path, components=['../components/bootstrap'])}").stdout)
    assert done.returncode == 0 and "cronjob.batch/shoal-bootstrap created" in done.stdout, done.stderr


def test_the_chart_takes_a_value_or_refuses_it():
    helm = fetched_tool("helm")

    def rendered(values):
        return subprocess.run([helm, "template", FILES / "chart", "--set", "image=shoal", "-f", "-"], input=values,
                              capture_output=True, text=True, check=False)

    for given, seconds in ("20m", 1200), ("1.5h30s", 5430), ("'90'", 90), ("86400", 86400):
        text = rendered(f"worker: {{drainSeconds: {given}, replicas: null, pod: {{nodeSelector: {{a: b}}}}}}").stdout
        assert f"terminationGracePeriodSeconds: {seconds + 30} " in text and f"--drain-s={seconds}\n" in text
    for values, named in [("workers: {replicas: 3}", "workers"), ("worker: {nodeSelector: {a: b}}", "nodeSelector"), ("router: {replicas: two}", "replicas"),
                          *((f"worker: {{drainSeconds: {given}}}", "drainSeconds") for given in ("20 minutes", "500ms", "0", "2d"))]:
        refused = rendered(values)
        assert refused.returncode != 0 and named in refused.stderr, values


def test_each_router_has_a_volume_that_outlives_its_pod():
    text = subprocess.run([fetched_tool("helm"), "template", FILES / "chart", "--set", "image=shoal,router.storage=3Gi"], capture_output=True,
                          text=True, check=True).stdout
    [routers] = [one for one in yaml.safe_load_all(text) if one and one["metadata"]["name"] == "shoal-router" and "template" in one["spec"]]
    [claim] = routers["spec"]["volumeClaimTemplates"]
    assert (claim["metadata"]["name"], claim["spec"]["resources"]["requests"]["storage"]) == ("state", "3Gi")
    assert "state" not in [volume["name"] for volume in routers["spec"]["template"]["spec"]["volumes"]]


def test_the_gpu_component_is_valid_and_restricted(plane, tmp_path):
    text = plane.sh(f"kubectl kustomize {overlay(tmp_path, components=['../components/apply', '../components/gpu'])}").stdout
    done = dry_run(plane, text)
    assert done.returncode == 0, done.stderr
    assert all(words in text for words in ("--device=cuda-fast", "nvidia.com/gpu: 1", "image: registry.example/shoal-gpu:"))
    assert "unknown field" in dry_run(plane, text.replace("minReadySeconds", "minReadySecond")).stderr
    assert "restricted" in dry_run(plane, text.replace("runAsNonRoot: true", "runAsNonRoot: false")).stderr


def test_the_keda_component_fits_kedas_definition(plane, tmp_path):
    definition = shared("api/keda.sh_scaledobjects.yaml")  # from config/crd/bases of KEDA's source
    plane.sh(f"kubectl create -f {definition}; kubectl wait --for=condition=established crd/scaledobjects.keda.sh")
    text = plane.sh(f"kubectl kustomize {overlay(tmp_path, components=['../components/keda'])}").stdout
    done = dry_run(plane, text)
    assert done.returncode == 0 and "scaledobject.keda.sh/shoal-worker created" in done.stdout, done.stderr
    assert "unknown field" in dry_run(plane, text.replace("maxReplicaCount", "maxReplicas")).stderr
    staging = overlay(tmp_path / "staging", components=["../components/keda"], namespace="staging")
    assert 'max(shoal_nodes_needed{namespace="staging"})' in plane.sh(f"kubectl kustomize {staging}").stdout


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    need_lab()
    folder = tmp_path_factory.mktemp("image")
    image = build(FILES / "Dockerfile", make_package(folder / "context").parent, folder / "root")
    yield image
    shutil.rmtree(folder)


class Site:
    def __init__(self, plane, kubelet, folder):
        self.plane, self.kubelet, self.folder, self.key = plane, kubelet, folder, None

    def sh(self, script):
        done = self.plane.sh(script, self.folder, check=False, gives_up=lambda: self.kubelet.problems)
        assert done.returncode == 0, "\n".join([script, done.stdout, done.stderr, *self.kubelet.problems])
        return done.stdout

    def wait(self, what, check):
        found = wait_for(what, lambda: self.kubelet.problems or check(), every=0.5)
        assert not self.kubelet.problems, "\n".join(self.kubelet.problems)
        return found

    def shoal(self, command):
        return json.loads(self.sh(f"kubectl -n shoal exec shoal-coordinator-0 -- shoal {command} -o json --timeout 60"))

    def rows(self, role):
        return {row["name"]: row for row in self.shoal("status")["rows"] if row["role"] == role}

    def settle(self):
        self.sh("for one in statefulset/shoal-coordinator statefulset/shoal-worker statefulset/shoal-router; do "
                "kubectl -n shoal rollout status $one; done")
        self.wait("two ready replicas", lambda: [row["state"] for row in self.rows("replica").values()] == ["ready"] * 2)

    def addresses(self, prefix):
        return {name: pod.address for name, pod in self.kubelet.running(prefix).items()}

    def complete(self):
        """Through a ready router, as the Service would."""
        address = random.choice(list(self.addresses("shoal-router").values()))
        body = {"model": "chat", "prompt": "A shoal", "max_tokens": 100, "ignore_eos": True, "seed": 1, "stream": True}
        text = request(f"http://{address}:8000/v1/completions", "POST", body,
                       {"Authorization": f"Bearer {self.key}", "Content-Type": "application/json"})
        *events, last = [line.removeprefix("data: ") for line in text.split("\n\n") if line]
        assert last == "[DONE]"
        return "".join(json.loads(event)["choices"][0]["text"] for event in events)

    @contextlib.contextmanager
    def no_request_fails(self):
        over, answers, expected = threading.Event(), [], self.complete()

        def client():
            while not over.is_set():
                answers.append(self.complete())

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            clients = [pool.submit(client) for _ in range(2)]
            try:
                yield
            finally:
                over.set()
        for one in clients:
            one.result()
        print(f"{len(answers)} requests")
        assert set(answers) == {expected}


@pytest.fixture(scope="module")
def deployed(tmp_path_factory, plane, image, tiny_model):  # noqa: F811
    folder = tmp_path_factory.mktemp("site")
    lab = Lab(folder / "lab").up(["hub", *HOSTS], os.getpid())
    [model] = yaml.safe_load((FILES / "example/fleet.yaml").read_text())["models"].values()
    hub = subprocess.Popen([*lab.inside("hub"), sys.executable, "-c", HUB, lab.hosts["hub"], model["path"], tiny_model],
                           env={"PYTHONPATH": ROOT, "PATH": os.environ["PATH"]}, stdout=subprocess.PIPE, text=True)
    kubelet = Kubelet(plane, lab, image, HOSTS)
    site = Site(plane, kubelet, folder)
    kubelet.start()
    try:
        endpoint = {"name": "HF_ENDPOINT", "value": hub.stdout.readline().strip()}
        overlay(folder, patches=[patch({"kind": "StatefulSet|Deployment|Job"}, "add", "env/-", endpoint),
                                 patch({"kind": "StatefulSet", "name": "shoal-worker"}, "replace", "resources/requests/cpu", "1")])
        try:
            site.key = re.search(r"sk-shoal-\S+", site.sh(steps("kubectl apply -k")))[0]
            site.settle()
        except AssertionError:
            print(kubelet.logs())
            raise
        yield site
    finally:
        kubelet.is_over.set()
        kubelet.join()
        lab.down()
        for process in [hub, *(pod.process for pod in kubelet.pods.values())]:
            process.wait()


@pytest.fixture
def site(deployed):
    yield deployed
    print(deployed.kubelet.logs())
    assert not deployed.kubelet.problems


def test_the_cluster_forms_and_serves_the_fleet_file(site, image):
    assert site.complete()
    members = {(one["role"], one["access"], one["ephemeral"]) for one in site.shoal("member ls")}
    assert members == {("coordinator", None, False), ("operator", "admin", False), ("operator", "operate", True),
                       ("router", None, True), ("node", None, True)}
    assert image.user == "10001:10001"
    pages = [request(f"http://{address}:7491/metrics") for address in site.addresses("shoal-coordinator").values()]
    assert re.findall(r"(?m)^shoal_nodes_needed .*", "".join(pages)) == ["shoal_nodes_needed 2"]


def test_no_request_fails_while_every_pod_is_replaced(site):
    """The two workers have no room for each other's replicas."""
    before = site.addresses("shoal")
    with site.no_request_fails():
        site.sh(steps("kubectl -n shoal rollout restart"))
        site.settle()
        site.wait("the former pods' end", lambda: len(site.kubelet.ended) == len(before))
    assert not set(before.values()) & set(site.addresses("shoal").values())
    assert [pod.process.returncode for pod in site.kubelet.ended] == [0] * 7
    for pod in site.kubelet.ended:
        assert ("event=drain_over why=drained" in pod.log.read_text()) == pod.name.startswith("shoal-worker")
        assert "usage_undelivered" not in pod.log.read_text()
    assert {name: row["state"] for name, row in site.rows("node").items()} == {"shoal-worker-0": "up", "shoal-worker-1": "up"}
    site.wait("the former routers' removal", lambda: sum(one["role"] == "router" for one in site.shoal("member ls")) == 2)
    site.shoal("key create --tenant default")  # waits for every router


def test_an_eviction_moves_the_replica_and_the_budget_refuses_a_second(site):
    def evict(pod):
        body = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        return site.plane.sh(f"kubectl create --raw /api/v1/namespaces/shoal/pods/{pod}/eviction -f -", text=body, check=False)

    site.sh("kubectl -n shoal scale statefulset/shoal-worker --replicas 3")
    site.wait("a third node", lambda: site.rows("node").get("shoal-worker-2", {}).get("state") == "up")
    site.sh("kubectl -n shoal wait --for=jsonpath={.status.currentHealthy}=3 pdb/shoal-worker")
    former = site.addresses("shoal-worker")["shoal-worker-0"]
    with site.no_request_fails():
        assert evict("shoal-worker-0").returncode == 0
        assert "disruption budget" in evict("shoal-worker-1").stderr
        site.wait("it to be back", lambda: site.addresses("shoal-worker").get("shoal-worker-0", former) != former)
    assert {node["name"]: node["replicas"] for node in site.shoal("node ls")} == {"shoal-worker-0": 0, "shoal-worker-1": 1, "shoal-worker-2": 1}


def test_bootstrap_replaces_a_coordinator_that_lost_its_volume_and_renews_the_tokens(site):
    def key():
        return next(one["key"] for one in site.shoal("member ls") if (one["role"], one["name"]) == ("coordinator", "shoal-coordinator-1"))

    former, tokens = key(), {one["id"] for one in site.shoal("token ls")}
    site.sh(steps("kubectl -n shoal delete pvc"))
    site.wait("three ready coordinators", lambda: len(site.addresses("shoal-coordinator")) == 3)
    assert key() != former and not tokens & {one["id"] for one in site.shoal("token ls")}
    site.sh(steps("kubectl -n shoal delete job"))  # a new pod joins with a new token
    assert site.complete()


def test_bootstrap_adds_coordinators(site):
    site.sh("kubectl -n shoal scale statefulset/shoal-coordinator --replicas 5; packaging/kubernetes/bootstrap --namespace shoal")
    site.wait("five voters", lambda: site.sh("kubectl -n shoal exec shoal-coordinator-4 -- shoal coordinator ls --timeout 60").count("votes") == 5)
    site.wait("five ready coordinators", lambda: len(site.addresses("shoal-coordinator")) == 5)
