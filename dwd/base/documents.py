"""Converts protobuf messages to the JSON values that `dwctl --json` and the REST API return.

The result follows protobuf's JSON mapping, but keeps the field names of the `.proto` files. 64-bit integers are written
as numbers, not strings; every parser of that mapping accepts both. Empty fields are included. An unset message or
optional field is null.

Source: protobuf.dev, "ProtoJSON Format".
"""

import math
from base64 import b64encode
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from google.protobuf.message import Message


def as_document(message: Message) -> dict[str, Any]:
    return {field.name: field_value(message, field) for field in message.DESCRIPTOR.fields}


def field_value(message: Message, field: Any) -> Any:
    """Returns the JSON value of the field with this descriptor."""
    value = getattr(message, field.name)
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        return dict(value)
    if field.is_repeated:
        return [_convert_value(field, item) for item in value]
    if field.has_presence and not message.HasField(field.name):
        return None
    return _convert_value(field, value)


def _convert_value(field: Any, value: Any) -> Any:
    if field.message_type is not None:
        return as_document(value)
    if field.enum_type is not None:
        known = field.enum_type.values_by_number.get(value)
        return value if known is None else known.name
    if isinstance(value, bytes):
        return b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    return value
