"""Formats access log lines and parses bucket logging configurations.

Source: AWS "Amazon S3 server access log format", PutBucketLogging.
"""

import json
import re
from dataclasses import asdict
from datetime import UTC, datetime
from urllib.parse import quote

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation, sub_resource
from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.objects.s3protocol.signing import ALGORITHM
from dwd.objects.s3protocol.xml_read import children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

KIND = "logging"
"""The name under which a bucket's logging configuration is stored among its other configurations."""
_NOTHING = "-"
_SECRET = re.compile(r"(Signature|Security(?:-|%2D)Token|customer(?:-|%2D)key|LDAPPassword)=[^&\s]*", re.IGNORECASE)
"""Matches the secrets in presigned URLs of both signature versions, and in misdirected sign-ins."""
_SIGNATURES = {ALGORITHM: "SigV4", "AWS": "SigV2"}
_AUTH_TYPES = {"REST-HEADER": "AuthHeader", "REST-QUERY-STRING": "QueryString"}
_RESOURCES = {
    "delete": "MULTI_OBJECT_DELETE",
    "logging": "LOGGING_STATUS",
    "object-lock": "OBJECT_LOCK_CONFIGURATION",
    "ownershipControls": "OWNERSHIP_CONTROLS",
    "policy": "BUCKETPOLICY",
    "policyStatus": "POLICY_STATUS",
    "publicAccessBlock": "PUBLIC_ACCESS_BLOCK",
    "requestPayment": "REQUEST_PAYMENT",
    "uploadId": "UPLOAD",
    "versions": "BUCKETVERSIONS",
}
"""Subresources whose log name is not simply their name in uppercase."""
_IRREGULAR = {
    Operation.COPY_OBJECT: "COPY.OBJECT",
    Operation.POST_OBJECT: "POST.OBJECT",
    Operation.PREFLIGHT: "OPTIONS.PREFLIGHT",
    Operation.UPLOAD_PART: "PUT.PART",
    Operation.UPLOAD_PART_COPY: "COPY.PART",
}


@frozen
class LogTarget:
    """The destination of access logs: log objects are written to `bucket`, with keys that start with `prefix`."""

    bucket: str
    prefix: str
    partitioned: bool = False
    """Whether log object keys also contain the owner, the region, the logged bucket and the delivery date."""


@frozen
class Touched:
    """An object that a request read or deleted but did not name in its URL, such as a copy source.

    The object gets its own access log line.
    """

    operation: str
    bucket: str
    key: str
    version: str
    error: str = ""


@frozen
class Access:
    """The fields of one access log line."""

    bucket: str
    unix_ms: int
    address: str
    requester: str
    request_id: str
    operation: str
    key: str
    request: str
    """The HTTP request line, such as `GET /photos/cat.jpg HTTP/1.1`."""
    status: int
    error: str
    sent: int
    size: int | None
    """The size of the whole object in bytes, if known."""
    milliseconds: int
    referer: str
    agent: str
    version: str
    signature_version: str
    auth_type: str
    """How the request was authenticated, as a value of the policy condition key `s3:authType`.

    Likewise, `signature_version` is a value of `s3:signatureversion`.
    """
    host: str
    tls_version: str


def operation_name(head: RequestHead, operation: Operation) -> str:
    """Returns AWS's log name for the operation, such as REST.PUT.OBJECT or REST.GET.ACL."""
    if operation in _IRREGULAR:
        return f"REST.{_IRREGULAR[operation]}"
    resource = sub_resource(head)
    if resource in {"", "partNumber"}:
        resource = "object" if head.key else "bucket"
    elif resource == "tagging" and head.key:
        resource = "object-tagging"
    return f"REST.{head.method}.{_RESOURCES.get(resource) or resource.upper().replace('-', '_')}"


def format_access_line(one: Access) -> bytes:
    """Formats a log line with its newline, but without the leading bucket owner. Unknown fields are "-"."""
    timestamp = datetime.fromtimestamp(one.unix_ms / 1_000, UTC).strftime("[%d/%b/%Y:%H:%M:%S +0000]")
    fields = [
        one.bucket,
        timestamp,
        one.address,
        one.requester,
        one.request_id,
        one.operation,
        _percent_encode(one.key, "/"),
        _quote_field(one.request) if one.request else "",
        str(one.status),
        one.error,
        str(one.sent) if one.sent else "",
        "" if one.size is None else str(one.size),
        str(one.milliseconds),
        "",  # turn-around time
        _quote_field(one.referer) if one.referer else "",
        _quote_field(one.agent) if one.agent else "",
        _percent_encode(one.version, ""),
        "",  # host id
        _SIGNATURES.get(one.signature_version, ""),
        "",  # cipher suite
        _AUTH_TYPES.get(one.auth_type, ""),
        _percent_encode(one.host, ":"),
        f"TLSv{one.tls_version}" if one.tls_version else "",
        "",  # access point
        "",  # whether an access control list was needed
    ]
    return (" ".join(mask_card_numbers(field or _NOTHING) for field in fields) + "\n").encode()


def _quote_field(text: str) -> str:
    """Quotes and escapes a field so that client input cannot end the field or the line.

    Signatures are removed, because they allow replaying the request until they expire.
    """
    return '"' + _percent_encode(_SECRET.sub(r"\1=-", text), " !#$%&'()*+,-./:;<=>?@[]^_`{|}~") + '"'


def _percent_encode(text: str, safe: str) -> str:
    """Percent-encodes the client's original bytes. Invalid UTF-8 arrives as surrogate escapes."""
    return quote(text, safe=safe, errors="surrogateescape")


def parse_logging_status(data: bytes) -> Work[LogTarget | None]:
    """Parses a BucketLoggingStatus. Returns None if the document disables logging.

    Raises InvalidArgument s3.malformed_xml, s3.not_implemented.
    """
    tree = yield from parse_document(data, "BucketLoggingStatus")
    enabled = children(tree, "LoggingEnabled")
    if not enabled:
        return None
    bucket, prefix = find_child_text(enabled[0], "TargetBucket"), find_child_text(enabled[0], "TargetPrefix")
    if not bucket or prefix is None:
        raise malformed_xml_error("LoggingEnabled requires TargetBucket and TargetPrefix")
    if children(enabled[0], "TargetGrants"):
        raise InvalidArgument("s3.not_implemented", "TargetGrants is not supported", parameter="TargetGrants")
    formats = children(enabled[0], "TargetObjectKeyFormat")
    partitions = children(formats[0], "PartitionedPrefix") if formats else []
    if partitions and find_child_text(partitions[0], "PartitionDateSource") not in {None, "DeliveryTime"}:
        raise InvalidArgument(
            "s3.not_implemented", "logs can be partitioned only by DeliveryTime", parameter="PartitionDateSource"
        )
    return LogTarget(bucket=bucket, prefix=prefix, partitioned=bool(partitions))


def render_logging_status(target: LogTarget | None) -> bytes:
    if target is None:
        return document("BucketLoggingStatus")
    content = element("TargetBucket", target.bucket) + element("TargetPrefix", target.prefix)
    if target.partitioned:
        source = element("PartitionDateSource", "DeliveryTime")
        content += f"<TargetObjectKeyFormat><PartitionedPrefix>{source}</PartitionedPrefix></TargetObjectKeyFormat>"
    return document("BucketLoggingStatus", f"<LoggingEnabled>{content}</LoggingEnabled>")


def encode_target(target: LogTarget | None) -> bytes:
    """Encodes the target for storage. Returns b"" for None."""
    return b"" if target is None else json.dumps(asdict(target)).encode()


def decode_target(kept: bytes) -> LogTarget | None:
    """The inverse of `encode_target`. Raises Corrupt."""
    try:
        return LogTarget(**json.loads(kept)) if kept else None
    except (ValueError, TypeError) as error:
        raise Corrupt("s3.logging_damaged", "the bucket's logging configuration is corrupt") from error
