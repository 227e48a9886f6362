"""Reads a cluster's users page by page."""

from collections.abc import Iterator

lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import admin_pb2

USERS_PER_PAGE = 1_000


def iter_users(client: AdminClient, *, with_keys: bool = False) -> Iterator[admin_pb2.User]:
    """Yields the users by name. `with_keys` lets the node omit those without a key."""
    after = ""
    while True:
        request = client.pb.ListUsersRequest(after=after, limit=USERS_PER_PAGE, with_keys=with_keys)
        page = client.ask(client.stub.ListUsers, request)
        yield from page.users
        if page.next_after <= after:
            return
        after = page.next_after
