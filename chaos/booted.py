"""booted: a lab's hosts with a systemd of their own: packages, units and reboots are the real ones.

Each host of the lab (hosts.py: address, disk, faults) boots a root of Debian or Ubuntu in a container of systemd-nspawn.
The root is made once by chaos/make-root and kept in ~/.cache/shoal; a host is an overlay on it, whose changes lie on the host's own
disk, in memory. So nothing outlives the lab, whatever ended it. A host has no way to a package mirror: what shoal's package
depends on is in the root, or in a small repository there, from which apt takes it only when a package asks for it.

Needs what a lab needs, systemd-container and debootstrap. Errors are LabError, for users.
"""
import fcntl
import functools
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

from hosts import Lab, LabError, child_of, run, wait_until
from hosts import why_not as why_no_lab

ROOT = Path(__file__).resolve().parents[1]
PACKAGES = ("systemd", "systemd-sysv", "systemd-timesyncd", "dbus", "iproute2", "nftables", "procps", "openssh-server",
            "python3", "python3-apt", "ca-certificates", "tzdata")
LINKED = ("libbsd0", "libcjose0", "libedit2", "libhttp-parser2.9", "libhwloc15", "libjansson4", "libsodium23", "libudev1",
          "libuv1", "libwslay1", "libxxhash0", "libyaml-0-2", "libzmq5")
LOADED = ("libcurl4",)  # at run time: if it were installed, no test would see that the package forgot it
FOR_IMAGES = ("bubblewrap", "skopeo", "umoci")
REPOSITORY = "var/local/offered"
DISK_MIB = 2048  # programs fetch no files that would leave less than 1 GiB free
ENVIRONMENT = ("HOME=/root", "LANG=C.UTF-8", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
               "DEBIAN_FRONTEND=noninteractive")
# Each host has a control group of its own, or their units would be mixed up. (`ip netns exec` would hide the groups.)
# With --keep-unit, systemd-nspawn ends with 133 when the host reboots.
BOOT = r"""
for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
    [ -e $hierarchy/cgroup.procs ] || continue
    mkdir -p $hierarchy/$1/$2 && echo 0 >$hierarchy/$1/$2/cgroup.procs || exit 1
done
# Since version 258, systemd needs cgroup v2 alone, also on a machine that has both.
! grep -qx VERSION_CODENAME=resolute "$3/root/etc/os-release" || export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1
# Without timers: at some times of day, those of apt and dpkg take locks and write backups.
exec setsid --fork nsenter --net=/run/netns/$2 sh -c 'while
    systemd-nspawn --quiet --boot --register=no --keep-unit --capability=CAP_NET_ADMIN --resolv-conf=off --timezone=off \
        --console=pipe --machine="$1" --directory="$2/root" systemd.mask=timers.target </dev/null
    [ $? = 133 ]; do :; done' host "$2" "$3" >"$3/console" 2>&1
"""


class System(NamedTuple):
    """Changing one makes its root again."""

    release: str
    folder: str
    installed: tuple[str, ...]
    offered: tuple[str, ...]


# Ubuntu has renamed some of the libraries, so apt must find them by the names that shoal's package knows.
SYSTEMS = {"debian12": System("bookworm", "fleet", PACKAGES + LINKED, LOADED),
           "ubuntu24.04": System("noble", "fleet-ubuntu", PACKAGES, LINKED + LOADED),
           **{name: System(release, f"fleet-{name}", (*PACKAGES, "sudo"), LINKED + LOADED + FOR_IMAGES)
              for name, release in (("debian13", "trixie"), ("ubuntu22.04", "jammy"), ("ubuntu26.04", "resolute"))}}
DEFAULT_SYSTEM = "debian12"


def why_not() -> str | None:
    """A sentence when this machine can't boot hosts, else None."""
    for tool, package in (("systemd-nspawn", "systemd-container"), ("debootstrap", "debootstrap")):
        if shutil.which(tool) is None:
            return f"there is no {tool}: install {package}"
    missing: str | None = why_no_lab()
    return missing


def kept_root(name: str = DEFAULT_SYSTEM) -> Path:
    """The root that all hosts begin with; made now if there is none, or one of other packages."""
    system = SYSTEMS[name]
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "shoal" / system.folder
    packages, root, new = cache / "packages", cache / "root", cache / "root.new"
    packages.mkdir(parents=True, exist_ok=True)
    with open(cache / ".lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # a second lab waits for the first one's root
        made_of, wanted = root / "etc/shoal-fleet", " ".join((system.release, *system.installed, "offers", *system.offered))
        if made_of.exists() and made_of.read_text(encoding="utf-8") == wanted:
            return root
        print(f"making a root of {name} in {cache}; this takes a minute or more", flush=True)
        for old in (root, new):
            shutil.rmtree(old, ignore_errors=True)
        run("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", ROOT / "chaos/make-root", system.release, new,
            f"--cache-dir={packages}", "--include=" + ",".join(system.installed))
        make_repository(new, system.offered)
        (new / "etc/machine-id").write_text("", encoding="utf-8")  # each host makes its own
        (new / "etc/shoal-fleet").write_text(wanted, encoding="utf-8")
        new.rename(root)
    return root


def make_repository(root: Path, offered: tuple[str, ...]) -> None:
    """These packages, and what the root lacks for them, become the root's only source of packages."""
    folder, lists = root / REPOSITORY, root / "var/lib/apt/lists"
    (folder / "partial").mkdir(parents=True)
    options = {"Dir::Etc::SourceList": root / "etc/apt/sources.list", "Dir::Etc::SourceParts": "/dev/null",
               "Dir::Etc::TrustedParts": root / "etc/apt/trusted.gpg.d", "Dir::State::lists": lists,
               "Dir::State::status": root / "var/lib/dpkg/status", "Dir::Cache::archives": folder, "Dir::Cache::pkgcache": "",
               "Dir::Cache::srcpkgcache": "", "Debug::NoLocking": 1, "APT::Sandbox::User": "", "Acquire::Languages": "none"}
    apt = ["apt-get", *(f"--option={name}={value}" for name, value in options.items())]  # this machine's, with its way to the mirror
    run(*apt, "update")
    run(*apt, "--yes", "--download-only", "--no-install-recommends", "install", *offered)
    (folder / "Packages").write_text(run("env", f"--chdir={folder}", "dpkg-scanpackages", "."), encoding="utf-8")
    (root / "etc/apt/sources.list").write_text("", encoding="utf-8")
    (root / "etc/apt/sources.list.d/offered.list").write_text(f"deb [trusted=yes] file:/{REPOSITORY} ./\n", encoding="utf-8")
    run("chroot", root, "apt-get", "update")


@functools.cache
def offered_files() -> set[str]:
    """The paths that the offered packages bring to a host of Debian."""
    listed = (run("dpkg-deb", "--contents", package) for package in (kept_root() / REPOSITORY).glob("*.deb"))
    return {line.split()[5].removeprefix(".").rstrip("/") for lines in listed for line in lines.splitlines()}


class Fleet(Lab):
    """Lab's faults work on these hosts, too; `kill` without a program is a power cut, after which boot() starts it."""

    tool = "chaos/fleet"

    def up(self, names: list[str], owner: int | None = None, system: str | dict[str, str] = DEFAULT_SYSTEM) -> "Fleet":
        """With one system for all hosts, or one for each."""
        missing = why_not()
        if missing:
            raise LabError(missing)
        roots = {host: kept_root(system if isinstance(system, str) else system[host]) for host in names}
        super().up(names, owner)
        try:
            for host in names:
                self.furnish(host, roots[host])
                self.start(host)
            for host in names:
                self.wait_booted(host)
        except BaseException:
            self.down()
            raise
        return self

    def furnish(self, host: str, root: Path) -> None:
        disk = self.folder / "cluster" / host
        run(*self.inside(), "mount", "-o", f"remount,size={DISK_MIB}m,mode=0755", disk)
        run(*self.inside(), "mkdir", disk / "upper", disk / "work", disk / "root")
        run(*self.inside(), "mount", "-t", "overlay", "-o",
            f"lowerdir={root},upperdir={disk}/upper,workdir={disk}/work", host, disk / "root")
        lines = ["127.0.0.1 localhost", *(f"{address} {name}" for name, address in self.hosts.items())]
        self.file_of(host, "/etc/hosts").write_text("\n".join(lines) + "\n", encoding="utf-8")
        self.file_of(host, "/etc/hostname").write_text(host + "\n", encoding="utf-8")

    def let_in(self, public_key: str) -> None:
        """Who has the key may log in as root by ssh."""
        for host in self.hosts:
            folder = self.file_of(host, "root/.ssh")
            folder.mkdir(mode=0o700, exist_ok=True)
            (folder / "authorized_keys").write_text(public_key, encoding="utf-8")

    # ── life of a host

    def start(self, host: str) -> None:
        run(*self.inside(), "sh", "-c", BOOT, "sh", self.group, self.known(host), self.folder / "cluster" / host)

    def boot(self, host: str) -> None:
        if self.leader(host):
            raise LabError(f"{host} runs already")
        self.start(host)
        self.wait_booted(host)

    def reinstall(self, host: str) -> None:
        """Another machine, of Debian, takes its place, with nothing of what it had."""
        disk = self.folder / "cluster" / host
        self.fault(host, "kill")
        wait_until(f"{host} to be down", lambda: not self.leader(host), 60)
        run(*self.inside(), "umount", disk / "root")
        run(*self.inside(), "rm", "-r", disk / "upper", disk / "work", disk / "root")
        self.furnish(host, kept_root())
        self.boot(host)

    def reboot(self, host: str) -> None:
        """As an operator does it: every unit is stopped first."""
        before = self.leader(host)
        self.on(host, "systemctl", "reboot")
        wait_until(f"{host} to go down", lambda: self.leader(host) != before, 300)
        self.wait_booted(host)

    def leader(self, host: str) -> int | None:
        """The pid outside of the host's first process; None: it is down."""
        found = self.processes(host, "systemd-nspawn").items()
        try:
            return next((child_of(pid) for pid, words in found if words.startswith("systemd-nspawn")), None)
        except OSError:
            return None  # it ended meanwhile

    def wait_booted(self, host: str) -> None:
        def booted() -> bool:
            if not self.leader(host):
                return False
            said = subprocess.run([*self.enter(host), "systemctl", "is-system-running", "--wait"], capture_output=True,
                                  text=True, check=False, stdin=subprocess.DEVNULL).stdout.strip()
            return said in ("running", "degraded")

        wait_until(f"{host} to boot (its console: {self.folder}/cluster/{host}/console)", booted, 120)

    # ── use

    def enter(self, host: str) -> list[str]:
        """The words that run a command on a host, as its root."""
        leader = self.leader(self.known(host))
        if not leader:
            raise LabError(f"{host} is down; start it with: chaos/fleet boot {host}")
        return ["nsenter", f"--target={leader}", "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--", "env",
                "--ignore-environment", *ENVIRONMENT]

    def on(self, host: str, *command: Any) -> str:
        """What a command on a host printed; LabError when it fails."""
        return str(run(*self.enter(host), *command))

    def file_of(self, host: str, path: str) -> Path:
        """A file of a host as seen from outside; not of its /run and /tmp, which it mounts itself."""
        return self.path(self.folder / "cluster" / host / "root") / path.lstrip("/")

    def install(self, host: str, package: Path) -> None:
        """As an operator does it: with what the package needs."""
        shutil.copy(package, self.file_of(host, "/var/tmp/shoal.deb"))
        self.on(host, "apt-get", "install", "--yes", "--no-install-recommends", "/var/tmp/shoal.deb")
