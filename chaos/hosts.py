"""hosts: several hosts on one machine: network namespaces on a bridge, and what can be done to them.

A lab is one process tree in namespaces of its own (pid, mount, network). Its init holds everything: the hosts' network
namespaces (named in a private /run/netns), their veth pairs, the bridge, a private /dev/shm, the hosts' small disks and
every process started in it. When init ends, for whatever reason, the kernel takes all of it away: nothing is left to
clean up. A guard outside ties init's life to its owner's. One veth pair joins the machine itself to the bridge, so that
clients outside reach the hosts; it goes with the lab.

    machine ──veth── bridge (lab's own namespace) ──veth── host c1 (10.S.0.1)
                                                  ──veth── host n1 (10.S.0.5) …
                                                  ──relay.py── bridge of a remote site ──veth── its hosts

Needs root (or CAP_SYS_ADMIN and CAP_NET_ADMIN), iproute2, nftables and util-linux. Linux only.
"""
import contextlib
import ctypes
import json
import os
import select
import shlex
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

PR_SET_PDEATHSIG = 1
DISK_MIB = 96  # an agent gives work to no node with less than 64 free
TABLE = "inet lab_faults"
FAULTS = {
    "cut": "[PEER]: packets to and from it vanish, as behind a dead switch",
    "cut-in": "[PEER]: it no longer hears",
    "cut-out": "[PEER]: it is no longer heard",
    "drop": "PERCENT [PEER]: that share of its packets is lost, both ways",
    "unplug": ": its link goes down",
    "slow": "RATE: it sends at most at RATE, e.g. 10mbit",
    "pause": "[PROGRAM]: SIGSTOP to its processes (whose command line holds PROGRAM)",
    "resume": "[PROGRAM]: SIGCONT",
    "kill": "[PROGRAM]: SIGKILL",
    "full": ": its disk is full",
    "clear": ": all of this is over (killed processes come back by their supervisor alone)",
}


class LabError(Exception):
    """What went wrong, and what to do; for users."""


def run(*command, **more):
    done = subprocess.run(command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL, **more)
    if done.returncode != 0:
        raise LabError(f"{' '.join(map(str, command))}: {done.stderr.strip() or f'exit {done.returncode}'}")
    return done.stdout


def wait_until(what, check, timeout):
    """Looks again and again; LabError when it isn't so before the time is over."""
    deadline = time.monotonic() + timeout
    while not check():
        if time.monotonic() > deadline:
            raise LabError(f"after {timeout} s there is still no sign of {what}")
        time.sleep(0.05)


def start_ticks(pid):
    """When it began, in the kernel's ticks; 0: it has ended."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        return 0 if fields[0] in "ZX" else int(fields[19])
    except (OSError, IndexError):
        return 0


def why_not():
    """A sentence when this machine can't have a lab, else None."""
    for tool in ("ip", "nft", "unshare", "nsenter", "tc"):
        if not any(os.access(os.path.join(folder, tool), os.X_OK)
                   for folder in [*os.environ.get("PATH", "").split(":"), "/usr/sbin", "/sbin"]):
            return f"there is no {tool}: install iproute2, nftables and util-linux"
    try:
        run("unshare", "--net", "--mount", "--pid", "--fork", "true")
    except LabError as error:
        return f"no right to make namespaces (run as root): {error}"
    return None


class Lab:
    """A lab by its folder; attributes are lab.json's: init (pid), ticks, subnet, hosts {name: address}."""

    tool = "chaos/lab"  # what users run

    def __init__(self, folder):
        self.folder = Path(folder).resolve()

    @property
    def file(self):
        return self.folder / "lab.json"

    def load(self):
        try:
            state = json.loads(self.file.read_text())
        except FileNotFoundError:
            raise LabError(f"there is no lab in {self.folder}; start one with: {self.tool} up") from None
        self.init, self.ticks, self.subnet, self.hosts = (state[k] for k in ("init", "ticks", "subnet", "hosts"))
        return self

    @property
    def group(self):
        """The name of its control group, where hosts have their own; of the veth pair, too."""
        return f"shoal-lab{self.subnet}"

    @property
    def alive(self):
        return self.file.exists() and start_ticks(self.load().init) == self.ticks != 0

    # ── life

    def up(self, names, owner=None):
        """Makes the hosts. `owner`: a pid with which the lab ends; None: it lasts until down."""
        if self.file.exists() and self.alive:
            raise LabError(f"a lab runs in {self.folder}; stop it first: {self.tool} down")
        missing = why_not()
        if missing:
            raise LabError(missing)
        shutil.rmtree(self.folder / "cluster", ignore_errors=True)  # its state went with the hosts' disks
        (self.folder / "faults.jsonl").unlink(missing_ok=True)
        (self.folder / "cluster").mkdir(parents=True)
        ready_read, ready_write = os.pipe()
        with open(self.folder / "lab.log", "wb") as log:
            subprocess.Popen([sys.executable, __file__, "guard", str(owner or 0), str(self.folder), str(ready_write),
                              *names], pass_fds=[ready_write], start_new_session=True, stdin=subprocess.DEVNULL,
                             stdout=log, stderr=log)
        os.close(ready_write)
        with os.fdopen(ready_read) as answer:
            if answer.read() != "ready":
                raise LabError("the lab did not start:\n" + (self.folder / "lab.log").read_text().strip())
        return self.load()

    def down(self):
        """Ends everything in it and waits until it is gone (the kernel takes a moment for the networks)."""
        if self.file.exists():
            self.load()
            left = [Path("/sys/class/net", self.group), *control_groups(self.group)]
            descriptor = pidfd(self.init) if start_ticks(self.init) == self.ticks else None
            if descriptor is not None:
                signal.pidfd_send_signal(descriptor, signal.SIGKILL)
                deadline = time.monotonic() + 10
                ended = select.select([descriptor], [], [], 10)[0]
                os.close(descriptor)
                if not ended:
                    raise LabError(f"process {self.init} was killed, but a child of somebody outside holds it: end the "
                                   f"stopped commands that were run by {self.tool} exec")
                while any(path.exists() for path in left) and time.monotonic() < deadline:
                    time.sleep(0.01)
            self.file.unlink()

    # ── use

    def inside(self, host=None):
        """The words that run a command in the lab, on a host."""
        words = ["nsenter", f"--target={self.init}", "--mount", "--pid", "--net", f"--wd={os.getcwd()}", "--"]
        return words if host is None else [*words, "ip", "netns", "exec", self.known(host)]

    def write_hosts(self, cluster: Path, marks: Path) -> None:
        """Tells `shoal up` where programs run. They wait while marks/HOST.down exists, and source HOST.boot and HOST.clock."""
        gate, own = marks / "enter", f'{shlex.quote(str(marks))}/"$1"'
        gate.write_text(f'while [ -e {own}.down ]; do sleep 0.5; done\n'
                        f'for file in {own}.boot {own}.clock; do [ -e "$file" ] && . "$file"; done\nexec ip netns exec "$@"\n')
        where = {host: {"address": address, "enter": ["sh", str(gate), host]} for host, address in self.hosts.items()}
        (cluster / "hosts.json").write_text(json.dumps(where))

    def known(self, host):
        if host not in self.hosts:
            raise LabError(f"there is no host {host}; there are {', '.join(self.hosts)}")
        return host

    def run(self, host, *command, **more):
        return run(*self.inside(host), *command, **more)

    def path(self, path):
        """A file of the lab as seen from outside."""
        return Path(f"/proc/{self.init}/root") / str(Path(path).resolve()).lstrip("/")

    def processes(self, host, program=""):
        """{pid outside: command line} of a host's processes."""
        wanted = os.stat(self.path("/run/netns") / self.known(host)).st_ino
        found = {}
        for entry in os.listdir("/proc"):
            try:
                if entry.isdigit() and os.stat(f"/proc/{entry}/ns/net").st_ino == wanted:
                    words = Path(f"/proc/{entry}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
                    if program in words:
                        found[int(entry)] = words.strip()
            except OSError:
                continue  # it ended meanwhile
        return found

    # ── a remote site

    def make_site(self, hosts, delay_ms):
        """Moves the hosts behind one link, on which each packet takes so long in each direction."""
        for host in hosts:
            self.known(host)
        if " site:" in self.run(None, "ip", "-o", "link"):
            raise LabError("the lab has a remote site already")
        self.run(None, "ip", "link", "add", "site", "up", "type", "bridge")
        for tap, bridge in (("link-here", "bridge"), ("link-there", "site")):
            self.run(None, "ip", "tuntap", "add", tap, "mode", "tap")
            self.run(None, "ip", "link", "set", tap, "master", bridge, "up")
        self.run(None, sys.executable, Path(__file__).with_name("relay.py"), "link-here", "link-there", str(delay_ms))
        for host in hosts:
            self.run(None, "ip", "link", "set", f"to-{host}", "master", "site")

    def set_link(self, state):
        """The site's link goes "down" or "up"; its hosts still reach each other."""
        if " site:" not in self.run(None, "ip", "-o", "link"):
            raise LabError(f"the lab has no remote site; make one with: {self.tool} site HOST...")
        for tap in ("link-here", "link-there"):
            self.run(None, "ip", "link", "set", tap, state)

    # ── faults

    def fault(self, host, kind, *arguments):
        if kind not in FAULTS:
            raise LabError(f"there is no fault {kind}; there are {', '.join(FAULTS)}")
        action = getattr(self, "fault_" + kind.replace("-", "_"))
        try:
            action(self.known(host), *arguments)
        except TypeError:
            raise LabError(f"fault {kind} {FAULTS[kind]}") from None
        with open(self.folder / "faults.jsonl", "a", encoding="utf-8") as log:
            log.write(json.dumps({"time": time.time(), "host": host, "fault": kind, "arguments": arguments}) + "\n")

    def rules(self, host, directions, peer, verdict):
        self.run(host, "nft", "add", "table", *TABLE.split())
        for chain, field in directions.items():
            self.run(host, "nft", f"add chain {TABLE} {chain} {{ type filter hook {chain} priority 0; }}")
            match = f"ip {field} {self.hosts[self.known(peer)]} " if peer else 'iifname != "lo" oifname != "lo" '
            if not peer:
                match = 'iifname != "lo" ' if chain == "input" else 'oifname != "lo" '
            self.run(host, "nft", f"add rule {TABLE} {chain} {match}{verdict}")

    def fault_cut(self, host, peer=None):
        self.rules(host, {"input": "saddr", "output": "daddr"}, peer, "drop")

    def fault_cut_in(self, host, peer=None):
        self.rules(host, {"input": "saddr"}, peer, "drop")

    def fault_cut_out(self, host, peer=None):
        self.rules(host, {"output": "daddr"}, peer, "drop")

    def fault_drop(self, host, percent, peer=None):
        if not percent.isdigit() or not 0 < int(percent) < 100:
            raise LabError("drop wants a whole number of percent between 1 and 99")
        self.rules(host, {"input": "saddr", "output": "daddr"}, peer, f"numgen random mod 100 < {percent} drop")

    def fault_unplug(self, host):
        self.run(host, "ip", "link", "set", "eth0", "down")

    def fault_slow(self, host, rate):
        self.run(host, "tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "64kb",
                 "latency", "200ms")

    def signal(self, host, number, program):
        for pid in self.processes(host, program):
            try:
                os.kill(pid, number)
            except ProcessLookupError:
                pass  # it ended meanwhile

    def fault_pause(self, host, program=""):
        self.signal(host, signal.SIGSTOP, program)

    def fault_resume(self, host, program=""):
        self.signal(host, signal.SIGCONT, program)

    def fault_kill(self, host, program=""):
        self.signal(host, signal.SIGKILL, program)

    def disk(self, host):
        return self.path(self.folder / "cluster" / host)

    def fault_full(self, host):
        with open(self.disk(host) / "filler", "wb", buffering=0) as filler:
            try:
                while True:
                    filler.write(bytes(1 << 16))
            except OSError:
                pass  # it is full

    def fault_clear(self, host):
        subprocess.run([*self.inside(host), "nft", "delete", "table", *TABLE.split()], capture_output=True, check=False)
        subprocess.run([*self.inside(host), "tc", "qdisc", "del", "dev", "eth0", "root"], capture_output=True,
                       check=False)
        self.run(host, "ip", "link", "set", "eth0", "up")
        (self.disk(host) / "filler").unlink(missing_ok=True)
        self.fault_resume(host)


# ── the processes behind it


def pidfd(pid):
    try:
        return os.pidfd_open(pid)
    except ProcessLookupError:
        return None


def die_with_parent():
    ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def control_groups(name):
    """Where a control group lies, in one hierarchy or several."""
    places = (Path("/sys/fs/cgroup", hierarchy, name) for hierarchy in ("", "systemd", "unified"))
    return [place for place in places if place.exists()]


def remove_control_groups(name):
    """Those of hosts that have ended."""
    for place in control_groups(name):
        for folder, _, _ in os.walk(place, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)


def child_of(pid):
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return int(children[0]) if children else None


def join_machine(init):
    """The veth pair between the machine and the lab: the first subnet that is free. Returns its number."""
    for subnet in range(int(os.environ.get("SHOAL_LAB_SUBNET", 64)), 255):
        name = f"shoal-lab{subnet}"
        if subprocess.run(["ip", "link", "add", name, "type", "veth", "peer", "name", "machine", "netns", str(init)],
                          capture_output=True, check=False).returncode == 0:
            run("ip", "address", "add", f"10.{subnet}.255.254/16", "dev", name)
            run("ip", "link", "set", name, "up")
            return subnet
    raise LabError("190 labs run already, or veth pairs can't be made here; see: ip link")


def guard(owner, folder, ready, names):
    """Outside: starts init, joins the machine to it, waits for its or the owner's end."""
    to_init_read, to_init_write = os.pipe()
    made_read, made_write = os.pipe()
    watched = pidfd(int(owner)) if owner != "0" else None
    outer = subprocess.Popen(["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
                              sys.executable, __file__, "init", folder, str(to_init_read), str(made_write), *names],
                             pass_fds=[to_init_read, made_write], preexec_fn=die_with_parent)
    os.close(made_write)
    os.close(to_init_read)
    with os.fdopen(made_read) as made:
        if made.readline() != "begun\n":
            raise LabError("init did not begin")
        init = child_of(outer.pid)
        subnet = join_machine(init)
        os.write(to_init_write, f"{subnet}\n".encode())
        if made.readline() != "made\n":
            raise LabError("init could not make the hosts")
    state = {"init": init, "ticks": start_ticks(init), "subnet": subnet,
             "hosts": {name: f"10.{subnet}.0.{i}" for i, name in enumerate(names, 1)}}
    Path(folder, "lab.json.new").write_text(json.dumps(state), encoding="utf-8")
    os.rename(Path(folder, "lab.json.new"), Path(folder, "lab.json"))
    os.write(int(ready), b"ready")
    os.close(int(ready))
    ended = pidfd(init)
    if ended is not None:
        select.select([ended, *([watched] if watched is not None else [])], [], [])
    outer.kill()
    outer.wait()
    if ended is not None:
        select.select([ended], [], [], 10)
    remove_control_groups(f"shoal-lab{subnet}")


def init(folder, told, made, names):
    """Inside, pid 1 of the lab: makes the hosts, then reaps what ends."""
    os.write(int(made), b"begun\n")
    with os.fdopen(int(told)) as guard_says:
        subnet = int(guard_says.readline())
    for place, options in (("/dev/shm", "size=4g"), ("/run", "size=16m")):
        run("mount", "-t", "tmpfs", "-o", options, "lab", place)
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "bridge", "type", "bridge")
    run("ip", "link", "set", "bridge", "up")
    run("ip", "address", "add", f"10.{subnet}.255.253/16", "dev", "bridge")  # commands without a host run here
    run("ip", "link", "set", "machine", "master", "bridge", "up")
    for number, name in enumerate(names, 1):
        disk = Path(folder, "cluster", name)
        disk.mkdir(parents=True, exist_ok=True)
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m,mode=0700", name, disk)
        run("ip", "netns", "add", name)
        run("ip", "link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", f"to-{name}", "master", "bridge", "up")
        run("ip", "-n", name, "address", "add", f"10.{subnet}.0.{number}/16", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", name, "link", "set", device, "up")
    os.write(int(made), b"made\n")
    os.close(int(made))
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        try:
            os.waitpid(-1, 0)
        except ChildProcessError:
            signal.sigwait([signal.SIGCHLD])


if __name__ == "__main__":
    try:
        if sys.argv[1] == "guard":
            guard(sys.argv[2], sys.argv[3], sys.argv[4], sys.argv[5:])
        else:
            init(sys.argv[2], sys.argv[3], sys.argv[4], sys.argv[5:])
    except LabError as problem:
        sys.exit(str(problem))
