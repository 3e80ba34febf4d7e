"""A whole Kubernetes of one node, in tests/fleet/sandbox: containerd, the kubelet, kube-proxy, CoreDNS and the control plane."""

import hashlib
import json
import os
import re
import secrets
import shutil
import tarfile
from pathlib import Path

from tests.e2e.cluster import BIN, ROOT, wait_for
from tests.e2e.tools import fetched_tool
from tests.fleet.sandboxed import ADDRESS, sh, start

IMAGE = "registry.example/shoal:VERSION"
VOLUMES = 7  # one for each coordinator, router and worker of the chart
HOME = Path("/var/lib/kubernetes")
CONTAINERD = f"""version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{IMAGE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{HOME}/cni"}}
"""
KUBELET = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "protectKernelDefaults": True, "oomScoreAdj": 0,
           "cgroupDriver": "cgroupfs", "failSwapOn": False, "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local",
           "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
           "evictionHard": {"memory.available": "1Mi"}, "imageGCHighThresholdPercent": 100}
NETWORK = {"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "bridge": "bridge0", "hairpinMode": True,
           "ipam": {"type": "host-local", "subnet": "10.77.0.0/24", "routes": [{"dst": "10.96.0.0/24", "gw": ADDRESS}]}}


def import_image():
    """It has the programs that pods run, and their libraries. Its own command sleeps, as that of a pod's sandbox must."""
    files = {f"/usr/bin/{name}": BIN / name for name in ("shoal", "shoal-coordinator", "shoal-router", "shoal-worker", "shoal-engine")}
    files |= {f"/bin/{name}": shutil.which(name) for name in ("sh", "sleep", "cat", "mv", "cut", "grep", "od", "tr", "date", "kubectl")}
    curl = re.search(r"/\S+/libcurl\.so\.4", sh("ldconfig -p"))[0]
    needed = sh(f"ldd {curl} {' '.join(map(str, files.values()))} || true")
    # The image has no ld.so.conf, through which this machine may find a compiler's own libstdc++.
    files |= {f"/usr/lib/{Path(path).name}": path for path in [curl, *re.findall(r"=> (/\S+) \(0x", needed)]}
    files |= {loader: loader for loader in re.findall(r"(?m)^\s(/\S+) \(0x", needed)}
    files["/usr/share/shoal/kubernetes/bootstrap"] = ROOT / "packaging/kubernetes/bootstrap"
    with tarfile.open(HOME / "layer.tar", "w", dereference=True) as layer:
        for name, path in files.items():
            layer.add(path, os.path.normpath(name))
    variables = re.search(r"(?m)^ENV (.*)", (ROOT / "packaging/kubernetes/Dockerfile").read_text())[1].split()
    (HOME / "image.json").write_text(json.dumps({
        "architecture": sh("dpkg --print-architecture").strip(), "os": "linux",
        "config": {"Env": ["PATH=/usr/bin:/bin", *variables], "Cmd": ["sleep", "infinity"], "User": "10001:10001"},
        "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256((HOME / "layer.tar").read_bytes()).hexdigest()]}}))
    (HOME / "manifest.json").write_text(json.dumps([{"Config": "image.json", "RepoTags": [IMAGE], "Layers": ["layer.tar"]}]))
    wait_for("containerd", Path("/run/containerd/containerd.sock").exists)
    sh("tar c manifest.json image.json layer.tar | ctr -n k8s.io images import -", cwd=HOME)


def volume(number):
    (HOME / f"volume{number}").mkdir()
    anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"volume{number}"},
            "spec": {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"{HOME}/volume{number}"},
                     "nodeAffinity": {"required": anywhere}}}


def start_kubernetes():
    """Afterwards kubectl and helm know this cluster, which has shoal's image and some volumes."""
    assert "SHOAL_TEST_SANDBOX" in os.environ and not os.access("/proc/sys/vm/swappiness", os.W_OK)
    folders = [str(Path(fetched_tool(name)).parent) for name in ("kubectl", "kubelet", "helm")]
    os.environ.update(PATH=":".join(["/usr/sbin", "/usr/bin", *folders]), HOME=str(HOME), KUBECONFIG=f"{HOME}/config")
    token = secrets.token_hex(16)
    (HOME / "cni").mkdir(parents=True)
    for name, text in {"containerd.toml": CONTAINERD, "kubelet.json": json.dumps(KUBELET), "cni/pods.conf": json.dumps(NETWORK),
                       "tokens": f"{token},test,test,system:masters\n",
                       "Corefile": f". {{\nkubernetes cluster.local {{\nkubeconfig {HOME}/config\nttl 30\n}}\ncache 30\n}}\n"}.items():
        (HOME / name).write_text(text)
    sh(f"""for name in iptables iptables-save iptables-restore; do ln -sf xtables-nft-multi /usr/sbin/$name; done
           echo 1 >/proc/sys/net/ipv4/ip_forward
           ip route add 10.96.0.0/24 dev bridge0
           openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:{ADDRESS},IP:10.96.0.1 -keyout key -out crt
           kubectl config set-cluster test --server=https://{ADDRESS}:6443 --certificate-authority=crt
           kubectl config set-credentials test --token={token}
           kubectl config set-context test --cluster=test --user=test
           kubectl config use-context test""", cwd=HOME)

    def run(name, words):
        start(name, f"cd {HOME}; GOGC=400 {name} {words}")

    run("containerd", "--config containerd.toml")
    run("etcd", "--unsafe-no-fsync")
    run("kube-apiserver", f"--etcd-servers=http://127.0.0.1:2379 --advertise-address={ADDRESS} --tls-cert-file=crt --tls-private-key-file=key "
        "--token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=test "
        "--service-account-key-file=crt --service-account-signing-key-file=key")
    import_image()
    wait_for("the API server", lambda: sh("kubectl get --raw /readyz || true") == "ok", every=2)
    alone = "--kubeconfig=config --secure-port=0 --leader-elect=false"
    run("kube-controller-manager", f"{alone} --root-ca-file=crt")
    run("kube-scheduler", alone)
    run("kubelet", f"--kubeconfig=config --config=kubelet.json --node-ip={ADDRESS}")
    run("kube-proxy", "--kubeconfig=config --oom-score-adj=0 --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 "
        "--conntrack-tcp-timeout-close-wait=0")
    run("coredns", "")
    sh("kubectl create -f -", "".join(json.dumps(volume(number)) for number in range(VOLUMES)))
    wait_for("the node", lambda: " Ready " in sh("kubectl get nodes"), every=2)
