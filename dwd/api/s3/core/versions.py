"""Parses and renders version headers, version listings and a bucket's versioning configuration.

Source: AWS ListObjectVersions, PutBucketVersioning, GetBucketVersioning.
"""

from collections.abc import Callable, Mapping

from dwd.api.s3.core.documents import etag_element, render_owner
from dwd.api.s3.core.listing import choose_name_escaper, render_common_prefixes
from dwd.api.s3.core.parameters import parse_page_limit, wants_url_encoding
from dwd.api.s3.core.storage_classes import render_restore_status, render_storage_class
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.versions import Versioning
from dwd.base.work import Work
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.xml_read import children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import collect_rows, document, element, escape
from dwd.objects.values import VersionInfo, VersionPage, VersionRequest

_STATUS = {Versioning.ENABLED: "Enabled", Versioning.SUSPENDED: "Suspended"}


def version_headers(version: str) -> dict[str, str]:
    """Returns the x-amz-version-id header, or no headers for an unversioned bucket."""
    return {"x-amz-version-id": version} if version else {}


def new_version_headers(version: str) -> dict[str, str]:
    """Returns the version header for a write's response, omitting it for the "null" version."""
    return {} if version == "null" else version_headers(version)


def deletion_headers(version: str, *, marker: bool) -> dict[str, str]:
    return {**version_headers(version), **({"x-amz-delete-marker": "true"} if marker else {})}


def bypasses_governance(headers: Mapping[str, str]) -> bool:
    """Returns whether the request asks to bypass governance-mode retention."""
    return headers.get("x-amz-bypass-governance-retention", "").lower() == "true"


def versioning_document(versioning: Versioning) -> bytes:
    """Renders a VersioningConfiguration, which is empty if versioning was never enabled."""
    status = _STATUS.get(versioning)
    return document("VersioningConfiguration", *([] if status is None else [element("Status", status)]))


def read_versioning(data: bytes) -> Work[Versioning]:
    """Parses a VersioningConfiguration.

    Raises InvalidArgument s3.malformed_xml, or s3.not_implemented for MFA delete and MinIO's exclusions.
    """
    tree = yield from parse_document(data, "VersioningConfiguration")
    if find_child_text(tree, "MfaDelete") not in {None, "Disabled"}:
        raise InvalidArgument("s3.not_implemented", "MFA delete is not supported", parameter="MfaDelete")
    if children(tree, "ExcludedPrefixes") or (find_child_text(tree, "ExcludeFolders") or "").lower() not in {
        "",
        "false",
    }:
        message = (
            "MinIO's ExcludedPrefixes and ExcludeFolders are not supported. Expire versions with a lifecycle rule."
        )
        raise InvalidArgument("s3.not_implemented", message)
    status = find_child_text(tree, "Status")
    for versioning, name in _STATUS.items():
        if status == name:
            return versioning
    raise malformed_xml_error("Status must be Enabled or Suspended")


@frozen
class VersionsQuery:
    """A parsed ListObjectVersions query. `wanted` is the request for the object API."""

    wanted: VersionRequest
    url_encoded: bool


def read_versions_query(bucket: str, query: Mapping[str, str]) -> VersionsQuery:
    """Parses a ListObjectVersions query. Raises InvalidArgument s3.invalid_argument."""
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
            limit=parse_page_limit(query, "max-keys"),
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
    """Renders a ListVersionsResult. `user` is the bucket's owner.

    With `restores`, archived objects get a RestoreStatus element. `metadata` maps an object's key and version to extra
    XML for its entry.
    """
    request = query.wanted
    escape_name = choose_name_escaper(url_encoded=query.url_encoded)
    content = [
        element("Name", request.bucket),
        f"<Prefix>{escape_name(request.prefix)}</Prefix>",
        f"<KeyMarker>{escape_name(request.after_key)}</KeyMarker>",
        element("VersionIdMarker", request.after_version),
        element("MaxKeys", request.limit),
        element("IsTruncated", page.truncated),
    ]
    if request.delimiter:
        content.append(f"<Delimiter>{escape_name(request.delimiter)}</Delimiter>")
    if query.url_encoded:
        content.append("<EncodingType>url</EncodingType>")
    if page.truncated:
        content += [
            f"<NextKeyMarker>{escape_name(page.next_key)}</NextKeyMarker>",
            element("NextVersionIdMarker", page.next_version),
        ]
    owner_xml = render_owner(user)
    content += yield from collect_rows(
        _render_version(
            entry,
            escape_name,
            owner_xml + metadata.get((entry.object.key, entry.object.version), "") if metadata else owner_xml,
            restores=restores,
        )
        for entry in page.versions
    )
    content += yield from collect_rows(render_common_prefixes(page.prefixes, escape_name))
    return document("ListVersionsResult", *content)


def _render_version(entry: VersionInfo, escape_name: Callable[[str], str], extra_xml: str, *, restores: bool) -> str:
    info = entry.object
    shared = (
        f"<Key>{escape_name(info.key)}</Key><VersionId>{escape(info.version or 'null')}</VersionId>"
        f"<IsLatest>{'true' if entry.latest else 'false'}</IsLatest>"
        f"<LastModified>{iso_date(info.modified_unix_ms)}</LastModified>"
    )
    if entry.marker:
        return f"<DeleteMarker>{shared}{extra_xml}</DeleteMarker>"
    return (
        f"<Version>{shared}{etag_element(info.etag)}<Size>{info.size}</Size>{extra_xml}"
        f"{render_storage_class(info.headers.storage_class)}"
        f"{render_restore_status(info.headers) if restores else ''}</Version>"
    )
