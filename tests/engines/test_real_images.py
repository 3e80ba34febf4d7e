"""Images through the real servers: SmolVLM-256M on vLLM and llama-server, and a random Qwen2.5-VL on SGLang, which lacks the other."""

import signal
import struct
import subprocess
import zlib
from pathlib import Path

import openai
import pytest

from tests.e2e.chat_samples import block, part
from tests.e2e.cluster import BIN, wait_for
from tests.engines.servers import KINDS, NODES, Servers, fetched

COLOURS = {"red": b"\xff\0\0", "blue": b"\0\0\xff", "green": b"\0\xa0\0"}
QUESTION = {"type": "text", "text": "What color is this image?"}
IMAGE_S = 300  # an image is one step, and this llama-server has one thread and no AVX
HERE = Path(__file__).parent


def picture(colour, side=64):
    def chunk(data):
        return struct.pack(">I", len(data) - 4) + data + struct.pack(">I", zlib.crc32(data))

    return (b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR" + struct.pack(">IIBBBBB", side, side, 8, 2, 0, 0, 0))
            + chunk(b"IDAT" + zlib.compress((b"\0" + COLOURS[colour] * side) * side)) + chunk(b"IEND"))


def model_for(kind, folder):
    """With the options that it needs."""
    program = fetched("fetch-engine", "sglang" if kind == "sglang" else "vllm")
    python = program.parent / "bin/python"
    if kind == "sglang":
        subprocess.run([python, HERE / "tiny_vision.py", program.with_name("model"), folder], check=True)
        return folder, "--engine-arg=--mm-attention-backend=sdpa"
    model = subprocess.check_output([BIN / "shoal", "pull", "--engine", "vllm", "HuggingFaceTB/SmolVLM-256M-Instruct"], text=True).strip()
    if kind == "vllm":
        return model, "--engine-arg=--skip-mm-profiling", '--engine-arg=--mm-processor-kwargs={"do_image_splitting":false}'
    subprocess.run([python, HERE / "smolvlm_gguf.py", model], cwd=folder, check=True)
    return folder / "text.gguf", "--engine-allow", "llama.cpp=--mmproj", f"--engine-arg=--mmproj={folder}/mmproj.gguf"


@pytest.fixture(scope="module", params=KINDS)
def servers(request, tmp_path_factory):
    model, *options = model_for(request.param, tmp_path_factory.mktemp("eyes"))
    with Servers(tmp_path_factory.mktemp("real"), request.param, "--coordinators", 1, "--image-tokens", 100, *options,
                 model=model, stall_s=IMAGE_S) as started:
        started.serving()
        wait_for("the first probes", lambda: started.metric("shoal_probes_total") >= len(NODES))
        started.shoal("model set", started.model_name, "--probes", "off")  # a slow image causes one, and servers count its tokens
        yield started


def chat(servers, image, *turns, **fields):
    return servers.openai.chat.completions.create(model=servers.model_name, temperature=0, **{"max_tokens": 16, **fields},
                                                  messages=[{"role": "user", "content": [part(image), QUESTION]}, *turns])


def test_both_clients_get_the_colour_and_the_servers_count(servers):
    before = sum(map(servers.computed, NODES))
    red = servers.note(chat(servers, picture("red")))
    wait_for("the server to count the same", lambda: sum(map(servers.computed, NODES)) - before
             in range(red.usage.prompt_tokens, red.usage.prompt_tokens + (16 if servers.name == "sglang" else 1)))  # whole pages
    blue = servers.note(servers.anthropic.messages.create(model=servers.model_name, max_tokens=16, extra_body={"temperature": 0},
                                                          messages=[{"role": "user", "content": [block(picture("blue")), QUESTION]}]))
    texts = red.choices[0].message.content.lower(), blue.content[0].text.lower()
    assert texts[0] != texts[1] if servers.name == "sglang" else "red" in texts[0] and "blue" in texts[1], texts
    assert servers.openai.models.list().data[0].input_modalities == ["text", "image"]


def test_a_later_turn_finds_its_image(servers):
    turns = [{"role": "assistant", "content": "It has one plain color, and nothing else is in it."}, {"role": "user", "content": "Which?"}]
    first = servers.note(chat(servers, picture("red", 80), *turns, max_tokens=4))
    cached = servers.note(chat(servers, picture("red", 80), *turns, *turns, max_tokens=4)).usage.prompt_tokens_details.cached_tokens
    assert cached == 0 if servers.name == "llama.cpp" else 0 < cached <= first.usage.prompt_tokens + 4
    if servers.name == "vllm":
        assert 64 <= cached <= sum(servers.of_server("vllm:prefix_cache_hits_total", node) for node in NODES)
    assert "kv_events_refused" not in servers.logs(1000)


def test_a_damaged_image_is_refused_and_ends_no_server(servers):
    before = list(map(servers.engine, NODES))
    with pytest.raises(openai.BadRequestError):
        chat(servers, picture("red")[:50])
    assert list(map(servers.engine, NODES)) == before


def test_the_colour_comes_across_a_kill(servers):
    fields = {"max_tokens": 300 if servers.name == "sglang" else 40, "extra_body": {"ignore_eos": True}}
    stream = chat(servers, picture("green"), stream=True, stream_options={"include_usage": True}, **fields)
    node = wait_for("the first token", lambda: next((node for node in NODES if servers.of_replica("shoal_replica_own_begun", node)), None))
    servers.kill(servers.processes(node)[1], signal.SIGKILL)
    *chunks, last = stream
    text, whole = "".join(chunk.choices[0].delta.content or "" for chunk in chunks), servers.note(chat(servers, picture("green"), **fields))
    assert servers.metric("shoal_streams_resumed_total") == 1 and servers.note(last).usage.total_tokens == whole.usage.total_tokens
    assert text == whole.choices[0].message.content if servers.name == "sglang" else "green" in text.lower()
    servers.assert_cost_is_usage()
