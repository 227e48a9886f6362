"""The options that the commands of `dwd` share, and how they print."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import typer

from dwd.base.escaping import visible_lines
from dwd.base.quantities import in_unit

ConfigOption = Annotated[
    Path | None, typer.Option("--config", "-c", help="Settings file; without it defaults and DWD_ variables count.")
]
JsonFlag = Annotated[bool, typer.Option("--json", help="Print JSON for scripts.")]


def seconds_option(least: int, meaning: str) -> Any:
    """Declares an option that takes a number of seconds, or a duration."""

    def seconds(text: object) -> float:
        with suppress(ValueError):
            if (number := float(in_unit(str(text), "seconds"))) >= least:
                return number
        raise typer.BadParameter(f"give {least} or more seconds, or a time like 5m")

    return typer.Option(parser=seconds, metavar="TIME", help=meaning)


def say(text: str) -> None:
    sys.stdout.write((visible_lines(text) if sys.stdout.isatty() else text) + "\n")
    sys.stdout.flush()
