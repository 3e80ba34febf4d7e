"""Tools, scripted answers and images for the tests of each API dialect."""

import base64
import http.client
import json

from tests.e2e.fleet import KEYS

CALC = {"type": "function", "function": {
    "name": "calc", "description": "Calculates",
    "parameters": {"type": "object", "properties": {"e": {"type": "string", "maxLength": 8}}, "required": ["e"],
                   "additionalProperties": False}}}
ASK = {"role": "user", "content": "2+2?"}
SCRIPTS = {
    "A": '<think>\nThe weather, then.\n</think>\n\nLet me look.\n<tool_call>\n{"name": "get_weather", "arguments": '
         '{"city": "Z\u00fcrich \U0001f41f", "days": [1, 2]}}\n</tool_call>\n<tool_call>\n{"name": "get_time", "arguments": '
         '{}}\n</tool_call>',
    "B": '[TOOL_CALLS][{"name": "get_time", "arguments": {"zone": "UTC"}}]',
    "C": '{"name": "get_time", "parameters": {"zone": "CET"}}',
    "D": '<tool_call> is what I would write, {"name": "x"} and so on.',
    "E": "It is 12 o'clock.",
}
# The last message's first character decides; the marks tell the formats.
TEMPLATE = (
    "{#- <tool_call> </think> #}{% for m in messages %}{% if m.role == 'tool' %}R{{ m.content }}{% elif m.tool_calls %}"
    "{% for c in m.tool_calls %}{{ c.function.name }}({% for k, v in c.function.arguments.items() %}{{ k }}={{ v }}"
    "{% endfor %}){% endfor %}{% else %}{{ m.content }}{% endif %}|{% endfor %}"
    "{% for t in tools or [] %}{{ t.function.name }},{% endfor %}{{ messages[-1].content[0] }}"
)
WEATHER = {"city": "Z\u00fcrich \U0001f41f", "days": [1, 2]}


def send(fleet, method, path, body=None, **headers):
    """(status, headers, body) of one request, without any client's help."""
    connection = http.client.HTTPConnection("127.0.0.1", fleet.router_port, timeout=60)
    connection.request(method, path, None if body is None else json.dumps(body),
                       {"Authorization": f"Bearer {KEYS['default']}", "Content-Type": "application/json", **headers})
    answer = connection.getresponse()
    return answer.status, answer.headers, answer.read()


def url(image):
    return image if isinstance(image, str) else "data:image/png;base64," + base64.b64encode(image).decode()


def part(image):
    return {"type": "image_url", "image_url": {"url": url(image), "detail": "auto"}}


def block(image):
    return {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": base64.b64encode(image).decode()}}
