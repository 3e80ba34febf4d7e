"""Bare machines (chaos/fleet) that are reached by ssh, and the collection in ansible/ as an operator uses it: installed from the
folder, with an inventory of its own, a package and a model beside that.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import urllib.request

import pytest

from tests.e2e.cluster import ROOT, wait_for

sys.path.insert(0, str(ROOT / "chaos"))
from booted import DEFAULT_SYSTEM, Fleet, LabError, offered_files, why_not  # noqa: E402

HOSTS = ["h1", "h2", "h3", "h4"]
COORDINATORS, ROUTERS = ["h1", "h2", "h3"], ["h1", "h2"]
GROUPS = {"coordinators": COORDINATORS, "routers": ROUTERS, "workers": ["h2", "h3", "h4"]}
FLEET = "models:\n  tiny: {replicas: 3}\ntenants:\n  team:\n    budget: {month: 500}\n"
PAGER_KEY = "integration-key"
SSH = "-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR"


def ansibles():
    """The folders of every ansible-core here: ours and the system's."""
    found = [shutil.which("ansible-playbook", path=path) for path in (str(ROOT / ".venv/bin"), os.environ["PATH"])]
    return [os.path.dirname(path) for path in dict.fromkeys(found) if path]


def run_tool(home, ansible, tool, *words, cwd=None):
    """(Exit status, what it said.) What it keeps is in `home`, apart for each version."""
    home = home / os.path.basename(os.path.dirname(ansible))
    environment = {**os.environ, "PATH": f"{ansible}:{os.environ['PATH']}", "ANSIBLE_HOME": str(home), "ANSIBLE_NOCOLOR": "1",
                   "ANSIBLE_COLLECTIONS_PATH": str(home / "collections"), "ANSIBLE_PIPELINING": "1"}
    done = subprocess.run([os.path.join(ansible, tool), *words], cwd=cwd or home.parent, env=environment, check=False, text=True,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.returncode, done.stdout


class Machines(Fleet):
    routers = ROUTERS

    @classmethod
    @contextlib.contextmanager
    def booted(cls, folder, hosts, system=DEFAULT_SYSTEM):
        """Skips the test where there can be none."""
        missing = why_not() or (None if ansibles() else "there is no ansible-playbook")
        if missing:
            pytest.skip(f"no hosts can be booted here: {missing}")
        machines = cls(folder / "hosts")
        try:
            try:
                machines.up(hosts, os.getpid(), system)
            except LabError as problem:  # such as: debootstrap reaches no mirror
                pytest.skip(f"no hosts can be booted here: {problem}")
            machines.open_desk()
            yield machines
        finally:
            machines.down()

    def build(self, package, model, groups):
        for host in groups.get("monitoring", []):
            self.offer(host, "prometheus", "prometheus-alertmanager")
            self.on(host, "adduser", "--quiet", "--system", "--group", "--no-create-home", "prometheus")  # purging keeps it
        self.take_package(package)
        shutil.copy(model, self.desk / "tiny.gguf")
        self.write_inventory(groups)
        self.on("h1", "nft", "add table inet theirs { chain input { type filter hook input priority 1; tcp dport 9 drop; }; }")
        self.bare = self.contents()
        return self

    def open_desk(self):
        """The operator's: a folder with a key for ssh, and the collection."""
        self.desk = self.folder / "desk"
        shutil.rmtree(self.desk, ignore_errors=True)
        self.desk.mkdir()
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.desk / "id"], check=True)
        self.let_in((self.desk / "id.pub").read_text())
        (self.desk / "ansible.cfg").write_text("[defaults]\ninternal_poll_interval = 0.02\n")  # by default it spins while it waits
        self.take_collection(ROOT / "ansible")

    def take_collection(self, folder):
        for ansible in ansibles():
            status, said = run_tool(self.desk, ansible, "ansible-galaxy", "collection", "install", folder)
            assert status == 0 and "was installed successfully" in said, said

    def offer(self, host, *packages):
        """Makes them known to apt on a host, which reaches no mirror, and installs what they depend on."""
        debs = self.desk / "packages"
        (debs / "partial").mkdir(parents=True)
        status = shutil.copy(self.file_of(host, "/var/lib/dpkg/status"), debs)
        subprocess.run(["apt-get", "--yes", "--download-only", "--no-install-recommends", "-o", "Debug::NoLocking=1",
                        "-o", f"Dir::State::status={status}", "-o", f"Dir::Cache::archives={debs}", "-o", "APT::Sandbox::User=",
                        "install", *packages], check=True, stdout=subprocess.DEVNULL)
        self.serve_packages(host, debs)
        pages = self.file_of(host, "/etc/dpkg/dpkg.cfg.d/pages")  # whose scripts would fill the host's disk
        pages.write_text("path-exclude=/usr/share/javascript/*\n")
        needed = [f"/srv/packages/{deb.name}" for deb in debs.glob("*.deb") if deb.name.split("_")[0] not in packages]
        self.on(host, "dpkg", "--install", *needed)

    def serve_packages(self, host, debs):
        """The folder becomes a source of packages for the host."""
        index = subprocess.run(["dpkg-scanpackages", "."], cwd=debs, check=True, capture_output=True, text=True).stdout
        (debs / "Packages").write_text(index)
        shutil.copytree(debs, self.file_of(host, "/srv/packages"))
        self.file_of(host, "/etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/packages ./\n")
        self.on(host, "apt-get", "update")

    def take_package(self, package):
        for former in self.desk.glob("*.deb"):
            former.unlink()
        shutil.copy(package, self.desk)

    def write_inventory(self, groups, **settings):
        settings = {"ansible_user": "root", "ansible_ssh_private_key_file": str(self.desk / "id"),
                    "ansible_ssh_common_args": SSH, "ansible_python_interpreter": "/usr/bin/python3", "shoal_model": "tiny.gguf",
                    "firewall_enabled": True, "firewall_interface": "eth0", "router_plain_http": True,
                    "worker_options": {"cores": 1},  # all hosts share this machine's
                    "monitoring_pagerduty_key": PAGER_KEY, **settings}
        inventory = {group: {"hosts": {host: {"ansible_host": self.hosts[host]} for host in hosts}}
                     for group, hosts in groups.items()}
        inventory["all"] = {"vars": settings}
        (self.desk / "inventory.yml").write_text(json.dumps(inventory))  # JSON is YAML

    def try_play(self, playbook, *words, ansible=None):
        """(Exit status, what it said.)"""
        name = playbook if playbook.endswith(".yml") else f"shoal.fleet.{playbook}"
        return run_tool(self.desk, ansible or ansibles()[0], "ansible-playbook", "-i", "inventory.yml", name, "--diff", *words)

    def play(self, playbook, *words, ansible=None, fails=False):
        """Runs a playbook; {host: its number of changes}, or what it said when it `fails`."""
        status, said = self.try_play(playbook, *words, ansible=ansible)
        assert (status != 0) == fails and PAGER_KEY not in said, said
        if fails:
            return said
        recap = said.split("PLAY RECAP", 1)[1].splitlines()[1:]
        return {line.split()[0]: int(line.split("changed=")[1].split()[0]) for line in recap if "changed=" in line}

    def shoal(self, *words):
        return self.on("h1", "shoal", *words)

    def status(self):
        return json.loads(self.shoal("status", "-o", "json", "--timeout", "60"))

    def wait_state(self, role, host, *states):
        def is_there():
            return any((row["role"], row["name"]) == (role, host) and row["state"] in states for row in self.status()["rows"])

        wait_for(f"{role} {host} to be {' or '.join(states)}", is_there, 120, 0.5)

    def kill(self, host, program):
        """Once it runs: a playbook may just be starting it again."""
        path = f"/usr/bin/shoal-{program} "
        wait_for(f"a {program} on {host}", lambda: self.processes(host, path), 120)
        self.fault(host, "kill", path)

    def version(self, host):
        return self.on(host, "dpkg-query", "--show", "--showformat=${Version}", "shoal")

    def main_pids(self, *programs):
        """Of these programs on every host that runs them."""
        return {(host, program): self.on(host, "systemctl", "show", "--value", "--property=MainPID", f"shoal-{program}").strip()
                for host in self.hosts for program in programs}

    def files(self, host):
        """What there is but logs, locks, what apt and systemd remember and the libraries that apt brought along, with the users by
        their names, and the packet filter."""
        skipped = ("/var/log", "/var/cache", "/var/tmp", "/var/lib/apt", "/var/lib/systemd", "/var/lib/dpkg", "/run", "/tmp",
                   "/proc", "/sys", "/dev", "*/.ansible")
        words = ["(", *" -o ".join(f"-path {path}" for path in skipped).split(), ")", "-prune", "-o", "-print"]
        users = self.on(host, "cut", "-d:", "-f1", "/etc/passwd", "/etc/group")
        paths = set(self.on(host, "find", "/", *words).splitlines()) - offered_files()
        return {*paths, *users.splitlines(), self.on(host, "nft", "list", "ruleset")}

    def has_libcurl(self, host):
        return "libcurl.so.4" in self.on(host, "ldconfig", "--print-cache")

    def contents(self):
        return {host: self.files(host) for host in self.hosts}

    def remove_all(self):
        self.play("remove", "--limit", "all")
        wait_for("programs to end", lambda: not any("shoal" in self.on(host, "ps", "-e") for host in self.hosts), 30)

    def make_key(self):
        self.api_key = self.shoal("key", "create", "--tenant", "team").strip()

    def ask(self, prompt, router="h1"):
        request = urllib.request.Request(f"http://{self.hosts[router]}:8000/v1/completions", headers={
            "Authorization": f"Bearer {self.api_key}", "Content-Type": "application/json"},
            data=json.dumps({"model": "tiny", "prompt": prompt, "max_tokens": 8, "ignore_eos": True}).encode())
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)["usage"]["completion_tokens"]
