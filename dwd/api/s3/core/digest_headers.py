"""Parses the digest headers of requests, and builds the checksum headers of responses.

Source: AWS "Checking object integrity in Amazon S3".
"""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import fast_dataclass
from dwd.objects.s3protocol.checksums import DIGEST_BYTES, HEADER_OF, KIND_OF_HEADER, decode_digest
from dwd.objects.values import Checksum, ChecksumKind

_CHECKSUM_HEADERS = frozenset(
    {*KIND_OF_HEADER, "x-amz-trailer", "x-amz-sdk-checksum-algorithm", "x-amz-checksum-algorithm"}
)


@fast_dataclass
class BodyDigests:
    """The digests that a request declares for its body."""

    md5: bytes | None = None
    kind: ChecksumKind | None = None
    digest: bytes | None = None
    """The declared checksum. None if it arrives in a trailer, or if the request only asks to have it computed."""
    trailer: str = ""
    """The name of the trailer that carries the checksum, or "" if no trailer does."""


def read_digests(headers: Mapping[str, str], *, own_checksum: bool = True) -> BodyDigests:
    """Parses the Content-MD5 and checksum headers of a request.

    Pass `own_checksum=False` if x-amz-checksum-* describes something other than the body, such as a whole multipart
    object. Only Content-MD5 is then read. Raises InvalidArgument s3.invalid_digest, s3.invalid_request.
    """
    md5: bytes | None = None
    text = headers.get("content-md5")
    if text is not None:
        md5 = decode_digest(text.strip(), 16)
        if md5 is None:
            raise InvalidArgument("s3.invalid_digest", "The Content-MD5 you specified is not valid.")
    if not own_checksum or _CHECKSUM_HEADERS.isdisjoint(headers):
        return BodyDigests(md5=md5)
    kind, digest = _parse_checksum(headers)
    trailer = HEADER_OF[kind] if kind is not None and digest is None else ""
    algorithm = headers.get("x-amz-sdk-checksum-algorithm")
    if algorithm is not None:
        requested_kind = parse_checksum_kind(algorithm, "x-amz-sdk-checksum-algorithm")
        if kind is None and headers.get("x-amz-content-sha256", "").startswith("STREAMING-"):
            raise InvalidArgument(
                "s3.invalid_request",
                "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer "
                "headers were found.",
            )
        if kind is not None and kind is not requested_kind:
            raise InvalidArgument(
                "s3.invalid_request", f"Value for x-amz-sdk-checksum-algorithm header is invalid: {algorithm[:32]}"
            )
        kind = requested_kind
    if kind is None and (algorithm := headers.get("x-amz-checksum-algorithm")):
        kind = parse_checksum_kind(algorithm, "x-amz-checksum-algorithm")
    return BodyDigests(md5=md5, kind=kind, digest=digest, trailer=trailer)


def _parse_checksum(headers: Mapping[str, str]) -> tuple[ChecksumKind | None, bytes | None]:
    declared_kind: ChecksumKind | None = None
    digest: bytes | None = None
    if names := KIND_OF_HEADER.keys() & headers.keys():
        name = names.pop()
        kind, text = KIND_OF_HEADER[name], headers[name]
        if names:
            raise InvalidArgument("s3.invalid_request", "Expecting a single x-amz-checksum- header")
        declared_kind, digest = kind, decode_digest(text.strip(), DIGEST_BYTES[kind])
        if digest is None:
            raise InvalidArgument("s3.bad_digest", f"Value for {name} header is invalid.")
    trailer = headers.get("x-amz-trailer", "").strip().lower()
    if trailer:
        if declared_kind is not None or trailer not in KIND_OF_HEADER:
            raise InvalidArgument(
                "s3.invalid_request", "The value specified in the x-amz-trailer header is not supported"
            )
        declared_kind = KIND_OF_HEADER[trailer]
    return declared_kind, digest


def parse_checksum_kind(text: str, field: str) -> ChecksumKind:
    try:
        return ChecksumKind(text.strip().upper())
    except ValueError:
        raise InvalidArgument(
            "s3.invalid_request", f"Checksum algorithm provided is unsupported in {field}: {text[:32]}"
        ) from None


def checksum_headers(checksum: Checksum, *, whole: Checksum | None = None) -> dict[str, str]:
    """Returns the response headers for a stored checksum.

    For a part's checksum, pass the object's checksum as `whole`, which then decides x-amz-checksum-type.
    """
    return {
        HEADER_OF[checksum.kind]: checksum.value,
        "x-amz-checksum-type": "COMPOSITE" if (whole or checksum).composite else "FULL_OBJECT",
    }
