#!/usr/bin/env python3
"""Writes tests/unit/worker/gguf_rows.h: a row of random blocks in every quantised type, and its weights as the package
`gguf`, which is llama.cpp's own, dequantises them.

Usage: gguf_rows.py > tests/unit/worker/gguf_rows.h, with Python's packages gguf and numpy. Only a new type needs it.
"""
import gguf
import numpy as np

WEIGHTS = 256
# Where a block has its halves (d, and m if there are minima): random bits there would be infinite now and then.
HALVES = {
    "Q8_0": (0, 1),
    "Q4_0": (0, 1),
    "Q4_1": (0, 2),
    "Q6_K": (208, 1),
    "Q5_0": (0, 1),
    "Q5_1": (0, 2),
    "Q4_K": (0, 2),
    "Q5_K": (0, 2),
    "MXFP4": (0, 0),
    "IQ4_NL": (0, 1),
    "IQ4_XS": (0, 1),
    "Q3_K": (108, 1),
    "Q2_K": (80, 2),
}

HEAD = """/* gguf_rows: written by tests/support/gguf_rows.py. */
#ifndef SHOAL_TESTS_UNIT_WORKER_GGUF_ROWS_H
#define SHOAL_TESTS_UNIT_WORKER_GGUF_ROWS_H

#include "model/desc.h"

/* clang-format off */
static const struct gguf_row {
    enum model_type type;
    const char *blocks;  /* hex, as in the file */
    const char *weights; /* hex: 256 floats */
} gguf_rows[] = {"""
TAIL = """};
/* clang-format on */

#endif"""


def random_row(name: str, rng: np.random.Generator) -> np.ndarray:
    """uint8 [bytes of a row]"""
    block, block_bytes = gguf.GGML_QUANT_SIZES[gguf.GGMLQuantizationType[name]]
    rows = rng.integers(0, 256, (WEIGHTS // block, block_bytes), np.uint8)
    first, count = HALVES[name]
    halves = rng.uniform(-0.1, 0.1, (len(rows), count)).astype("<f2")
    rows[:, first : first + 2 * count] = halves.view(np.uint8)
    if name == "MXFP4":
        rows[:, 0] = [2, 3, 100, 120, 127, 128, 140, 250]  # exponents; lower ones are denormals, which engines flush
    return rows.reshape(-1)


def literal(data: bytes) -> str:
    text = data.hex()
    lines = [f'     "{text[at : at + 112]}"' for at in range(0, len(text), 112)]
    return "\n".join(lines)


def main() -> None:
    rng = np.random.default_rng(1)
    print(HEAD)
    for name in HALVES:
        row = random_row(name, rng)
        weights = gguf.quants.dequantize(row, gguf.GGMLQuantizationType[name]).astype("<f4")
        print(f"    {{MODEL_{name},\n{literal(row.tobytes())},\n{literal(weights.tobytes())}}},")
    print(TAIL)


if __name__ == "__main__":
    main()
