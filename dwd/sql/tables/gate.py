"""What a scan asks before it reads: whether the asker's role, scope and token allow it, and whether the seam does."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from enum import Enum, auto
from typing import Protocol

from dwd.doors.request import Audit, Request
from dwd.objects.values import Caller


class Right(Enum):
    """What a scan does with buckets."""

    LIST_BUCKETS = auto()
    LIST_OBJECTS = auto()
    LIST_VERSIONS = auto()
    HEAD_OBJECTS = auto()
    READ_TAGS = auto()


class Gate(Protocol):
    """Judges for one asker. The policies of buckets are not its affair: they are asked with `caller`."""

    @property
    def caller(self) -> Caller: ...

    def reaches(self, bucket: str) -> bool:
        """Returns whether the asker's scope has anything in the bucket."""
        ...

    def remember(self, name: tuple[str, ...], judge: Callable[[], Awaitable[object]]) -> None:
        """See `Asker.remember`."""
        ...

    async def check_again(self, request: Request) -> None:
        """See `Seam.check_again`."""
        ...

    def passing(
        self, right: Right, bucket: str = "", prefix: str = "", *, audit: Audit = Audit.OFF
    ) -> AbstractAsyncContextManager[Request]:
        """Has the work inside checked and recorded, at least at the level `audit`. Raises as `Seam.passing` does."""
        ...
