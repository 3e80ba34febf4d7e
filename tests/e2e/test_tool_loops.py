"""Real clients run a tool and finish their turn. The scripted server is their model: it thinks, and then writes a file whose text
has the markup of its own format."""

import json
import os
import re
import subprocess

import anthropic
import openai
import pydantic
import pytest

from tests.e2e.cluster import PATIENCE, ROOT
from tests.e2e.scripted_cluster import running
from tests.e2e.tools import fetched_tool, ran_without_network
from tests.support import scripted_server
from tests.support.tiny_model import TinyModel

pytestmark = [pytest.mark.long, pytest.mark.outside]

CONTEXT = 262144
CONTENT = '<a><parameter>1</parameter></a>\n"é" </function> 🐟'
STRICT_CONTENT = CONTENT.replace("</parameter>", "")  # which the grammar of a strict tool forbids in a string
ASK, ANSWER = [{"role": "user", "content": "Write the file."}], "It is written."
RESULT = "☠1☠"  # what the template shows of a tool's result
TEMPLATE = ("{# </think> #}{% for m in messages %}{{ '" + RESULT + "' if m.role == 'tool' else m.role }}: {{ m.content }}{% endfor %}"
            + (ROOT / "tests/unit/text/call_templates/qwen-xml.jinja").read_text())

AGENT_FRAMEWORK = """
import asyncio, pathlib
from agent_framework import Agent
from agent_framework.openai import OpenAIChatClient

def Write(file_path: str, content: str) -> str:
    with pathlib.Path(file_path).open("a", encoding="utf-8") as file:
        return str(file.write(content))

async def main():
    agent = Agent(client=OpenAIChatClient(model="coder"), tools=[Write])
    print((await agent.run("Write the file.")).text)
    print((await agent.run("Write the file.", stream=True).get_final_response()).text)

asyncio.run(main())
"""

OPEN_RESPONSES = """
import sys, typing
from openresponses_types import types

models = [model for name, model in vars(types).items() if name.endswith("StreamingEvent") or name == "ResponseResource"]
by_type = {(model.model_fields.get("type") or model.model_fields["object"]).annotation: model for model in models}
by_name = {(typing.get_args(kind) or [one.value for one in kind])[0]: model for kind, model in by_type.items()}
for line in sys.stdin:
    name, text = line.split(" ", 1)
    by_name[name].model_validate_json(text, strict=True)
"""


class Write(pydantic.BaseModel):
    file_path: str
    content: str


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("loops")
    model = folder / "coder"
    TinyModel().write_hf(model)
    config = json.loads((model / "config.json").read_text())
    (model / "config.json").write_text(json.dumps({**config, "max_position_embeddings": CONTEXT}))
    (model / "chat_template.jinja").write_text(TEMPLATE)
    scripted_server.script(folder, context=CONTEXT)
    with running(folder, model, "sglang") as cluster:
        cluster.shoal("model set", "coder", "--request-defaults", '{"max_tokens": 2000}')
        yield cluster


@pytest.fixture
def file(request, cluster, tmp_path):
    path, content = tmp_path / "note.xml", getattr(request, "param", CONTENT)
    call = f"<function=Write>\n<parameter=file_path>\n{path}\n</parameter>\n<parameter=content>\n{content}\n</parameter>\n</function>"
    cluster.script(context=CONTEXT, replies={RESULT: ANSWER, "": f"<think>Hm.</think>\n\n<tool_call>\n{call}\n</tool_call>"})
    return path


def run(home, *command, text="", **variables):
    """With nothing of this process's environment."""
    return subprocess.run(command, cwd=home, env={"HOME": str(home), "TMPDIR": str(home), "PATH": os.defpath, **variables}, input=text,
                          capture_output=True, text=True, timeout=30 * PATIENCE, check=False)


@pytest.mark.parametrize("file", [STRICT_CONTENT], indirect=True, ids=["strict"])
def test_openais_helpers(cluster, file):
    def chat(streams, messages):
        if not streams:
            return cluster.client.chat.completions.parse(messages=messages, **asked).choices[0].message
        with cluster.client.chat.completions.stream(messages=messages, **asked) as stream:
            return stream.get_final_completion().choices[0].message

    def respond(streams, items):
        if not streams:
            return cluster.client.responses.parse(input=items, **asked)
        with cluster.client.responses.stream(input=items, **asked) as stream:
            return stream.get_final_response()

    asked = {"model": "coder", "tools": [openai.pydantic_function_tool(Write)]}
    for streams in (False, True):
        message = chat(streams, ASK)
        (call,) = message.tool_calls
        assert call.function.parsed_arguments == Write(file_path=str(file), content=STRICT_CONTENT)
        assert chat(streams, [*ASK, message, {"role": "tool", "tool_call_id": call.id, "content": "ok"}]).content == ANSWER
        thought, call = respond(streams, ASK).output
        assert call.parsed_arguments == Write(file_path=str(file), content=STRICT_CONTENT)
        result = {"type": "function_call_output", "call_id": call.call_id, "output": "ok"}
        assert respond(streams, [*ASK, thought, call, result]).output_text == ANSWER


@pytest.mark.parametrize("streams", [False, True])
def test_anthropics_tool_runner(cluster, file, streams):
    @anthropic.beta_tool(name="Write")
    def write(file_path: str, content: str) -> str:
        """Writes a file."""
        written.append((file_path, content))
        return "ok"

    written = []
    client = anthropic.Anthropic(base_url=cluster.url.removesuffix("/v1"), api_key=cluster.api_key, max_retries=0)
    runner = client.beta.messages.tool_runner(model="coder", messages=ASK, max_tokens=2000, tools=[write], stream=streams, max_iterations=3,
                                              thinking={"type": "enabled", "budget_tokens": 1024})
    assert (runner.until_done().content[0].text, written) == (ANSWER, [(str(file), CONTENT)])


def test_claude_code(request, cluster, file, tmp_path):
    claude = fetched_tool("claude-agent-sdk")
    if ran_without_network(request, tmp_path):
        return
    quiet = ("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "DISABLE_TELEMETRY", "DISABLE_ERROR_REPORTING", "DISABLE_AUTOUPDATER")
    models = {f"ANTHROPIC_DEFAULT_{size}_MODEL": "coder" for size in ("OPUS", "SONNET", "HAIKU")}
    done = run(tmp_path, claude, "--print", "--output-format=json", "--permission-mode=acceptEdits", "--max-turns=3", text="Write the file.",
               ANTHROPIC_BASE_URL=cluster.url.removesuffix("/v1"), ANTHROPIC_API_KEY=cluster.api_key, **models, **dict.fromkeys(quiet, "1"))
    assert done.returncode == 0, done.stdout + done.stderr
    assert (json.loads(done.stdout)["result"], file.read_text()) == (ANSWER, CONTENT)


def test_microsoft_agent_framework(request, cluster, file, tmp_path):
    python = fetched_tool("agent-framework-openai")
    if ran_without_network(request, tmp_path):
        return
    variables = {"OPENAI_BASE_URL": cluster.url, "OPENAI_API_KEY": cluster.api_key, "AGENT_FRAMEWORK_USER_AGENT_DISABLED": "1"}
    assert "--store-responses 30d" in run(tmp_path, python, "-c", AGENT_FRAMEWORK, **variables).stderr
    file.unlink()
    cluster.shoal("tenant set", "default", "--store-responses", "30d")
    done = run(tmp_path, python, "-c", AGENT_FRAMEWORK, **variables)
    assert (done.stdout.splitlines(), file.read_text()) == ([ANSWER] * 2, CONTENT * 2), done.stderr


@pytest.mark.usefixtures("file")
def test_responses_fit_the_open_responses_schema(cluster, tmp_path):
    python, tool, lines = fetched_tool("openresponses-types"), {"type": "function", "name": "Write"}, []
    for fields in ({"tools": [tool]}, {"tools": [tool], "tool_choice": {"type": "allowed_tools", "tools": [tool]}},
                   {"max_output_tokens": 9, "reasoning": {"effort": "low"}}, {"input": RESULT, "top_logprobs": 1, "text": {"format": None}},
                   {"include": ["reasoning.encrypted_content"], "instructions": "Be brief.", "metadata": {"a": "b"}},
                   {"text": {"format": {"type": "json_schema", "name": "x", "schema": {"enum": [1]}}}}):
        asked = {"model": "coder", "input": ASK, **fields}
        whole, events = (cluster.client.responses.with_raw_response.create(stream=streams, **asked).http_response.read().decode()
                         for streams in (False, True))
        for one in map(json.loads, [whole, *re.findall("^data: (.*)", events, re.MULTILINE)]):
            lines.append(f"{one.get('type', 'response')} {json.dumps(one)}")
    assert not any('"encrypted_content": null' in line for line in lines)  # the Pydantic models are more lenient than the schema
    # In these two points the schema contradicts OpenAI's.
    text = "\n".join(lines).replace('"schema": {"enum": [1]}', '"schema": null').replace("response.reasoning_text.", "response.reasoning.")
    done = run(tmp_path, python, "-c", OPEN_RESPONSES, text=text)
    assert done.returncode == 0, done.stderr
