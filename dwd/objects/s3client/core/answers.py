"""Parses the XML responses of S3 servers, and builds XML request bodies.

The parsers accept responses with or without an XML namespace, URL-encoded keys and quoted ETags, because servers
differ. An invalid response raises Corrupt. If a listing were only partly understood, a copy of the bucket would lack
objects.

Source: AWS ListObjectsV2, ListParts, CreateMultipartUpload, CompleteMultipartUpload, DeleteObjects.
"""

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
from dwd.objects.s3protocol.xml_read import Element, child_texts_by_name, children, find_child_text, parse_document
from dwd.objects.s3protocol.xml_write import document, element
from dwd.objects.values import CompletedPart

ROWS_A_PIECE = 200


@frozen
class Listing:
    """One page of a listing, with the continuation `token` and the `last` key."""

    objects: tuple[RemoteObject, ...]
    truncated: bool
    token: str
    last: str


def parse_response(data: bytes, root: str) -> Work[Element]:
    """Parses a response and returns its root element. Raises Corrupt remote.malformed_answer."""
    if f"<{(alias := root.removesuffix('Result') + 'Response')} ".encode() in data[:200]:  # as moto names some roots
        root = alias
    try:
        return (yield from parse_document(data.strip(), root))
    except InvalidArgument as error:
        raise malformed_response_error(f"invalid {root}: {error.fields.get('why', error.message)}") from error


def read_listing(data: bytes) -> Work[Listing]:
    """Parses a ListObjectsV2 response."""
    tree = yield from parse_response(data, "ListBucketResult")
    decode: Callable[[str], str] = unquote_plus if find_child_text(tree, "EncodingType") == "url" else str
    objects: list[RemoteObject] = []
    for number, entry in enumerate(children(tree, "Contents")):
        if number % ROWS_A_PIECE == ROWS_A_PIECE - 1:
            yield
        objects.append(_parse_object(child_texts_by_name(entry), decode))
    if (parse_number(find_child_text(tree, "KeyCount") or "") or 0) > len(objects) or list(
        children(tree, "CommonPrefixes")
    ):
        raise malformed_response_error("a listing omits some of its keys")
    token = find_child_text(tree, "NextContinuationToken") or ""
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
    """Parses ListObjectVersions. Returns the versions and the next page's query, which is empty at the end."""
    return (yield from _parse_versions(data, ("Version",)))


def read_bucket_names(data: bytes) -> Work[dict[str, int | None]]:
    """Returns each bucket's time of creation in Unix milliseconds, by its name."""
    tree = yield from parse_response(data, "ListAllMyBucketsResult")
    return {
        find_child_text(bucket, "Name") or "": parse_iso_date(find_child_text(bucket, "CreationDate") or "")
        for group in children(tree, "Buckets")
        for bucket in children(group, "Bucket")
    }


def read_history(data: bytes) -> Work[tuple[list[ListedVersion], tuple[tuple[str, str], ...]]]:
    """Parses ListObjectVersions like `read_versions`, but includes delete markers.

    If the server lists the markers after all versions, the entries are sorted by key.
    """
    versions, next_query = yield from _parse_versions(data, ("Version", "DeleteMarker"))
    if any(entry.modified_unix_ms is None or entry.size < 0 for entry in versions):
        raise malformed_response_error("a version has no size or date")
    keys = [key for key, _ in groupby(entry.key for entry in versions)]
    if any(entry.marker for entry in versions[-1:]) and (
        len(set(keys)) < len(keys) or keys != sorted(keys, key=str.encode)
    ):
        versions.sort(key=lambda entry: entry.key.encode())
    return [entry if entry.version else replace(entry, version="null") for entry in versions], next_query


def _parse_versions(
    data: bytes, kinds: tuple[str, ...]
) -> Work[tuple[list[ListedVersion], tuple[tuple[str, str], ...]]]:
    if b"<ListBucketResult" in data[:200]:
        raise Corrupt(
            "remote.malformed_answer",
            "the server does not list versions in S3's format",
            hint="versions cannot be used on this server; Google Cloud Storage answers in this way",
        )
    tree = yield from parse_response(data, "ListVersionsResult")
    decode: Callable[[str], str] = unquote_plus if find_child_text(tree, "EncodingType") == "url" else str
    listed = (
        ListedVersion(
            key=decode(find_child_text(entry, "Key") or ""),
            version=find_child_text(entry, "VersionId") or "",
            modified_unix_ms=parse_iso_date(find_child_text(entry, "LastModified") or ""),
            size=0 if entry.name == "DeleteMarker" else _parse_size(entry),
            etag=unquote_etag(find_child_text(entry, "ETag") or ""),
            marker=entry.name == "DeleteMarker",
            latest=(find_child_text(entry, "IsLatest") or "").strip().lower() == "true",
        )
        for entry in tree.children
        if entry.name in kinds
    )
    versions = yield from collect(listed, ROWS_A_PIECE)
    next_query = (
        ("key-marker", decode(find_child_text(tree, "NextKeyMarker") or "")),
        ("version-id-marker", find_child_text(tree, "NextVersionIdMarker") or ""),
    )
    truncated = _is_truncated(tree, unsaid=bool(next_query[0][1]))
    if not all(entry.key for entry in versions) or (truncated and not next_query[0][1]):
        raise malformed_response_error("a version listing is missing a key")
    return versions, next_query if truncated else ()


def _parse_size(version: Element) -> int:
    """Returns a listed version's size, or -1 if it is missing."""
    size = parse_number(find_child_text(version, "Size") or "")
    return -1 if size is None else size


def _is_truncated(tree: Element, *, unsaid: bool) -> bool:
    """Returns whether another page follows. `unsaid` is the default if the server omits IsTruncated."""
    text = find_child_text(tree, "IsTruncated")
    if text is None and tree.children:
        return unsaid
    word = (text or "").strip().lower()
    if word not in {"true", "1", "false", "0"}:
        raise malformed_response_error("a listing does not indicate whether it is truncated")
    return word in {"true", "1"}


def _parse_object(fields: dict[str, str], decode: Callable[[str], str]) -> RemoteObject:
    size, modified = parse_number(fields.get("Size", "")), parse_iso_date(fields.get("LastModified", ""))
    if size is None or modified is None or not fields.get("Key"):
        raise malformed_response_error("an object has no key, size or date")
    return RemoteObject(
        key=decode(fields["Key"]),
        size=size,
        etag=unquote_etag(fields.get("ETag", "")),
        modified_unix_ms=modified,
    )


def read_parts(data: bytes) -> Work[tuple[tuple[CompletedPart, ...], int]]:
    """Parses ListParts. Returns the parts and the next part number marker, or 0 at the end."""
    tree = yield from parse_response(data, "ListPartsResult")
    parts: list[CompletedPart] = []
    for entry in children(tree, "Part"):
        fields = child_texts_by_name(entry)
        number = parse_number(fields.get("PartNumber", ""))
        if not number or "ETag" not in fields:
            raise malformed_response_error("a part has no number or ETag")
        parts.append(CompletedPart(number=number, etag=unquote_etag(fields["ETag"])))
    more = _is_truncated(tree, unsaid=bool(parts))
    if more and not parts:
        raise malformed_response_error("a truncated listing has no continuation marker")
    return tuple(parts), parts[-1].number if more else 0


def read_tags(data: bytes) -> Work[dict[str, str]]:
    """Parses a GetObjectTagging response."""
    tree = yield from parse_response(data, "Tagging")
    entries = [child_texts_by_name(tag) for tags in children(tree, "TagSet") for tag in children(tags, "Tag")]
    return {entry.get("Key", ""): entry.get("Value", "") for entry in entries}


def read_completion(data: bytes) -> Work[str]:
    """Reads CompleteMultipartUpload, and returns the ETag, which may be empty."""
    return unquote_etag(
        find_child_text((yield from parse_response(data, "CompleteMultipartUploadResult")), "ETag") or ""
    )


def read_object_lock(data: bytes) -> Work[bool]:
    """Reads GetObjectLockConfiguration, and returns whether the lock is enabled."""
    tree = yield from parse_response(data, "ObjectLockConfiguration")
    return (find_child_text(tree, "ObjectLockEnabled") or "").strip() == "Enabled"


def read_text(data: bytes, root: str, name: str) -> Work[str]:
    """Returns the text of a required child of the root. Raises Corrupt if it is missing."""
    text = find_child_text((yield from parse_response(data, root)), name)
    if not text:
        raise malformed_response_error(f"{root} has no {name}")
    return text


def read_deletion(data: bytes) -> Work[tuple[Undeleted, ...]]:
    """Returns the objects that DeleteObjects failed to delete. The HTTP status is 200 despite such failures."""
    tree = yield from parse_response(data, "DeleteResult")
    errors = [
        child_texts_by_name(error) for error in children(tree, "Error") if find_child_text(error, "Code") != "NoSuchKey"
    ]
    return tuple(
        Undeleted(key=error.get("Key", ""), why=error.get("Message") or error.get("Code", "")) for error in errors
    )


def read_deletion_codes(data: bytes) -> Work[dict[str, str]]:
    """Returns the S3 error code of each key that DeleteObjects failed to delete."""
    errors = map(child_texts_by_name, children((yield from parse_response(data, "DeleteResult")), "Error"))
    codes = [(error.get("Key", ""), error.get("Code", "")) for error in errors]
    return {key: code for key, code in codes if code not in {"NoSuchKey", "NoSuchVersion"}}


def read_versioning(data: bytes) -> Work[bool]:
    """Reads GetBucketVersioning, and returns whether versioning has ever been enabled."""
    tree = yield from parse_response(data, "VersioningConfiguration")
    return (find_child_text(tree, "Status") or "").strip() in {"Enabled", "Suspended"}


def read_expiring_prefixes(data: bytes) -> Work[tuple[str, ...]]:
    """Reads GetBucketLifecycleConfiguration, and returns the prefixes under which all old versions expire."""
    prefixes = []
    for rule in children((yield from parse_response(data, "LifecycleConfiguration")), "Rule"):
        conditions = [condition for group in children(rule, "Filter") for condition in group.children]
        expires = any(
            not children(action, "NewerNoncurrentVersions") for action in children(rule, "NoncurrentVersionExpiration")
        )
        if expires and find_child_text(rule, "Status") == "Enabled" and all(c.name == "Prefix" for c in conditions):
            prefixes.append(find_child_text(next(iter(children(rule, "Filter")), rule), "Prefix") or "")
    return tuple(prefixes)


def encode_completion(parts: Iterable[CompletedPart]) -> bytes:
    """Builds the body of a CompleteMultipartUpload request."""
    return document("CompleteMultipartUpload", *map(_encode_part, parts))


def _encode_part(part: CompletedPart) -> str:
    checksum = element(f"Checksum{part.checksum.kind.value}", part.checksum.value) if part.checksum else ""
    return f"<Part>{element('PartNumber', part.number)}{element('ETag', quote_etag(part.etag))}{checksum}</Part>"


def encode_deletion(objects: Sequence[RemoteObject]) -> bytes:
    """Builds a DeleteObjects body in quiet mode, so that only failures are reported."""
    rows = (
        f"<Object>{element('Key', entry.key)}{element('ETag', quote_etag(entry.etag)) if entry.etag else ''}</Object>"
        for entry in objects
    )
    return document("Delete", element("Quiet", True), *rows)


def encode_version_deletion(versions: Sequence[tuple[str, str]]) -> bytes:
    """Builds a DeleteObjects body in quiet mode from keys and version IDs."""
    rows = (f"<Object>{element('Key', key)}{element('VersionId', version)}</Object>" for key, version in versions)
    return document("Delete", element("Quiet", True), *rows)


def encode_tagging(tags: Mapping[str, str]) -> bytes:
    """Returns the document that sets the tags of an object."""
    rows = (f"<Tag>{element('Key', name)}{element('Value', value)}</Tag>" for name, value in tags.items())
    return document("Tagging", "<TagSet>", *rows, "</TagSet>")


def encode_retention(until_unix_ms: int) -> bytes:
    """Returns the document that locks a version in compliance mode."""
    return document("Retention", element("Mode", "COMPLIANCE"), element("RetainUntilDate", iso_date(until_unix_ms)))


def encode_legal_hold(*, held: bool) -> bytes:
    """Returns the document that sets or lifts a legal hold."""
    return document("LegalHold", element("Status", "ON" if held else "OFF"))


def unquote_etag(etag: str) -> str:
    return etag.strip().removeprefix("W/").strip('"')


def quote_etag(etag: str) -> str:
    return f'"{etag}"'


def malformed_response_error(why: str) -> Corrupt:
    return Corrupt(
        "remote.malformed_answer",
        f"the server returned an invalid S3 response: {why}",
        hint="check that the endpoint is the S3 API, not a web console or a proxy",
    )
