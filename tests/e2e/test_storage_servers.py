"""A model from the real SeaweedFS, over TLS with a private authority, through the real tinyproxy with a password."""

import contextlib
import subprocess

import pytest

from tests.e2e.bucket import KEYS, set_environment, start_server, start_store
from tests.e2e.fleet import free_port
from tests.e2e.swarm import Nodes, answer
from tests.e2e.tools import fetched_tool, ran_without_network
from tests.support.tiny_model import TinyModel

pytestmark = [pytest.mark.long, pytest.mark.outside]


def test_a_model_comes_from_seaweedfs_through_a_proxy(request, tmp_path, monkeypatch):
    weed, tinyproxy = fetched_tool("seaweedfs"), fetched_tool("tinyproxy")
    if ran_without_network(request, tmp_path):
        return
    set_environment(monkeypatch, HOME=tmp_path)
    TinyModel().write(tmp_path / "model", "F32", shards=2)
    TinyModel(9).write(tmp_path / "model/single.gguf", "Q8_0")
    with contextlib.ExitStack() as stack:
        (store, filer), proxy = start_store(stack, weed, tmp_path), free_port()
        for file in (tmp_path / "model").iterdir():
            subprocess.run(["curl", "-fsS", "-F", f"file=@{file}", f"http://127.0.0.1:{filer}/buckets/models/r%26d/v%203/"], check=True)
        (tmp_path / "proxy.conf").write_text(f"Listen 127.0.0.1\nPort {proxy}\nConnectPort {store}\nBasicAuth shoal hidden\n")
        start_server(stack, tmp_path / "proxy.out", [tinyproxy, "-d", "-c", "proxy.conf"], proxy)
        right = {**KEYS, "AWS_CA_BUNDLE": tmp_path / "ca.pem", "https_proxy": f"http://shoal:hidden@127.0.0.1:{proxy}"}
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"https://127.0.0.1:{store}")
        nodes = Nodes(tmp_path)
        stack.callback(nodes.stop)

        def add(url, **changed):
            nodes.workers["n1"].stop()
            with monkeypatch.context() as inner:
                for name, value in {**right, **changed}.items():
                    inner.setenv(name, str(value))
                nodes.workers["n1"].start().hear("READY=1")
            nodes.join()
            return nodes.operator.shoal("model add", url, check=False)

        for changed, why in [({"AWS_SECRET_ACCESS_KEY": "hidden"}, "check AWS_SECRET_ACCESS_KEY"),
                             ({"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "set AWS_ACCESS_KEY_ID"),
                             ({"AWS_CA_BUNDLE": ""}, "certificate"),
                             ({"https_proxy": f"http://127.0.0.1:{proxy}"}, "407"),
                             ({"https_proxy": f"htp://shoal:hidden@127.0.0.1:{proxy}"}, "proxy")]:
            said = add("s3://models/r&d/v 3", **changed).stderr
            assert "node n1" in said and why in said and "hidden" not in said
        assert "NoSuchBucket" in add("s3://typo/x").stderr
        nodes.join("n2")  # it has no credentials, like the router
        nodes.operator.shoal("tenant add", "default")
        for url in ("s3://models/r&d/v 3", "s3://models/r&d/v 3/single.gguf"):
            assert answer(nodes, nodes.operator.shoal("model add", url, "--replicas", 2).stdout.strip())
        assert not [log for log in tmp_path.glob("*.log") if "hidden" in log.read_text()]
