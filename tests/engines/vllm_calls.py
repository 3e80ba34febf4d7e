"""vllm_calls.py CASES RESULTS: the calls that vLLM's parsers find in some texts. It runs in vLLM's own Python."""

import json
import sys
from pathlib import Path

from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest
from vllm.tool_parsers import ToolParserManager


class Tokenizer:
    """The parsers get whole texts, so they only look their tags up."""

    all_special_tokens = all_special_ids = ()

    def __init__(self, tags):
        self.tags = tags

    def get_vocab(self):
        return {tag: number for number, tag in enumerate(self.tags)}

    def decode(self, ids, **_):
        return "".join(self.tags[number] for number in ids)

    def encode(self, text, **_):
        return [self.tags.index(text)] if text in self.tags else []


def main():
    asked = json.loads(Path(sys.argv[1]).read_text())
    request = ChatCompletionRequest(model="m", messages=[], tools=asked["tools"], tool_choice="auto")
    found = {}
    for name, (tags, texts) in asked["parsers"].items():
        parser = ToolParserManager.get_tool_parser(name)
        found[name] = [[(call.function.name, call.function.arguments)
                        for call in parser(Tokenizer(tags), request.tools).extract_tool_calls(text, request).tool_calls] for text in texts]
    Path(sys.argv[2]).write_text(json.dumps(found))


if __name__ == "__main__":
    main()
