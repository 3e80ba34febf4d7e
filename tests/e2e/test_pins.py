"""Pinned prompts through the official clients: they outlast a flood of ten pools, are reported, and are charged once."""

import csv
import io
import json
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import anthropic
import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for

POOL = 2048
QUESTION = [{"role": "user", "content": "What is it about?"}]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("pins"), tiny_model, "--nodes", 1, "--coordinators", 1, "--pool-tokens", POOL,
                      "--context", 512).up()
    cluster.shoal("price set", cluster.model_name, "--pinned", "1000")
    yield cluster
    cluster.down()


def clients(cluster, tenant):
    cluster.shoal("tenant add", tenant)
    key = cluster.shoal("key create", "--tenant", tenant).stdout.strip()
    return (anthropic.Anthropic(base_url=cluster.url.removesuffix("/v1"), api_key=key, max_retries=0, timeout=90),
            openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0, timeout=90))


def document(name):
    return f"{name}: " + "the small fish swim together in the bay. " * 3


def marked(name, **control):
    return [{"type": "text", "text": document(name), "cache_control": {"type": "ephemeral", **control}}]


def flood(cluster):
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=90)
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda i: client.completions.create(model=cluster.model_name, prompt=[10 + i] * 256, max_tokens=2),
                      range(10 * POOL // 256)))


def usage_of(cluster, tenant, requests):
    def row():
        rows = json.loads(cluster.shoal("cost", "-o", "json", "--since", "1d", "--by", "tenant").stdout)["rows"]
        return next((row for row in rows if row["tenant"] == tenant and row["requests"] == requests), None)
    return wait_for("the usage", row, every=0.3)


def node_metric(cluster, name, label=""):
    node, = [one for one in json.loads((cluster.folder / "metrics.json").read_text()) if one["labels"]["role"] == "node"]
    lines = cluster.get("/metrics", f"http://{node['targets'][0]}")[1].splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name + "{") and label in line)


def test_pinned_prompts_outlast_a_flood_and_are_charged_once(cluster):
    (claude, _), (_, gpt), model = clients(cluster, "a"), clients(cluster, "b"), cluster.model_name

    def ask(system, max_tokens=1):
        return claude.messages.create(model=model, max_tokens=max_tokens, system=system, messages=QUESTION).usage

    def chat(**fields):
        messages = [{"role": "system", "content": document("kept")}, *QUESTION]
        return gpt.chat.completions.create(model=model, max_tokens=1, messages=messages, **fields).usage.prompt_tokens_details

    warm = ask(marked("pinned", ttl="1h"), max_tokens=0)
    pinned = warm.cache_creation_input_tokens
    assert pinned >= 32 and warm.cache_read_input_tokens == 0 and warm.cache_creation.ephemeral_1h_input_tokens == pinned
    assert ask(marked("short", ttl="1s")).cache_creation.ephemeral_5m_input_tokens >= 32
    assert ask(document("plain")).cache_creation_input_tokens == 0
    kept = chat(prompt_cache_retention="24h").cache_write_tokens
    wait_for("the short pin's end", lambda: node_metric(cluster, "shoal_engine_kv_blocks_pinned") == (pinned + kept) // 16)

    flood(cluster)
    again = ask(marked("pinned", ttl="1h"))
    assert (again.cache_read_input_tokens, again.cache_creation_input_tokens) == (pinned, 0)
    assert again.input_tokens == warm.input_tokens
    assert chat().cached_tokens == kept
    assert ask(document("short")).cache_read_input_tokens < 16 > ask(document("plain")).cache_read_input_tokens

    assert pinned <= usage_of(cluster, "a", 6)["pinned_token_hours"] < 1.1 * pinned  # the renewal adds what has passed
    row = usage_of(cluster, "b", 2)
    assert row["pinned_token_hours"] == 24 * kept and Decimal(row["amount"]) == Decimal(24 * kept) / 1000
    assert f'shoal_pinned_token_seconds_total{{tenant="b",model="{model}"}} {86400 * kept}\n' in cluster.get("/metrics")[1]
    focus = csv.DictReader(io.StringIO(cluster.shoal("cost", "-o", "focus", "--since", "1d", "--currency", "EUR").stdout))
    charge, = [line for line in focus if (line["BillingAccountId"], line["SkuId"]) == ("b", f"{model}/pinned")]
    assert (charge["PricingQuantity"], charge["PricingUnit"]) == (str(24 * kept), "Token-Hours")
    assert Decimal(charge["BilledCost"]) == Decimal(row["amount"])


def test_what_is_not_pinned_is_not_charged_and_budgets_count_pins(cluster):
    _, gpt = clients(cluster, "c")

    def respond():
        return gpt.responses.create(model=cluster.model_name, input=document("c"), max_output_tokens=16,
                                    prompt_cache_retention="24h").usage.input_tokens_details

    cluster.shoal("model set", cluster.model_name, "--pin-share", "0%")
    assert respond().cache_write_tokens == 0
    assert Decimal(usage_of(cluster, "c", 1)["amount"]) == 0
    wait_for("the refusal's count", lambda: node_metric(cluster, "shoal_engine_pins_dropped_total", 'reason="refused"'))
    cluster.shoal("budget set", "--tenant", "c", "--total", "0.5")
    with pytest.raises(openai.RateLimitError, match="budget"):
        respond()
