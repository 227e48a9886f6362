"""Reads a cluster's buckets page by page."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dwctl.client import AdminClient
    from dwd.pb.admin.v1 import admin_pb2

BUCKETS_PER_PAGE = 1_000


def iter_buckets(
    client: AdminClient, *, name: str = "", owner: str = "", without_usage: bool = False
) -> Iterator[admin_pb2.Bucket]:
    """Yields the buckets by name, or only those with this name or owner. dwd 1.4 sends all buckets at once."""
    after = ""
    while True:
        request = client.pb.ListBucketsRequest(
            after=after, page_size=BUCKETS_PER_PAGE, name=name, owner=owner, without_usage=without_usage
        )
        page = client.ask(client.stub.ListBuckets, request)
        yield from (bucket for bucket in page.buckets if name in {"", bucket.name} and owner in {"", bucket.owner})
        if page.next_after <= after:
            return
        after = page.next_after
