"""The settings a daemon works with, as rows that people read: `dwctl config show`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from enum import Enum
from typing import Any

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from dwd.base.frozen import frozen
from dwd.node.config.accepted import auto_of
from dwd.node.config.load import is_secret, sections_of
from dwd.node.config.settings import Settings

HIDDEN = "(set, not shown)"


@frozen
class SettingRow:
    """`value` as a settings file says it; of a secret only whether there is one."""

    section: str
    key: str
    value: str
    is_default: bool


def listing(settings: Settings) -> tuple[SettingRow, ...]:
    """Lists every key, in the order of the settings file."""
    return tuple(row for name in sections_of(Settings) for row in _section(name, getattr(settings, name)))


def _section(name: str, value: BaseModel | tuple[BaseModel, ...]) -> Iterator[SettingRow]:
    if isinstance(value, tuple):
        for index, one in enumerate(value):
            yield from _rows(name, f"{name}[{index}]", one)
    else:
        yield from _rows(name, name, value)


def _rows(name: str, shown_as: str, section: BaseModel) -> Iterator[SettingRow]:
    for key, field in type(section).model_fields.items():
        value = getattr(section, key)
        hidden = is_secret((name, key)) and bool(value)
        is_default = not field.is_required() and value == _default(field)
        yield SettingRow(section=shown_as, key=key, value=HIDDEN if hidden else _text(value), is_default=is_default)


def _default(field: FieldInfo) -> object:
    return auto.choose() if (auto := auto_of(field)) else field.get_default(call_default_factory=True)


def _text(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, Enum):
        value = value.value
    if isinstance(value, tuple | list):
        return json.dumps([_text(one) for one in value])
    return json.dumps(value) if isinstance(value, bool | int | float) else str(value)
