"""Small models of each family, and their log probabilities."""

import json
import shutil
import subprocess
import sys

from tests.e2e.cluster import BIN, ROOT

sys.path.insert(0, str(ROOT / "tests/support"))
import families  # noqa: E402
from tiny_model import Shape, TinyModel  # noqa: E402

FOLDERS = ROOT / "tests/unit/worker/families"
NAMES = [name for name in families.MODELS if not name.startswith("llama-")]  # those differ only in their rotation


def logprobs(model, *options):
    """Of a prompt, and of tokens that are decoded one by one."""
    body = {"model": str(model), "prompt": [2 + i * i % 43 for i in range(24)], "echo": True, "logprobs": 0, "max_tokens": 3,
            "temperature": 0, "ignore_eos": True}
    done = subprocess.run([BIN / "shoal", "run", model, "--jsonl", "--kv-type", "f32", *map(str, options or ("--threads", 1))],
                          input=json.dumps({"custom_id": "a", "method": "POST", "url": "/v1/completions", "body": body}),
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["response"]["body"]["choices"][0]["logprobs"]["token_logprobs"][1:]


def with_tokenizer(name, folder):
    TinyModel(1, Shape(alphabet=27, merges=10)).write(folder)
    for file in ("config.json", "model.safetensors"):
        shutil.copy(FOLDERS / name / file, folder)
    return folder
