"""A cluster whose members listen on chosen addresses, and a network interface that has them."""

import contextlib
import json
import subprocess

import openai

from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.services import Host, Service


class Site(Host):
    def __init__(self, folder, coordinator="127.0.0.1", router="127.0.0.1"):
        super().__init__(folder)
        self._add("nodes", "n2")
        self._add("operators", "operator")
        (folder / "operator/keys").mkdir(parents=True)
        for path in (folder / "operator/keys/members.json", folder / "members.json"):
            path.write_text(json.dumps(self.members).replace("127.0.0.1", coordinator))
        (folder / "operator.key").rename(folder / "operator/keys/operator.key")
        self.operator, self.second = Cluster(folder / "operator", ""), Service(folder, "n2", no_preflight="true")
        self.router.write(listen=f"{router}:{free_port()}", plain_http="true")

    def shoal(self, *words):
        return self.operator.shoal(*words, "--timeout", 90).stdout

    def resolving(self, line):
        """Words before a command, whose /etc/hosts then has that line."""
        path = self.folder / f"hosts {line}"
        path.write_text(line + "\n")
        return ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', path]

    def start(self):
        for service in (*self.coordinators, self.router, self.worker, self.second):
            service.start()
        wait_for("the nodes", lambda: len(self.operator.rows("node")) == 2)
        self.shoal("tenant add", "team")
        self.key = self.shoal("key create", "--tenant", "team").strip()

    def ask(self, first="The"):
        client = openai.OpenAI(base_url=f"http://{self.router.options['listen']}/v1", api_key=self.key, max_retries=0,
                               http_client=openai.DefaultHttpxClient(trust_env=False))
        return client.completions.create(model="tiny", prompt=f"{first} small fish " * 60, max_tokens=4, temperature=0).choices[0].text

    def close(self):
        for worker in (self.worker, self.second):
            worker.stop()
            worker.start("--stop-engines").process.wait()
            worker.stop()
        self.stop()


@contextlib.contextmanager
def interface(*addresses):
    subprocess.run(["ip", "link", "add", "site0", "up", "type", "bridge"], check=True)
    try:
        for address in addresses:
            subprocess.run(["ip", "address", "add", address, "dev", "site0", *["nodad"] * (":" in address)], check=True)
        yield
    finally:
        subprocess.run(["ip", "link", "delete", "site0"], check=True)
