"""fuzz_sglang_store.py SEED COUNT: sends mutated lines to both ends of worker/kinds/sglang_store.py. It needs SGLang's Python.

A lender must go on lending after any question. A reader must survive any answer, and use no page that differs from its checksum.
NIXL is replaced by a copy in memory.
"""

import json
import logging
import random
import socket
import sys
import threading
import types
from pathlib import Path

import torch

sys.modules["nixl"] = types.ModuleType("nixl")
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "worker/kinds"))
import sglang_store  # noqa: E402

PAGE_BYTES, PAGES = 64, 8
KEYS = [f"key{number}" for number in range(PAGES)]
ODD = [None, True, -1, 2**70, 1e308, "", "kv/key1", [], {}, [[]], [{}], ["kv/key0"] * 50, {"names": 1}]


class Pool:
    def __init__(self):
        self.pages = torch.randint(0, 256, (PAGES, PAGE_BYTES), dtype=torch.uint8)

    def get_dummy_flat_data_page(self):
        return torch.zeros(PAGE_BYTES, dtype=torch.uint8)

    def get_data_page(self, place, **_):
        return self.pages[place]

    def set_from_flat_data_page(self, place, page):
        self.pages[place] = page


def new_store():
    store = sglang_store.Store(types.SimpleNamespace(extra_config={"model": "m", "ports": 1}, tp_rank=0, tp_size=1), None)
    store.register_mem_pool_host(pool := Pool())
    store.outbox, store.inbox = (torch.zeros(PAGES * PAGE_BYTES // 2, dtype=torch.uint8) for _ in range(2))
    store.card = {"agent": "a", "metadata": "", "outbox": 0}
    return store, pool


def mutated(dice, value):
    """A line in which a member or some bytes have changed."""
    if dice.random() < 0.6:
        name = dice.choice(list(value))
        members = value[name] if isinstance(value[name], list) else []
        value = {**value, name: dice.choice([*ODD, members[::-1], members[1:], [*members, dice.choice(ODD)]])}
        return json.dumps(dice.choice([value] * 9 + ODD[:1])).encode() + b"\n"
    line = bytearray(json.dumps(value).encode())
    for _ in range(dice.randint(1, 3)):
        at = dice.randrange(len(line) + 1)
        line[at:at + dice.choice((0, 1, 20))] = dice.randbytes(dice.randint(0, 2))
    return bytes(line) + b"\n"


def exchange(address, line):
    with socket.create_connection(address, 10) as link, link.makefile("rb") as lines:
        link.sendall(line)
        link.shutdown(socket.SHUT_WR)
        try:
            return lines.readline()
        except ConnectionResetError:  # it had not read all of a bad question
            return b""


def relay(listener, lender, dice):
    while True:
        with listener.accept()[0] as link, link.makefile("rb") as lines:
            link.sendall(mutated(dice, json.loads(exchange(lender, lines.readline()))))


def main(seed, count):
    logging.disable()
    sglang_store.hicache.l3_page_span = lambda _: 1
    dice, (lender, theirs) = random.Random(seed), new_store()
    lender.keep("kv", KEYS, torch.arange(PAGES))
    lending, relaying = (socket.create_server(("127.0.0.1", 0)) for _ in range(2))
    threading.Thread(target=lender.lend_forever, args=(lending,), daemon=True).start()
    threading.Thread(target=relay, args=(relaying, lending.getsockname(), dice), daemon=True).start()
    hint = {"host": "127.0.0.1", "port": relaying.getsockname()[1], "lacks": PAGES}
    info = types.SimpleNamespace(extra_info={"kv_hints": types.SimpleNamespace(actions=[types.SimpleNamespace(payload=hint)])})
    question, used = {"model": "m", "names": [f"kv/{key}" for key in KEYS]}, 0
    for _ in range(count):
        exchange(lending.getsockname(), mutated(dice, {**question, "takes": dice.random() < 0.5}))
        assert json.loads(exchange(lending.getsockname(), json.dumps({**question, "takes": False}).encode() + b"\n")) == {"names": question["names"]}
        reader, ours = new_store()
        reader.read_outbox = lambda *_, inbox=reader.inbox: inbox.copy_(lender.outbox)
        assert 0 <= reader.batch_exists(KEYS, info) <= PAGES
        reader.shunned = None, 0
        pulled = reader.batch_get_v1(KEYS, torch.arange(PAGES), info)
        assert torch.equal(ours.pages[pulled], theirs.pages[pulled])
        used += sum(pulled)
    assert used > 0
    print(f"{count} rounds, in which {used} pages were pulled")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
