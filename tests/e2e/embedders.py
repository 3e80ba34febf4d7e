"""Small embedding models, and requests to them."""

import json
import shutil
import subprocess
import sys
import urllib.error
import urllib.request

import pytest

from tests.e2e.cluster import ROOT

ENCODERS = ROOT / "tests/unit/worker/encoders"  # each letter is a token; bert has 36 dimensions
MODEL_FILE = "config_sentence_transformers.json"
PROMPTS = {MODEL_FILE: {"prompts": {"query": "ask ", "document": "tell "}, "default_prompt_name": "document"}}
TEXTS = ["A shoal of fish turns at once.", "The reef is dark in the evening.", "def turn(shoal, angle): return angle"]


def make(folder, files, steps=("Pooling",), base="bert"):
    """A copy of an encoder that tells upper from lower case, with other files."""
    shutil.copytree(ENCODERS / base, folder, ignore=shutil.ignore_patterns("expected.*"))
    modules = [{"path": f"{i}_{step}" if i else "", "type": f"sentence_transformers.models.{step}"}
               for i, step in enumerate(["Transformer", *steps])]
    tokenizer = json.loads((folder / "tokenizer.json").read_text()) | {"normalizer": None}
    for name, content in {"modules.json": modules, "tokenizer.json": tokenizer, **files}.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(json.dumps(content))
    return folder


def post(cluster, path, **body):
    """The answer or the error, with the ignored fields."""
    request = urllib.request.Request(cluster.url + path, json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {cluster.api_key}", "Content-Type": "application/json"})
    try:
        answer = urllib.request.urlopen(request, timeout=60)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        return json.load(answer) | {"ignored": answer.headers["x-shoal-ignored"]}


def embed(cluster, model, text, **fields):
    answer = post(cluster, "/embeddings", model=model, input=text, **fields)
    assert "data" in answer, answer
    return answer["data"][0]["embedding"]


def warnings(cluster):
    return "".join(row.get("reason") or "" for row in cluster.rows("router").values())


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    """A folder as sentence-transformers writes it."""
    folder = tmp_path_factory.mktemp("model") / "embedder"
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", folder, "--type", "F32", "--seed", "5"],
                   check=True, stdout=subprocess.DEVNULL)
    (folder / "1_Pooling").mkdir()
    kind = "sentence_transformers.models"
    (folder / "modules.json").write_text(json.dumps([
        {"idx": 0, "name": "0", "path": "", "type": f"{kind}.Transformer"},
        {"idx": 1, "name": "1", "path": "1_Pooling", "type": f"{kind}.Pooling"},
        {"idx": 2, "name": "2", "path": "2_Normalize", "type": f"{kind}.Normalize"}]))
    (folder / "1_Pooling/config.json").write_text(json.dumps(
        {"word_embedding_dimension": 64, "pooling_mode_mean_tokens": False, "pooling_mode_lasttoken": True}))
    return folder
