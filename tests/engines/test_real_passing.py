"""Real servers render and parse (--pass), with the official SDK."""

import json
import math
import shutil
import subprocess
import wave
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import wait_for
from tests.engines.servers import KINDS, NODES, START_S, Kind, Servers, fetched, in_vllm

pytestmark = pytest.mark.timeout(3 * START_S)

QUESTION = [{"role": "user", "content": "What is the capital of France?"}]
DOWNLOAD = ("import sys, huggingface_hub; huggingface_hub.snapshot_download(sys.argv[1], local_dir=sys.argv[2], "
            "allow_patterns=['*.json', '*.txt', 'model.safetensors'])")
ONE = ("--coordinators", 1, "--replicas", 1)


def bill(servers, model, requests):
    def found():
        rows = json.loads(servers.shoal("cost", "--by", "model", "-o", "json", "--since", "1d").stdout)["rows"]
        return next((row for row in rows if row["model"] == model and row["requests"] >= requests), None)
    row = wait_for("the bill", found)
    return row["input_tokens"], row["output_tokens"], float(row["amount"])


@pytest.mark.parametrize("kind", ["vllm", "llama.cpp"])
def test_a_passed_chat_equals_the_token_path_survives_a_kill_and_keeps_its_budget(tmp_path, kind):
    def chat(model, client=None, **fields):
        return (client or servers.openai).chat.completions.create(**{"model": model, "messages": QUESTION, "temperature": 0, "max_tokens": 24, **fields})

    with Servers(tmp_path / "state", kind, "--coordinators=1", "--pass=chat") as servers:
        passed = servers.model_name
        servers.shoal("model add", servers.model, "--name=tokens", "--engine", kind, "--stall-s=60", "--", *KINDS[kind].arguments)
        for model in passed, "tokens":
            servers.shoal("price set", model, "--input", 100, "--output", 400)
        answer, other = chat(passed), chat("tokens")
        text = answer.choices[0].message.content
        assert "Paris" in text and (answer.choices, answer.usage) == (other.choices, other.usage)
        wait_for("equal bills", lambda: bill(servers, passed, 1) == bill(servers, "tokens", 1) and bill(servers, passed, 1)[1] == answer.usage.completion_tokens)
        servers.shoal("model remove", "tokens", "--yes")

        assert "".join(chunk.choices[0].delta.content or "" for chunk in chat(passed, stream=True)) == text
        assert servers.openai.responses.create(model=passed, input=QUESTION, temperature=0, max_output_tokens=24).output_text == text
        cut = servers.anthropic.messages.create(model=passed, messages=QUESTION, max_tokens=9000, stop_sequences=["Paris"], extra_body={"temperature": 0})
        assert cut.content[0].text.strip() == text.partition("Paris")[0].strip()
        assert chat(passed, logprobs=True, top_logprobs=2, max_tokens=2).choices[0].logprobs.content[0].top_logprobs[1].logprob < 0
        with pytest.raises(openai.BadRequestError, match="maximum context length"):
            chat(passed, messages=[{"role": "user", "content": "fish " * 2000}])

        servers.shoal("tenant add", "poor")
        servers.shoal("budget set", "--tenant", "poor", "--tokens-total", 400)
        poor = servers.openai.with_options(api_key=servers.shoal("key create", "--tenant", "poor").stdout.strip())
        *_, end, last = chat(passed, poor, max_tokens=900, stream=True, stream_options={"include_usage": True}, extra_body={"ignore_eos": True})
        assert (end.choices[0].finish_reason, last.usage.completion_tokens) == ("length", 256)

        long = {"max_tokens": 64, "extra_body": {"ignore_eos": True}}
        undisturbed = chat(passed, **long)
        with ThreadPoolExecutor() as pool:
            answer = pool.submit(chat, passed, **long)
            node = wait_for("its first token", lambda: next((node for node in NODES if servers.of_replica("shoal_replica_own_begun", node)), None), every=0.01)
            servers.kill(servers.processes(node)[1])
            assert (answer.result().choices, answer.result().usage.total_tokens) == (undisturbed.choices, undisturbed.usage.total_tokens)
        assert servers.metric("shoal_streams_restarted_total") >= 1


@pytest.mark.skipif(not shutil.which("espeak-ng"), reason="espeak-ng is not installed")
def test_whisper_transcribes_speech_and_is_billed_by_its_length(tmp_path, monkeypatch):
    speech = tmp_path / "speech.wav"
    subprocess.run(["espeak-ng", "-s", "130", "-w", speech, "Hello world. This is a test of the system."], check=True)
    with wave.open(str(speech)) as file:
        seconds = math.ceil(file.getnframes() / file.getframerate())
    in_vllm("-m", "pip", "install", "--no-deps", "--no-input", "-r", Path(__file__).with_name("vllm_audio.txt"))
    in_vllm("-c", DOWNLOAD, "openai/whisper-tiny", tmp_path / "ears")
    flags = [word for word in KINDS["vllm"].arguments if "model-len" not in word]
    monkeypatch.setitem(KINDS, "vllm", Kind([*flags, "--max-num-batched-tokens=2048"], 0, 120))
    with Servers(tmp_path / "state", "vllm", *ONE, model=tmp_path / "ears") as servers:
        servers.shoal("price set", "ears", "--minute", "0.6")
        heard = servers.openai.audio.transcriptions.create(model="ears", file=speech, language="en")
        assert "test" in heard.text.lower() and heard.usage.seconds == seconds
        assert bill(servers, "ears", 1)[2] == pytest.approx(seconds / 100, abs=0.0006)
        subtitles = servers.openai.audio.transcriptions.create(model="ears", file=speech, language="en", response_format="vtt")
        assert subtitles.startswith("WEBVTT\n\n00:00:0") and "test" in subtitles.lower()
        with pytest.raises(openai.BadRequestError):
            servers.openai.audio.transcriptions.create(model="ears", file=("a.wav", b"no audio"))


def test_minilm_reranks_with_the_scores_of_our_own_engine(tmp_path, monkeypatch):
    def post(path, model, **body):
        return servers.openai.post(path, cast_to=object, body={"model": model, "documents": documents, **body})

    query, documents = "Where do fish live?", ["Paris is in France.", "Fish live in water.", "Birds live in nests."]
    in_vllm("-c", DOWNLOAD, "cross-encoder/ms-marco-MiniLM-L6-v2", tmp_path / "ranker")
    monkeypatch.setitem(KINDS, "vllm", Kind([word for word in KINDS["vllm"].arguments if "model-len" not in word], 0, 60))
    with Servers(tmp_path / "state", "vllm", *ONE, model=tmp_path / "ranker") as servers:
        servers.shoal("model add", tmp_path / "ranker", "--name=own")
        passed, own = (post("/rerank", model, query=query) for model in ("ranker", "own"))
        scores = {one["index"]: one["relevance_score"] for one in own["results"]}
        assert {one["index"]: one["relevance_score"] for one in passed["results"]} == pytest.approx(scores, abs=1e-3)
        assert (passed["results"][0]["index"], passed["usage"]) == (1, own["usage"])
        assert {one["index"]: one["score"] for one in post("/score", "ranker", queries=query)["data"]} == pytest.approx(scores, abs=1e-3)


def test_truncated_embeddings_equal_those_of_our_own_engine(tmp_path, monkeypatch):
    def both(path, **body):
        return [servers.openai.post(path, cast_to=object, body={"model": model, **body}) for model in ("vectors", "own")]

    text = "Fish live in water, and birds live in nests. " * 80
    in_vllm("-c", DOWNLOAD, "sentence-transformers/all-MiniLM-L6-v2", tmp_path / "vectors")
    monkeypatch.setitem(KINDS, "vllm", Kind([word for word in KINDS["vllm"].arguments if "model-len" not in word], 0, 60))
    with Servers(tmp_path / "state", "vllm", *ONE, "--pass=embeddings", model=tmp_path / "vectors") as servers:
        servers.shoal("model add", tmp_path / "vectors", "--name=own")
        passed, own = both("/embeddings", input=text, truncate_prompt_tokens=20)
        assert passed["data"][0]["embedding"] == pytest.approx(own["data"][0]["embedding"], abs=1e-3)
        passed, own = both("/rerank", query="Where do fish live?", documents=[text], max_tokens_per_doc=30)
        assert passed["results"][0]["relevance_score"] == pytest.approx(own["results"][0]["relevance_score"], abs=1e-3)
        assert passed["usage"] == own["usage"]


@pytest.mark.parametrize("gathers", [False, True])
def test_a_late_system_message_leaves_the_earlier_turns_cached(tmp_path, gathers):
    model = shutil.copytree(fetched("fetch-engine", "vllm").with_name("model"), tmp_path / "model")
    loops = ("messages if m.role == 'system'", "messages if m.role != 'system'") if gathers else ("messages",)
    turn = "<|im_start|>{{ m.role }}\n{{ m.content }}{{ ' and' * 50 if m.role == 'system' }}<|im_end|>\n"
    (model / "chat_template.jinja").write_text("".join(f"{{% for m in {loop} %}}{turn}{{% endfor %}}" for loop in loops) + "<|im_start|>assistant\n")
    with Servers(tmp_path / "state", "vllm", *ONE, "--pass=chat", model=model) as servers:
        first = [{"role": "user", "content": "fish " * 400}]
        usages = [servers.openai.chat.completions.create(model=servers.model_name, messages=messages, max_tokens=1).usage
                  for messages in (first, [*first, {"role": "assistant", "content": "Yes."}, {"role": "system", "content": "Hurry."}, *QUESTION])]
    assert usages[1].prompt_tokens_details.cached_tokens >= 384
    assert (usages[1].prompt_tokens - usages[0].prompt_tokens > 50) != gathers  # only then has it become the user's
