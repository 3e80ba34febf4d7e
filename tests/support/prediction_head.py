#!/usr/bin/env python3
"""A float64 reference of Qwen3.5's prediction head, which transformers doesn't compute.

    prediction_head.py FOLDER OUT

It shows the head random hidden states and ids, and writes float32 arrays, one after the other: hidden [LENGTH, hidden],
ids [LENGTH + 2], and logits [LENGTH, 2, vocab]. Of position i there are the logits for the token after ids[i + 1], and
for the one after ids[i + 2], for which the head's own hidden state stands in for the model's.
"""

import json
import sys
from pathlib import Path

import numpy as np

LENGTH = 200
LAYER = "mtp.layers.0."


def read_weights(path: Path) -> dict[str, np.ndarray]:
    data = path.read_bytes()
    start = 8 + int.from_bytes(data[:8], "little")
    weights = {}
    for name, entry in json.loads(data[8:start]).items():
        if entry.get("dtype") == "BF16":
            first, last = entry["data_offsets"]
            bits = np.frombuffer(data[start + first:start + last], "<u2").astype("<u4") << 16
            weights[name] = bits.view("<f4").astype(np.float64).reshape(entry["shape"])
    return weights


def sigmoid(x: np.ndarray) -> np.ndarray:
    return np.asarray(1 / (1 + np.exp(-x)))


class Head:
    def __init__(self, folder: Path) -> None:
        self.config = json.loads((folder / "config.json").read_text())["text_config"]
        self.weights = read_weights(folder / "model.safetensors")
        self.embedding = self.weights["model.language_model.embed_tokens.weight"]
        self.keys: list[np.ndarray] = []
        self.values: list[np.ndarray] = []

    def norm(self, x: np.ndarray, name: str) -> np.ndarray:
        scale = np.sqrt((x * x).mean(-1, keepdims=True) + self.config["rms_norm_eps"])
        return np.asarray(x / scale * (1 + self.weights[name + ".weight"]))

    def product(self, x: np.ndarray, name: str) -> np.ndarray:
        return np.asarray(self.weights[name + ".weight"] @ x)

    def rotate(self, heads: np.ndarray, position: int) -> np.ndarray:
        rope = self.config["rope_parameters"]
        half = int(self.config["head_dim"] * rope["partial_rotary_factor"]) // 2
        turned = (heads[:, :half] + 1j * heads[:, half:2 * half]) * np.exp(
            1j * position * float(rope["rope_theta"]) ** (-np.arange(half) / half))
        return np.concatenate([turned.real, turned.imag, heads[:, 2 * half:]], axis=1)

    def attend(self, x: np.ndarray, position: int) -> np.ndarray:
        size, name = self.config["head_dim"], LAYER + "self_attn."
        q, gate = np.split(self.product(x, name + "q_proj").reshape(-1, 2 * size), 2, axis=1)
        q = self.rotate(self.norm(q, name + "q_norm"), position)
        k = self.rotate(self.norm(self.product(x, name + "k_proj").reshape(-1, size), name + "k_norm"), position)
        self.keys[position:] = [k.repeat(len(q) // len(k), axis=0)]
        self.values[position:] = [self.product(x, name + "v_proj").reshape(-1, size).repeat(len(q) // len(k), axis=0)]
        scores = np.exp(np.einsum("hd,thd->ht", q, np.array(self.keys)) / np.sqrt(size))
        found = np.einsum("ht,thd->hd", scores / scores.sum(1, keepdims=True), np.array(self.values))
        return self.product((found * sigmoid(gate)).ravel(), name + "o_proj")

    def step(self, hidden: np.ndarray, token: int, position: int) -> np.ndarray:
        x = self.product(np.concatenate([self.norm(self.embedding[token], "mtp.pre_fc_norm_embedding"),
                                         self.norm(hidden, "mtp.pre_fc_norm_hidden")]), "mtp.fc")
        x = x + self.attend(self.norm(x, LAYER + "input_layernorm"), position)
        normed = self.norm(x, LAYER + "post_attention_layernorm")
        gate, up = self.product(normed, LAYER + "mlp.gate_proj"), self.product(normed, LAYER + "mlp.up_proj")
        return self.norm(x + self.product(gate * sigmoid(gate) * up, LAYER + "mlp.down_proj"), "mtp.norm")


def main() -> None:
    head, random = Head(Path(sys.argv[1])), np.random.default_rng(1)
    hidden = random.normal(size=(LENGTH, head.embedding.shape[1])).astype(np.float32)
    ids = random.integers(len(head.embedding), size=LENGTH + 2)
    logits = []
    for i in range(LENGTH):
        first = head.step(hidden[i].astype(np.float64), int(ids[i + 1]), i)
        logits += [head.embedding @ first, head.embedding @ head.step(first, int(ids[i + 2]), i + 1)]
    Path(sys.argv[2]).write_bytes(b"".join(np.asarray(part, "<f4").tobytes() for part in (hidden, ids, logits)))


if __name__ == "__main__":
    main()
