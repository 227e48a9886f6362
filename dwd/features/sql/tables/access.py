"""The access checks before a table scan: the requester's role, scope and token, and the request middleware."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from enum import Enum, auto
from typing import Protocol

from dwd.net.middleware.request import Audit, Request
from dwd.objects.values import Caller


class Right(Enum):
    """What a scan does with buckets."""

    LIST_BUCKETS = auto()
    LIST_OBJECTS = auto()
    LIST_VERSIONS = auto()
    HEAD_OBJECTS = auto()
    READ_TAGS = auto()


class ScanAccess(Protocol):
    """Checks the access of one requester. Bucket policies are evaluated separately, with `caller`."""

    @property
    def caller(self) -> Caller: ...

    def reaches(self, bucket: str) -> bool:
        """Returns whether the requester's scope includes anything in the bucket."""
        ...

    def remember(self, name: tuple[str, ...], judge: Callable[[], Awaitable[object]]) -> None:
        """See `Requester.remember`."""
        ...

    async def check_again(self, request: Request) -> None:
        """Repeats the middleware's checks of the request."""
        ...

    def passing(
        self, right: Right, bucket: str = "", prefix: str = "", *, audit: Audit = Audit.OFF
    ) -> AbstractAsyncContextManager[Request]:
        """Checks and records the enclosed work, at least at the level `audit`. Raises the middleware's errors."""
        ...
