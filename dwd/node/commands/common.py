"""The options that the commands of `dwd` share, and how they print."""

import errno
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Annotated, Any

import typer

from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_lines
from dwd.base.quantities import convert_to_unit

ConfigOption = Annotated[
    Path | None,
    typer.Option("--config", "-c", help="Settings file. Without it, the defaults and DWD_ variables are used."),
]
JsonFlag = Annotated[bool, typer.Option("--json", help="Print JSON for scripts.")]


def seconds_option(least: int, meaning: str) -> Any:
    """Declares an option that takes a number of seconds or a duration, of at least `least` seconds."""

    def parse_seconds(text: object) -> float:
        with suppress(ValueError):
            if (number := float(convert_to_unit(str(text), "seconds"))) >= least:
                return number
        raise typer.BadParameter(f"specify {least} or more seconds, or a duration like 5m")

    return typer.Option(parser=parse_seconds, metavar="TIME", help=meaning)


@contextmanager
def translate_argument_errors() -> Iterator[None]:
    """Converts errors caused by non-UTF-8 arguments or invalid paths into InvalidArgument.

    Other OS errors propagate, because they may be a failure of the daemon.
    """
    try:
        yield
    except UnicodeEncodeError as error:
        if (word := next((argument for argument in sys.argv if not argument.isprintable()), None)) is None:
            raise
        raise InvalidArgument("node.argument", f"{word[:40]!a} is not valid UTF-8", hint="check the locale") from error
    except OSError as error:
        if error.errno not in {errno.ENAMETOOLONG, errno.EISDIR, errno.ENOTDIR, errno.ELOOP}:
            raise
        message = f"cannot use {str(error.filename)[:200]}: {error.strerror}"
        raise InvalidArgument("node.argument", message, hint="check the path") from error


def print_line(text: str) -> None:
    sys.stdout.write((escape_lines(text) if sys.stdout.isatty() else text) + "\n")
    sys.stdout.flush()
