"""Causal models, their tokenizers and PEFT adapters: shoal gives transformers' numbers, or refuses by name.

Only an option that is known here as unsupported may be refused, and nothing may cause a warning.
"""

import copy
import json
import random
import subprocess

import numpy as np
import peft
import pytest
import tokenizers
import torch
import transformers

from tests.e2e.cluster import BIN
from tests.support import families

VOCABULARY, TOKENS = 272, 40
FAMILIES = [name for name in families.MODELS if name not in ("gpt-oss-mxfp4", "kimi-k2", "llama-yarn-scaled", "llama-dynamic")]
TEMPLATE = "{{ bos_token }}{% for m in messages %}<turn> {{ m.content }} {{ eos_token }} <tool> x{% endfor %}"

# Each applies to the families whose configuration class has it.
OPTIONS = {
    "attention_bias": [True, False], "rms_norm_eps": [1e-6, 1e-5, 1e-2], "sliding_window": [3, 17, 64],
    "use_sliding_window": [True, False], "max_window_layers": [0, 1, 9], "hidden_act": ["silu", "gelu_pytorch_tanh"],
    "final_logit_softcapping": [None, 3.0], "query_pre_attn_scalar": [7, 64], "norm_topk_prob": [True, False],
    "num_experts_per_tok": [1, 2], "decoder_sparse_step": [1, 2], "first_k_dense_replace": [0, 2], "n_shared_experts": [1, 2],
    "q_lora_rank": [None, 12], "rope_interleave": [True, False], "routed_scaling_factor": [1.0, 3.0], "swiglu_limit": [1.0, 7.0],
    "residual_multiplier": [0.3, 1.0], "logits_scaling": [0.5, 1.0], "attention_k_eq_v": [True, False],
    "use_double_wide_mlp": [True, False], "linear_conv_kernel_dim": [2, 4], "linear_num_key_heads": [1, 2], "pretraining_tp": [2],
}
# The class's default must be shoal's, too.
OMITTED = ["rms_norm_eps", "rope_theta", "hidden_act", "hidden_activation", "norm_topk_prob", "routed_scaling_factor", "sliding_window",
           "query_pre_attn_scalar", "attention_multiplier", "logits_scaling", "rope_local_base_freq", "no_rope_layers", "layer_types"]
ROPES = [
    {"rope_type": "default"}, {"type": "linear", "factor": 3.0}, {"rope_type": "dynamic", "factor": 2.0},
    {"rope_type": "llama3", "factor": 8.0, "low_freq_factor": 1.0, "high_freq_factor": 4.0, "original_max_position_embeddings": 32},
    {"rope_type": "yarn", "factor": 4.0}, {"rope_type": "yarn", "factor": 4.0, "attention_factor": 0.8, "truncate": False},
    {"rope_type": "yarn", "factor": 16.0, "original_max_position_embeddings": 64, "mscale": 0.7, "mscale_all_dim": 1.3, "beta_fast": 8},
]
# The word that a refusal must have, and the options.
UNSUPPORTED_MODELS = [("is_causal", {"is_causal": False}), ("hidden_act", {"hidden_act": "relu"}), ("bias", {"mlp_bias": True})]
UNSUPPORTED_ADAPTERS = [
    ("use_dora", {"use_dora": True}), ("lora_bias", {"lora_bias": True}), ("modules_to_save", {"modules_to_save": ["lm_head"]}),
    ("lm_head", {"target_modules": ["lm_head"]}), ("embed_tokens", {"target_modules": ["embed_tokens"]}),
    ("init_lora_weights", {"init_lora_weights": "olora"}), ("alpha_pattern", {"alpha_pattern": {"(?!q)._proj": 3}})]
PATTERNS = ["o_proj", r".*\.1\..*(q|v|down)_proj$", r"layers\.[02]\.\w+\.[^.]+", r"^model\..*?\d{1,2}\.mlp.*", "(?:gate_)?up_proj", "proj"]


def shoal(*words, given):
    return subprocess.run([BIN / "shoal", *map(str, words)], input=given, capture_output=True, text=True, check=False)


def edit(path, change):
    content = json.loads(path.read_text())
    change(content)
    path.write_text(json.dumps(content))


def draw_rope(rng, text):
    rope = dict(rng.choice(ROPES))
    if text["model_type"] == "mixtral":
        text["head_dim"] = 10  # its class can't scale rotations without one
    for key in ("rope_scaling", "rope_parameters", "rope_theta"):
        text.pop(key, None)
    for place in rng.sample([text, rope], rng.randint(1, 2)):
        place["rope_theta"] = rng.choice([100.0, 3000.0, 5e5])
    if rng.random() < 0.2:
        text["original_max_position_embeddings"] = 16
    text["rope_scaling" if text["model_type"] == "gemma3_text" else rng.choice(["rope_scaling", "rope_parameters"])] = rope


def draw_config(rng, family, refusable):
    config = copy.deepcopy(families.common(families.MODELS[family]))
    text = config.get("text_config", config)
    usual = transformers.AutoConfig.for_model(text["model_type"]).to_dict()
    text |= {key: VOCABULARY for key in text if key.startswith("vocab_size")}
    text |= {key: rng.choice(values) for key, values in OPTIONS.items() if key in usual and rng.random() < 0.35}
    config["tie_word_embeddings"] = text["tie_word_embeddings"] = rng.random() < 0.5
    if family.startswith("phi3"):
        text["original_max_position_embeddings"] = 16  # the text is longer, so both take the long factors
    elif text is config and rng.random() < 0.7:
        draw_rope(rng, text)
    for key in OMITTED:
        if rng.random() < 0.15 and not (key == "layer_types" and text.get("num_kv_shared_layers")):
            text.pop(key, None)
    is_latent, is_recurrent = "kv_lora_rank" in text, family.startswith("qwen35")
    refusable += [word for word, applies in (
        ("bias", (is_latent or is_recurrent) and text.get("attention_bias")),
        ("rms_norm_eps", is_latent and text.get("rms_norm_eps", 0) >= 1e-4),
        ("hidden_act", is_recurrent and text.get("hidden_act", "silu") != "silu")) if applies]
    word, options = rng.choice(UNSUPPORTED_MODELS)
    if rng.random() < 0.08 and options.keys() <= {"is_causal", *usual}:
        refusable.append(word)
        text |= options
    return config


def write_model(rng, config, folder):
    """Returns the model as transformers reads it back."""
    folder.mkdir()
    (folder / "config.json").write_text(json.dumps(config))
    kind = getattr(transformers, config["architectures"][0])
    model = kind(transformers.AutoConfig.from_pretrained(folder)).float()
    if rng.random() < 0.3:  # a head of its own, whatever the configuration says
        model.lm_head.weight = torch.nn.Parameter(model.lm_head.weight.clone())
    state = model.state_dict()
    norm = 0.0 if config["model_type"].startswith(("gemma3", "qwen3_5")) else 1.0
    shapes = {name: tuple(value.shape) for name, value in state.items() if not families.is_tower(name)}
    for name, array in families.weights(shapes, norm, rng.getrandbits(32)).items():
        state[name].copy_(torch.from_numpy(array) / (4 if "embed_tokens" in name or "q_norm" in name else 1))
    model.to(rng.choice([torch.float32, torch.bfloat16, torch.float16]))
    model.save_pretrained(folder, max_shard_size=rng.choice(["40KB", "1GB"]), save_original_format=rng.random() < 0.7)
    if rng.random() < 0.6:  # as its publisher wrote it
        (folder / "config.json").write_text(json.dumps(config))
    return kind.from_pretrained(folder, dtype=torch.float32, attn_implementation="eager", experts_implementation="eager")


def write_tokenizer(rng, folder):
    """Its tokens and its template go to any of the places where releases of transformers have kept them."""
    alphabet = sorted(tokenizers.pre_tokenizers.ByteLevel.alphabet())
    core = tokenizers.Tokenizer(tokenizers.models.BPE({piece: i for i, piece in enumerate(alphabet)}, []))
    core.pre_tokenizer = tokenizers.pre_tokenizers.ByteLevel(add_prefix_space=False)
    core.decoder = tokenizers.decoders.ByteLevel()
    core.add_tokens([tokenizers.AddedToken(text, special=text != "<tool>", lstrip=rng.random() < 0.3, rstrip=rng.random() < 0.3)
                     for text in ("<s>", "<end>", "<other>", "<turn>", "<tool>")])
    made = transformers.PreTrainedTokenizerFast(tokenizer_object=core, bos_token="<s>", eos_token="<end>", chat_template=TEMPLATE)
    made.save_pretrained(folder, save_jinja_files=rng.random() < 0.5)
    added = json.loads((folder / "tokenizer.json").read_text())["added_tokens"]
    place = rng.choice(["tokenizer.json", "added_tokens_decoder", "added_tokens.json"])
    if place != "tokenizer.json":
        edit(folder / "tokenizer.json", lambda file: file.update(added_tokens=added[:rng.randint(0, 5)]))
    if place == "added_tokens.json":
        (folder / place).write_text(json.dumps({token["content"]: token["id"] for token in added}))
    if place == "added_tokens_decoder":
        listed = {token.pop("id"): token | {"rstrip": rng.random() < 0.3} for token in added}
        edit(folder / "tokenizer_config.json", lambda file: file.update(added_tokens_decoder=listed))
    if rng.random() < 0.5:
        end = rng.choice(["<other>", {"content": "<other>"}])
        (folder / "special_tokens_map.json").write_text(json.dumps({rng.choice(["bos_token", "eos_token"]): end}))


def write_adapter(rng, model, folder, refusable):
    """Returns the model as it was trained: PEFT reads some of its own adapters on DeepSeek back with other targets."""
    linear = [name for name, module in model.named_modules()
              if isinstance(module, torch.nn.Linear) and name != "lm_head" and not families.is_tower(name)]
    stacks = sorted({".".join(name.split(".")[-2:]) for name, _ in model.named_parameters()
                     if name.endswith(("experts.gate_up_proj", "experts.down_proj", ".gate.weight", ".router.weight"))
                     and name.removesuffix(".weight") not in linear})
    options = {"r": rng.choice([1, 4, 17]), "lora_alpha": rng.choice([2, 5.5]), "use_rslora": rng.random() < 0.3,
               "target_modules": rng.choice(["all-linear", linear, rng.sample(linear, 5)]),
               "target_parameters": rng.sample(stacks, rng.randint(0, len(stacks))) or None,
               "init_lora_weights": rng.choice([True, False, "gaussian"]),
               "rank_pattern": {key: rng.randint(1, 9) for key in rng.sample(PATTERNS, rng.randint(0, 2))},
               "alpha_pattern": {key: rng.randint(1, 9) for key in rng.sample(PATTERNS, rng.randint(0, 3))}}
    if rng.random() < 0.15 and not stacks:
        word, more = rng.choice(UNSUPPORTED_ADAPTERS)
        refusable.append(word)
        options = {"r": 2, "target_modules": linear[:2], **more}
    adapted = peft.get_peft_model(model, peft.LoraConfig(task_type="CAUSAL_LM", **options))
    dtype = rng.choice([torch.float32, torch.bfloat16])
    for name, parameter in adapted.named_parameters():
        if "lora_" in name:
            parameter.data = parameter.data.normal_(0, 0.12).to(dtype)
    adapted.save_pretrained(folder)
    return adapted.float()


def compare(rng, model, folder, refusable, *options):
    """False: it was refused."""
    ids = [rng.randrange(2, 256) for _ in range(TOKENS)]
    body = {"model": str(folder), "prompt": ids, "echo": True, "logprobs": 0, "max_tokens": 0}
    done = shoal("run", folder, "--jsonl", "--kv-type", "f32", "--threads", 1, *options,
                 given=json.dumps({"custom_id": "a", "method": "POST", "url": "/v1/completions", "body": body}))
    if done.returncode != 0:
        assert done.returncode > 0 and any(word in done.stderr for word in refusable), done.stderr
        return False
    with torch.no_grad():
        right = model.eval()(input_ids=torch.tensor([ids])).logits[0].log_softmax(-1)[range(TOKENS - 1), ids[1:]]
    got = json.loads(done.stdout)["response"]["body"]["choices"][0]["logprobs"]["token_logprobs"][1:]
    np.testing.assert_allclose(got, right.numpy(), atol=2e-3, err_msg=f"{folder} {options}")
    assert "Warning" not in done.stderr, done.stderr
    return True


@pytest.mark.filterwarnings("ignore")
def test_a_model_and_its_adapter_give_the_libraries_logprobs(seed, tmp_path):
    rng, refusable = random.Random(seed), []
    torch.manual_seed(seed)
    family = FAMILIES[seed % len(FAMILIES)]
    folder, adapter = tmp_path / family, tmp_path / "adapter"
    model = write_model(rng, draw_config(rng, family, refusable), folder)
    write_tokenizer(rng, folder)
    if compare(rng, model, folder, refusable):
        compare(rng, write_adapter(rng, model, adapter, refusable), folder, refusable, "--adapter", adapter)


def test_a_chat_gets_the_librarys_tokens(seed, tmp_path):
    write_tokenizer(random.Random(seed), tmp_path)
    messages = [{"role": "user", "content": "Name a fish."}]
    text = shoal("render", tmp_path, given=json.dumps({"messages": messages})).stdout
    done = shoal("tokenize", tmp_path, "--jsonl", "--no-special", given=json.dumps({"id": "a", "text": text}))
    right = transformers.AutoTokenizer.from_pretrained(tmp_path).apply_chat_template(messages, return_dict=False)
    assert json.loads(done.stdout)["ids"] == right
