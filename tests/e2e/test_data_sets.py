"""Every command reads the same data sets, packed or not, says what it found, and needs no memory in proportion to the file."""

import gzip
import json
import resource
import subprocess

from tests.e2e.cluster import BIN
from tests.e2e.evaluation import PARIS, files, report, shoal, write_lines  # noqa: F401
from tests.support.script_model import ScriptModel
from tests.support.tiny_model import TEMPLATE

PAIRS = [(f"Where is fish {i}?", "It swims in the sea.") for i in range(3)]
SHAREGPT = [{"conversations": [{"from": "human", "value": asked}, {"from": "gpt", "value": said}]} for asked, said in PAIRS]


def packed(path, text):
    path.write_bytes(gzip.compress(text.encode(), 1))
    return path


def test_every_command_reads_a_packed_data_set_and_what_distill_exports(files, tmp_path):  # noqa: F811
    model, data = files / "full.gguf", packed(tmp_path / "data", json.dumps([*SHAREGPT, {"conversations": []}]))
    ScriptModel({"Ċ": "Done."}, TEMPLATE).write(tmp_path / "teacher.gguf")  # only answers that end are exported
    distill = ("distill", "--teacher", tmp_path / "teacher.gguf", "--max-tokens", 4, "--export")
    for words in (("eval", model, "--text"), ("quantize", model, "-o", tmp_path / "q.gguf", "--type", "Q8_0", "--quick", "--eval-text"),
                  (*distill, tmp_path / "out", "--prompts"), ("workload", "--lengths")):
        done = shoal(*words, data)
        assert done.returncode == 0 and "ShareGPT, 3 chats, 1 skipped (line 1: the chat is empty)" in done.stderr, done.stderr
    assert '"input_length":4,"output_length":5' in done.stdout
    for names in (("trl/train.jsonl", "trl/test.jsonl"), ("deepspeed/train.json", "deepspeed/eval.json")):
        train, test = (tmp_path / "out" / name for name in names)
        assert report(model, "--text", train)["perplexity"] > 1
        assert shoal(*distill, tmp_path / "again", "--prompts", train, "--prompts", test).returncode == 0
        first, again = ({line for path in (tmp_path / folder / "deepspeed").iterdir() for line in path.read_bytes().splitlines()}
                        for folder in ("out", "again"))
        assert first == again


def test_a_system_prompt_counts_wherever_it_stands(files, tmp_path):  # noqa: F811
    messages = [{"role": role, "content": text} for role, text in zip(("system", "user", "assistant"), ("Be brief.", *PAIRS[0]), strict=True)]
    inside, beside = (report(files / "full.gguf", "--text", write_lines(tmp_path / "chat.jsonl", [line]))["perplexity"]
                      for line in ({"messages": messages}, {"system": "Be brief.", "messages": messages[1:]}))
    assert inside == beside


def test_a_golden_set_is_unpacked_within_its_limit(files, tmp_path):  # noqa: F811
    half = packed(tmp_path / "set.csv.gz", f"prompt,contains,Owner\n{PARIS['prompt']},Paris,me\nN,Paris,me\n")
    for share, code in (("50%", 0), ("51%", 1)):
        done = shoal("eval", files / "good.gguf", "--golden", half, "--min-pass", share)
        assert done.returncode == code and 'ignored columns: "Owner"' in done.stderr, done.stderr
    half.write_bytes(gzip.compress(b"\n" * 2**20) * 65)
    assert "more than 64 MiB when unpacked" in shoal("eval", files / "good.gguf", "--golden", half).stderr


def test_a_huge_file_of_zeros_is_refused_in_little_memory(tmp_path):
    sanitized = any(mark in (BIN / "shoal").read_bytes() for mark in (b"__asan_init", b"__tsan_init"))  # these reserve terabytes
    cap = None if sanitized else lambda: resource.setrlimit(resource.RLIMIT_AS, (512 << 20, 512 << 20))
    for head, cause in ((b"", "it is not text"), (b'{"timestamp":1,"input_length":1,"output_length":1}\n' * 20, "at most 32 MiB")):
        with open(tmp_path / "zeros", "wb") as file:
            file.write(head)
            file.truncate(3 << 30)
        done = subprocess.run([BIN / "shoal", "workload", "--trace", tmp_path / "zeros"], capture_output=True, text=True, timeout=60,
                              check=False, preexec_fn=cap)
        (tmp_path / "zeros").unlink()
        assert done.returncode == 2 and cause in done.stderr, done.stderr
