"""Writes and reads the messages of PostgreSQL's protocol as a client does, independently of the door's own code."""

import struct
from collections.abc import Sequence

SSL_REQUEST, GSS_REQUEST = struct.pack("!II", 8, 80877103), struct.pack("!II", 8, 80877104)


def message(kind: bytes, *parts: bytes | str) -> bytes:
    """A text gets its zero byte."""
    body = b"".join(part.encode() + b"\0" if isinstance(part, str) else part for part in parts)
    return kind + (len(body) + 4).to_bytes(4) + body


SYNC, FLUSH = message(b"S"), message(b"H")


def startup(version: int = 3 << 16, **parameters: str) -> bytes:
    return message(b"", version.to_bytes(4), *(word for pair in parameters.items() for word in pair), b"\0")


def query(text: str) -> bytes:
    return message(b"Q", text)


def parse(text: str, name: str = "", oids: Sequence[int] = ()) -> bytes:
    return message(b"P", name, text, struct.pack(f"!H{len(oids)}I", len(oids), *oids))


def bind(statement: str = "", portal: str = "", values: Sequence[bytes | None] = (), *, binary: bool = False) -> bytes:
    written = (b"\xff" * 4 if value is None else len(value).to_bytes(4) + value for value in values)
    return message(b"B", portal, statement, struct.pack("!HHH", 1, binary, len(values)), *written, b"\0\0")


def describe(kind: bytes, name: str = "") -> bytes:
    return message(b"D", kind, name)


def execute(portal: str = "", rows: int = 0) -> bytes:
    return message(b"E", portal, rows.to_bytes(4))


def close(kind: bytes, name: str = "") -> bytes:
    return message(b"C", kind, name)


def messages_in(data: bytes) -> list[tuple[str, bytes]]:
    """Returns the type and the body of each. The last must be whole."""
    found, at = [], 0
    while at < len(data):
        end = at + 1 + int.from_bytes(data[at + 1 : at + 5])
        assert at + 5 <= end <= len(data)
        found.append((chr(data[at]), data[at + 5 : end]))
        at = end
    return found


def values_in(row: bytes) -> list[bytes | None]:
    values: list[bytes | None] = []
    at = 2
    for _ in range(int.from_bytes(row[:2])):
        size = int.from_bytes(row[at : at + 4], signed=True)
        values.append(None if size < 0 else row[at + 4 : at + 4 + size])
        at += 4 + max(size, 0)
    assert at == len(row)
    return values


def fields_in(error: bytes) -> dict[str, str]:
    return {field[0]: field[1:] for field in error.decode().split("\0") if field}


def told(data: bytes) -> str:
    """Returns messages in short, such as "T D(1) C(SELECT 1) E(42601) Z(I)"."""
    return " ".join(kind + (f"({gist})" if (gist := _gist(kind, body)) else "") for kind, body in messages_in(data))


def _gist(kind: str, body: bytes) -> str:
    if kind in "EN":
        return fields_in(body)["C"]
    if kind == "D":
        return ",".join((value or b"").decode() for value in values_in(body))
    return body.decode().strip("\0").replace("\0", "=") if kind in "CZS" else ""
