"""Whether the official SDKs accept an answer."""

import functools
from typing import Any

import anthropic
import httpx2
import openai
import pydantic
from openai.types.chat import ChatCompletion, ChatCompletionChunk
from openai.types.responses import Response, ResponseStreamEvent

from tests.conformance.answers import Answer

WHOLE = {"chat": ChatCompletion, "responses": Response, "messages": anthropic.types.Message}
EVENTS = {"chat": ChatCompletionChunk, "responses": ResponseStreamEvent, "messages": anthropic.types.RawMessageStreamEvent}


@functools.cache
def adapter_of(dialect: str, is_streamed: bool) -> Any:
    return pydantic.TypeAdapter((EVENTS if is_streamed else WHOLE)[dialect])


def assembled(answer: Answer) -> Answer:
    """What the SDK's helper for streams makes of the answer's bytes."""
    transport = httpx2.MockTransport(lambda _: httpx2.Response(200, content=answer.raw, headers={"Content-Type": "text/event-stream"}))
    options: Any = {"api_key": "none", "base_url": "http://127.0.0.1", "http_client": httpx2.Client(transport=transport, trust_env=False)}
    if answer.dialect == "messages":
        with anthropic.Anthropic(**options).messages.stream(model="m", messages=[], max_tokens=1) as stream:
            final = stream.get_final_message()
    elif answer.dialect == "responses":
        with openai.OpenAI(**options).responses.stream(model="m", input="") as stream:
            final = list(stream)[-1].response
    else:
        with openai.OpenAI(**options).chat.completions.stream(model="m", messages=[]) as stream:
            final = stream.until_done().current_completion_snapshot
    return Answer(answer.dialect, False).read([final.to_json(warnings=False).encode()])


def objection(answer: Answer, assembles: bool) -> str:
    """Empty if each event has the SDK's type. With `assembles`, which is slow, the SDK must also put a stream together as we did."""
    try:
        for event in answer.events:
            if event.get("type") != "ping":
                adapter_of(answer.dialect, answer.is_streamed).validate_python(event)
    except pydantic.ValidationError as problem:
        return str(problem)[:600]
    ours = answer.aspects()
    if not (assembles and answer.is_streamed) or not all(isinstance(arguments, dict) for _, arguments in ours["calls"]):
        return ""
    try:
        theirs = assembled(answer).aspects()
    except Exception as problem:  # the SDKs raise many kinds
        return repr(problem)
    return "".join(f"the SDK assembles the {name} as {theirs[name]!r}" for name in ("thoughts", "text", "calls") if theirs[name] != ours[name])
