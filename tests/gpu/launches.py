"""One small launch of each kernel, for the race checker. Each is long enough that its stages in shared memory are reused.

Fields have their names in the kernel's struct of parameters. A number is itself, a string names an array of unknown numbers,
and a list is an array of these 32-bit words.
"""
import re
from dataclasses import dataclass

Fields = dict[str, int | str | list[int]]
WHOLE = 2**32 - 1
F16, BF16, Q8_0 = 1, 2, 3


@dataclass
class Launch:
    fields: Fields
    grid: tuple[int, int, int] = (1, 1, 1)


def arrays(names: str) -> Fields:
    return {name: name.replace(".", "_") for name in names.split()}


POOL: Fields = {"kv.block_bytes": 16384, "kv.keys": 0, "kv.values": 4096, "kv.key_scales": 8192, "kv.value_scales": 8256,
                "unit_bytes": 16384, "tables": list(range(17)), "table_stride": 17, "kv_heads": 1, **arrays("kv.blocks")}
OUT: Fields = {"out.stride": 512, "out.type": BF16, **arrays("out.data")}


def attention(heads: int, dim: int, work: list[int]) -> Launch:
    return Launch({**POOL, **OUT, **arrays("q.data scratch"), "works": work, "q_heads": heads, "per_kv": heads, "head_dim": dim,
                   "kv.head_dim_padded": dim, "q_before": 0, "window": 0, "q.stride": 512})


def product(size: str, is_quantized: bool) -> Launch:
    is_few = size in ("few", "wide")
    columns = 1280 if is_few else {"small": 768, "medium": 512, "large": 256}[size] if is_quantized else 192
    return Launch({**arrays("x q d dsum sum"), "product[0].data": "weights", "product[0].y": "y", "product[0].y_stride": 16,
                   "product[0].rows": 16, "product[0].packs": 1, "product[0].add": 0, "count": 1, "tokens": 2 if is_few else 9,
                   "columns": columns, "x_stride": columns, "aligned": 1, "pack_bytes": 1 << 20})


OTHERS = {
    "merge_spans": Launch({**OUT, **arrays("scratch"), "merges": [0, 0, 1, 3], "q_heads": 2, "head_dim": 16, "on_tensor_cores": 1},
                          (1, 2, 1)),
    "embed_kernel": Launch({**arrays("data x"), "ids": [3, 20], "pack_bytes": 4096, "columns": 64, "type": Q8_0, "scale": 0}, (2, 1, 1)),
    "embed_unpacked_kernel": Launch({**arrays("data x"), "ids": [3, 20], "columns": 160, "type": BF16, "scale": 0}, (2, 1, 1)),
    "prepare_kernel": Launch({**arrays("x block.data block_norm bias norm out f16 bf16 q d dsum sum"), "block.stride": 320,
                              "rows": [1, 0], "columns": 288}, (2, 1, 1)),
    "activate_kernel": Launch({**OUT, **arrays("gate.data up.data"), "gate.stride": 512, "up.stride": 512, "act": 0, "columns": 300},
                              (2, 2, 1)),
    "join_kernel": Launch({**arrays("slices whole"), "slice_bytes": 128, "count": 2, "first[0]": 0, "first[1]": 64, "first[2]": 100,
                           "stride[0]": 64, "stride[1]": 64}, (2, 1, 2)),
    "store_kernel": Launch({**POOL, **arrays("cosines sines q.data k.data v.data q_bias k_bias v_bias q_norm k_norm"),
                            "positions": [4, 5], "slots": [0, 0], "q_heads": 1, "head_dim": 48, "kv.head_dim_padded": 48, "half": 24,
                            "clamps": 1, "kv.type": F16, "q.stride": 48, "k.stride": 48, "v.stride": 48}, (2, 2, 1)),
    "unpack_kernel": Launch({**arrays("packed rows"), "columns": 72, "count": 1152}, (2, 1, 1)),
    "random_kernel": Launch({**arrays("out"), "type": F16, "count": 1152}, (2, 1, 1)),
    "compare_kernel": Launch({**arrays("got want differs"), "which": [0, 0], "rows": 16, "tokens": 2}),
    "sample_kernel": Launch({**arrays("logits.data adjusts ids"), "logits.stride": 64, "vocab": 64, "rows": 1, "cap": 0, "draws": [0] * 10}),
    "integer_peak": Launch({**arrays("out"), "rounds": 1}),
    "float_peak": Launch({**arrays("out"), "rounds": 1}),
}


def launch_of(kernel: str) -> Launch:
    """Raises KeyError for a kernel that has none."""
    if found := re.fullmatch(r"attend_tensor_(\d+)_(\w+)", kernel):
        return attention(4, int(found[1]), [0, 0, 3, 130, 0, 0, WHOLE if found[2] == "f16" else 0])
    if found := re.fullmatch(r"attend_(\d+)_\w+", kernel):
        return attention(min(int(found[1]), 2), 16, [0, 0, 1, 260, 0, 1, WHOLE])
    if found := re.match(r"(few|wide|small|medium|large)_", kernel):
        return product(found[1], "_q" in kernel)
    return OTHERS[kernel]
