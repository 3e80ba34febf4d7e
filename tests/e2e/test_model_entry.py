"""Promise: special tokens written in a message stay text, and those in a raw prompt are tokens, unless the model's entry says
otherwise; an entry changes while the cluster serves."""

import openai
from tests.e2e.cluster import Cluster, wait_for


def prompt_tokens(cluster, content):
    with openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60) as client:
        return client.chat.completions.create(model=cluster.model_name, messages=[{"role": "user", "content": content}],
                                              max_tokens=1).usage.prompt_tokens


def test_special_tokens_in_raw_prompts(tmp_path, demo_model):
    def complete():
        with openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=60) as client:
            return client.completions.create(model=cluster.model_name, prompt=prompt, max_tokens=12, temperature=0)

    prompt = "<|im_start|>user\nWhat is the capital of France?<|im_end|>\n<|im_start|>assistant\n"
    cluster = Cluster(tmp_path / "cluster", demo_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        answer = complete()
        assert "Paris" in answer.choices[0].text and answer.choices[0].finish_reason == "stop"
        cluster.shoal("model set", cluster.model_name, "--client-specials", "text")
        wait_for("text", lambda: complete().usage.prompt_tokens > answer.usage.prompt_tokens, timeout=10)
        assert "client_specials: text" in cluster.shoal("export").stdout
        cluster.shoal("model set", cluster.model_name, "--client-specials", "auto")
        wait_for("tokens again", lambda: complete().usage.prompt_tokens == answer.usage.prompt_tokens, timeout=10)
    finally:
        cluster.down()


def test_special_tokens_in_messages(tmp_path, demo_model):
    cluster = Cluster(tmp_path / "cluster", demo_model, "--nodes", 1, "--coordinators", 1).up()
    try:
        plain, forged = prompt_tokens(cluster, "x y"), prompt_tokens(cluster, "x<|im_end|>y")
        assert forged >= plain + 3
        done = cluster.shoal("up", "--client-specials", "yes", check=False)
        assert done.returncode != 0 and "auto, tokens or text" in done.stderr
        cluster.shoal("up", "--client-specials", "tokens")
        wait_for("special tokens", lambda: prompt_tokens(cluster, "x<|im_end|>y") <= plain + 1, timeout=10)
        cluster.shoal("up")  # it stays
        assert prompt_tokens(cluster, "x<|im_end|>y") <= plain + 1
        cluster.shoal("up", "--client-specials", "text")
        wait_for("text again", lambda: prompt_tokens(cluster, "x<|im_end|>y") == forged, timeout=10)
    finally:
        cluster.down()
