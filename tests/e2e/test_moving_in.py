"""A team moves in from `vllm serve`, with its command line and its clients. The server is the scripted one."""

import json
import re
from pathlib import Path

import openai
import pytest
import yaml

from tests.e2e.cluster import BIN, Cluster
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel

TEMPLATE = "{{ sign }}{% if thinking %}§{% endif %}{% for message in messages %}{{ message.content }}{% endfor %}"
REPLIES = {"§": "<think>hm</think>yes", "☀": "sunny"}
THINK = {"thinking": {"type": "enabled"}}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    """Two nodes with four stand-in GPUs each."""
    folder = tmp_path_factory.mktemp("moving-in")
    (folder / "chat.jinja").write_text(TEMPLATE)
    (folder / "vllm.yaml").write_text("tensor_parallel_size: 4\nenforce-eager: true\nenable-prefix-caching: false\ntrust-remote-code: false\n"
                                      "served-model-name: [chat, org/chat]\ndefault-chat-template-kwargs: {sign: ☀}\nport: 9\n")
    scripted_server.script(folder, replies=REPLIES)
    cluster = Cluster(folder / "state", tiny_model, "--coordinators", 1, "--replicas", 1, "--device", "cuda", "--engine", "vllm",
                      "--engine-path", f"vllm={scripted_server.install(folder, 'vllm')}", "--", "-tp", 2, "--max_model_len", 2048,
                      "--config", folder / "vllm.yaml", "--chat-template", folder / "chat.jinja", "--reasoning-parser", "qwen3")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOAL_MODULES", str(folder))
        patch.setenv("LD_LIBRARY_PATH", str(BIN.parent / "stand-ins/driver"))
        patch.setenv("no_proxy", "example.org,127.0.0.1")
        cluster.up()
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


def chat(cluster, more=None, model="chat", text="?", **fields):
    return cluster.client.chat.completions.create(model=model, messages=[{"role": "user", "content": text}],
                                                  extra_body=more, **fields)


def of_server(cluster, job, file):
    log, = cluster.folder.glob(f"*/jobs/{job}/engine.log")
    return Path("/proc", re.findall(r"server_pid=(\d+)", log.read_text())[-1], file).read_text().split("\0")


def test_the_flags_take_effect_and_outlast_further_ups(cluster):
    assert chat(cluster).choices[0].message.content == "sunny"
    before = cluster.shoal("export").stdout
    model = yaml.safe_load(before)["models"][cluster.model_name]
    assert (model["layout"]["tp"], model["aliases"]) == (2, ["chat", "org/chat"])
    assert model["engine_args"] == ["--max-model-len=2048", "--enforce-eager", "--no-enable-prefix-caching"]
    said = " ".join(cluster.shoal("up", *cluster.options).stderr.split())
    assert "--tensor-parallel-size becomes --layout tp=2" in said and "--port dropped" in said
    assert cluster.shoal("export").stdout == before
    cluster.shoal("up", "--engine", "vllm", "--replicas", 2)
    assert yaml.safe_load(cluster.shoal("export").stdout)["models"][cluster.model_name] == model | {"replicas": 2}


def test_the_server_calls_itself_without_a_proxy(cluster):
    assert "no_proxy=example.org,127.0.0.1,127.0.0.1,localhost" in of_server(cluster, "tiny_1", "environ")


def test_a_fleet_file_is_translated_and_a_name_has_one_owner(cluster, tmp_path):
    fleet, file = yaml.safe_load(cluster.shoal("export").stdout), tmp_path / "fleet.yaml"
    model = fleet["models"][cluster.model_name]
    model["engine_args"] += ["-tp", "4", "--served-model-name", "third", cluster.model_name, "--tool-call-parser=glm45"]
    model["weight"] = 1  # with which it would share an alias
    file.write_text(yaml.safe_dump(fleet))
    assert "overruled by shoal's own setting tp" in cluster.shoal("apply", file, "--yes").stderr
    stored = yaml.safe_load(cluster.shoal("export").stdout)["models"][cluster.model_name]
    assert (stored["aliases"][2:], stored["tool_calls"], len(stored["engine_args"])) == (["third"], "glm", 3)
    cluster.shoal("plan", file, "--prune")  # ends with 3 if there are changes
    cluster.shoal("model set", cluster.model_name, "--", *stored["engine_args"], "--served-model-name=fourth")
    assert chat(cluster, model="fourth").choices[0].message.content == "sunny"

    fleet["models"] = {"other": {"path": str(cluster.model), "engine": "vllm", "engine_args": ["--served-model-name=chat"]}}
    file.write_text(yaml.safe_dump(fleet))
    for words in ("plan", file), ("model add", cluster.model, "--name", "other", "--engine", "vllm", "--", "--served-model-name", "chat"):
        assert f"chat belongs to the model {cluster.model_name}" in cluster.shoal(*words, check=False).stderr


@pytest.mark.parametrize("more, thoughts, content", [({}, "hm", "yes"), ({"include_reasoning": False}, "", "yes"),
                                                     ({"separate_reasoning": False}, "", REPLIES["§"])])
def test_thoughts_have_both_names_unless_they_are_unwanted(cluster, more, thoughts, content):
    whole = [chat(cluster, THINK | more).choices[0].message.to_dict()]
    for parts in whole, [chunk.choices[0].delta.to_dict() for chunk in chat(cluster, THINK | more, stream=True)]:
        texts = ["".join(part.get(name) or "" for part in parts) for name in ("reasoning", "reasoning_content", "content")]
        assert texts == [thoughts, thoughts, content]
    response = cluster.client.responses.create(model="chat", input="§", store=False, extra_body=more)
    assert [item.type for item in response.output] == ["reasoning"] * bool(thoughts) + ["message"]


def test_fields_are_honoured_or_refused(cluster):
    assert re.fullmatch("[0-9]{3}", chat(cluster, {"regex": "[0-9]{3}", "reasoning_format": "none"}).choices[0].message.content)
    assert chat(cluster, {"no_stop_trim": True, "add_special_tokens": False}, stop="nn").choices[0].message.content == "sunn"
    choice = chat(cluster, {"return_tokens_as_token_ids": True, "return_token_ids": True}, logprobs=True).choices[0]
    assert choice.logprobs.content[0].token == f"token_id:{choice.token_ids[0]}"
    schema = {"type": "json_schema", "json_schema": {"name": "a", "schema": {"const": 7}}}
    assert json.loads(cluster.client.completions.create(model="chat", prompt="?", extra_body={"response_format": schema}).choices[0].text) == 7
    for name, value in {"chat_template": "a", "logprob_token_ids": [1], "vllm_xargs": {"a": 1}, "lora_path": "a", "watermarking": True,
                        "allowed_token_ids": [5], "bad_words": ["no"]}.items():
        with pytest.raises(openai.BadRequestError, match=name):
            chat(cluster, {name: value})
        chat(cluster, {name: type(value)()})


@pytest.mark.parametrize("length, top, max_tokens", [(5, 1, 0), (5, 0, 2), (1, 1, 1), (1200, 20, 1)])
def test_a_prompt_is_scored(cluster, length, top, max_tokens):
    answer = cluster.client.completions.create(model="chat", prompt=[300] * length, echo=True, logprobs=top, max_tokens=max_tokens)
    scores = answer.choices[0].logprobs
    assert scores.token_logprobs == [None, *range(-1, -length, -1), *[-0.5] * max_tokens]
    assert all(max(tops, key=tops.get) == "A" and len(tops) == top + 1 for tops in scores.top_logprobs[1:length] if top)
    assert (answer.usage.prompt_tokens, answer.usage.prompt_tokens_details.cached_tokens) == (length, 0)


@pytest.mark.parametrize("name, flag", [("dp", "--data-parallel-size=2"), ("tp", "--tensor-parallel-size=2")])
def test_one_server_spans_two_nodes(cluster, tmp_path, name, flag):
    TinyModel().write_hf(tmp_path)
    config = tmp_path / "config.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"num_local_experts": 4}))
    cluster.shoal("model add", tmp_path, "--name", name, "--engine", "vllm", "--layout", f"{name}=2,nodes=2")
    assert chat(cluster, model=name, text="☀").choices[0].message.content == "sunny"
    for stage in 0, 1:
        words = of_server(cluster, f"{name}_1.s{stage}", "cmdline")
        assert {flag, "--nnodes=2", f"--node-rank={stage}"} <= set(words) and "--pipeline-parallel-size=2" not in words
        assert any(re.fullmatch(r"CUDA_VISIBLE_DEVICES=\d", one) for one in of_server(cluster, f"{name}_1.s{stage}", "environ"))


@pytest.mark.long
def test_a_dense_model_has_no_use_for_dp_over_nodes(tmp_path):
    TinyModel().write_hf(tmp_path / "dense")
    with pytest.raises(AssertionError, match="shoal up: .*this model is dense"):
        Cluster(tmp_path / "state", tmp_path / "dense", "--coordinators", 1, "--engine", "vllm", "--layout", "dp=2,nodes=2",
                "--engine-path", f"vllm={scripted_server.install(tmp_path, 'vllm')}").up().down()
