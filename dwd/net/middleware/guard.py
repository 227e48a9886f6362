"""Defines the hook that reports destructive operations, and can make them wait for approval."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Protocol

from dwd.base.frozen import frozen
from dwd.net.middleware.request import Request

if TYPE_CHECKING:
    from dwd.base.settings.proposal import Proposal

APPROVAL_REQUIRED = "approval.required"


@frozen
class ReplicationChange:
    """A bucket's encoded replication settings before and after a change."""

    bucket: str
    before: bytes
    after: bytes


@frozen
class DocumentChange:
    """One of a bucket's other configuration documents before and after a change. An absent document is empty."""

    bucket: str
    kind: str
    before: bytes
    after: bytes


type Change = "Proposal | ReplicationChange | DocumentChange"


class Guard(Protocol):
    def wrap(self, request: Request, change: Change | None = None) -> AbstractAsyncContextManager[None]:
        """Encloses an authorized admin call, or the commit of `change`. Raises SafetyRefused if it has to wait."""
        ...

    async def require_approvals(self, requests: Sequence[Request]) -> None:
        """Requests approval for all of these admin calls at once. Raises SafetyRefused if any has to wait."""
        ...
