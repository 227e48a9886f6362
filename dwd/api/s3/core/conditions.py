"""Parses the preconditions of S3 requests, such as If-Match, and evaluates those of reads.

The preconditions of writes and copies are evaluated by the Raft state machine that stores the object's metadata. That
makes the check and the write one atomic step. Preconditions on a copy's source are checked in `dwd.objects.copy`.

Source: RFC 9110 section 13.2.2 (order of evaluation), AWS "Conditional reads", "Conditional writes".
"""

from collections.abc import Mapping
from enum import Enum

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.objects.s3protocol.dates import parse_http_date
from dwd.objects.values import NO_CONDITION, ObjectInfo, Precondition, Sighting

ETAGS_MAX = 64
_IF_MODIFIED = "x-amz-if-match-last-modified-time"
_IF_SIZE = "x-amz-if-match-size"


class ReadResult(Enum):
    PROCEED = "proceed"
    NOT_MODIFIED = "not modified"


@frozen
class ReadConditions:
    """The preconditions of a GET or HEAD. Times are whole Unix seconds, which is HTTP's precision."""

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()
    modified_since: int | None = None
    unmodified_since: int | None = None

    def evaluate(self, info: ObjectInfo) -> ReadResult:
        """Evaluates the conditions against the object. Raises Conflict objects.precondition_failed."""
        modified = info.modified_unix_ms // 1_000
        if self.if_match:
            if not _matches(self.if_match, info.etag):
                raise _precondition_error("If-Match")
        elif self.unmodified_since is not None and modified > self.unmodified_since:
            raise _precondition_error("If-Unmodified-Since")
        if self.if_none_match:
            if _matches(self.if_none_match, info.etag):
                return ReadResult.NOT_MODIFIED
        elif self.modified_since is not None and modified <= self.modified_since:
            return ReadResult.NOT_MODIFIED
        return ReadResult.PROCEED


UNCONDITIONAL = ReadConditions()


def read_conditions(headers: Mapping[str, str]) -> ReadConditions:
    if not (
        "if-match" in headers
        or "if-none-match" in headers
        or "if-modified-since" in headers
        or "if-unmodified-since" in headers
    ):
        return UNCONDITIONAL
    return ReadConditions(
        if_match=parse_etags(headers.get("if-match", "")),
        if_none_match=parse_etags(headers.get("if-none-match", "")),
        modified_since=_parse_date(headers.get("if-modified-since")),
        unmodified_since=_parse_date(headers.get("if-unmodified-since")),
    )


def parse_write_condition(headers: Mapping[str, str]) -> Precondition:
    """Parses If-Match or If-None-Match for a PUT, CompleteMultipartUpload or DELETE.

    If-None-Match may list ETags, although AWS accepts only `*`. Raises InvalidArgument s3.not_implemented if both
    headers are present, or if the request has a condition on the date or size.
    """
    match, none_match = headers.get("if-match"), headers.get("if-none-match")
    if _IF_MODIFIED in headers or _IF_SIZE in headers:
        raise InvalidArgument(
            "s3.not_implemented", "Conditions on an object's date or size are supported only for deletes."
        )
    if match is None and none_match is None:
        return NO_CONDITION
    if match is not None and none_match is not None:
        raise InvalidArgument("s3.not_implemented", "If-Match and If-None-Match cannot be combined.")
    return Precondition(if_match=parse_etags(match or ""), if_none_match=parse_etags(none_match or ""))


def parse_delete_condition(headers: Mapping[str, str], *, version: str) -> Sighting | None:
    """Parses a DELETE's conditions on size, modification time, or a specific version's ETag.

    Returns None if there are none. If-Match alone, without a version, does not count: `parse_write_condition` parses
    that. Raises InvalidArgument s3.invalid_argument.
    """
    modified, size = headers.get(_IF_MODIFIED), headers.get(_IF_SIZE)
    etag = headers.get("if-match")
    if modified is None and size is None and not (version and etag):
        return None
    return parse_condition(etag, modified, size)


def parse_condition(etag: str | None, modified: str | None, size: str | None) -> Sighting:
    """Parses a delete's expected ETag, modification time and size. Raises InvalidArgument s3.invalid_argument."""
    seconds, count = _parse_date(modified), None if size is None else parse_number(size)
    if (modified is not None and seconds is None) or (size is not None and count is None):
        raise InvalidArgument("s3.invalid_argument", "A condition contains an invalid size or date.")
    return Sighting(etag=None if etag is None else etag.strip().strip('"'), size=count, modified_unix_seconds=seconds)


def parse_etags(text: str) -> tuple[str, ...]:
    """Parses an ETag list, removing quotes and W/ prefixes. Raises InvalidArgument for more than ETAGS_MAX."""
    if not text:
        return ()
    tags = tuple(part.strip().removeprefix("W/").strip('"') for part in text.split(","))
    if len(tags) > ETAGS_MAX:
        raise InvalidArgument("s3.invalid_argument", f"At most {ETAGS_MAX} entity tags are allowed.")
    return tags


def parse_http_date_ms(text: str | None) -> int | None:
    """Parses an HTTP date into Unix milliseconds. Returns None if it is missing or invalid."""
    seconds = _parse_date(text)
    return None if seconds is None else seconds * 1_000


def _parse_date(text: str | None) -> int | None:
    return None if text is None else parse_http_date(text)


def _matches(tags: tuple[str, ...], etag: str) -> bool:
    return "*" in tags or etag in tags


def _precondition_error(condition: str) -> Conflict:
    return Conflict(
        "objects.precondition_failed",
        "At least one of the pre-conditions you specified did not hold",
        condition=condition,
    )
