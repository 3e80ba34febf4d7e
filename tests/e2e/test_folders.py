"""Promise: whatever a Hugging Face folder says is followed, harmless, or named. tests/differential compares with transformers."""

import json
import subprocess

import pytest

from tests.e2e.cluster import BIN
from tests.e2e.family_models import NAMES, logprobs, with_tokenizer
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import CORPUS, Shape, TinyModel

MODEL = TinyModel(3, Shape(padding=4))
FREE_ID = MODEL.vocab - 4
YARN = {"rope_type": "yarn", "factor": 4.0}


def amend(folder, **files):
    """Adds keys to the JSON files of these names."""
    for name, keys in files.items():
        path = folder / f"{name}.json"
        path.write_text(json.dumps((json.loads(path.read_text()) if path.exists() else {}) | keys))
    return folder


def tiny(folder, **files):
    MODEL.write(folder)
    return amend(folder, **files)


def shoal(*words, given="", check=True):
    return subprocess.run([BIN / "shoal", *words], input=given, capture_output=True, text=True, check=check)


def shown(folder):
    return json.loads(shoal("show", folder, "-o", "json").stdout)


def ids_of(folder, text):
    return json.loads(shoal("tokenize", folder, "--jsonl", given=json.dumps({"id": 1, "text": text})).stdout)["ids"]


@pytest.mark.long
def test_no_family_has_findings(tmp_path):
    for name in NAMES:
        facts = shown(with_tokenizer(name, tmp_path / name))
        assert (facts["refused"], facts["warnings"]) == (None, []), name


@pytest.mark.parametrize("files, words", [
    ({"config": {"clip_qkv": 8, "unset": None, "rope_scaling": {"ramp": 2}}}, "ramp"),
    ({"config": {"auto_map": {"AutoModel": "own.Model"}}}, "does not apply auto_map"),
    ({"generation_config": {"num_beams": 1, "min_length": 5, "suppress_tokens": []}}, "does not apply min_length,"),
    ({"tokenizer_config": {"eos_token": "<none>"}}, "eos_token <none>"),
    ({"tokenizer_config": {"added_tokens_decoder": {"9": {"content": "<taken>"}}}}, "first at id 9"),
    ({"sentence_bert_config": {"stem": True}}, "sentence_bert_config.json: unknown settings are ignored: stem"),
    ({"steering_config": {}}, "unknown file steering_config.json"),
    ({"adapter_config": {}}, "also has a LoRA adapter"),
])
def test_what_is_not_followed_is_a_warning(tmp_path, files, words):
    facts = shown(tiny(tmp_path, **files))
    assert facts["refused"] is None and len(facts["warnings"]) == 1 and words in facts["warnings"][0]
    assert words in shoal("show", tmp_path).stderr


@pytest.mark.parametrize("key", ["suppress_tokens", "begin_suppress_tokens"])
def test_suppressed_tokens_are_refused(tmp_path, key):
    done = shoal("run", tiny(tmp_path, generation_config={key: [5]}), "--max-tokens", "1", "a", check=False)
    assert done.returncode != 0 and key in done.stderr and "logit_bias" in done.stderr


def test_one_file_beside_shards_is_refused(tmp_path):
    MODEL.write(tmp_path, shards=2)
    assert shown(tmp_path)["refused"] is None
    assert "two sets of weights" in shown(tiny(tmp_path))["refused"]


@pytest.mark.parametrize("files, words", [({"tokenizer_config": {"chat_template": "{{ messages }}"}}, "chat template differs"),
                                          ({"generation_config": {"temperature": 0.3}}, "generation_config.json differs"),
                                          ({"generation_config": {"eos_token_id": 7}}, "generation_config.json differs")])
def test_an_adapter_is_refused_unless_its_requests_are_prepared_as_its_bases(tmp_path, files, words):
    def run():
        return shoal("run", base, "--adapter", adapter, "--max-tokens", "1", "a", check=False)

    base, adapter = tiny(tmp_path / "base"), TinyAdapter(MODEL).write(tmp_path / "adapter")
    for name in ("tokenizer_config.json", "generation_config.json"):
        (adapter / name).write_bytes((base / name).read_bytes())
    assert run().returncode == 0
    amend(adapter, **files)
    done = run()
    assert done.returncode != 0 and words in done.stderr


@pytest.mark.parametrize("family, key, value", [("qwen3", "is_causal", False), ("qwen35", "hidden_act", "gelu_pytorch_tanh"),
                                                ("deepseek3", "topk_method", "greedy"), ("glm4-flash", "rms_norm_eps", 0.01)])
def test_other_arithmetic_is_refused(tmp_path, family, key, value):
    assert key in shown(amend(with_tokenizer(family, tmp_path), config={key: value}))["refused"]


@pytest.mark.parametrize("family, spelling, meaning", [
    ("mistral", {"tie_word_embeddings": True}, {}),
    ("mistral", {"rope_scaling": {"rope_type": "default", "rope_theta": 50}}, {"rope_theta": 50}),
    ("mistral", {"rope_scaling": YARN, "original_max_position_embeddings": 16},
     {"rope_scaling": YARN | {"original_max_position_embeddings": 16}}),
    ("smollm3", {"use_sliding_window": True, "sliding_window": 4},
     {"sliding_window": 4, "layer_types": [f"{'sliding' if i == 3 else 'full'}_attention" for i in range(5)]}),
    ("qwen3-moe", {"use_sliding_window": True, "sliding_window": 4, "max_window_layers": 3},
     {"use_sliding_window": True, "sliding_window": 4}),
])
def test_a_configuration_means_what_it_does_in_transformers(tmp_path, family, spelling, meaning):
    assert (logprobs(amend(with_tokenizer(family, tmp_path / "a"), config=spelling))
            == logprobs(amend(with_tokenizer(family, tmp_path / "b"), config=meaning)))


@pytest.mark.parametrize("files", [{"tokenizer_config": {"added_tokens_decoder": {FREE_ID: {"content": "<new>", "special": True}}}},
                                   {"added_tokens": {"<new>": FREE_ID}}])
def test_tokens_are_added_from_other_files(tmp_path, files):
    assert ids_of(tiny(tmp_path, **files), "<new>") == [FREE_ID]


def test_a_template_and_its_tokens_come_from_older_files(tmp_path):
    tiny(tmp_path, tokenizer_config={"chat_template": None}, chat_template={"chat_template": "{{ bos_token }}{{ eos_token }}"},
         special_tokens_map={"bos_token": "<|im_end|>", "eos_token": {"content": "<|im_start|>"}})
    assert shoal("render", tmp_path, given='{"messages": []}').stdout == "<|im_end|><|im_start|>"


def test_a_template_gets_all_named_tokens_also_after_quantizing(tmp_path):
    folder = tiny(tmp_path / "tiny", tokenizer_config={"sep_token": "<|im_end|>", "pad_token": {"content": "<|endoftext|>"},
                                                       "chat_template": "a{{ sep_token }}b{{ pad_token }}{{ mask_token is defined }}"})
    (tmp_path / "text.txt").write_text(CORPUS[:400])
    shoal("quantize", folder, "--type", "F32", "-o", tmp_path / "tiny.gguf", "--eval-text", tmp_path / "text.txt")
    for model in (folder, tmp_path / "tiny.gguf"):
        assert shoal("render", model, given='{"messages": []}').stdout == "a<|im_end|>b<|endoftext|>False"


@pytest.mark.parametrize("kind, wanted", [("BertTokenizer", 1), ("PreTrainedTokenizerFast", 2)])
def test_berts_class_decides_the_case(tmp_path, kind, wanted):
    model = {"vocab": {"[UNK]": 0, "cod": 1, "Cod": 2}, "unk_token": "[UNK]", "max_input_chars_per_word": 9}  # old files have no type
    amend(tmp_path, tokenizer={"model": model, "normalizer": {"type": "BertNormalizer", "lowercase": False}},
          tokenizer_config={"tokenizer_class": kind, "do_lower_case": True})
    assert ids_of(tmp_path, "Cod") == [wanted]
