"""shoal eval: figures that equal an independent computation, gates, and golden sets on local and served models."""
# ruff: noqa: F811

import json
import sys

import numpy as np
import pytest

from tests.e2e.cluster import ROOT, Cluster
from tests.e2e.evaluation import BAD, GOOD, PARIS, files, report, shoal, write_lines  # noqa: F401

sys.path.insert(0, str(ROOT / "tests/support"))
from reference import Reference  # noqa: E402
from tiny_model import CORPUS, Shape, TinyModel  # noqa: E402

TOOLS = [{"type": "function", "function": {"name": "weather", "parameters": {"type": "object"}}}]
OTHERS = [{"prompt": "N", "number": 1250}, {"prompt": "N", "pattern": r"^That\b", "not_contains": "all", "stop": " in"},
          {"messages": [{"role": "user", "content": "J"}], "schema": {"required": ["name", "age"]}},
          {"prompt": "C", "tools": TOOLS, "call": {"name": "weather", "arguments": {"city": "Oslo"}}}]


def test_figures_are_those_of_the_logits(files):
    """The reference implementation in numpy, on chunks that are cut as llama-perplexity cuts them."""
    ids = json.loads(shoal("tokenize", files / "full.gguf", "--jsonl", stdin=json.dumps({"text": CORPUS * 2})).stdout)["ids"]
    logs = []
    for name in ("small.gguf", "full.gguf"):
        logits = np.concatenate([Reference(files / name).forward(ids[at:at + 160], True)[80:159] for at in (0, 160)])
        logs.append(logits - np.log(np.exp(logits).sum(1, keepdims=True)))
    actual = ids[81:160] + ids[241:320]
    kl = (np.exp(logs[1]) * (logs[1] - logs[0])).sum(1)
    said = report(files / "small.gguf", "--against", files / "full.gguf", "--text", files / "text.txt", "-c", 160, "--chunks", 2)
    assert said["tokens"] == 158
    assert said["reference_perplexity"] == pytest.approx(np.exp(-logs[1][range(158), actual].mean()), rel=0.002)
    assert said["perplexity"] == pytest.approx(np.exp(-logs[0][range(158), actual].mean()), rel=0.03)
    assert said["kl"] == pytest.approx(kl.mean(), rel=0.05)
    assert said["kl_error"] == pytest.approx(kl.std(ddof=1) / 158**0.5, rel=0.1)
    assert said["top1"] == pytest.approx((logs[0].argmax(1) == logs[1].argmax(1)).mean(), abs=0.04)


def test_threads_and_layout_change_no_digit_but_the_kv_type_does(files):
    both = (files / "small.gguf", "--against", files / "small.gguf", "--chunks", 2)
    said = report(*both, "--threads", 1, "--layout", "tp=2,pp=2")
    assert (said["kl"], said["top1"]) == (0, 1) and said == report(*both, "--threads", 3)
    assert report(*both, "--kv-type", "int8")["kl"] > 0


def test_each_text_is_gated_and_only_a_chats_answer_counts(files, tmp_path):
    chat = [{"role": "user", "content": "the " * 50}, {"role": "assistant", "content": "q"}]
    words = (files / "small.gguf", "--against", files / "full.gguf", "--text", files / "text.txt",
             "--text", write_lines(tmp_path / "chats.jsonl", [{"messages": chat}] * 2))
    texts = report(*words)["texts"]
    assert texts[1]["tokens"] == 2 * len(["q", "<|im_end|>", "\n"])
    worst = max(texts, key=lambda text: text["kl"])
    assert report(*words, "--max-kl", worst["kl"] * 1.01, "--min-top1", 0)["passed"]
    done = shoal("eval", *words, "--max-kl", worst["kl"] * 0.99, "--min-top1", 1)
    assert done.returncode == 1 and f"FAIL: KL divergence on {worst['name']}" in done.stdout and "FAIL: top-1" in done.stdout


def test_a_golden_set_gates_by_pairs_and_by_musts(files, tmp_path):
    sides = (files / "bad.gguf", "--against", files / "good.gguf", "--golden")
    golden = report(*sides, write_lines(tmp_path / "few.jsonl", [PARIS] * 6 + OTHERS))["golden"]
    assert (golden["reference_passed"], golden["passed"], golden["lost"], golden["gained"]) == (10, 4, 6, 0)
    done = shoal("eval", *sides, write_lines(tmp_path / "many.jsonl", [PARIS] * 40 + OTHERS), "--show", 1)
    assert done.returncode == 1 and "FAIL: the model is worse than the reference: 40 cases lost" in done.stdout
    assert [cell.strip() for cell in done.stdout.split("\n")[2].split("│")] == [GOOD["P"], BAD["P"]]
    assert "39 more not shown" in done.stdout and "Detects    a loss of" in done.stdout
    (tmp_path / "set.csv").write_text("prompt,contains,must\nN,makes,\nP,Paris,yes\n")
    assert report(files / "bad.gguf", "--golden", tmp_path / "set.csv", code=1)["failures"] == ['1 case marked "must" failed: line 3']
    assert report(files / "good.gguf", "--golden", tmp_path / "set.csv", "--min-pass", 1)["passed"]
    assert not report(files / "bad.gguf", "--golden", tmp_path / "few.jsonl", "--min-pass", 0.5, code=1)["passed"]


def test_either_side_may_be_served(files, tmp_path):
    cluster = Cluster(tmp_path / "cluster", files / "good.gguf", "--nodes", 1, "--coordinators", 1).up()
    try:
        words = ("--golden", write_lines(tmp_path / "set.jsonl", [PARIS, *OTHERS]), "--url", cluster.url, "--dir", cluster.folder)
        golden = report(files / "bad.gguf", "--against", "good", *words)["golden"]
        assert (golden["reference_passed"], golden["lost"]) == (5, 1)
        assert report("good", "--against", files / "bad.gguf", *words)["golden"]["gained"] == 1
        assert "does not serve it; it serves: good" in shoal("eval", "god", *words).stderr
        assert "returned 401" in shoal("eval", "good", *words, "--key", "wrong").stderr
    finally:
        cluster.down()
    assert shoal("eval", "good", *words).returncode == 4


@pytest.mark.parametrize(("line", "cause"), [({"prompt": "a", "contain": "b"}, 'did you mean "contains"'),
                                             ({**PARIS, "temperature": 9}, "temperature")])
def test_a_bad_line_is_refused_before_any_model_is_opened(tmp_path, line, cause):
    done = shoal("eval", tmp_path / "absent.gguf", "--golden", write_lines(tmp_path / "set.jsonl", [PARIS, line]))
    assert done.returncode == 1 and "set.jsonl: line 2: " in done.stderr and cause in done.stderr


def test_what_cannot_be_measured_is_refused(files, tmp_path):
    full = files / "full.gguf"
    TinyModel(3, Shape(merges=100)).write(tmp_path / "other.gguf")
    damaged = TinyModel(3)
    damaged.tensors["lm_head.weight"][7, 7] = np.nan
    damaged.write(tmp_path / "damaged.gguf")
    (tmp_path / "empty.txt").write_text("")
    (tmp_path / "cut.jsonl").write_text('{"text": "the small fish\n{"text": "swim together"}\n')
    for words, code, cause in [((full, "--max-kl", 1), 2, "need --against"),
                               ((tmp_path / "other.gguf", "--against", full), 1, "different vocabularies"),
                               ((tmp_path / "damaged.gguf", "--against", full, "--max-kl", 1), 1, "not numbers"),
                               ((full, "--text", tmp_path / "empty.txt"), 1, "empty.txt: the text has fewer than"),
                               ((full, "--text", tmp_path / "cut.jsonl"), 1, "cut.jsonl: line 1"),
                               ((full, "--text", write_lines(tmp_path / "set.jsonl", [PARIS] * 2)), 1, "nothing to score"),
                               ((full, "--text", write_lines(tmp_path / "odd.jsonl", [{"a": 1}])), 1, "line 1: expected an object"),
                               ((full, "--text", write_lines(tmp_path / "bad.jsonl", [{"text": CORPUS}, {}])), 1, "line 2")]:
        done = shoal("eval", *words)
        assert done.returncode == code and cause in done.stderr, done.stderr
