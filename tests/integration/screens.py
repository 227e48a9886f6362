"""dwctl in a real pseudo-terminal, and what a person would see there."""

import codecs
import os
import pty
import re
import select
import subprocess
import sys
import termios
from collections.abc import Mapping
from contextlib import suppress

from tests.support.daemons.harness import until

_PART = re.compile(r"\x1b\[(\d+);1H|\x1b\[[0-9;?]*([a-zA-Z])|([^\x1b]+)")
_CONTROLLING = "import os, sys; os.login_tty(0); os.execv(sys.executable, [sys.executable, *sys.argv[1:]])"


class Terminal:
    """Understands what a full-screen view sends: moves to a line, its erasure, and text."""

    def __init__(self, env: Mapping[str, str], *arguments: str, columns: int, lines: int) -> None:
        self._outer, self._inner = pty.openpty()
        self._decoder = codecs.getincrementaldecoder("utf-8")()
        self.sent = ""
        self._since = 0
        self.resize(columns, lines)
        self._modes = termios.tcgetattr(self._inner)
        self.process = subprocess.Popen(
            [sys.executable, "-c", _CONTROLLING, "-m", "dwctl.main", *arguments],
            stdin=self._inner,
            env={**os.environ, **env, "TERM": "xterm", "PYTHONUTF8": "1"},
        )

    def __enter__(self) -> Terminal:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._outer)
        os.close(self._inner)

    def resize(self, columns: int, lines: int) -> None:
        """Also forgets the picture, so that only what is drawn anew is seen."""
        self._read()
        self._since, self.columns, self.height = len(self.sent), columns, lines
        termios.tcsetwinsize(self._outer, (lines, columns))

    def press(self, keys: str) -> None:
        os.write(self._outer, keys.encode())

    def lines(self) -> list[str]:
        self._read()
        rows: dict[int, str] = {}
        row = 1
        for move, code, text in _PART.findall(self.sent[self._since :]):
            row = int(move or row)
            rows[row] = "" if code == "K" else rows.get(row, "") + text
        return [rows.get(number, "") for number in range(1, self.height + 1)]

    def shows(self, *patterns: str) -> list[str]:
        """Waits for a whole picture that fits the terminal and matches every pattern."""

        def look() -> list[str]:
            lines = self.lines()
            picture = "\n".join(lines)
            assert all(re.search(pattern, picture, re.MULTILINE) for pattern in patterns), picture
            assert lines[0], picture
            assert lines[-1], picture
            assert max(map(len, lines)) <= self.columns, picture
            return lines

        return until(f"the screen shows {patterns}", look)

    def is_restored(self) -> bool:
        self._read()
        return termios.tcgetattr(self._inner) == self._modes and self.sent.endswith("\x1b[?25h\x1b[?1049l")

    def ended(self) -> int:
        until("dwctl ends", lambda: self._read() or self.process.poll() is not None)
        return self.process.returncode

    def _read(self) -> None:
        with suppress(OSError):
            while select.select([self._outer], [], [], 0)[0]:
                self.sent += self._decoder.decode(os.read(self._outer, 1 << 16))
