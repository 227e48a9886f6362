"""Versions in requests and answers: their headers, listings of them, and whether a bucket keeps them.

Source: AWS ListObjectVersions, PutBucketVersioning, GetBucketVersioning.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from dwd.api.s3.core.documents import etag_element, owner
from dwd.api.s3.core.listing import name_writer, prefixes
from dwd.api.s3.core.parameters import page_limit, wants_url_encoding
from dwd.api.s3.core.storage_classes import class_element, restore_element
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.versions import Versioning
from dwd.base.work import Work
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.xml_read import children, malformed, parse_document, text_of
from dwd.objects.s3protocol.xml_write import document, element, rows
from dwd.objects.values import VersionInfo, VersionPage, VersionRequest

_STATUS = {Versioning.ENABLED: "Enabled", Versioning.SUSPENDED: "Suspended"}


def version_headers(version: str) -> dict[str, str]:
    """None where the bucket never kept versions."""
    return {"x-amz-version-id": version} if version else {}


def written_headers(version: str) -> dict[str, str]:
    """Of an object that was written just now; nothing tells of the version called "null"."""
    return {} if version == "null" else version_headers(version)


def deletion_headers(version: str, *, marker: bool) -> dict[str, str]:
    return {**version_headers(version), **({"x-amz-delete-marker": "true"} if marker else {})}


def bypasses_governance(headers: Mapping[str, str]) -> bool:
    """Whether a request asks to pass locks in governance."""
    return headers.get("x-amz-bypass-governance-retention", "").lower() == "true"


def versioning_document(versioning: Versioning) -> bytes:
    """VersioningConfiguration; empty of a bucket that never kept versions."""
    status = _STATUS.get(versioning)
    return document("VersioningConfiguration", *([] if status is None else [element("Status", status)]))


def read_versioning(data: bytes) -> Work[Versioning]:
    """Raises InvalidArgument s3.malformed_xml, s3.not_implemented (MFA delete, MinIO's exclusions)."""
    tree = yield from parse_document(data, "VersioningConfiguration")
    if text_of(tree, "MfaDelete") not in {None, "Disabled"}:
        raise InvalidArgument("s3.not_implemented", "MFA delete is not supported", parameter="MfaDelete")
    if children(tree, "ExcludedPrefixes") or (text_of(tree, "ExcludeFolders") or "").lower() not in {"", "false"}:
        message = (
            "MinIO's ExcludedPrefixes and ExcludeFolders are not supported. Expire versions with a lifecycle rule."
        )
        raise InvalidArgument("s3.not_implemented", message)
    status = text_of(tree, "Status")
    for versioning, name in _STATUS.items():
        if status == name:
            return versioning
    raise malformed("Status must be Enabled or Suspended")


@frozen
class VersionsQuery:
    """A listing as asked for: `wanted` for the store, the rest to be repeated to the client."""

    wanted: VersionRequest
    url_encoded: bool


def read_versions_query(bucket: str, query: Mapping[str, str]) -> VersionsQuery:
    """Raises InvalidArgument s3.invalid_argument."""
    after_key, after_version = query.get("key-marker", ""), query.get("version-id-marker", "")
    if after_version and not after_key:
        raise InvalidArgument(
            "s3.invalid_argument",
            "A version-id marker cannot be specified without a key marker.",
            argument_name="version-id-marker",
        )
    return VersionsQuery(
        wanted=VersionRequest(
            bucket=bucket,
            prefix=query.get("prefix", ""),
            delimiter=query.get("delimiter", ""),
            after_key=after_key,
            after_version=after_version,
            limit=page_limit(query, "max-keys"),
        ),
        url_encoded=wants_url_encoding(query),
    )


def versions_document(
    query: VersionsQuery,
    page: VersionPage,
    user: str,
    *,
    restores: bool = False,
    metadata: Mapping[tuple[str, str], str] | None = None,
) -> Work[bytes]:
    """ListVersionsResult; `user` owns the bucket. `restores` adds the RestoreStatus of archives.

    `metadata` holds further elements, by key and version.
    """
    wanted = query.wanted
    text = name_writer(url_encoded=query.url_encoded)
    content = [
        element("Name", wanted.bucket),
        f"<Prefix>{text(wanted.prefix)}</Prefix>",
        f"<KeyMarker>{text(wanted.after_key)}</KeyMarker>",
        element("VersionIdMarker", wanted.after_version),
        element("MaxKeys", wanted.limit),
        element("IsTruncated", page.truncated),
    ]
    if wanted.delimiter:
        content.append(f"<Delimiter>{text(wanted.delimiter)}</Delimiter>")
    if query.url_encoded:
        content.append("<EncodingType>url</EncodingType>")
    if page.truncated:
        content += [
            f"<NextKeyMarker>{text(page.next_key)}</NextKeyMarker>",
            element("NextVersionIdMarker", page.next_version),
        ]
    owned, extra = owner(user), metadata or {}
    content += yield from rows(
        _version(one, text, owned + extra.get((one.object.key, one.object.version), ""), restores=restores)
        for one in page.versions
    )
    content += yield from rows(prefixes(page.prefixes, text))
    return document("ListVersionsResult", *content)


def _version(one: VersionInfo, text: Callable[[str], str], owned: str, *, restores: bool) -> str:
    info = one.object
    shared = (
        f"<Key>{text(info.key)}</Key>{element('VersionId', info.version or 'null')}"
        f"{element('IsLatest', one.latest)}<LastModified>{iso_date(info.modified_unix_ms)}</LastModified>"
    )
    if one.marker:
        return f"<DeleteMarker>{shared}{owned}</DeleteMarker>"
    return (
        f"<Version>{shared}{etag_element(info.etag)}<Size>{info.size}</Size>{owned}"
        f"{class_element(info.headers.storage_class)}{restore_element(info.headers) if restores else ''}</Version>"
    )
