"""The setting chat_template, the built-in templates, and folders with a tiktoken.model."""

import base64
import itertools
import json
import subprocess

import openai
import pytest
import yaml
from tokenizers import Regex, Tokenizer, models, pre_tokenizers, trainers

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.support import scripted_server, tokenizer_kinds
from tests.support.gguf_kinds import KIMI
from tests.support.tokenizer_kinds import run_tool

SHOAL = str(BIN / "shoal")
BOS, EOS = "<｜begin▁of▁sentence｜>", "<｜end▁of▁sentence｜>"
ASKED = [{"role": "user", "content": "Q"}]


def write_tiktoken(folder):
    """Returns the same vocabulary with its trained merges."""
    reference = Tokenizer(models.BPE(ignore_merges=True))
    reference.pre_tokenizer = pre_tokenizers.Sequence([pre_tokenizers.Split(Regex(KIMI), "isolated"),
                                                       pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)])
    reference.train_from_iterator(tokenizer_kinds.texts(200), trainers.BpeTrainer(
        vocab_size=1200, initial_alphabet=pre_tokenizers.ByteLevel.alphabet(), show_progress=False))
    others = itertools.count(256)
    byte_of = {chr(byte if 32 < byte < 127 or (byte > 160 and byte != 173) else next(others)): byte for byte in range(256)}
    (folder / "tiktoken.model").write_bytes(b"".join(
        b"%s %d\n" % (base64.b64encode(bytes(map(byte_of.get, piece))), rank) for piece, rank in reference.get_vocab().items()))
    reference.add_special_tokens(["[BOS]", "<|im_end|>"])
    (folder / "tokenizer_config.json").write_text(json.dumps({
        "tokenizer_class": "TikTokenTokenizer", "bos_token": "[BOS]", "eos_token": "<|im_end|>",
        "added_tokens_decoder": {reference.token_to_id(text): {"content": text, "special": True} for text in ("[BOS]", "<|im_end|>")}}))
    return reference


def test_a_tiktoken_file_gives_the_ids_of_its_merges(tmp_path):
    reference, samples = write_tiktoken(tmp_path), [*tokenizer_kinds.texts(400), "[BOS]a<|im_end|> b"]
    got = run_tool([SHOAL, "tokenize", "--jsonl", str(tmp_path)], [{"id": i, "text": text} for i, text in enumerate(samples)])
    assert [one["ids"] for one in got] == [reference.encode(text).ids for text in samples]
    assert [one["text"] for one in run_tool([SHOAL, "detokenize", "--jsonl", str(tmp_path)], got)] == samples


@pytest.mark.parametrize("text, kind, said", [("YQ== 0\n<html>\n", "TikTokenTokenizer", "line 2: expected"),
                                              ("YQ== 0\nYg== 0\n", "TikTokenTokenizer", "rank 0 is repeated"),
                                              ("YQ== 0\n", "Other", "tokenizer_class")])
def test_a_bad_tiktoken_file_is_refused(tmp_path, text, kind, said):
    (tmp_path / "tiktoken.model").write_text(text)
    (tmp_path / "tokenizer_config.json").write_text(json.dumps({"tokenizer_class": kind}))
    assert said in subprocess.run([SHOAL, "tokenize", tmp_path], input="a", capture_output=True, text=True, check=False).stderr


@pytest.mark.parametrize("family, block, results", [
    ("deepseek_v32", "function_calls", "\n\n<function_results>\n<result>a</result>\n<result>b</result>\n</function_results>\n\n"),
    ("deepseek_v4", "tool_calls", "<｜User｜><tool_result>a</tool_result>\n\n<tool_result>b</tool_result><｜Assistant｜>")])
def test_deepseeks_folders_get_their_format(tmp_path, family, block, results):
    write_tiktoken(tmp_path)
    (tmp_path / "config.json").write_text(json.dumps({"model_type": family}))
    calls = [{"id": name, "function": {"name": name, "arguments": {"x": value}}} for name, value in (("a", "1"), ("b", [1]))]
    messages = [*ASKED, {"role": "assistant", "content": "", "reasoning_content": "R", "tool_calls": calls},
                *({"role": "tool", "tool_call_id": name, "content": name} for name in "ba")]
    plain, agent = (one["text"] for one in run_tool([SHOAL, "render", "--jsonl", str(tmp_path)], [
        {"id": 0, "context": {"add_generation_prompt": True, **context}} for context in (
            {"messages": ASKED, "thinking": False}, {"messages": messages, "thinking": True, "tools": [{"function": {"name": "a"}}]})]))
    assert plain == f"{BOS}<｜User｜>Q<｜Assistant｜></think>"
    assert '\n{"name": "a"}\n' in agent
    assert agent.replace("｜DSML｜", "").endswith(
        f'<｜User｜>Q<｜Assistant｜><think>R</think>\n\n<{block}>\n<invoke name="a">\n<parameter name="x" string="true">1</parameter>\n'
        f'</invoke>\n<invoke name="b">\n<parameter name="x" string="false">[1]</parameter>\n</invoke>\n</{block}>{EOS}{results}<think>')


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    folder = tmp_path_factory.mktemp("templates")
    cluster = Cluster(folder / "cluster", tiny_model, "--coordinators", 1, "--nodes", 1, "--chat-template", "deepseek-v4",
                      "--engine-path", f"vllm={scripted_server.install(folder, 'vllm')}").up()
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


def test_the_setting_is_a_version_that_needs_no_file_afterwards(cluster, tmp_path):
    def prompt_tokens():
        return cluster.client.chat.completions.create(model=cluster.model_name, messages=ASKED, max_tokens=1).usage.prompt_tokens

    assert prompt_tokens() > 30
    file, fleet, source = tmp_path / "own.jinja", tmp_path / "fleet.yaml", '{# "é"\n' + "x" * 60000 + " #}{{ messages[0].content }}"
    file.write_text(source)
    cluster.shoal("model set", cluster.model_name, "--chat-template", file)
    wait_for("the new template", lambda: prompt_tokens() == 1)
    assert "bytes, hash" in cluster.shoal("model show", cluster.model_name).stdout
    export = cluster.shoal("export").stdout
    wanted = yaml.safe_load(export)
    assert wanted["models"][cluster.model_name]["chat_template"] == source
    file.write_text("{{ messages[0].content }}\n1")
    wanted["models"][cluster.model_name]["chat_template"] = str(file)
    for text, tokens in ((yaml.safe_dump(wanted), 3), (export, 1)):
        fleet.write_text(text)
        assert len(cluster.shoal("apply", fleet).stdout) < 2000
        wait_for("the fleet file's template", lambda tokens=tokens: prompt_tokens() == tokens)
        assert "chat_template" not in cluster.shoal("plan", fleet).stdout


@pytest.mark.parametrize("value, said", [("deepseek", "deepseek-v3.2, deepseek-v4"), ("{% for m in messages %}", "line 1"),
                                         ("{{ prompt }}", "never reads `messages`"), ('{"chat_template": "{{ messages }}"}', "JSON")])
def test_a_bad_template_is_refused(cluster, value, said):
    done = cluster.shoal("model set", cluster.model_name, "--chat-template", value, check=False)
    assert done.returncode != 0
    assert said in done.stderr


@pytest.mark.parametrize("family, said", [("other", "no chat template"), ("deepseek_v4", "differs from the publisher's")])
def test_a_model_without_a_template_gets_a_warning(cluster, tmp_path, family, said):
    write_tiktoken(tmp_path)
    (tmp_path / "config.json").write_text(json.dumps({"model_type": family}))
    (tmp_path / "model.safetensors").write_bytes(b"\2\0\0\0\0\0\0\0{}")
    warning = cluster.shoal("model add", tmp_path, "--name", "bare", "--engine", "vllm", "--detach").stderr
    assert "--chat-template" in warning and said in warning
    cluster.shoal("model remove", "bare", "--yes")
