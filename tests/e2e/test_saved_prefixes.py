"""Promise: with windows or recurrent states, a router sends a conversation's next turn to where it can resume, and the answer
is that of a replica that computes everything."""

import numpy as np
import openai
import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.family_models import with_tokenizer


def complete(cluster, ids):
    with openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0) as client:
        answer = client.completions.create(model=cluster.model_name, prompt=ids, max_tokens=8, temperature=0,
                                           extra_body={"ignore_eos": True})
    return answer.choices[0].text, answer.usage.prompt_tokens_details.cached_tokens


@pytest.mark.long
@pytest.mark.parametrize("name", ["gemma3", "qwen35"])
def test_next_turns_resume(tmp_path, name):
    cluster = Cluster(tmp_path / "cluster", with_tokenizer(name, tmp_path / name), "--context", 1024).up()
    rng = np.random.default_rng(2)
    try:
        cluster.ready(2)
        for _ in range(4):
            ids = rng.integers(8, 47, 900).tolist()
            text, cached = complete(cluster, ids)
            assert cached == 0
            assert complete(cluster, ids) == (text, 896)
            assert complete(cluster, ids + rng.integers(8, 47, 50).tolist())[1] == 896
    finally:
        cluster.down()
