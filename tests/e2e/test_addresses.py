"""Members listen where other hosts reach them, in IPv4 or IPv6, and engines follow their agent's options."""

import contextlib
import os
import random
import shutil
import socket

import pytest

from tests.e2e.cluster import wait_for
from tests.e2e.lab import need_lab
from tests.e2e.sites import Site, interface
from tests.e2e.tools import ran_without_network


@pytest.mark.parametrize("layout", ["tp=1", pytest.param("pp=2", marks=pytest.mark.long)])
def test_an_adopted_engine_follows_its_agents_options(tmp_path, tiny_model, layout):
    with contextlib.closing(Site(tmp_path)) as site:
        site.start()
        site.shoal("model add", tiny_model, "--layout", layout)
        expected, [row] = site.ask(), site.operator.ready(1)
        worker, port = site.worker if row["node"] == "n1" else site.second, int(os.environ["SHOAL_FIRST_PORT"]) + 300
        for options, address in (({"host": "127.0.0.3"}, "127.0.0.3:"), ({"ports": f"{port}-{port + 9}"}, f"127.0.0.3:{port}")):
            worker.stop()
            worker.write(**options)
            worker.start().hear("STATUS=1 engines")
            assert worker.log.read_text().rfind("event=engine_started") > worker.log.read_text().rfind("event=started")
            wait_for(address, lambda address=address: address in site.operator.ready(1)[0]["address"])
            assert site.ask() == expected
        worker.stop()
        worker.start("--ports", f"{port}-{port + 19}").hear("STATUS=1 engines")  # its port is still allowed
        assert site.ask() == expected and worker.log.read_text().count("event=option_changed") == 2


@pytest.mark.long
def test_a_coordinator_on_another_loopback_address_stays_there_and_warns(request, tmp_path):
    need_lab()
    if ran_without_network(request, tmp_path):
        return
    with contextlib.closing(Site(tmp_path, "h1")) as site:
        [coordinator] = site.coordinators
        coordinator.words[:0] = site.resolving("127.0.0.2 h1")
        coordinator.start().hear("READY=1")
        port = int(site.members["coordinators"][0]["endpoint"].rpartition(":")[2])
        socket.create_connection(("127.0.0.2", port)).close()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", port))
        coordinator.stop()
        assert "h1 is the loopback address 127.0.0.2" in coordinator.log.read_text()


@pytest.mark.long
def test_an_address_that_others_cannot_use_is_replaced_or_named(request, tmp_path):
    need_lab()
    if ran_without_network(request, tmp_path):
        return
    with interface("10.78.0.1/24"), contextlib.closing(Site(tmp_path, "h1")) as site:
        site.coordinators[0].words[:0] = site.resolving("127.0.1.1 h1")
        site.operator.within = site.resolving("10.78.0.1 h1\n127.0.1.1 gpu7")
        for service in (site.router, site.worker, site.second):
            service.words[:0] = site.operator.within
        site.start()
        for host, address in [(None, "10.78.0.1"), *(pair for name in ("gpu7", "0.0.0.0", "site0")
                                                     for pair in (("127.0.0.1", "127.0.0.1"), (name, "10.78.0.1")))]:
            site.worker.stop()
            site.worker.start(*(["--host", host] if host else []))
            wait_for(f"{host} to be {address}", lambda address=address: site.operator.rows("node")["n1"]["address"] == address)
            assert ("loopback" in site.shoal("status")) == (host == "127.0.0.1")


@pytest.mark.long
@pytest.mark.parametrize(("coordinator", "options"), [("[fd77::1]", ("--layout", "pp=2")), ("h1", ("--replicas", 2))])
def test_ipv6_serves_on_every_plane(request, tmp_path, tiny_model, coordinator, options):
    need_lab()
    if ran_without_network(request, tmp_path):
        return
    with interface("fd77::1/64", "fd77::2/64"), contextlib.closing(Site(tmp_path, coordinator, "[fd77::1]")) as site:
        site.operator.within = site.resolving("fd77::1 h1")
        for service in (*site.coordinators, site.router, site.worker, site.second):
            service.words[:0] = site.operator.within
        site.second.write(host="fd77::2", ports="7500-7520")
        site.start()
        site.shoal("model add", "/nowhere/tiny.gguf", "--from", shutil.copytree(tiny_model.parent, tmp_path / "source"))
        assert site.ask()
        shutil.rmtree(tmp_path / "source")
        site.shoal("model set", "tiny", *options)
        assert site.ask() and all(row["address"].startswith("tcp://[fd77::") for row in site.operator.ready(1))
        assert "event=gave" in site.worker.log.read_text() + site.second.log.read_text(), "files travel between members"
        if "--replicas" in options:
            site.shoal("model set", "tiny", "--roles", "prefill=1,decode=1")
            wait_for("a KV transfer", lambda: site.ask(random.randrange(9999)) and any(row["pulled_tokens"] for row in site.operator.ready(2)))
