"""Converts dataclasses to and from JSON, for stored records and the saved progress of jobs. Bytes become hex."""

from functools import cache
from typing import Any, cast

from pydantic import ConfigDict, TypeAdapter, ValidationError

from dwd.base.errors import Corrupt


def to_json(value: object) -> bytes:
    """Returns the JSON of a dataclass."""
    shape: type = type(value)
    return _get_adapter(shape).dump_json(value)


def from_json[V](shape: type[V], encoded: bytes) -> V:
    """Reads what `to_json` wrote, and ignores unknown fields. Raises Corrupt."""
    try:
        value = _get_adapter(cast("type", shape)).validate_json(encoded)
    except ValidationError:  # its text quotes the input, which may be secret
        value = None
    if not isinstance(value, shape):
        raise Corrupt("stored.unreadable", f"a stored {shape.__name__} cannot be read")
    return value


@cache
def _get_adapter(shape: Any) -> TypeAdapter[Any]:
    # pydantic takes a configuration for a dataclass only where that stands inside another type.
    return TypeAdapter(shape | None, config=ConfigDict(ser_json_bytes="hex", val_json_bytes="hex"))
