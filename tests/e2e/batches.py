"""A tenant that submits batches."""

import json
from urllib.parse import urlsplit

import openai

from tests.e2e.cluster import wait_for

CHAT = "/v1/chat/completions"


class Tenant:
    """Of its own for each test. `clients` has one for each router."""

    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        cluster.shoal("tenant add", name)
        self.key = cluster.shoal("key create", "--tenant", name).stdout.strip()
        url = urlsplit(cluster.url)
        self.clients = [openai.OpenAI(base_url=f"http://{url.hostname}:{url.port + i}/v1", api_key=self.key, max_retries=0)
                        for i in range(2)]
        self.client = self.clients[0]

    def upload(self, content):
        return self.client.files.create(file=("requests.jsonl", content), purpose="batch")

    def start(self, bodies, url=CHAT, **options):
        content = "".join(line(f"r{i}", body, url) for i, body in enumerate(bodies)).encode()
        return self.client.batches.create(input_file_id=self.upload(content).id, endpoint=url, completion_window="24h", **options)

    def until(self, batch, check):
        def found():
            try:
                now = self.clients[1].batches.retrieve(batch.id)
            except openai.APIConnectionError:  # its router is being killed
                return None
            return now if check(now) else None
        return wait_for("the batch", found)

    def finish(self, batch):
        return self.until(batch, lambda now: now.status in ("completed", "failed", "cancelled", "expired"))

    def results(self, file_id):
        return [json.loads(text) for text in self.clients[1].files.content(file_id).text.splitlines()]

    def bill(self, requests):
        def found():
            rows = json.loads(self.cluster.shoal("cost", "-o", "json", "--since", "1d", "--by", "tenant").stdout)["rows"]
            return next((row for row in rows if row["tenant"] == self.name and row["requests"] >= requests), None)
        return wait_for("the bill", found)


def line(custom_id, body, url=CHAT):
    return json.dumps({"custom_id": custom_id, "method": "POST", "url": url, "body": body}) + "\n"
