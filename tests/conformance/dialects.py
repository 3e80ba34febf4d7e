"""Writes a chat request as one of the Responses or Messages API, as their SDKs would. Where there are two ways, the dice choose."""

import copy
import itertools
import json
import random
from typing import Any

Json = dict[str, Any]

PATHS = {"chat": "/v1/chat/completions", "responses": "/v1/responses", "messages": "/v1/messages"}
PREFILL = {"continue_final_message": True, "add_generation_prompt": False}
THINKING = [{"type": "enabled", "budget_tokens": 1024}, {"type": "adaptive"}, {"type": "disabled"}]


def items_of(message: Json) -> list[Json]:
    role, content = message["role"], message["content"]
    if isinstance(content, list):
        content = [part | {"type": "input_text"} for part in content]
    if role == "tool":
        return [{"type": "function_call_output", "call_id": message["tool_call_id"], "output": content}]
    items = []
    if thoughts := message.get("reasoning_content"):
        items.append({"type": "reasoning", "id": "rs_1", "summary": [], "content": [{"type": "reasoning_text", "text": thoughts}]})
    if content:
        items.append({"type": "message", "role": role, "content": content})
    return items + [{"type": "function_call", "call_id": call["id"], **call["function"]} for call in message.get("tool_calls", [])]


def as_responses(chat: Json, dice: random.Random) -> Json:
    body = dict(chat)
    messages = list(body.pop("messages"))
    if messages[0]["role"] == "system" and isinstance(messages[0]["content"], str) and dice.random() < 0.7:
        body["instructions"] = messages.pop(0)["content"]
    is_bare = len(messages) == 1 and isinstance(messages[0]["content"], str) and dice.random() < 0.5
    body["input"] = messages[0]["content"] if is_bare else [item for message in messages for item in items_of(message)]
    if "tools" in body:
        body["tools"] = [{"type": "function", **tool["function"]} for tool in body["tools"]]
    if isinstance(body.get("tool_choice"), dict):
        body["tool_choice"] = {"type": "function", **body["tool_choice"]["function"]}
    if form := body.pop("response_format", None):
        body["text"] = {"format": {"type": form["type"], **form.get("json_schema", {})}}
    if effort := body.pop("reasoning_effort", None):
        body["reasoning"] = {"effort": effort}
    if limit := body.pop("max_tokens", None):
        body["max_output_tokens"] = limit
    return body


def in_blocks(message: Json) -> Json:
    if message["role"] == "tool":
        return {"role": "user", "content": [{"type": "tool_result", "tool_use_id": message["tool_call_id"], "content": message["content"]}]}
    if message.keys() == {"role", "content"}:
        return message
    blocks = []
    if thoughts := message.get("reasoning_content"):
        blocks.append({"type": "thinking", "thinking": thoughts, "signature": ""})
    if message["content"]:
        blocks.append({"type": "text", "text": message["content"]})
    blocks += [{"type": "tool_use", "id": call["id"], "name": call["function"]["name"], "input": json.loads(call["function"]["arguments"])}
               for call in message.get("tool_calls", [])]
    return {"role": "assistant", "content": blocks}


def as_messages(chat: Json, dice: random.Random) -> Json:
    body: Json = chat | {"messages": list(map(in_blocks, chat["messages"]))}
    if body["messages"][0]["role"] == "system":
        body["system"] = body["messages"].pop(0)["content"]
    if "tools" in body:
        body["tools"] = [{key.replace("parameters", "input_schema"): value for key, value in tool["function"].items()} for tool in body["tools"]]
    if choice := body.get("tool_choice"):
        body["tool_choice"] = {"type": "tool", **choice["function"]} if isinstance(choice, dict) else {"type": choice.replace("required", "any")}
    if (is_parallel := body.pop("parallel_tool_calls", None)) is not None and choice != "none":
        body.setdefault("tool_choice", {"type": "auto"})["disable_parallel_tool_use"] = not is_parallel
    if form := body.pop("response_format", None):
        body["output_config"] = {"format": {"type": "json_schema", "schema": form["json_schema"]["schema"]}}
    if effort := body.pop("reasoning_effort", None):
        body.setdefault("output_config", {})["effort"] = effort
    if "stop" in body:
        body["stop_sequences"] = body.pop("stop")
    if dice.random() < 0.7:
        body["thinking"] = dice.choice(THINKING)
        if "budget_tokens" in body["thinking"]:  # the API wants a limit above the budget
            chat["max_tokens"] = body["max_tokens"] = 1400
    return body


def joined(messages: list[Json]) -> Json:
    """Several messages of one role as one."""
    parts = [part for one in messages if (content := one["content"])
             for part in (content if isinstance(content, list) else [{"type": "text", "text": content}])]
    more = {"reasoning_content": "".join(one.get("reasoning_content", "") for one in messages),
            "tool_calls": [call for one in messages for call in one.get("tool_calls", [])]}
    return {"role": messages[0]["role"], "content": parts, **{name: value for name, value in more.items() if value}}


def implied_by_responses(chat: Json) -> Json:
    """Calls are items of their own in Responses, so they belong to an assistant's message that comes right before them."""
    messages: list[Json] = []
    for message in chat["messages"]:
        if messages and messages[-1]["role"] == "assistant" and items_of(message)[0]["type"] == "function_call":
            message = joined([messages.pop(), message])
        messages.append(message)
    return chat | {"messages": messages}


def implied_by_messages(chat: Json, thinks: bool) -> Json:
    """In Anthropic's API, messages of one role in a row are one turn, a final turn of the assistant is continued, and thinking is off
    unless it is asked for. The API leaves open how arguments and tools are spelled, and this follows shoal."""
    chat = copy.deepcopy(chat)
    for call in (call["function"] for message in chat["messages"] for call in message.get("tool_calls", [])):
        call["arguments"] = json.dumps(json.loads(call["arguments"]), ensure_ascii=False, separators=(",", ":"))
    for tool in chat.get("tools", []):
        tool["function"] = {key: tool["function"][key] for key in ("name", "strict", "description", "parameters") if key in tool["function"]}
    runs = [list(run) for _, run in itertools.groupby(chat["messages"], lambda one: one.get("tool_call_id", one["role"]))]
    messages = [joined(run) if len(run) > 1 else run[0] for run in runs]
    prefill = PREFILL if messages[-1]["role"] == "assistant" and "tool_calls" not in messages[-1] else {}
    return chat | prefill | {"messages": messages, "chat_template_kwargs": {"enable_thinking": thinks, **chat.get("chat_template_kwargs", {})}}


def adapted(chat: Json, is_strict: bool) -> Json:
    """The chat with roles that the template takes, as docs/reference/conversations.md describes."""
    def role_of(index: int, role: str) -> str:
        if role not in ("system", "developer"):
            return role
        return "user" if is_strict and index > 0 else "system"

    return chat | {"messages": [message | {"role": role_of(index, message["role"])} for index, message in enumerate(chat["messages"])]}


TRANSLATIONS = {"chat": lambda chat, _: chat, "responses": as_responses, "messages": as_messages}
