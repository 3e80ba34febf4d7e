"""A client that reads server-sent events, and comes back for the rest when its connection breaks."""

import http.client
import json
import re
import urllib.parse
from collections.abc import Iterator
from typing import Any, NamedTuple

BROKEN = (OSError, http.client.HTTPException)
# What is another's with each request: ids, times, how much of the prompt was cached, and what was drafted.
OTHERS = [(re.compile(r"[0-9a-f]{20,}"), "ID"), (re.compile(r'"(created|created_at|completed_at)":\d+'), '"created":0'),
          (re.compile(r'"(cached_tokens|cache_read_input_tokens|input_tokens)":\d+'), '"cached":0'),
          (re.compile(r',"(accepted|rejected)_draft_tokens":\d+'), "")]


class Event(NamedTuple):
    id: str | None
    data: str


def open_stream(url: str, key: str, path: str, body: dict[str, Any] | None = None,
                last: str | None = None) -> http.client.HTTPResponse:
    """POSTs the body, or GETs without one."""
    parts = urllib.parse.urlsplit(url)
    assert parts.hostname is not None
    kind = http.client.HTTPSConnection if parts.scheme == "https" else http.client.HTTPConnection
    connection = kind(parts.hostname, parts.port, timeout=120)
    headers = {"Authorization": f"Bearer {key}", "x-shoal-event-ids": "1"}
    if last is not None:
        headers["Last-Event-ID"] = last
    if body is None:
        connection.request("GET", parts.path + path, headers=headers)
    else:
        connection.request("POST", parts.path + path, json.dumps(body), {**headers, "Content-Type": "application/json"})
    return connection.getresponse()


def events_of(response: http.client.HTTPResponse) -> Iterator[Event]:
    """Whole events, until the stream ends or breaks."""
    assert response.status == 200, response.read()
    fields: dict[str, str] = {}
    while True:
        try:
            line = response.readline().decode()
        except BROKEN:
            return
        if not line.endswith("\n"):
            return
        if line == "\n":
            yield Event(fields.get("id"), fields["data"])
            fields = {}
        else:
            name, _, value = line.rstrip("\n").partition(": ")
            fields[name] = value


def come_back(url: str, key: str, stream: str, had: list[Event]) -> list[Event]:
    """The rest, from another router, behind the last event that has an id."""
    last = next((event.id for event in reversed(had) if event.id is not None), None)
    return list(events_of(open_stream(url, key, f"/streams/{stream}", last=last)))


def said(events: list[Event]) -> dict[int, list[str]]:
    """What they say, but for what is another's with each request; of several answers one behind the other."""
    choices: dict[int, list[str]] = {}
    for event in events:
        told = json.loads(event.data) if event.data != "[DONE]" else {}
        text = event.data
        for pattern, neutral in OTHERS:
            text = pattern.sub(neutral, text)
        choices.setdefault(told["choices"][0]["index"] if told.get("choices") else -1, []).append(text)
    return choices


def is_last(event: Event) -> bool:
    return event.data == "[DONE]" or '"type":"message_stop"' in event.data
