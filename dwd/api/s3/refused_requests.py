"""Describes refused S3 requests for the refusal log. It keeps no signature, token, query or object key."""

import re
from collections.abc import Mapping
from urllib.parse import unquote

from dwd.api.s3.telemetry import NAME_CHARACTERS_MAX, AccessRecord
from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import DwError, Unauthenticated
from dwd.base.escaping import escape_invisible
from dwd.net.middleware.refusal_log import Refusal

MESSAGE_CHARACTERS_MAX = 300
_KEY_IN_HEADER = re.compile(r"Credential=([^/,]{1,128})|^AWS ([^:]{1,128}):")
_KEY_IN_QUERY = re.compile(r"[?&](?:X-Amz-Credential|AWSAccessKeyId)=([^&]{1,384})")


def is_refusal(status: int, record: AccessRecord) -> bool:
    """Returns false for errors that answer a client's question, such as whether an object exists."""
    if status < 400 or status in {404, 412, 416}:
        return record.s3_error == "NoSuchBucket"
    return record.s3_error != "BucketAlreadyOwnedByYou"


def describe_refusal(
    error: DwError, status: int, target: str, headers: Mapping[str, str], record: AccessRecord, unix_ms: int
) -> Refusal:
    return Refusal(
        key=_shorten(record.credential or _read_claimed_key(target, headers)),
        user=record.caller,
        code=_find_cause(error).code,
        message=describe_reason(error, record),
        status=status,
        s3_code=record.s3_error,
        operation=record.operation,
        bucket=_shorten(record.bucket),
        address=record.sender.address,
        host=_shorten(headers.get("host", "")),
        request_id=record.request_id,
        unix_ms=unix_ms,
    )


def describe_reason(error: DwError, record: AccessRecord) -> str:
    """Returns why a request through S3 or REST was refused, as operators may read it."""
    message = _find_cause(error).message
    if record.key:  # it may be personal data, and would make each object a separate cause
        message = message.replace(f"{record.bucket}/{record.key}", f"{record.bucket}/KEY")
        message = message.replace(repr(record.key), "'KEY'")
    return _shorten(mask_card_numbers(message[: 2 * MESSAGE_CHARACTERS_MAX]), MESSAGE_CHARACTERS_MAX)


def _find_cause(error: DwError) -> DwError:
    """Returns the error behind a lockout. The client does not learn it, but operators need it."""
    cause = error.__context__
    return cause if error.code == "security.locked_out" and isinstance(cause, Unauthenticated) else error


def _read_claimed_key(target: str, headers: Mapping[str, str]) -> str:
    """Finds the key ID of a request that was refused before its credentials were parsed."""
    if match := _KEY_IN_HEADER.search(headers.get("authorization", "")):
        return match[1] or match[2]
    match = _KEY_IN_QUERY.search(target)
    return unquote(match[1]).partition("/")[0] if match else ""


def _shorten(text: str, most: int = NAME_CHARACTERS_MAX) -> str:
    return escape_invisible(text[:most].encode(errors="replace").decode())[:most]
