"""A passed chat outlives its engine on the real vLLM. Each stream stops after a drawn event, and then the engine is killed."""

import collections
import json
import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.conformance.answers import ANSWER_S, Answer, parsed
from tests.conformance.cases import PROPERTIES, SENTENCES
from tests.conformance.front import Front
from tests.conformance.servers import QWEN, Server
from tests.conformance.tap import Tap, forward

pytestmark = pytest.mark.timeout(1800)

FIRST_SEED = int(os.environ.get("SHOAL_SEED", "0")) * 100000
CALLS = [("read", {"path": "a.c"}), ("now", {})]
PROBES = {False: 998, True: 999}  # their cases, by whether they think
TOOLS = [{"type": "function", "function": {"name": name, "parameters": {"type": "object", "properties": one}}} for name, one in PROPERTIES.items()]


class Cut:
    """For the tap: stops the first call of one case after a drawn event, until `release` is set."""

    def __init__(self, dice, release):
        self.dice, self.release, self.has_stopped, self.said = dice, release, threading.Event(), None

    def relay(self, body, status, content, send):
        if self.said is not None:
            return send(content)
        events = [event + b"\n\n" for event in content.split(b"\n\n")[:-3]]  # without the usage and [DONE]
        sent = b"".join(events[:self.dice.randint(2, max(len(events), 2))])
        self.said = Answer("chat", True).read(sent.splitlines(keepends=True), lambda _: None)
        send(sent)
        self.has_stopped.set()
        return self.release.wait(ANSWER_S)


def dictate(server, family, seed, thoughts, rest, groups):
    server.dictate(seed, {"opening": family.thoughts.opening, "thoughts": thoughts + family.thoughts.closing, "rest": rest, "forced": [],
                          "groups": groups, "is_constrained": False})


def as_case(body):
    """A real model would think in answer to a probe, too."""
    case = PROBES[b'"thinking":true' in body]
    return body.replace(b"a b c d e f g", b"Case %d." % case) if b"return_token_ids" in body else body


def draw(server, family, seed, groupings):
    dice = random.Random(seed)
    thoughts, text = (" ".join(dice.choices(SENTENCES, k=dice.randint(2, 4))) for _ in range(2))
    calls = CALLS[:dice.choice([0, 0, 1, 2])]
    dictate(server, family, seed, thoughts, family.write(text, calls), dice.choice(groupings))
    chat = {"messages": [{"role": "user", "content": f"Case {seed}."}], "tools": TOOLS, "stream": True, "stream_options": {"include_usage": True}}
    return chat | dice.choice([{}, {}, {"max_tokens": 40}, {"max_tokens": 500}, {"presence_penalty": 1}])


def gist(answer):
    """A parser that has seen no text drops the line breaks between calls."""
    text = answer.text.rstrip() if answer.calls else answer.text
    return answer.thoughts, text, list(answer.calls.values()), answer.finish, answer.counts.get("input"), answer.counts.get("output")


def verdict(calm, cut, got):
    place = "late" if cut.said.calls or cut.said.finish else "early"
    if got.error:
        is_beginning = calm.thoughts.startswith(got.thoughts) and calm.text.startswith(got.text)
        return place, "interrupted" if is_beginning and "can't resume" in got.error else "wrong"
    if got.calls and not calm.calls and calm.text.startswith(got.text) and (got.thoughts, got.counts["output"]) == (calm.thoughts, calm.counts["output"]):
        made = [(name, parsed(arguments)) for name, arguments in got.calls.values()]
        return place, "parsed" if made == CALLS[:len(made)] else "wrong"  # a few parsers find the model's calls only at their own start
    return place, "equal" if gist(got) == gist(calm) else "wrong"


def kill_streams(server, front, tap, setup, seeds, groupings):
    """Yields each stream's verdict, and its story."""
    server.switch(setup)
    release = threading.Event()
    for case in PROBES.values():
        dictate(server, setup.family, case, SENTENCES[0], SENTENCES[1], [1])
    endpoint = front.attach(f"m{seeds[0]}", tap.server_port, "--pass=chat")
    chats, cuts = [draw(server, setup.family, seed, groupings) for seed in seeds], [Cut(random.Random(-seed), release) for seed in seeds]
    with ThreadPoolExecutor(len(seeds)) as pool:
        undisturbed = list(pool.map(lambda chat: endpoint.ask("chat", chat), chats))
        tap.watches.update(zip(seeds, cuts))
        answers = pool.map(lambda chat: endpoint.ask("chat", chat), chats)
        assert all(cut.has_stopped.wait(ANSWER_S) for cut in cuts)
        front.kill(next(pid for name, pid in front.processes(endpoint).items() if "/" in name))
        release.set()
        for seed, calm, cut, got in zip(seeds, undisturbed, cuts, answers):
            if not calm.error:
                yield verdict(calm, cut, got), f"{setup}, seed {seed}, cut after {gist(cut.said)[:2]}\n  {gist(calm)}\n  {gist(got)} {got.error.partition('cause: ')[2][:70]}"
    front.remove(endpoint.model)


@pytest.fixture(scope="module")
def kills(tmp_path_factory):
    def play(setups, first_seed, streams, groupings):
        found = collections.defaultdict(list)
        for number, setup in enumerate(setups(server)):
            first = FIRST_SEED + first_seed + number * streams
            for outcome, story in kill_streams(server, front, tap, setup, range(first, first + streams), groupings):
                found[outcome].append(story)
        (folder / f"kills{first_seed}.json").write_text(json.dumps({" ".join(outcome): stories for outcome, stories in found.items()}))
        return found

    folder = tmp_path_factory.mktemp("kills")
    with (Server("vllm", folder / "server").running() as server,
          Tap(lambda method, path, body: forward(server.port, method, path, as_case(body))).running() as tap,
          Front(folder / "state", server.model, "vllm", server.port).running() as front):
        yield play


def test_kills_in_thoughts_and_text_give_the_undisturbed_answer(kills):
    found = kills(lambda _: [QWEN] * 12, 1, 25, [[1], [1], [1, 3, 2, 4], [16]])
    assert not found["early", "interrupted"] + found["early", "wrong"] + found["late", "wrong"]
    assert len(found["early", "equal"]) >= 200


def test_no_kill_gives_a_wrong_answer_with_any_parser(kills):
    """Tokens come singly, because several parsers' answers depend on where a group ends, even without a kill."""
    found = kills(lambda server: server.setups, 1000, 12, [[1]])
    assert not found["early", "wrong"] + found["late", "wrong"]
    assert len(found["early", "equal"]) > len(found["early", "interrupted"]), "few streams went on, so few could be wrong"
