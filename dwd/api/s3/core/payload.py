"""Determines from the headers how a request body is framed and signed, and how to verify it.

Source: AWS "Signature calculations: transferring payload in multiple chunks" and "... with trailing checksums".
"""

from collections.abc import Mapping
from enum import Enum

from dwd.api.s3.core.digest_headers import BodyDigests, read_digests
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import fast_dataclass
from dwd.base.numbers import parse_number
from dwd.base.units import GIB
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD

PUT_BYTES_MAX = 5 * GIB
"""The maximum size of one PUT or part. Larger objects need a multipart upload."""


class Framing(Enum):
    """The encoding that wraps the payload."""

    PLAIN = "plain"
    CHUNKED = "chunked"
    """aws-chunked without signatures."""
    CHUNKED_SIGNED = "chunked signed"


@fast_dataclass
class PayloadPlan:
    """A body's expected framing, length and digests. `length` counts payload bytes, without framing."""

    framing: Framing
    length: int | None
    """The declared payload size, or None if the client declared none. PUT_BYTES_MAX applies in both cases."""
    sha256: bytes | None
    declared: BodyDigests
    trailers: bool


_STREAMING = {
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD": (Framing.CHUNKED_SIGNED, False),
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER": (Framing.CHUNKED_SIGNED, True),
    "STREAMING-UNSIGNED-PAYLOAD-TRAILER": (Framing.CHUNKED, True),
}


def plan_payload(headers: Mapping[str, str], payload: str, *, own_checksum: bool = True) -> PayloadPlan:
    """Returns how the body is framed and must be verified. `payload` is the value of x-amz-content-sha256.

    Raises InvalidArgument: s3.missing_content_length, s3.entity_too_large, s3.invalid_digest, s3.invalid_request.
    """
    framing, trailers, sha256 = Framing.PLAIN, False, None
    if payload in _STREAMING:
        framing, trailers = _STREAMING[payload]
        length = _parse_length(headers, "x-amz-decoded-content-length")
    else:
        length = _parse_length(headers, "content-length")
        if payload != UNSIGNED_PAYLOAD:
            sha256 = _parse_sha256(payload)
    if length is not None and length > PUT_BYTES_MAX:
        raise entity_too_large_error(length)
    declared = read_digests(headers, own_checksum=own_checksum)
    if declared.trailer and not trailers:
        raise InvalidArgument("s3.invalid_request", "x-amz-trailer was specified, but the payload has no trailers.")
    return PayloadPlan(framing=framing, length=length, sha256=sha256, declared=declared, trailers=trailers)


def entity_too_large_error(size: int) -> InvalidArgument:
    return InvalidArgument(
        "s3.entity_too_large",
        "Your proposed upload exceeds the maximum allowed size",
        proposed_size=size,
        max_size_allowed=PUT_BYTES_MAX,
    )


def _parse_length(headers: Mapping[str, str], name: str) -> int | None:
    text = headers.get(name)
    if text is None:
        if name == "content-length":
            return None if "transfer-encoding" in headers else 0
        raise InvalidArgument("s3.missing_content_length", f"You must provide the {name} HTTP header.")
    size = parse_number(text)
    if size is None:
        raise InvalidArgument("s3.invalid_argument", f"{name} is not a number of bytes.")
    return size


def _parse_sha256(text: str) -> bytes:
    try:
        digest = bytes.fromhex(text)
    except ValueError:
        digest = b""
    if len(digest) != 32 or not text.isascii():
        raise InvalidArgument(
            "s3.invalid_argument",
            "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, "
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER or a valid sha256 value.",
        )
    return digest
