"""Recognises the errors of Python and protobuf that a value on the command line causes, in whichever verb."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from dwd.base.errors import InvalidArgument

_SURROGATE = re.compile("[\ud800-\udfff]")
"""Python turns each byte of an argument that is not UTF-8 into one."""
_OUT_OF_RANGE = "Value out of range: "


@contextmanager
def refusing_bad_values(verb: str, values: Iterable[object]) -> Iterator[None]:
    """Raises InvalidArgument for a text or number that no request can carry, and for a path that cannot be used."""
    try:
        yield
    except UnicodeError as error:  # the name of a file may be any bytes, so this cannot be checked in advance
        if (word := next(filter(_SURROGATE.search, _words(values)), None)) is None:
            raise
        hint = "names and keys are UTF-8; check the locale"
        raise InvalidArgument("dwctl.usage", f"{word[:40]!a} is not UTF-8", hint=hint) from error
    except ValueError as error:
        if not str(error).startswith(_OUT_OF_RANGE):
            raise
        message = f"a value is out of range: {str(error).removeprefix(_OUT_OF_RANGE)[:40]}"
        raise InvalidArgument("dwctl.usage", message, hint=f"see `dwctl {verb} --help`") from error
    except OSError as error:
        if error.filename is None:
            raise
        message = f"cannot use {str(error.filename)[:200]}: {error.strerror}"
        raise InvalidArgument("dwctl.file", message, hint="check the path") from error


def _words(values: Iterable[object]) -> Iterator[str]:
    for value in values:
        yield from map(str, value if isinstance(value, list | tuple) else [value])
