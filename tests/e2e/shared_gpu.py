"""Models that take turns on the stand-in GPUs of one node, on the scripted vLLM."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor

import openai

from tests.e2e.cluster import BIN, Cluster, wait_for
from tests.support import scripted_server
from tests.support.fake_gpus import DRIVER, FakeGpus

WARM = ("--keep-warm", "1h")


class SharedGpu(Cluster):
    def __init__(self, folder, model, count=1, flags=()):
        self.gpus = FakeGpus(folder, BIN)
        self.gpus.set(DRIVER, count=count)
        super().__init__(folder / "state", model, "--nodes", 1, "--coordinators", 1, "--device", "cuda", "--replicas", 1,
                         "--engine", "vllm", "--engine-path", f"vllm={scripted_server.install(folder, 'vllm')}", *flags)
        self.within = ["env", *(f"{name}={value}" for name, value in self.gpus.environment.items())]

    def __enter__(self):
        self.up().shoal("model remove", self.model_name, "--yes")
        self.client = openai.OpenAI(base_url=self.url, api_key=self.api_key, max_retries=0)
        self.script()
        return self

    def __exit__(self, *_):
        self.down()
        assert self.offences() == ""

    def offences(self):
        return "".join(path.read_text() for path in self.gpus.folder.glob("offences"))

    def script(self, **keys):
        scripted_server.script(self.gpus.folder, **{"remainder_gib": 3, **keys})

    def add(self, name, *flags, model=None):
        self.shoal("model add", model or self.model, "--name", name, "--engine", "vllm", "--replicas", "0..1", *flags, timeout=600)

    def rest(self, name):
        self.shoal("model rest", name)
        wait_for(f"no replica of {name}", lambda: all(row["model"] != name for row in self.rows("replica").values()))

    def warm(self):
        return {server["model"]: server for server in self.status()["warm"]}

    def engines(self):
        """{replica: pid} of those that are assigned."""
        engines = json.loads((self.folder / "n1/agent.json").read_text())["engines"]
        return {engine["job"]["replica"]: engine["pid"] for engine in engines if engine["wanted"]}

    def ask(self, name, prompt="Count", tokens=200, **fields):
        return self.client.completions.create(model=name, prompt=prompt, max_tokens=tokens, **fields)

    def ttft(self, name):
        """Of an answer of 30 tokens; None: it was refused."""
        begin = time.monotonic()
        try:
            times = [time.monotonic() for _ in self.ask(name, tokens=30, stream=True)]
        except openai.APIStatusError:
            return None
        return times[0] - begin

    def play(self, count, every_s, seed=1):
        """The TTFTs of requests at random times, for the models a to d in the ratio 12:6:4:3, without retries."""
        rng, answers = random.Random(seed), []
        with ThreadPoolExecutor(count) as pool:
            for name in rng.choices("abcd", (12, 6, 4, 3), k=count):
                answers.append(pool.submit(self.ttft, name))
                time.sleep(rng.expovariate(1 / every_s))
        return [answer.result() for answer in answers]
