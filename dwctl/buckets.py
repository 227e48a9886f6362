"""Reads a cluster's buckets page by page."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dwctl.client import AdminClient
    from dwd.pb.admin.v1 import admin_pb2

BUCKETS_PER_PAGE = 1_000


def iter_buckets(client: AdminClient, *, without_usage: bool = False, owner: str = "") -> Iterator[admin_pb2.Bucket]:
    """Yields the buckets by name. dwd 1.4 does not say whether a page is the last, so the rest is then asked for."""
    after, limit = "", BUCKETS_PER_PAGE
    while True:
        request = client.pb.ListBucketsRequest(after=after, limit=limit, without_usage=without_usage, owner=owner)
        page = client.ask(client.stub.ListBuckets, request)
        buckets = [bucket for bucket in page.buckets if bucket.name > after]
        yield from (bucket for bucket in buckets if owner in {"", bucket.owner})
        if not limit:
            return
        limit = BUCKETS_PER_PAGE if page.next_after > after else 0
        after = max((after, page.next_after, *(bucket.name for bucket in buckets)))


def find_bucket(client: AdminClient, name: str) -> admin_pb2.Bucket | None:
    """Returns the bucket with its usage, by listing one bucket from just before its name."""
    before = f"{name[:-1]}{chr(ord(name[-1]) - 1)}~" if name[-1:] > " " and name.isascii() else ""
    page = client.ask(client.stub.ListBuckets, client.pb.ListBucketsRequest(after=before, limit=1))
    return next((bucket for bucket in page.buckets if bucket.name == name), None)
