"""Encodes the messages that the server sends to a PostgreSQL client.

A message is a type byte, a 4-byte length and a body. The rows of a query are not encoded here, because the query's
worker process encodes them.

Source: PostgreSQL manual, "Frontend/Backend Protocol", "Message Formats" and "Error and Notice Message Fields".
"""

import struct
from collections.abc import Sequence

from dwd.base.errors import DwError
from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.errors import Failure, position, sqlstate
from dwd.features.sql.postgres.core.types import modifier_of, type_of

_HEAD, _FIELD = struct.Struct("!cI"), struct.Struct("!IhIhih")


def _encode(kind: bytes, *parts: bytes) -> bytes:
    body = b"".join(parts)
    return _HEAD.pack(kind, len(body) + 4) + body


def _encode_text(text: str) -> bytes:
    """Encodes a NUL-terminated string. Embedded NULs are removed, because they would start another field."""
    return text.replace("\0", "").encode(errors="replace") + b"\0"


ACCEPT_TLS, DECLINE = b"S", b"N"
AUTHENTICATED = _encode(b"R", (0).to_bytes(4))
ASK_PASSWORD = _encode(b"R", (3).to_bytes(4))
PARSED, BOUND, CLOSED = _encode(b"1"), _encode(b"2"), _encode(b"3")
NO_DATA, SUSPENDED, EMPTY_QUERY = _encode(b"n"), _encode(b"s"), _encode(b"I")
COPY_DONE = _encode(b"c")


def encode_sasl_request(mechanisms: Sequence[str]) -> bytes:
    return _encode(b"R", (10).to_bytes(4), *map(_encode_text, mechanisms), b"\0")


def encode_sasl_continue(challenge: str) -> bytes:
    return _encode(b"R", (11).to_bytes(4), challenge.encode())


def encode_sasl_final(signature: str) -> bytes:
    return _encode(b"R", (12).to_bytes(4), signature.encode())


def encode_negotiation(unknown_options: Sequence[str]) -> bytes:
    """Encodes NegotiateProtocolVersion, which announces version 3.0 and lists the client's unrecognized options."""
    return _encode(b"v", (3 << 16).to_bytes(4), len(unknown_options).to_bytes(4), *map(_encode_text, unknown_options))


def encode_key_data(key: bytes) -> bytes:
    return _encode(b"K", key)


def encode_parameter_status(name: str, value: str) -> bytes:
    return _encode(b"S", _encode_text(name), _encode_text(value))


def encode_ready_for_query(status: bytes) -> bytes:
    return _encode(b"Z", status)


def encode_command_complete(*words: object) -> bytes:
    """Encodes CommandComplete. `words` form its tag, such as the verb and the row count."""
    return _encode(b"C", _encode_text(" ".join(map(str, words))))


def parameter_description(oids: Sequence[int]) -> bytes:
    return _encode(b"t", len(oids).to_bytes(2), *(oid.to_bytes(4) for oid in oids))


def row_description(columns: Sequence[Column], binary: Sequence[bool]) -> bytes:
    fields = []
    for column, is_binary in zip(columns, binary, strict=True):
        kind = type_of(column.type)
        fields.append(
            _encode_text(column.name) + _FIELD.pack(0, 0, kind.oid, kind.size, modifier_of(column.type), is_binary)
        )
    return _encode(b"T", len(columns).to_bytes(2), *fields)


def encode_copy_out(columns: int, *, binary: bool) -> bytes:
    return _encode(b"H", binary.to_bytes(1), columns.to_bytes(2), binary.to_bytes(2) * columns)


def encode_text_row(values: Sequence[str]) -> bytes:
    """Encodes a DataRow of text values, which are identical in the text and binary formats."""
    encoded = [value.encode() for value in values]
    return _encode(b"D", len(values).to_bytes(2), *(len(value).to_bytes(4) + value for value in encoded))


def end_of_rows(rows: bytes, start: int, count: int) -> int:
    """Returns the offset after `count` DataRow messages, counting from `start`. Raises Unavailable."""
    for _ in range(count):
        start += 1 + int.from_bytes(rows[start + 1 : start + _HEAD.size])
        if start > len(rows):
            raise Failure.INTERNAL.error("the query returned fewer rows than it reported")
    return start


def encode_error_response(failure: DwError, *, fatal: bool = False) -> bytes:
    """Encodes ErrorResponse. `fatal` tells the client that the connection will close."""
    return _encode(b"E", *_encode_fields(failure, "FATAL" if fatal else "ERROR"))


def encode_warning(failure: DwError) -> bytes:
    return _encode(b"N", *_encode_fields(failure, "WARNING"))


def encode_notice(text: str) -> bytes:
    return _encode(b"N", b"SNOTICE\0VNOTICE\0C00000\0M", _encode_text(text), b"\0")


def _encode_fields(failure: DwError, severity: str) -> list[bytes]:
    fields = {
        b"S": severity,
        b"V": severity,
        b"C": sqlstate(failure),
        b"M": failure.message,
        b"H": failure.hint,
        b"P": str(position(failure) or ""),
        b"R": failure.code,
    }
    return [*(kind + _encode_text(value) for kind, value in fields.items() if value), b"\0"]
