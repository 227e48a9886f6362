"""Refuses the request options of MinIO that dwd does not apply. Ignoring one would report a false success.

Source: MinIO's internal/http/headers.go, cmd/api-router.go and cmd/object-api-options.go.
"""

from collections.abc import Mapping

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.base.errors import InvalidArgument

_FORCE_DELETE, _SNOWBALL = "x-minio-force-delete", "x-amz-meta-snowball-auto-extract"
_REPLICATION_STATUS = "x-amz-replication-status"
_PREFIXES = ("x-minio-", _SNOWBALL, _REPLICATION_STATUS)
_CREATIONS = frozenset({Operation.PUT_OBJECT, Operation.COPY_OBJECT, Operation.CREATE_UPLOAD})
_ADVICE = {
    _FORCE_DELETE: "Delete each version instead, for example with `mc rm --recursive --versions --force`.",
    _SNOWBALL: "Upload the files one by one.",
    "x-minio-extract": "Download the archive, and unpack it.",
    "x-minio-fanout-list": "Upload one object, and copy it.",
    "versionId": "To keep version IDs, use `dwctl migrate minio`.",
}


def check_options(head: RequestHead, operation: Operation) -> None:
    """Raises InvalidArgument s3.not_implemented if the request has an unsupported MinIO option."""
    check_fields(head.headers, operation)
    if "lambdaArn" in head.query:
        raise _unsupported_error("lambdaArn")
    if "versionId" in head.query and operation in _CREATIONS:
        raise _unsupported_error("versionId")


def check_fields(fields: Mapping[str, str], operation: Operation) -> None:
    """Raises InvalidArgument s3.not_implemented if a header or form field sets an unsupported MinIO option."""
    for name in fields:
        if name.startswith(_PREFIXES) and _is_unsupported_option(name, fields[name].lower(), operation):
            raise _unsupported_error(name)


def _is_unsupported_option(name: str, value: str, operation: Operation) -> bool:
    if name.startswith("x-amz-meta-"):
        return name == _SNOWBALL and value == "true" and operation is Operation.PUT_OBJECT
    if name.startswith(_REPLICATION_STATUS):
        return value == "replica" and operation in _CREATIONS
    if name == _FORCE_DELETE and operation is Operation.DELETE_BUCKET:
        return False  # an empty bucket is deleted, and any other gets BucketNotEmpty
    return value != "false" or name.startswith("x-minio-meta-")


def _unsupported_error(option: str) -> InvalidArgument:
    advice = _ADVICE.get(option, "Send the request without it.")
    return InvalidArgument("s3.not_implemented", f"MinIO's option {option[:128]} is not supported. {advice}")
