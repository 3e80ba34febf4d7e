"""Random embedding models and rerankers, saved and loaded again by sentence-transformers, against a cluster that serves them."""

import json
import random
import shutil
import string

import numpy as np
import pytest
import torch
import transformers
from sentence_transformers import CrossEncoder, SentenceTransformer
from sentence_transformers.sentence_transformer import modules
from tokenizers import pre_tokenizers

from tests.e2e.cluster import Cluster
from tests.e2e.embedders import post

WORDS = ["Cod", "swim", "NORTH", "the", "reef,", "café", "Été", "42", "eel?", "中文", "<Fish>", " "]
PROMPTS = ["query: ", "Find The Fish:", "Instruct: look\nQuery: ", "th", ""]
LETTERS = string.ascii_letters + string.digits + ",?:<>éÉ中文"
FLAGS = {"cls": "cls_token", "max": "max_tokens", "mean": "mean_tokens", "mean_sqrt_len_tokens": "mean_sqrt_len_tokens",
         "weightedmean": "weightedmean_tokens", "lasttoken": "lasttoken"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("state"), tiny_model, "--nodes", 1, "--replicas", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


class Draw(random.Random):
    """Remembers the words by which shoal may refuse what was drawn."""

    def __init__(self, seed):
        super().__init__(seed)
        self.excuses = []

    def chance(self, share, excuse=None):
        happens = self.random() < share
        if happens and excuse:
            self.excuses.append(excuse)
        return happens

    def texts(self):
        return ["a " * self.chance(0.5) + " ".join(self.choices(WORDS, k=count)) + " cod" for count in (1, 3, 30)]


def edit(path, **keys):
    path.write_text(json.dumps(json.loads(path.read_text()) | keys))


def make_tokenizer(draw, family):
    def numbered(pieces):
        return {piece: i for i, piece in enumerate(pieces)}

    specials = ["<s>", "<pad>", "</s>", "<unk>", "<mask>"]
    if family == "bert":
        pieces = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "the", "cod", *LETTERS, *(f"##{letter}" for letter in LETTERS)]
        return transformers.BertTokenizer(vocab=numbered(pieces), do_lower_case=draw.chance(0.5),
                                          strip_accents=draw.choice([None, True, False]))
    if family == "xlm-roberta":
        return transformers.XLMRobertaTokenizer(vocab=[(piece, -draw.uniform(1, 5)) for piece in [*specials, "▁", "▁the", "od", *LETTERS]])
    merges = [("t", "h"), ("th", "e"), ("Ġ", "c"), ("Ġ", "a"), ("o", "d")]
    vocab = numbered([*specials, *sorted(pre_tokenizers.ByteLevel.alphabet()), *map("".join, merges)])
    if family == "roberta":
        return transformers.RobertaTokenizer(vocab=vocab, merges=merges, add_prefix_space=draw.chance(0.3))
    return transformers.Qwen2Tokenizer(vocab=vocab, merges=merges, add_eos_token=draw.chance(0.5))


def make_base(draw, family, kind, folder):
    tokenizer = make_tokenizer(draw, family)
    tokenizer.model_max_length = draw.choice([40, 47, 64])
    if draw.chance(0.3):
        tokenizer.add_tokens(transformers.AddedToken("<Fish>", normalized=draw.chance(0.5)))
    more = {"num_key_value_heads": 1, "head_dim": 16} if family.startswith("qwen") else {"num_labels": 1}
    if family.startswith("qwen") and draw.chance(0.1, "is_causal"):
        more["is_causal"] = False
    if family.startswith("qwen") and draw.chance(0.2, "modality_config"):
        tokenizer.chat_template = "{% for message in messages %}{{ message.role }}: {{ message.content }}\n{% endfor %}"
    config = transformers.AutoConfig.for_model(
        family, vocab_size=len(tokenizer), hidden_size=32, intermediate_size=48, num_hidden_layers=2, num_attention_heads=2,
        max_position_embeddings=66, initializer_range=0.2, pad_token_id=tokenizer.pad_token_id, **more)
    kind.from_config(config).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    prompts = {name: draw.choice([*PROMPTS, f"a{tokenizer.mask_token or tokenizer.eos_token}"])
               for name in ("query", "document", "topic") if draw.chance(0.6)}
    return {"prompts": prompts, "default_prompt_name": draw.choice([None, *prompts])}


def draw_steps(draw, width):
    steps = []
    for _ in range(draw.randrange(4)):
        if draw.chance(0.03, "LayerNorm"):
            steps.append(modules.LayerNorm(width))
        elif draw.chance(0.4):
            steps.append(modules.Normalize() if draw.chance(0.8) else modules.Dropout())
        else:
            name = "Mish" if draw.chance(0.03, "Mish") else draw.choice(["Identity", "Tanh", "Sigmoid", "ReLU", "GELU", "SiLU"])
            inputs, width = width, draw.choice([width, 17, 70])
            steps.append(modules.Dense(inputs, width, draw.chance(0.7), getattr(torch.nn, name)(), use_residual=draw.chance(0.3)))
    return steps


def make_embedder(draw, base, folder):
    family = draw.choice(["bert", "bert", "roberta", "xlm-roberta", "qwen2", "qwen3"])
    options = make_base(draw, family, transformers.AutoModel, base)
    modes = draw.sample(list(FLAGS), 1 + draw.chance(0.05, "pooling_mode"))
    if family.startswith("qwen") and not draw.chance(0.1, "last-token pooling"):
        modes = ["lasttoken"]
    pooling = modules.Pooling(32, modes, include_prompt=draw.chance(0.5))
    steps = [modules.Transformer(str(base), do_lower_case=draw.chance(0.15)), pooling, *draw_steps(draw, 32 * len(modes))]
    model = SentenceTransformer(modules=steps, truncate_dim=draw.choice([None, None, 12]), **options)
    model.save(str(folder), create_model_card=False)
    if draw.chance(0.5):  # as older releases wrote it
        flags = {f"pooling_mode_{flag}": mode in modes for mode, flag in FLAGS.items()}
        (folder / "1_Pooling/config.json").write_text(
            json.dumps({"word_embedding_dimension": 32, "include_prompt": pooling.include_prompt, **flags}))


def make_reranker(draw, base, folder):
    options = make_base(draw, draw.choice(["bert", "roberta", "xlm-roberta"]), transformers.AutoModelForSequenceClassification, base)
    name = "Softplus" if draw.chance(0.1, "Softplus") else draw.choice(["Identity", "Sigmoid", "Tanh", "ReLU"])
    if draw.chance(0.3):  # as older releases wrote it
        edit(shutil.copytree(base, folder) / "config.json", sbert_ce_default_activation_function=f"torch.nn.{name}")
    else:
        CrossEncoder(str(base), activation_fn=getattr(torch.nn, name)(), **options).save(str(folder), create_model_card=False)


def ask(cluster, path, folder, **body):
    answer = post(cluster, path, model=folder.name, truncate_prompt_tokens=-1, **body)
    assert "error" not in answer and not answer["ignored"], answer
    return answer


def scores(answer):
    return [row["relevance_score"] for row in sorted(answer["results"], key=lambda row: row["index"])]


def load_as_saved(folder):
    """do_lower_case is saved only as a normalizer in tokenizer.json, which transformers drops on loading. shoal keeps it, since
    the model was trained with it."""
    if '"Lowercase"' in (folder / "tokenizer.json").read_text():
        folder = shutil.copytree(folder, folder.with_name("lowered"))
        edit(folder / "sentence_bert_config.json", do_lower_case=True)
    return SentenceTransformer(str(folder))


def compare_vectors(draw, cluster, folder):
    model, texts = load_as_saved(folder), draw.texts()
    for name in [None, *model.prompts]:
        normalize, dimensions = draw.chance(0.5), draw.choice([None, None, 9])
        want = model.encode(texts, prompt_name=name, normalize_embeddings=normalize, truncate_dim=dimensions)
        answer = ask(cluster, "/embeddings", folder, input=texts, prompt_name=name, normalize=normalize, dimensions=dimensions)
        np.testing.assert_allclose([row["embedding"] for row in answer["data"]], want, atol=2e-4, err_msg=f"{name} {texts}")
    want = model.similarity(model.encode_query(texts[0]), model.encode_document(texts))[0]
    np.testing.assert_allclose(scores(ask(cluster, "/rerank", folder, query=texts[0], documents=texts)), want, atol=2e-4)


def compare_scores(draw, cluster, folder):
    model, texts = CrossEncoder(str(folder)), draw.texts()
    for query in draw.texts():
        name = draw.choice([None, *model.prompts])
        want = model.predict([(query, text) for text in texts], prompt_name=name)
        answer = ask(cluster, "/rerank", folder, query=query, documents=texts, prompt_name=name)
        np.testing.assert_allclose(scores(answer), want, atol=2e-4, err_msg=f"{name} {query} {texts}")


def test_equal_numbers_or_a_refusal_by_name(cluster, tmp_path, seed):
    draw, folder = Draw(seed), tmp_path / f"seed{seed}"
    torch.manual_seed(seed)
    make, compare = (make_reranker, compare_scores) if draw.chance(0.25) else (make_embedder, compare_vectors)
    make(draw, tmp_path / "base", folder)
    if make is make_embedder and draw.chance(0.5):  # as older releases wrote it
        (folder / "sentence_bert_config.json").write_text(
            json.dumps({"max_seq_length": draw.choice([None, 36, 60]), "do_lower_case": draw.chance(0.5)}))
    if draw.chance(0.15):
        edit(folder / "tokenizer_config.json", truncation_side="left")
    added = cluster.shoal("model add", folder, "--kv-type", "f32", check=False)
    try:
        if added.returncode == 0:
            compare(draw, cluster, folder)
        else:
            assert any(excuse in added.stderr for excuse in draw.excuses), added.stderr
    finally:
        cluster.shoal("model remove", folder.name, "--yes", check=False)
