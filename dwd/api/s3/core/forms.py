"""Upload forms of browsers (multipart/form-data), taken apart while they arrive: first all fields, then the file.

    --BOUNDARY CRLF headers CRLF CRLF value CRLF --BOUNDARY ... CRLF --BOUNDARY--

Invariants: what stands before the file is bounded, and no byte is searched twice; bytes of the file are given on as
they come, but for the few that may begin a boundary; what follows the file is ignored, as AWS does.
Source: RFC 7578, RFC 2046 section 5.1.1; AWS "POST Object".
"""

from __future__ import annotations

import re
from email.message import Message
from email.utils import collapse_rfc2231_value
from urllib.parse import quote

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.objects.s3protocol.xml_write import escape

FIELDS_BYTES_MAX = 64 * KIB
"""Everything before the file's bytes."""
BOUNDARY_CHARACTERS_MAX = 70
SEMICOLONS_MAX = 32
"""In one header. The time that the standard library takes to split it grows with their square."""
FILE = "file"
FILENAME = "${filename}"
_URL_FIELDS = ("redirect", "success_action_redirect", "x-amz-tagging")


@frozen
class Form:
    """What stands before the file. Names of fields are in lower case; of a repeated one the last counts."""

    fields: dict[str, str]
    """${filename} is expanded in them, so that a policy judges what will be stored."""
    unexpanded: dict[str, str]
    """The fields as they were sent."""
    content_type: str
    """Of the file's part; empty where it has none."""

    @property
    def key(self) -> str:
        """Of the object; empty where there is none."""
        return self.fields.get("key", "")


def boundary_of(content_type: str) -> bytes:
    """Raises InvalidArgument s3.invalid_request for what is no form."""
    header = Message()
    header["content-type"] = content_type if content_type.isascii() else ""
    boundary = _parameter(header, "content-type", "boundary")
    if header.get_content_type() != "multipart/form-data" or not boundary:
        raise InvalidArgument("s3.invalid_request", "POST requires a multipart/form-data body with a boundary")
    if len(boundary) > BOUNDARY_CHARACTERS_MAX or not boundary.isascii():
        raise InvalidArgument("s3.invalid_request", "The boundary of the form is not valid")
    return boundary.encode()


class FormReader:
    """Feed it all bytes of the body. `form` is there once the file begins, `ended` once it has ended."""

    def __init__(self, boundary: bytes) -> None:
        self._delimiter = b"\r\n--" + boundary
        self._buffer = bytearray(b"\r\n")  # so that the first boundary looks like all others
        self._fields: dict[str, str] = {}
        self._head_end = -1
        """Where the head of the part at the buffer's start ends; -1 while it is not there."""
        self._searched = 0
        self._bytes_read = 0
        self._in_preamble = True
        self.form: Form | None = None
        self.ended = False

    def feed(self, data: bytes) -> bytes:
        """The bytes of the file among these. Raises InvalidArgument s3.malformed_form, s3.form_too_large."""
        if self.ended:
            return b""
        self._buffer += data
        if self.form is None:
            self._bytes_read += len(data)
            self._read_fields()
            if self.form is None:
                if self._bytes_read > FIELDS_BYTES_MAX:
                    raise _too_large()
                return b""
        return self._take_file()

    def missing_file(self) -> InvalidArgument:
        """Returns the error for a body that has ended before its file began."""
        if self._in_preamble and self._bytes_read:
            return _malformed()
        return InvalidArgument("s3.invalid_argument", "POST requires exactly one file upload per request.")

    def _read_fields(self) -> None:
        """Every whole part that is there, up to the file."""
        if self._in_preamble:
            if (start := self._find(self._delimiter, 0)) < 0:
                return
            del self._buffer[:start]
            self._in_preamble = False
        while self.form is None:
            if self._head_end < 0:
                self._head_end = self._find(b"\r\n\r\n", len(self._delimiter))
            if self._head_end < 0:
                return
            head_end = self._head_end
            if not self._buffer.startswith(self._delimiter + b"\r\n"):
                raise _malformed()
            head = self._read_head(bytes(self._buffer[len(self._delimiter) + 2 : head_end + 2]))
            name = _parameter(head, "content-disposition", "name").lower()
            if name == FILE:
                del self._buffer[: head_end + 4]
                filename = _parameter(head, "content-disposition", "filename").strip()
                self.form = Form(
                    fields=_expanded(self._fields, re.split(r"[/\\]", filename)[-1]),
                    unexpanded=self._fields,
                    content_type=head.get("content-type", ""),
                )
                return
            end = self._find(self._delimiter, head_end + 2)
            if end < 0:
                return
            try:
                self._fields[name] = self._buffer[head_end + 4 : max(end, head_end + 4)].decode()
            except UnicodeDecodeError:
                raise _malformed() from None
            del self._buffer[:end]
            self._head_end = -1
            self._searched = 0

    def _find(self, what: bytes, start: int) -> int:
        """Where it stands at or behind `start`, or -1: then the next search goes on where this one ended."""
        found = self._buffer.find(what, max(start, self._searched))
        self._searched = 0 if found >= 0 else max(0, len(self._buffer) - len(what) + 1)
        return found

    @staticmethod
    def _read_head(text: bytes) -> Message:
        head = Message()
        for line in text.decode("utf-8", "replace").split("\r\n"):
            name, found, value = line.partition(":")
            if line and not found:
                raise _malformed()
            if line:
                head[name.strip()] = value.strip()
        return head

    def _take_file(self) -> bytes:
        end = self._buffer.find(self._delimiter)
        if end >= 0:
            self.ended = True
        else:
            end = max(0, len(self._buffer) - len(self._delimiter) + 1)
        taken = bytes(self._buffer[:end])
        del self._buffer[:end]
        return taken


def _expanded(fields: dict[str, str], filename: str) -> dict[str, str]:
    """Puts the file's name into the fields. Raises InvalidArgument s3.form_too_large."""
    if sum(value.count(FILENAME) for value in fields.values()) * len(filename) > FIELDS_BYTES_MAX:
        raise _too_large()
    escaped = {"tagging": escape(filename), **dict.fromkeys(_URL_FIELDS, quote(filename, errors="replace"))}
    return {name: value.replace(FILENAME, escaped.get(name, filename)) for name, value in fields.items()}


def _too_large() -> InvalidArgument:
    return InvalidArgument("s3.form_too_large", "Your POST request fields preceding the upload file were too large.")


def _parameter(head: Message, header: str, name: str) -> str:
    """Returns a parameter of a header, or nothing. Raises InvalidArgument s3.malformed_form."""
    if head.get(header, "").count(";") > SEMICOLONS_MAX:
        raise _malformed()
    try:
        return collapse_rfc2231_value(head.get_param(name, "", header))
    except (ValueError, TypeError):  # continuations and charsets of RFC 2231 that make no sense
        raise _malformed() from None


def _malformed() -> InvalidArgument:
    return InvalidArgument("s3.malformed_form", "The body of your POST request is not well-formed multipart/form-data.")
