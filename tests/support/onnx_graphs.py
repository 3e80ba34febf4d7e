"""Tiny ONNX models of an architecture that nobody else has, with their results in numpy.

A token's row is tanh(x + the mean of x over its text), where x is the sum of the vectors of its id, its type and its
position. So every input shows in the result, and so does padding that is not masked. A reranker's score is the first row
times a vector. The protocol buffers are written here, so that tests need no exporter.
"""

import json
import shutil
from pathlib import Path

import numpy as np
from tokenizers import Tokenizer

TOKENIZERS = Path(__file__).parents[1] / "unit/worker/encoders"
VOCAB, HIDDEN, CONTEXT = 57, 12, 48
F32, I32, I64, BOOL, F16 = 1, 6, 7, 9, 10
INPUTS = ("input_ids", "attention_mask", "token_type_ids", "position_ids")


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(*fields):
    """Of (number, value) pairs."""
    out = b""
    for number, value in fields:
        value = value.encode() if isinstance(value, str) else value
        out += (varint(number << 3) + varint(value) if isinstance(value, int)
                else varint(number << 3 | 2) + varint(len(value)) + value)
    return out


def node(operator, inputs, output, **integers):
    return message(*((1, name) for name in inputs.split()), (2, output), (4, operator),
                   *((5, message((1, name), (3, value), (20, 2))) for name, value in integers.items()))


def port(name, kind, *sizes):
    shape = message(*((1, message((1 if isinstance(size, int) else 2, size))) for size in sizes))
    return message((1, name), (2, message((1, message((1, kind), (2, shape))))))


def endless_loop():
    """Nodes that make `counted`, a zero: at once, or never if the ids have one that is larger than 29 (the letter z)."""
    body = message((1, node("Identity", "goes", "goes_on")), (1, node("Identity", "kept_in", "kept_out")), (2, "body"),
                   (11, port("turn", I64)), (11, port("goes", BOOL)), (11, port("kept_in", I64)),
                   (12, port("goes_on", BOOL)), (12, port("kept_out", I64)))
    loop = message((1, ""), (1, "hangs"), (1, "zero"), (2, "counted"), (4, "Loop"), (5, message((1, "body"), (6, body), (20, 5))))
    return [node("ReduceMax", "input_ids", "largest", keepdims=0), node("Greater", "largest y", "hangs"), loop]


def dynamic_quantizing():
    """Nodes that round `exact` to `x`, with one scale for the whole batch."""
    return [message((1, "exact"), (2, "bytes"), (2, "scale"), (2, "offset"), (4, "DynamicQuantizeLinear")),
            node("DequantizeLinear", "bytes scale offset", "x")]


class TinyGraph:
    def __init__(self, seed=1, ranks=False):
        random = np.random.default_rng(seed)
        shapes = {"words": (VOCAB, HIDDEN), "types": (2, HIDDEN), "places": (CONTEXT, HIDDEN), "head": (HIDDEN, 1)}
        self.weights = {name: random.normal(0, 0.5, shape).astype(np.float32) for name, shape in shapes.items()}
        self.ranks = ranks
        self.tokenizer_file = TOKENIZERS / ("bert-reranker" if ranks else "bert") / "tokenizer.json"
        self.tokenizer = Tokenizer.from_file(str(self.tokenizer_file))

    def rows(self, *texts):
        tokens, weights = self.tokenizer.encode(*texts), self.weights
        x = weights["words"][tokens.ids] + weights["types"][tokens.type_ids] + weights["places"][:len(tokens.ids)]
        return np.tanh(x + x.mean(axis=0))

    def vector(self, text, pooling="mean"):
        rows = self.rows(text)
        pooled = {"mean": rows.mean(axis=0), "cls": rows[0], "last": rows[-1]}[pooling]
        return pooled / np.linalg.norm(pooled)

    def score(self, query, document):
        return (self.rows(query, document)[0] @ self.weights["head"]).item()

    def graph(self, integers=I64, floats=F32, sizes=("batch", "tokens"), more_inputs=(), output=None, data=None, hangs=False,
              quantizes=False):
        """`data`: the name of a file that has the bytes of the first weights."""
        nodes = endless_loop() if hangs else [node("Identity", "zero", "counted")]
        nodes += [node("Cast", "input_ids", "wide", to=I64), node("Add", "wide counted", "ids"), node("Gather", "words ids", "a")]
        nodes += [node("Gather", "types token_type_ids", "b"),
                  node("Gather", "places position_ids", "c"), node("Sum", "a b c", "exact"),
                  *(dynamic_quantizing() if quantizes else [node("Identity", "exact", "x")]),
                  node("Cast", "attention_mask", "flat", to=F32), node("Unsqueeze", "flat two", "mask"),
                  node("Mul", "x mask", "kept"), node("ReduceSum", "kept one", "sum"), node("ReduceSum", "mask one", "count"),
                  node("Div", "sum count", "mean"), node("Add", "x mean", "mixed"), node("Tanh", "mixed", "rows"),
                  node("Gather", "rows zero", "first", axis=1), node("MatMul", "first head", "score")]
        output = output or ("logits" if self.ranks else "last_hidden_state")
        source, shape = {"logits": ("score", (sizes[0], 1)), "sentence_embedding": ("first", (sizes[0], HIDDEN))}.get(
            output, ("rows", (*sizes, HIDDEN)))
        nodes.append(node("Cast", source, output, to=floats))
        tensors = []
        constants = {"zero": np.int64(0), "one": np.int64([1]), "two": np.int64([2]), "y": np.int64(29)}
        for name, array in {**self.weights, **constants}.items():
            place = ([(13, message((1, "location"), (2, data))), (14, 1)] if data and name == "words"
                     else [(9, array.tobytes())])
            tensors.append(message(*((1, size) for size in array.shape), (2, F32 if name in self.weights else I64),
                                   (8, name), *place))
        graph = message(*((1, each) for each in nodes), (2, "tiny"), *((5, each) for each in tensors),
                        *((11, port(name, integers, *sizes)) for name in (*INPUTS, *more_inputs)),
                        (12, port(output, floats, *shape)))
        return message((1, 8), (7, graph), (8, message((2, 17))))

    def write(self, folder, name="onnx/model.onnx", config=None, says_pooling=True, **graph):
        """Returns the path of the graph."""
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(self.graph(**graph))
        if graph.get("data"):
            (path.parent / graph["data"]).write_bytes(self.weights["words"].tobytes())
        shutil.copy(self.tokenizer_file, folder)
        if says_pooling and not self.ranks:
            (folder / "1_Pooling").mkdir(exist_ok=True)
            (folder / "1_Pooling/config.json").write_text(json.dumps({"pooling_mode": "mean"}))
            (folder / "modules.json").write_text(json.dumps([{"path": path, "type": f"sentence_transformers.models.{kind}"}
                                                             for path, kind in (("", "Transformer"), ("1_Pooling", "Pooling"))]))
        (folder / "config.json").write_text(json.dumps({
            "model_type": "minnow", "architectures": ["MinnowForSequenceClassification" if self.ranks else "MinnowModel"],
            "dim": HIDDEN, "vocab_size": VOCAB, "max_position_embeddings": CONTEXT + 2, "num_labels": 1, **(config or {})}))
        return path
