"""Finds reference data that is outside the repository, as shared_data.h does for C. CONTRIBUTING.md lists the files."""

import os
import unittest
from pathlib import Path


def shared(name: str) -> Path:
    """A file or folder of the data. If it is missing, the test is skipped; it fails if SHOAL_SHARED_DATA is set."""
    given = os.environ.get("SHOAL_SHARED_DATA")
    path = Path(given or Path(__file__).resolve().parents[2].parent / "shared/data", name)
    if os.access(path, os.R_OK):
        return path
    if given:
        raise FileNotFoundError(f"SHOAL_SHARED_DATA is set, but {path} is missing")
    raise unittest.SkipTest(f"no shared data ({name}); see CONTRIBUTING.md")
