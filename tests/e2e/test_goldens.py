"""`shoal run` against what others computed: the goldens of stories260K and SmolLM2-135M.

The references and stories260K lie in the shared data (SHOAL_SHARED_DATA, or ../shared/data beside the repository),
SmolLM2 in the user's cache (tools/fetch-model). Where they are missing, these tests are skipped and say so.
"""

import collections

import pytest

from tests.e2e.offline import Golden, compare, read_jsonl, run_lines, shoal_run
from tests.support.shared_data import shared

# Float weights, float keys and values: logits within 1e-3, so two of them approach by twice that.
STORIES_MARGIN = 0.002
# 8-bit activations against plain arithmetic: of 3,140 steps with a margin of 0.4 or more none was seen to differ.
INT8_MARGIN = 0.4

DEMO_PROMPTS = {  # the beginnings of their answers
    "Write a Python function that reverses a string.": "```python\ndef reverse_string(",
    "Summarize in one sentence: The meeting was moved from Monday to Wednesday because the projector is broken.":
        "The meeting was moved from Monday to Wednesday because the projector was broken.",
    "Why is exercise good for you?": "Exercise is essential for ",
}
DEMO_NAMES = [prompt.split()[0] for prompt in DEMO_PROMPTS]


@pytest.fixture(scope="module")
def stories():
    return shared("models/stories260K")


@pytest.fixture(scope="module")
def smollm2():
    return read_jsonl(shared("models/smollm2-135m/greedy.jsonl"))


def golden(line, run):
    return Golden(line["id"], line["prompt_ids"], run["output_ids"], run["margins"], run["finish"] == "stop")


# stories260K ----------------------------------------------------------------------------------------------------------

STORIES = [("fp32", "hf-fp32"), ("fp32", "hf-fp32-sharded"), ("fp16", "hf-fp16"), ("bf16", "hf-bf16"),
           ("fp32", "gguf/stories260K-F32.gguf"), ("fp16", "gguf/stories260K-F16.gguf")]


@pytest.mark.parametrize("dtype,name", STORIES)
def test_stories_greedy(stories, dtype, name):
    """All 15 prompts. A GGUF names token 2 alone as its end, but these stories end with token 1."""
    lines = read_jsonl(stories / "greedy.jsonl")
    goldens = [golden(line, line[dtype]) for line in lines]
    stops = {"stop_ids": [1]} if name.endswith(".gguf") else {}
    assert compare(stories / name, goldens, STORIES_MARGIN, "--kv-type", "f32", **stops) >= 3450
    if name.endswith(".gguf"):
        return
    # The prompt as a text, and the answer's text; where no step is doubtful, or up to the first that is.
    asks = [{"id": line["id"], "prompt": line["prompt"], "max_tokens": len(line[dtype]["margins"])} for line in lines]
    for line, answer in zip(lines, run_lines(stories / name, asks, "--kv-type", "f32")):
        sure = next(iter(golden(line, line[dtype]).segments(STORIES_MARGIN)))[1]
        assert answer["ids"][:sure] == line[dtype]["output_ids"][:sure], line["id"]
        if sure == len(line[dtype]["output_ids"]):
            assert answer["text"] == line[dtype]["output_text"], line["id"]


def test_stories_in_eight_bits(stories):
    goldens = [golden(line, line["q8_0_dequant"]) for line in read_jsonl(stories / "greedy.jsonl")]
    assert compare(stories / "gguf/stories260K-Q8_0.gguf", goldens, INT8_MARGIN, stop_ids=[1]) >= 2800


def test_the_published_story(stories):
    """200 steps from the beginning-of-text token alone, as the model's authors printed it."""
    (answer,) = run_lines(stories / "hf-fp32", [{"id": 0, "prompt": "", "max_tokens": 200}], "--kv-type", "f32")
    assert answer["text"].strip() == (stories / "published-greedy-200.txt").read_text().strip()


def test_stories_sampling(stories):
    """The first token's frequencies over 2,000 seeds against the exact distribution, cut by top-k and top-p."""
    draws = 2000
    for case in read_jsonl(stories / "sampling.jsonl"):
        ask = {"ids": case["prompt_ids"], "max_tokens": 1, "temperature": case["temperature"], "top_k": case["top_k"],
               "top_p": case["top_p"]}
        lines = [{"id": n, "seed": n, **ask} for n in range(draws)]
        answers = run_lines(stories / "hf-fp32", lines, "--kv-type", "f32")
        seen = collections.Counter(answer["ids"][0] for answer in answers)
        if case["n_kept"] <= len(case["dist"]):
            assert set(seen) <= {i for i, _ in case["dist"]}, case["id"]
        for i, p in case["dist"]:
            # Five standard deviations, and two draws more for the rare ones, whose numbers aren't normal.
            assert abs(seen[i] - draws * p) <= 5 * (draws * p * (1 - p)) ** 0.5 + 2, (case["id"], i, p, seen[i])


# SmolLM2 --------------------------------------------------------------------------------------------------------------


def ask_of(line):
    return {key: line[key] for key in ("messages", "prompt") if key in line}


@pytest.mark.long
def test_smollm2_prompts_become_the_same_ids(demo_model, smollm2):
    """Rendered chats and raw prompts. Ids don't come out of `shoal run`, but each of them moves the odds of all that
    follow: right ids give the same random answers in both forms."""
    draw = {"temperature": 1.5, "max_tokens": 8, "ignore_eos": True}
    lines = []
    for n, line in enumerate(smollm2):
        lines += [{"id": ["ids", line["id"]], "ids": line["prompt_ids"], "seed": n, **draw},
                  {"id": ["text", line["id"]], **ask_of(line), "seed": n, **draw}]
    answers = {tuple(answer["id"]): answer["ids"] for answer in run_lines(demo_model, lines)}
    wrong = [line["id"] for line in smollm2 if answers["ids", line["id"]] != answers["text", line["id"]]]
    assert not wrong


def test_smollm2_greedy_to_the_first_doubt(demo_model, smollm2):
    """24 chats and 8 raw prompts, as a user runs them."""
    goldens = []
    for line in smollm2:
        sure = next((step for step, margin in enumerate(line["margins"]) if margin < INT8_MARGIN), None)
        goldens.append(Golden(line["id"], line["prompt_ids"], line["output_ids"][:sure], line["margins"][:sure],
                              sure is None and line["finish"] == "stop"))
    assert compare(demo_model, goldens, INT8_MARGIN) >= 300


@pytest.mark.long
def test_smollm2_greedy_behind_each_doubt(demo_model, smollm2):
    """Every step with a margin of 0.4 or more. Keys and values are float here: rounded to half precision as well, one
    step of 1,796 differs (at a margin of 0.424, where the reference with 8-bit activations alone does not)."""
    assert compare(demo_model, [golden(line, line) for line in smollm2], INT8_MARGIN, "--kv-type", "f32") >= 1700


@pytest.mark.parametrize("prompt", DEMO_PROMPTS, ids=DEMO_NAMES)
def test_demo_prompts_are_answered_sensibly(demo_model, prompt):
    done = shoal_run(demo_model, "--max-tokens", 24, text=prompt)
    assert done.returncode == 0 and done.stdout.startswith(DEMO_PROMPTS[prompt]), done
