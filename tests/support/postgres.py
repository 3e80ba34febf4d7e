"""A PostgreSQL server of a test's own, on a socket in a temporary folder."""

import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.cluster import wait_for


@contextmanager
def postgres(python: str | Path) -> Iterator[dict[str, str]]:
    """The variables that name it; its programs are beside `python`. It refuses to run as root, so root starts it as another user of a namespace."""
    programs = Path(python).parent
    user = ["unshare", "--map-user=1000", "--map-group=1000"] if os.getuid() == 0 else []
    with tempfile.TemporaryDirectory() as folder:  # short enough for a socket's path
        subprocess.run([*user, programs / "initdb", "--no-sync", "-U", "shoal", "-E", "UTF8", f"{folder}/data"], check=True, capture_output=True)
        with subprocess.Popen([*user, programs / "postgres", "-D", f"{folder}/data", "-k", folder, "-h", ""]) as server:
            try:
                wait_for("PostgreSQL", lambda: not subprocess.run([programs / "pg_isready", "-qh", folder, "-U", "shoal", "-d", "postgres"],
                                                                   check=False).returncode)
                yield {"PGHOST": folder, "PGUSER": "shoal", "PGDATABASE": "postgres"}
            finally:
                server.send_signal(signal.SIGINT)
