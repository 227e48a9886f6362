"""Parses simple command-line values without typer, so that dwctl starts faster.

typer imports pydantic to check any value, which takes longer than importing grpc. Text, small numbers, choices and
defaults need no such check. All other values, including invalid ones, still go to typer.

Hazard: this sets a private attribute of typer's parameters. If a new typer version ignores that attribute, dwctl starts
more slowly, and `dwctl.cmdline.spellings` no longer normalizes argument values. Tests detect that.
"""

import re
from enum import Enum, EnumType
from typing import Any

from dwctl.cmdline.spellings import normalize_argument

_NOT_PLAIN = object()


class _Reader:
    def __init__(self, verb: str) -> None:
        self._verb = verb

    def coerce(self, value: Any, param: Any, ctx: Any) -> Any:
        value = normalize_argument(self._verb, param, value)
        parsed = _parse_simple(value, param)
        if parsed is not _NOT_PLAIN:
            return parsed
        param._runtime_param = None  # noqa: SLF001 - typer then makes its own
        try:
            return param.get_runtime_param().coerce(value, param=param, ctx=ctx)
        finally:
            param._runtime_param = self  # noqa: SLF001


def install_fast_parsers(command: Any, verb: str = "") -> None:
    for parameter in command.params:
        if parameter.type_descriptor.parameter_info.parser is None:
            parameter._runtime_param = _Reader(verb)  # noqa: SLF001


def _parse_simple(value: Any, parameter: Any) -> Any:
    """Parses a simple value as typer would. Returns _NOT_PLAIN if typer itself must parse it."""
    kind = parameter.type_descriptor.annotation
    if value is None:
        return None
    if kind == list[str] and isinstance(value, list | tuple) and all(map(_is_text, value)):
        return list(value)
    if kind is str and _is_text(value):
        return value
    if isinstance(kind, EnumType):
        members: list[Enum] = list(kind)
        return next((member for member in members if value in (member, member.value)), _NOT_PLAIN)
    if kind in (int, float) and re.fullmatch(r"(0|[1-9][0-9]{0,8})", str(value)):
        low, high, number = parameter.min, parameter.max, kind(value)
        return number if (low is None or low <= number) and (high is None or number <= high) else _NOT_PLAIN
    return _NOT_PLAIN


def _is_text(value: Any) -> bool:
    return isinstance(value, str) and value.isprintable()
