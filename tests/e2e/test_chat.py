"""`shoal chat` as a person uses it: at a terminal, through a pipe, and with one question."""

import json
import os
import pty
import select
import signal
import subprocess
import sys
import time

import pytest

from tests.e2e.cluster import BIN, ROOT, Cluster
from tests.e2e.scripted_api import ScriptedApi


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("chat")
    model = folder / "tiny.gguf"
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", model, "--seed", "5"], check=True,
                   stdout=subprocess.DEVNULL)
    cluster = Cluster(folder / "cluster", model, "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.down()


def api_answer(cluster, messages):
    """What the API says to the same conversation."""
    import openai
    client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key, max_retries=0)
    answer = client.chat.completions.create(model=cluster.model_name, messages=messages, temperature=0, max_tokens=20)
    return answer.choices[0].message.content


def test_one_question(cluster):
    done = cluster.shoal("chat", "--max-tokens", 20, "Hello fish")
    assert done.stdout.removesuffix("\n") == api_answer(cluster, [{"role": "user", "content": "Hello fish"}])


@pytest.mark.parametrize("text", ["Hello fish\nAnd now?\n", "\ufeffHello fish\r\nAnd now?\r\n"])
def test_a_conversation_through_a_pipe_keeps_its_history(cluster, text):
    done = subprocess.run([BIN / "shoal", "chat", "--dir", cluster.folder, "--max-tokens", "20"],
                          input=text.encode(), capture_output=True, timeout=60)
    assert done.returncode == 0, done.stderr
    first = api_answer(cluster, [{"role": "user", "content": "Hello fish"}])
    second = api_answer(cluster, [{"role": "user", "content": "Hello fish"}, {"role": "assistant", "content": first},
                                  {"role": "user", "content": "And now?"}])
    assert done.stdout.decode() == f"{first}\n{second}\n"


class Terminal:
    """A child on a pseudo-terminal; reads until a text shows up."""

    def __init__(self, *command):
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execv(command[0], [str(part) for part in command])
        self.seen = ""

    def until(self, text, timeout=30):
        deadline = time.monotonic() + timeout
        while text not in self.seen:
            left = deadline - time.monotonic()
            assert left > 0, f"{text!r} did not come; seen: {self.seen!r}"
            if select.select([self.fd], [], [], left)[0]:
                try:
                    self.seen += os.read(self.fd, 4096).decode(errors="replace")
                except OSError:  # the child has ended
                    break
        before, _, self.seen = self.seen.partition(text)
        return before

    def type(self, text):
        os.write(self.fd, text.encode())

    def end(self):
        _, status = os.waitpid(self.pid, 0)
        os.close(self.fd)
        return os.waitstatus_to_exitcode(status)


def test_at_a_terminal(cluster):
    """A prompt, a streamed answer, /reset, and Ctrl-D to leave."""
    terminal = Terminal(str(BIN / "shoal"), "chat", "--dir", cluster.folder, "--max-tokens", "20")
    assert cluster.model_name in terminal.until("> ")
    terminal.type("Hello fish\n")
    expected = api_answer(cluster, [{"role": "user", "content": "Hello fish"}])
    shown = terminal.until("\r\n> ").replace("\r\n", "\n")
    assert shown.removeprefix("Hello fish\n").rstrip("\n") == expected.rstrip("\n")
    terminal.type("/reset\n")
    terminal.until("> ")
    terminal.type("\x04")
    assert terminal.end() == 0


def test_a_wrong_key_says_so(cluster):
    done = subprocess.run([BIN / "shoal", "chat", "--url", cluster.url, "--key", "sk-wrong", "--model", "m", "hi"],
                          capture_output=True, text=True, timeout=30)
    assert done.returncode == 1 and "401" in done.stderr, done


def test_client_file_is_what_a_client_needs(cluster):
    assert set(json.loads((cluster.folder / "client.json").read_text())) == {"url", "api_key", "model"}


# Without a cluster ----------------------------------------------------------------------------------------------------


@pytest.fixture
def api():
    with ScriptedApi() as api:
        yield api


def ask(api, *words, **stdin):
    return subprocess.run([BIN / "shoal", "chat", "--url", api.url + "/", "--key", "k", *words], capture_output=True,
                          text=True, timeout=30, **stdin)


def test_text_from_a_pipe_or_a_file_joins_the_question(api, tmp_path):
    done = ask(api, "Summarise:", input="one\ntwo\n")
    assert (done.returncode, done.stdout, done.stderr) == (0, "Yes.\n", "")
    (tmp_path / "report.txt").write_text("three\r\n")
    with (tmp_path / "report.txt").open() as file:
        ask(api, "Summarise:", stdin=file)
    ask(api, "Hello", stdin=subprocess.DEVNULL)
    ask(api, "Hello", input="")
    assert [body["messages"][0]["content"] for body in api.bodies] == [
        "Summarise:\n\none\ntwo", "Summarise:\n\nthree", "Hello", "Hello"]


def test_nothing_is_not_asked(api):
    """A variable that is not set, for instance. Text from a pipe is a question by itself."""
    for prompt in ("", " \n"):
        done = ask(api, prompt, input="")
        assert (done.returncode, done.stdout) == (2, "") and "PROMPT is empty" in done.stderr, done
    assert ask(api, "", input="one\n").returncode == 0
    assert [body["messages"][0]["content"] for body in api.bodies] == ["one"]


def test_text_that_comes_late_is_waited_for(api):
    with subprocess.Popen([BIN / "shoal", "chat", "--url", api.url, "--key", "k", "Summarise:"], text=True,
                          stdin=subprocess.PIPE, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL) as late:
        assert "waiting for text on standard input" in late.stderr.readline()
        late.communicate("one", timeout=30)
    assert api.asked() == ["Summarise:\n\none"]


def test_ctrl_c_ends_the_wait_for_text(api):
    with subprocess.Popen([BIN / "shoal", "chat", "--url", api.url, "--key", "k", "Summarise:"], text=True,
                          stdin=subprocess.PIPE, stderr=subprocess.PIPE) as late:
        late.stderr.readline()
        late.send_signal(signal.SIGINT)
        assert late.wait(30) == -signal.SIGINT and not api.bodies


def test_a_question_in_a_loop_leaves_the_loop_its_lines(api, tmp_path):
    (tmp_path / "questions").write_text("one\ntwo\nthree\n")
    script = f'while read line; do {BIN}/shoal chat --url {api.url} --key k "$line"; done <{tmp_path}/questions'
    subprocess.run(["bash", "-c", script], check=True, timeout=30)
    assert [body["messages"][0]["content"] for body in api.bodies] == ["one", "two", "three"]


def test_the_only_model_is_taken_and_one_of_several_must_be_named(api):
    assert ask(api, "Hello", input="").stdout == "Yes.\n" and api.bodies[-1]["model"] == "first"
    api.models.append("second")
    done = ask(api, "Hello", input="")
    assert done.returncode == 1 and "2 models; choose one with -m: first, second" in done.stderr
    assert ask(api, "-m", "second", "Hello", input="").returncode == 0 and api.bodies[-1]["model"] == "second"


def test_an_endless_answer_is_stopped_in_a_pipe_too(api):
    api.answers["go"] = ["la, "] * 10000
    done = ask(api, "go", input="")
    assert done.returncode == 0 and len(done.stdout) < 1000 and "repeated itself" in done.stderr
