"""Defines the messages that a PostgreSQL client sends, and parses them from its byte stream.

    startup messages   [4 length][4 code or version][body]
    all others         [1 type][4 length][body]

Each field is shown with its size in bytes. Numbers are big-endian. The length includes the length field itself, but not
the type byte. Text is UTF-8 and ends with a zero byte.

Source: PostgreSQL manual, "Frontend/Backend Protocol", "Message Formats".
"""

import struct
from collections.abc import Callable, Mapping
from dataclasses import field

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB, counted
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import PARAMETERS_MAX

OPENING_BYTES_MAX = 4 * KIB
"""The largest message of a client that has not signed in."""
MESSAGE_BYTES_MAX = MIB
COLUMNS_MAX = 1664
"""The most columns in a result. PostgreSQL has the same limit."""

_CANCEL, _SSL, _GSS = 80877102, 80877103, 80877104
_LENGTH, _SHORT, _SIGNED = struct.Struct("!I"), struct.Struct("!H"), struct.Struct("!i")


@frozen
class EncryptionRequest:
    tls: bool
    """True requests TLS, and False requests GSSAPI."""


@frozen
class CancelRequest:
    key: bytes = field(repr=False)
    """The process id and the secret, as BackendKeyData gave them."""


@frozen
class Startup:
    minor_version: int
    parameters: Mapping[str, str]


@frozen
class Frame:
    """A message whose body is not yet decoded."""

    kind: bytes
    body: bytes = field(repr=False)


@frozen
class Query:
    text: str


@frozen
class Parse:
    name: str
    text: str
    oids: tuple[int, ...]
    """The type OIDs of the parameters, in order. 0 means unspecified, and trailing parameters may be left out."""


@frozen
class Bind:
    """A Bind message. An empty format list means text, and a single format applies to all values."""

    portal: str
    statement: str
    binary_values: tuple[bool, ...]
    values: tuple[bytes | None, ...] = field(repr=False)
    binary_columns: tuple[bool, ...]


@frozen
class Describe:
    is_portal: bool
    name: str


@frozen
class Execute:
    portal: str
    rows_max: int
    """The most rows to return, or 0 for all rows."""


@frozen
class Close:
    is_portal: bool
    name: str


type Opening = EncryptionRequest | CancelRequest | Startup
type Message = Query | Parse | Bind | Describe | Execute | Close

QUERY, SYNC, FLUSH, TERMINATE, PASSWORD, FUNCTION_CALL = b"Q", b"S", b"H", b"X", b"p", b"F"


class Inbox:
    """Buffers a client's bytes and splits them into messages. It is unusable after an error."""

    def __init__(self) -> None:
        self._bytes = bytearray()

    def __len__(self) -> int:
        return len(self._bytes)

    def add(self, data: bytes) -> None:
        self._bytes += data

    def take_startup_message(self) -> Opening | None:
        """Consumes a startup-phase message, or returns None if it is incomplete. Raises InvalidArgument."""
        content = self._take(0, OPENING_BYTES_MAX)
        return None if content is None else _read_startup_message(Cursor(content))

    def take_frame(self, bytes_max: int) -> Frame | None:
        """Consumes the next message, or returns None if it is incomplete.

        Raises InvalidArgument for an invalid length, without waiting for the body.
        """
        kind = bytes(self._bytes[:1])
        body = self._take(1, bytes_max)
        return None if body is None else Frame(kind=kind, body=body)

    def _take(self, at: int, bytes_max: int) -> bytes | None:
        """Removes the next message and returns its body, or None if it is incomplete.

        `at` is the offset of the length field in the message.
        """
        if len(self._bytes) < at + _LENGTH.size:
            return None
        (length,) = _LENGTH.unpack_from(self._bytes, at)
        if not _LENGTH.size <= length <= bytes_max:
            raise protocol_error(f"invalid message length {length}: expected 4 to {bytes_max} bytes")
        if len(self._bytes) < at + length:
            return None
        body = bytes(self._bytes[at + _LENGTH.size : at + length])
        del self._bytes[: at + length]
        return body


class Cursor:
    """Reads the fields of one message body. Every method raises InvalidArgument if the body is malformed."""

    def __init__(self, body: bytes) -> None:
        self._body, self._offset = body, 0

    def read_bytes(self, size: int) -> bytes:
        if not 0 <= size <= len(self._body) - self._offset:
            raise protocol_error("a message is truncated")
        self._offset += size
        return self._body[self._offset - size : self._offset]

    def read_number(self, layout: struct.Struct = _SIGNED) -> int:
        return int(layout.unpack(self.read_bytes(layout.size))[0])

    def text(self) -> str:
        """Reads a NUL-terminated UTF-8 string."""
        raw = self.read_bytes(self._body.find(b"\0", self._offset) - self._offset)
        self._offset += 1
        return decode_utf8(raw)

    def read_value(self) -> bytes | None:
        """Reads a length-prefixed value. A length of -1 means NULL."""
        size = self.read_number()
        return None if size == -1 else self.read_bytes(size)

    def read_count(self, most: int) -> range:
        """Reads an item count of at most `most`, and returns a range of that length."""
        count = self.read_number(_SHORT)
        if count > most:
            raise Failure.TOO_LONG.error(f"a message lists {count} parameters or columns; the limit is {most}")
        return range(count)

    def end(self) -> None:
        """Checks that the whole body has been read."""
        if self._offset != len(self._body):
            raise protocol_error("a message has extra data after its last field")


def is_known(frame: Frame) -> bool:
    """Returns whether a client that has signed in may send this type of message."""
    return frame.kind in _READERS or frame.kind in {SYNC, FLUSH, FUNCTION_CALL}


def decode(frame: Frame) -> Message:
    """Reads a message that has a body. Raises InvalidArgument."""
    if frame.kind not in _READERS:
        raise Failure.NOT_SUPPORTED.error("functions cannot be called by OID", hint="call them in a query")
    cursor = Cursor(frame.body)
    message = _READERS[frame.kind](cursor)
    cursor.end()
    return message


def decode_password(frame: Frame) -> str:
    cursor = Cursor(frame.body)
    word = cursor.text()
    cursor.end()
    return word


def decode_sasl_initial(frame: Frame) -> tuple[str, str]:
    """Returns the mechanism that the client has chosen, and its first message."""
    cursor = Cursor(frame.body)
    mechanism, first = cursor.text(), cursor.read_value()
    cursor.end()
    return mechanism, decode_utf8(first or b"")


def expand_formats(formats: tuple[bool, ...], count: int) -> tuple[bool, ...]:
    """Returns one format for each of `count` parameters or columns. Raises InvalidArgument."""
    if len(formats) <= 1:
        return (formats or (False,)) * count
    if len(formats) != count:
        raise protocol_error(f"Bind supplies {counted(len(formats), 'format')} for {count} parameters or columns")
    return formats


def decode_utf8(raw: bytes) -> str:
    try:
        return raw.decode()
    except UnicodeDecodeError:
        raise Failure.INVALID_TEXT.error("the text is not valid UTF-8") from None


def protocol_error(message: str) -> DwError:
    return Failure.PROTOCOL.error(message)


def _read_startup_message(cursor: Cursor) -> Opening:
    code = cursor.read_number(_LENGTH)
    opening: Opening
    if code in {_SSL, _GSS}:
        opening = EncryptionRequest(tls=code == _SSL)
    elif code == _CANCEL:
        opening = CancelRequest(key=cursor.read_bytes(8))
    else:
        major, minor = divmod(code, 1 << 16)
        if major != 3:
            message = f"unsupported protocol version {major}.{minor}"
            raise Failure.NOT_SUPPORTED.error(message, hint="use a client that supports version 3")
        opening = Startup(minor_version=minor, parameters={name: cursor.text() for name in iter(cursor.text, "")})
    cursor.end()
    return opening


def _read_parse(cursor: Cursor) -> Parse:
    name, text = cursor.text(), cursor.text()
    return Parse(
        name=name, text=text, oids=tuple(cursor.read_number(_LENGTH) for _ in cursor.read_count(PARAMETERS_MAX))
    )


def _read_bind(cursor: Cursor) -> Bind:
    return Bind(
        portal=cursor.text(),
        statement=cursor.text(),
        binary_values=_read_formats(cursor, PARAMETERS_MAX),
        values=tuple(cursor.read_value() for _ in cursor.read_count(PARAMETERS_MAX)),
        binary_columns=_read_formats(cursor, COLUMNS_MAX),
    )


def _read_formats(cursor: Cursor, most: int) -> tuple[bool, ...]:
    codes = [cursor.read_number(_SHORT) for _ in cursor.read_count(most)]
    if any(code > 1 for code in codes):
        raise protocol_error("a format code must be 0 (text) or 1 (binary)")
    return tuple(map(bool, codes))


def _read_is_portal(cursor: Cursor) -> bool:
    kind = cursor.read_bytes(1)
    if kind not in {b"S", b"P"}:
        raise protocol_error("Describe and Close must specify a statement (S) or a portal (P)")
    return kind == b"P"


_READERS: Mapping[bytes, Callable[[Cursor], Message]] = {
    QUERY: lambda cursor: Query(text=cursor.text()),
    b"P": _read_parse,
    b"B": _read_bind,
    b"D": lambda cursor: Describe(is_portal=_read_is_portal(cursor), name=cursor.text()),
    b"E": lambda cursor: Execute(portal=cursor.text(), rows_max=max(cursor.read_number(), 0)),
    b"C": lambda cursor: Close(is_portal=_read_is_portal(cursor), name=cursor.text()),
}
