"""Decodes the aws-chunked framing incrementally, as bytes arrive.

    hex-size [;chunk-signature=HEX] CRLF  data  CRLF     any number of times
    0        [;chunk-signature=HEX] CRLF                 the last chunk
    [name:value [LF] CRLF]...  [x-amz-trailer-signature:HEX CRLF]  [CRLF]      trailers, where announced

Invariants: the result does not depend on how the input is split across `feed` calls. At most LINE_BYTES_MAX bytes are
buffered, and payload is returned as views of the input. One `feed` call decodes at most CHUNKS_AHEAD chunks, plus one
chunk per CHUNK_BYTES_MEAN bytes of input.

Hazard: some clients omit the final CRLF after the last trailer. minio-go ends each trailer with LF only, and sends one
CRLF between the trailers and their signature.

Source: AWS "Signature calculations: transferring payload in multiple chunks". AWS requires at least 8 KiB in every
chunk but the last (InvalidChunkSizeError). This decoder requires only an average of 1 KiB.
"""

from enum import Enum

from dwd.api.s3.core.payload import PUT_BYTES_MAX
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_hex

LINE_BYTES_MAX = 4_096
TRAILERS_MAX = 16
CHUNK_BYTES_MEAN = 1_024
CHUNKS_AHEAD = 512
"""The number of undersized chunks tolerated in a burst. A body with at most this many chunks is always accepted."""
_CREDIT_MAX = CHUNKS_AHEAD * CHUNK_BYTES_MEAN
_EMPTY_LINES_MAX = 4
"""The empty lines allowed after the body. Some clients send two after the trailers."""
_SIGNATURE = b"chunk-signature="


@frozen(kw_only=False)
class ChunkData:
    """A piece of a chunk's payload."""

    data: memoryview


@frozen(kw_only=False)
class ChunkEnd:
    """Marks the end of a chunk. `signature` is the unverified signature from its header, or "" if it is unsigned."""

    signature: str


Event = ChunkData | ChunkEnd


class _State(Enum):
    SIZE = "size"
    DATA = "data"
    AFTER_DATA = "after data"
    TRAILER = "trailer"
    DONE = "done"


class ChunkedDecoder:
    """Decodes a body into payload pieces and chunk ends. `trailers` is complete once `finish` returns."""

    def __init__(self, *, signed: bool, trailers: bool) -> None:
        self.trailers: dict[str, str] = {}
        self._signed = signed
        self._with_trailers = trailers
        self._state = _State.SIZE
        self._line = bytearray()
        self._left = 0
        self._signature = ""
        self._credit = _CREDIT_MAX
        self._empty_lines = 0
        self._after_line_feed = False

    def feed(self, data: bytes) -> list[Event]:
        """Decodes the next bytes.

        Raises InvalidArgument s3.incomplete_body for a malformed frame, or s3.invalid_chunk_size for tiny chunks.
        """
        events: list[Event] = []
        view = memoryview(data)
        offset, end = 0, len(data)
        while offset < end:
            if self._state is _State.DATA:
                count = min(self._left, end - offset)
                self._credit = min(self._credit + count, _CREDIT_MAX)
                events.append(ChunkData(view[offset : offset + count]))
                offset += count
                self._left -= count
                if self._left == 0:
                    self._state = _State.AFTER_DATA
            else:
                offset = self._consume_line(data, offset, events)
        return events

    def finish(self) -> None:
        """Marks the end of the body. Raises InvalidArgument s3.incomplete_body if a frame is unfinished."""
        if self._state is _State.TRAILER and not self._line:
            self._state = _State.DONE
        if self._state is not _State.DONE or self._line:
            raise _framing_error("the body ends inside a chunk")

    def _consume_line(self, data: bytes, offset: int, events: list[Event]) -> int:
        end = min(offset + LINE_BYTES_MAX, len(data))
        stop = data.find(b"\n", offset, end)
        line = data[offset : end if stop < 0 else stop]
        if self._line or stop < 0:
            self._line += line
            if len(self._line) > LINE_BYTES_MAX:
                raise _framing_error("a line is too long")
            if stop < 0:
                return end
            line = bytes(self._line)
            self._line.clear()
        if self._after_line_feed and line == b"\r":
            self._after_line_feed = False
        elif line.endswith(b"\r"):
            self._after_line_feed = False
            self._handle_line(line[:-1], events)
        elif self._state is _State.TRAILER:
            self._after_line_feed = True
            self._read_trailer(line)
        else:
            raise _framing_error("a line does not end in CRLF")
        return stop + 1

    def _handle_line(self, line: bytes, events: list[Event]) -> None:
        match self._state:
            case _State.SIZE:
                self._read_size(line)
                if self._left:
                    self._state = _State.DATA
                else:
                    events.append(ChunkEnd(self._signature))
                    self._state = _State.TRAILER
            case _State.AFTER_DATA:
                if line:
                    raise _framing_error("a chunk is longer than its declared size")
                events.append(ChunkEnd(self._signature))
                self._state = _State.SIZE
            case _State.TRAILER:
                if line:
                    self._read_trailer(line)
                else:
                    self._state = _State.DONE
            case _State.DATA | _State.DONE:
                self._empty_lines += 1
                if line or self._empty_lines > _EMPTY_LINES_MAX:
                    raise _framing_error("there is data after the last chunk")

    def _read_size(self, line: bytes) -> None:
        size, separator, extension = line.partition(b";")
        chunk_bytes = parse_hex(size)
        if chunk_bytes is None or chunk_bytes > PUT_BYTES_MAX:
            raise _framing_error("a chunk size is not a hexadecimal number")
        self._left = chunk_bytes
        if chunk_bytes:
            self._credit -= CHUNK_BYTES_MEAN
        if self._credit < 0:
            raise InvalidArgument(
                "s3.invalid_chunk_size",
                "Only the last chunk is allowed to have a size less than 8192 bytes",
                hint=f"use an average chunk size of at least {CHUNK_BYTES_MEAN} bytes, preferably 64 KiB or more",
            )
        self._signature = ""
        if self._signed:
            if not separator or not extension.startswith(_SIGNATURE):
                raise _framing_error("a chunk is not signed")
            self._signature = extension[len(_SIGNATURE) :].decode("ascii", "replace")

    def _read_trailer(self, line: bytes) -> None:
        name, separator, value = line.partition(b":")
        if not self._with_trailers or not separator or len(self.trailers) >= TRAILERS_MAX:
            raise _framing_error("a trailer is malformed or was not declared")
        self.trailers[name.decode("utf-8", "replace").strip().lower()] = value.decode("utf-8", "replace").strip()


def _framing_error(why: str) -> InvalidArgument:
    return InvalidArgument("s3.incomplete_body", f"The request body is not well-formed aws-chunked data: {why}.")
