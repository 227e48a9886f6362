"""The options that the commands of `dwd` share, and how they print."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

ConfigOption = Annotated[
    Path | None, typer.Option("--config", "-c", help="Settings file; without it defaults and DWD_ variables count.")
]
JsonFlag = Annotated[bool, typer.Option("--json", help="Print JSON for scripts.")]


def say(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()
