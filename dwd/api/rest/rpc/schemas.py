"""Converts the admin API's messages and their comments to JSON Schema.

A response includes every field, and later versions may add more. A request may omit fields or set them to null, but may
not include unknown ones.
"""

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


def build_message_schemas(requests: Iterable[Descriptor], answers: Iterable[Descriptor]) -> dict[str, Schema]:
    """Returns the schemas of the messages and their nested messages, by name.

    A message used in both requests and responses gets the request schema.
    """
    in_requests = {message.full_name: message for root in requests for message in _walk_messages(root)}
    in_responses = {message.full_name: message for root in answers for message in _walk_messages(root)}
    return {
        message.name: _build_message_schema(message, asked=name in in_requests)
        for name, message in (in_responses | in_requests).items()
    }


def schema_reference(message: Descriptor) -> Schema:
    return {"$ref": REFERENCE + message.name}


def field_schema(field: FieldDescriptor) -> Schema:
    """Returns the field's schema: an object for a map, an array for a repeated field, or else a single value."""
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        return {
            "type": "object",
            "additionalProperties": _build_value_schema(field.message_type.fields_by_name["value"]),
        }
    value = _build_value_schema(field)
    return {"type": "array", "items": value} if field.is_repeated else value


def format_proto_comment(name: str) -> str:
    """Returns the comment of a file, service, method, message or field, formatted as a sentence."""
    text = COMMENTS.get(name, "")
    return text[:1].upper() + text[1:] + ("" if not text or text.endswith((".", "!", "?")) else ".")


def _build_message_schema(message: Descriptor, *, asked: bool) -> Schema:
    properties: dict[str, Schema] = {}
    for field in message.fields:
        schema, text = field_schema(field), format_proto_comment(field.full_name)
        if asked or (field.has_presence and not field.is_repeated):
            schema = {"anyOf": [schema, {"type": "null"}]}
        properties[field.name] = {**schema, "description": text} if text else schema
    message_schema: dict[str, object] = {"type": "object", "properties": properties}
    if format_proto_comment(message.full_name):
        message_schema["description"] = format_proto_comment(message.full_name)
    return {**message_schema, **({"additionalProperties": False} if asked else {"required": list(properties)})}


def _build_value_schema(field: FieldDescriptor) -> Schema:
    if field.message_type is not None:
        return schema_reference(field.message_type)
    if field.enum_type is not None:
        return {**TEXT, "enum": [value.name for value in field.enum_type.values]}
    if field.type in _BOUNDS:
        least, most = _BOUNDS[field.type]
        return {"type": "integer", "minimum": least, "maximum": most}
    return _SIMPLE[field.type]


def _walk_messages(root: Descriptor) -> Iterator[Descriptor]:
    """Yields the message and all nested message types, except map entries."""
    visited, pending = {root.full_name}, [root]
    while pending:
        message = pending.pop()
        if not message.GetOptions().map_entry:
            yield message
        for field in message.fields:
            inner = field.message_type
            if inner is not None and inner.full_name not in visited:
                visited.add(inner.full_name)
                pending.append(inner)
