"""What the monitor needs to know of accounts and buckets."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.features.intrusion.core.known_networks import KnownNetworks


@frozen
class Credential:
    """An access key or a token that is in force."""

    who: str
    created_ms: int
    admin_since_ms: int = 0
    """When its account was made, if that is an administrator."""


class Directory(Protocol):
    """Answers at once, from this node's copy of control."""

    def credential(self, claimed: str) -> Credential | None: ...

    def admins(self) -> Sequence[Credential]:
        """Returns the credentials of administrators."""
        ...

    def owner(self, bucket: str) -> str:
        """Returns the account that owns the bucket, or nothing where there is no such bucket."""
        ...

    def familiar(self, who: str) -> KnownNetworks: ...
