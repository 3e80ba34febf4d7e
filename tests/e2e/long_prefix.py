"""A prefix of 128K tokens that one engine of a fleet computes and the other pulls."""

import json
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.e2e.fleet import KEYS
from tests.support.tiny_model import Shape, TinyModel

TOKENS = 131072
CONTEXT = TOKENS + 16384
ENGINE_OPTIONS = ("--log-level", "debug", "--nice", 0, "--streams", 1, "--context", CONTEXT, "--pool-tokens", CONTEXT, "--speculation", "off")


def write_model(folder: Path) -> Path:
    """It has one layer, so only a prompt's last token attends. It is wide enough for a pull to pay on a fast processor, too."""
    TinyModel(3, Shape(dim=512, layers=1, heads=4, kv_heads=4, head_dim=16, ffn=32, context=CONTEXT)).write(folder / "long.gguf", "Q8_0")
    return folder / "long.gguf"


def pulled_tokens(fleet: Any, meanwhile: Callable[[], object] = lambda: None) -> int:
    """A stream occupies the engine that computed the prompt, so the next request goes to the other. Both must begin alike."""
    def post(**fields: object) -> Any:
        body = {"model": fleet.model_name, "prompt": [10 + i % 251 for i in range(TOKENS + 1)], "temperature": 0, "ignore_eos": True,
                "logprobs": 0, **fields}
        headers = {"Authorization": f"Bearer {KEYS['default']}", "Content-Type": "application/json"}
        return urllib.request.urlopen(urllib.request.Request(f"{fleet.url}/v1/completions", json.dumps(body).encode(), headers), timeout=300)

    with post(max_tokens=CONTEXT - TOKENS - 1, stream=True) as stream:
        computed = next(json.loads(line[5:]) for line in stream if line.startswith(b"data:"))
        meanwhile()
        with post(max_tokens=1) as answer:
            pulled = json.load(answer)
    assert len({one["choices"][0]["logprobs"]["token_logprobs"][0] for one in (computed, pulled)}) == 1
    return int(pulled["usage"]["prompt_tokens_details"]["cached_tokens"])
