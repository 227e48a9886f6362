"""Lists a daemon's effective settings for `dwctl config show`."""

import json
from collections.abc import Iterator
from dataclasses import replace
from enum import Enum
from typing import Any

from pydantic import BaseModel

from dwd.api.admin.context import NodeSetting
from dwd.node.config.client_limits import choose_worker_bytes
from dwd.node.config.load import is_secret, sections_of
from dwd.node.config.settings import Settings
from dwd.runtime.resources import can_fit_device_processes, choose_worker_count

HIDDEN = "(set, not shown)"


def list_effective_settings(settings: Settings) -> tuple[NodeSetting, ...]:
    """Lists every key, in the order of the settings file."""
    workers = choose_worker_count()
    has_processes = settings.gateway.workers == workers and can_fit_device_processes(len(settings.devices))
    chosen = {("gateway", "workers"): _format(workers), ("blocks", "device_processes"): _format(has_processes)}
    chosen["gateway", "worker_bytes_max"] = _format(choose_worker_bytes(settings))
    rows = (row for name in sections_of(Settings) for row in _list_section(name, getattr(settings, name)))
    return tuple(
        replace(row, is_default=row.value == chosen[row.section, row.key]) if (row.section, row.key) in chosen else row
        for row in rows
    )


def _list_section(name: str, value: BaseModel | tuple[BaseModel, ...]) -> Iterator[NodeSetting]:
    if isinstance(value, tuple):
        for index, entry in enumerate(value):
            yield from _list_keys(name, f"{name}[{index}]", entry)
    else:
        yield from _list_keys(name, name, value)


def _list_keys(name: str, shown_as: str, section: BaseModel) -> Iterator[NodeSetting]:
    for key, field in type(section).model_fields.items():
        value = getattr(section, key)
        is_default = not field.is_required() and value == field.get_default(call_default_factory=True)
        hidden = is_secret((name, key)) and bool(value) and not is_default
        yield NodeSetting(section=shown_as, key=key, value=HIDDEN if hidden else _format(value), is_default=is_default)


def _format(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, Enum):
        value = value.value
    if isinstance(value, tuple | list):
        return json.dumps([_format(item) for item in value])
    return json.dumps(value) if isinstance(value, bool | int | float) else str(value)
