"""onnx_export.py FOLDER OUT: exports a published encoder or reranker to OUT/model.onnx, beside its other files.

Reads a JSON list of texts, or of pairs, and prints what transformers makes of them: mean vectors of length 1, or logits.
Needs the interpreter of `tools/fetch-test-tool onnx`.
"""

import json
import shutil
import sys

import torch
import transformers


class Graph(torch.nn.Module):
    def __init__(self, model, names):
        super().__init__()
        self.model, self.names = model, names

    def forward(self, *inputs):
        return self.model(**dict(zip(self.names, inputs, strict=True)))[0]


def main():
    folder, out = sys.argv[1:]
    texts = json.load(sys.stdin)
    ranks = isinstance(texts[0], list)
    kind = transformers.AutoModelForSequenceClassification if ranks else transformers.AutoModel
    tokens = transformers.AutoTokenizer.from_pretrained(folder)(texts, padding=True, return_tensors="pt")
    graph = Graph(kind.from_pretrained(folder, attn_implementation="eager"), list(tokens)).eval()
    shutil.copytree(folder, out, ignore=shutil.ignore_patterns("*.safetensors", "onnx"))
    torch.onnx.export(graph, tuple(tokens.values()), f"{out}/model.onnx", input_names=graph.names, dynamo=False,
                      output_names=["logits" if ranks else "last_hidden_state"],
                      dynamic_axes={name: {0: "batch", 1: "tokens"} for name in graph.names})
    with torch.inference_mode():
        rows = graph(*tokens.values())
    results = rows[:, 0] if ranks else torch.nn.functional.normalize((rows * tokens["attention_mask"][..., None]).sum(1))
    print(json.dumps(results.tolist()))


if __name__ == "__main__":
    main()
