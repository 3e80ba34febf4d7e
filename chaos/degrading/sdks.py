"""The official clients, each of which retries twice by itself."""
import anthropic
import openai


class Sdks:
    def __init__(self, url: str, key: str, timeout_s: float, tokens: int) -> None:
        self.completions = openai.AsyncOpenAI(base_url=url, api_key=key, timeout=timeout_s).completions
        self.messages = anthropic.AsyncAnthropic(base_url=url.removesuffix("/v1"), api_key=key, timeout=timeout_s).messages
        self.tokens = tokens

    async def ask(self, number: int, prompt: str) -> str:
        try:
            if number % 2:
                return (await self.completions.create(model="fish", prompt=prompt, max_tokens=self.tokens)).choices[0].text
            message = await self.messages.create(model="fish", max_tokens=self.tokens, messages=[{"role": "user", "content": prompt}])
        except (openai.APIError, anthropic.APIError):
            return ""
        return "".join(block.text for block in message.content if block.type == "text")
