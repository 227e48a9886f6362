"""Parses which version, range or part a GET or HEAD asks for, and builds the response headers.

Source: AWS GetObject, HeadObject.
"""

from dwd.api.s3.core.digest_headers import checksum_headers
from dwd.api.s3.core.encryption import OFFERED, encryption_headers, parse_customer_key, reject_sse_headers
from dwd.api.s3.core.lifecycle import expiry_headers
from dwd.api.s3.core.object_headers import entity_headers
from dwd.api.s3.core.parameters import parse_part_number
from dwd.api.s3.core.ranges import parse_range
from dwd.api.s3.core.versions import version_headers
from dwd.api.s3.exchange import Exchange
from dwd.api.s3.object_read import Selection
from dwd.base.errors import InvalidArgument
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import NOT_ENCRYPTED
from dwd.objects.values import Checksum, ObjectInfo

_SELECTING = OFFERED | {"range"}
_WHOLE = Selection(wanted=None, if_range="")


def read_selection(exchange: Exchange) -> Selection:
    """Parses the range, part, version and SSE-C key.

    Raises InvalidArgument s3.invalid_argument, s3.invalid_request.
    """
    head = exchange.head
    if not head.query and _SELECTING.isdisjoint(head.headers):
        return _WHOLE
    reject_sse_headers(head.headers)
    customer = parse_customer_key(head.headers, secure=exchange.allows_customer_keys)
    byte_range = parse_range(head.headers.get("range"))
    text = head.query.get("partNumber")
    version = head.query.get("versionId", "")
    if text is None:
        if_range = head.headers.get("if-range", "")
        return Selection(wanted=byte_range, if_range=if_range, customer_key=customer, version=version)
    if "range" in head.headers:
        raise InvalidArgument("s3.invalid_request", "Cannot specify both Range header and partNumber query parameter")
    return Selection(wanted=None, part=parse_part_number(text), if_range="", customer_key=customer, version=version)


def reply_headers(
    exchange: Exchange, selection: Selection, info: ObjectInfo, span: ByteRange, checksum: Checksum | None
) -> dict[str, str]:
    """Returns all headers except Content-Length. `checksum` covers the bytes that are sent."""
    headers = entity_headers(info)
    if info.encryption is not NOT_ENCRYPTED:
        headers |= encryption_headers(info.encryption, exchange.head.headers, info.headers.kms)
    if info.version:
        headers |= version_headers(info.version)
    if not selection.version and (due := exchange.objects.expiry(info)) is not None:
        headers |= expiry_headers(due)
    if info.replication is not None:
        headers["x-amz-replication-status"] = info.replication.value
    if not selection.is_whole_object and span.end > span.start:
        headers["Content-Range"] = f"bytes {span.start}-{span.end - 1}/{info.size}"
    if selection.part is not None and info.part_count:
        headers["x-amz-mp-parts-count"] = str(info.part_count)
    if checksum is not None and exchange.head.headers.get("x-amz-checksum-mode", "").upper() == "ENABLED":
        headers.update(checksum_headers(checksum, whole=info.checksum))
    return headers
