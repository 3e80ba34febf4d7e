"""examples/retrieval as docs/guides/api/retrieval.md runs it: published models, and a real PostgreSQL with pgvector."""

import random
import re
import subprocess
from pathlib import Path

import openai
import pytest

from tests.e2e.cluster import ROOT, Cluster
from tests.e2e.tools import fetched_tool, pulled
from tests.support.postgres import postgres

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
POOL_TOKENS = 1024
FILES = {
    "harbour.txt": ["The harbour of Skarvik closes when the wind exceeds 40 knots.",
                    "The harbour master of Skarvik is Ingrid Solheim. She decides when the harbour closes.",
                    "While the harbour is closed by wind, all boats stay at the northern quay."],
    "bakery.txt": [f"The bakery sells loaf number {number} for {number + 2} crowns." for number in range(70)],
    "long.txt": ["Moss grows on old stones. " * 200],
}
QUESTIONS = ["At what wind speed does the harbour close?", "Who is the harbour master?"]


@pytest.fixture
def python():
    return Path(fetched_tool("pgvector"))


@pytest.fixture
def database(python):
    with postgres(python) as variables:
        yield variables


@pytest.fixture
def cluster(tmp_path, demo_model):
    models = {"embed": pulled("sentence-transformers/all-MiniLM-L6-v2"), "rerank": pulled("cross-encoder/ms-marco-MiniLM-L6-v2")}
    cluster = Cluster(tmp_path / "cluster", demo_model, "--coordinators", 1, "--nodes", 1, "--pool-tokens", POOL_TOKENS).up()
    try:
        cluster.shoal("model set", cluster.model_name, "--alias", "chat")
        for name, path in models.items():
            cluster.shoal("model add", path, "--name", name, "--timeout", 120)
        yield cluster
    finally:
        cluster.down()


def test_answers_come_from_the_right_passages_which_stay_cached(python, database, cluster, tmp_path):
    def example(*words, status=0):
        done = subprocess.run([python, ROOT / "examples/retrieval/retrieval.py", *words], cwd=tmp_path, capture_output=True,
                              text=True, env={**database, "OPENAI_BASE_URL": cluster.url, "OPENAI_API_KEY": cluster.api_key})
        assert done.returncode == status, done.stderr
        return done.stdout + done.stderr

    def cached(said):
        return [int(tokens) for tokens in re.findall(r"\((\d+) of \d+ prompt tokens cached", said)]

    assert "index FILE" in example("ask", "Anybody?", status=1)
    for name, paragraphs in FILES.items():
        (tmp_path / name).write_text("\n\n".join(paragraphs))
    example("index", "harbour.txt")  # the next replaces these passages
    assert "bakery.txt: 70 passages" in example("index", *FILES)
    said = example("ask", *QUESTIONS)
    assert said.startswith("Sources: harbour.txt\n")
    assert "40 knots" in said
    assert "Ingrid Solheim" in said
    first, follow_up = cached(said)
    assert (first, follow_up >= 48) == (0, True)

    client, draw = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0), random.Random(1)
    for _ in range(6):  # a pool and a half, which evicts whatever is not pinned
        client.completions.create(model="chat", prompt=draw.choices(range(100, 40000), k=POOL_TOKENS // 4), max_tokens=1)
    assert cached(example("ask", QUESTIONS[0]))[0] >= 48
