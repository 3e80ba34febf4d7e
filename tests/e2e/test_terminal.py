"""The terminal that other tests use does what they take for granted."""

import pytest

from tests.e2e.cluster import NotYet
from tests.e2e.terminal import Terminal

ECHO = ["sh", "-c", r"stty -icanon -echo; printf '\033[?2004hready\n'; head -c 20 | cat -v; exit 3"]


@pytest.mark.parametrize("columns", [80, 120])
def test_keys_and_pastes_arrive_and_the_screen_is_read(tmp_path, columns):
    with Terminal(tmp_path, ECHO, columns=columns) as terminal:
        terminal.until("ready")
        terminal.type("a;ö")
        terminal.press("Left")
        terminal.paste("b")
        assert terminal.until("201").splitlines()[-1].startswith("a;M-CM-6^[[D^[[200~b^[[201")
        assert terminal.end() == 3


def test_lines_that_were_wrapped_or_went_up_are_read_as_one(tmp_path):
    with Terminal(tmp_path, ["sh", "-c", "printf 'x%.0s' $(seq 100); echo; seq 3000"]) as terminal:
        assert terminal.end() == 0
        assert terminal.text().split("\n") == ["x" * 100, *map(str, range(1, 3001))]
        assert "x" not in terminal.screen()


def test_what_does_not_come_is_named_with_the_screen(tmp_path):
    with Terminal(tmp_path, ["echo", "something"]) as terminal:
        terminal.end()
        with pytest.raises(NotYet, match="(?s)'else' on the screen.*something"):
            terminal.until("else", timeout=0.1)


def test_a_signal_that_ended_the_program_is_told(tmp_path):
    with Terminal(tmp_path, ["sh", "-c", "kill -9 $$"]) as terminal:
        assert terminal.end() == -9
