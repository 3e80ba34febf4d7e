"""Commands that run in a home folder of their own."""

import os
import subprocess

from tests.e2e.cluster import BIN, PATIENCE


class Home:
    def __init__(self, folder):
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "HF_"))}
        self.environment = {**kept, "HOME": str(folder), "XDG_STATE_HOME": "", "SHOAL_DIR": "", "SHOAL_CONTEXT": ""}

    def __call__(self, line, *more, code=0, **variables):
        done = subprocess.run([BIN / "shoal", *line.split(), *map(str, more)], capture_output=True, text=True, timeout=60,
                              stdin=subprocess.DEVNULL, env={**self.environment, **variables}, cwd=self.environment["HOME"])
        assert done.returncode == code, done
        return done.stderr if code else done.stdout

    def join(self, cluster, name, *more, access="admin", code=0):
        token = cluster.shoal("token create", "--role", "operator", "--name", name, "--access", access).stdout.strip()
        return self("join", token, *more, code=code)

    def completes(self, line, last=""):
        return [row.split("\t")[0] for row in self(f"complete {line}", last).splitlines()]


class User:
    def __init__(self, hub, home):
        self.home, self.cache = home, home / ".cache/huggingface/hub"
        kept = {name: value for name, value in os.environ.items()
                if not name.startswith(("HF_", "XDG_", "SSL_")) and not name.lower().endswith(("_proxy", "_ca_bundle"))}
        self.environment = {**kept, "HOME": str(home), "HF_ENDPOINT": hub.url}

    def start(self, *words):
        return subprocess.Popen([BIN / "shoal", *map(str, words)], env=self.environment, text=True, cwd=self.home,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def shoal(self, *words, **environment):
        return subprocess.run([BIN / "shoal", *map(str, words)], env={**self.environment, **environment}, text=True,
                              cwd=self.home, stdin=subprocess.DEVNULL, capture_output=True, timeout=60 * PATIENCE)

    def pull(self, *words, **environment):
        done = self.shoal("pull", *words, **environment)
        assert done.returncode == 0, done
        return done.stdout.strip()

    def refused(self, *words, says, **environment):
        before = set(self.cache.rglob("*.gguf"))
        done = self.shoal(*words, **environment)
        assert done.returncode != 0 and done.stdout == "", done
        last = done.stderr.splitlines()[-1]
        for part in [says] if isinstance(says, str) else says:
            assert part in last, last
        assert set(self.cache.rglob("*.gguf")) == before, "a link to half a file"
        return done
