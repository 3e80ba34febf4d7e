"""SGLang with dictated tokens (dictation.py), on top of tests/engines/paced_sglang. A step takes no time and writes one token, and the
scheduler sends a request's tokens on when their group is complete.

`GET /dictation` lists the parsers. `POST /dictation` builds the front end again with other parsers and another template.
"""
import functools
import sys
from collections.abc import Iterator
from typing import Any

import paced_sglang
import paced_step
import torch
from dictation import END, FOLDER, dictate, likeliest
from sglang.srt.constrained.grammar_manager import GrammarManager
from sglang.srt.entrypoints.http_server import app
from sglang.srt.entrypoints.openai.serving_chat import OpenAIServingChat
from sglang.srt.function_call.function_call_parser import FunctionCallParser
from sglang.srt.managers.scheduler import Scheduler
from sglang.srt.managers.tokenizer_manager import TokenizerManager
from sglang.srt.parser.reasoning_parser import ReasoningParser

SAMPLING = ("temperature", "top_p", "top_k", "min_p", "presence_penalty", "frequency_penalty", "repetition_penalty", "logit_bias", "regex",
            "structural_tag")
RENAMED = {"min_tokens": "min_new_tokens", "seed": "sampling_seed", "json": "json_schema", "grammar": "ebnf"}  # to vLLM's names
REASONING_PARSER = FOLDER / "reasoning_parser"  # by which the front end tells the scheduler


# ---- the scheduler's process

def tokens_of(request: Any) -> Iterator[int]:
    asked = request.sampling_params
    if asked.max_new_tokens == 0:  # before several choices, SGLang computes their prompt once
        yield END
    for group in dictate(request.origin_input_ids, {name: getattr(asked, RENAMED.get(name, name)) for name in (*SAMPLING, *RENAMED)}):
        asked.stream_interval = len(group)
        yield from group


def step(_worker: Any, batch: Any, **_: Any) -> Any:
    for request in batch.reqs:
        if not request.output_ids:
            request.dictated = tokens_of(request)
    tokens = [next(request.dictated) for request in batch.reqs]
    result = paced_step.result_of(tokens, paced_step.Due(0))
    if batch.return_logprob:
        output, rows = result.logits_output, list(map(likeliest, tokens, batch.top_logprobs_nums))
        output.next_token_logprobs = torch.tensor([likeliest(token, 1)[1][0] for token in tokens])
        output.next_token_top_logprobs_idx = [torch.tensor(ids) for ids, _ in rows]
        output.next_token_top_logprobs_val = [torch.tensor(values) for _, values in rows]
    return result


@functools.lru_cache(maxsize=1)
def count_thoughts_for(scheduler: Any, parser: str) -> None:
    """The scheduler counts reasoning tokens by the parser's marks."""
    config, tokenizer = scheduler.model_config, scheduler.tokenizer
    detector = ReasoningParser(parser, tokenizer=tokenizer).detector
    config.think_end_ids = detector.get_think_end_token_ids(tokenizer)
    config.think_end_lookahead_id = detector.get_think_end_lookahead_id(tokenizer)
    config.self_opened_think_start_ids = detector.get_self_opened_think_start_token_ids(tokenizer)


def run_batch(scheduler: Any, batch: Any, *more: Any, real: Any = Scheduler.run_batch, **words: Any) -> Any:
    if batch.forward_mode.is_extend() and REASONING_PARSER.exists():
        count_thoughts_for(scheduler, REASONING_PARSER.read_text())
    return real(scheduler, batch, *more, **words)


# ---- the front end's process

class OneAtATime:
    """A view of a request's state that shows only its oldest waiting output. SGLang joins the outputs that wait for a busy front end,
    and two runs of one case would then give its parser different groups."""

    def __init__(self, state: Any):
        self.state, self.event, self.wait = state, self, state.event.wait

    def __getattr__(self, name: str) -> Any:
        return getattr(self.state, name)

    @property
    def out_list(self) -> list[Any]:
        return self.state.out_list[:1]

    @out_list.setter
    def out_list(self, _empty: list[Any]) -> None:
        del self.state.out_list[:1]

    @property
    def finished(self) -> bool:
        return self.state.finished and not self.state.out_list

    def clear(self) -> None:
        if not self.state.out_list:
            self.state.event.clear()


def stream_response(manager: Any, state: Any, real: Any = TokenizerManager._stream_one_response, **words: Any) -> Any:
    return real(manager, state=OneAtATime(state), **words)


def encoding_of(chat: Any, real: Any = OpenAIServingChat._resolve_chat_encoding_spec) -> str | None:
    """DeepSeek V4's encoder is a package of its own, so that family's parsers get the template here."""
    return None if real(chat) in ("dsv4", "dsv41") else real(chat)


@app.get("/dictation")
async def list_parsers() -> dict[str, list[str]]:
    return {"tool": list(FunctionCallParser.ToolCallParserEnum), "reasoning": list(ReasoningParser.DetectorMap)}


@app.post("/dictation")
async def switch(wanted: dict[str, str]) -> None:
    state, parsers = app.state, {"tool_call_parser": wanted["tool_parser"], "reasoning_parser": wanted["reasoning_parser"]}
    manager, templates = state.openai_serving_chat.tokenizer_manager, state.openai_serving_chat.template_manager
    manager.config_value = lambda name: parsers.get(name) or TokenizerManager.config_value(manager, name)
    templates.load_chat_template(manager, wanted["template"], manager.model_path)
    state.openai_serving_chat = type(state.openai_serving_chat)(manager, templates)
    state.openai_serving_responses = type(state.openai_serving_responses)(manager, templates, enable_prompt_tokens_details=True)
    state.anthropic_serving = type(state.anthropic_serving)(state.openai_serving_chat)
    (draft := FOLDER / "draft").write_text(wanted["reasoning_parser"])
    draft.replace(REASONING_PARSER)


if __name__ == "__main__":
    paced_step.step = step
    Scheduler.run_batch = run_batch
    GrammarManager.process_req_with_grammar = lambda *_: False
    TokenizerManager._stream_one_response = stream_response
    OpenAIServingChat._resolve_chat_encoding_spec = encoding_of
    paced_sglang.serve(sys.argv[1:])
