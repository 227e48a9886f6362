"""Parses object metadata from request headers, and returns it in response headers.

Invariant: a header that asks for an unsupported feature is rejected, never ignored. Otherwise a client that asked for
an unsupported kind of encryption would believe that its object is encrypted that way.
Source: AWS PutObject, GetObject; "User-defined object metadata" (2 KiB, lower-case names).
"""

from collections.abc import Mapping

from dwd.api.s3.core.encryption import OFFERED as ENCRYPTION
from dwd.api.s3.core.object_lock import lock_headers
from dwd.api.s3.core.storage_classes import storage_class_headers
from dwd.base.errors import InvalidArgument
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.rules import ONE_LINE, UTF8, length_rule
from dwd.objects.core.headers import DEFAULT
from dwd.objects.s3protocol.dates import http_date
from dwd.objects.values import ObjectHeaders, ObjectInfo

USER_METADATA_BYTES_MAX = 2_048
SYSTEM_HEADER_BYTES_MAX = 4_096

_VALUE = register_field(
    TextField(
        name="object.header",
        about=(
            "Headers that are stored and returned with an object, such as x-amz-meta-*, content-type and cache-control."
        ),
        rules=(length_rule(0, SYSTEM_HEADER_BYTES_MAX), UTF8, ONE_LINE),
        refusal=Refusal(code="s3.invalid_argument"),
    )
)
REDIRECT = "x-amz-website-redirect-location"
_SYSTEM = ("cache-control", "content-disposition", "content-language", "expires", REDIRECT)
_USER_PREFIX = "x-amz-meta-"
_DEFAULT_TYPE = "application/octet-stream"
_RESPONSE_OVERRIDES = {
    "response-content-type": "Content-Type",
    "response-content-language": "Content-Language",
    "response-expires": "Expires",
    "response-cache-control": "Cache-Control",
    "response-content-disposition": "Content-Disposition",
    "response-content-encoding": "Content-Encoding",
}
_NOT_OFFERED = (
    "x-amz-server-side-encryption",
    "x-amz-copy-source-server-side-encryption",
    "x-amz-write-offset-bytes",
    "x-amz-rename-source",
    "x-amz-object-lock-event-hold",
)
_OFFERED = ENCRYPTION
"""The headers that are supported although they start with a prefix in `_NOT_OFFERED`."""


def read_object_headers(headers: Mapping[str, str]) -> ObjectHeaders:
    """Parses the headers that are stored with an object: content type, system headers and user metadata.

    Raises InvalidArgument s3.metadata_too_large, s3.invalid_argument.
    """
    system: dict[str, str] = {}
    user: dict[str, str] = {}
    size = 0
    for name, value in headers.items():
        if name.startswith(_USER_PREFIX):
            text = _check_value(name, value)
            user[name[len(_USER_PREFIX) :]] = text
            size += len(name) - len(_USER_PREFIX) + len(text.encode())
        elif name in _SYSTEM:
            system[name] = _check_value(name, value)
    if size > USER_METADATA_BYTES_MAX:
        raise InvalidArgument(
            "s3.metadata_too_large",
            "Your metadata headers exceed the maximum allowed metadata size",
            size=size,
            max_size_allowed=USER_METADATA_BYTES_MAX,
            rule="size",
        )
    if REDIRECT in system and not system[REDIRECT].startswith(("/", "http://", "https://")):
        message = "The website redirect location must have a prefix of 'http://' or 'https://' or '/'."
        raise InvalidArgument("s3.invalid_redirect", message)
    encoding = headers.get("content-encoding")
    if encoding is not None:
        # aws-chunked is how the body travelled, not what the object is. The rest stays as it was written.
        parts = [part for part in encoding.split(",") if part.strip().lower() != "aws-chunked"]
        stored_encoding = ",".join(parts).strip()
        if stored_encoding:
            system["content-encoding"] = _check_value("content-encoding", stored_encoding)
    content_type = headers.get("content-type")
    if not (content_type or system or user):
        return DEFAULT
    return ObjectHeaders(
        content_type=_check_value("content-type", content_type) if content_type else _DEFAULT_TYPE,
        system=system,
        user=user,
    )


def reject_unsupported_headers(headers: Mapping[str, str]) -> None:
    """Rejects unsupported headers that would otherwise be silently ignored.

    Raises InvalidArgument s3.not_implemented.
    """
    for name in headers:
        if name.startswith(_NOT_OFFERED) and name not in _OFFERED:
            raise InvalidArgument(
                "s3.not_implemented",
                "A header you provided implies functionality that is not implemented",
                header=name[:128],
            )


def entity_headers(info: ObjectInfo) -> dict[str, str]:
    """Returns the object's GET or HEAD response headers, except for length and range."""
    stored = info.headers
    headers = {
        "Last-Modified": http_date(info.modified_unix_ms // 1_000),
        "ETag": f'"{info.etag}"',
        "Accept-Ranges": "bytes",
        "Content-Type": stored.content_type,
    }
    for name, value in stored.system.items():
        headers[_CANONICAL.get(name, name)] = value
    for name, value in stored.user.items():
        headers[_USER_PREFIX + name] = value
    if stored.tags:
        headers["x-amz-tagging-count"] = str(len(stored.tags))
    headers |= storage_class_headers(stored)
    headers |= lock_headers(info.lock)
    return headers


def response_overrides(query: Mapping[str, str]) -> dict[str, str]:
    """Returns the headers set by a GET's response-* parameters. Raises InvalidArgument s3.invalid_argument."""
    if not query:
        return {}
    return {header: _check_value(name, query[name]) for name, header in _RESPONSE_OVERRIDES.items() if name in query}


_CANONICAL = {
    "cache-control": "Cache-Control",
    "content-disposition": "Content-Disposition",
    "content-encoding": "Content-Encoding",
    "content-language": "Content-Language",
    "expires": "Expires",
}


def _check_value(name: str, value: str) -> str:
    """Strips a value and checks that it is UTF-8 and fits one header line. Raises InvalidArgument."""
    text = value.strip()
    try:
        _VALUE.check(text)
    except InvalidArgument as error:
        error.fields["argument_name"] = name[:64]
        raise
    return text
