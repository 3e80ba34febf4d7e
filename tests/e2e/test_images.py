"""Images through a whole cluster, with the official clients. The scripted server's answer tells which images it got."""

import contextlib
import json
import os
import random
import signal
import socket
import struct
import subprocess

import anthropic
import openai
import pytest

from tests.e2e.batches import Tenant
from tests.e2e.chat_samples import block, part, url
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.evaluation import shoal
from tests.e2e.scripted_cluster import NODES, running
from tests.support.scripted_server import CONTEXT, TEXT, install, recital
from tests.support.tiny_model import TinyModel

PLACEHOLDER = "<|endoftext|>"  # the tiny model's only spare control token
TEMPLATE = ("{% for message in messages %}<|im_start|>{{ message.role }}:{% for part in message.content %}"
            "{{ '" + PLACEHOLDER + "' if part.type == 'image' else part.text }}{% endfor %}<|im_end|>{% endfor %}"
            "{% if add_generation_prompt %}<|im_start|>assistant {% endif %}")
QUESTION = f"What is in this picture, and what does {PLACEHOLDER} mean?"


def png(seed, tokens=30, size=100, side=64):
    return b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR" + struct.pack(">II", side, side) + random.Random(seed).randbytes(size) + b"tokens=%d" % tokens


def show(*images, form=part):
    return [{"role": "user", "content": [*map(form, images), {"type": "text", "text": QUESTION}]}]


def screenshots(images):
    messages = [{"role": "user", "content": "Look."}]
    for i, image in enumerate(images):
        messages += [{"role": "assistant", "content": [{"type": "tool_use", "id": f"c{i}", "name": "f", "input": {}}]},
                     {"role": "user", "content": [{"type": "tool_result", "tool_use_id": f"c{i}", "content": [block(image)]}]}]
    return messages


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    folder = tmp_path_factory.mktemp("images")
    model = folder / "eyes"
    TinyModel().write_hf(model)
    config = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps({**config, "vision_config": {}, "image_token_id": 0, "max_position_embeddings": CONTEXT}))
    (model / "chat_template.jinja").write_text(TEMPLATE)
    with running(folder, model, "vllm") as cluster:
        cluster.messages = anthropic.Anthropic(base_url=cluster.url.removesuffix("/v1"), api_key=cluster.api_key, max_retries=0).messages
        yield cluster


@pytest.fixture
def cluster(started):
    started.script()
    wait_for("both replicas", lambda: started.metric("shoal_replicas_serving") == len(NODES))
    return started


def test_each_dialect_shows_images_and_has_their_true_usage(cluster):
    images = png(1, 30), png(2, 70)
    words = cluster.messages.count_tokens(model="eyes", messages=show()).input_tokens
    wanted = recital(images), words + 100
    chat = cluster.chat(messages=show(*images), n=2)
    assert [(choice.message.content, chat.usage.prompt_tokens) for choice in chat.choices] == [wanted] * 2
    content = [*({"type": "input_image", "image_url": url(image)} for image in images), {"type": "input_text", "text": QUESTION}]
    response = cluster.client.responses.create(model="eyes", input=[{"role": "user", "content": content}])
    assert (response.output_text, response.usage.input_tokens) == wanted
    with cluster.messages.stream(model="eyes", messages=show(*images, form=block), max_tokens=200) as stream:
        usage = next(stream).message.usage
        assert (stream.get_final_text(), usage.input_tokens + usage.cache_read_input_tokens) == wanted
    assert cluster.messages.count_tokens(model="eyes", messages=show(*images, form=block)).input_tokens == words + 2 * 1600
    assert cluster.client.models.retrieve("eyes").input_modalities == ["text", "image"]


@pytest.mark.long
def test_tools_return_images(cluster):
    raw = cluster.client.chat.completions.with_raw_response.create(
        model="eyes", messages=[{"role": "tool", "tool_call_id": "c", "content": [part(png(3))]}])
    assert raw.parse().choices[0].message.content == recital([png(3)]) and "x-shoal-ignored" not in raw.headers
    output = {"type": "function_call_output", "call_id": "c", "output": [{"type": "input_image", "image_url": url(png(4))}]}
    assert cluster.client.responses.create(model="eyes", input=[output]).output_text == recital([png(4)])
    images = [png(seed, 2, 1 << 20) for seed in range(20)]
    assert cluster.messages.create(model="eyes", messages=screenshots(images), max_tokens=200).content[0].text == recital(images)


def test_later_turns_find_their_prefix_and_other_images_do_not(cluster):
    def turn(image, more=()):
        answer = cluster.chat(messages=[*show(png(5), image), {"role": "assistant", "content": "the fish " * 120}, *more, *show()])
        assert answer.choices[0].message.content == recital([png(5), image])
        return answer.usage.prompt_tokens_details.cached_tokens / answer.usage.prompt_tokens

    cluster.script(step_s=0.002)  # routers hear of the prompt's blocks before the answer ends
    assert turn(png(6, 500)) == 0
    assert min(turn(png(6, 500), show() * count) for count in (1, 2, 3)) > 0.8
    assert turn(png(7, 500)) < 0.1


def test_a_phones_photo_arrives_whole(cluster):
    images = [png(11, size=6 << 20), png(12)]
    assert cluster.chat(messages=show(*images)).choices[0].message.content == recital(images)


def test_refusals_name_their_cause(cluster):
    for image, code in [(cluster.url + "/cat.png", "invalid_image_url"), (cluster.model.as_uri(), "invalid_image_url"),
                        (b"<svg/>", "invalid_image_format"), (png(1, side=9000), "image_too_large"),
                        (png(1, CONTEXT), "context_length_exceeded")]:
        with pytest.raises(openai.BadRequestError) as refused:
            cluster.chat(messages=show(image))
        assert refused.value.code == code
    assert "maximum context length is" in refused.value.message  # which LiteLLM looks for
    with pytest.raises(openai.BadRequestError, match=r"input\[0\].content\[0\].*file IDs"):
        cluster.client.responses.create(model="eyes", input=[{"role": "user", "content": [{"type": "input_image", "file_id": "f"}]}])
    answer = cluster.chat(messages=show(png(1, CONTEXT - 100)))
    assert (answer.choices[0].finish_reason, answer.usage.total_tokens) == ("length", CONTEXT)


def test_shoal_chat_and_golden_sets(cluster, tmp_path):
    image, golden = tmp_path / "screen.png", tmp_path / "set.jsonl"
    image.write_bytes(png(8, size=2 << 20))
    assert cluster.shoal("chat", "--image", image, "--image", image, "Compare.").stdout.strip() == recital([image.read_bytes()] * 2)
    golden.write_text(json.dumps({"messages": show(png(9)), "contains": recital([png(9)]), "must": True}))
    done = shoal("eval", "eyes", "--url", cluster.url, "--key", cluster.api_key, "--golden", golden)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "set.jsonl: the file is not a PNG" in cluster.shoal("chat", "--image", golden, "Look.", check=False).stderr


@pytest.mark.long
def test_batches_and_budgets_go_by_the_true_count(cluster):
    cluster.shoal("model set", "eyes", "--image-tokens", 100)
    tenant = Tenant(cluster, "lab")
    cluster.shoal("budget set", "--tenant", "lab", "--tokens-total", 2000)
    image = png(10, 900, 1 << 20)
    batch = tenant.finish(tenant.start([{"model": "eyes", "messages": show(image)}]))
    body = tenant.results(batch.output_file_id)[0]["response"]["body"]
    assert body["choices"][0]["message"]["content"] == recital([image])
    with pytest.raises(openai.RateLimitError, match="total token budget"):
        cluster.chat(tenant.key, messages=show(png(11, 1200)), stream=True)
    usage = cluster.chat(tenant.key, messages=show(png(12, 300))).usage
    assert tenant.bill(2)["input_tokens"] == body["usage"]["prompt_tokens"] + usage.prompt_tokens > 1200
    cluster.shoal("model set", "eyes", "--image-tokens", 1600)


@pytest.mark.long
def test_a_stream_survives_a_killed_server(cluster):
    usual = cluster.chat(messages=show(png(13))).usage
    cluster.script(step_s=0.03)
    stream = cluster.chat(messages=show(png(13)), stream=True, stream_options={"include_usage": True})
    cluster.kill(cluster.processes(cluster.busy_node())[1])
    *chunks, last = stream
    assert "".join(chunk.choices[0].delta.content or "" for chunk in chunks) == recital([png(13)])
    assert last.usage.total_tokens == usual.total_tokens and cluster.metric("shoal_streams_resumed_total") == 1


@pytest.mark.long
def test_a_model_that_cannot_see(tmp_path, tiny_model):
    with running(tmp_path, tiny_model, "vllm") as cluster:
        with pytest.raises(openai.BadRequestError, match="takes only text"):
            cluster.chat(messages=show(png(1)))
        assert cluster.chat(messages=[{"role": "tool", "tool_call_id": "c", "content": [part(png(1))]}]).choices[0].message.content == TEXT
        assert cluster.client.models.list().data[0].input_modalities == ["text"]


def test_the_servers_cache_of_images_keeps_tenants_apart(cluster):
    def known():
        return sum(path.read_text().count("image known: True") for path in cluster.folder.glob("n*/jobs/*/engine.log"))

    before = known()
    for tenant in ("t1", "t2", "t3"):  # one more than there are replicas
        cluster.shoal("tenant add", tenant)
        key = cluster.shoal("key create", "--tenant", tenant).stdout.strip()
        cluster.chat(key, messages=show(png("shared")))
    assert known() == before
    for _ in NODES:
        cluster.chat(key, messages=show(png("shared")))
    wait_for("the server's log", lambda: known() > before)


@pytest.mark.parametrize("kind", ["sglang", "llama.cpp", "vllm"])
def test_an_attached_server_of_each_kind_sees(started, tmp_path, kind):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    flags = {"sglang": ["--model-path", started.model, "--incremental-streaming-output"], "vllm": ["serve", started.model, "--enable-scale-out"],
             "llama.cpp": ["--model", started.model, "--mmproj", "eyes.gguf"]}[kind]
    with subprocess.Popen([install(tmp_path, kind), *flags, "--host", "127.0.0.1", "--port", str(port)], stdout=subprocess.PIPE,
                          start_new_session=True) as server, contextlib.ExitStack() as stack:
        stack.callback(os.killpg, server.pid, signal.SIGKILL)
        assert server.stdout.readline().startswith(b"listening")
        attached = Cluster(tmp_path / "state", started.model, "--nodes", 1, "--coordinators", 1, "--engine", kind,
                           "--url", f"http://127.0.0.1:{port}", "--image-tokens", 10).up()
        stack.callback(attached.down)
        chat = openai.OpenAI(base_url=attached.url, api_key=attached.api_key, max_retries=0).chat.completions
        small, large = (chat.create(model=attached.model_name, messages=[{"role": "user", "content": [part(png(1, tokens))]}])
                        for tokens in (30, 500))
        assert large.choices[0].message.content == recital([png(1, 500)]) and large.usage.prompt_tokens == small.usage.prompt_tokens + 470
        if kind == "llama.cpp":
            with pytest.raises(openai.BadRequestError, match="special tokens"):
                chat.create(model=attached.model_name, messages=show(png(1)))
        if kind == "sglang":  # its cache of images knows no tenants
            attached.shoal("tenant add", "other")
            chat = openai.OpenAI(base_url=attached.url, api_key=attached.shoal("key create", "--tenant", "other").stdout.strip()).chat.completions
            assert chat.create(model=attached.model_name, messages=[{"role": "user", "content": "Hi"}], max_tokens=2).choices
            with pytest.raises(openai.BadRequestError, match="--shared-cache on"):
                chat.create(model=attached.model_name, messages=[{"role": "user", "content": [part(png(1))]}])
