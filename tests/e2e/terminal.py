"""A program at a terminal, as a person has it: keys and pastes go in, the screen is read back.

The terminal is a tmux server of its own, with its socket in the test's folder; it ends with the `with` block. What a key
does shows up later, so a test says what the screen must come to, and `until` waits for that:

    with Terminal(tmp_path, [BIN / "shoal", "chat"], columns=120) as terminal:
        terminal.until(">")
        terminal.type("Hello")
        terminal.press("Left", "C-c")
"""

import os
import shlex
import subprocess

from tests.e2e.cluster import NotYet, is_alive, wait_for

SETTINGS = "set -g status off\nset -g history-limit 10000\n"

# tmux may drop the last that a program wrote when the terminal closes. So a shell keeps it open, and tells how the program
# ended in the terminal's title: what is read there was written after all else.
RUN = r"""exec 3>&2 2>/dev/null; trap : INT QUIT; "$@" 2>&3 3>&-; printf '\033]2;ended %d\033\\' $?; exec sleep infinity"""


class Terminal:
    """`command` runs in `folder`, with `environment` besides the test's own."""

    def __init__(self, folder, command, columns=80, lines=24, environment=None):
        self.folder = folder
        self.environment = {**os.environ, "LC_ALL": "C.UTF-8", **(environment or {})}
        self.environment.pop("TMUX", None)  # the terminal that the tests were started from
        (folder / "tmux.conf").write_text(SETTINGS)
        self.tmux("-f", "tmux.conf", "new-session", "-d", "-x", columns, "-y", lines,
                  shlex.join(["sh", "-c", RUN, "sh", *map(str, command)]))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        server = int(self.tmux("display-message", "-p", "#{pid}"))
        self.tmux("kill-server")
        wait_for("the end of tmux", lambda: not is_alive(server))  # the next one may use the same socket

    def tmux(self, *words, text=None):
        """What tmux prints. The socket's path is relative: whole ones may be longer than a socket's name."""
        done = subprocess.run(["tmux", "-u", "-S", "tmux.socket", *map(str, words)], cwd=self.folder, input=text,
                              env=self.environment, capture_output=True, encoding="utf-8", timeout=30)
        assert done.returncode == 0, f"tmux {words}: {done.stderr}"
        return done.stdout

    def type(self, text):
        self.tmux("send-keys", "-l", "--", text)

    def press(self, *keys):
        """By tmux's names: Enter, Left, Up, Home, BSpace, C-c, C-d, M-b."""
        self.tmux("send-keys", *keys)

    def paste(self, text):
        """As terminals paste: in brackets where the program has asked for them."""
        self.tmux("load-buffer", "-", text=text)
        self.tmux("paste-buffer", "-p")

    def resize(self, columns, lines=24):
        self.tmux("resize-window", "-x", columns, "-y", lines)

    def echoes(self):
        """Whether the terminal itself shows what is typed."""
        device = self.tmux("display-message", "-p", "#{pane_tty}").strip()
        return "echo" in subprocess.check_output(["stty", "-a", "-F", device], text=True).split()

    def screen(self):
        """What is seen, without the blanks at the ends of lines and the empty lines below."""
        return self.tmux("capture-pane", "-p").rstrip("\n")

    def text(self):
        """All that was written so far, lines that the terminal wrapped as one."""
        return "\n".join(line.rstrip() for line in self.tmux("capture-pane", "-p", "-J", "-S", "-").split("\n")).rstrip()

    def until(self, wanted, timeout=30.0):
        """Waits for a text on the screen, or for a function of the screen to be true; returns the screen."""
        is_there = wanted if callable(wanted) else lambda screen: wanted in screen
        seen = [""]

        def look():
            seen[0] = self.screen()
            return is_there(seen[0])

        try:
            wait_for(f"{wanted!r} on the screen", look, timeout)
        except NotYet as missing:
            raise NotYet(f"{missing}; it shows:\n{seen[0]}") from None
        return seen[0]

    def end(self, timeout=30.0):
        """Waits for the program's end; returns its exit status, or minus the signal that ended it."""
        title = wait_for("the end of the program", self.last_title, timeout)
        status = int(title.removeprefix("ended "))
        return status if status <= 128 else 128 - status

    def last_title(self):
        """How the program ended, as RUN tells it; empty while it runs."""
        title = self.tmux("display-message", "-p", "#{pane_title}").strip()
        return title if title.startswith("ended ") else ""
