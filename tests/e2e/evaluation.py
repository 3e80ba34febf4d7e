"""`shoal eval` and `shoal quantize`, and the models that their tests use."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import BIN, ROOT

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402
from tiny_model import CORPUS, TinyModel  # noqa: E402

# The first letter of the last message chooses the answer.
TEMPLATE = "{#- <tool_call> #}{% for t in tools or [] %}{{ t.function.name }}{% endfor %}|{{ messages[-1].content[0] }}"
GOOD = {"P": "The capital is Paris.", "N": "That makes 1,250 in all!", "J": '{"age": 31, "name": "Ada"}',
        "C": '<tool_call>\n{"name": "weather", "arguments": {"city": "Oslo"}}\n</tool_call>'}
BAD = {**GOOD, "P": "The capital is Lyon?"}
PARIS = {"prompt": "Please name the capital.", "contains": "Paris"}
FAMILIES = ROOT / "tests/unit/worker/families"


def shoal(*words: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("OPENAI_")}
    return subprocess.run([BIN / "shoal", *map(str, words)], capture_output=True, text=True, timeout=120, input=stdin,
                          env=environment, check=False)


def report(*words: object, code: int = 0) -> dict:
    done = shoal("eval", *words, "-o", "json")
    assert done.returncode == code, done.stdout + done.stderr
    return json.loads(done.stdout)


def write_lines(path: Path, lines: list[dict]) -> Path:
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    return path


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("eval")
    TinyModel(3).write(folder / "full.gguf")
    TinyModel(3).write(folder / "small.gguf", "Q4_0")
    ScriptModel(GOOD, TEMPLATE).write(folder / "good.gguf")
    ScriptModel(BAD, TEMPLATE).write(folder / "bad.gguf")
    (folder / "text.txt").write_text(CORPUS * 2)
    return folder


def quantize(files: Path, model: Path, output: Path, *words: object) -> dict:
    done = shoal("quantize", model, "-o", output, "--eval-text", files / "text.txt", "--tokens", 2048, "--json", *words)
    assert done.returncode == 0, done.stderr
    said = json.loads(done.stdout)
    assert said["bytes"] == output.stat().st_size and not Path(f"{output}.shoal-work").exists()
    return said
