"""The documents that S3 servers answer with, as values.

Servers differ: with or without a namespace, names encoded or not, etags with or without quotes. What is not as S3 says
raises Corrupt: a listing that was half understood would make a copy that lacks objects.

Source: AWS ListObjectsV2, ListParts, CreateMultipartUpload, CompleteMultipartUpload, DeleteObjects.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field, replace
from itertools import groupby
from urllib.parse import unquote_plus

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.work import Work, collect
from dwd.objects.s3client.ports import RemoteObject, Undeleted
from dwd.objects.s3protocol.dates import iso_date, parse_iso_date
from dwd.objects.s3protocol.xml_read import Element, children, parse_document, text_of, texts_of
from dwd.objects.s3protocol.xml_write import document, element
from dwd.objects.values import CompletedPart

ROWS_A_PIECE = 200


@frozen
class Listing:
    """A page and where the next one begins: `token` is the server's word for it, `last` the last key shown."""

    objects: tuple[RemoteObject, ...]
    truncated: bool
    token: str
    last: str


def read(data: bytes, root: str) -> Work[Element]:
    """The root of an answer. Raises Corrupt remote.malformed_answer."""
    if f"<{(alias := root.removesuffix('Result') + 'Response')} ".encode() in data[:200]:  # as moto names some roots
        root = alias
    try:
        return (yield from parse_document(data.strip(), root))
    except InvalidArgument as error:
        raise malformed(f"invalid {root}: {error.fields.get('why', error.message)}") from error


def read_listing(data: bytes) -> Work[Listing]:
    """Of ListObjectsV2."""
    tree = yield from read(data, "ListBucketResult")
    decode: Callable[[str], str] = unquote_plus if text_of(tree, "EncodingType") == "url" else str
    objects: list[RemoteObject] = []
    for number, one in enumerate(children(tree, "Contents")):
        if number % ROWS_A_PIECE == ROWS_A_PIECE - 1:
            yield
        objects.append(_listed(texts_of(one), decode))
    if (parse_number(text_of(tree, "KeyCount") or "") or 0) > len(objects) or list(children(tree, "CommonPrefixes")):
        raise malformed("a listing omits some of its keys")
    token = text_of(tree, "NextContinuationToken") or ""
    return Listing(
        objects=tuple(objects),
        truncated=_is_truncated(tree, unsaid=bool(objects or token)),
        token=token,
        last=objects[-1].key if objects else "",
    )


@frozen
class ListedVersion:
    key: str
    version: str
    modified_unix_ms: int | None
    size: int = 0
    etag: str = ""
    marker: bool = False
    latest: bool = field(default=False, compare=False)


def read_versions(data: bytes) -> Work[tuple[list[ListedVersion], tuple[tuple[str, str], ...]]]:
    """Reads ListObjectVersions: its versions, and the query that goes on, which is empty at the end."""
    return (yield from _versions(data, ("Version",)))


def read_bucket_names(data: bytes) -> Work[list[str]]:
    tree = yield from read(data, "ListAllMyBucketsResult")
    return [text_of(one, "Name") or "" for group in children(tree, "Buckets") for one in children(group, "Bucket")]


def read_history(data: bytes) -> Work[tuple[list[ListedVersion], tuple[tuple[str, str], ...]]]:
    """Works like `read_versions`, with delete markers. Some servers list those last, so they are put with their key."""
    versions, following = yield from _versions(data, ("Version", "DeleteMarker"))
    if any(one.modified_unix_ms is None or one.size < 0 for one in versions):
        raise malformed("a version has no size or date")
    keys = [key for key, _ in groupby(one.key for one in versions)]
    if any(one.marker for one in versions[-1:]) and (
        len(set(keys)) < len(keys) or keys != sorted(keys, key=str.encode)
    ):
        versions.sort(key=lambda one: one.key.encode())
    return [one if one.version else replace(one, version="null") for one in versions], following


def _versions(data: bytes, kinds: tuple[str, ...]) -> Work[tuple[list[ListedVersion], tuple[tuple[str, str], ...]]]:
    tree = yield from read(data, "ListVersionsResult")
    decode: Callable[[str], str] = unquote_plus if text_of(tree, "EncodingType") == "url" else str
    listed = (
        ListedVersion(
            key=decode(text_of(one, "Key") or ""),
            version=text_of(one, "VersionId") or "",
            modified_unix_ms=parse_iso_date(text_of(one, "LastModified") or ""),
            size=0 if one.name == "DeleteMarker" else _size(one),
            etag=unquoted(text_of(one, "ETag") or ""),
            marker=one.name == "DeleteMarker",
            latest=(text_of(one, "IsLatest") or "").strip().lower() == "true",
        )
        for one in tree.children
        if one.name in kinds
    )
    versions = yield from collect(listed, ROWS_A_PIECE)
    following = (
        ("key-marker", decode(text_of(tree, "NextKeyMarker") or "")),
        ("version-id-marker", text_of(tree, "NextVersionIdMarker") or ""),
    )
    truncated = _is_truncated(tree, unsaid=bool(following[0][1]))
    if not all(one.key for one in versions) or (truncated and not following[0][1]):
        raise malformed("a version listing is missing a key")
    return versions, following if truncated else ()


def _size(version: Element) -> int:
    """Returns -1 if the size is missing."""
    size = parse_number(text_of(version, "Size") or "")
    return -1 if size is None else size


def _is_truncated(tree: Element, *, unsaid: bool) -> bool:
    """Returns whether another page must be asked for. `unsaid` applies where the server leaves that out."""
    said = text_of(tree, "IsTruncated")
    if said is None and tree.children:
        return unsaid
    word = (said or "").strip().lower()
    if word not in {"true", "1", "false", "0"}:
        raise malformed("a listing does not indicate whether it is truncated")
    return word in {"true", "1"}


def _listed(said: dict[str, str], decode: Callable[[str], str]) -> RemoteObject:
    size, modified = parse_number(said.get("Size", "")), parse_iso_date(said.get("LastModified", ""))
    if size is None or modified is None or not said.get("Key"):
        raise malformed("an object has no key, size or date")
    return RemoteObject(
        key=decode(said["Key"]),
        size=size,
        etag=unquoted(said.get("ETag", "")),
        modified_unix_ms=modified,
    )


def read_parts(data: bytes) -> Work[tuple[tuple[CompletedPart, ...], int]]:
    """Of ListParts: the parts, and after which number the next page begins; 0: there is none."""
    tree = yield from read(data, "ListPartsResult")
    found: list[CompletedPart] = []
    for one in children(tree, "Part"):
        said = texts_of(one)
        number = parse_number(said.get("PartNumber", ""))
        if not number or "ETag" not in said:
            raise malformed("a part has no number or ETag")
        found.append(CompletedPart(number=number, etag=unquoted(said["ETag"])))
    more = _is_truncated(tree, unsaid=bool(found))
    if more and not found:
        raise malformed("a truncated listing has no continuation marker")
    return tuple(found), found[-1].number if more else 0


def read_tags(data: bytes) -> Work[dict[str, str]]:
    """Of GetObjectTagging."""
    tree = yield from read(data, "Tagging")
    said = [texts_of(tag) for tags in children(tree, "TagSet") for tag in children(tags, "Tag")]
    return {one.get("Key", ""): one.get("Value", "") for one in said}


def read_completion(data: bytes) -> Work[str]:
    """Reads CompleteMultipartUpload, and returns the ETag, which may be empty."""
    return unquoted(text_of((yield from read(data, "CompleteMultipartUploadResult")), "ETag") or "")


def read_object_lock(data: bytes) -> Work[bool]:
    """Reads GetObjectLockConfiguration, and returns whether the lock is enabled."""
    tree = yield from read(data, "ObjectLockConfiguration")
    return (text_of(tree, "ObjectLockEnabled") or "").strip() == "Enabled"


def read_text(data: bytes, root: str, name: str) -> Work[str]:
    """The text of one child that must be there."""
    found = text_of((yield from read(data, root)), name)
    if not found:
        raise malformed(f"{root} has no {name}")
    return found


def read_deletion(data: bytes) -> Work[tuple[Undeleted, ...]]:
    """Of DeleteObjects, which answers 200 whatever became of the single ones."""
    tree = yield from read(data, "DeleteResult")
    said = [texts_of(one) for one in children(tree, "Error") if text_of(one, "Code") != "NoSuchKey"]
    return tuple(Undeleted(key=one.get("Key", ""), why=one.get("Message") or one.get("Code", "")) for one in said)


def completion(parts: Iterable[CompletedPart]) -> bytes:
    """The document that completes an upload."""
    rows = (f"<Part>{element('PartNumber', part.number)}{element('ETag', quoted(part.etag))}</Part>" for part in parts)
    return document("CompleteMultipartUpload", *rows)


def deletion(objects: Sequence[RemoteObject]) -> bytes:
    """The document that deletes objects; only what could not be deleted is told."""
    rows = (
        f"<Object>{element('Key', one.key)}{element('ETag', quoted(one.etag)) if one.etag else ''}</Object>"
        for one in objects
    )
    return document("Delete", element("Quiet", True), *rows)


def tagging(tags: Mapping[str, str]) -> bytes:
    """Returns the document that sets the tags of an object."""
    rows = (f"<Tag>{element('Key', name)}{element('Value', value)}</Tag>" for name, value in tags.items())
    return document("Tagging", "<TagSet>", *rows, "</TagSet>")


def retention(until_unix_ms: int) -> bytes:
    """Returns the document that locks a version in compliance mode."""
    return document("Retention", element("Mode", "COMPLIANCE"), element("RetainUntilDate", iso_date(until_unix_ms)))


def legal_hold(*, held: bool) -> bytes:
    """Returns the document that sets or lifts a legal hold."""
    return document("LegalHold", element("Status", "ON" if held else "OFF"))


def unquoted(etag: str) -> str:
    return etag.strip().removeprefix("W/").strip('"')


def quoted(etag: str) -> str:
    return f'"{etag}"'


def malformed(why: str) -> Corrupt:
    return Corrupt(
        "remote.malformed_answer",
        f"the server returned an invalid S3 response: {why}",
        hint="check that the endpoint is the S3 API, not a web console or a proxy",
    )
