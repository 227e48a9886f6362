"""Reads a cluster's buckets page by page."""

from collections.abc import Iterator

lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import admin_pb2

BUCKETS_PER_PAGE = 1_000


def iter_buckets(client: AdminClient, *, without_usage: bool = False, owner: str = "") -> Iterator[admin_pb2.Bucket]:
    """Yields the buckets by name."""
    after = ""
    while True:
        request = client.pb.ListBucketsRequest(
            after=after, limit=BUCKETS_PER_PAGE, without_usage=without_usage, owner=owner
        )
        page = client.ask(client.stub.ListBuckets, request)
        yield from page.buckets
        if page.next_after <= after:
            return
        after = page.next_after


def find_bucket(client: AdminClient, name: str) -> admin_pb2.Bucket | None:
    """Returns the bucket with its usage, by listing one bucket from just before its name."""
    before = f"{name[:-1]}{chr(ord(name[-1]) - 1)}~" if name[-1:] > " " and name.isascii() else ""
    page = client.ask(client.stub.ListBuckets, client.pb.ListBucketsRequest(after=before, limit=1))
    return next((bucket for bucket in page.buckets if bucket.name == name), None)
