"""Matches the parameters of a text with the values that came beside it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import PARAMETERS_MAX, Mode, Statement, Value
from dwd.features.sql.guard.edits import Edit
from dwd.features.sql.guard.tokens import Kind, Token, fold


def numbering(found: Sequence[Token]) -> Iterator[Edit]:
    """Yields edits that give each question mark its number, so that it keeps it when others are taken out."""
    first, count = "", 0
    for token in found:
        if token.kind is not Kind.PARAMETER:
            continue
        style = "?" if token.text == "?" else "$1" if _is_number(token.text[1:]) else "$name"
        first = first or style
        if style != first:
            message = f"the text mixes parameters like {first} and like {style}"
            raise Failure.MIXED_PARAMETERS.error(message, position=token.start + 1)
        if style == "?":
            count += 1
            yield Edit(token.start, token.end, f" ${count} ")


def ordered(written: Iterable[str]) -> tuple[str, ...]:
    """Returns each name once: numbers in their order, other names in the spelling and order that they first have."""
    names: dict[str, str] = {}
    for name in written:
        names.setdefault(fold(name), name)
    if len(names) > PARAMETERS_MAX:
        hint = "send a list as one parameter: WHERE key IN $keys"
        raise Failure.TOO_LONG.error(f"the text has more than {PARAMETERS_MAX} parameters", hint=hint)
    return tuple(sorted(names, key=int) if all(map(_is_number, names)) else names.values())


def values_of(names: Sequence[str], statement: Statement) -> dict[str, Value]:
    """Returns the value of each name. Raises a DwError if one is missing or left over. Case does not count."""
    spelling = {fold(name): name for name in names}
    values: dict[str, Value] = {}
    for given, value in statement.parameters.items():
        name = spelling.get(fold(given))
        if name is None or name in values:
            raise Failure.SURPLUS_PARAMETER.error(f"the text has no parameter for the value named {given[:80]!r}")
        values[name] = value
    missing = [name for name in names if name not in values]
    if missing and statement.mode is not Mode.DESCRIBE:
        raise Failure.MISSING_PARAMETER.error(f"the parameter ${missing[0]:.80} has no value")
    return {name: values.get(name) for name in names}


def _is_number(name: str) -> bool:
    return name.isascii() and name.isdigit() and len(name) < 20
