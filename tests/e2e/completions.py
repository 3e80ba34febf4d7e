"""One fixed completion through OpenAI's client, for tests that compare answers."""

import functools

import openai

PROMPT = "The small fish swim together through the cold and open sea, and then"
TOKENS = 24


@functools.cache
def client_of(url, key):
    return openai.OpenAI(base_url=url, api_key=key, max_retries=0, timeout=60)


def complete(cluster, model, key=None, **fields):
    client = client_of(cluster.url, key or cluster.api_key)
    return client.completions.create(**{"model": model, "prompt": PROMPT, "max_tokens": TOKENS, "temperature": 0, **fields},
                                     extra_body={"ignore_eos": True})


def text(cluster, model, **fields):
    return complete(cluster, model, **fields).choices[0].text
