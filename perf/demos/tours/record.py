"""The page that the tour writes: sentences, and commands with what they really printed."""

import json
import re
import socket
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from perf.harness.shell import Shell

ROOT = Path(__file__).resolve().parents[3]
TOURS = ROOT / "dist" / "tours"
"""Where the tours that are not in the manual write their pages."""
OUT_HELP = "page to write if the tour succeeds (default: %(default)s)"
COLUMNS = 110
PAGE_COLUMNS = 120
COMMAND_SECONDS = 600.0
POLL_SECONDS = 1.0
_SECRET = re.compile(r"(secret key +)\S+")


class Record:
    """Its methods end the tour when something does not go as the page is about to say."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        environment = {"XDG_CONFIG_HOME": str(folder / "home"), "AWS_EC2_METADATA_DISABLED": "true"}
        self._shell = Shell(folder, environment, columns=COLUMNS)
        self._parts: list[str] = []
        self._began = time.monotonic()

    def close(self) -> None:
        self._shell.close()

    def say(self, text: str) -> None:
        """Adds a heading or a paragraph."""
        self._add(textwrap.fill(" ".join(text.split()), PAGE_COLUMNS, break_long_words=False, break_on_hyphens=False))

    def quote(self, text: str) -> None:
        self._add(text.strip())

    def show(self, command: str, *, code: int = 0, paragraphs: int | None = None) -> str:
        """Runs a command, adds it with its output or the first `paragraphs` of it, and returns the whole output."""
        text = self._private(self.do(command, code=code))
        shown = f"$ {command}\n{_folded(_shortened(text, paragraphs))}".rstrip()
        sys.stderr.write(f"[{time.monotonic() - self._began:3.0f} s] {shown}\n")
        if self._parts[-1].startswith("```console"):
            self._parts[-1] = f"{self._parts[-1].removesuffix('```')}\n{shown}\n```"
        else:
            self._parts.append(f"```console\n{shown}\n```")
        return text

    def do(self, command: str, *, code: int = 0) -> str:
        """Runs a command that the page leaves out."""
        typed = self._shell.type(command, seconds=COMMAND_SECONDS)
        if typed.code != code:
            sys.exit(f"`{command}` exited with status {typed.code}:\n{typed.text}")
        return typed.text

    def retry(self, command: str, *, seconds: float) -> None:
        """Like `do`, but repeats the command until it succeeds or the time is over."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if self._shell.type(command, seconds=COMMAND_SECONDS).code == 0:
                return
            time.sleep(POLL_SECONDS)
        self.do(command)

    def ask(self, words: str) -> Any:
        return json.loads(self.do(f"dwctl {words} --json | cat"))

    def until(self, what: str, holds: Callable[[], object], *, seconds: float = 180.0) -> None:
        deadline = time.monotonic() + seconds
        while not holds():
            if time.monotonic() > deadline:
                sys.exit(f"timed out after {seconds:.0f} s waiting until {what}")
            time.sleep(POLL_SECONDS)

    def page(self) -> str:
        page = "\n\n".join(self._parts) + "\n"
        if self.folder.name in page or str(Path.home()) + "/" in page:
            sys.exit("the page contains a local path")
        return page

    def write(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(self.page())
        print(f"wrote {path}")

    def _add(self, text: str) -> None:
        sys.stderr.write(f"\n{text}\n\n")
        self._parts.append(text)

    def _private(self, text: str) -> str:
        """Takes out what tells of this machine, and the cluster's secret."""
        text = text.replace(f"{self.folder}/", "").replace(sys.executable, "python")
        text = re.sub(rf"\b{re.escape(socket.gethostname())}\b", "laptop", text)
        return _SECRET.sub(r"\1…", text)


def expect(text: str, *phrases: str) -> None:
    """Ends the tour unless the text has all the phrases, however its lines are broken."""
    if missing := [one for one in phrases if one not in " ".join(text.split())]:
        sys.exit(f"the output does not contain {missing}:\n{text}")


def _shortened(text: str, paragraphs: int | None) -> str:
    parts = text.rstrip().split("\n\n")
    return text if parts[:paragraphs] == parts else "\n\n".join(parts[:paragraphs]) + "\n…"


def _folded(text: str) -> str:
    """Breaks the lines of programs that leave that to the terminal."""
    return "\n".join(textwrap.fill(line, COLUMNS) if len(line) > PAGE_COLUMNS else line for line in text.split("\n"))
