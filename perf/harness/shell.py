"""A shell at a terminal, and somebody who types commands into it and says yes to their questions.

The tour is recorded with it, and tests carry out the pages of the documentation with it.
"""

import os
import re
import select
import signal
import subprocess
import sys
import termios
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

_ENDED = re.compile(rb"\x1e(\d+)\x1e")
_QUESTION = re.compile(rb"(?:\[y/N\]|Type (\S+) to continue:) $")
_ESCAPE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


@dataclass(frozen=True, slots=True, kw_only=True)
class Typed:
    """A command that has ended. `text` is what the terminal shows of it, with the answers that were typed."""

    code: int
    text: str


class Shell:
    """One bash, so variables, functions and background jobs last from one command to the next."""

    def __init__(
        self, folder: Path, environment: Mapping[str, str], *, columns: int = 120, launcher: Sequence[str] = ()
    ) -> None:
        self._terminal, inside = os.openpty()
        termios.tcsetwinsize(inside, (50, columns))
        script, self._commands = os.pipe()
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "COLUMNS"))}
        self._bash = subprocess.Popen(
            [*launcher, "bash", "-o", "pipefail", f"/dev/fd/{script}"],
            cwd=folder,
            env={**inherited, "PATH": path, "TERM": "dumb", "DWCTL_CLUSTER": "", **environment},
            stdin=inside,
            stdout=inside,
            stderr=inside,
            pass_fds=(script,),
            start_new_session=True,
        )
        os.close(inside)
        os.close(script)

    def type(self, command: str, *, seconds: float = 180.0) -> Typed:
        """Raises TimeoutError."""
        os.write(self._commands, f"{command}\nprintf '\\036%s\\036' $?\n".encode())
        deadline, shown = time.monotonic() + seconds, b""
        while not (ended := _ENDED.search(shown)):
            if not select.select([self._terminal], [], [], max(0.0, deadline - time.monotonic()))[0]:
                raise TimeoutError(f"`{command}` has not ended:\n{shown.decode(errors='replace')}")
            shown += os.read(self._terminal, 65_536)
            if question := _QUESTION.search(shown):
                os.write(self._terminal, (question[1] or b"y") + b"\n")
        lines = _ESCAPE.sub("", shown[: ended.start()].decode(errors="replace")).split("\n")
        text = "\n".join(line.rstrip("\r").rpartition("\r")[2].rstrip() for line in lines)
        return Typed(code=int(ended[1]), text=text.strip("\n"))

    def close(self) -> None:
        """Ends the shell, and whatever it left running in the background."""
        with suppress(ProcessLookupError):
            os.killpg(self._bash.pid, signal.SIGKILL)
        self._bash.wait()
        os.close(self._commands)
        os.close(self._terminal)
