"""Messages of the admin API as JSON Schema, with what their comments say.

An answer shows every field, and later versions may add some. A request may leave fields out, or say null for them, and
names no others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from dwd.api.rest.core.operations import REFERENCE, TEXT, Schema
from dwd.pb.comments import COMMENTS

_INT32, _UINT32 = (-(1 << 31), (1 << 31) - 1), (0, (1 << 32) - 1)
_INT64, _UINT64 = (-(1 << 63), (1 << 63) - 1), (0, (1 << 64) - 1)
_BOUNDS = {
    FieldDescriptor.TYPE_INT32: _INT32,
    FieldDescriptor.TYPE_INT64: _INT64,
    FieldDescriptor.TYPE_UINT32: _UINT32,
    FieldDescriptor.TYPE_UINT64: _UINT64,
}
_SIMPLE: dict[int, Schema] = {
    FieldDescriptor.TYPE_STRING: TEXT,
    FieldDescriptor.TYPE_BOOL: {"type": "boolean"},
    FieldDescriptor.TYPE_DOUBLE: {"type": "number"},
    FieldDescriptor.TYPE_BYTES: {**TEXT, "contentEncoding": "base64"},
}


def schemas(requests: Iterable[Descriptor], answers: Iterable[Descriptor]) -> dict[str, Schema]:
    """The messages and whatever they hold, by name. One that stands in both is described as in requests."""
    asked = {message.full_name: message for root in requests for message in _reachable(root)}
    described = {message.full_name: message for root in answers for message in _reachable(root)}
    return {message.name: _message(message, asked=name in asked) for name, message in (described | asked).items()}


def reference(message: Descriptor) -> Schema:
    return {"$ref": REFERENCE + message.name}


def field_schema(field: FieldDescriptor) -> Schema:
    """What one value of the field looks like, or all of them where it repeats."""
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        return {"type": "object", "additionalProperties": _value(field.message_type.fields_by_name["value"])}
    value = _value(field)
    return {"type": "array", "items": value} if field.is_repeated else value


def comment(name: str) -> str:
    """What the comment of a file, service, method, message or field says, as a sentence."""
    text = COMMENTS.get(name, "")
    return text[:1].upper() + text[1:] + ("" if not text or text.endswith((".", "!", "?")) else ".")


def _message(message: Descriptor, *, asked: bool) -> Schema:
    properties: dict[str, Schema] = {}
    for field in message.fields:
        schema, text = field_schema(field), comment(field.full_name)
        if asked or (field.has_presence and not field.is_repeated):
            schema = {"anyOf": [schema, {"type": "null"}]}
        properties[field.name] = {**schema, "description": text} if text else schema
    found: dict[str, object] = {"type": "object", "properties": properties}
    if comment(message.full_name):
        found["description"] = comment(message.full_name)
    return {**found, **({"additionalProperties": False} if asked else {"required": list(properties)})}


def _value(field: FieldDescriptor) -> Schema:
    if field.message_type is not None:
        return reference(field.message_type)
    if field.enum_type is not None:
        return {**TEXT, "enum": [value.name for value in field.enum_type.values]}
    if field.type in _BOUNDS:
        least, most = _BOUNDS[field.type]
        return {"type": "integer", "minimum": least, "maximum": most}
    return _SIMPLE[field.type]


def _reachable(root: Descriptor) -> Iterator[Descriptor]:
    """The message and all that it holds, but the entries of maps."""
    visited, left = {root.full_name}, [root]
    while left:
        message = left.pop()
        if not message.GetOptions().map_entry:
            yield message
        for field in message.fields:
            inner = field.message_type
            if inner is not None and inner.full_name not in visited:
                visited.add(inner.full_name)
                left.append(inner)
