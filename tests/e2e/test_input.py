"""Files as people have them: what their programs mark is read, what can't be meant for certain is named."""

import json
import subprocess
import sys

import pytest

from tests.e2e.cluster import BIN, ROOT

sys.path.insert(0, str(ROOT / "tests/support"))
from tiny_model import TinyModel  # noqa: E402

LINES = [{"id": 1, "prompt": "The small \u00e4 fish\r\nswim", "max_tokens": 5},
         {"id": "zwei", "messages": [{"role": "user", "content": "a\r\nb"}], "max_tokens": 4}]
PLAIN = "".join(json.dumps(line, ensure_ascii=False) + "\n" for line in LINES)
FORMS = {
    "byte-order mark": PLAIN.encode("utf-8-sig"),
    "Windows": PLAIN.replace("\n", "\r\n").encode("utf-8-sig"),
    "UTF-16": PLAIN.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16 without a mark": PLAIN.encode("utf-16-be"),
    "old Mac": PLAIN.replace("\n", "\r").encode(),
    "two files in a row": b"".join(line.encode("utf-8-sig") for line in PLAIN.splitlines(True)),
    "an array": json.dumps(LINES).encode(),
    "an array over many lines": json.dumps(LINES, indent=2).encode("utf-8-sig"),
    "values over many lines": "\n".join(json.dumps(line, indent=2) for line in LINES).encode(),
    "a table with empty cells": "".join(
        json.dumps({"messages": None, "prompt": None, "seed": None, "stop": None, **line}) + "\n"
        for line in LINES).encode(),
    "whole numbers with a point": PLAIN.replace("5}", "5.0}").replace("4}", "4e0}").encode(),
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A Hugging Face folder; made once, so don't change it."""
    folder = tmp_path_factory.mktemp("model") / "tiny-hf"
    TinyModel(3).write(folder, "F32")
    return folder


def shoal(command, *options, given=b""):
    return subprocess.run([BIN / "shoal", command, *map(str, options)], input=given, capture_output=True, timeout=120)


def output(command, *options, given=b""):
    done = shoal(command, *options, given=given)
    assert done.returncode == 0 and done.stderr == b"", done
    return done.stdout


def test_requests_in_every_form(folder, tmp_path):
    wanted = output("run", folder, "--jsonl", given=PLAIN.encode())
    assert [json.loads(line)["id"] for line in wanted.splitlines()] == [1, "zwei"]
    for name, data in FORMS.items():
        assert output("run", folder, "--jsonl", given=data) == wanted, name
    (tmp_path / "in.jsonl").write_bytes(FORMS["UTF-16"])
    assert output("run", folder, "--jsonl", "--input", tmp_path / "in.jsonl") == wanted


def test_what_is_wrong_is_named(folder):
    """Which line, what it is, and what to do; the others are answered."""
    good = '{"id": 1, "prompt": "a", "max_tokens": 1}\n'.encode()
    cases = [(good + '{"id": 2, "prompt": "\u00e4"}\n'.encode("cp1252"), "line 2: column 22: byte 0xe4 is not UTF-8"),
             (good + b'{"id": 2,\n', "each request must fit on one line"),
             (good + b'{"id": 2, "prompt": "a", "max_tokens": 16.5}\n', "whole number"),
             (b"[" + good + b',{"id": 2,\n "prompt" "a"}]', "line 3: column 13: ':' expected")]
    for data, part in cases:
        done = shoal("run", folder, "--jsonl", given=data)
        first, second = map(json.loads, done.stdout.splitlines())
        assert done.returncode == 1 and "ids" in first and part in second["error"], done


def test_tokenizer_commands_read_the_same_forms(folder):
    lines = [{"id": 1, "text": "a\r\nb \u00e4"}, {"id": 2, "text": ""}]
    plain = "".join(json.dumps(line) + "\n" for line in lines)
    wanted = output("tokenize", "--jsonl", folder, given=plain.encode())
    for data in (plain.encode("utf-16"), plain.encode("utf-8-sig"), json.dumps(lines, indent=1).encode()):
        assert output("tokenize", "--jsonl", folder, given=data) == wanted
    assert output("detokenize", folder, given="\ufeff5, 6\r\n".encode("utf-16-le")) == output("detokenize", folder, "5 6")
    context = json.dumps({"messages": [{"role": "user", "content": "a\r\nb"}]})
    wanted = output("render", folder, given=context.encode())
    assert b"a\r\nb" in wanted
    assert output("render", folder, given=context.encode("utf-16")) == wanted


def test_a_text_stays_the_users(folder):
    """Line ends are content; a mark before the text and the last line's end are not."""
    text = "one\r\ntwo\r\n\r\nthree \u00e4"
    tokenize = ("tokenize", "--no-special", folder)
    ids = output(*tokenize, text)
    assert output("detokenize", folder, given=ids).decode() == text
    run = ("run", "--raw", "--max-tokens", 8, folder)
    answer = output(*run, text)
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        assert output(*tokenize, given=text.encode(encoding)) == ids, encoding
        for end in ("", "\n", "\r\n"):
            assert output(*run, given=(text + end).encode(encoding)) == answer, (encoding, end)
    assert output(*run, given=(text + "\r\n\r\n").encode()) == output(*run, text + "\r\n")


def test_a_template_in_a_code_page_is_named(folder, tmp_path):
    (tmp_path / "a.jinja").write_bytes("one\n\u00e4".encode("cp1252"))
    done = shoal("render", "--template", tmp_path / "a.jinja", given=b"{}")
    assert done.returncode == 1 and b"a.jinja: line 2, column 1: byte 0xe4 is not UTF-8" in done.stderr, done


def test_a_prompt_that_is_misread_is_said_so(folder):
    done = shoal("run", "--raw", "--max-tokens", 2, folder, given="a\n\u00e4b".encode("cp1252"))
    assert done.returncode == 0 and b"line 2, column 1: byte 0xe4 is not UTF-8" in done.stderr, done
    done = shoal("run", "--raw", folder, given="ab".encode("utf-16-le"))
    assert done.returncode == 1 and b"UTF-16" in done.stderr, done


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_models_files_may_have_been_saved_again(folder, tmp_path, encoding):
    """config.json, tokenizer.json and the others, edited on Windows; and a template with its own line ends."""
    for file in folder.iterdir():
        data = file.read_bytes()
        if file.suffix in (".json", ".jinja", ".txt"):
            data = data.decode().replace("\n", "\r\n").encode(encoding)
        (tmp_path / file.name).write_bytes(data)
    chat = ("--max-tokens", 8)
    assert output("run", *chat, tmp_path, "Hi") == output("run", *chat, folder, "Hi")
    template = "{% for m in messages %}\n{{ m.content }}!\n{% endfor %}\n"
    context = json.dumps({"messages": [{"role": "user", "content": "a"}]}).encode()
    (tmp_path / "plain.jinja").write_text(template)
    (tmp_path / "chat_template.jinja").write_bytes(template.replace("\n", "\r\n").encode(encoding))
    wanted = output("render", "--template", tmp_path / "plain.jinja", given=context)
    assert output("render", "--template", tmp_path / "chat_template.jinja", given=context) == wanted
    assert output("render", tmp_path, given=context) == wanted


def test_vocabulary_files_of_any_line_ends(tmp_path):
    """Each line is a piece, whose number is its id: a line end that is misread moves all that follow."""
    words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "hello", "wor", "##ld", "\u4e2d"]
    wanted = [2, 5, 6, 7, 8, 3]
    for end in ("\n", "\r\n", "\r"):
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            (tmp_path / "vocab.txt").write_bytes("".join(word + end for word in words).encode(encoding))
            ids = output("tokenize", tmp_path, "hello world \u4e2d").split()
            assert list(map(int, ids)) == wanted, (end, encoding)
    (tmp_path / "vocab.txt").write_bytes(b"[UNK]\n\xe9\n")
    done = shoal("tokenize", tmp_path, "a")
    assert done.returncode == 1 and b"vocab.txt: line 2, column 1: byte 0xe9" in done.stderr, done
