"""Controls the terminal for `dwctl top`: reads single keys and redraws only the changed lines.

Invariant: the terminal is restored whenever dwctl exits or is suspended, except after SIGKILL.
Source: ECMA-48, and xterm's "Control Sequences" for the alternate screen and the keys.
"""

import os
import re
import select
import signal
import sys
import termios
import tty
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Self

from dwctl.tables import Line
from dwd.base.terminal import apply_style, has_colours

ENTER = "\x1b[?1049h\x1b[?25l\x1b[?7l"
"""The escape sequences that switch to the alternate screen, hide the cursor and turn off line wrapping."""
LEAVE = "\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l"
NO_COLOURS = frozenset({"bold", "dim", "reverse"})
_KEY = re.compile(r"\x1b[\[O][0-9;]*[A-Za-z~]|.", re.DOTALL)
_NAMES = {"\r": "enter", "\n": "enter", "\t": "tab", "\x1b": "escape", "\x7f": "backspace", "\b": "backspace"}
_SEQUENCES = {"A": "up", "B": "down", "C": "right", "D": "left", "H": "home", "F": "end", "Z": "back tab"}
_SEQUENCES |= {"1~": "home", "4~": "end", "5~": "page up", "6~": "page down"}


def decode_keys(typed: bytes) -> list[str]:
    """Decodes input bytes to key names. An unknown escape sequence becomes an empty string."""
    sequences = _KEY.findall(typed.decode(errors="ignore"))
    return [_NAMES.get(key, key) if len(key) == 1 else _SEQUENCES.get(key[2:], "") for key in sequences]


class Screen:
    """A context manager that owns the terminal. Only `wake` may be called outside the main thread."""

    def __init__(self) -> None:
        self._keyboard = sys.stdin.fileno()
        self._modes = termios.tcgetattr(self._keyboard)
        self._colours = has_colours(sys.stdout)
        self._drawn: list[Line] = []
        self._exits = ExitStack()
        # The pipe stays open to the end of the process: a thread may still want to wake a screen that was left.
        self._woken, self._waker = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)

    def __enter__(self) -> Self:
        handlers: dict[signal.Signals, Callable[[int, object], None]] = {
            signal.SIGWINCH: self._request_redraw,
            signal.SIGTSTP: self._suspend,
            signal.SIGTERM: self._exit_on_signal,
            signal.SIGHUP: self._exit_on_signal,
        }
        for number, handler in handlers.items():
            self._exits.callback(signal.signal, number, signal.signal(number, handler))
        # A signal may reach one of grpc's threads, which would leave `wait` asleep.
        self._exits.callback(signal.set_wakeup_fd, signal.set_wakeup_fd(self._waker, warn_on_full_buffer=False))
        self._exits.callback(self._restore_terminal)
        self._enter_full_screen()
        return self

    def __exit__(self, *_: object) -> None:
        self._exits.close()

    def size(self) -> tuple[int, int]:
        """Returns the terminal's width and height in characters."""
        columns, lines = os.get_terminal_size(sys.stdout.fileno())
        return columns or 80, lines or 24

    def wake(self) -> None:
        with suppress(BlockingIOError):
            os.write(self._waker, b".")

    def wait(self, seconds: float) -> list[str]:
        """Waits up to `seconds` for a key press, a signal or a call of `wake`. Returns the keys that were pressed.

        Raises EOFError if the terminal was closed.
        """
        ready, _, _ = select.select([self._keyboard, self._woken], [], [], seconds)
        if self._woken in ready:
            os.read(self._woken, 1024)
        if self._keyboard not in ready:
            return []
        with suppress(OSError):
            if typed := os.read(self._keyboard, 1024):
                return decode_keys(typed)
        raise EOFError

    def draw(self, lines: Sequence[Line]) -> None:
        before, self._drawn = self._drawn, list(lines)
        changed = ((n, line) for n, line in enumerate(lines) if n >= len(before) or line != before[n])
        _write("".join(f"\x1b[{number + 1};1H\x1b[2K{self._apply_styles(line)}" for number, line in changed))

    def _apply_styles(self, line: Line) -> str:
        if not self._colours:
            line = [(text, " ".join(word for word in style.split() if word in NO_COLOURS)) for text, style in line]
        return "".join(apply_style(*piece) for piece in line)

    def _enter_full_screen(self) -> None:
        tty.setcbreak(self._keyboard, termios.TCSANOW)
        _write(ENTER)
        self._request_redraw()

    def _restore_terminal(self) -> None:
        with suppress(OSError, termios.error):  # it may have hung up
            termios.tcsetattr(self._keyboard, termios.TCSANOW, self._modes)
            _write(LEAVE)

    def _request_redraw(self, *_: object) -> None:
        self._drawn = []
        self.wake()

    def _suspend(self, *_: object) -> None:
        self._restore_terminal()
        os.kill(os.getpid(), signal.SIGSTOP)
        self._enter_full_screen()

    def _exit_on_signal(self, number: int, _frame: object) -> None:
        raise SystemExit(128 + number)


def _write(text: str) -> None:
    """Writes to stdout's file descriptor, because a signal handler must not reenter the buffer of sys.stdout."""
    left = text.encode(sys.stdout.encoding, errors="replace")
    while left:
        left = left[os.write(sys.stdout.fileno(), left) :]
