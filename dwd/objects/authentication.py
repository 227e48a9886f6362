"""Defines how gateways look up access keys."""

from dataclasses import field
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.objects.iam.sessions import Session
from dwd.objects.values import Caller


@frozen
class Credential:
    """An access key with its plaintext secret, for verifying signatures. Never log the secret; the repr omits it."""

    caller: Caller
    secret: str = field(repr=False)
    expires_unix_ms: int = 0
    """When the credential expires, or 0 if it never does."""
    session: Session | None = None
    who: str = ""
    """The identity to record in the audit log. It defaults to the user of `caller`."""


class Credentials(Protocol):
    """Looks up access keys in this node's local state."""

    async def find(self, access_key: str) -> Credential | None:
        """Returns an access key's credential, or None if it is unknown or disabled.

        Raises Unauthenticated if the key has expired, or Unavailable if this node's copy of the cluster state is too
        stale.
        """
        ...

    async def find_session(self, access_key: str, token: str) -> Credential | None:
        """Looks up temporary credentials like `find`. Raises PermissionDenied if they are expired or revoked."""
        ...

    def is_revoked(self, signature: str, creator: str) -> bool:
        """Returns whether this presigned URL, or the creator that it names, was revoked. Call it right after `find`."""
        ...
