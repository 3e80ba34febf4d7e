"""The model of a coding agent, for scripted_server with the script's key `agent`.

It runs STEPS commands, one in each turn, and gives a sub-agent a task on the way. It knows how far it is only from its prompt, so a
conversation that loses its summary, a result or the task never ends well. A stream of it can be resumed. Each prompt adds a line to the
file `turns`."""

import json
import re
from pathlib import Path
from typing import Any

STEPS, DELEGATES_AT = 40, 20
TASK, SUBTASK, REPORT, END = "Work through the steps.", "Count the herons.", "There are 7 herons.", "All steps are done."
ANSWERS = "<|assistant|>"
TEMPLATE = ("{{ tools | tojson }}{% for m in messages %}<|{{ m.role }}|>{{ m.content or '' }}{% for c in m.tool_calls or [] %}<tool_call>\n"
            '{"name": "{{ c.function.name }}", "arguments": {{ c.function.arguments | tojson }}}\n</tool_call>{% endfor %}{% endfor %}'
            "{% if add_generation_prompt %}" + ANSWERS + "{% endif %}")


def render(body: dict[str, Any]) -> str:
    """What a server makes of a passed chat."""
    def text_of(message: dict[str, Any]) -> str:
        content = message.get("content") or ""
        calls = "".join(call(one["function"]["name"], **json.loads(one["function"]["arguments"])) for one in message.get("tool_calls", ()))
        return (content if isinstance(content, str) else "\n".join(part["text"] for part in content)) + calls

    return json.dumps(body.get("tools")) + "".join(f"<|{one['role']}|>{text_of(one)}" for one in body["messages"]) + ANSWERS


def call(name: str, /, **arguments: object) -> str:
    return f"<tool_call>\n{json.dumps({'name': name, 'arguments': arguments})}\n</tool_call>"


def tool(prompt: str, *endings: str) -> str:
    return next(name for name in re.findall(r'"name": ?"(\w+)"', prompt) if name.endswith(endings))


def delegate(prompt: str) -> str:
    if '"exec_command"' not in prompt:
        return call("Agent", description="Count", prompt=SUBTASK, subagent_type="general-purpose", run_in_background=False)
    if SUBTASK not in prompt:
        named = {"task_name": "count", "fork_turns": "none"} if "task_name" in prompt else {}
        return call(tool(prompt, "spawn_agent"), message=SUBTASK, **named)
    ids = re.findall(r'"agent_id": ?"([\w-]+)"', prompt)
    return call(tool(prompt, "wait_agent"), timeout_ms=60000, **({"targets": ids[-1:]} if ids else {}))


def decide(prompt: str) -> tuple[str, str]:
    """The kind of the turn, and the whole answer."""
    last = prompt.rpartition(ANSWERS)[2]
    step = max(map(int, re.findall(r"STEP-(\d+)-DONE", prompt)), default=0)
    if re.search("summarize this conversation|CHECKPOINT COMPACTION|detailed summary of", last):
        return "summary", f"<summary>{TASK} STEP-{step}-DONE. {REPORT * (REPORT in prompt)}</summary>"
    if TASK not in prompt:
        return ("sub-agent", REPORT) if SUBTASK in last else ("other", "Hello.")
    if step >= DELEGATES_AT and REPORT not in prompt:
        return "turn", delegate(prompt)
    if step == STEPS:
        return "turn", END
    command = f"printf 'STEP-%d-DONE %02500d' {step + 1} 0"
    return "turn", call("exec_command", cmd=command, login=False) if '"exec_command"' in prompt else call("Bash", command=command)


def answer(said: str) -> str:
    prompt, _, begun = said.rpartition(ANSWERS)
    return decide(prompt)[1][len(begun):]


def note(folder: Path, said: str, cached: int) -> None:
    if ANSWERS in said:
        kind, text = decide(said.rpartition(ANSWERS)[0])
        with (folder / "turns").open("a") as file:
            print(json.dumps({"kind": kind, "tokens": len(said.encode()), "cached": cached, "answer": text, "prompt": said}), file=file)
