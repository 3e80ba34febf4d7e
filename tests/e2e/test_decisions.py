"""/v1/decisions on shoal's own engine, with a small real model. tests/engines/test_real_decisions.py checks the probabilities."""

import json

import openai
import pytest

from tests.e2e.cluster import Cluster, wait_for

REVIEW = "A customer writes: " + "The soup was wonderful, and so was the bread. I loved this meal. " * 12
LEVELS = [{"label": "bad"}, {"label": "fair", "description": "neither good nor bad"}, {"label": "good"}]
QUESTIONS = [{"type": "predicate", "name": "food", "instructions": "Is this text about food?"},
             {"type": "choice", "instructions": [{"type": "input_text", "text": "Was the customer happy?"}], "choices": [{"value": True}, {"value": "true"}]},
             {"type": "score", "name": "stars", "instructions": "How was the meal?", "levels": LEVELS}]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, demo_model):
    cluster = Cluster(tmp_path_factory.mktemp("decisions"), demo_model, "--coordinators=1", "--nodes=1").up()
    cluster.client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    yield cluster
    cluster.down()


def decide(cluster, questions, client=None, text=REVIEW):
    return (client or cluster.client).decisions.create(model=cluster.model_name, input=text, questions=questions)


def test_each_type_of_question_has_its_answer(cluster):
    decision = openai.types.Decision.model_validate(decide(cluster, QUESTIONS).to_dict(), strict=True)
    food, happy, stars = decision.answers
    assert [(one.type, one.name) for one in decision.answers] == [("predicate", "food"), ("choice", None), ("score", "stars")]
    assert 0 < food.probability < 1
    assert [one.value for one in happy.probabilities] == [True, "true"] and happy.choice is max(happy.probabilities, key=lambda one: one.probability).value
    assert [(one.label, one.value) for one in stars.probabilities] == [("bad", 0), ("fair", 1), ("good", 2)]
    assert stars.score == pytest.approx(sum(one.value * one.probability for one in stars.probabilities))
    for answer in happy, stars:
        assert sum(one.probability for one in answer.probabilities) == pytest.approx(1)
        assert 0 < answer.confidence <= max(one.probability for one in answer.probabilities)
    assert [decide(cluster, [question]).answers[0] for question in QUESTIONS] == decision.answers


def test_the_input_is_computed_and_billed_once(cluster):
    questions = [{"type": "predicate", "instructions": f"Does it name {count} dishes?"} for count in range(20)]
    alone = decide(cluster, questions[:1]).usage.input_tokens
    cluster.shoal("tenant add", "once")
    cluster.shoal("budget set", "--tenant", "once", "--tokens-total", 6 * alone)
    client = cluster.client.with_options(api_key=cluster.shoal("key create", "--tenant", "once").stdout.strip())
    usage = decide(cluster, questions, client).usage
    assert alone + 19 * 10 < usage.input_tokens < alone + 19 * 30 and (usage.input_tokens_details.cached_tokens, usage.output_tokens) == (0, 20)

    def bill():
        rows = json.loads(cluster.shoal("cost", "--by", "tenant", "-o", "json", "--since", "1d").stdout)["rows"]
        return next((row for row in rows if row["tenant"] == "once" and row["output_tokens"] == 20), None)
    assert wait_for("the bill", bill)["input_tokens"] == usage.input_tokens


def test_it_is_one_stream_for_a_limit(cluster):
    cluster.shoal("tenant add", "narrow")
    cluster.shoal("limit set", "--tenant", "narrow", "--streams", 1)
    client = cluster.client.with_options(api_key=cluster.shoal("key create", "--tenant", "narrow").stdout.strip())
    assert len(decide(cluster, QUESTIONS, client).answers) == 3


def test_the_input_may_be_a_conversation(cluster):
    items = [{"role": "user", "content": [{"type": "input_json", "data": {"dish": "soup"}}, {"type": "input_text", "text": "It was good."}]},
             {"role": "assistant", "content": "I am glad."}]
    assert decide(cluster, QUESTIONS[:1], text=items).answers[0].type == "predicate"


@pytest.mark.parametrize(("questions", "param"), [
    ([], "questions"), (QUESTIONS[:1] * 401, "questions"), ("Why?", "questions"), ([{"type": "essay", "instructions": "x"}], "questions[0].type"),
    ([QUESTIONS[0], {"type": "predicate"}], "questions[1].instructions"), ([{**QUESTIONS[2], "levels": LEVELS[:1]}], "questions[0].levels"),
    ([{**QUESTIONS[2], "levels": LEVELS * 2}], "questions[0].levels"),
    ([{**QUESTIONS[1], "choices": [{"value": str(number)} for number in range(27)]}], "questions[0].choices")])
def test_a_wrong_question_is_named(cluster, questions, param):
    with pytest.raises(openai.BadRequestError) as refused:
        decide(cluster, questions)
    assert refused.value.param == param
