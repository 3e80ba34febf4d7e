"""A published mixture of experts makes transformers' choices wherever the margin is 1 or more.

$SHOAL_GRANITE_MODEL is the folder of ibm-granite/granite-3.1-1b-a400m-instruct, or a GGUF of it in BF16 or Q8_0.
granite_choices.jsonl has the greedy answers of transformers 5.27 in float32, with the lead of each token's logit."""

import os
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.offline import Golden, compare, read_jsonl

pytestmark = pytest.mark.long
CHATS = read_jsonl(Path(__file__).with_name("granite_choices.jsonl"))
END = 0


@pytest.fixture
def model():
    if "SHOAL_GRANITE_MODEL" not in os.environ:
        pytest.skip("Granite is not here: SHOAL_GRANITE_MODEL")
    return Path(os.environ["SHOAL_GRANITE_MODEL"])


def test_its_sure_choices_are_transformers(model):
    goldens = [Golden(chat["messages"][-1]["content"], chat["prompt"], chat["answer"], chat["margins"],
                      chat["answer"][-1] == END) for chat in CHATS]
    assert compare(model, goldens, 1, "--context", 512) > 100


def test_a_chat_through_a_cluster(model, tmp_path):
    chat = CHATS[3]
    cluster = Cluster(tmp_path, model, "--context", 512, "--nodes", 1, "--timeout", 110).up()
    try:
        answer = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key).chat.completions.create(
            model=cluster.model_name, messages=chat["messages"], temperature=0, max_tokens=12)
    finally:
        cluster.down()
    assert answer.usage.prompt_tokens == len(chat["prompt"])
    assert answer.choices[0].message.content == "17 times 23 equals 391."
