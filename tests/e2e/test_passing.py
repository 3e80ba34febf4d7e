"""Requests that the server renders and parses (--pass). The servers are scripted, and no folder here has a tokenizer."""

import json
from concurrent.futures import ThreadPoolExecutor

import anthropic
import openai
import pytest
import yaml

from tests.e2e.cluster import wait_for
from tests.e2e.passing_cluster import Passing
from tests.e2e.scripted_cluster import HELLO, NODES
from tests.support.scripted_passing import call
from tests.support.scripted_server import TEXT
from tests.support.tiny_model import TinyModel

INPUT, OUTPUT = len("user: Count the fish."), len(TEXT.encode()) + 1
LEAST_INPUT = 3  # a token for every eight bytes
TOOLS = [{"type": "function", "function": {"name": "f", "parameters": {"type": "object"}}}]
GIF = "R0lGODlhAQABAAAA"


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    cluster = Passing(tmp_path_factory.mktemp("passing")).up()
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    cluster.claude = anthropic.Anthropic(base_url=cluster.url.removesuffix("/v1"), api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


@pytest.fixture
def cluster(started):
    started.script()
    return started


def text_of(chunks):
    return "".join(chunk.choices[0].delta.content or "" for chunk in chunks if chunk.choices)


def user(*content):
    return [{"role": "user", "content": content[0] if isinstance(content[0], str) else list(content)}]


def test_chats_are_billed_by_the_servers_counts(cluster):
    client = cluster.client_of("plain", "--tokens-total", "1M")
    whole = cluster.chat(client, n=2, logprobs=True)
    assert [choice.message.content for choice in whole.choices] == [TEXT] * 2
    assert (whole.usage.prompt_tokens, whole.usage.completion_tokens) == (INPUT, 2 * OUTPUT)
    assert "".join(entry.token for entry in whole.choices[1].logprobs.content) == TEXT
    assert text_of(cluster.chat(client, stream=True)) == TEXT
    cluster.await_bill("plain", requests=2, input_tokens=2 * INPUT, output_tokens=3 * OUTPUT)
    assert yaml.safe_load(cluster.shoal("export").stdout)["models"]["new"]["engine_args"] == ["--tool-call-parser=kimi_k3"]
    assert "--tool-call-parser" not in cluster.shoal("status").stdout
    assert cluster.client.models.retrieve("new").tools


def test_all_three_dialects_get_the_servers_calls_and_thoughts(cluster):
    choice, = cluster.chat(tools=TOOLS).choices
    assert (choice.finish_reason, choice.message.reasoning) == ("tool_calls", "hm")
    assert [(call.id, call.function.arguments) for call in choice.message.tool_calls] == [("functions.f:0", '{"a": 1}'), ("functions.f:1", "{}")]
    cluster.chat(messages=[*HELLO, choice.message, {"role": "tool", "tool_call_id": "functions.f:0", "content": "a result"}])
    earlier = cluster.bodies("a result")[0]["messages"][1]
    assert (earlier["reasoning"], earlier["tool_calls"][0]["function"]) == ("hm", {"name": "f", "arguments": '{"a": 1}'})
    with cluster.claude.messages.stream(model="new", messages=HELLO, max_tokens=9000, tools=[{"name": "f", "input_schema": {"type": "object"}}]) as stream:
        message = stream.get_final_message()
    assert [block.input for block in message.content if block.type == "tool_use"] == [{"a": 1}, {}]
    assert (message.stop_reason, message.usage.input_tokens, message.usage.output_tokens) == ("tool_use", INPUT, 30)
    response = cluster.client.responses.create(model="new", input="?", tools=[{"type": "function", "name": "f"}])
    assert [item.type for item in response.output] == ["reasoning", "function_call", "function_call"]
    assert cluster.claude.messages.count_tokens(model="new", messages=HELLO).input_tokens > 0


@pytest.mark.parametrize("late", [False, True])
def test_mixed_deltas_arrive_whole_in_all_dialects(cluster, late):
    cluster.script(late=late, deltas=[
        {"reasoning": "hm", "content": "So \ud83d"}, {"tool_calls": [{"index": 0, "id": "early"}]}, call(0, name="f"), call(1, name="f", arguments='{"b":'),
        {"content": "\n", **call(0, arguments='{"a": 1}')}, call(1, arguments="2}"), call(2, name="f")])
    expected = [("early", {"a": 1}), ("functions.f:1", {"b": 2}), ("functions.f:2", {})]
    chat = cluster.chat(tools=TOOLS)
    assert [(one.id, json.loads(one.function.arguments)) for one in chat.choices[0].message.tool_calls] == expected
    assert (chat.choices[0].message.content, chat.usage.completion_tokens_details.reasoning_tokens) == ("So \ufffd", 2)
    with cluster.claude.messages.stream(model="new", messages=HELLO, max_tokens=99, tools=[{"name": "f", "input_schema": {"type": "object"}}]) as stream:
        message = stream.get_final_message()
    assert [(block.id, block.input) for block in message.content if block.type == "tool_use"] == expected
    assert (message.stop_reason, message.usage.output_tokens) == ("tool_use", 21)
    with cluster.client.responses.stream(model="new", input="?", tools=[{"type": "function", "name": "f"}]) as stream:
        assert [(item.call_id, json.loads(item.arguments)) for item in stream.get_final_response().output if item.type == "function_call"] == expected


def test_a_call_that_breaks_off_keeps_the_servers_finish_reason(cluster):
    cluster.script(deltas=[call(0, name="f", arguments='{"a": ')])
    assert cluster.chat(tools=TOOLS).choices[0].finish_reason == "stop"


def test_a_failed_answer_ends_once_with_its_reason(cluster):
    cluster.script(deltas=[call(0, arguments='{"a": 1}')])
    with pytest.raises(openai.InternalServerError, match="a tool call has no name"):
        cluster.chat(tools=TOOLS, messages=user("nameless"))
    assert len(cluster.bodies("nameless")) == 1
    cluster.script(deltas=[{"content": "So"}, {"error": {"message": "the parser broke", "code": 500}}])
    with pytest.raises(openai.APIError, match="the parser broke"):
        list(cluster.chat(tools=TOOLS, stream=True))


def test_late_counts_delay_nothing_and_settle_the_bill(cluster):
    client = cluster.client_of("late", "--tokens-total", "1M")
    cluster.script(late=True)
    assert text_of(cluster.chat(client, stream=True)) == TEXT
    cluster.await_bill("late", requests=1, input_tokens=INPUT, output_tokens=OUTPUT)
    cluster.script(late=True, quick=7, step_s=60, tokenizes_no_chat=True)
    with cluster.chat(client, stream=True, timeout=20) as stream:
        next(chunk for chunk in stream if chunk.choices[0].delta.content.endswith(" "))
    cluster.await_bill("late", requests=2, input_tokens=INPUT + LEAST_INPUT, output_tokens=OUTPUT + TEXT.index(" ") + 1)  # an event has one character


def test_a_chat_whose_count_never_comes_is_counted_by_tokenize(cluster):
    client = cluster.client_of("tokenized", "--tokens-total", "1M")
    cluster.script(late=True)  # as the new server's probes find
    with cluster.serving(cluster.make("late"), "--pass=chat"):
        cluster.script(late=True, quick=7, step_s=60)
        with cluster.chat(client, model="late", stream=True, timeout=20) as stream:
            next(chunk for chunk in stream if chunk.choices[0].delta.content.endswith(" "))
        cluster.await_bill("tokenized", requests=1, input_tokens=INPUT)


def test_an_answer_without_a_count_is_billed_by_its_lower_bound(cluster):
    cluster.script(uncounted=True, tokenizes_no_chat=True)
    assert cluster.chat(cluster.client_of("uncounted")).choices[0].message.content == TEXT
    cluster.await_bill("uncounted", requests=1, input_tokens=LEAST_INPUT, output_tokens=len(TEXT))


def test_uncounted_events_of_several_tokens_overspend_nothing(cluster):
    cluster.script(late=True, deltas=[{"content": "abc"}] * 1000)
    chunks = list(cluster.chat(cluster.client_of("tight", "--tokens-total", 700), tools=TOOLS, stream=True))
    assert 250 < len(text_of(chunks)) <= 700 - INPUT and chunks[-1].choices[0].finish_reason == "length"


@pytest.mark.parametrize("refuses, expected", [
    ([], "system A, developer B, user C, system D"),
    (["developer", "late_system", "variables"], "system A\n\nB, user C, user D"),
    (["developer", "late_system", "repeated_user"], "system A\n\nB\n\nD, user C")])
def test_a_conversation_is_adapted_only_where_the_template_needs_it(cluster, refuses, expected):
    cluster.script(refuses=refuses)
    with cluster.serving(cluster.model, "--name=strict", "--pass=chat"):
        cluster.client.responses.create(model="strict", instructions="A", input=[
            {"role": "developer", "content": "B"}, {"role": "user", "content": "C"}, {"role": "system", "content": "D"}])
        assert ", ".join(f"{one['role']} {one['content']}" for one in cluster.bodies('"C"')[-1]["messages"]) == expected
        assert cluster.claude.messages.create(model="strict", messages=HELLO, max_tokens=999).content[0].text == TEXT
        assert "test request" not in cluster.shoal("status").stdout


def test_dialects_are_probed_with_their_clients_bodies(cluster):
    def last_bodies():
        return [{**body, "cache_salt": "", "priority": 0} for body in cluster.bodies('"system"')]

    cluster.script(refuses=["system"])
    with cluster.serving(cluster.model, "--name=picky", "--pass=chat"):
        assert cluster.chat(model="picky").choices[0].message.content == TEXT
        said = " ".join(cluster.shoal("status", check=False).stdout.split())
        assert "fails on /v1/chat/completions, /v1/responses, /v1/messages: vllm: The template takes no system." in said
        probes, question, usual = last_bodies()[-6:], user("a b c d e f g"), {"model": "picky", "temperature": 0}
        cluster.script()
        cluster.chat(messages=[{"role": "system", "content": "a"}, *question], max_tokens=1, **usual)
        cluster.post("/v1/responses", instructions="a", input=[{"role": "developer", "content": "a"}, *question], max_output_tokens=1, **usual)
        cluster.post("/v1/messages", system="a", messages=question, max_tokens=1, **usual)
        assert last_bodies()[-3:] == [probes[0], *probes[-2:]]


def test_a_limit_reaches_the_server_unless_it_exceeds_the_context(cluster):
    message = cluster.claude.messages.create(model="new", messages=user("long " * 300), max_tokens=2)
    assert (message.content[0].text, message.stop_reason, message.usage.output_tokens) == (TEXT[:2], "max_tokens", 2)
    assert cluster.bodies("long " * 300)[0]["max_tokens"] == 2
    context = cluster.client.models.retrieve("new").max_model_len
    message = cluster.claude.messages.create(model="new", messages=user("y" * (context - len("user: ") - 2)), max_tokens=50)
    assert (message.content[0].text, message.stop_reason) == (TEXT[:2], "model_context_window_exceeded")
    assert cluster.claude.messages.create(model="new", messages=HELLO, max_tokens=0).content == []
    with pytest.raises(openai.BadRequestError) as refusal:
        cluster.chat(messages=user("long " * 3000))
    assert refusal.value.code == "context_length_exceeded"


def test_the_body_has_only_what_shoal_allows(cluster):
    media = [{"type": "image_url", "image_url": {"url": "data:image/gif;base64," + GIF}},
             {"type": "input_audio", "input_audio": {"data": "AAAA", "format": "wav"}},
             {"type": "video_url", "video_url": {"url": "data:video/mp4;base64,BBBB"}}]
    messages = user({"type": "text", "text": "mine"}, *({**part, "uuid": "guess"} for part in media))
    for salt in "ab":
        cluster.chat(messages=messages, max_completion_tokens=3, temperature=0.5,
                     extra_body={"cache_salt": salt, "priority": -5, "kv_transfer_params": {"a": 1}, "novel": 1,
                                 "bad_words": ["no"], "seed": 7})
    first, second = cluster.bodies("mine")
    assert len({part.pop("uuid") for body in (first, second) for part in body["messages"][0]["content"][1:]}) == 6
    assert first.pop("cache_salt") not in ("a", second["cache_salt"]) and first.pop("priority") > 0
    assert first == {"messages": user({"type": "text", "text": "mine"}, *media), "max_tokens": 3, "temperature": 0.5, "bad_words": ["no"], "seed": 7, "stream": True,
                     "chat_template_kwargs": {"sign": 1}, "stream_options": {"include_usage": True, "continuous_usage_stats": True}}
    cluster.claude.messages.create(model="new", max_tokens=1, messages=user(
        {"type": "text", "text": "theirs"}, {"type": "image", "source": {"type": "base64", "media_type": "image/gif", "data": GIF}}))
    assert cluster.bodies("theirs")[0]["messages"][0]["content"][-1]["image_url"] == media[0]["image_url"]


@pytest.mark.parametrize("fields, words", [
    ({"messages": user({"type": "video_url", "video_url": {"url": "clip.mp4"}})}, "no inline data"),
    ({"messages": user({"type": "audio_url", "audio_url": {"url": "data://;base64,AA"}})}, "no inline data"),
    ({"messages": user({"type": "input_audio", "input_audio": {"data": "clip.wav", "format": "wav"}})}, "needs base64"),
    ({"response_format": {"type": "json_schema", "json_schema": {"name": "a", "schema": {"items": {"$ref": "other.json"}}}}}, "nothing is fetched"),
    ({"extra_body": {"structured_outputs": {"json": '{"$ref": "other.json"}'}}}, "nothing is fetched"),
    ({"extra_body": {"chat_template_kwargs": {"chat_template": "mine"}}}, "chat_template"),
    ({"extra_body": {"return_token_ids": True}}, "--pass")])
def test_what_can_not_be_passed_is_refused(cluster, fields, words):
    with pytest.raises(openai.BadRequestError, match=words):
        cluster.chat(**fields)


def test_other_endpoints_and_settings_name_the_way(cluster):
    for path, body in (("/v1/completions", {"prompt": "a"}), ("/tokenize", {"messages": HELLO}), ("/detokenize", {"tokens": [1]}), ("/classify", {"input": "a"})):
        with pytest.raises(openai.BadRequestError, match="use /v1/chat/completions"):
            cluster.post(path, model="new", **body)
    with pytest.raises(openai.BadRequestError, match="--pass"):
        cluster.client.get(cluster.url.removesuffix("/v1") + "/tokenizer_info?model=new", cast_to=object)
    for flags, words in ((["--pass=chat"], "needs --engine vllm"), (["--engine=vllm"], "use --pass"),
                         (["--engine=vllm", "--pass=chat", "--tool-calls=kimi"], "parser after --")):
        assert words in " ".join(cluster.shoal("model add", cluster.model, "--name=other", *flags, check=False).stderr.split())


@pytest.mark.parametrize("stream", [False, True])
def test_an_answer_stops_where_its_budget_ends(cluster, stream):
    tenant = f"poor{stream:d}"
    client = cluster.client_of(tenant, "--tokens-total", 600)
    with pytest.raises(openai.RateLimitError):  # the guess fits, and the server's count does not
        list(cluster.chat(client, messages=user("x" * 700), max_tokens=5, stream=stream))
    answer = cluster.chat(client, stream=stream, extra_body={"ignore_eos": True})
    chunks = list(answer) if stream else [answer]
    assert len((text_of(chunks) if stream else answer.choices[0].message.content).encode()) == 512
    assert chunks[-1].choices[0].finish_reason == "length"
    cluster.await_bill(tenant, requests=1, input_tokens=INPUT, output_tokens=512)


def test_llama_server_counts_in_its_own_way(cluster, tiny_model):
    with cluster.serving(tiny_model, "--pass=chat", "--name=llama", engine="llama.cpp"):
        answer = cluster.chat(model="llama")
        assert (answer.choices[0].message.content, answer.usage.prompt_tokens, answer.usage.completion_tokens) == (TEXT, INPUT, OUTPUT)
        with pytest.raises(openai.BadRequestError, match="min_tokens"):
            cluster.chat(model="llama", extra_body={"min_tokens": 3})
        thought = cluster.claude.messages.with_raw_response.create(
            model="llama", messages=HELLO, max_tokens=2000, thinking={"type": "enabled", "budget_tokens": 1024})
        assert thought.headers["x-shoal-ignored"] == "thinking.budget_tokens"


def test_a_reranker_is_passed_without_being_asked(cluster):
    with cluster.serving(cluster.make("ranker", "Qwen3ForSequenceClassification", id2label={0: "yes"})) as said:
        assert "as with --pass rerank" in said
        answer = cluster.post("/v1/rerank", model="ranker", query="a b", documents=["c", "b a", "a"], top_n=2)
        assert [(one["document"]["text"], one["relevance_score"]) for one in answer["results"]] == [("b a", 2), ("a", 1)]
        assert answer["usage"]["total_tokens"] == 14
        assert [one["score"] for one in cluster.post("/score", model="ranker", text_1=["a", "b c"], text_2=["b", "b c"])["data"]] == [0, 2]
        with pytest.raises(openai.BadRequestError, match="one for each"):
            cluster.post("/score", model="ranker", queries=["a", "b"], documents=["b"])


@pytest.mark.parametrize(("url", "body", "member", "score"), [
    ("/v1/rerank", {"query": "a b", "documents": ["b a"]}, "results", "relevance_score"),
    ("/v1/score", {"text_1": "a b", "text_2": "b a"}, "data", "score")])
def test_a_batch_reranks_and_scores(cluster, url, body, member, score):
    with cluster.serving(cluster.make("ranker", "Qwen3ForSequenceClassification", id2label={0: "yes"})):
        line = json.dumps({"custom_id": "one", "method": "POST", "url": url, "body": {"model": "ranker", **body}})
        file = cluster.client.files.create(file=("lines.jsonl", line.encode()), purpose="batch")
        batch = cluster.client.batches.create(input_file_id=file.id, endpoint=url, completion_window="24h")
        output = wait_for("its results", lambda: cluster.client.batches.retrieve(batch.id).output_file_id)
        assert json.loads(cluster.client.files.content(output).text)["response"]["body"][member][0][score] == 2


def test_classes_and_embeddings(cluster):
    with cluster.serving(cluster.make("judge", "DistilBertForSequenceClassification")):
        assert cluster.post("/classify", model="judge", input=["a", "b"])["data"][1] == {"index": 1, "label": "B", "probs": [0.25, 0.75], "num_classes": 2}
    with cluster.serving(cluster.model, "--name=vectors", "--pass=embeddings"):
        answer = cluster.client_of("many", "--tokens-total", "1M").embeddings.create(model="vectors", input=["ab", "c"] * 100)
        assert ([one.embedding for one in answer.data], answer.usage.prompt_tokens) == ([[6, 8, 0], [3, 4, 0]] * 100, 300)
        with pytest.raises(openai.BadRequestError, match="has at most 3"):
            cluster.client.embeddings.create(model="vectors", input="a", dimensions=4)


def test_transcriptions_are_priced_by_the_minute(cluster):
    def hear(file, **fields):
        return client.audio.transcriptions.create(model="ears", file=("a.wav", file), **fields)

    with cluster.serving(cluster.make("ears", "WhisperForConditionalGeneration")):
        cluster.shoal("price set", "ears", "--minute", "0.006")
        client = cluster.client_of("listener", "--total", "0.05")
        heard = hear(b"90 s" + bytes(6 << 20), language="fi", extra_body={"n": 9})
        assert (heard.text, heard.usage.seconds, set(cluster.bodies('"fi"')[0])) == ("Fish.", 90, {"file", "language", "response_format"})
        assert hear(b"90 s", response_format="srt") == "1\n00:00:00,000 --> 00:01:29,500\nFish.\n\n"
        for file, status in (b"900 s", 429), (b"noise", 400), (b"", 400), (bytes((25 << 20) + 1), 413):
            with pytest.raises(openai.APIStatusError) as refusal:
                hear(file)
            assert refusal.value.status_code == status
        with pytest.raises(openai.APIStatusError, match="multipart/form-data"):
            cluster.post("/v1/audio/transcriptions", model="ears")
        cluster.await_bill("listener", requests=2, amount=0.018)
        client = cluster.client
        assert hear(b"10800 s", response_format="srt").count(" --> ") == 10800
        with pytest.raises(openai.InternalServerError, match="can't be passed on"):
            hear(b"36000 s", response_format="srt")
        assert len(cluster.bodies("36000 s")) == 1


def test_a_new_model_takes_its_folders_limit_as_in_vllm(cluster, tmp_path):
    TinyModel().write_hf(tmp_path / "advised")
    (tmp_path / "advised/generation_config.json").write_text('{"max_new_tokens": 2, "presence_penalty": 1.5}')
    with cluster.serving(tmp_path / "advised", "--chat-template=deepseek-v4", '--request-defaults={"presence_penalty": 1}') as said:
        assert '{"max_tokens":2,"presence_penalty":1}' in said
        answer = cluster.client.chat.completions.with_raw_response.create(model="advised", messages=HELLO, reasoning_effort="max")
        assert answer.parse().usage.completion_tokens == 2 and "one level of reasoning effort" in answer.headers["x-shoal-warning"]
        with pytest.raises(openai.BadRequestError, match="--pass chat"):
            cluster.chat(model="advised", messages=user({"type": "input_audio", "input_audio": {"data": "AAAA", "format": "wav"}}))
    with cluster.serving(tmp_path / "advised", "--detach", "--", "--generation-config=vllm") as said:
        assert "max_tokens" not in said


@pytest.mark.parametrize("own, defaults", [(None, {"presence_penalty": 1.5}), ({"top_p": 0.5}, {"presence_penalty": 1.5, "top_p": 0.5})])
def test_a_fleet_files_new_model_takes_its_folders_defaults_too(cluster, tmp_path, own, defaults):
    TinyModel().write_hf(tmp_path / "advised")
    (tmp_path / "advised/generation_config.json").write_text('{"presence_penalty": 1.5}')
    file, before = tmp_path / "fleet.yaml", cluster.shoal("export").stdout
    model = {"path": str(tmp_path / "advised"), "engine": "vllm", "on": ["no=node"], **({"request_defaults": own} if own else {})}
    file.write_text(before.replace("models:\n", f"models:\n  advised: {json.dumps(model)}\n", 1))
    cluster.shoal("apply", file, "--detach", "--yes")
    try:
        assert json.loads(yaml.safe_load(cluster.shoal("export").stdout)["models"]["advised"]["request_defaults"]) == defaults
        cluster.shoal("plan", file, "--prune")
        file.write_text(json.dumps({"models": {"advised": {"request_defaults": None}}}))
        cluster.shoal("apply", file, "--detach")
        cluster.shoal("plan", file)
        assert "presence_penalty" not in cluster.shoal("export").stdout
    finally:
        cluster.shoal("model remove", "advised", "--yes")


def test_a_request_fails_over_until_its_client_has_a_byte(cluster):
    client = cluster.client_of("unlucky", "--tokens-total", "1M")
    cluster.whole()
    cluster.script(quick=7, step_s=60)
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(cluster.chat, client)
        engine = cluster.engine(cluster.busy_node())
        cluster.script()
        cluster.kill(engine)
        assert answer.result().choices[0].message.content == TEXT
    cluster.whole()
    cluster.script(quick=7, step_s=60)
    stream = cluster.chat(client, stream=True)
    next(chunk for chunk in stream if chunk.choices[0].delta.content.endswith(" "))
    cluster.kill(cluster.engine(cluster.busy_node()))
    with pytest.raises(openai.APIError, match="can't resume"):
        list(stream)
    cluster.await_bill("unlucky", requests=2, input_tokens=2 * INPUT, output_tokens=OUTPUT + 7)


@pytest.mark.parametrize("event", ["kill", pytest.param("drain", marks=pytest.mark.long)])
def test_a_stream_goes_on_elsewhere_if_its_server_has_proved_that_it_can(cluster, event):
    def begun():
        metrics = cluster.metrics()
        engines = ((node, one) for node in NODES for one in json.loads((cluster.folder / node / "agent.json").read_text())["engines"] if one["pid"])
        return next(((node, one["pid"]) for node, one in engines if metrics.get(f'shoal_replica_own_begun{{replica="{one["running"]["replica"]}"}}')), None)

    client = cluster.client_of(event, "--tokens-total", "1M")
    cluster.script(resumes=True)
    with cluster.serving(cluster.model, "--name", event, "--pass=chat", "--replicas=2"):
        cluster.script(resumes=True, quick=4 if event == "kill" else 2, step_s=60)  # inside a character, or after a word
        stream = cluster.chat(client, model=event, stream=True, timeout=30)
        assert text_of([next(stream) for _ in range(3)]) == TEXT[:2]
        node, engine = wait_for("its replica", begun)
        cluster.script(resumes=True)
        if event == "kill":
            cluster.kill(engine)
        else:
            cluster.shoal("node drain", node, "--detach", "--accept-loss")
        assert text_of(stream) == TEXT[2:]
        cluster.await_bill(event, requests=1, input_tokens=INPUT, output_tokens=OUTPUT)
        cluster.shoal("node undrain", node, check=False)


def test_streamed_flex_is_paused_and_keeps_its_text_and_its_bill(cluster):
    client = cluster.client_of("paused")
    cluster.script(resumes=True, slots=1)
    with cluster.serving(cluster.model, "--name=lent", "--pass=chat", "--", "--max-num-seqs=1"):
        cluster.script(resumes=True, slots=1, quick=2, step_s=0.5)  # the answer would take half a minute
        stream = cluster.chat(client, model="lent", messages=user("Count the eels."), service_tier="flex", stream=True, timeout=30)
        assert text_of([next(stream) for _ in range(3)]) == TEXT[:2]
        cluster.script(resumes=True, slots=1)
        assert cluster.chat(model="lent", timeout=30).choices[0].message.content == TEXT
        assert text_of(stream) == TEXT[2:] and "kv_transfer_params" in cluster.bodies("eels")[-1]
        cluster.await_bill("paused", requests=1, input_tokens=INPUT, cached_tokens=0, output_tokens=OUTPUT)


def test_a_chat_whose_client_leaves_keeps_its_cached_tokens(cluster):
    client, chat = cluster.client_of("leaving"), user("Many fish. " * 100)
    length = cluster.chat(client, messages=chat, max_tokens=1).usage.prompt_tokens
    cluster.script(quick=2, step_s=60)
    with cluster.chat(client, messages=chat, stream=True) as stream:
        next(chunk for chunk in stream if chunk.choices[0].delta.content)

    def row():
        rows = json.loads(cluster.shoal("cost", "--by", "tenant", "-o", "json", "--since", "1d").stdout)["rows"]
        return next((row for row in rows if row["tenant"] == "leaving" and row["cached_tokens"]), None)

    assert 0.9 * length < wait_for("the bill", row, timeout=10)["cached_tokens"] < length


@pytest.mark.long
def test_conversations_find_their_caches(cluster):
    cluster.whole()
    chats = [user(f"{number} fish. " * 180) for number in range(8)]
    with ThreadPoolExecutor(len(chats)) as pool:
        list(pool.map(lambda chat: cluster.chat(messages=chat), chats))
    for chat in chats:
        assert cluster.chat(messages=[*chat, {"role": "assistant", "content": "So?"}, *HELLO]).usage.prompt_tokens_details.cached_tokens >= 1440


@pytest.mark.long
def test_a_drain_waits_for_a_stream(cluster):
    cluster.whole()
    cluster.script(step_s=0.1)
    stream, node = cluster.chat(stream=True), cluster.busy_node()
    cluster.shoal("node drain", node, "--detach", "--accept-loss")
    assert text_of(stream) == TEXT
    cluster.shoal("node undrain", node)


@pytest.mark.long
def test_a_drain_waits_no_longer_than_its_deadline(cluster):
    cluster.whole()
    cluster.script(step_s=1)  # the answer would take over a minute
    stream, node = cluster.chat(stream=True), cluster.busy_node()
    cluster.shoal("node drain", node, "--detach", "--accept-loss", "--deadline=2s")
    with pytest.raises(openai.APIError) as lost:
        text_of(stream)
    assert lost.value.code == "stream_interrupted"
    cluster.shoal("node undrain", node)


@pytest.mark.long
def test_flex_begins_again_for_a_higher_tier_only_if_it_has_delivered_nothing(cluster):
    cluster.script(slots=1, quick=2, step_s=0.1)
    with cluster.serving(cluster.model, "--name=one", "--pass=chat", "--", "--max-num-seqs=1"), ThreadPoolExecutor() as pool:
        stream = cluster.chat(model="one", service_tier="flex", stream=True)
        cluster.chat(model="one", max_tokens=1)
        assert text_of(stream) == TEXT
        flex = pool.submit(cluster.chat, model="one", messages=user("patient"), service_tier="flex")
        wait_for("its first token", lambda: cluster.metrics().get('shoal_replica_own_begun{replica="one/1"}'))
        cluster.chat(model="one", max_tokens=1)
        assert (flex.result().choices[0].message.content, flex.result().usage.completion_tokens) == (TEXT, OUTPUT)
        assert len(cluster.bodies("patient")) >= 2


@pytest.mark.long
def test_streamed_flex_leaves_a_slot_free_while_a_higher_tier_is_active(cluster):
    def flex():
        return text_of(cluster.chat(model="few", messages=user("modest"), service_tier="flex", stream=True))

    cluster.script(slots=3, quick=2, step_s=0.1)
    with cluster.serving(cluster.model, "--name=few", "--pass=chat", "--", "--max-num-seqs=3"), ThreadPoolExecutor() as pool:
        cluster.chat(model="few", max_tokens=1)
        answers = [pool.submit(flex) for _ in range(3)]
        wait_for("two streams", lambda: cluster.metrics().get('shoal_replica_own_begun{replica="few/1"}', 0) >= 2)
        cluster.chat(model="few", max_tokens=5)
        assert len(cluster.bodies("modest")) == 2
        cluster.script()
        assert [answer.result() for answer in answers] == [TEXT] * 3


@pytest.mark.long
@pytest.mark.parametrize("task, path, body", [("chat", "/v1/chat/completions", {"messages": HELLO}), ("score", "/score", {"queries": "a", "documents": "a"})])
def test_a_woken_server_must_answer_a_request_of_its_task_as_before(cluster, task, path, body):
    def ask():
        answer = cluster.post(path, model=task, **body)
        return answer.get("choices") or answer["data"]

    def rest():
        cluster.shoal("model rest", task)
        return wait_for("its sleep", lambda: [one["pid"] for one in cluster.status()["warm"] if one["model"] == task])

    with cluster.serving(cluster.model, "--name", task, "--pass", task, "--replicas=0..1", "--keep-warm=1h"):
        answer, pids = ask(), rest()
        assert (ask(), rest()) == (answer, pids)
        cluster.script(today="Friday")  # the chat template prints it, which changes the answers
        answer = ask()
        assert rest() == pids
        cluster.script(today="Friday", waking="damaged")
        assert ask() == answer and rest() != pids
