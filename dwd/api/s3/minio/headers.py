"""Interprets missing and empty request headers as MinIO does.

Invariant: policies see the same headers as handlers, so an empty header cannot satisfy a condition and then be dropped.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import replace

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.query_headers import PAYLOAD_HASH
from dwd.api.s3.core.routing import Operation, route
from dwd.base.errors import InvalidArgument
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD

EMPTY_SHA256 = hashlib.sha256().hexdigest()
_KEPT = (
    "x-amz-meta-",
    "x-amz-server-side-encryption",
    "x-amz-object-lock-",
    "content-md5",
    "x-amz-if-match-",
    "x-amz-write-offset-bytes",
)
"""Empty metadata is a value. The others ask for protection, which must not be lost silently."""


def drop_empty_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Returns the headers without the optional ones that are empty."""
    return {
        name: value for name, value in headers.items() if value or name.startswith(_KEPT) or name == "x-amz-copy-source"
    }


def with_assumed_payload(head: RequestHead, *, allow_data: bool) -> RequestHead:
    """Adds x-amz-content-sha256 to a request that lacks it, and whose signature covers the hash of an empty body.

    The body must really be empty, or a captured request could be repeated with data. But `curl --upload-file` of
    version 7 signs that way, so with `allow_data` an object's data counts as unsigned. Raises InvalidArgument.
    """
    is_upload = route(head) in {Operation.PUT_OBJECT, Operation.UPLOAD_PART}
    if is_upload and not allow_data and head.headers.get("content-length", "").strip("0"):
        raise InvalidArgument(
            "s3.invalid_request",
            f"Missing required header for this request: {PAYLOAD_HASH}. With curl, add "
            f"-H {PAYLOAD_HASH}:{UNSIGNED_PAYLOAD}. Or set s3.uploads_without_hash on the server.",
        )
    payload = UNSIGNED_PAYLOAD if is_upload and allow_data else EMPTY_SHA256
    return replace(head, headers={**head.headers, PAYLOAD_HASH: payload})
