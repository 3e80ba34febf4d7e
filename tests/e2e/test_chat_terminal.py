"""`shoal chat` at a terminal: what the keys do, what is sent, and what the screen shows, at two widths."""

import contextlib
import re
import threading

import pytest

from tests.e2e.cluster import BIN, is_alive, wait_for
from tests.e2e.scripted_api import ScriptedApi
from tests.e2e.terminal import Terminal


@pytest.fixture
def api():
    with ScriptedApi() as api:
        yield api


@pytest.fixture(params=[80, 120])
def columns(request):
    return request.param


@pytest.fixture
def chat(api, columns, tmp_path):
    with open_chat(api, columns, tmp_path) as terminal:
        yield terminal


@contextlib.contextmanager
def open_chat(api, columns, folder):
    command = [BIN / "shoal", "chat", "--url", api.url, "--key", "k"]
    with Terminal(folder, command, columns, lines=40, environment={"XDG_CACHE_HOME": str(folder)}) as terminal:
        terminal.until(prompts(1))
        yield terminal


def prompts(count):
    """True when the last line is a fresh prompt, the count-th one."""
    return lambda screen: screen.endswith("\n>") and screen.count("\n>") == count


def say(terminal, text):
    terminal.type(text)
    terminal.press("Enter")


def answers(screen):
    """The lines between the last two prompts, without how fast an answer came: a quick one doesn't say it."""
    return re.sub(r" · [\d.]+ tok/s", "", screen.split("\n>")[-2]).strip("\n").split("\n")[1:]


# Keys -----------------------------------------------------------------------------------------------------------------


def test_arrows_edit(chat, api):
    chat.type("grn wörld")
    chat.press("Home", "Right", "Right")
    chat.type("ee")
    chat.press("End", "Left", "BSpace")
    chat.type("L")
    chat.until("> green wörLd")
    chat.press("Enter")
    assert answers(chat.until(prompts(2)))[0] == "Yes."
    assert api.asked() == ["green wörLd"]


def test_earlier_messages_come_back_also_in_the_next_chat(api, columns, tmp_path):
    with open_chat(api, columns, tmp_path) as chat:
        say(chat, "the first")
        chat.until(prompts(2))
        say(chat, "the second")
        chat.until(prompts(3))
        chat.press("C-d")
        assert chat.end() == 0
    assert (tmp_path / "shoal/chat_history").stat().st_mode & 0o777 == 0o600
    with open_chat(api, columns, tmp_path) as chat:
        chat.press("Up", "Up")
        chat.until("> the first")
        chat.press("Down")
        chat.until("> the second")
        chat.press("Enter")
        chat.until(prompts(2))
    assert api.asked() == ["the second"]


def test_a_paste_of_three_lines_is_one_message(chat, api):
    chat.paste("def f():\n\treturn 1\n\x1b[2J# end\n")
    chat.until("# end")
    assert api.bodies == []
    chat.press("Enter")
    chat.until(prompts(2))
    assert [body["messages"][-1]["content"] for body in api.bodies] == ["def f():\n\treturn 1\n?[2J# end"]


def test_three_quotes_take_several_lines(chat, api):
    say(chat, '"""')
    say(chat, "one")
    chat.type("to")
    chat.press("Up", "Up", "Down", "End", "Left")  # within the message
    say(chat, "")  # breaks "one"
    chat.press("Down", "Right")
    chat.type("w")
    chat.press("End")
    say(chat, '"""')
    chat.until(prompts(2))
    assert api.asked() == ["on\ne\ntwo"]


def test_ctrl_c_drops_a_line_and_twice_leaves(chat, api):
    chat.type("no, " * 50)
    chat.press("Home")
    chat.press("C-c")
    chat.until(prompts(2))
    chat.press("C-c")
    chat.until("Ctrl-C again")
    chat.press("C-c")
    assert chat.end() == 0
    assert api.bodies == []


# During an answer -----------------------------------------------------------------------------------------------------


def test_a_wait_for_the_answer_is_seen(chat, api):
    question, is_read = "word " * 200, threading.Event()
    api.answers[question + "?"] = [is_read, "Yes."]
    chat.paste(question)
    say(chat, "?")
    chat.until("\nreading about 250 tokens …")
    is_read.set()
    screen = chat.until(prompts(2))
    assert "?\nYes.\n" in screen and "reading" not in screen


def test_ctrl_c_stops_the_answer_and_not_the_chat(chat, api):
    api.answers["go"] = ["Once upon ", "a time ", threading.Event(), "there was"]
    say(chat, "go")
    chat.until("Once upon a")
    chat.press("C-c")
    assert answers(chat.until(prompts(2))) == ["Once upon a time", "stopped · about 2 tokens"]
    say(chat, "on")
    chat.until(prompts(3))
    assert [message["content"] for message in api.bodies[-1]["messages"]] == ["go", "Once upon a time ", "on"]


def test_what_is_typed_during_an_answer_waits_for_its_end(chat, api):
    goes_on = threading.Event()
    api.answers["go"] = ["Once ", "upon ", goes_on, "a time."]
    say(chat, "go")
    chat.until("Once")
    say(chat, "next")
    chat.type("last")
    chat.resize(100, 40)
    goes_on.set()
    screen = chat.until(lambda screen: screen.endswith("\n> last"))
    assert "go\nOnce upon a time.\n" in screen and "\n> next\nYes.\n" in screen
    assert api.asked() == ["go", "next"]


def test_an_answer_survives_ctrl_z(api, tmp_path):
    goes_on = threading.Event()
    api.answers["go"] = ["Once ", "upon ", goes_on, "a time."]
    with Terminal(tmp_path, ["bash", "--norc"], environment={"XDG_CACHE_HOME": str(tmp_path)}) as shell:
        say(shell, f"PS1=; clear; {BIN}/shoal chat --url {api.url} --key k")
        shell.until(prompts(1))
        say(shell, "go")
        shell.until("Once")
        shell.press("C-z")
        shell.until("Stopped")
        say(shell, "clear; fg; echo over")
        shell.until("shoal chat --url")  # bash prints that before it wakes the program
        wait_for("the program to switch the echo off again", lambda: not shell.echoes())
        say(shell, "next")
        goes_on.set()
        screen = shell.until(lambda screen: screen.endswith("\n>") and "Yes." in screen)
        assert "a time.\n" in screen and screen.count("next") == 1
        shell.press("C-d")
        shell.until("over")


def test_what_is_typed_after_ctrl_d_is_the_shells(api, tmp_path):
    goes_on = threading.Event()
    api.answers["go"] = ["Once ", goes_on, "upon a time."]
    with Terminal(tmp_path, ["bash", "--norc"], environment={"XDG_CACHE_HOME": str(tmp_path)}) as shell:
        say(shell, f"PS1=; clear; {BIN}/shoal chat --url {api.url} --key k")
        shell.until(prompts(1))
        say(shell, "go")
        shell.until("Once")
        say(shell, "next")
        shell.press("C-d")
        say(shell, "echo $((6 * 7)) is for the shell")
        goes_on.set()
        shell.until("\n42 is for the shell")
    assert api.asked() == ["go", "next"]


def test_an_endless_answer_is_stopped(chat, api):
    api.answers["go"] = ["Well: "] + ["la, "] * 10000 + [threading.Event()]
    say(chat, "go")
    assert answers(chat.until(prompts(2)))[-1].startswith("stopped: the response repeated itself")
    say(chat, "on")
    chat.until(prompts(3))
    assert api.bodies[-1]["messages"][1]["content"] == "Well: la,"


def test_an_answer_is_shown_whole_and_harmless(chat, api, columns):
    api.answers["go"] = [{"reasoning_content": "Hm."}, "word " * 40, "\x1b]0;title\x07\x1b[2J", "\x9b2J end"]
    say(chat, "go")
    thought, gap, *lines, footer = answers(chat.until(prompts(2)))
    assert (thought, gap, footer) == ("Hm.", "", "7 tokens · context 3 %")
    assert " ".join(lines) == "word " * 40 + "?]0;title??[2J??2J end"
    assert len(lines[0]) == columns // 5 * 5 - 1 and "Chatting" in chat.screen()


def test_a_full_context_says_what_to_do(chat, api):
    api.answers["more"] = {"message": "too long", "code": "context_length_exceeded"}
    say(chat, "more")
    assert "/reset" in "\n".join(answers(chat.until(prompts(2))))
    api.answers.clear()
    say(chat, "less")
    chat.until(prompts(3))
    assert api.asked() == ["less"]


# Commands -------------------------------------------------------------------------------------------------------------


def test_commands(chat, api, tmp_path):
    api.models.append("second")
    (tmp_path / "old").write_text("precious")
    said = {
        "/help": "/save FILE", "/rest": "did you mean /reset?", "/model": "* first", "/model third": "no model third",
        "/model second": "Switched to second", "/system Be brief.": "System message set", "Hello": "Yes.",
        "/save old": "already exists", "/save new": "Saved to new", "/reset": "Started a new chat", "Again": "Yes.",
    }
    for line, wanted in said.items():
        say(chat, line)
        chat.until(lambda screen, wanted=wanted: screen.endswith("\n>") and wanted in screen.rsplit("\n> ", 1)[-1])
    chat.type("/q")
    chat.press("Tab", "Enter")
    assert chat.end() == 0
    assert (tmp_path / "old").read_text() == "precious"
    assert (tmp_path / "new").read_text() == "System: Be brief.\n\n> Hello\n\nYes.\n\n"
    system = {"role": "system", "content": "Be brief."}
    assert [(body["model"], body["messages"]) for body in api.bodies] == [
        ("second", [system, {"role": "user", "content": text}]) for text in ("Hello", "Again")]


# The terminal afterwards ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("way", ["quit", "TERM"])
def test_the_terminal_is_left_as_it_was(api, tmp_path, way):
    chat = f"(echo $BASHPID >pid; exec {BIN}/shoal chat --url {api.url} --key k)"
    script = f"stty -a >before; {chat}; stty -a >after; echo over"
    with Terminal(tmp_path, ["bash", "-c", script], environment={"XDG_CACHE_HOME": str(tmp_path)}) as terminal:
        terminal.until(lambda screen: screen.endswith("\n>"))
        if way == "quit":
            say(terminal, "/quit")
        else:
            pid = int((tmp_path / "pid").read_text())
            terminal.tmux("run-shell", f"kill -{way} {pid}")
            wait_for("the end of the chat", lambda: not is_alive(pid))
        terminal.until("over")
    assert (tmp_path / "before").read_text() == (tmp_path / "after").read_text()
