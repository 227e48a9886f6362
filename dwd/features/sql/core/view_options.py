"""Parses and formats view options, which users type as text such as `;`, `false` or `{'day': 'DATE'}`."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import cast

import yaml

from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.features.sql.core.catalogue import Option
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import Format
from dwd.features.sql.core.read_options import validate_read_options

CHARACTERS_MAX = 16 * KIB
_BRACKETS_MAX = 100
"""The maximum number of opening brackets in an option's value. Deep nesting makes the YAML parser slow."""


def parse_options(form: Format, typed: Mapping[str, str]) -> tuple[tuple[str, Option], ...]:
    """Converts each option's text to the type that the option expects. Raises sql.invalid_read."""
    if sum(len(name) + len(text) for name, text in typed.items()) > CHARACTERS_MAX:
        raise Failure.INVALID_READ.error(f"the options of a view can be at most {CHARACTERS_MAX:,} characters long")
    texts = {name.lower(): text for name, text in typed.items()}
    if len(texts) < len(typed):
        raise Failure.INVALID_READ.error("an option is specified twice")
    if "format" in texts:
        raise Failure.INVALID_READ.error("a view's format cannot be set as an option", hint="pass --format")
    return tuple((name, _parse_value(form, name, texts[name])) for name in sorted(texts))


def option_text(value: Option) -> str:
    """Returns the value as it is written in `read(...)`. `parse_options` reads it back."""
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    if isinstance(value, int):
        return str(value).lower()
    items = ", ".join(
        option_text(item) if isinstance(item, str) else ": ".join(map(option_text, item)) for item in value
    )
    return f"[{items}]" if all(isinstance(item, str) for item in value) else f"{{{items}}}"


def _parse_value(form: Format, name: str, text: str) -> Option:
    for value in _guess_values(text):
        with suppress(InvalidArgument):
            validate_read_options(form, {name: value}, 0)
            return value
    if len(text) > 1 and text[0] in "[{":
        hint = "write a list as ['a', 'b'] and types as {'day': 'DATE'}; put strings in single quotes"
        raise Failure.INVALID_READ.error(f"invalid value for option {name[:64]!r}", hint=hint)
    validate_read_options(form, {name: text}, 0)
    return text


def _guess_values(text: str) -> Iterator[Option]:
    """Yields the typed values that the text could represent. SQL lists and structs are parsed as YAML."""
    if text.lower() in ("true", "false"):
        yield text.lower() == "true"
    if re.fullmatch(r"-?[0-9]{1,18}", text):
        yield int(text)
    if re.fullmatch(r"'(?:[^']|'')*'", text):
        yield text[1:-1].replace("''", "'")
    if text.startswith(("[", "{")) and text.count("[") + text.count("{") <= _BRACKETS_MAX:
        try:
            node = cast("yaml.Node", yaml.compose(text, yaml.SafeLoader))  # only an empty text gives None
        except yaml.YAMLError, ValueError, OverflowError:
            return
        pairs = isinstance(node, yaml.MappingNode)
        items = [part for pair in node.value for part in pair] if pairs else node.value
        if all(isinstance(item, yaml.ScalarNode) for item in items) and len(set(items)) == len(items):  # no aliases
            texts = tuple(str(item.value) for item in items)
            yield tuple(zip(texts[::2], texts[1::2], strict=True)) if pairs else texts
