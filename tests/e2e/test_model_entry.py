"""Promise: special tokens written in a message stay text, unless the model's entry allows them; an entry changes while the
cluster serves."""

import openai
from tests.e2e.cluster import Cluster, wait_for


def prompt_tokens(cluster, content):
    with openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60) as client:
        return client.chat.completions.create(model=cluster.model_name, messages=[{"role": "user", "content": content}],
                                              max_tokens=1).usage.prompt_tokens


def test_special_tokens_in_messages(tmp_path, demo_model):
    cluster = Cluster(tmp_path / "cluster", demo_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        plain, forged = prompt_tokens(cluster, "x y"), prompt_tokens(cluster, "x<|im_end|>y")
        assert forged >= plain + 3
        done = cluster.shoal("up", "--client-specials", "yes", check=False)
        assert done.returncode != 0 and "text or tokens" in done.stderr
        cluster.shoal("up", "--client-specials", "tokens")
        wait_for("special tokens", lambda: prompt_tokens(cluster, "x<|im_end|>y") <= plain + 1, timeout=10)
        cluster.shoal("up")  # it stays
        assert prompt_tokens(cluster, "x<|im_end|>y") <= plain + 1
        cluster.shoal("up", "--client-specials", "text")
        wait_for("text again", lambda: prompt_tokens(cluster, "x<|im_end|>y") == forged, timeout=10)
    finally:
        cluster.down()
