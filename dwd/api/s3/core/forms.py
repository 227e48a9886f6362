"""Parses browser upload forms (multipart/form-data) as a stream: first the fields, then the file.

    --BOUNDARY CRLF headers CRLF CRLF value CRLF --BOUNDARY ... CRLF --BOUNDARY--

Invariants:
* The size of the data before the file is limited, and no byte is searched for a boundary twice.
* The file's bytes are passed on as they arrive, except for the last few, which may be the start of a boundary.
* Anything after the file is ignored, as on AWS.

Source: RFC 7578, RFC 2046 section 5.1.1; AWS "POST Object".
"""

import re
from email.message import Message
from email.utils import collapse_rfc2231_value
from urllib.parse import quote

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.objects.s3protocol.xml_write import escape

FIELDS_BYTES_MAX = 64 * KIB
"""The size limit for everything before the file's content."""
BOUNDARY_CHARACTERS_MAX = 70
SEMICOLONS_MAX = 32
"""The maximum number of semicolons in a header. The standard library's parsing time is quadratic in this number."""
FILE = "file"
FILENAME = "${filename}"
_URL_FIELDS = ("redirect", "success_action_redirect", "x-amz-tagging")


@frozen
class Form:
    """The fields that precede the file. Names are lowercase. If a name is repeated, its last value is used."""

    fields: dict[str, str]
    """The fields with ${filename} expanded. The form's signed POST policy is checked against these final values."""
    unexpanded: dict[str, str]
    """The fields as they were sent."""
    content_type: str
    """The file part's content type, or "" if it has none."""

    @property
    def key(self) -> str:
        """The object key, or "" if the form has none."""
        return self.fields.get("key", "")


def parse_boundary(content_type: str) -> bytes:
    """Extracts the multipart boundary. Raises InvalidArgument s3.invalid_request if there is no valid one."""
    header = Message()
    header["content-type"] = content_type if content_type.isascii() else ""
    boundary = _read_parameter(header, "content-type", "boundary")
    if header.get_content_type() != "multipart/form-data" or not boundary:
        raise InvalidArgument("s3.invalid_request", "POST requires a multipart/form-data body with a boundary")
    if len(boundary) > BOUNDARY_CHARACTERS_MAX or not boundary.isascii():
        raise InvalidArgument("s3.invalid_request", "The boundary of the form is not valid")
    return boundary.encode()


class FormReader:
    """An incremental form parser. `form` is set when the file begins, and `ended` when it ends."""

    def __init__(self, boundary: bytes) -> None:
        self._delimiter = b"\r\n--" + boundary
        self._buffer = bytearray(b"\r\n")  # so that the first boundary looks like all others
        self._fields: dict[str, str] = {}
        self._head_end = -1
        """The offset at which the current part's headers end, or -1 while they are incomplete."""
        self._searched = 0
        self._bytes_read = 0
        self._in_preamble = True
        self.form: Form | None = None
        self.ended = False

    def feed(self, data: bytes) -> bytes:
        """Parses the next bytes of the request body, and returns the part that belongs to the uploaded file.

        Raises InvalidArgument s3.malformed_form, s3.form_too_large.
        """
        if self.ended:
            return b""
        self._buffer += data
        if self.form is None:
            self._bytes_read += len(data)
            self._read_fields()
            if self.form is None:
                if self._bytes_read > FIELDS_BYTES_MAX:
                    raise _too_large_error()
                return b""
        return self._pop_file_content()

    def missing_file_error(self) -> InvalidArgument:
        """Returns the error for a body that has ended before its file began."""
        if self._in_preamble and self._bytes_read:
            return _malformed_error()
        return InvalidArgument("s3.invalid_argument", "POST requires exactly one file upload per request.")

    def _read_fields(self) -> None:
        """Parses every complete part in the buffer, up to the file."""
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
                raise _malformed_error()
            head = self._read_head(bytes(self._buffer[len(self._delimiter) + 2 : head_end + 2]))
            name = _read_parameter(head, "content-disposition", "name").lower()
            if name == FILE:
                del self._buffer[: head_end + 4]
                filename = _read_parameter(head, "content-disposition", "filename").strip()
                self.form = Form(
                    fields=_expand_filename(self._fields, re.split(r"[/\\]", filename)[-1]),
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
                raise _malformed_error() from None
            del self._buffer[:end]
            self._head_end = -1
            self._searched = 0

    def _find(self, what: bytes, start: int) -> int:
        """Returns the buffer offset of the first match at or after `start`, or -1.

        After a miss, the next call skips the bytes that were already searched.
        """
        offset = self._buffer.find(what, max(start, self._searched))
        self._searched = 0 if offset >= 0 else max(0, len(self._buffer) - len(what) + 1)
        return offset

    @staticmethod
    def _read_head(text: bytes) -> Message:
        head = Message()
        for line in text.decode("utf-8", "replace").split("\r\n"):
            name, separator, value = line.partition(":")
            if line and not separator:
                raise _malformed_error()
            if line:
                try:
                    head[name.strip()] = value.strip()
                except ValueError:  # the name is empty, or has a space or a character outside printable ASCII
                    raise _malformed_error() from None
        return head

    def _pop_file_content(self) -> bytes:
        end = self._buffer.find(self._delimiter)
        if end >= 0:
            self.ended = True
        else:
            end = max(0, len(self._buffer) - len(self._delimiter) + 1)
        content = bytes(self._buffer[:end])
        del self._buffer[:end]
        return content


def _expand_filename(fields: dict[str, str], filename: str) -> dict[str, str]:
    """Replaces ${filename} in each field with the file's name. Raises InvalidArgument s3.form_too_large."""
    if sum(value.count(FILENAME) for value in fields.values()) * len(filename) > FIELDS_BYTES_MAX:
        raise _too_large_error()
    escaped = {"tagging": escape(filename), **dict.fromkeys(_URL_FIELDS, quote(filename, errors="replace"))}
    return {name: value.replace(FILENAME, escaped.get(name, filename)) for name, value in fields.items()}


def _too_large_error() -> InvalidArgument:
    return InvalidArgument("s3.form_too_large", "Your POST request fields preceding the upload file were too large.")


def _read_parameter(head: Message, header: str, name: str) -> str:
    """Returns a parameter of a header, or "" if it is absent. Raises InvalidArgument s3.malformed_form."""
    if head.get(header, "").count(";") > SEMICOLONS_MAX:
        raise _malformed_error()
    try:
        return collapse_rfc2231_value(head.get_param(name, "", header))
    except ValueError, TypeError:  # continuations and charsets of RFC 2231 that make no sense
        raise _malformed_error() from None


def _malformed_error() -> InvalidArgument:
    return InvalidArgument("s3.malformed_form", "The body of your POST request is not well-formed multipart/form-data.")
