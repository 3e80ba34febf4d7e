"""Each input item and content block that the current SDKs and Codex can send has a row: it is read, left out by name, or refused for a
reason. When a new release of one of them fails here, its new type needs a row."""

import json
import re
import subprocess
import typing

import anthropic.types
import anthropic.types.beta
import openai
import openai.types.beta
import openai.types.responses
import pytest

from tests.e2e.agent_cluster import serving_agents
from tests.e2e.tools import fetched_tool, ran_without_network


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with serving_agents(tmp_path_factory.mktemp("types"), "tokens", "--replicas", 1) as cluster:
        yield cluster


def names_of(union):
    """The values of `type` in a union of TypedDicts or models."""
    names = set()
    for member in typing.get_args(union):
        hint = str(getattr(member, "__annotations__", {}).get("type"))
        names |= names_of(member) if typing.get_args(member) else set(re.findall(r"""['"](\w+)\\?['"]""", hint.partition("Literal[")[2].partition("]")[0]))
    return names


def is_unknown(cluster, path, **body):
    try:
        cluster.client.post(path, body={"model": "coder", **body}, cast_to=object)
    except openai.BadRequestError as error:
        return "Supported values are: 'message'" in error.response.text or "is not allowed in a message with this role" in error.response.text
    return False


def unknown_items(cluster, names):
    assert is_unknown(cluster, "/responses/input_tokens", input=[{"type": "of_next_year"}])
    return {name for name in names if is_unknown(cluster, "/responses/input_tokens", input=[{"type": name}])}


def test_openais_items(cluster):
    names = names_of(openai.types.responses.ResponseInputItemParam) | names_of(openai.types.beta.BetaResponseInputItemParam)
    assert len(names) > 25 and unknown_items(cluster, names) == set()


def test_anthropics_blocks(cluster):
    def is_known(name):
        return not all(is_unknown(cluster, "/messages/count_tokens", messages=[{"role": role, "content": [{"type": name}]}])
                       for role in ("user", "assistant", "system"))

    names = names_of(anthropic.types.ContentBlockParam) | names_of(anthropic.types.beta.BetaContentBlockParam)
    assert len(names) > 15 and not is_known("of_next_year") and {name for name in names if not is_known(name)} == set()


@pytest.mark.long
@pytest.mark.outside
def test_the_items_of_codex(request, cluster, tmp_path):
    codex = fetched_tool("openai-codex-cli-bin")
    if ran_without_network(request, tmp_path):
        return
    subprocess.run([codex, "app-server", "generate-json-schema", "--experimental", "--out", tmp_path], env={"HOME": str(tmp_path)}, check=True)
    schema = json.loads((tmp_path / "ClientRequest.json").read_text())["definitions"]["ResponseItem"]
    names = {name for one in schema["oneOf"] for name in one["properties"]["type"]["enum"]} - {"other"}  # which stands for any that it lacks
    assert "agent_message" in names and unknown_items(cluster, names) == set()
