"""The real vLLM sleeps and wakes behind shoal. Only the moving of its weights is a stand-in (vllm_on_cpu/plain_sleep.py)."""

import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.engines.servers import KINDS, NODES, START_S, Kind, Servers


@pytest.mark.timeout(3 * START_S)
def test_ten_wakes_give_equal_text_and_damaged_weights_answer_nobody(tmp_path, monkeypatch):
    def ask():
        try:
            return servers.openai.completions.create(model=name, prompt="The capital of France is", max_tokens=12, temperature=0).choices[0].text
        except openai.InternalServerError as refusal:
            assert refusal.code == "model_waking"
            return None

    def rest():
        servers.shoal("model rest", name)
        return wait_for("its sleep", lambda: servers.status()["warm"], timeout=120, every=0.5)[0]["pid"]

    monkeypatch.setenv("PLAIN_DAMAGE", str(tmp_path / "damage"))
    monkeypatch.setenv("VLLM_CPU_KVCACHE_SPACE", "1")
    monkeypatch.setitem(KINDS, "vllm", Kind([word for word in KINDS["vllm"].arguments if "memory" not in word], 0, 60))
    with Servers(tmp_path / "state", "vllm", "--coordinators", 1, "--replicas", 1) as servers:
        name = servers.model_name
        servers.shoal("model set", name, "--replicas", "0..1", "--keep-warm", "1h")
        text, pid = ask(), rest()
        assert "Paris" in text
        assert [(ask(), rest()) for _ in range(10)] == [(text, pid)] * 10
        (tmp_path / "damage").touch()
        assert wait_for("an answer", lambda: (answer := ask()) is not None and [answer], timeout=START_S, every=1) == [text]
        assert pid not in map(servers.engine, NODES)
        assert "test prompt has changed" in " ".join(servers.shoal("status", name).stdout.split())


@pytest.mark.timeout(2 * START_S)
def test_a_passed_chat_wakes_the_same_server(tmp_path, monkeypatch):
    def ask_and_rest():
        answer = servers.openai.chat.completions.create(model=name, messages=[{"role": "user", "content": "Hello"}], max_tokens=8, temperature=0)
        servers.shoal("model rest", name)
        return answer.choices[0].message.content, wait_for("its sleep", lambda: servers.status()["warm"], timeout=120, every=0.5)[0]["pid"]

    monkeypatch.setenv("VLLM_CPU_KVCACHE_SPACE", "1")
    monkeypatch.setitem(KINDS, "vllm", Kind([word for word in KINDS["vllm"].arguments if "memory" not in word], 0, 60))
    with Servers(tmp_path / "state", "vllm", "--coordinators", 1, "--replicas", 1, "--pass", "chat") as servers:
        name = servers.model_name
        servers.shoal("model set", name, "--replicas", "0..1", "--keep-warm", "1h")
        assert ask_and_rest() == ask_and_rest()
