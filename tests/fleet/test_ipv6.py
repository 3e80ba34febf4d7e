"""The collection on hosts whose members reach each other by IPv6."""

import json

from tests.e2e.conftest import slow_model  # noqa: F401
from tests.fleet.installed import make_package
from tests.fleet.machines import FLEET, Machines

GROUPS = {"coordinators": ["h1"], "routers": ["h1"], "workers": ["h2"], "monitoring": ["h2"]}
GET = "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1], timeout=30).read().decode())"


def test_site_serves_and_is_scraped_over_ipv6(tmp_path, slow_model):  # noqa: F811
    with Machines.booted(tmp_path, ["h1", "h2"]) as machines:
        for host in machines.hosts:
            machines.on(host, "ip", "address", "add", f"fd77::{host[1]}/64", "dev", "eth0", "nodad")
        (machines.desk / "fleet.yaml").write_text(FLEET.replace("replicas: 3", "replicas: 1"))
        machines.build(make_package(tmp_path), slow_model, GROUPS)
        machines.write_inventory(GROUPS, host_address="fd77::{{ inventory_hostname[1] }}", router_count=2)
        machines.play("site")
        machines.make_key()
        assert machines.ask("Once") == 8  # clients may still use IPv4
        assert "http://[fd77::1]:8000" in machines.shoal("env")
        assert "[fd77::2]:" in json.dumps([row for row in machines.status()["rows"] if row["role"] == "replica"])
        found = json.loads(machines.on("h2", "find", "/etc", "-name", "metrics.json", "-exec", "cat", "{}", "+"))
        targets = [group["targets"][0] for group in found]
        assert targets == ["[fd77::1]:7491", "[fd77::1]:7492", "[fd77::1]:7472", "[fd77::2]:7493"]
        assert all("shoal_" in machines.on("h2", "python3", "-c", GET, f"http://{target}/metrics") for target in targets)
