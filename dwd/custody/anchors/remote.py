"""Anchors roots in a bucket with object lock on another S3 server, one object each.

The key names the root's number and digest. So a rewritten root gets another key, and a listing tells all that is held.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass

from dwd.base.audit.lines import root_line
from dwd.base.audit.roots import Root
from dwd.base.audit.verifier import read_anchor
from dwd.base.errors import InvalidArgument
from dwd.base.ids import ClusterId
from dwd.custody.anchors.ports import file_stem, trail_name
from dwd.objects.bodies import GivenBody
from dwd.s3client.bucket import HttpBucket
from dwd.transfer.remotes import Remotes


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteAnchor:
    """Implements `Anchor`. `locked_until` returns the end of the lock on an object that is written now."""

    place: str
    cluster: ClusterId
    remotes: Remotes
    locked_until: Callable[[], int]
    restarts: int = 0

    async def deposit(self, root: Root) -> None:
        bucket, folder = await self._open()
        if not await bucket.has_object_lock():
            hint = "use a bucket that was made with object lock"
            raise InvalidArgument("audit.anchor_without_lock", f"{self.place} cannot lock its objects", hint=hint)
        key = f"{folder}{file_stem(root)}.json"
        await bucket.put(key, GivenBody(root_line(root).encode()))
        await bucket.retain(key, self.locked_until())

    async def held(self) -> AsyncGenerator[tuple[int, bytes], None]:
        bucket, folder = await self._open()
        async with aclosing(bucket.keys_ever(folder)) as keys:
            async for key in keys:
                with suppress(ValueError):  # somebody keeps something else there
                    yield read_anchor(key)

    async def _open(self) -> tuple[HttpBucket, str]:
        remote, _, rest = self.place.partition("/")
        bucket, _, prefix = rest.partition("/")
        if not bucket:
            raise InvalidArgument("audit.anchor_place", "name a bucket too", hint="write REMOTE/BUCKET[/PREFIX]")
        return await self.remotes.bucket(
            remote, bucket
        ), f"{prefix.strip('/')}/{trail_name(self.cluster, self.restarts)}/".lstrip("/")
