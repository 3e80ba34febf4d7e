"""A storage back end for SGLang's HiCache, through which the replicas of one model lend each other KV pages.

shoal-engine writes this file into the job's folder, and each of SGLang's ranks loads it. It stores no page. It notes where HiCache
has put each one in host memory, with a checksum, and pulls from the sibling that a request's hint names:

    reader ── a line of JSON with the pages' names ──▶ lender, which copies them to its outbox
           ◀── their checksums ──────────────────────
           ── NIXL reads the outbox into the inbox ──▶
           ── closes the connection ─────────────────▶ the outbox is free

Only a page that matches its checksum is used. So a reused place, an outbox that was given up and a transfer that arrives late all
cost a recomputation, and nothing needs a lease. A page's name covers its tenant's salt. Whatever does not fit raises at the start,
and shoal then starts the server without this file.
"""

import array
import base64
import contextlib
import json
import logging
import socket
import threading
import time
import uuid
from collections.abc import Iterator
from typing import Any

import nixl
import torch
import xxhash
from sglang.srt.mem_cache import hicache_storage as hicache
from sglang.srt.mem_cache.radix_cache import RadixKey
from sglang.srt.mem_cache.utils import get_storage_hash_str
from sglang.srt.runtime_context import get_parallel

BOX_BYTES, LINE_BYTES_MAX, LENDERS, AGENTS_MAX = 32 << 20, 16 << 20, 4, 256
LEND_S, PATIENCE_S, SHUN_S = 1, 4, 5  # a reader outlasts another one that has frozen with the outbox
LAG_S, LAG_AGAIN_S = 1.5, 15  # for the next page. That holds up all lookups, so a wait in vain is not repeated at once
KV = "kv"
Address = tuple[str, int]


def checksum(page: torch.Tensor) -> str:
    return str(xxhash.xxh3_128_hexdigest(page.numpy()))


def count_leading(found: list[bool]) -> int:
    return [*found, False].index(False)


def hint_of(info: Any) -> dict[str, Any]:
    """The sibling's host and port, and how many of the prompt's last tokens it lacks."""
    hints = (getattr(info, "extra_info", None) or {}).get("kv_hints")
    return hints.actions[0].payload if hints else {}


class Store(hicache.HiCacheStorage):
    get = set = batch_get = batch_set = exists = None  # of the older interface
    requires_rank_local_backup = True

    def __init__(self, config: Any, _: object) -> None:
        names = [get_storage_hash_str(RadixKey(array.array("q", [1]), cache_salt=salt), page_size=1) for salt in "ab"]
        if names[0] == names[1]:
            raise RuntimeError("this SGLang gives two tenants' pages the same name")
        self.settings = config.extra_config
        self.port_offset = config.tp_rank * (self.settings["ports"] // config.tp_size)
        self.pools: dict[str, tuple[Any, torch.Tensor]] = {}  # each with a blank page
        self.pages: dict[str, tuple[str, int, str]] = {}  # by name: the pool, the place and the checksum
        self.names: dict[tuple[str, int], str] = {}  # by pool and place
        self.agents: dict[str, None] = {}  # those that NIXL knows, the oldest first
        self.shunned: tuple[Address | None, float] = None, 0  # until then
        self.waits_from = 0.0
        self.index_lock, self.outbox_lock, self.inbox_lock = threading.Lock(), threading.Lock(), threading.Lock()

    # ---- the start

    def consumes_kv_hints(self) -> bool:
        return True

    def register_mem_pool_host(self, pool: Any) -> None:
        self.register_mem_host_pool_v2(pool, KV)

    def register_mem_host_pool_v2(self, pool: Any, name: str) -> None:
        self.pools.setdefault(str(name), (pool, pool.get_dummy_flat_data_page()))

    def on_host_pools_registered(self) -> None:
        size = max(BOX_BYTES, *(blank.nbytes for _, blank in self.pools.values()))
        self.outbox, self.inbox = boxes = [torch.empty(size, dtype=torch.uint8, device="cpu") for _ in range(2)]
        self.agent = nixl.nixl_agent(uuid.uuid4().hex, nixl.nixl_agent_config(backends=["UCX"]))
        self.agent.register_memory(boxes)
        self.card = {"agent": self.agent.name, "metadata": base64.b64encode(self.agent.get_agent_metadata()).decode(),
                     "outbox": self.outbox.data_ptr()}
        host, port = self.settings["host"], self.settings["port"] + (get_parallel().dp_rank or 0) + self.port_offset
        listener = socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        for _ in range(LENDERS):
            threading.Thread(target=self.lend_forever, args=(listener,), daemon=True).start()

    # ---- our own pages

    def places(self, pool: str, keys: list[str], indices: torch.Tensor) -> list[tuple[str, int]]:
        firsts = indices[::hicache.l3_page_span(self.pools[pool][0])].tolist()
        return [(f"{pool}/{key}", place) for key, place in zip(keys, firsts, strict=True)]

    def page_at(self, pool: str, place: int) -> torch.Tensor:
        return self.pools[pool][0].get_data_page(place, flat=True).contiguous().view(torch.uint8)

    def note(self, name: str, pool: str, place: int, digest: str) -> None:
        with self.index_lock:
            before = self.names.get((pool, place), "")
            if self.pages.get(before, ())[:2] == (pool, place):
                del self.pages[before]
            self.names[pool, place], self.pages[name] = name, (pool, place, digest)

    def keep(self, pool: str, keys: list[str], indices: torch.Tensor) -> list[bool]:
        for name, place in self.places(pool, keys, indices):
            self.note(name, pool, place, checksum(self.page_at(pool, place)))
        return [True] * len(keys)

    # ---- lending

    def lend_forever(self, listener: socket.socket) -> None:
        while True:
            try:
                with listener.accept()[0] as link, link.makefile("rb") as lines:
                    link.settimeout(LEND_S)
                    self.lend(link, json.loads(lines.readline(LINE_BYTES_MAX)))
            except Exception as why:  # a bad question must not end the thread
                logging.debug("shoal: a loan has ended early: %r", why)

    def lend(self, link: socket.socket, asked: dict[str, Any]) -> None:
        names = asked["names"] if asked["model"] == self.settings["model"] else []
        if not asked["takes"]:
            link.sendall(json.dumps({"names": [name for name in names if name in self.pages]}).encode() + b"\n")
            return
        with self.outbox_lock:
            end, pages = 0, []
            for name in names:
                if (known := self.pages.get(name)) is None or end + len(page := self.page_at(*known[:2])) > len(self.outbox):
                    break
                self.outbox[end:end + len(page)] = page
                pages.append(known[2])
                end += len(page)
            link.sendall(json.dumps({"pages": pages, **self.card}).encode() + b"\n")
            link.recv(1)

    # ---- pulling

    def source_of(self, info: Any) -> Address | None:
        source = (hint["host"], hint["port"]) if (hint := hint_of(info)) else None
        return None if source == self.shunned[0] and time.monotonic() < self.shunned[1] else source

    @contextlib.contextmanager
    def guard(self, source: Address) -> Iterator[None]:
        """shoal reads that line, tells `status`, and names the sibling no more for a while."""
        try:
            yield
        except Exception as why:  # NIXL's errors have no common base
            self.shunned = source, time.monotonic() + SHUN_S
            logging.warning("shoal: peer %s:%d down (%s)", *source, str(why) or type(why).__name__)

    @contextlib.contextmanager
    def ask(self, source: Address, names: list[str], takes: bool) -> Iterator[dict[str, Any]]:
        with socket.create_connection((source[0], source[1] + self.port_offset), PATIENCE_S) as link, link.makefile("rb") as lines:
            link.sendall(json.dumps({"model": self.settings["model"], "names": names, "takes": takes}).encode() + b"\n")
            yield json.loads(lines.readline(LINE_BYTES_MAX))

    def find(self, pools: list[str], keys: list[str], info: Any) -> dict[str, list[bool]]:
        """HiCache has already looked among its own pages. The sibling's newest ones may still be on their way from its GPU."""
        found: frozenset[str] = frozenset()
        deadline, most = time.monotonic() + LAG_S, 0
        while source := self.source_of(info):
            with self.guard(source), self.ask(source, [f"{pool}/{key}" for pool in pools for key in keys], False) as answer:
                deadline = time.monotonic() + LAG_S if len(answer["names"]) > most else deadline
                found, most = frozenset(answer["names"]), max(most, len(answer["names"]))
            promised = len(keys) - hint_of(info)["lacks"] // hicache.l3_page_span(self.pools[KV][0])
            if promised <= 0 or f"{KV}/{keys[promised - 1]}" in found or time.monotonic() < self.waits_from:
                break
            if time.monotonic() > deadline:
                self.waits_from = deadline + LAG_AGAIN_S
            time.sleep(0.02)
        return {pool: [f"{pool}/{key}" in found for key in keys] for pool in pools}

    def forget_agent(self, name: str) -> None:
        del self.agents[name]
        with contextlib.suppress(Exception):  # NIXL drops a broken one by itself
            self.agent.remove_remote_agent(name)

    def read_outbox(self, card: dict[str, Any], size: int) -> None:
        if card["agent"] not in self.agents:
            if len(self.agents) == AGENTS_MAX:
                self.forget_agent(next(iter(self.agents)))
            self.agent.add_remote_agent(base64.b64decode(card["metadata"]))
            self.agents[card["agent"]] = None
        ends = (self.agent.get_xfer_descs([(start, size, 0)], "DRAM") for start in (self.inbox.data_ptr(), card["outbox"]))
        try:
            handle, deadline = self.agent.initialize_xfer("READ", *ends, card["agent"]), time.monotonic() + PATIENCE_S
            state = self.agent.transfer(handle)
            while state == "PROC" and time.monotonic() < deadline:
                time.sleep(0.0005)
                state = self.agent.check_xfer_state(handle)
            handle.release()
            if state != "DONE":
                raise OSError("the transfer has stalled" if state == "PROC" else "the transfer has failed")
        except Exception:
            self.forget_agent(card["agent"])
            raise

    def put(self, pool: str, name: str, place: int, page: torch.Tensor, digest: str) -> bool:
        """It checks a copy, which nobody else can change."""
        (host, blank), page = self.pools[pool], page.clone()
        if checksum(page) != digest:
            return False
        host.set_from_flat_data_page(place, page.view(blank.dtype))
        self.note(name, pool, place, digest)
        return True

    def put_own(self, pool: str, name: str, place: int) -> bool:
        """Requests that come together all ask for the same pages, and only the first has to pull them."""
        known = self.pages.get(name)
        return known is not None and self.put(pool, name, place, self.page_at(*known[:2]), known[2])

    def pull_box(self, source: Address, pool: str, wanted: list[tuple[str, int]]) -> int:
        """Returns how many leading pages it has put in their places."""
        size = self.pools[pool][1].nbytes  # 0 where a model's first pool has only names
        with self.ask(source, [name for name, _ in wanted], True) as answer:
            if size > 0 and answer["pages"]:
                self.read_outbox(answer, size * len(answer["pages"]))
        for at, ((name, place), digest) in enumerate(zip(wanted, answer["pages"], strict=False)):
            if not self.put(pool, name, place, self.inbox[at * size:(at + 1) * size], digest):
                return at
        return len(answer["pages"])

    def pull(self, pool: str, keys: list[str], indices: torch.Tensor, info: Any) -> list[bool]:
        done, wanted = 0, self.places(pool, keys, indices)
        while done < len(wanted) and self.put_own(pool, *wanted[done]):
            done += 1
        if source := self.source_of(info):
            with self.guard(source), self.inbox_lock:
                while done < len(wanted) and (more := self.pull_box(source, pool, wanted[done:])):
                    done += more
        return [at < done for at in range(len(keys))]

    # ---- HiCache's calls. Those of v2 are for a model's further pools, such as an indexer's, a draft's or recurrent state.

    def batch_exists(self, keys: list[str], extra_info: Any = None) -> int:
        return count_leading(self.find([KV], keys, extra_info)[KV])

    def batch_get_v1(self, keys: list[str], host_indices: torch.Tensor, extra_info: Any = None) -> list[bool]:
        return self.pull(KV, keys, host_indices, extra_info)

    def batch_set_v1(self, keys: list[str], host_indices: torch.Tensor, extra_info: Any = None) -> list[bool]:
        return self.keep(KV, keys, host_indices)

    def batch_exists_v2(self, keys: list[str], pool_transfers: Any = None, extra_info: Any = None) -> Any:
        """A prefix can end where each pool has all of its pages, or those of its trailing window."""
        needed = [one for one in pool_transfers or () if one.hit_policy != hicache.PoolHitPolicy.BLOCK_GROUPS]
        found = self.find([KV, *(one.name for one in needed)], keys, extra_info)
        ends = list(range(1, count_leading(found[KV]) + 1))
        hits = {KV: len(ends)}
        for one in needed:
            if one.hit_policy == hicache.PoolHitPolicy.TRAILING_PAGES:
                window = max(len(one.keys or ()), 1)
                ends = [end for end in ends if all(found[one.name][max(end - window, 0):end])]
            else:
                whole = count_leading(found[one.name])
                ends = [end for end in ends if end <= whole]
            hits[one.name] = max(ends, default=0)
        return hicache.PoolTransferResult(max(ends, default=0), hits, ends)

    def batch_get_v2(self, transfers: list[Any], extra_info: Any = None) -> dict[str, list[bool]]:
        return {one.name: self.pull(one.name, one.keys or [], one.host_indices, extra_info) for one in transfers}

    def batch_set_v2(self, transfers: list[Any], extra_info: Any = None) -> dict[str, list[bool]]:
        return {one.name: self.keep(one.name, one.keys or [], one.host_indices) for one in transfers}
