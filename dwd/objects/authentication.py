"""Access keys as gateways find them."""

from __future__ import annotations

from dataclasses import field
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.objects.values import Caller


@frozen
class Credential:
    """An access key in the open, for verifying a signature; never logged (the secret is left out of repr)."""

    caller: Caller
    secret: str = field(repr=False)


class Credentials(Protocol):
    """Where gateways find access keys. Local: authentication never leaves the node."""

    async def find(self, access_key: str) -> Credential | None:
        """Return the credential of an access key; None when it is unknown or disabled. Raises Unavailable when the
        local control state is too old to trust.
        """
        ...

    def is_revoked(self, signature: str) -> bool:
        """Returns whether the presigned URL with this signature was revoked. Call it right after `find`."""
        ...
