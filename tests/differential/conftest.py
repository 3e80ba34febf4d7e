"""Differential tests: transformers, PEFT and sentence-transformers make tiny random folders, and shoal must give their
numbers or refuse the folder by name.

pytest runs in the Python that `tools/fetch-engine transformers` prints. A test that takes `seed` runs SHOAL_SEEDS times
(default 150). Each value of SHOAL_SEED selects another range of seeds.
"""

import os

from tests.e2e.conftest import SEED, pytest_runtest_makereport, tiny_model  # noqa: F401

SEEDS = int(os.environ.get("SHOAL_SEEDS", "150"))

os.environ.update(HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", OMP_NUM_THREADS="1",
                  MKL_NUM_THREADS="1", TOKENIZERS_PARALLELISM="false", TORCHDYNAMO_DISABLE="1")


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        first = (int(SEED) - 1) * SEEDS % 2**31
        metafunc.parametrize("seed", range(first, first + SEEDS))
