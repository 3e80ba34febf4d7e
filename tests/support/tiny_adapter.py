"""Random LoRA adapters for a TinyModel, as PEFT folders and as GGUF files."""

import copy
import json
from pathlib import Path

import numpy as np

from tests.support.tiny_model import F32, model_files


class TinyAdapter:
    """pairs: a module's name -> (A, B). `config` goes into adapter_config.json."""

    def __init__(self, model, seed=1, rank=4, alpha=6, modules="_proj", **config):
        rng = np.random.default_rng(seed)
        self.model, self.rank, self.alpha = model, rank, alpha
        self.pairs = {
            name.removesuffix(".weight"): tuple((0.1 * rng.standard_normal(shape)).astype(np.float32)
                                                for shape in ((rank, array.shape[1]), (array.shape[0], rank)))
            for name, array in model.tensors.items() if modules in name}
        self.config = {"peft_type": "LORA", "r": rank, "lora_alpha": alpha, "bias": "none", "modules_to_save": None,
                       "target_modules": sorted({name.split(".")[-1] for name in self.pairs}), **config}

    def merged(self, scale_of):
        """The model with scale_of(module) · B·A added to its weights."""
        model = copy.copy(self.model)
        model.tensors = dict(model.tensors)
        for name, (a, b) in self.pairs.items():
            model.tensors[name + ".weight"] = model.tensors[name + ".weight"] + scale_of(name) * (b @ a)
        return model

    def write(self, out, kind="F32"):
        """OUT ending in .gguf is a GGUF, anything else a folder."""
        out = Path(out)
        if out.suffix == ".gguf":
            tensors = {}
            for name, (a, b) in self.pairs.items():
                stem = self.model._gguf_name(name + ".weight")
                tensors[stem + ".lora_a"] = (a, kind)
                tensors[stem + ".lora_b"] = (self.model._pairs(b) if name.endswith(("q_proj", "k_proj")) else b, kind)
            model_files.write_gguf(out, {"general.architecture": "llama", "general.type": "adapter", "adapter.type": "lora",
                                         "adapter.lora.alpha": F32(self.alpha)}, tensors)
            return out
        out.mkdir(parents=True, exist_ok=True)
        (out / "adapter_config.json").write_text(json.dumps(self.config))
        tensors = {f"base_model.model.{name}.lora_{half}.weight": array
                   for name, pair in self.pairs.items() for half, array in zip("AB", pair)}
        model_files.write_safetensors(out / "adapter_model.safetensors", tensors, kind)
        return out
