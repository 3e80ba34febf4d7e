"""Follows a Dockerfile without a container engine: in a copy of the Debian root that tests/debian keeps, whatever FROM says."""

import os
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT

KEPT = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "shoal/debian13")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
ENTER = 'mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; mount --bind "$1" "$0/var/cache/apt/archives"; shift; exec chroot "$0" "$@"'


@dataclass
class Image:
    root: Path
    environment: dict = field(default_factory=lambda: {"PATH": PATH})
    user: str = "0:0"


def output(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


def copy_base(root):
    """With this machine's ways to Debian's packages."""
    prepared = subprocess.run([ROOT / "tests/debian", "13", "--prepare"], capture_output=True, text=True, check=False)
    if prepared.returncode != 0:
        pytest.skip(prepared.stdout.strip())
    output("cp", "-a", "--reflink=auto", KEPT / "root", root)
    for name in ("resolv.conf", "hosts"):
        shutil.copy(f"/etc/{name}", root / "etc")
    (root / "etc/apt/sources.list").write_text(output(ROOT / "tools/deps", "--sources", "trixie"))
    settings = re.findall(r"(?m)^Acquire::(?:http|https|Retries|Check-).*\n", output("apt-config", "dump"))
    (root / "etc/apt/apt.conf.d/90machine").write_text("".join(settings))
    (root / "etc/dpkg/dpkg.cfg.d/unsafe-io").write_text("force-unsafe-io\n")


def build(dockerfile, context, root):
    image = Image(root)
    arguments = {name: os.environ[name] for name in ("http_proxy", "https_proxy", "no_proxy") if name in os.environ}
    for instruction, rest in re.findall(r"(?m)^([^#\s]\S*) (.*)", dockerfile.read_text().replace("\\\n", "")):
        if instruction == "FROM":
            copy_base(root)
        elif instruction in ("ARG", "ENV"):
            (arguments if instruction == "ARG" else image.environment).update(word.split("=", 1) for word in shlex.split(rest))
        elif instruction == "COPY":
            *patterns, folder = rest.split()
            (root / folder.lstrip("/")).mkdir(parents=True)
            for path in (path for pattern in patterns for path in context.glob(pattern)):
                shutil.copy(path, root / folder.lstrip("/"))
        elif instruction == "RUN":
            done = subprocess.run(["unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", ENTER, root, KEPT / "packages",
                                   "sh", "-c", rest], env=arguments | image.environment, stdin=subprocess.DEVNULL,
                                  capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
        elif instruction == "USER":
            image.user = rest
        else:
            assert instruction == "CMD" or (instruction, rest) == ("ENTRYPOINT", "[]"), f"{instruction} is not followed here"
    (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n")  # nobody: containers have /etc/hosts
    return image
