"""Treats x-amz-* query parameters as headers. SDKs move ("hoist") headers into the query when they presign a URL.

Invariants: the merge happens before routing and authentication, so handlers and policies cannot tell a parameter from a
header. The parameters are always signed: SigV4 signs the whole query, and SigV2 signs them as headers. A header never
overrides a parameter, except for the names in `_MAY_DIFFER`.

Source: AWS "Authenticating Requests: Using Query Parameters"; aws/aws-sdk#480 for checksums.
"""

import re
from dataclasses import replace

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.sigv2 import is_presigned_v2
from dwd.base.errors import InvalidArgument, Unauthenticated
from dwd.objects.s3protocol.checksums import KIND_OF_HEADER, encode_digest, new_hasher

PAYLOAD_HASH = "x-amz-content-sha256"
_SIGNATURE = frozenset(
    {"X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-Signature", "X-Amz-SignedHeaders"}
)
_MAY_DIFFER = frozenset({PAYLOAD_HASH, "x-amz-user-agent"})
"""The query parameters that may differ from the signed header of the same name, which then takes precedence.

The JavaScript SDK adds these parameters by itself.
"""
_NAME = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")


def with_query_headers(head: RequestHead) -> RequestHead:
    """Returns the request head with its x-amz-* query parameters added to its headers.

    Raises InvalidArgument s3.invalid_argument. Raises Unauthenticated s3.access_denied if a header contradicts the
    parameter of the same name.
    """
    hoisted = parse_query_headers(head)
    if not hoisted:
        return head
    for name, value in hoisted.items():
        if head.headers.get(name, value) != value and name not in _MAY_DIFFER:
            raise Unauthenticated(
                "s3.access_denied", f"The header {name[:128]} differs from the query parameter. Omit the header."
            )
    return replace(head, headers={**hoisted, **head.headers}, sent_headers=head.headers)


def parse_query_headers(head: RequestHead) -> dict[str, str]:
    """Returns the x-amz-* query parameters as headers. Raises InvalidArgument if any is not a valid HTTP header."""
    pairs = [pair for pair in head.pairs if pair[0] not in _SIGNATURE and pair[0][:6].lower() == "x-amz-"]
    headers: dict[str, str] = {}
    for spelling, text in sorted(pairs):  # their order is not signed, so it must not matter
        if not _NAME.fullmatch(spelling) or _CONTROL.search(text):
            raise InvalidArgument(
                "s3.invalid_argument", "An x-amz-* query parameter contains a character that is not allowed in headers."
            )
        name, value = spelling.lower(), text.strip(" \t")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
    if headers and not is_presigned_v2(head):
        _remove_placeholder_checksum(headers)
    return headers


def _remove_placeholder_checksum(headers: dict[str, str]) -> None:
    """Removes a checksum from `headers` if it is the checksum of an empty body.

    The JavaScript SDK adds such a checksum when it presigns a URL without knowing the body. AWS ignores it too.
    """
    for name in KIND_OF_HEADER.keys() & headers.keys():
        if headers[name] == encode_digest(new_hasher(KIND_OF_HEADER[name]).digest()):
            del headers[name]
            headers.pop("x-amz-sdk-checksum-algorithm", None)
