"""The real vLLM and SGLang, as shoal starts them, have no port for other hosts and log no prompt."""

import contextlib
import ipaddress
import re
import subprocess

import pytest

from tests.e2e.cluster import BIN
from tests.e2e.sites import interface
from tests.e2e.tools import ran_without_network
from tests.engines.servers import NODES, START_S, Servers

pytestmark = pytest.mark.timeout(2 * START_S)

WORD = "zanzibarquokka"


@contextlib.contextmanager
def another_address():
    """With a default route, by which servers look for their host's address. It leads nowhere."""
    with interface("10.78.0.1/24"):
        subprocess.run(["ip", "route", "add", "default", "dev", "site0"], check=True)
        yield


def listeners(pids):
    """The addresses at which these processes take TCP connections or UDP datagrams."""
    lines = subprocess.run(["ss", "--no-header", "--listening", "--tcp", "--udp", "--numeric", "--processes"], capture_output=True,
                           text=True, check=True).stdout.splitlines()
    return [line.split()[4] for line in lines if set(map(int, re.findall(r"pid=(\d+)", line))) & set(pids)]


def is_loopback(address):
    host = address.rpartition(":")[0].partition("%")[0].strip("[]").removeprefix("::ffff:")
    return host != "*" and ipaddress.ip_address(host).is_loopback


@pytest.mark.parametrize(("kind", "options"), [("vllm", ""), ("vllm", "--pass=chat"), ("sglang", ""), ("sglang", "--pass=chat --layout=dp=2")],
                         ids=["vllm-tokens", "vllm-passed", "sglang-tokens", "sglang-passed"])
def test_a_server_listens_only_on_loopback_and_logs_no_prompt(request, tmp_path, monkeypatch, kind, options):
    if ran_without_network(request, tmp_path):
        return
    monkeypatch.setenv("SGLANG_CPU_OMP_THREADS_BIND", "0|0")  # or each rank needs a NUMA node of its own
    with another_address(), Servers(tmp_path / "state", kind, "--coordinators=1", "--replicas=1", *options.split()) as servers:
        asked = {"model": servers.model_name, "messages": [{"role": "user", "content": f"Say {WORD}."}], "max_tokens": 4}
        assert servers.openai.chat.completions.create(**asked).usage.completion_tokens > 0
        assert list(servers.openai.chat.completions.create(**asked, stream=True))
        found = listeners([pid for node in NODES for pid in servers.processes(node)[1:]])
        assert found and [address for address in found if not is_loopback(address)] == []
    said = subprocess.check_output([BIN / "shoal", "tokenize", "--no-special", servers.model, f" {WORD}"], text=True)
    ids = re.findall(r"\d+", said)
    assert len(ids) > 2
    logs = [log.read_text(errors="replace") for log in servers.folder.rglob("*.log")]
    assert any("--host=127.0.0.1" in text or "--uds" in text for text in logs), "the server's log is gone"
    assert [text for text in logs if re.search(WORD + "|" + r"\D{1,4}".join(ids), text)] == []
