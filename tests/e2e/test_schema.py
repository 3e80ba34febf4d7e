"""JSON schemas as automata: whatever is walked out of one validates, and what validates is let in.

The promise: for every schema that is not refused, each finished output parses and validates with Python's jsonschema,
and each valid document in canonical order and spacing can be generated. schema_walk is the random model.
"""

import json
import random
import subprocess

import jsonschema
import pytest

from tests.e2e import schema_cases as cases
from tests.e2e.cluster import BIN

RANDOM_SCHEMAS, WALKS, DOCUMENTS = 300, 8, 8


def ask(program, lines):
    text = "".join(json.dumps(line) + "\n" for line in lines)
    done = subprocess.run([program], input=text, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr[-2000:]
    answers = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(answers) == len(lines)
    return answers


@pytest.fixture(scope="module")
def schema_walk():
    return BIN / "schema_walk"


def check_walks(schema, answer, context):
    assert "error" not in answer, (context, schema, answer["error"])
    jsonschema.Draft202012Validator.check_schema(schema)
    validator = jsonschema.Draft202012Validator(schema, format_checker=jsonschema.Draft202012Validator.FORMAT_CHECKER)
    for walk in answer["walks"]:
        value = json.loads(walk)
        errors = [e.message for e in validator.iter_errors(value)]
        assert not errors, (context, schema, walk, errors[:2])


def run_walks(program, schemas, seed):
    lines = [{"schema": s, "seed": seed + i, "walks": WALKS, "space": i % 3} for i, s in enumerate(schemas)]
    answers = ask(program, lines)
    for i, (schema, answer) in enumerate(zip(schemas, answers)):
        check_walks(schema, answer, i)
    return answers


def test_hand_written(schema_walk):
    answers = run_walks(schema_walk, cases.HAND, 1)
    assert sum(len(a["walks"]) for a in answers) > WALKS * len(cases.HAND) * 0.9


def test_patterns_and_formats(schema_walk):
    run_walks(schema_walk, cases.PATTERNS, 2)


@pytest.mark.long
def test_random(schema_walk):
    rng = random.Random(3)
    schemas = [cases.random_schema(rng) for _ in range(RANDOM_SCHEMAS)]
    run_walks(schema_walk, schemas, 1000)


def test_valid_documents_are_accepted(schema_walk):
    rng = random.Random(4)
    lines, values = [], []
    for i in range(RANDOM_SCHEMAS):
        schema = cases.random_schema(rng)
        validator = jsonschema.Draft202012Validator(schema)
        documents = []
        for _ in range(DOCUMENTS):
            try:
                value = cases.sample(rng, schema)
            except LookupError:
                continue
            assert validator.is_valid(value), (schema, value)
            documents.append(cases.spell(value))
        lines.append({"schema": schema, "seed": i, "walks": 0, "documents": documents})
        values.append(documents)
    for line, documents, answer in zip(lines, values, ask(schema_walk, lines)):
        if not documents:
            continue
        assert "error" not in answer, (line["schema"], answer["error"])
        assert answer["rejected"] == [], (line["schema"], [documents[i] for i in answer["rejected"]])


def test_invalid_documents_are_not(schema_walk):
    """Documents of one random schema, offered to another: accepted only if they validate there."""
    rng = random.Random(5)
    schemas = [cases.random_schema(rng) for _ in range(120)]
    documents = []
    for schema in schemas:
        try:
            documents.append(cases.spell(cases.sample(rng, schema)))
        except LookupError:
            pass
    lines = [{"schema": s, "seed": 0, "walks": 0, "documents": documents} for s in schemas]
    for schema, answer in zip(schemas, ask(schema_walk, lines)):
        validator = jsonschema.Draft202012Validator(schema)
        for i, document in enumerate(documents):
            accepted = "error" not in answer and i not in answer["rejected"]
            assert not accepted or validator.is_valid(json.loads(document)), (schema, document)


@pytest.mark.parametrize("pattern, good, bad", [
    ("^\\p{Script=Greek}+$", ["αΩ", "ἀ"], ["", "a", "αa", "ж"]),
    ("^[\\p{sc=Hira}\\p{sc=Kana}\\p{Script=Han}ー]{2}$", ["漢あ", "カー"], ["漢", "한글", "a漢"]),
    ("^\\P{scx=Latin}$", ["1", "я"], ["a", "é", "ͣ"])])
def test_scripts(schema_walk, pattern, good, bad):
    line = {"schema": {"type": "string", "pattern": pattern}, "seed": 1, "walks": 0,
            "documents": [json.dumps(text, ensure_ascii=False) for text in good + bad]}
    answer = ask(schema_walk, [line])[0]
    assert "error" not in answer and answer["rejected"] == list(range(len(good), len(good + bad)))


@pytest.mark.parametrize("case", cases.REFUSED, ids=lambda case: json.dumps(case[0])[:40])
def test_refused(schema_walk, case):
    schema, named = case
    answer = ask(schema_walk, [{"schema": schema, "seed": 1, "walks": 1, "strict": True}])[0]
    if named is None:
        assert "error" not in answer
    else:
        assert named in answer["error"]


def test_nesting_is_bounded(schema_walk):
    schema = {"$ref": "#/$defs/l", "$defs": {"l": {"type": "array", "items": {"$ref": "#/$defs/l"}}}}
    documents = ["[" * n + "]" * n for n in (1, 64, 65)]
    answer = ask(schema_walk, [{"schema": schema, "seed": 1, "walks": 0, "documents": documents}])[0]
    assert answer["rejected"] == [2]
