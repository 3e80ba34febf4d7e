"""Keys and new members for a running cluster, made as an operator makes them."""

import json
import subprocess

from tests.e2e.cluster import BIN, Cluster
from tests.e2e.services import Service


def make_key(path):
    return subprocess.run([BIN / "shoal", "identity", path, "--name", "backup"], check=True, capture_output=True,
                          text=True).stdout.split()[1]


def coordinators(cluster):
    """{name: (role, state)}; empty while nobody leads."""
    done = cluster.shoal("coordinator ls", "-o", "json", "--timeout", 20, check=False)
    rows = json.loads(done.stdout) if done.returncode == 0 else []
    return {row["name"]: (row["role"], row["state"]) for row in rows}


def join_coordinator(cluster, folder, name, port):
    """On a new host, as an operator does it; its service, which is not started."""
    token = cluster.shoal("token create", "--role", "coordinator", "--name", name, "--timeout", 60).stdout.strip()
    folder.mkdir()
    joined = subprocess.run([BIN / "shoal", "join", token, "--out", folder, "--endpoint", f"127.0.0.1:{port}", "--timeout", "60"],
                            capture_output=True, text=True, timeout=90, stdin=subprocess.DEVNULL)
    assert joined.returncode == 0, joined.stderr
    assert "shoal-coordinator --identity" in joined.stdout.splitlines()[-1]
    return Service(folder, name, identity=folder / "coordinator.key", listen=f"127.0.0.1:{port}")


def join_operator(cluster, folder, name, access):
    token = cluster.shoal("token create", "--role", "operator", "--name", name, "--access", access).stdout.strip()
    subprocess.run([BIN / "shoal", "join", token, "--out", folder], check=True, capture_output=True, timeout=60)
    return Cluster(folder, cluster.model)


def make_certificate(folder, name, days=30):
    """FOLDER/NAME.pem and NAME.key, for this machine."""
    files = folder / f"{name}.pem", folder / f"{name}.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days",
                    str(days), "-subj", f"/CN={name}", "-addext", "basicConstraints=critical,CA:FALSE", "-addext",
                    "subjectAltName=IP:127.0.0.1,DNS:localhost", "-out", files[0], "-keyout", files[1]], check=True, capture_output=True)
    return files
