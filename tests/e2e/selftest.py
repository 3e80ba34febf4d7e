"""Runs `shoal selftest`, and checks what it promises whatever it finds: a table, an archive without keys, and nothing left behind."""

import contextlib
import os
import re
import subprocess
import tarfile
from pathlib import Path

from tests.e2e.cluster import BIN


class Selftest:
    def __init__(self, folder, *options, **environment):
        self.folder, self.options, self.environment = folder, options, {**os.environ, **environment, "TMPDIR": str(folder)}

    def run(self, *options, meanwhile=lambda process: None):
        path = self.folder / "result.tar.gz"
        path.unlink(missing_ok=True)
        with subprocess.Popen([BIN / "shoal", "selftest", "--out", path, *map(str, self.options + options)], env=self.environment,
                              stdout=subprocess.PIPE, text=True) as process:
            try:
                meanwhile(process)
                out = process.communicate()[0]
            finally:
                process.terminate()
        print(out)
        self.rows = re.findall(r"(?m)^(\w+) +(ok|skipped|FAILED) +(?:\d+ s|-) +(.*)", out)
        self.details = {name: detail for name, _, detail in self.rows}
        with tarfile.open(path) as archive:
            self.archived = "".join(archive.extractfile(one).read().decode(errors="replace") for one in archive)
        assert len(self.rows) == 9 and process.returncode == bool(self.having("FAILED"))
        assert out.splitlines()[0] in self.archived and not re.search(r"sk-shoal-\w", self.archived)
        assert not list(self.folder.glob("shoal-??????")) and not list(self.processes())
        return self

    def having(self, result):
        return [name for name, found, _ in self.rows if found == result]

    def processes(self):
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                if f"{self.folder}/shoal-".encode() in (words := path.read_bytes()):
                    yield words
