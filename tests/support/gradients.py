#!/usr/bin/env python3
"""PyTorch's loss and LoRA gradients on the tiny models of families.py, for tests/unit/optimise/test_student.c.

    gradients.py FAMILIES OUT    # writes OUT/NAME.safetensors; needs transformers and torch, once

Each file has the example (`ids`, and the teacher's `top` and `probabilities` for each token of the answer), the student's
`kl` and `agreed`, and the `parameters` and their `gradient` in the layout of optimise/lora.h.
"""

import sys
from pathlib import Path
from typing import Any

import numpy as np

sys.path.insert(0, str(Path(__file__).parent))
import model_files  # noqa: E402

NAMES = ["llama-yarn", "mistral", "qwen2", "qwen3", "smollm3"]
MODULES = ["self_attn.q_proj", "self_attn.k_proj", "self_attn.v_proj", "self_attn.o_proj",
           "mlp.gate_proj", "mlp.up_proj", "mlp.down_proj"]
RANK, SCALE, TOP = 2, 2, 20
PROMPT, ANSWER = 9, 100  # longer than the windows, and than the logits that the trainer holds at once


def make(folder: Path, out: Path) -> None:
    import torch
    import transformers

    torch.manual_seed(1)
    model = transformers.AutoModelForCausalLM.from_pretrained(folder, attn_implementation="eager").requires_grad_(False)
    parameters = []
    for layer in model.model.layers:
        for linear in map(layer.get_submodule, MODULES):
            a, b = ((torch.randn(RANK, size) / 10).requires_grad_() for size in (linear.in_features, linear.out_features))
            parameters += [a, b]

            def add(_: Any, inputs: Any, output: Any, a: Any = a, b: Any = b) -> Any:
                return output + SCALE * inputs[0] @ a.T @ b

            linear.register_forward_hook(add)
    ids = torch.randint(model.config.vocab_size, (PROMPT + ANSWER,))
    logits = model(ids[None, :-1]).logits[0, PROMPT - 1:].double()
    teacher = (logits.detach() + torch.randn_like(logits)).softmax(-1).float().topk(TOP)

    def with_rest(top: Any) -> Any:
        return torch.cat([top, 1 - top.sum(-1, keepdim=True)], -1)

    student = with_rest(logits.softmax(-1).gather(1, teacher.indices))
    kl = torch.nn.functional.kl_div(student.log(), with_rest(teacher.values.double()), reduction="sum")
    kl.backward()
    tensors = {"ids": ids, "top": teacher.indices, "probabilities": teacher.values, "kl": kl[None],
               "agreed": (logits.argmax(-1) == teacher.indices[:, 0]).sum()[None],
               "parameters": torch.cat([each.flatten() for each in parameters]),
               "gradient": torch.cat([each.grad.flatten() for each in parameters])}
    model_files.write_safetensors(out, {name: each.detach().numpy().astype(np.float32) for name, each in tensors.items()}, "F32")


if __name__ == "__main__":
    for each_name in NAMES:
        make(Path(sys.argv[1]) / each_name, Path(sys.argv[2]) / f"{each_name}.safetensors")
