"""What was used and what it costs: every token that clients got is in `shoal cost`, once, whatever dies meanwhile."""

import csv
import io
import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import httpx2
import openai
import pytest

from tests.e2e.cluster import Cluster, NotYet, wait_for

CLIENTS = 64  # every third leaves in the middle
TOKENS = 96
LONG_TOKENS = 400  # fits the sockets' buffers
TENANTS = ("search", "=chat")  # a name that a spreadsheet would reckon with


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, slow_model):
    cluster = Cluster(tmp_path_factory.mktemp("cost"), slow_model, "--nodes", 2).up()
    yield cluster
    cluster.down()


@pytest.fixture(scope="module")
def keys(cluster):
    """{(tenant, label): key}"""
    for tenant in TENANTS:
        cluster.shoal("tenant add", tenant)
    return {(tenant, label): cluster.shoal("key create", "--tenant", tenant, "--label", label).stdout.strip()
            for tenant in TENANTS for label in ("stays", "leaves")}


def cost(cluster, *options):
    """Of a day, since a month may end at any time."""
    return json.loads(cluster.shoal("cost", "-o", "json", "--since", "1d", *options).stdout)


class Client(threading.Thread):
    """Streams an answer, or leaves in the middle of one. Whoever stays reads once `reads` is set: reading takes Python longer than
    computing takes the engines, which would stand idle."""

    def __init__(self, client, model, number, reads):
        super().__init__()
        self.client, self.model, self.number, self.reads = client, model, number, reads
        self.leaves, self.has_asked = number % 3 == 0, False
        self.usages, self.left, self.error = [], [], None  # left: how many chunks it had of each

    def run(self):
        try:
            self.ask()
        except openai.OpenAIError as error:
            self.error, self.has_asked = error, True

    def ask(self):
        stream = self.client.completions.create(
            model=self.model, prompt=f"Story {self.number % 5}: " + "they swim together. " * 8, max_tokens=TOKENS,
            stream=True, stream_options={"include_usage": True}, extra_body={"ignore_eos": True})
        self.has_asked = True
        if not self.leaves:
            self.reads.wait()
        for received, chunk in enumerate(stream, 1):
            if chunk.usage:
                self.usages.append(chunk.usage)
            elif self.leaves and received == 3:
                stream.close()
                self.left.append(received)
                return


def ask_all(cluster, keys, disturb):
    reads = threading.Event()
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0, timeout=120)
    clients = [Client(client.with_options(api_key=keys[TENANTS[number % 2], "leaves" if number % 3 == 0 else "stays"]),
                      cluster.model_name, number, reads) for number in range(CLIENTS)]
    for client in clients:
        client.start()
    try:
        disturb(clients)
    finally:
        reads.set()
        for client in clients:
            client.join(120)
    assert [client.error for client in clients if client.error] == []
    return clients


def numbers(row):
    return {name: row[name] for name in ("requests", "input_tokens", "cached_tokens", "output_tokens")}


def usage_of(clients):
    ended = [usage for client in clients for usage in client.usages]
    return {"requests": len(ended), "input_tokens": sum(usage.prompt_tokens for usage in ended),
            "cached_tokens": sum(usage.prompt_tokens_details.cached_tokens for usage in ended),
            "output_tokens": sum(usage.completion_tokens for usage in ended)}


def replace_router(cluster: Cluster) -> None:
    router = cluster.child("r1")
    cluster.kill(router)
    wait_for("the next router", lambda: cluster.child("r1") not in (None, router)
             and cluster.metric_or_none("shoal_replicas_serving"))


def engines(cluster):
    return [cluster.engine(node) for node in ("n1", "n2")]


@pytest.fixture(scope="module")
def used(cluster, keys):
    """All clients, before and after the router's death; an engine died in the middle of the first."""
    cluster.ready(2)
    running = engines(cluster)
    cluster.shoal("price set", cluster.model_name, "--input", "0.15", "--cached", "0.015", "--output", "0.60")
    assert {row["state"] for row in cluster.rows("replica").values()} == {"ready"}
    assert engines(cluster) == running  # a price is no reason to load a model again
    before = cluster.metric("shoal_streams_resumed_total")

    clients = []

    def kill_where_streams_are(asking):
        engine = wait_for("an engine on n1", lambda: cluster.engine("n1"))
        series = f'shoal_replica_own_begun{{replica="{cluster.replica_on("n1")}"}}'
        wait_for("streams there, or the end of all", lambda: cluster.metrics().get(series, 0) > 1
                 or all(client.has_asked for client in asking) and cluster.metric("shoal_open_streams") == 0)
        cluster.kill(engine)

    def streams_went_on_elsewhere():
        """Once is enough, unless all of them ended just before the blow."""
        wait_for("both replicas", lambda: cluster.metric("shoal_replicas_serving") == 2)
        clients.extend(ask_all(cluster, keys, kill_where_streams_are))
        return cluster.metric("shoal_streams_resumed_total") > before

    wait_for("streams that go on elsewhere", streams_went_on_elsewhere)
    replace_router(cluster)
    clients += ask_all(cluster, keys, lambda _: None)
    # Nobody knows a leaver's count. But usage arrives in order, so all of it is there once that of a last answer is.
    wait_for("the end of the leavers' streams", lambda: cluster.metric("shoal_open_streams") == 0)
    next(client for client in clients if not client.leaves).ask()
    tokens = usage_of(client for client in clients if not client.leaves)["output_tokens"]
    wait_for("the last answer's usage", lambda: tokens <= sum(
        row["output_tokens"] for row in cost(cluster, "--by", "key")["rows"] if row["label"] == "stays"))
    return clients


def test_usage_is_what_is_charged(cluster, used):
    """To the token, for each tenant, although an engine and the router died; and at its price."""
    expected = {tenant: usage_of(client for client in used
                                 if client.number % 2 == TENANTS.index(tenant) and not client.leaves)
                for tenant in TENANTS}
    seen = {}

    def is_all_there():
        seen.update({(row["tenant"], row["label"]): row for row in cost(cluster, "--by", "tenant,key")["rows"]})
        return all((tenant, "stays") in seen and numbers(seen[tenant, "stays"]) == expected[tenant] for tenant in TENANTS)

    try:
        wait_for("the usage of every answer", is_all_there)
    except NotYet as missing:
        raise NotYet(f"{missing}: {expected}, not {seen}") from None
    for tenant in TENANTS:
        row = seen[tenant, "stays"]
        price = (Decimal("0.15") * (row["input_tokens"] - row["cached_tokens"]) + Decimal("0.015") * row["cached_tokens"]
                 + Decimal("0.60") * row["output_tokens"]) / 1000000
        assert Decimal(row["amount"]) == price


def test_who_leaves_pays_for_what_came(cluster, used):
    """At least what the client had read, and no more than there was to read."""
    leavers = [client for client in used if client.leaves]
    ended = usage_of(leavers)  # before the client could leave
    left = [received for client in leavers for received in client.left]
    requests = ended["requests"] + len(left)

    def row():
        found = [row for row in cost(cluster, "--by", "key")["rows"] if row["label"] == "leaves"]
        sums = {name: sum(row[name] for row in found) for name in ("requests", "input_tokens", "output_tokens")}
        return sums if sums["requests"] == requests and sums["output_tokens"] >= ended["output_tokens"] + sum(left) else None

    sums = wait_for("everybody who left", row)
    assert sums["input_tokens"] == requests * next(client.usages[0] for client in used if client.usages).prompt_tokens
    assert sums["output_tokens"] <= requests * TOKENS


def test_formats_agree(cluster, used):
    """What one says the others say, too; a name that looks like a formula is a text in a spreadsheet."""
    whole = cost(cluster, "--by", "model,tenant,hour")
    for name in ("requests", "input_tokens", "cached_tokens", "output_tokens"):
        assert whole["total"][name] == sum(row[name] for row in whole["rows"])
    assert Decimal(whole["total"]["amount"]) == sum(Decimal(row["amount"]) for row in whole["rows"])
    table = cluster.shoal("cost", "--since", "1d").stdout.splitlines()
    assert table[0].split() == ["TENANT", "MODEL", "REQS", "INPUT", "CACHED", "OUTPUT", "AMOUNT"]
    assert table[-1].split()[:2] == ["total", str(whole["total"]["requests"])]
    rows = list(csv.DictReader(io.StringIO(cluster.shoal("cost", "-o", "csv", "--since", "1d").stdout)))
    assert {row["tenant"] for row in rows} == {"search", "'=chat"}
    assert sum(int(row["output_tokens"]) for row in rows) == whole["total"]["output_tokens"]


def fits(value, kind):
    if kind == "decimal":
        return re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", value)
    if kind == "time":
        return re.fullmatch(r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z", value)
    if kind == "text":
        return value.strip() != ""
    return value in kind


# What FOCUS 1.2 says of its columns: whether a data set must have them, whether they may be null, and what they hold.
FOCUS = {
    "BilledCost": ("must", False, "decimal"),
    "BillingAccountId": ("must", False, "text"),
    "BillingAccountName": ("must", True, "text"),
    "BillingCurrency": ("must", False, {"EUR"}),
    "BillingPeriodEnd": ("must", False, "time"),
    "BillingPeriodStart": ("must", False, "time"),
    "ChargeCategory": ("must", False, {"Usage", "Purchase", "Tax", "Credit", "Adjustment"}),
    "ChargeClass": ("must", True, {"Correction"}),
    "ChargeDescription": ("must", True, "text"),
    "ChargeFrequency": ("should", False, {"One-Time", "Recurring", "Usage-Based"}),
    "ChargePeriodEnd": ("must", False, "time"),
    "ChargePeriodStart": ("must", False, "time"),
    "ConsumedQuantity": ("may", True, "decimal"),
    "ConsumedUnit": ("may", True, {"Tokens"}),
    "ContractedCost": ("must", False, "decimal"),
    "EffectiveCost": ("must", False, "decimal"),
    "InvoiceIssuerName": ("must", False, "text"),
    "ListCost": ("must", False, "decimal"),
    "ListUnitPrice": ("must", False, "decimal"),
    "PricingQuantity": ("must", True, "decimal"),
    "PricingUnit": ("must", True, {"Tokens"}),
    "ProviderName": ("must", False, "text"),
    "PublisherName": ("must", False, "text"),
    "ResourceId": ("may", True, "text"),
    "ResourceName": ("may", True, "text"),
    "ResourceType": ("may", True, "text"),
    "ServiceCategory": ("must", False, {"AI and Machine Learning"}),
    "ServiceName": ("must", False, "text"),
    "ServiceSubcategory": ("should", False, {"Generative AI"}),
    "SkuId": ("must", False, "text"),
    "SkuMeter": ("must", True, "text"),
    "SkuPriceDetails": ("must", True, "text"),
    "SkuPriceId": ("must", False, "text"),
    "SubAccountId": ("may", True, "text"),
    "SubAccountName": ("may", True, "text"),
}


def test_focus_has_what_its_specification_wants(cluster, used):
    rows = list(csv.DictReader(io.StringIO(cluster.shoal("cost", "-o", "focus", "--since", "1d", "--currency", "EUR").stdout)))
    assert sum(int(row["x_Requests"]) for row in rows) == cost(cluster)["total"]["requests"]
    assert sum(Decimal(row["BilledCost"]) for row in rows) == Decimal(cost(cluster)["total"]["amount"])
    assert {"input", "output"} <= {row["SkuId"].rsplit("/", 1)[1] for row in rows if Decimal(row["ListCost"]) > 0}
    for row in rows:
        product = Decimal(row["ListUnitPrice"]) * Decimal(row["PricingQuantity"])
        assert abs(product - Decimal(row["ListCost"])) <= (Decimal("1e-10") if row["SkuId"].endswith("/mixed") else 0)
        assert {name for name, (level, _, _) in FOCUS.items() if level == "must"} <= row.keys()
        assert all(name in FOCUS or re.fullmatch("x_[A-Z][A-Za-z]+", name) for name in row)
        for name, (_, may_be_null, kind) in FOCUS.items():
            assert fits(row[name], kind) if row[name] else may_be_null, (name, row[name])
        assert row["BilledCost"] == row["EffectiveCost"] == row["ListCost"] == row["ContractedCost"]
        for one, other in (("ConsumedQuantity", "ConsumedUnit"), ("PricingQuantity", "PricingUnit"),
                           ("SubAccountId", "SubAccountName"), ("ResourceId", "ResourceType")):
            assert (row[one] == "") == (row[other] == "")
        assert row["PricingQuantity"] != ""  # where ChargeCategory is Usage
        assert (row["BillingPeriodStart"] <= row["ChargePeriodStart"] < row["ChargePeriodEnd"] <= row["BillingPeriodEnd"])


def test_a_long_report_does_not_fill_the_log(cluster, used):
    before = cluster.status()["index"]
    cost(cluster, "--by", "hour", "--since", "300d")
    assert cluster.status()["index"] - before < 100


def test_streams_that_a_routers_death_cuts_pay_for_what_came(cluster: Cluster) -> None:
    """No token goes out uncounted, and at most one step of each stream is counted and not sent. A letter is a token."""
    key = cluster.shoal("key create", "--tenant", "default", "--label", "cut").stdout.strip()
    client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0, timeout=120)
    tokenized = httpx2.post(cluster.url.removesuffix("/v1") + "/tokenize", headers={"Authorization": f"Bearer {key}"},
                           json={"prompt": "\nQ", "add_special_tokens": False}, timeout=60)
    bias = {str(tokenized.json()["tokens"][-1]): 100}
    received, begun, reads = [0] * CLIENTS, threading.Semaphore(0), threading.Event()

    def listen(number: int) -> bool:
        """Whether its answer was cut in the middle. It takes the rest from its socket when the router is dead."""
        try:
            for chunk in client.completions.create(model=cluster.model_name, prompt="They swim", max_tokens=LONG_TOKENS,
                                                   logit_bias=bias, stream=True):
                assert set(chunk.choices[0].text) <= {"Q"}
                received[number] += len(chunk.choices[0].text)
                begun.release()
                reads.wait()
        except (openai.APIError, httpx2.TransportError):
            return 0 < received[number] < LONG_TOKENS
        return False

    def billed() -> int:
        return sum(row["output_tokens"] for row in cost(cluster, "--by", "key")["rows"] if row["label"] == "cut")

    with ThreadPoolExecutor(CLIENTS) as pool:
        cut = pool.map(listen, range(CLIENTS))
        try:
            assert all(begun.acquire(timeout=120) for _ in range(CLIENTS // 2))
            replace_router(cluster)
        finally:
            reads.set()
    assert any(cut)
    wait_for("all that came", lambda: billed() >= sum(received))
    assert billed() <= sum(received) + CLIENTS


@pytest.mark.parametrize(("command", "words", "said", "code"), [
    ("cost", ["--by", "team"], "--by must be a comma-separated list of hour, day, month, tenant, key, alias, model", 2),
    ("cost", ["--since", "30"], "--since must be a duration before now, such as 30d", 2),
    ("cost", ["--since", "2026-02-30"], "--since must be a duration before now", 2),
    ("cost", ["--since", "1d", "--until", "2d"], "--since must be before --until", 2),
    ("cost", ["-o", "focus", "--by", "day"], "omit --by", 2),
    ("cost", ["-o", "focus", "--currency", "euro"], "--currency must be three capital letters", 2),
    ("price set", ["tiny"], "pass a price, such as --input 0.15", 2),
    ("price set", ["tiny", "--input", "0.00001"], "--input must be a price such as 0.15: at most four decimals, not 0.00001", 2),
    ("price set", ["tinny", "--output", "1"], "there is no model tinny; did you mean tiny?", 1),
    ("budget set", ["--tenant", "default"], "pass a limit, such as --month 500", 2),
    ("budget set", ["--tenant", "default", "--tokens-day", "20m"], "--tokens-day must be a number of tokens such as 20M", 2),
    ("budget set", ["--tenant", "defualt", "--month", "5"], "there is no tenant defualt; did you mean default?", 1),
    ("budget remove", ["--tenant", "default", "--day"], "tenant/default has no budget --day", 1),
    ("budget release", ["r1"], "LEDGER must be 32 hexadecimal digits", 2),
    ("node set", ["n1", "--price", "-2"], "--price must be a price such as 0.15: 0 or more, not -2", 2),
    ("node set", ["n9", "--price", "2"], "there is no node n9; did you mean n1?", 1),
])
def test_refusals_say_what_helps(cluster, command, words, said, code):
    before = cluster.shoal("price ls").stdout
    done = cluster.shoal(command, *words, check=False)
    assert (done.returncode, done.stdout) == (code, "")
    assert said in done.stderr
    assert cluster.shoal("price ls").stdout == before
