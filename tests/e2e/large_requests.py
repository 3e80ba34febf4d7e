"""Draws legal requests that have two or three sizes at their limits, for every endpoint that calls a model.

The limits are those of docs/reference/limits.md. Sizes that multiply into the body are cut to what the router takes.
"""

import base64
import dataclasses
import functools
import json
import random
import struct
from collections.abc import Callable

from docs.generate import limits
from tests.e2e.instant_fleet import CONTEXT, LONG_TOKEN

Body = dict[str, object]
BODY_MIB = 16
SHARE_BYTES = (BODY_MIB << 20) * 3 // 10  # of the body, for each of three sizes
limit = functools.cache(limits.value)


def image_url(side: int, size: int = 0) -> str:
    return "data:image/png;base64," + base64.b64encode(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR" + struct.pack(">II", side, side)
                                                       + bytes(9 + size)).decode()


@dataclasses.dataclass
class Sizes:
    large: list[str]
    rng: random.Random

    def of(self, name: str, constant: str, otherwise: int = 1) -> int:
        return limit(constant) if name in self.large else otherwise

    def when(self, name: str, **members: object) -> Body:
        return members if name in self.large else {}

    def text(self, copies: int = 1, name: str = "text") -> str:
        unit = self.rng.choice(["1", "\x01", LONG_TOKEN + "1"])
        tokens = self.rng.choice([CONTEXT // 2 - 300, CONTEXT - 300, limit("TEXT_MODEL_IDS_MAX")]) if name in self.large else 1
        return unit * min(tokens, SHARE_BYTES // copies // (len(json.dumps(unit)) - 2))

    def texts(self, count_max: int) -> list[str]:
        count = count_max if "inputs" in self.large else 1
        return [self.text(count)] * count

    def stops(self) -> list[str]:
        return [str(i).ljust(limit("OPENAI_STOP_BYTES_MAX"), "x") for i in range(self.of("stops", "OPENAI_STOPS_MAX"))]

    def tools(self, constant: str, schema: str) -> list[Body]:
        return [{"name": f"f{i}".ljust(limit("OPENAI_TOOL_NAME_MAX"), "x"), schema: {"type": "object"}}
                for i in range(self.of("tools", constant))]

    def messages(self, part: Callable[[str], Body]) -> list[Body]:
        count = self.rng.choice([CONTEXT // 10, SHARE_BYTES // 32]) if "messages" in self.large else 0
        images = self.of("images", "IMAGES_MAX", 0)
        messages: list[Body] = [{"role": "user", "content": "a"}] * count
        if images:
            url = image_url(int((limit("IMAGES_PIXELS_MAX") / images)**0.5), self.rng.choice([0, SHARE_BYTES // 2 // images]))
            messages.append({"role": "user", "content": [part(url)] * images})
        return [*messages, {"role": "user", "content": self.text()}]

    def sampling(self) -> Body:
        return {"n": self.of("n", "OPENAI_N_MAX"), "max_tokens": 200 if "scores" in self.large else 2, "stop": self.stops(),
                "logit_bias": {str(i): 1 for i in range(self.of("biases", "OPENAI_BIASES_MAX"))}, "stream": self.rng.random() < 0.5}


def chat(sizes: Sizes) -> Body:
    return {"messages": sizes.messages(lambda url: {"type": "image_url", "image_url": {"url": url}}),
            "tools": [{"type": "function", "function": tool} for tool in sizes.tools("OPENAI_AGENT_TOOLS_MAX", "parameters")]}


def completion(sizes: Sizes) -> Body:
    return {"prompt": sizes.texts(limit("OPENAI_CHOICES_MAX") // sizes.of("n", "OPENAI_N_MAX")), "echo": sizes.rng.random() < 0.5,
            **sizes.sampling(), **sizes.when("scores", logprobs=limit("COMPLETION_TOP_MAX"))}


def response(sizes: Sizes) -> Body:
    return {"input": sizes.messages(lambda url: {"type": "input_image", "image_url": url}), "max_output_tokens": 16,
            "tools": [{"type": "function", **tool} for tool in sizes.tools("OPENAI_AGENT_TOOLS_MAX", "parameters")]}


def message(sizes: Sizes) -> Body:
    return {"messages": sizes.messages(lambda url: {"type": "image", "source": {"type": "base64", "data": url.split(",")[1]}}),
            "tools": sizes.tools("OPENAI_AGENT_TOOLS_MAX", "input_schema"), "stop_sequences": sizes.stops(), "max_tokens": 2}


def generation(sizes: Sizes) -> Body:
    return {"text_input": sizes.text(), "parameters": {"stop_words": sizes.stops(), "max_tokens": 2, "exclude_input_in_output": False}}


def tensor(sizes: Sizes, name: str) -> Body:
    texts = sizes.texts(limit("OPENAI_CHOICES_MAX"))
    return {"inputs": [{"name": name, "datatype": "BYTES", "shape": [len(texts)], "data": texts}]}


def large_schema(seed: int) -> Body:
    """Each seed has its own, so that none is found compiled."""
    names = [f"{seed:06}_{i:04}" for i in range(limit("GRAMMAR_SOURCE_MAX") // 36)]
    return {"type": "object", "properties": {name: {"type": "string"} for name in names}}


CHATS = "text messages tools images"
# Each path's sizes besides "values", and its body.
ENDPOINTS: dict[str, tuple[str, Callable[[Sizes], Body]]] = {
    "/v1/completions": ("text inputs n stops biases scores", completion),
    "/v1/chat/completions": (f"{CHATS} n stops biases scores", lambda sizes: {
        **chat(sizes), **sizes.sampling(), **sizes.when("scores", logprobs=True, top_logprobs=limit("CHAT_TOP_MAX"))}),
    "/v1/embeddings": ("text inputs", lambda sizes: {
        "model": "embed", "input": sizes.texts(limit("OPENAI_CHOICES_MAX")), "encoding_format": sizes.rng.choice(["float", "base64"])}),
    "/v1/rerank": ("text inputs query", lambda sizes: {
        "model": "embed", "documents": sizes.texts(limit("OPENAI_DOCUMENTS_MAX")), "query": sizes.text(name="query"),
        "return_documents": True}),
    "/tokenize": (CHATS, lambda sizes: {**chat(sizes), "return_token_strs": True}),
    "/detokenize": ("text", lambda sizes: {"tokens": [sizes.rng.randrange(414, 421)] * sizes.of("text", "TEXT_MODEL_IDS_MAX")}),
    "/v1/responses": (CHATS, response),
    "/v1/responses/input_tokens": (CHATS, response),
    "/v1/messages": (f"{CHATS} stops", message),
    "/v1/messages/count_tokens": (CHATS, message),
    "/v2/models/chat/generate": ("text stops", generation),
    "/v2/models/chat/generate_stream": ("text stops", generation),
    "/v2/models/chat/infer": ("text inputs", lambda sizes: tensor(sizes, "text_input")),
    "/v2/models/embed/infer": ("text inputs", lambda sizes: tensor(sizes, "input_text")),
}


def draw(seed: int) -> tuple[str, list[str], bytes]:
    """A path, the sizes that are at their limits, and the body. Endpoints with more pairs of sizes are drawn more often."""
    rng = random.Random(seed)
    path = rng.choices(list(ENDPOINTS), [len(names.split())**2 for names, _ in ENDPOINTS.values()])[0]
    names = [*ENDPOINTS[path][0].split(), "values"]
    sizes = Sizes(rng.sample(names, min(rng.randint(2, 3), len(names))), rng)
    body = ENDPOINTS[path][1](sizes)
    if not path.startswith("/v2/models"):
        body.setdefault("model", "chat")
    if "values" in sizes.large:
        body["unknown"] = [rng.choice([{}, 0, ""])] * (limit("CENSUS_VALUES_MAX") - 50000)
    if path == "/v1/chat/completions" and len(sizes.large) < 3 and "tools" not in sizes.large and rng.random() < 0.5:
        sizes.large.append("schema")  # which shares its limit with the tools
        body["response_format"] = {"type": "json_schema", "json_schema": {"name": "large", "schema": large_schema(seed)}}
    return path, sizes.large, json.dumps(body, separators=(",", ":")).encode()
