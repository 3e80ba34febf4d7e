"""vLLM with dictated tokens (dictation.py), on top of tests/engines/paced. A step takes no time, and writes a whole group of tokens.

`GET /dictation` lists the parsers. `POST /dictation` builds the front end again with other parsers and another template.
"""
import collections
import dataclasses
from collections.abc import Iterator
from typing import Any

import numpy
import paced
import vllm.config  # noqa: F401 (it chooses the platform, which paced_gpu needs)
import paced_gpu
from dictation import dictate, likeliest
from starlette.requests import Request
from starlette.responses import JSONResponse
from vllm.entrypoints.launchers.api_server.app_state import init_app_state
from vllm.reasoning import ReasoningParserManager
from vllm.tool_parsers import ToolParserManager
from vllm.v1.engine.output_processor import RequestOutputCollector
from vllm.v1.outputs import LogprobsLists, ModelRunnerOutput
from vllm.v1.structured_output.request import StructuredOutputRequest

SAMPLING = ("temperature", "top_p", "top_k", "min_p", "presence_penalty", "frequency_penalty", "repetition_penalty", "min_tokens", "seed",
            "logit_bias", "bad_words", "allowed_token_ids", "thinking_token_budget")
LOGPROBS_MAX = 5


@dataclasses.dataclass
class Stream:
    groups: Iterator[list[int]]
    uncomputed: int
    wants_logprobs: bool


def begin(request: Any) -> Stream:
    asked, ids = request.sampling_params, request.prefill_token_ids
    grammar = dataclasses.asdict(asked.structured_outputs) if asked.structured_outputs else {}
    sampling = {name: getattr(asked, name) for name in SAMPLING} | {name: value for name, value in grammar.items() if value and name[0] != "_"}
    sampling["top_k"] = max(asked.top_k, 0)  # both 0 and -1 turn it off
    return Stream(dictate(ids, sampling), len(ids) - request.num_computed_tokens, asked.logprobs is not None)


def logprobs_of(groups: list[list[int]]) -> LogprobsLists:
    """Each row has the written token, and then the likeliest ones."""
    rows = [likeliest(token, LOGPROBS_MAX) for group in groups for token in group]
    return LogprobsLists(numpy.array([ids[:1] + ids for ids, _ in rows]), numpy.array([values[:1] + values for _, values in rows]),
                         numpy.ones(len(rows), int), numpy.cumsum([0, *map(len, groups)]).tolist())


def execute_model(gpu: Any, step: Any, non_block: bool = False) -> Any:
    for name in step.finished_req_ids:
        gpu.streams.pop(name, None)
    gpu.streams.update((new.req_id, begin(new)) for new in step.scheduled_new_reqs)
    groups = []
    for name, count in step.num_scheduled_tokens.items():
        stream = gpu.streams[name]
        groups.append(next(stream.groups) if count == stream.uncomputed else [])
        stream.uncomputed += len(groups[-1]) - count
    wants_logprobs = any(stream.wants_logprobs for stream in gpu.streams.values())
    gpu.output = ModelRunnerOutput(list(step.num_scheduled_tokens), groups, logprobs_of(groups) if wants_logprobs else None)
    due = paced_gpu.Due(None if groups else gpu.output)
    return due if non_block else due.result()


def keep_groups_apart() -> None:
    """vLLM joins the outputs that wait for a busy front end. Two runs of one case would then give its parser different groups."""
    def put(collector: Any, output: Any) -> None:
        vars(collector).setdefault("waiting", collections.deque()).append(output)
        collector.ready.set()

    def get_nowait(collector: Any) -> Any:
        if not collector.ready.is_set():
            return None
        output = collector.waiting.popleft()
        if not collector.waiting:
            collector.ready.clear()
        if isinstance(output, Exception):
            raise output
        return output

    async def get(collector: Any) -> Any:
        await collector.ready.wait()
        return get_nowait(collector)

    RequestOutputCollector.put, RequestOutputCollector.get_nowait, RequestOutputCollector.get = put, get_nowait, get


class Control:
    """The middleware that serves /dictation."""

    def __init__(self, app: Any):
        self.app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope.get("path") != "/dictation":
            return await self.app(scope, receive, send)
        if scope["method"] == "POST":
            wanted, state = await Request(scope, receive).json(), scope["app"].state
            state.args.tool_call_parser, state.args.chat_template = wanted["tool_parser"], wanted["template"]
            state.args.reasoning_parser = state.args.structured_outputs_config.reasoning_parser = wanted["reasoning_parser"]
            await init_app_state(state.engine_client, state, state.args, ("generate",))
        parsers = {"tool": ToolParserManager.list_registered(), "reasoning": ReasoningParserManager.list_registered()}
        await JSONResponse(parsers)(scope, receive, send)


if __name__ == "__main__":
    paced_gpu.Gpu.execute_model = execute_model
    StructuredOutputRequest.from_sampling_params = lambda _: None
    keep_groups_apart()
    paced.serve()
