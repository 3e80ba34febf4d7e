"""How the families of models write thoughts, text and calls, and which parsers of vLLM, SGLang and shoal read each."""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from string import Template
from typing import Any

Call = tuple[str, dict[str, Any]]  # a tool's name and its arguments


def as_json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def unquoted(value: Any) -> str:
    return value if isinstance(value, str) else as_json(value)


def in_gemmas_quotes(value: Any) -> str:
    return f'<|"|>{value}<|"|>' if isinstance(value, str) else as_json(value)


@dataclass(frozen=True)
class Thoughts:
    opening: str = "<think>\n"
    closing: str = "\n</think>\n\n"
    is_prompted: bool = True  # the template writes the opening
    own: str = ""  # shoal's name of this format, if the token path has it


THINK, TIGHT = Thoughts(own="think"), Thoughts("<think>", "</think>", own="think")


@dataclass(frozen=True)
class Family:
    """The names of parsers are those of both servers together. In `call`, $json is the arguments as an object, and $arguments is one
    `argument` for each."""

    tool_parsers: str
    call: str
    argument: str = ""
    calls: str = "$calls"
    between: str = "\n"  # two calls
    comma: str = ""  # between two arguments
    value: Callable[[Any], str] = unquoted
    text: str = "$text"
    after_text: str = "\n\n"  # if calls follow
    reasoning_parsers: str = "qwen3"
    thoughts: Thoughts = THINK
    own: str = ""  # shoal's name of the calls' format, if the token path has it
    fits_own_grammar: bool = True  # shoal's grammars allow this spelling

    def write_call(self, index: int, call: Call) -> str:
        name, arguments = call
        types = {str: "string", int: "number", bool: "boolean"}
        each = (Template(self.argument).substitute(key=key, value=self.value(value), type=types[type(value)],
                                                   is_string=as_json(isinstance(value, str))) for key, value in arguments.items())
        return Template(self.call).substitute(name=name, index=index, number=index + 1, json=as_json(arguments), arguments=self.comma.join(each))

    def write(self, text: str, calls: list[Call]) -> str:
        """All that follows the thoughts."""
        parts = [Template(self.text).substitute(text=text)] if text or not calls else []
        if calls:
            parts.append(Template(self.calls).substitute(calls=self.between.join(self.write_call(*one) for one in enumerate(calls))))
        return self.after_text.join(parts)


def element(tag: str, inside: str, space: str = "\n") -> str:
    return f"<{tag}>{space}{inside}{space}</{tag}>"


def dsml(tool_parsers: str, mark: str, outer: str, reasoning_parsers: str, own: str = "") -> Family:
    return Family(tool_parsers, f'<{mark}invoke name="$name">\n$arguments</{mark}invoke>',
                  f'<{mark}parameter name="$key" string="$is_string">$value</{mark}parameter>\n', element(mark + outer, "$calls"),
                  reasoning_parsers=reasoning_parsers, thoughts=TIGHT, own=own)


def pythonic(tool_parsers: str, calls: str, between: str = ", ", **more: Any) -> Family:
    return Family(tool_parsers, "$name($arguments)", "$key=$value", calls, between, ", ", repr, **more)


def plamo(name: str, inside: str) -> str:
    return f"<|plamo:begin_{name}:plamo|>{inside}<|plamo:end_{name}:plamo|>"


OBJECT, LLAMA_OBJECT = '{"name": "$name", "arguments": $json}', '{"name": "$name", "parameters": $json}'
FUNCTION, PARAMETER = "<function=$name>\n$arguments</function>", "<parameter=$key>\n$value\n</parameter>\n"
INVOKE, NAMED = '<invoke name="$name">\n$arguments</invoke>', '<parameter name="$key">$value</parameter>\n'
PAIR, PAIR_IN_LINES = "<arg_key>$key</arg_key><arg_value>$value</arg_value>", "<arg_key>$key</arg_key>\n<arg_value>$value</arg_value>\n"
DEEPSEEK, M3 = "<｜tool▁calls▁begin｜>$calls<｜tool▁calls▁end｜>", "]<]minimax[>["
COHERE: dict[str, Any] = dict(call='{"tool_call_id": "$index", "tool_name": "$name", "parameters": $json}', between=",\n", after_text="",
                              calls="<|START_ACTION|>[\n$calls\n]<|END_ACTION|>", thoughts=Thoughts("<|START_THINKING|>", "<|END_THINKING|>"))
HARMONY_CALL = "<|channel|>commentary to=functions.$name<|constrain|>json<|message|>$json"
HARMONY: dict[str, Any] = dict(text="<|channel|>final<|message|>$text", after_text="<|end|><|start|>assistant", reasoning_parsers="gpt-oss",
                               thoughts=Thoughts("<|channel|>analysis<|message|>", "<|end|><|start|>assistant", False, "harmony"))
FAMILIES = [
    Family("qwen3_coder qwen3_xml qwen4 step3p5 step5 nanbeige granite_toolcall_parser", element("tool_call", FUNCTION), PARAMETER, own="qwen-xml",
           reasoning_parsers="qwen3 nemotron_v3 qwen4 step3p5 step5 nanbeige granite_thinking_parser nemotron_3"),
    Family("kimi_k3", '<|open|>call tool="$name" index="$number"<|sep|>$arguments<|close|>call<|sep|>',
           '<|open|>argument key="$key" type="$type"<|sep|>$value<|close|>argument<|sep|>', "<|open|>tools<|sep|>$calls<|close|>tools<|sep|>", "",
           text="<|open|>response<|sep|>$text<|close|>response<|sep|>", after_text="", reasoning_parsers="kimi_k3",
           thoughts=Thoughts("<|open|>think<|sep|>", "<|close|>think<|sep|>")),
    Family("hermes qwen3_json granite4 ernie45 qwen trinity", element("tool_call", OBJECT), own="hermes",
           reasoning_parsers="deepseek_r1 holo2 minicpmv ernie45 qwen3-thinking qwen3"),
    Family("mimo", element("tool_call", FUNCTION), "<parameter=$key>$value</parameter>\n", reasoning_parsers="mimo", thoughts=TIGHT, own="qwen-xml",
           fits_own_grammar=False),
    Family("glm47 flint ling3 spark25", "<tool_call>$name$arguments</tool_call>", PAIR, between="", thoughts=TIGHT, own="glm",
           reasoning_parsers="glm47 flint ling3"),
    Family("glm45 glm poolside_v1", "<tool_call>$name\n$arguments</tool_call>", PAIR_IN_LINES, reasoning_parsers="glm45 poolside_v1", own="glm"),
    Family("minimax_m2 minimax-m2", INVOKE, NAMED, element("minimax:tool_call", "$calls"), own="minimax",
           reasoning_parsers="minimax_m2 minimax_m2_append_think minimax minimax-append-think"),
    Family("minimax_m3 minimax-m3", f'{M3}<invoke name="$name">$arguments{M3}</invoke>', f"{M3}<$key>$value{M3}</$key>",
           f"{M3}<tool_call>\n$calls\n{M3}</tool_call>", reasoning_parsers="minimax_m3 minimax-m3", thoughts=Thoughts("<mm:think>", "</mm:think>", False)),
    Family("kimi_k2", "<|tool_call_begin|>functions.$name:$index<|tool_call_argument_begin|>$json<|tool_call_end|>", between="", own="kimi",
           calls="<|tool_calls_section_begin|>$calls<|tool_calls_section_end|>", reasoning_parsers="kimi_k2", thoughts=TIGHT),
    Family("deepseek_v3 deepseekv3", "<｜tool▁call▁begin｜>function<｜tool▁sep｜>$name\n```json\n$json\n```<｜tool▁call▁end｜>", calls=DEEPSEEK,
           reasoning_parsers="deepseek_r1 deepseek-r1", own="deepseek-r1"),
    Family("deepseek_v31 deepseekv31", "<｜tool▁call▁begin｜>$name<｜tool▁sep｜>$json<｜tool▁call▁end｜>", calls=DEEPSEEK, between="",
           reasoning_parsers="deepseek_v3 deepseek-v3", thoughts=TIGHT, own="deepseek-v3.1"),
    dsml("deepseek_v32 deepseekv32", "｜DSML｜", "function_calls", "deepseek_v3 deepseek-v3", "deepseek-v3.2"),
    dsml("deepseek_v4 deepseekv4", "｜DSML｜", "tool_calls", "deepseek_v4 deepseek-v4", "deepseek-v4"),
    dsml("deepseek_v41 deepseekv41", "｜DSML｜ ", "calls", "deepseek_v41 deepseek-v41", "deepseek-v4.1"),
    dsml("gigachat35", "｜GCML｜", "tool_calls", "gigachat35"),
    Family("gemma4", "<|tool_call>call:$name{$arguments}<tool_call|>", "$key:$value", between="", comma=",", value=in_gemmas_quotes, own="gemma4",
           reasoning_parsers="gemma4", thoughts=Thoughts("<|channel>thought\n", "<channel|>", False, "gemma4")),
    Family("functiongemma", "<start_function_call>call:$name{$arguments}<end_function_call>", "$key:<escape>$value<escape>", between="", comma=","),
    Family("mistral", OBJECT, calls="[TOOL_CALLS] [$calls]", between=", ", own="mistral", fits_own_grammar=False, reasoning_parsers="mistral",
           thoughts=Thoughts("[THINK]", "[/THINK]", False, "mistral")),
    Family("llama3_json llama4_json llama3", LLAMA_OBJECT, calls="<|python_tag|>$calls", between="; ", own="llama3", fits_own_grammar=False),
    Family("seed_oss", element("seed:tool_call", FUNCTION), "<parameter=$key>$value</parameter>\n", own="seed", reasoning_parsers="seed_oss",
           thoughts=Thoughts("<seed:think>", "</seed:think>", True, "seed")),
    Family("granite", OBJECT, calls="<|tool_call|>[$calls]", between=", ", own="granite"),
    Family("granite-20b-fc", "<function_call> " + OBJECT, reasoning_parsers="granite",
           thoughts=Thoughts("Here is my thought process:", "Here is my response:", False)),
    Family("muse muse_glimmer musespark", " to=$name<|message|>" + element("atem:function_calls", INVOKE.replace("invoke", "atem:invoke")),
           NAMED.replace("parameter", "atem:parameter"), between="<|eom|><|start|>assistant", text=" to=user<|message|>$text",
           after_text="<|eom|><|start|>assistant", own="muse", fits_own_grammar=False, reasoning_parsers="muse muse_glimmer musespark",
           thoughts=Thoughts(" to=self<|message|>", "<|eom|><|start|>assistant", False, "muse")),
    Family("inkling inkling2", '$name<|content_invoke_tool_json|>{"name":"$name","args":$json}<|end_message|>', between="<|message_model|>",
           text="<|content_text|>$text<|end_message|>", after_text="<|message_model|>", own="inkling", fits_own_grammar=False, reasoning_parsers="inkling",
           thoughts=Thoughts("<|content_thinking|>", "<|end_message|><|message_model|>", False, "inkling")),
    Family("gpt-oss", HARMONY_CALL + "<|call|>", between="<|start|>assistant", **HARMONY),
    Family("gpt-oss", HARMONY_CALL, between="<|end|><|start|>assistant", own="harmony", fits_own_grammar=False, **HARMONY),  # <|call|> ends an answer
    pythonic("pythonic", "[$calls]", thoughts=TIGHT),
    pythonic("llama4_pythonic", "<|python_start|>[$calls]<|python_end|>", thoughts=TIGHT),
    pythonic("lfm2", "<|tool_call_start|>[$calls]<|tool_call_end|>"),
    pythonic("olmo3", "<function_calls>$calls</function_calls>", "\n", thoughts=TIGHT),
    Family("apertus apertus2509", '{"$name": $json}', calls="<|tools_prefix|>[$calls]<|tools_suffix|>", between=", "),
    Family("apertus2509", '{"$name": $json}', calls="<|tools_prefix|>[$calls]<|tools_suffix|>", between=", ", reasoning_parsers="apertus2509",
           thoughts=Thoughts("<|inner_prefix|>", "<|inner_suffix|>", False)),
    Family("cohere_command3", text="<|START_RESPONSE|>$text<|END_RESPONSE|>", reasoning_parsers="cohere_command3", **COHERE),
    Family("cohere_command4", text="<|START_TEXT|>$text<|END_TEXT|>", reasoning_parsers="cohere_command4", **COHERE),
    Family("dots", element("dots_function_call", INVOKE), NAMED, reasoning_parsers="qwen3 dots"),
    Family("ernie55", INVOKE, NAMED, element("ernie:tool_call", "$calls"), reasoning_parsers="ernie55", thoughts=Thoughts("<ernie:think>", "</ernie:think>")),
    Family("hunyuan_a13b", OBJECT, calls="<tool_calls>[$calls]</tool_calls>", between=", "),
    Family("hy_v3 hunyuan", "<tool_call>$name<tool_sep>\n$arguments</tool_call>", PAIR_IN_LINES, element("tool_calls", "$calls"),
           reasoning_parsers="hy_v3 hunyuan", thoughts=TIGHT),
    Family("hy_v4", "<tool_call>$name$arguments</tool_call>", PAIR, "<tool_calls>$calls</tool_calls>", "", reasoning_parsers="hy_v4", thoughts=TIGHT),
    Family("internlm", f"<|action_start|><|plugin|>\n{LLAMA_OBJECT}<|action_end|>"),
    Family("interns1", f"<|action_start|> <|plugin|>\n{LLAMA_OBJECT}<|action_end|>", reasoning_parsers="interns1"),
    Family("iquest_q1", "<iquest_tool_call>$name$arguments</iquest_tool_call>", PAIR, reasoning_parsers="iquest_q1"),
    Family("k2_horizon", "<ifm|tool_call>$name\n$arguments</ifm|tool_call>", PAIR_IN_LINES.replace("arg_", "ifm|arg_"),
           element("ifm|tool_calls", "$calls"), reasoning_parsers="k2_horizon", thoughts=Thoughts("<ifm|think>", "</ifm|think>")),
    Family("ripple", element("tool_call", OBJECT), reasoning_parsers="ripple", thoughts=Thoughts(is_prompted=False, own="think"), own="hermes"),
    Family("longcat", element("longcat_tool_call", OBJECT)),
    Family("minicpm5", '<function name="$name">$arguments</function>', '<param name="$key">$value</param>'),
    Family("phi4_mini_json", OBJECT, calls="functools[$calls]", between=", "),
    Family("plamo3", plamo("tool_request", plamo("tool_name", "$name") + plamo("tool_arguments", "<|plamo:constrain|>json<|plamo:msg|>$json")),
           calls=plamo("tool_requests", "$calls"), between="", reasoning_parsers="plamo3",
           thoughts=Thoughts("<|plamo:begin_think:plamo|>", "<|plamo:end_think:plamo|>")),
    Family("step3", f"<｜tool_call_begin｜>function<｜tool_sep｜>{INVOKE.replace('invoke', 'steptml:invoke')}<｜tool_call_end｜>",
           NAMED.replace("parameter", "steptml:parameter"), "<｜tool_calls_begin｜>$calls<｜tool_calls_end｜>", reasoning_parsers="step3"),
    Family("xing4_0", "<tool_call>$name$arguments</tool_call>", PAIR.replace("arg_", "param_"), reasoning_parsers="xing4_0"),
    Family("xlam", OBJECT, calls="[$calls]", between=", ", thoughts=TIGHT),
    Family("gigachat3", "<|function_call|>" + OBJECT),
    Family("zaya zaya_xml zyphra_xml", element("zyphra_tool_call", FUNCTION), PARAMETER, reasoning_parsers="zaya qwen3"),
    Family("qwen", element("tool_call", OBJECT), reasoning_parsers="kimi", thoughts=Thoughts("◁think▷", "◁/think▷", False)),
]


def family_of(tool_parser: str) -> Family:
    return next(family for family in FAMILIES if tool_parser in family.tool_parsers.split())


def marks() -> list[str]:
    """What is a single token in the families' own tokenizers."""
    written = "".join(one.thoughts.opening + one.thoughts.closing + one.write("text", [("f", {"k": "v"})] * 2) for one in FAMILIES)
    tags = {tag for tag in re.findall(r"<[^<>= \n\]]+>|\[/?[A-Z_]+\]", written) if not re.search("ML｜|invoke>|param(eter)?>|function(_calls)?>|/?\\bk>", tag)}
    return sorted({*tags, M3, "｜DSML｜", "<assistant>", "<|eot|>", "<|return|>", "<|turn>", "<|tool_response>", "<response>", "</response>"})
