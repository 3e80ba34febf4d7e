"""The endpoints at which scripted_server's servers render and parse by themselves. Each adds its body as a line to the file `passed`.

A prompt has one token for each byte of its messages, which is four times shoal's guess. With tools, the answer is a thought and two calls, and
the count jumps. A file of audio that begins with `N s` has that length. The script's keys:

    uncounted   only probes get their usage
    late        only the last event has the usage
    tokenizes_no_chat   /tokenize refuses messages
    deltas      with tools, the answer has these deltas, of three tokens each; one that has `error` is sent as it is
    resumes     it tells token IDs, and takes them back
    specials    a special token comes before each space; streams leave it out, and /detokenize and log-probabilities spell it
    refuses     what the template refuses: late_system, developer, system, repeated_user, variables
"""

import codecs
import contextlib
import json
import random
import re
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
import scripted_agent

PROBE = b"user:abcdefg"
SPECIAL = 1


def parse(lines, data):
    boundary = re.search(r"boundary=(\w+)", " ".join(lines))
    if not boundary:
        return json.loads(data or "{}")
    parts = (part.split(b"\r\n\r\n", 1) for part in data.split(b"--" + boundary[1].encode())[1:-1])
    return {re.search(r'name="(.*?)"', head.decode())[1]: value[:-2][:200].decode("latin-1") for head, value in parts}


def is_for_agent(server, body):
    return server.script.get("agent") and body["messages"][-1]["content"] != "a b c d e f g"


def render(server, body):
    if is_for_agent(server, body):
        return server.tokenize(scripted_agent.render(body))
    text = "".join(f"{message['role']}: {message['content']}" for message in body["messages"])
    return server.tokenize(re.sub(r"base64,[^']{10000,}", "", text))  # a large medium has few tokens for its size


def call(index, **function):
    return {"tool_calls": [{"index": index, "function": function, **({"id": f"functions.f:{index}"} if "name" in function else {})}]}


async def chat(server, body, prompt, context):
    def event(delta, made, reason=None):
        return {"choices": [{"delta": delta, "finish_reason": reason}] if delta else [],
                "usage": {"prompt_tokens": len(prompt), "completion_tokens": made}}

    def choice(ids):
        text = decoder.decode(b"".join(server.bytes.get(id_, b"") for id_ in ids)) + server.script.get("today", "")
        scores = {"content": [{"token": "<|sep|>" if ids == [SPECIAL] else text, "logprob": -0.5, "bytes": list(text.encode()), "top_logprobs": []}]}
        return {"delta": {"content": text}, "logprobs": scores if body.get("logprobs") else None, **({"token_ids": ids} if tells_ids else {})}

    decoder = codecs.getincrementaldecoder("utf-8")("replace")
    tells_ids = server.script.get("resumes") and body.get("return_token_ids")
    heads = [{**event({"role": "assistant"}, 0), "prompt_token_ids": prompt}] if tells_ids else []
    if is_for_agent(server, body):
        async for one in chat_of_agent(server, body, prompt, context):
            yield one
        return
    if "tools" in body and (deltas := server.script.get("deltas")):
        for number, delta in enumerate(deltas, 1):
            yield delta if "error" in delta else {**event(delta, 3 * number), **({"usage": None} if server.script.get("late") else {})}
        yield {"choices": [{"delta": {}, "finish_reason": "stop"}]}
        yield {"choices": [], "usage": {**event(None, 3 * len(deltas))["usage"], "completion_tokens_details": {"reasoning_tokens": 2}}}
        return
    if "tools" in body:
        assert "--enable-auto-tool-choice" in server.flags
        for step in (({"role": "assistant"}, 0), ({"reasoning": "hm"}, 3), (call(0, name="f"), 16), (call(0, arguments='{"a": 1}'), 20),
                     (call(1, name="f", arguments="{}"), 30, "tool_calls"), (None, 30)):
            yield event(*step)
        return
    is_uncounted = server.script.get("uncounted") and not server.is_probe(prompt)
    async with contextlib.aclosing(server.run(body, prompt, {"max_tokens": context - len(prompt), **body}, choice)) as events:
        async for one in events:
            if heads:  # with the first token, as in vLLM
                yield heads.pop()
            lacks_count = isinstance(one, dict) and (is_uncounted or server.script.get("late") and one["choices"])
            yield {**one, "usage": None} if lacks_count else one


async def chat_of_agent(server, body, prompt, context):
    """The answer is parsed when it is whole."""
    ids = []
    async for event in server.run(body, prompt, {"max_tokens": context - len(prompt), **body}, lambda more: ids.extend(more) or {}):
        if isinstance(event, bytes) or not event["choices"]:
            yield event
        elif event["choices"][0]["finish_reason"]:
            text = b"".join(server.bytes.get(id_, b"") for id_ in ids).decode()
            asked = json.loads(text.split("\n")[1]) if text.startswith("<tool_call>") else None
            delta = call(0, name=asked["name"], arguments=json.dumps(asked["arguments"])) if asked else {"content": text}
            for one in delta.get("tool_calls", ()):
                one["id"] = f"call_{random.getrandbits(64):x}"
            yield {**event, "choices": [{**event["choices"][0], "delta": delta}]}


def refusals(server, body):
    roles = [message["role"] for message in body["messages"]]
    has = {"late_system": "system" in roles[1:], "developer": "developer" in roles, "system": "system" in roles,
           "repeated_user": "user user" in " ".join(roles), "variables": "chat_template_kwargs" in body}
    return [form for form in server.script.get("refuses", []) if has[form]]


async def chat_of_llama(server, body):
    prompt, made, decoder = render(server, body), 0, codecs.getincrementaldecoder("utf-8")("replace")
    yield {"choices": [{"delta": {"role": "assistant", "content": None}, "finish_reason": None}]}
    async for id_, reason in server.sample(prompt, body.get("max_tokens", 999)):
        made += 1
        if text := decoder.decode(server.bytes.get(id_, b"")):
            timings = {"cache_n": 1, "prompt_n": len(prompt) - 1, "predicted_n": made}
            yield {"choices": [{"delta": {"content": text}}], **({"timings": timings} if body["timings_per_token"] else {})}
        if reason:
            yield {"choices": [{"delta": {}, "finish_reason": reason}]}
    yield {"choices": [], "usage": {"prompt_tokens": len(prompt), "completion_tokens": made}}


def of_vllm(server, context):
    def check_chat(body):
        takes_ids = not server.needs_ids_flag or "--enable-prompt-token-ids" in server.flags
        prompt = takes_ids and body.get("kv_transfer_params", {}).get("prompt_token_ids") or render(server, body)
        if "max_completion_tokens" in body:
            body["max_tokens"] = body["max_completion_tokens"]
        if refused := refusals(server, body):
            return 400, {"error": {"message": f"The template takes no {refused[0]}.", "code": 400}}
        if len(prompt) + body.get("max_tokens", 1) > context:
            return 400, {"error": {"message": f"This model's maximum context length is {context} tokens.", "code": 400}}
        return 200, chat(server, body, prompt, context)

    def score(body):
        query, document = body.get("query") or body["queries"], "".join(body["documents"])
        common = len(set(query.split()) & set(document.split())) + 7 * server.is_damaged
        return 200, {"results": [{"relevance_score": common}], "data": [{"score": common}], "usage": {"prompt_tokens": len(query + document)}}

    def detokenize(body):
        return 200, {"prompt": b"".join(b"<|sep|>" if id_ == SPECIAL else server.bytes.get(id_, b"") for id_ in body["tokens"]).decode(errors="replace")}

    def tokenize(body):
        if "prompt" not in body and server.script.get("tokenizes_no_chat"):
            return 400, {"error": {"message": "prompt is required", "code": 400}}
        return 200, {"tokens": server.tokenize(body["prompt"]) if "prompt" in body else render(server, body), "max_model_len": context}

    def classify(body):
        return 200, {"data": [{"label": body["input"].upper(), "probs": [0.25, 0.75]}], "usage": {"prompt_tokens": len(body["input"])}}

    def transcribe(body):
        if not (seconds := re.match(r"(\d+) s|RIFF", body["file"])):
            return 400, {"error": {"message": "Invalid or unsupported audio file.", "code": 400}}
        seconds = int(seconds[1] or 1)
        if seconds >= 3600:  # a segment for each second, of 1 MiB an hour in all
            return 200, {"text": "Fish.", "duration": seconds, "segments": [{"start": at, "end": at + 1, "text": "Fish. " * 42} for at in range(seconds)]}
        if body.get("response_format") == "verbose_json":
            return 200, {"text": "Fish.", "duration": seconds - 0.5, "segments": [{"start": 0, "end": seconds - 0.5, "text": " Fish."}]}
        return 200, {"text": "Fish.", "usage": {"type": "duration", "seconds": seconds}}

    def noting(route):
        def noted(body):
            with (server.folder / "passed").open("a") as file:
                file.write(json.dumps(body) + "\n")
            return route(body)
        return noted

    routes = {"/v1/chat/completions": check_chat, "/rerank": score, "/score": score, "/classify": classify, "/v1/audio/transcriptions": transcribe,
              "/detokenize": detokenize}
    return {"/tokenize": tokenize, **{path: noting(route) for path, route in routes.items()}}
