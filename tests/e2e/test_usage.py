"""What a router counts is what its clients were told, also when engines and the router itself are killed.

No coordinator is there to take it, so everything stays in the ledger, where the test looks.
"""

import struct

import pytest

from tests.e2e.fleet import Fleet, in_parallel

BATCHES, BATCHES_AT, ROWS = 16, 4096 + (256 << 10), 512  # router/accounting/book.h
ROW = struct.Struct("<Q72s16s104s5Q")
STREAMS = 24


@pytest.fixture
def fleet(tmp_path, slow_model):
    fleet = Fleet(tmp_path, slow_model)
    yield fleet
    fleet.stop()


def counted(fleet):
    """requests, input, cached and output tokens by tenant."""
    ledger = (fleet.folder / "r1/ledger").read_bytes()
    sums = {}
    for batch in range(BATCHES):
        at = BATCHES_AT + batch * (16 + ROWS * ROW.size)
        (rows,) = struct.unpack_from("<I", ledger, at + 8)
        for row in range(rows):
            _, tenant, _, model, *numbers = ROW.unpack_from(ledger, at + 16 + row * ROW.size)
            assert model.rstrip(b"\0").decode() == fleet.model_name
            name = tenant.rstrip(b"\0").decode()
            sums[name] = [a + b for a, b in zip(sums.get(name, [0] * 4), numbers[:4])]
    return {name: tuple(numbers) for name, numbers in sums.items()}


def told(usages):
    return (len(usages), sum(usage.prompt_tokens for usage in usages),
            sum(usage.prompt_tokens_details.cached_tokens for usage in usages),
            sum(usage.completion_tokens for usage in usages))


def ask_in_all_ways(fleet):
    """Whose usage is not just a prompt and the tokens that were sent."""
    tool = {"type": "function", "function": {"name": "swim", "parameters": {"type": "object", "properties": {}}}}
    yield fleet.complete("Once more", max_tokens=5, n=2)
    yield fleet.complete(["Once more", "They swim together, and then once more."], max_tokens=5, n=1, best_of=3)
    yield fleet.complete("Once more", max_tokens=0, echo=True, logprobs=1)
    whole = fleet.complete("Once more", max_tokens=40, temperature=0)
    text = whole.choices[0].text
    yield whole
    cut = fleet.complete("Once more", max_tokens=40, temperature=0, stop=text[len(text) // 2:][:3])
    assert cut.usage.completion_tokens < whole.usage.completion_tokens
    yield cut
    yield fleet.client().chat.completions.create(model=fleet.model_name, messages=[{"role": "user", "content": "Swim!"}],
                                                 tools=[tool], tool_choice="required", max_tokens=60)


def test_the_ledger_has_what_answers_said(fleet):
    def ask(number):
        """A stream to its end; every third client leaves after some tokens."""
        leaves = number % 3 == 0
        answer = fleet.client("other" if leaves else "default").completions.create(
            model=fleet.model_name, prompt=f"Story {number % 5}: " + "they swim. " * 8, max_tokens=60, seed=number,
            stream=True, stream_options={"include_usage": True}, extra_body={"ignore_eos": leaves or number == 1})
        usage, chunks = None, 0
        for chunk in answer:
            usage, chunks = chunk.usage or usage, chunks + 1
            if chunks == 5:
                if number == 1:
                    fleet.kill("e0")  # its streams go on at the other one
                if leaves:
                    answer.close()
                    return None
        return usage

    usages = [usage for usage in in_parallel([lambda n=n: ask(n) for n in range(STREAMS)], STREAMS) if usage]
    fleet.kill("r1")
    sums = counted(fleet)
    assert len(usages) == STREAMS - STREAMS // 3
    assert sums["default"] == told(usages)
    requests, _, _, output = sums["other"]
    assert requests == STREAMS // 3 and output >= 4 * requests

    fleet.start_router()  # it goes on with the same rows
    fleet.wait_serving(1)
    again = [answer.usage for answer in ask_in_all_ways(fleet)]
    assert counted(fleet)["default"] == told(usages + again)
    assert fleet.metric("shoal_tokens_total") == sum(told(again)[1:])
