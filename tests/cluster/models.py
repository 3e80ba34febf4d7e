"""The files that scripts find in /models."""

import json
import sys
from pathlib import Path

from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import Shape, TinyModel


def write(folder: Path) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    for seed, name in enumerate("abcd", 1):
        TinyModel(seed).write(folder / f"{name}.gguf")
    TinyModel(1, Shape(dim=96, heads=6)).write(folder / "wide.gguf")  # the adapters don't fit it
    TinyModel(6).write(folder / "worse.gguf")  # engines know it by its name
    TinyModel(5).write_hf(folder / "eyes")
    config = folder / "eyes/config.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"vision_config": {}}))
    (folder / "eyes/chat_template.jinja").write_text(
        "{% for m in messages %}{% for p in m.content %}{{ '<|endoftext|>' if p.type == 'image' else p.text }}{% endfor %}{% endfor %}")
    for seed in (1, 2):
        TinyAdapter(TinyModel(1), seed).write(folder / f"lora{seed}")
    cases = [{"messages": [{"role": "user", "content": f"Case {n}."}], "max_tokens": 8, "contains": "e"} for n in range(12)]
    (folder / "golden.jsonl").write_text("".join(json.dumps(case) + "\n" for case in cases))
    (folder / "easy.jsonl").write_text((folder / "golden.jsonl").read_text().replace('"contains": "e"', '"pattern": "[a-z]"'))
    return folder


if __name__ == "__main__":
    write(Path(sys.argv[1]))
