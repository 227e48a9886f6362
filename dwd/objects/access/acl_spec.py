"""The ACL that a request asks for, before owners and grantees are resolved."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.objects.access.acl import Acl, Canned, Grant, canned_acl, explicit_acl


@frozen
class AclSpec:
    """A canned ACL, or explicit grants."""

    canned: Canned | None = None
    grants: tuple[Grant, ...] = ()
    addressed: frozenset[str] = frozenset()
    """The grantees given by email address. Each is the user whose name is that address."""
    owner: str = ""
    """The owner that the request states, if any."""

    def acl(self, owner: str, bucket_owner: str) -> Acl:
        """Returns the ACL for a bucket or object of `owner`. Raises InvalidArgument access.malformed_acl."""
        if self.canned is not None:
            return canned_acl(self.canned, owner, bucket_owner)
        return explicit_acl(self.grants)
