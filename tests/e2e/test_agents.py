"""Two coding agents at work: each sends its whole history every time, and only what is new is computed."""

import json
import sys

import anthropic
import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.fleet import KEYS, Fleet
from tests.support.agents import MessagesAgent, ResponsesAgent

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402

PATCH = "*** Begin\n+a line\n*** End"
EDIT = {"command": "create", "path": "a.txt", "file_text": "a line"}
NOTES = {"command": "view", "path": "/memories"}


def call(name, arguments):
    return f"<tool_call>\n{json.dumps({'name': name, 'arguments': arguments})}\n</tool_call>"


SCRIPTS = {
    "A": f"<think>\nFirst a look around.\n</think>\n\nLet me see.\n{call('bash', {'command': 'ls -l'})}",
    "B": call("str_replace_based_edit_tool", EDIT),
    "C": f"<think>\nWhat is there?\n</think>\n\n{call('local_shell', {'command': ['ls', '-l']})}",
    "D": call("apply_patch", {"input": PATCH}),
    "E": "All is done.",
    "F": call("memory", NOTES),
}
# What the last message begins with decides.
TEMPLATE = (
    "{#- <tool_call> </think> #}{% for t in tools or [] %}{{ t.function.name }}: {{ t.function.description }}\n{% endfor %}"
    "{% for m in messages %}{{ m.role }}: {{ m.content }}{% for c in m.tool_calls or [] %}{{ c.function.name }}"
    "{{ c.function.arguments | tojson }}{% endfor %}\n{% endfor %}|{{ messages[-1].content[0] }}"
)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    folder = tmp_path_factory.mktemp("agents")
    ScriptModel(SCRIPTS, TEMPLATE, context=32768).write(folder / "script.gguf")
    fleet = Fleet(folder, folder / "script.gguf", engines=1, engine_options=("--pool-tokens", 65536))
    yield fleet
    fleet.stop()


def assert_only_new_is_computed(prompts):
    """(tokens of the prompt, those that the prefix cache gave) of each turn."""
    assert prompts[0][0] > 5000
    for (before, _), (_, cached) in zip(prompts, prompts[1:]):
        assert cached > 0.95 * before, prompts


@pytest.mark.unsanitized  # its prompts are long
def test_an_agent_of_the_messages_api(fleet):
    client = anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, timeout=200)
    agent, works, prompts, goes_on = MessagesAgent("tiny", "A: add a file."), [], [], True

    def work(name, given):
        works.append((name, given))
        return "BE"[len(works) - 1] + ": as you wished"

    while goes_on:
        with client.messages.stream(**agent.request()) as stream:
            begun = next(event for event in stream if event.type == "message_start").message.usage
            message = stream.get_final_message()
            assert stream.response.headers["x-shoal-ignored"] == "tools[2].web_search_20250305"
        assert begun.cache_read_input_tokens == message.usage.cache_read_input_tokens  # agents reckon by what comes first
        prompts.append((begun.input_tokens + begun.cache_creation_input_tokens + begun.cache_read_input_tokens,
                        begun.cache_read_input_tokens))
        goes_on = agent.take([block.to_dict() for block in message.content], work)
    assert works == [("bash", {"command": "ls -l"}), ("str_replace_based_edit_tool", EDIT)]
    assert message.content[-1].text == SCRIPTS["E"]
    assert_only_new_is_computed(prompts)


@pytest.mark.unsanitized  # its prompts are long
def test_an_agent_of_the_responses_api(fleet):
    agent, works, prompts, goes_on = ResponsesAgent("tiny", "C: add a file."), [], [], True
    events = []

    def work(name, given):
        works.append((name, given))
        return "DE"[len(works) - 1] + ": as you wished"

    while goes_on:
        with fleet.client().responses.stream(**agent.request()) as stream:
            events += list(stream)
            response = stream.get_final_response()
        prompts.append((response.usage.input_tokens, response.usage.input_tokens_details.cached_tokens))
        goes_on = agent.take([item.to_dict() for item in response.output], work)
    assert works == [("local_shell", {"type": "exec", "command": ["ls", "-l"], "env": {}}), ("apply_patch", PATCH)]
    assert "".join(event.delta for event in events if event.type == "response.custom_tool_call_input.delta") == PATCH
    assert [event.input for event in events if event.type == "response.custom_tool_call_input.done"] == [PATCH]
    assert response.output_text == SCRIPTS["E"]
    assert_only_new_is_computed(prompts)


def test_the_memory_tool_runs_at_the_client(fleet):
    client = anthropic.Anthropic(base_url=fleet.url, api_key=KEYS["default"], max_retries=0, timeout=200)
    message = client.messages.create(model="tiny", max_tokens=200, messages=[{"role": "user", "content": "F: remember?"}],
                                     tools=[{"type": "memory_20250818", "name": "memory"}])
    assert [(block.name, block.input) for block in message.content] == [("memory", NOTES)]
