"""shoal distill: a student that learns, the same bytes however they are made, exports, what is refused,
recorded traffic, and the result in a cluster."""

import fcntl
import json
import resource
import shutil
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import numpy as np
import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.e2e.evaluation import shoal, write_lines

sys.path.insert(0, str(ROOT / "tests/support"))
from script_model import ScriptModel  # noqa: E402
from tiny_model import CORPUS, TEMPLATE, Shape, TinyModel  # noqa: E402

WORDS = CORPUS.split()
PROMPTS = [{"prompt": f"{i} {WORDS[i]}"} for i in range(50)]
WEIGHTS = "adapter_model.safetensors"


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """The student is the teacher with a shift in its last layer's output, which a LoRA can undo."""
    folder = tmp_path_factory.mktemp("distill")
    TinyModel(3).write(folder / "teacher.gguf")
    student, rng = TinyModel(3), np.random.default_rng(1)
    student.tensors["model.layers.2.self_attn.o_proj.weight"] += rng.normal(0, 0.3, (64, 1)) @ rng.normal(0, 1, (1, 64))
    student.write(folder / "small.gguf", "Q8_0")
    student.write(folder / "student")
    student.write(folder / "student.gguf")
    ScriptModel({"Ċ": "Done."}, TEMPLATE).write(folder / "brief.gguf")  # a teacher whose answers end
    write_lines(folder / "prompts.jsonl", PROMPTS)
    return folder


def command(files: Path, *words: object, student: str = "student") -> list[str]:
    return [*map(str, ["distill", files / student, "--teacher", files / "teacher.gguf", "--prompts", files / "prompts.jsonl",
                       "--max-tokens", 8, "--learning-rate", 0.003, "--rank", 8, *words])]


def export(teacher: Path, prompts: Path, output: Path, *words: object) -> subprocess.CompletedProcess:
    return shoal("distill", "--teacher", teacher, "--prompts", prompts, "--max-tokens", 8, "--export", output, *words)


def distill(files: Path, output: Path, *words: object, student: str = "student") -> list[dict]:
    done = shoal(*command(files, "-o", output, "--json", *words, student=student))
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


@pytest.fixture(scope="module")
def learnt(files):
    return distill(files, files / "adapter", "--epochs", 4, "--threads", 2)


def test_the_student_learns_and_shows_it_as_it_goes(files, learnt):
    *reports, result = learnt
    assert [report["step"] for report in reports] == [0, 7, 14, 21, 28, 35, 42, 48]
    assert (result["prompts"], result["held_out_prompts"]) == (50, 5)
    assert (result["initial_kl"], result["kl"]) == (reports[0]["kl"], reports[-1]["kl"])
    assert result["kl"] < 0.7 * result["initial_kl"] and result["agreement"] > result["initial_agreement"] + 0.1
    assert sorted(path.name for path in files.glob("adapter*/*")) == ["adapter_config.json", WEIGHTS]


def test_a_model_has_nothing_to_learn_from_itself(files, tmp_path):
    """So the trainer's forward pass is the engine's, and each prediction is compared with the right one."""
    first = distill(files, tmp_path / "out", "--epochs", 1, "--temperature", 1, student="teacher.gguf")[0]
    assert first["kl"] < 1e-4 and first["agreement"] == 1


def test_the_adapter_is_the_same_with_any_threads_and_from_either_format(files, learnt, tmp_path):
    distill(files, tmp_path / "out", "--epochs", 4, "--threads", 1, student="student.gguf")
    assert (tmp_path / "out" / WEIGHTS).read_bytes() == (files / "adapter" / WEIGHTS).read_bytes()


@pytest.mark.parametrize("student", [pytest.param("student", marks=pytest.mark.long), "student.gguf"])
def test_the_engine_gains_what_the_trainer_reported_and_so_does_a_merged_draft(files, learnt, tmp_path, student):
    def run(model: Path, *words: object) -> list:
        done = shoal("run", model, "--jsonl", *words, stdin=requests)
        assert done.returncode == 0, done.stderr
        return [json.loads(line)["ids"] for line in done.stdout.split("\n")[:-1]]

    assert export(files / "brief.gguf", files / "prompts.jsonl", tmp_path / "data").returncode == 0
    held_out = [json.loads(line)["prompt"] for line in (tmp_path / "data/trl/test.jsonl").read_text().split("\n")[:-1]]
    requests = "".join(json.dumps({"messages": chat, "max_tokens": 8, "temperature": 0}) + "\n" for chat in held_out)
    merged = tmp_path / "merged.gguf"
    (tmp_path / "text.txt").write_text(CORPUS[:400])
    done = shoal("quantize", files / student, "--adapter", files / "adapter", "--type", "F32", "-o", merged,
                 "--eval-text", tmp_path / "text.txt")
    assert done.returncode == 0, done.stderr
    assert run(merged) == run(files / student, "--adapter", files / "adapter") != run(files / student)
    again = distill(files, tmp_path / "out", "--epochs", 1, student=merged)[0]
    assert again["kl"] == pytest.approx(learnt[-1]["kl"], 1e-3) and again["agreement"] == learnt[-1]["agreement"]
    assert run(files / "teacher.gguf", "--draft", merged) == run(files / "teacher.gguf")


def test_a_quantised_student_learns(files, learnt, tmp_path):
    result = distill(files, tmp_path / "out", "--epochs", 4, student="small.gguf")[-1]
    assert np.allclose([result[key] for key in ("initial_kl", "kl")], [learnt[-1][key] for key in ("initial_kl", "kl")], 0.1)


def test_a_killed_run_resumes_to_the_same_bytes(files, tmp_path):
    """The pipe is not read, so the run cannot end before it is killed: it blocks when its reports have filled a page."""
    words = ["--epochs", 40, "--max-prompts", 10, "--batch", 5, "--json"]
    whole = distill(files, tmp_path / "whole", *words)
    with subprocess.Popen([BIN / "shoal", *command(files, "-o", tmp_path / "out", *words)], stdout=subprocess.PIPE,
                          preexec_fn=lambda: fcntl.fcntl(1, fcntl.F_SETPIPE_SZ, 4096)) as process:
        wait_for("a checkpoint", (tmp_path / "out.shoal-work/checkpoint").exists)
        assert "another process is already writing" in shoal(*command(files, "-o", tmp_path / "out", *words)).stderr
        process.send_signal(signal.SIGKILL)
    assert not (tmp_path / "out").exists()
    resumed = distill(files, tmp_path / "out", *words)
    assert 0 < resumed[-1]["resumed_step"] < 80 and resumed[0] == whole[0] and resumed[-2] == whole[-2]
    assert (tmp_path / "out" / WEIGHTS).read_bytes() == (tmp_path / "whole" / WEIGHTS).read_bytes()


def test_kept_answers_serve_other_settings_and_damaged_work_is_done_again(files, learnt, tmp_path):
    work = tmp_path / "out.shoal-work"
    distill(files, tmp_path / "out", "--epochs", 1, "--keep")
    kept = (work / "answers.0").stat().st_ino
    assert distill(files, tmp_path / "out", "--epochs", 4, "--keep")[-1]["resumed_step"] == 0
    assert (work / "answers.0").stat().st_ino == kept
    for name in ("answers.1", "checkpoint"):
        damaged = bytearray((work / name).read_bytes())
        damaged[300] ^= 1
        (work / name).write_bytes(damaged)
    assert distill(files, tmp_path / "out", "--epochs", 4)[-1]["resumed_step"] == 0
    assert (tmp_path / "out" / WEIGHTS).read_bytes() == (files / "adapter" / WEIGHTS).read_bytes() and not work.exists()


def test_a_full_disk_leaves_no_adapter_and_keeps_the_answers(files, tmp_path):
    done = subprocess.run([BIN / "shoal", *command(files, "-o", tmp_path / "out", "--epochs", 1)], capture_output=True,
                          text=True, check=False, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (50000, 50000)))
    assert done.returncode == 1 and "finished work is kept" in done.stderr
    assert not (tmp_path / "out").exists() and (tmp_path / "out.shoal-work/answers.1").exists()


def test_an_export_has_the_teachers_answers_for_both_trainers(files, tmp_path):
    def read(name: str) -> list[dict]:
        return [json.loads(line) for line in (tmp_path / "data" / name).read_text().split("\n")[:-1]]

    assert export(files / "brief.gguf", files / "prompts.jsonl", tmp_path / "data").returncode == 0
    chats, texts = read("trl/test.jsonl") + read("trl/train.jsonl"), read("deepspeed/eval.json") + read("deepspeed/train.json")
    assert sorted(chat["prompt"][0]["content"] for chat in chats) == sorted(line["prompt"] for line in PROMPTS)
    assert len(read("trl/test.jsonl")) == 5
    requests = "".join(json.dumps({"messages": chat["prompt"], "max_tokens": 8, "temperature": 0}) + "\n" for chat in chats)
    answers = [json.loads(line) for line in shoal("run", files / "brief.gguf", "--jsonl", stdin=requests).stdout.split("\n")[:-1]]
    for chat, text, answer in zip(chats, texts, answers, strict=True):
        assert text["prompt"] == f"<|im_start|>user\n{chat['prompt'][0]['content']}<|im_end|>\n<|im_start|>assistant\n"
        assert chat["completion"] == [{"role": "assistant", "content": text["chosen"]}]
        assert text["chosen"] == answer["text"] == "Done."

    more = write_lines(tmp_path / "more.jsonl", [{"text": "Once\n"}])
    assert export(files / "brief.gguf", files / "prompts.jsonl", tmp_path / "data", "--prompts", more).returncode == 0
    assert {type(line["prompt"]) for line in read("trl/train.jsonl")} == {str}


def test_an_export_leaves_out_answers_that_were_cut_off_and_counts_them(files, tmp_path):
    ScriptModel({"A": "Done.", "B": CORPUS[:120]}, "{{ messages[-1].content }}").write(tmp_path / "teacher.gguf")
    prompts = write_lines(tmp_path / "prompts.jsonl", [{"prompt": f"{i} {'AAB'[i % 3]}"} for i in range(30)])
    done = export(tmp_path / "teacher.gguf", prompts, tmp_path / "data")
    lines = [line for path in (tmp_path / "data/deepspeed").iterdir() for line in path.read_text().split("\n")[:-1]]
    assert [json.loads(line)["chosen"] for line in lines] == ["Done."] * 20 and "cut off and left out: 10" in done.stdout
    done = export(tmp_path / "teacher.gguf", prompts, tmp_path / "none", "--max-tokens", 1)
    assert done.returncode != 0 and "raise --max-tokens" in done.stderr


def test_what_cannot_work_is_refused_by_name_before_any_work(files, tmp_path):
    TinyModel(3, Shape(tokenizer="spm")).write(tmp_path / "other.gguf")
    TinyModel(1, Shape(alphabet=27, merges=10)).write(tmp_path / "gemma")
    for name in ("config.json", "model.safetensors"):
        shutil.copy(ROOT / "tests/unit/worker/families/gemma3" / name, tmp_path / "gemma")
    wrong = write_lines(tmp_path / "wrong.jsonl", [PROMPTS[0], {"messages": [{"role": "king", "content": "x"}]}])
    out = ["-o", tmp_path / "out"]
    for words, code, said in [
        (command(files, *out, student=tmp_path / "other.gguf"), 1, "teacher.gguf has another vocabulary than the student"),
        (command(files, *out, student=tmp_path / "gemma"), 1, "(gemma3"),
        (command(files, *out, "--prompts", wrong), 1, "wrong.jsonl: line 2: "),
        (command(files, *out, "--prompts", tmp_path / "absent.jsonl"), 1, "absent.jsonl"),
        (command(files, *out, "--context", 8), 1, "left out 50 prompts: too long for --context"),
        (command(files, "-o", files / "student"), 1, "is a model's folder"),
        (command(files, *out, "--tenant", "t"), 2, "either --prompts PATH or --tenant NAME"),
        (command(files), 2, "either -o ADAPTER"),
    ]:
        done = shoal(*words)
        assert done.returncode == code and said in done.stderr, done.stderr
    assert not list(tmp_path.glob("out*"))


# ---- with a cluster


@pytest.fixture(scope="module")
def cluster(files):
    cluster = Cluster(files / "state", files / "teacher.gguf", "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


def ask(cluster: Cluster, key: str, path: str, body: dict, **headers: str) -> dict:
    request = urllib.request.Request(f"{cluster.url}/{path}", json.dumps({"model": cluster.model_name, "max_tokens": 8, **body}).encode(),
                                     {"authorization": f"Bearer {key}", "content-type": "application/json", **headers})
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def chat(text: str) -> dict:
    return {"messages": [{"role": "user", "content": text}], "temperature": 0}


def tenant_key(cluster: Cluster, name: str) -> str:
    cluster.shoal("tenant add", name)
    return cluster.shoal("key create", "--tenant", name).stdout.strip()


def files_with(cluster: Cluster, text: str) -> set[str]:
    """Of all that the cluster has on disk, logs and coordinators' state included."""
    found = subprocess.run(["grep", "-rlF", text, "."], cwd=cluster.folder, capture_output=True, text=True, check=False)
    return {str(Path(path).parent) for path in found.stdout.split()}


def test_a_tenants_prompts_are_recorded_only_while_it_asks_for_that(files, cluster, tmp_path):
    key = tenant_key(cluster, "desk")
    words = ["distill", files / "student", "--teacher", files / "teacher.gguf", "--tenant", "desk", "--dir", cluster.folder,
             "--max-tokens", 4, "--epochs", 1, "--json", "-o"]
    ask(cluster, key, "chat/completions", chat("unrecorded: before"))
    assert "no recordings of the tenant desk" in shoal(*words, tmp_path / "out").stderr
    assert cluster.shoal("tenant set", "desk", "--record", "91d", check=False).returncode == 1
    cluster.shoal("tenant set", "desk", "--record", "7d")
    assert "7d" in cluster.shoal("tenant ls").stdout and "record_s: 604800" in cluster.shoal("export").stdout
    ask(cluster, cluster.api_key, "chat/completions", chat("unrecorded: another tenant"))
    ask(cluster, key, "chat/completions", chat("unrecorded: by request"), **{"cache-control": "no-store"})
    ask(cluster, key, "chat/completions", {**chat("recorded chat"), "user": "unrecorded: a user's name"})
    ask(cluster, key, "messages", chat("recorded message"))
    ask(cluster, key, "completions", {"prompt": ["recorded text", "recorded chat"]})
    wait_for("the recordings", lambda: cluster.metrics()['shoal_recorded_prompts_total{result="written"}'] == 4)
    assert not files_with(cluster, "unrecorded") and files_with(cluster, "recorded message") == {"r1/recordings/desk"}
    assert {path.stat().st_mode & 0o777 for path in (cluster.folder / "r1/recordings").rglob("*")} == {0o700, 0o600}
    assert json.loads(shoal(*words, tmp_path / "out", "--keep").stdout.splitlines()[-1])["prompts"] == 4

    ask(cluster, key, "chat/completions", chat("recorded later"))
    wait_for("the recording", lambda: files_with(cluster, "recorded later"))
    resumed = json.loads(shoal(*words, tmp_path / "out").stdout.splitlines()[-1])
    assert (resumed["prompts"], resumed["resumed_step"]) == (4, 1)
    cluster.shoal("tenant set", "desk", "--record", "off")
    wait_for("their deletion", lambda: not list((cluster.folder / "r1/recordings").iterdir()))


def test_recordings_expire_and_go_with_their_tenant(cluster):
    key, folder = tenant_key(cluster, "brief"), cluster.folder / "r1/recordings/brief"
    for end in (["tenant set", "brief", "--record", "2s"], ["tenant remove", "brief", "--yes"]):
        cluster.shoal("tenant set", "brief", "--record", "1d")
        wait_for("a recording", lambda: ask(cluster, key, "chat/completions", chat("brief")) and folder.exists())
        cluster.shoal(*end)
        wait_for("its deletion", lambda: not folder.exists())


def test_the_result_is_deployed_and_answers_as_a_fallback(files, learnt, cluster, tmp_path):
    def answer(model: str) -> tuple[str, list[str]]:
        said = [ask(cluster, key, "chat/completions", {**chat(line["prompt"]), "model": model}) for line in PROMPTS[:5]]
        return said[0]["model"], [each["choices"][0]["message"]["content"] for each in said]

    key = tenant_key(cluster, "thrifty")
    distill(files, tmp_path / "first", "--epochs", 1, "--learning-rate", 1e-6)
    cluster.shoal("model add", files / "student", "--name", "small", "--replicas", 1)
    cluster.shoal("model add", tmp_path / "first", "--name", "tickets", "--base", "small")
    before = answer("tickets")
    golden = write_lines(tmp_path / "golden.jsonl", [{**chat("1"), "max_tokens": 4, "not_contains": "never said"}])
    cluster.shoal("deploy", "tickets", "--path", files / "adapter", "--golden", golden)
    after = answer("tickets")
    assert after != before
    cluster.shoal("model add", files / "teacher.gguf", "--name", "large", "--fallback", "tickets", "--on", "gpu=none", "--detach")
    cluster.shoal("tenant set", "thrifty", "--fallback", "on")
    assert answer("large") == after
