"""Request defaults, stored responses and end users, from the operator's command to the official client."""

import json
import tarfile
from urllib.parse import urlsplit

import openai
import pytest
import yaml

from tests.e2e.cluster import Cluster, wait_for

HELLO = [{"role": "user", "content": "Hi"}]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("settings") / "cluster", tiny_model, "--coordinators", 1, "--nodes", 1, "--routers", 2).up()
    port = urlsplit(cluster.url).port
    cluster.clients = [openai.OpenAI(base_url=f"http://127.0.0.1:{port + i}/v1", api_key=cluster.api_key, max_retries=0) for i in (0, 1)]
    yield cluster
    cluster.down()


def test_request_defaults_restart_nothing(cluster, tmp_path):
    def tokens(**fields):
        return cluster.clients[0].chat.completions.create(model=name, messages=HELLO, extra_body={"ignore_eos": True},
                                                          **fields).usage.completion_tokens

    name, engine, file = cluster.model_name, cluster.engine("n1"), tmp_path / "fleet.yaml"
    assert "'max_token' can't have a default" in cluster.shoal("model set", name, "--request-defaults", '{"max_token": 3}', check=False).stderr
    cluster.shoal("model set", name, "--request-defaults", '{"max_tokens": 3}')
    wait_for("the default", lambda: tokens() == 3)
    assert tokens(max_tokens=5) == 5
    export = cluster.shoal("export").stdout
    changed = yaml.safe_load(export)
    changed["models"][name]["request_defaults"] = {"max_tokens": 2, "stop": ["12345"], "chat_template_kwargs": {"thinking": False}}
    for text, count in ((yaml.safe_dump(changed), 2), (export, 3)):
        file.write_text(text)
        cluster.shoal("apply", file)
        wait_for("the fleet file's default", lambda count=count: tokens() == count)
        assert "request_defaults" not in cluster.shoal("plan", file).stdout
    changed["models"][name]["request_defaults"] = "SPELLED"
    spelled = "{max_tokens: 4k, temperature: .6, chat_template_kwargs: {enable_thinking: False}}"
    file.write_text(yaml.safe_dump(changed).replace("SPELLED", spelled))
    cluster.shoal("apply", file)
    assert json.loads(yaml.safe_load(cluster.shoal("export").stdout)["models"][name]["request_defaults"]) == {
        "max_tokens": 4000, "temperature": 0.6, "chat_template_kwargs": {"enable_thinking": False}}
    cluster.shoal("model set", name, "--request-defaults", "")
    assert cluster.engine("n1") == engine and "request_defaults" not in cluster.shoal("export").stdout


def test_a_conversation_continues_on_another_router(cluster):
    one, other = (client.responses for client in cluster.clients)
    asked = {"model": cluster.model_name, "max_output_tokens": 4, "temperature": 0}
    assert "shared folder" in cluster.shoal("tenant set", "default", "--store-responses", "30d").stderr
    assert "store_responses_s: 2592000" in cluster.shoal("export").stdout
    first = list(one.create(input=HELLO, stream=True, **asked))[-1].response
    whole = other.create(input=HELLO + first.output + HELLO, **asked)
    for fields in ({"previous_response_id": first.id, "input": HELLO},
                   {"input": [*HELLO, {"type": "item_reference", "id": first.output[0].id}, *HELLO]}):
        second = other.create(**fields, **asked)
        assert (second.output_text, second.usage.input_tokens) == (whole.output_text, whole.usage.input_tokens)
        assert other.input_tokens.count(model=cluster.model_name, **fields).input_tokens == whole.usage.input_tokens
    assert other.retrieve(first.id).to_dict() == first.to_dict()
    other.delete(first.id)
    with pytest.raises(openai.BadRequestError, match="shared --batches folder"):
        one.create(previous_response_id=first.id, input=HELLO, **asked)


def test_switching_off_deletes_responses_for_good(cluster):
    cluster.shoal("tenant set", "default", "--store-responses", "30d")
    stored = cluster.clients[0].responses.create(model=cluster.model_name, input=HELLO, max_output_tokens=1)
    assert cluster.clients[1].responses.retrieve(stored.id).id == stored.id
    for time in ("off", "30d"):
        cluster.shoal("tenant set", "default", "--store-responses", time)
    for client in cluster.clients:
        with pytest.raises(openai.NotFoundError):
            client.responses.retrieve(stored.id)


def test_end_users_are_named_only_where_the_operator_wants(cluster, tmp_path):
    def user_of(path, **fields):
        name = f"user-{len(names)}"
        names.append(name)
        cluster.clients[0].post(path, cast_to=object, body={"model": cluster.model_name, **fields}, options={"headers": {"x-request-id": name}})
        return json.loads(cluster.shoal("requests", name, "--json").stdout)[0].get("user")

    names, chat = [], {"messages": HELLO, "max_tokens": 1}
    cluster.shoal("price set", cluster.model_name, "--output", 1000)
    assert user_of("/chat/completions", user="Noether", **chat) is None
    cluster.shoal("tenant set", "default", "--log-users", "on")
    assert user_of("/chat/completions", user="Lovelace\nA", **chat) == "Lovelace\nA"
    assert user_of("/messages", metadata={"user_id": "x" + "é" * 200}, **chat) == "x" + "é" * 127
    assert user_of("/responses", safety_identifier="Lovelace", user="other", input="Hi", max_output_tokens=1) == "Lovelace"
    log = cluster.shoal("logs", "r1").stdout
    assert ' cost=0.001 user="Lovelace\\nA"\n' in log and "Noether" not in log
    cluster.shoal("debug", tmp_path / "report.tar.gz")
    with tarfile.open(tmp_path / "report.tar.gz") as report:
        texts = b"".join(report.extractfile(member).read() for member in report if member.isfile())
    assert b"user-3" in texts and b"Lovelace" not in texts and "Lovelace" not in str(cluster.metrics())
