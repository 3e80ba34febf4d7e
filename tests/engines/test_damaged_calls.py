"""Where vLLM's parser finds the intended calls in damaged output, so does ours. The scripted server says the output."""

import json
import os
import re
import subprocess

import jinja2
import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.scripted_cluster import running
from tests.engines.servers import fetched
from tests.support.tiny_model import Shape, TinyModel

pytestmark = pytest.mark.timeout(900)

# vLLM reads harmony from token IDs, with a vocabulary that it downloads.
PARSERS = {"hermes": "hermes", "mistral": "mistral", "llama3": "llama3_json", "granite": "granite", "qwen-xml": "qwen3_coder",
           "seed": "seed_oss", "glm": "glm47", "minimax": "minimax_m2", "deepseek-r1": "deepseek_v3", "deepseek-v3.1": "deepseek_v31",
           "deepseek-v3.2": "deepseek_v32", "deepseek-v4": "deepseek_v4", "deepseek-v4.1": "deepseek_v41", "kimi": "kimi_k2",
           "gemma4": "gemma4", "muse": "muse", "inkling": "inkling"}
SCHEMA = {"type": "object", "properties": {"path": {"type": "string"}, "depth": {"type": "integer"}}}
TOOLS = [{"type": "function", "function": {"name": name, "parameters": SCHEMA}} for name in ("ls", "du")]
CALLS = [("ls", {"path": "src", "depth": 2}), ("du", {"path": "my docs"})]
TAG = r"<[^<>]+>|\[TOOL_CALLS\]"
SLIPS = {"no line breaks": ("\n", ""), "blank lines": (">\n<", ">\n\n<"), "indented tags": (">\n<", ">\n  <"),
         "no type": (' string="[a-z]+"', ""), "no prefix": (r"call(?=:)|functions\.", ""), "prose before": (r"\A", "Let me look.\n"),
         "prose in its line": (r"\A", "Let me look. "), "prose after": (r"\Z", "\nThat will tell.")}


def written(form, calls):
    template = jinja2.Template((ROOT / f"tests/unit/text/call_templates/{form}.jinja").read_text())
    made = [{"id": f"functions.{name}:{i}", "function": {"name": name, "arguments": arguments}} for i, (name, arguments) in enumerate(calls)]
    return template.render(tools=[], messages=[{"content": ""}, {"tool_calls": made}]).removeprefix("[]")


def damaged(form):
    """{text: (what is wrong with it, the intended calls)}. Each tag and closing bracket is lost, doubled, or not reached."""
    cases = {}
    for calls in (CALLS[:1], CALLS):
        text = written(form, calls)
        cases[text] = ("nothing", calls)
        for name, (pattern, replacement) in SLIPS.items():
            cases.setdefault(re.sub(pattern, replacement, text), (name, calls))
        for tag in re.finditer(TAG + r"|[]}]", text):
            before, after = text[:tag.start()], text[tag.end():]
            for name, result in (("lost", before + after), ("doubled", before + tag[0] * 2 + after), ("ends before", before)):
                cases.setdefault(result, (f"{name} {tag[0]}", calls))
    return cases


def decoded(calls):
    try:
        return [(name, json.loads(arguments)) for name, arguments in calls]
    except ValueError:
        return None


def must_not_guess(form, damage, ours, calls):
    """An argument arrives whole or visibly incomplete. So a string keeps a tag in it, and an open string or object stays open."""
    if decoded(ours) is None:
        return form == "gemma4" and damage.endswith(('<|"|>', "ends before }"))
    tag = damage.removeprefix("doubled ")
    return calls == [(name, {**values, "path": values.get("path", "").replace(tag, "", 1).strip()}) for name, values in decoded(ours)] \
        and any(tag in values["path"] for _, values in decoded(ours))


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    folder, home = fetched("fetch-engine", "vllm").parent, tmp_path_factory.mktemp("vllm")
    parsers = {name: (sorted(set(re.findall(TAG, written(form, CALLS)))), list(damaged(form))) for form, name in PARSERS.items()}
    (home / "cases.json").write_text(json.dumps({"tools": TOOLS, "parsers": parsers}))
    quiet = dict.fromkeys(("VLLM_NO_USAGE_STATS", "DO_NOT_TRACK", "HF_HUB_OFFLINE", "HF_HUB_DISABLE_TELEMETRY", "TORCHDYNAMO_DISABLE"), "1")
    done = subprocess.run([folder / "bin/python", ROOT / "tests/engines/vllm_calls.py", "cases.json", "found.json"], cwd=home, check=False,
                          env={"HOME": str(home), "PATH": os.defpath, "PYTHONPATH": str(folder / "stand-ins"), **quiet},
                          capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    return json.loads((home / "found.json").read_text())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("damaged")
    TinyModel(shape=Shape(context=2048)).write_hf(folder / "model")
    (folder / "model/chat_template.jinja").write_text("{{ tools | length }}{{ messages[0].content }}")
    with running(folder, folder / "model", "vllm") as cluster:
        yield cluster


@pytest.mark.parametrize("form", PARSERS)
def test_we_recover_what_vllm_recovers(theirs, cluster, form):
    recovered = {text: case for (text, case), found in zip(damaged(form).items(), theirs[PARSERS[form]], strict=True)
                 if decoded(found) == case[1]}
    assert written(form, CALLS[:1]) in recovered, "vLLM's parser does not read this format"
    formats = {"tool_call_format": form, "reasoning_format": form if form in ("muse", "inkling") else "none"}
    missed = []
    for text, (damage, calls) in recovered.items():
        cluster.script(replies={"": text})
        ours = [(call.function.name, call.function.arguments)
                for call in cluster.chat(tools=TOOLS, extra_body=formats).choices[0].message.tool_calls or []]
        if decoded(ours) != calls and not must_not_guess(form, damage, ours, calls):
            missed.append(f"{damage}: {text!r} gave {ours}")
    print(f"{form}: vLLM recovers {len(recovered)} of {len(damaged(form))}")
    if missed:
        pytest.fail("\n".join(missed), pytrace=False)
