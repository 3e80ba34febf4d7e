"""Whatever one tenant sends, the router lives, stays within its stated memory, and gives a second tenant every answer.

SHOAL_LIMITS_SEEDS=0:1000 draws those seeds in place of the fixed ones.
"""

import concurrent.futures
import itertools
import json
import os
import resource
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest

from tests.e2e.batches import line
from tests.e2e.cluster import wait_for
from tests.e2e.fleet import KEYS
from tests.e2e.instant_fleet import CONTEXT, DIMENSIONS, LONG_TOKEN, InstantFleet, second_tenant, send
from tests.e2e.large_requests import BODY_MIB, Body, draw, image_url, limit

REQUESTS_MIB, THREAD_MIB, OTHER_MIB, COPIES = 1024, 512, 128, 2
STATED_MIB = REQUESTS_MIB + min(max(os.cpu_count() or 0, 2), 8) * THREAD_MIB + OTHER_MIB  # as in production.md
RANGE = os.environ.get("SHOAL_LIMITS_SEEDS")
SEEDS = range(*map(int, RANGE.split(":"))) if RANGE else (0, 1, 2, 8, 14, 817)
BATCH_SEEDS, BATCH_LINES = SEEDS[::50], 8
CHAT, COMPLETIONS = "/v1/chat/completions", "/v1/completions"
NAMED_LIMITS = ("_too_large", "context_length_exceeded", "prompt is too long", "maximum", "at most", "more than", "would exceed",
                "--requests-memory-mib")


def is_sanitized(fleet: InstantFleet) -> bool:
    """Sanitizers reserve terabytes, and keep freed memory."""
    return fleet.memory_mib("VmSize") > 1 << 20


@pytest.fixture(scope="module")
def shared_fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[InstantFleet]:
    fleet = InstantFleet(tmp_path_factory.mktemp("large"), "--requests-memory-mib", REQUESTS_MIB, "--body-mib-max", BODY_MIB,
                         "--turns-mib", 16)
    if not is_sanitized(fleet):
        resource.prlimit(fleet.pid, resource.RLIMIT_DATA, (2 * STATED_MIB << 20, 2 * STATED_MIB << 20))  # unused pages count
    yield fleet
    fleet.stop()


@pytest.fixture
def fleet(shared_fleet: InstantFleet) -> Iterator[InstantFleet]:
    Path(f"/proc/{shared_fleet.pid}/clear_refs").write_text("5")  # resets VmHWM
    with second_tenant(shared_fleet.router_port):
        yield shared_fleet


def calls(arguments: str) -> list[Body]:
    return [{"role": "assistant", "tool_calls": [{"id": "a", "function": {"name": "f", "arguments": arguments}}]}]


@pytest.mark.parametrize(("path", "body", "status", "words"), [
    (COMPLETIONS, {"prompt": "1" * 5 * CONTEXT, "n": 128}, 400, "context_length_exceeded"),
    (COMPLETIONS, {"prompt": ["a"] * 16, "n": 128, "stop": [str(i).ljust(253, "x") for i in range(128)]}, 200, '"index":2047'),
    (COMPLETIONS, {"prompt": ["1" * 100000] * 16, "n": 128}, 400, "--requests-memory-mib is 1024"),
    (COMPLETIONS, {"prompt": (LONG_TOKEN + "1") * 65400, "n": 128, "echo": True}, 400, "response_too_large"),
    (CHAT, {"messages": calls("{}"), "unknown": [{}] * 2200000}, 400, "maximum of 2097152 objects"),
    (CHAT, {"messages": calls('{"a":[' + "{}," * 2200000 + "0]}")}, 400, "at most 2097152 values"),
    (CHAT, {"messages": [{"role": "user", "content": [{"type": "image_url", "image_url": {"url": image_url(8000)}}] * 24}]},
     400, "1500 megapixels"),
], ids=["context", "stops", "copies", "echo", "values", "arguments", "pixels"])
def test_a_request_is_judged_before_it_allocates(fleet: InstantFleet, path: str, body: Body, status: int, words: str) -> None:
    before = fleet.memory_mib("VmRSS")
    answer = send(fleet.router_port, path, {"model": "chat", "max_tokens": 1, **body})
    assert answer[0] == status and words in answer[1], answer
    assert is_sanitized(fleet) or fleet.memory_mib("VmHWM") - before < 100


@pytest.mark.parametrize("http2", [False, True])
def test_a_response_in_pieces_is_whole_and_has_its_length(fleet: InstantFleet, http2: bool) -> None:
    with httpx2.Client(http1=not http2, http2=http2, headers={"Authorization": f"Bearer {KEYS['default']}"}, timeout=120) as client:
        for count in (150, 1):  # the connection serves on
            response = client.post(f"{fleet.url}/v1/embeddings", json={"model": "embed", "input": ["a"] * count})
            assert int(response.headers["content-length"]) == len(response.content)
            assert [len(row["embedding"]) for row in json.loads(response.content)["data"]] == [DIMENSIONS] * count


def test_indexing_leaves_room_for_others(fleet: InstantFleet) -> None:
    body = {"model": "embed", "input": ["a"] * limit("OPENAI_CHOICES_MAX"), "dimensions": 8}
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        assert list(pool.map(lambda _: send(fleet.router_port, "/v1/embeddings", body)[0], range(3))) == [200] * 3


@pytest.mark.parametrize("seed", SEEDS)
def test_sizes_at_their_limits(fleet: InstantFleet, seed: int) -> None:
    path, large, body = draw(seed)
    with concurrent.futures.ThreadPoolExecutor(COPIES) as pool:
        answers = list(pool.map(lambda _: send(fleet.router_port, path, body), range(COPIES)))
    print(seed, path, large, [status for status, _ in answers], fleet.memory_mib("VmHWM"), "MiB")
    for status, end in answers:
        is_served = status == 200 and '"error":{' not in end
        assert is_served or (status in (400, 503, 529) and any(words in end for words in NAMED_LIMITS)), (status, end)
    assert is_sanitized(fleet) or fleet.memory_mib("VmHWM") <= STATED_MIB


@pytest.mark.long
@pytest.mark.parametrize("seed", BATCH_SEEDS)
def test_such_requests_as_lines_of_a_batch(fleet: InstantFleet, seed: int) -> None:
    paths = (CHAT, COMPLETIONS, "/v1/embeddings", "/v1/responses")
    path, large, body = next(drawn for drawn in map(draw, itertools.count(seed)) if drawn[0] in paths)
    request = {name: value for name, value in json.loads(body).items() if name != "stream"}
    client = fleet.client()
    file = client.files.create(file=("large", "".join(line(f"r{i}", request, path) for i in range(BATCH_LINES)).encode()), purpose="batch")
    begun = client.batches.create(input_file_id=file.id, endpoint=path, completion_window="24h")
    wait_for("the batch", lambda: client.batches.retrieve(begun.id).status in ("completed", "failed"), timeout=300)
    batch = client.batches.retrieve(begun.id)
    print(seed, path, large, batch.status, batch.request_counts, fleet.memory_mib("VmHWM"), "MiB")
    refusals = client.files.content(batch.error_file_id).text.splitlines() if batch.error_file_id else []
    refusals += map(str, batch.errors.data) if batch.errors else []
    assert all(any(words in refusal for words in NAMED_LIMITS) for refusal in refusals), refusals
    assert batch.request_counts.completed + len(refusals) == BATCH_LINES
    assert is_sanitized(fleet) or fleet.memory_mib("VmHWM") <= STATED_MIB
    for stored in filter(None, (file.id, batch.output_file_id, batch.error_file_id)):
        client.files.delete(stored)
