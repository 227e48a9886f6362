"""Parses ListObjects, ListObjectsV2 and ListBuckets queries, and renders the responses.

With encoding-type=url, names are percent-encoded, except for their slashes. ListBuckets reports each bucket's region
only if the request has a paging parameter, a prefix or a region.

Source: AWS ListObjects, ListObjectsV2, ListBuckets.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from dwd.api.s3.core.documents import checksum_tag, decode_token, encode_token, etag_element, render_owner
from dwd.api.s3.core.parameters import parse_max_buckets, parse_page_limit, wants_url_encoding
from dwd.api.s3.core.storage_classes import render_restore_status, render_storage_class
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.xml_write import collect_rows, document, element, escape
from dwd.objects.values import BucketInfo, ListPage, ListRequest, ObjectInfo


@frozen
class ListQuery:
    """A parsed listing query. `wanted` is the request for the object API, and the other fields shape the response."""

    wanted: ListRequest
    version: int
    url_encoded: bool
    with_owner: bool
    marker: str
    token: str | None
    """The continuation token, or None if the request has none."""
    start_after: str


@frozen
class BucketsQuery:
    """A parsed ListBuckets query. `region`, unless empty, is reported with each bucket."""

    prefix: str
    after: str
    limit: int
    region: str
    elsewhere: bool
    """Whether the request filters for another region, which gives an empty result."""


def read_list_query(bucket: str, query: Mapping[str, str], *, version: int) -> ListQuery:
    """Parses a ListObjects query of API `version` 1 or 2. Raises InvalidArgument s3.invalid_argument."""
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
            limit=parse_page_limit(query, "max-keys"),
        ),
        version=version,
        url_encoded=wants_url_encoding(query),
        with_owner=version == 1 or query.get("fetch-owner", "").lower() == "true",
        marker=marker,
        token=token,
        start_after=start_after,
    )


def render_object_listing(
    query: ListQuery,
    page: ListPage,
    user: str,
    *,
    restores: bool = False,
    metadata: Mapping[tuple[str, str], str] | None = None,
) -> Work[bytes]:
    """Renders a ListBucketResult. `user` is the bucket's owner.

    With `restores`, archived objects get a RestoreStatus element. `metadata` maps an object's key and version to extra
    XML for its entry.
    """
    request = query.wanted
    escape_name = choose_name_escaper(url_encoded=query.url_encoded)
    content = [
        element("Name", request.bucket),
        # ListObjects returns the prefix unencoded, because SDKs decode it only for ListObjectsV2.
        f"<Prefix>{escape(request.prefix) if query.version == 1 else escape_name(request.prefix)}</Prefix>",
    ]
    if request.delimiter:
        content.append(f"<Delimiter>{escape_name(request.delimiter)}</Delimiter>")
    content += [element("MaxKeys", request.limit), element("IsTruncated", page.truncated)]
    if query.url_encoded:
        content.append("<EncodingType>url</EncodingType>")
    content += (
        _render_paging_v1(query, page, escape_name)
        if query.version == 1
        else _render_paging_v2(query, page, escape_name)
    )
    owner_xml = render_owner(user) if query.with_owner else ""
    content += yield from collect_rows(
        _render_object(
            info,
            escape_name,
            owner_xml + metadata.get((info.key, info.version), "") if metadata else owner_xml,
            restores=restores,
        )
        for info in page.objects
    )
    content += yield from collect_rows(render_common_prefixes(page.prefixes, escape_name))
    return document("ListBucketResult", *content)


def choose_name_escaper(*, url_encoded: bool) -> Callable[[str], str]:
    """Returns the function that escapes names in the response."""
    return _url_encode if url_encoded else escape


def render_common_prefixes(found: tuple[str, ...], text: Callable[[str], str]) -> Iterator[str]:
    return (f"<CommonPrefixes><Prefix>{text(prefix)}</Prefix></CommonPrefixes>" for prefix in found)


def read_buckets_query(query: Mapping[str, str], region: str) -> BucketsQuery:
    """Parses a ListBuckets query. Raises InvalidArgument s3.invalid_argument."""
    token = query.get("continuation-token", "")
    filters = {"max-buckets", "continuation-token", "prefix", "bucket-region"} & query.keys()
    return BucketsQuery(
        prefix=query.get("prefix", ""),
        after=decode_token(token) if token else "",
        limit=parse_max_buckets(query),
        region=region if filters else "",
        elsewhere=query.get("bucket-region", region) not in {"", region},
    )


def buckets_document(query: BucketsQuery, buckets: Sequence[BucketInfo], user: str) -> Work[bytes]:
    """Renders a ListAllMyBucketsResult with the requested page of `buckets`."""
    matches = sorted(
        (bucket for bucket in buckets if bucket.name > query.after and bucket.name.startswith(query.prefix)),
        key=lambda bucket: bucket.name,
    )
    page = [] if query.elsewhere else matches[: query.limit]
    region = element("BucketRegion", query.region) if query.region else ""
    entries = yield from collect_rows(
        f"<Bucket>{element('Name', one.name)}{element('CreationDate', iso_date(one.created_unix_ms))}{region}</Bucket>"
        for one in page
    )
    content = [render_owner(user), f"<Buckets>{''.join(entries)}</Buckets>"]
    if len(page) < len(matches) and page:
        content.append(element("ContinuationToken", encode_token(page[-1].name)))
    if query.prefix:
        content.append(element("Prefix", query.prefix))
    return document("ListAllMyBucketsResult", *content)


def _render_paging_v1(query: ListQuery, page: ListPage, escape_name: Callable[[str], str]) -> list[str]:
    content = [f"<Marker>{escape_name(query.marker)}</Marker>"]
    if page.truncated:
        content.append(f"<NextMarker>{escape_name(page.next_after)}</NextMarker>")
    return content


def _render_paging_v2(query: ListQuery, page: ListPage, escape_name: Callable[[str], str]) -> list[str]:
    content = [element("KeyCount", len(page.objects) + len(page.prefixes))]
    if query.token is not None:
        content.append(element("ContinuationToken", query.token))
    if page.truncated:
        content.append(element("NextContinuationToken", encode_token(page.next_after)))
    if query.start_after:
        content.append(f"<StartAfter>{escape_name(query.start_after)}</StartAfter>")
    return content


def _render_object(info: ObjectInfo, text: Callable[[str], str], extra_xml: str, *, restores: bool) -> str:
    checksum = info.checksum
    algorithm = (
        ""
        if checksum is None
        else f"<ChecksumAlgorithm>{checksum_tag(checksum.kind)[8:]}</ChecksumAlgorithm>"
        f"<ChecksumType>{'COMPOSITE' if checksum.composite else 'FULL_OBJECT'}</ChecksumType>"
    )
    return (
        f"<Contents><Key>{text(info.key)}</Key><LastModified>{iso_date(info.modified_unix_ms)}</LastModified>"
        f"{etag_element(info.etag)}{algorithm}<Size>{info.size}</Size>{extra_xml}"
        f"{render_storage_class(info.headers.storage_class)}"
        f"{render_restore_status(info.headers) if restores else ''}</Contents>"
    )


def _url_encode(text: str) -> str:
    return encode(text, keep="/")
