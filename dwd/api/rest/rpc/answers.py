"""Messages as bytes of JSON, made in pieces: an answer may tell of ten thousand things."""

from __future__ import annotations

import json
from typing import Any

from google.protobuf.message import Message

from dwd.base.documents import as_document, field_value
from dwd.base.work import Work

ITEMS_A_PIECE = 50


def encoded(message: Message) -> Work[bytes]:
    """As `dwd.base.documents` has it. Yields after some items of each list."""
    fields = []
    for field in message.DESCRIPTOR.fields:
        if field.is_repeated and field.message_type is not None and not field.message_type.GetOptions().map_entry:
            items = []
            for number, item in enumerate(getattr(message, field.name), 1):
                items.append(_json(as_document(item)))
                if not number % ITEMS_A_PIECE:
                    yield
            value = f"[{','.join(items)}]"
        else:
            value = _json(field_value(message, field))
        fields.append(f"{_json(field.name)}:{value}")
    return f"{{{','.join(fields)}}}".encode()


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
