"""What an application is told of a bucket."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.api.rest.core.models import Document
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.values import BucketInfo

EXAMPLE: Mapping[str, object] = {"name": "photos", "created": "2026-07-28T09:30:00.000Z"}


class BlobBucket(Document):
    """A named set of blobs."""

    name: str
    created: str
    """RFC 3339, UTC."""


def bucket_of(info: BucketInfo) -> BlobBucket:
    return BlobBucket(name=info.name, created=iso_date(info.created_unix_ms))
