"""Access keys as gateways find them."""

from __future__ import annotations

from dataclasses import field
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.objects.iam.sessions import Session
from dwd.objects.values import Caller


@frozen
class Credential:
    """An access key in the open, for verifying a signature; never logged (the secret is left out of repr)."""

    caller: Caller
    secret: str = field(repr=False)
    expires_unix_ms: int = 0
    """0 if it does not expire."""
    session: Session | None = None
    who: str = ""
    """Who is behind it, as the audit log names them. By default that is the user of `caller`."""


class Credentials(Protocol):
    """Where gateways find access keys. Local: authentication never leaves the node."""

    async def find(self, access_key: str) -> Credential | None:
        """Return the credential of an access key; None when it is unknown or disabled. Raises Unauthenticated if
        it has expired, and Unavailable when the local control state is too old to trust.
        """
        ...

    async def find_session(self, access_key: str, token: str) -> Credential | None:
        """Does the same for temporary credentials. Raises PermissionDenied once they have expired or were revoked."""
        ...

    def is_revoked(self, signature: str) -> bool:
        """Returns whether the presigned URL with this signature was revoked. Call it right after `find`."""
        ...
