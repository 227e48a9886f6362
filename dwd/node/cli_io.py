"""The options that the commands of `dwd` share, and how they print."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

from dwd.base.escaping import visible_lines

ConfigOption = Annotated[
    Path | None, typer.Option("--config", "-c", help="Settings file; without it defaults and DWD_ variables count.")
]
JsonFlag = Annotated[bool, typer.Option("--json", help="Print JSON for scripts.")]


def say(text: str) -> None:
    sys.stdout.write((visible_lines(text) if sys.stdout.isatty() else text) + "\n")
    sys.stdout.flush()
