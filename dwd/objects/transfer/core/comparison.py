"""Decides whether an object in a source bucket is the same as its copy in a target bucket.

An ETag is the MD5 of the data, or for a multipart object the MD5 of the parts' MD5s. A copy with the same part size
normally has the same ETag. Servers may compute it differently, however, as for SSE-C and SSE-KMS objects. Every copy
therefore stores the source's ETag in the user metadata entry SOURCE_ETAG. That entry also distinguishes copies from
other writes.

A tool may edit a copy but keep its metadata, so that SOURCE_ETAG no longer describes the data. To detect such edits,
the entry is ignored whenever both ETags are MD5s of the data, and the ETags are compared directly. Some source ETags
look like an MD5 but are not one. They are stored with the prefix `W/`, so that their entry is not ignored.
"""

from collections.abc import Mapping
from dataclasses import replace
from enum import Enum

from dwd.base.numbers import parse_number
from dwd.objects.core.checksums import is_md5_etag
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3protocol.encoded_words import decode_header_text
from dwd.objects.values import SOURCE_ETAG, ObjectHeaders

MODIFIED = "mtime"
"""The metadata key for the source's modification time in Unix seconds, as used by rclone and s3fs."""
MARK = "dwd-mirror"
"""The metadata key by which a mirror recognizes its copies."""
USER_METADATA_BYTES_MAX = 2_048
_WEAK = "W/"


class SyncAction(Enum):
    """The result of comparing a source object with its copy, which decides whether it is copied."""

    SAME = "same"
    MISSING = "missing"
    DIFFERS = "differs"
    ASK = "ask"
    """The listings are inconclusive, so the copy needs a HEAD request."""


class Scrutiny(Enum):
    """How closely an object is compared with its copy."""

    SIZE = "size"
    """The copy was compared before, and neither side was written since. It takes no request."""
    CONTENT = "content"
    """It takes a request only if the listed ETags differ."""
    METADATA = "metadata"
    """Headers and tags are compared too. It takes a request to each side."""


def compare_listed(source: RemoteObject, copy: RemoteObject | None) -> SyncAction:
    """Compares two listing entries."""
    if copy is None:
        return SyncAction.MISSING
    if copy.size != source.size:
        return SyncAction.DIFFERS
    return SyncAction.SAME if copy.etag == source.etag else SyncAction.ASK


def compare_head(source: RemoteObject, copy: RemoteObject | None) -> SyncAction:
    """Compares the source's listing entry with the HEAD response of the copy."""
    action = compare_listed(source, copy)
    if action is not SyncAction.ASK or copy is None:
        return action
    source_etag = copy.headers.user.get(SOURCE_ETAG, "")
    comparable = is_md5_etag(source_etag) and _has_md5_etag(copy)
    return SyncAction.SAME if source_etag.removeprefix(_WEAK) == source.etag and not comparable else SyncAction.DIFFERS


def has_same_headers(source: ObjectHeaders, copy: ObjectHeaders) -> bool:
    """Compares the headers and user metadata of two HEAD responses, without the entries that transfers add."""
    added = {SOURCE_ETAG, MARK} if MODIFIED in source.user and MODIFIED in copy.user else {SOURCE_ETAG, MARK, MODIFIED}

    def decode(entries: Mapping[str, str]) -> dict[str, str]:
        """Only a remote's values have been decoded already, and SeaweedFS drops empty ones."""
        return {name: decode_header_text(value) for name, value in entries.items() if value and name not in added}

    is_alike = (source.content_type, decode(source.system)) == (copy.content_type, decode(copy.system))
    return is_alike and decode(source.user) == decode(copy.user)


def is_newer(there: RemoteObject, source: RemoteObject) -> bool:
    """Returns whether the target object `there`, given by its HEAD response, was written after the source.

    An object that a client wrote is compared by its modification time. A copy from an earlier transfer never counts as
    newer, because its time only tells when it was copied. However, a tool may have edited a copy and kept its metadata.
    If the ETags show such an edit, the object counts as written by a client. If they cannot show it, the `mtime`
    metadata decides, which tools such as s3fs update.
    """
    source_etag = there.headers.user.get(SOURCE_ETAG)
    if source_etag == there.etag:
        return False
    if source_etag is None or (_has_md5_etag(there) and not source_etag.startswith(_WEAK)):
        return there.modified_unix_ms >= source.modified_unix_ms
    return _parse_mtime_ms(there.headers.user.get(MODIFIED, "")) > source.modified_unix_ms


def read_source_etag(copy: RemoteObject) -> str:
    """Returns the ETag of a copy's source from its HEAD response. It is empty for other objects, and edited copies."""
    source_etag = copy.headers.user.get(SOURCE_ETAG, "")
    is_edited = is_md5_etag(source_etag) and _has_md5_etag(copy) and source_etag != copy.etag
    return "" if is_edited else source_etag.removeprefix(_WEAK)


def _has_md5_etag(info: RemoteObject) -> bool:
    """Returns whether the HEAD response shows that the etag is the MD5 of the bytes."""
    return info.etag_is_digest and is_md5_etag(info.etag)


def _parse_mtime_ms(seconds: str) -> int:
    """Converts `mtime` metadata from seconds to Unix milliseconds. Returns 0 for an invalid time."""
    whole, _, fraction = seconds.partition(".")
    return 1_000 * (parse_number(whole) or 0) + (parse_number(fraction[:3].ljust(3, "0")) or 0)


def build_copy_headers(source: RemoteObject, *, modified_unix_ms: int) -> ObjectHeaders:
    """Returns the headers for a copy: the source's headers, with its ETag and modification time as user metadata.

    An addition that exceeds the metadata size limit is left out. The ETag takes priority over the time.
    """
    only_resembles_md5 = is_md5_etag(source.etag) and not source.etag_is_digest
    additions = {SOURCE_ETAG: _WEAK + source.etag if only_resembles_md5 else source.etag}
    if MODIFIED not in source.headers.user:
        additions[MODIFIED] = f"{modified_unix_ms / 1_000:.3f}"
    user = add_user_metadata(source.headers.user, additions)
    return replace(source.headers, user=user, storage_class="", access="", lock=None, restored_until_ms=0, origin=None)


def add_user_metadata(user: Mapping[str, str], additions: Mapping[str, str]) -> Mapping[str, str]:
    """Returns the metadata with those of the `additions` that fit into its size limit, in their order."""
    for name, value in additions.items():
        added = {**user, name: value}
        if len("".join((*added, *added.values())).encode()) <= USER_METADATA_BYTES_MAX:
            user = added
    return user
