"""Parses x-amz-copy-source, its conditions, and the metadata and tagging directives.

Source: AWS CopyObject, UploadPartCopy.
"""

from collections.abc import Mapping

from dwd.api.s3.core.conditions import parse_etags, parse_http_date_ms
from dwd.api.s3.core.encryption import parse_customer_key
from dwd.base.errors import InvalidArgument
from dwd.objects.core.names import BUCKET_NAME, KEY
from dwd.objects.s3protocol.encoding import decode
from dwd.objects.values import CopySource, Precondition


def read_copy_source(headers: Mapping[str, str], *, secure: bool) -> CopySource:
    """Parses the headers that name a copy's source object, its preconditions and its SSE-C key.

    Raises InvalidArgument s3.invalid_argument, objects.invalid_bucket_name, objects.key_too_long.
    """
    raw, has_version, version = headers.get("x-amz-copy-source", "").partition("?versionId=")
    version = decode(version.partition("&")[0])
    if has_version and not version:
        raise InvalidArgument("s3.invalid_argument", "Version id cannot be the empty string", argument_name="versionId")
    bucket, separator, key = decode(raw.replace("+", " ")).removeprefix("/").partition("/")
    if not separator or not bucket or not key:
        raise InvalidArgument(
            "s3.invalid_argument",
            "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
            argument_name="x-amz-copy-source",
        )
    BUCKET_NAME.check(bucket)
    KEY.check(key)
    return CopySource(
        bucket=bucket,
        key=key,
        precondition=Precondition(
            if_match=parse_etags(headers.get("x-amz-copy-source-if-match", "")),
            if_none_match=parse_etags(headers.get("x-amz-copy-source-if-none-match", "")),
        ),
        modified_since_unix_ms=parse_http_date_ms(headers.get("x-amz-copy-source-if-modified-since")),
        unmodified_since_unix_ms=parse_http_date_ms(headers.get("x-amz-copy-source-if-unmodified-since")),
        customer_key=parse_customer_key(headers, secure=secure, source=True),
        version=version,
    )


def replaces_metadata(headers: Mapping[str, str]) -> bool:
    """Whether the copy takes its metadata from the request. Raises InvalidArgument s3.invalid_argument."""
    return _is_replace_directive(headers, "x-amz-metadata-directive", "Unknown metadata directive.")


def replaces_tags(headers: Mapping[str, str]) -> bool:
    """Whether the copy takes its tags from the request. Raises InvalidArgument s3.invalid_argument."""
    return _is_replace_directive(headers, "x-amz-tagging-directive", "Unknown tagging directive.")


def _is_replace_directive(headers: Mapping[str, str], name: str, message: str) -> bool:
    directive = headers.get(name, "COPY").upper()
    if directive not in {"COPY", "REPLACE"}:
        raise InvalidArgument("s3.invalid_argument", message, argument_name=name)
    return directive == "REPLACE"
