"""The chart on a real kubelet, by the steps of docs/guides/install/kubernetes.md."""

import json
import re
import shutil

import pytest
import yaml

from tests.e2e.cluster import ROOT, wait_for
from tests.e2e.conftest import tiny_model  # noqa: F401
from tests.e2e.hub import Hub
from tests.fleet.kubelet import IMAGE, start_kubernetes
from tests.fleet.sandboxed import ADDRESS, complete, no_request_fails, ran_in_sandbox, sh
from tests.support.examples import examples

pytestmark = pytest.mark.timeout(1800)

TOOLS = ("containerd", "kubectl", "kubelet", "helm")
SMALL = {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "3Gi"}}
WORKLOADS = "statefulset/shoal-coordinator statefulset/shoal-worker statefulset/shoal-router"


def steps(first):
    [text] = [example.text for example in examples(ROOT / "docs/guides/install/kubernetes.md") if example.first.startswith(first)]
    return text


def shoal(command):
    return sh(f"kubectl -n shoal exec shoal-coordinator-0 -- shoal {command}")


def tokens():
    return {one["id"] for one in json.loads(shoal("token ls -o json --timeout 60"))}


def pods():
    return set(sh("kubectl -n shoal get pods --field-selector status.phase=Running -o 'jsonpath={.items[*].metadata.uid}'").split())


def service(said):
    address = sh("kubectl -n shoal get service shoal -o 'jsonpath={.spec.clusterIP}'")
    return f"http://{address}:8000", re.search(r"sk-shoal-\S+", said)[0], "chat"


def settle(former=frozenset(), workloads=WORKLOADS):
    sh(f"for one in {workloads}; do kubectl -n shoal rollout status --timeout 10m $one; done")
    wait_for("the former pods' end", lambda: not former & pods(), every=2)


def prepare(folder, model):
    """Starts Kubernetes and a hub, and writes the user's values.yaml. Returns the variable that names the hub."""
    start_kubernetes()
    shutil.copytree(ROOT / "packaging/kubernetes", folder / "packaging/kubernetes")
    values, hub = yaml.safe_load(steps("# values.yaml")), Hub(ADDRESS)
    hub.repos[values["fleet"]["models"]["chat"]["path"]] = {"tiny-Q8_0.gguf": model.read_bytes()}
    values |= {role: {"resources": SMALL} for role in ("coordinator", "router", "worker")}
    values["env"] = [{"name": "HF_ENDPOINT", "value": hub.url}]
    (folder / "values.yaml").write_text(json.dumps(values))
    sh("kubectl apply -f packaging/kubernetes/example/namespace.yaml", cwd=folder)  # which enforces Pod Security
    return values["env"][0]


def test_one_helm_install_serves_while_every_pod_restarts(request, tmp_path, tiny_model):  # noqa: F811
    if ran_in_sandbox(request, tmp_path, *TOOLS):
        return
    prepare(tmp_path, tiny_model)
    where = service(sh(steps("helm install"), cwd=tmp_path))
    assert re.search(r"(?m)^ts=.* proc=engine.* job=chat/", sh("kubectl -n shoal logs shoal-worker-0"))
    assert "http://shoal.shoal:8000/v1" in shoal("env")

    first = tokens()
    for name in ("second", "third"):
        assert first <= tokens()
        sh(f"kubectl -n shoal create job {name} --from cronjob/shoal-bootstrap; "
           f"kubectl -n shoal wait --for=condition=complete job/{name} --timeout 5m")
    assert len(tokens()) == 6 and not first & tokens()

    former = pods()
    assert len(former) == 7
    with no_request_fails(*where):  # the new routers join with a renewed token
        sh(steps("kubectl -n shoal rollout restart"))
        settle(former)

    sh(steps("helm upgrade") + " --set fleet.models.chat.aliases={other}", cwd=tmp_path)
    assert complete(*where[:2], "other") == complete(*where)


def test_the_chart_takes_over_a_cluster_that_older_manifests_made(request, tmp_path, tiny_model):  # noqa: F811
    """Those of 0.5.0, with today's programs."""
    if not sh("git rev-parse -q --verify ba04dc1ab784^{commit} || true", cwd=ROOT):
        pytest.skip("this clone lacks the history")
    if ran_in_sandbox(request, tmp_path, *TOOLS):
        return
    sh(f"mkdir {tmp_path}/old; git archive ba04dc1ab784 packaging/kubernetes | tar x -C {tmp_path}/old", cwd=ROOT)
    hub = prepare(tmp_path, tiny_model)
    patch = [{"op": "add", "path": f"/spec/template/spec/containers/0/{path}", "value": value}
             for path, value in (("env/-", hub), ("resources", SMALL), ("image", IMAGE))]
    plain = [{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--plain-http"}]
    with open(tmp_path / "old/packaging/kubernetes/example/kustomization.yaml", "a") as overlay:
        yaml.safe_dump({"patches": [{"target": {"kind": "StatefulSet|Deployment|Job"}, "patch": json.dumps(patch)},
                                    {"target": {"kind": "Deployment"}, "patch": json.dumps(plain)}]}, overlay)
    where = service(sh(steps("kubectl apply -k"), cwd=tmp_path / "old"))
    settle(workloads=WORKLOADS.replace("statefulset/shoal-router", "deployment/shoal-router"))
    former = pods() - set(sh("kubectl -n shoal get pods -l app.kubernetes.io/component=coordinator -o 'jsonpath={..uid}'").split())
    with no_request_fails(*where):
        sh(steps("helm install").replace("helm install", "helm install --take-ownership --force-conflicts"), cwd=tmp_path)
        settle(former)
        sh(steps("helm upgrade"), cwd=tmp_path)
    assert not sh("kubectl -n shoal get deployments -o name").strip()
