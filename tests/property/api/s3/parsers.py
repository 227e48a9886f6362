"""What strangers send is read or refused, and nothing else, told by a seed.

What was read and is written again is read as the same; bodies are the same however they are cut.
"""

from contextlib import suppress
from dataclasses import fields, is_dataclass

from dwd.api.s3.core.chunked import ChunkData, ChunkedDecoder
from dwd.api.s3.core.forms import Form, FormReader, parse_boundary
from dwd.api.s3.core.head import check_headers
from dwd.api.s3.core.post_policy import check_policy, read_form_claim, verify_form
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.validation.rules import ONE_LINE
from dwd.base.work import run_to_completion
from tests.property.api.s3.documents import DOCUMENTS
from tests.property.api.s3.garbling import Garbler
from tests.property.api.s3.heads import READERS, head_of
from tests.support.s3.forms import form, policy

_CHUNKS = (
    b"5;chunk-signature=ab\r\nhello\r\n10;chunk-signature=cd\r\n0123456789abcdef\r\n0;chunk-signature=ef\r\n"
    b"x-amz-checksum-crc32:AAAAAA==\r\nx-amz-trailer-signature:ab\r\n\r\n"
)
_FIELDS = {
    "key": "dir/${filename}",
    "x-amz-algorithm": "AWS4-HMAC-SHA256",
    "x-amz-credential": "A/20240101/us-east-1/s3/aws4_request",
    "x-amz-signature": "0" * 64,
    "policy": "",
}
_POLICY = policy({"bucket": "bkt"}, ["starts-with", "$key", "dir/"], ["content-length-range", 1, 9])


def read_all(seed: int) -> None:
    """One of each. Raises whatever is no DwError, and AssertionError."""
    garbler = Garbler(seed)
    _read_document(garbler)
    _read_head(garbler)
    _read_chunks(garbler)
    _read_form(garbler)


def _read_document(garbler: Garbler) -> None:
    kind = garbler.one_of(DOCUMENTS)
    data = garbler.garbled(kind.example)
    try:
        found = run_to_completion(kind.read(data))
    except DwError:
        return
    if kind.write is not None and found is not None:
        assert run_to_completion(kind.read(kind.write(found))) == found, kind.resource
    with suppress(DwError):
        assert all(ONE_LINE.holds(value) for value in (kind.use(found) or {}).values()), kind.resource


def _read_head(garbler: Garbler) -> None:
    try:
        head = head_of(garbler)
        check_headers(head.headers)
    except DwError:
        return
    for read in READERS:
        with suppress(DwError):
            _require_text(read(head))


def _require_text(found: object) -> None:
    """What is kept must be UTF-8, whatever bytes a header had."""
    if isinstance(found, str):
        found.encode()
    elif isinstance(found, dict):
        _require_text((*found, *found.values()))
    elif isinstance(found, tuple | frozenset):
        for one in found:
            _require_text(one)
    elif is_dataclass(found):
        _require_text(tuple(getattr(found, one.name) for one in fields(found)))


def _read_chunks(garbler: Garbler) -> None:
    data, signed = garbler.garbled(_CHUNKS), garbler.dice.randrange(2) == 0
    found = [_decoded(pieces, signed=signed) for pieces in ([data], garbler.cut(data))]
    assert found[0] == found[1]


def _decoded(pieces: list[bytes], *, signed: bool) -> tuple[bytes, list[str], dict[str, str]] | None:
    """Payload, signatures and trailers; None where it is refused."""
    decoder, payload, signatures = ChunkedDecoder(signed=signed, trailers=True), b"", list[str]()
    try:
        for piece in pieces:
            for event in decoder.feed(piece):
                if isinstance(event, ChunkData):
                    payload += event.data
                else:
                    signatures.append(event.signature)
        decoder.finish()
    except InvalidArgument:
        return None
    return payload, signatures, decoder.trailers


def _read_form(garbler: Garbler) -> None:
    with suppress(DwError):
        parse_boundary(garbler.text('multipart/form-data; boundary="XyZ"'))
    data = garbler.garbled(form({**_FIELDS, "policy": _POLICY}, b"content"))
    found = [_taken_apart(pieces) for pieces in ([data], garbler.cut(data))]
    assert found[0] == found[1]
    if found[0] is None or found[0][0] is None:
        return
    said = found[0][0].fields
    with suppress(DwError):
        claim = read_form_claim(said)
        if claim is not None:
            verify_form(claim, said["policy"], secret="secret")
    with suppress(DwError):
        check_policy(
            said.get("policy", ""),
            Form(fields={**said, "key": "dir/a.txt"}, unexpanded=said, content_type=""),
            bucket="bkt",
            now_ms=0,
        )


def _taken_apart(pieces: list[bytes]) -> tuple[Form | None, bytes, bool] | None:
    """The fields, the file, and whether it ended; None where the form is refused."""
    reader = FormReader(b"XyZ")
    try:
        content = b"".join([reader.feed(piece) for piece in pieces])
    except InvalidArgument:
        return None
    return reader.form, content if reader.ended else b"", reader.ended
