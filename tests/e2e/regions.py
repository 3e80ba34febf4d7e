"""Requests to the routers of each region."""

import json
import urllib.error
import urllib.request

EU, US = "region=eu", "region=us"


def post(url, key, body):
    """(status, the body's JSON)"""
    request = urllib.request.Request(url, json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=120) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as refused:
        with refused:
            return refused.code, json.load(refused)


def complete(router, key, model, prompt="Once", **more):
    return post(f"{router}/v1/completions", key, {"model": model, "prompt": prompt, "max_tokens": 2, **more})


def routers_of(cluster):
    return {name: row["address"] for name, row in cluster.rows("router").items()}
