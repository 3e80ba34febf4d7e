"""A decision has the probabilities that transformers computes from the same prompt and weights."""

import json

import openai
import pytest

from tests.e2e.cluster import Cluster
from tests.engines.servers import START_S, Servers, fetched, in_vllm

pytestmark = pytest.mark.timeout(3 * START_S)

TEXTS = ("The soup was wonderful, and so was the bread.", "My parcel has not come, and nobody answers the phone. I want my money back!")
TEAMS = ("billing", "shipping", "kitchen", "legal", "sales")
QUESTIONS = [{"type": "predicate", "instructions": "Is the writer angry?"},
             {"type": "choice", "instructions": "Which team should read this?", "choices": [{"value": team} for team in TEAMS]},
             {"type": "score", "instructions": "How urgent is it?", "levels": [{"label": "low"}, {"label": "high", "description": "within the hour"}]}]
PROMPTS = [("Is the writer angry?\nAnswer with Yes or No alone.", ["yes", "no"]),
           ("Which team should read this?\nA. billing\nB. shipping\nC. kitchen\nD. legal\nE. sales\nAnswer with the letter of the best option alone.", list("ABCDE")),
           ("How urgent is it?\nA. low\nB. high: within the hour\nAnswer with the letter of the level that fits best alone.", list("AB"))]
REFERENCE = """
import json, sys, torch, transformers
folder, cases = sys.argv[1], json.loads(sys.argv[2])
words, model = transformers.AutoTokenizer.from_pretrained(folder), transformers.AutoModelForCausalLM.from_pretrained(folder, dtype=torch.float32)
names, found = [words.decode([id_]).lstrip(" ") for id_ in range(len(words))], []
for text, labels in cases:
    ids = words.apply_chat_template([{"role": "user", "content": text}], add_generation_prompt=True, return_tensors="pt")["input_ids"]
    first = model(ids).logits[0, -1].softmax(-1).tolist()
    of = [sum(p for name, p in zip(names, first) if label in (name, name.lower())) for label in labels]
    found.append([p / sum(of) for p in of])
open(sys.argv[3], "w").write(json.dumps(found))
"""


@pytest.fixture(scope="module")
def model():
    return fetched("fetch-engine", "vllm").parent / "model"


@pytest.fixture(scope="module")
def reference(model, tmp_path_factory):
    file = tmp_path_factory.mktemp("reference") / "probabilities"
    in_vllm("-c", REFERENCE, model, json.dumps([(f"{text}\n\n{question}", labels) for text in TEXTS for question, labels in PROMPTS]), file)
    return [probability for answer in json.loads(file.read_text()) for probability in answer]


def probabilities(cluster):
    client, found = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0), []
    for text in TEXTS:
        decision = client.decisions.create(model=cluster.model_name, input=text, questions=QUESTIONS)
        assert decision.usage.input_tokens < 200  # the three prompts have more
        for answer in decision.answers:
            found += [answer.probability, 1 - answer.probability] if answer.type == "predicate" else [one.probability for one in answer.probabilities]
    return found


def test_on_shoals_engine(model, reference, tmp_path):
    cluster = Cluster(tmp_path, model, "--coordinators=1", "--nodes=1").up()
    try:
        assert probabilities(cluster) == pytest.approx(reference, abs=0.01)
    finally:
        cluster.down()


@pytest.mark.parametrize("options", [(), ("--pass=chat",)], ids=["tokens", "passed"])
def test_on_vllm(reference, tmp_path, options):
    with Servers(tmp_path / "state", "vllm", "--coordinators=1", "--replicas=1", *options) as servers:
        assert probabilities(servers) == pytest.approx(reference, abs=0.01)
