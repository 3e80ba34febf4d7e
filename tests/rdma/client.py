"""The RDMA device under test, and completions from a cluster that uses it."""

import json
import os
import urllib.request

DEVICE = os.environ.get("SHOAL_RDMA_DEVICE", "rxe0:1")


def post(url, key, model, prompt, tokens, stream=False):
    body = {"model": model, "prompt": prompt, "max_tokens": tokens, "temperature": 0, "ignore_eos": True, "stream": stream}
    request = urllib.request.Request(f"{url}/completions", json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
    return urllib.request.urlopen(request, timeout=120)


def complete(*request):
    with post(*request) as answer:
        return json.load(answer)["choices"][0]["text"]
