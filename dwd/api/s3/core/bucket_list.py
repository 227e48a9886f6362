"""Which buckets ListBuckets shows, and its document.

Source: AWS ListBuckets. The regions of buckets are told to those who ask for a page, a prefix or a region.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from dwd.api.s3.core.documents import decode_token, encode_token, owner
from dwd.api.s3.core.parameters import bucket_limit
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.xml_write import document, element, rows
from dwd.objects.values import BucketInfo


@frozen
class BucketsQuery:
    """`region` is told with each bucket; empty: it is not."""

    prefix: str
    after: str
    limit: int
    region: str
    elsewhere: bool
    """Buckets of another region are asked for: there are none here."""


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
