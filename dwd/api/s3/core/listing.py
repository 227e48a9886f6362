"""Parses the queries of listings of objects (v1 and v2) and of buckets, and writes their pages.

Source: AWS ListObjects, ListObjectsV2. With encoding-type=url every name is percent-encoded but for its slashes.
Source: AWS ListBuckets. The regions of buckets are told to those who ask for a page, a prefix or a region.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from dwd.api.s3.core.documents import checksum_tag, decode_token, encode_token, etag_element, owner
from dwd.api.s3.core.parameters import bucket_limit, page_limit, wants_url_encoding
from dwd.api.s3.core.storage_classes import class_element, restore_element
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.xml_write import document, element, escape, rows
from dwd.objects.values import BucketInfo, ListPage, ListRequest, ObjectInfo


@frozen
class ListQuery:
    """A listing as asked for: `wanted` for the store, the rest to be repeated to the client."""

    wanted: ListRequest
    version: int
    url_encoded: bool
    with_owner: bool
    marker: str
    token: str | None
    """None where the request names none."""
    start_after: str


@frozen
class BucketsQuery:
    """`region` is told with each bucket; empty: it is not."""

    prefix: str
    after: str
    limit: int
    region: str
    elsewhere: bool
    """Buckets of another region are asked for: there are none here."""


def read_list_query(bucket: str, query: Mapping[str, str], *, version: int) -> ListQuery:
    """Raises InvalidArgument s3.invalid_argument."""
    token = query.get("continuation-token") if version == 2 else None
    marker = query.get("marker", "") if version == 1 else ""
    start_after = query.get("start-after", "") if version == 2 else ""
    after = decode_token(token) if token else marker or start_after
    return ListQuery(
        wanted=ListRequest(
            bucket=bucket,
            prefix=query.get("prefix", ""),
            delimiter=query.get("delimiter", ""),
            after=after,
            limit=page_limit(query, "max-keys"),
        ),
        version=version,
        url_encoded=wants_url_encoding(query),
        with_owner=version == 1 or query.get("fetch-owner", "").lower() == "true",
        marker=marker,
        token=token,
        start_after=start_after,
    )


def list_document(
    query: ListQuery,
    page: ListPage,
    user: str,
    *,
    restores: bool = False,
    metadata: Mapping[tuple[str, str], str] | None = None,
) -> Work[bytes]:
    """ListBucketResult; `user` owns the bucket. `restores` adds the RestoreStatus of archives.

    `metadata` holds further elements, by key and version.
    """
    wanted = query.wanted
    text = name_writer(url_encoded=query.url_encoded)
    content = [
        element("Name", wanted.bucket),
        # What ListObjects was asked for comes back as it is: SDKs decode it in answers of ListObjectsV2 alone.
        f"<Prefix>{escape(wanted.prefix) if query.version == 1 else text(wanted.prefix)}</Prefix>",
    ]
    if wanted.delimiter:
        content.append(f"<Delimiter>{text(wanted.delimiter)}</Delimiter>")
    content += [element("MaxKeys", wanted.limit), element("IsTruncated", page.truncated)]
    if query.url_encoded:
        content.append("<EncodingType>url</EncodingType>")
    content += _position_v1(query, page, text) if query.version == 1 else _position_v2(query, page, text)
    owned = owner(user) if query.with_owner else ""
    content += yield from rows(
        _object(
            info, text, owned + metadata.get((info.key, info.version), "") if metadata else owned, restores=restores
        )
        for info in page.objects
    )
    content += yield from rows(prefixes(page.prefixes, text))
    return document("ListBucketResult", *content)


def name_writer(*, url_encoded: bool) -> Callable[[str], str]:
    """How names go into the document."""
    return _encoded if url_encoded else escape


def prefixes(found: tuple[str, ...], text: Callable[[str], str]) -> Iterator[str]:
    return (f"<CommonPrefixes><Prefix>{text(prefix)}</Prefix></CommonPrefixes>" for prefix in found)


def read_buckets_query(query: Mapping[str, str], region: str) -> BucketsQuery:
    """Raises InvalidArgument s3.invalid_argument."""
    token = query.get("continuation-token", "")
    asked = {"max-buckets", "continuation-token", "prefix", "bucket-region"} & query.keys()
    return BucketsQuery(
        prefix=query.get("prefix", ""),
        after=decode_token(token) if token else "",
        limit=bucket_limit(query),
        region=region if asked else "",
        elsewhere=query.get("bucket-region", region) not in {"", region},
    )


def buckets_document(query: BucketsQuery, buckets: Sequence[BucketInfo], user: str) -> Work[bytes]:
    """ListAllMyBucketsResult: of all that `user` has, those asked for."""
    found = sorted(
        (one for one in buckets if one.name > query.after and one.name.startswith(query.prefix)),
        key=lambda one: one.name,
    )
    page = [] if query.elsewhere else found[: query.limit]
    region = element("BucketRegion", query.region) if query.region else ""
    shown = yield from rows(
        f"<Bucket>{element('Name', one.name)}{element('CreationDate', iso_date(one.created_unix_ms))}{region}</Bucket>"
        for one in page
    )
    content = [owner(user), f"<Buckets>{''.join(shown)}</Buckets>"]
    if len(page) < len(found) and page:
        content.append(element("ContinuationToken", encode_token(page[-1].name)))
    if query.prefix:
        content.append(element("Prefix", query.prefix))
    return document("ListAllMyBucketsResult", *content)


def _position_v1(query: ListQuery, page: ListPage, text: Callable[[str], str]) -> list[str]:
    content = [f"<Marker>{text(query.marker)}</Marker>"]
    if page.truncated:
        content.append(f"<NextMarker>{text(page.next_after)}</NextMarker>")
    return content


def _position_v2(query: ListQuery, page: ListPage, text: Callable[[str], str]) -> list[str]:
    content = [element("KeyCount", len(page.objects) + len(page.prefixes))]
    if query.token is not None:
        content.append(element("ContinuationToken", query.token))
    if page.truncated:
        content.append(element("NextContinuationToken", encode_token(page.next_after)))
    if query.start_after:
        content.append(f"<StartAfter>{text(query.start_after)}</StartAfter>")
    return content


def _object(info: ObjectInfo, text: Callable[[str], str], owned: str, *, restores: bool) -> str:
    checksum = info.checksum
    algorithm = (
        ""
        if checksum is None
        else f"<ChecksumAlgorithm>{checksum_tag(checksum.kind)[8:]}</ChecksumAlgorithm>"
        f"<ChecksumType>{'COMPOSITE' if checksum.composite else 'FULL_OBJECT'}</ChecksumType>"
    )
    return (
        f"<Contents><Key>{text(info.key)}</Key><LastModified>{iso_date(info.modified_unix_ms)}</LastModified>"
        f"{etag_element(info.etag)}{algorithm}<Size>{info.size}</Size>{owned}"
        f"{class_element(info.headers.storage_class)}{restore_element(info.headers) if restores else ''}</Contents>"
    )


def _encoded(text: str) -> str:
    return encode(text, keep="/")
