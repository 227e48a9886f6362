"""Stores each Merkle root of the audit log as a locked object on another S3 server, as independent evidence.

The object's key contains the root's number and digest. A rewritten root therefore gets a different key, and listing the
bucket is enough to learn all stored roots.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.lines import root_line
from dwd.base.formats.audit.roots import Root
from dwd.base.formats.audit.verifier import read_anchor
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId
from dwd.base.units import years_to_seconds
from dwd.features.audit.retention.anchors.ports import Position, file_stem, log_name
from dwd.objects.bodies import GivenBody
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.transfer.remotes import Remotes

RELOCK_PAGE = 20


@frozen
class RemoteAnchor:
    """An `Anchor` that stores roots as locked objects on another S3 server.

    `locked_until` returns the lock expiry, in Unix milliseconds, for an object that is written now.
    """

    place: str
    cluster: ClusterId
    remotes: Remotes
    locked_until: Callable[[], int]
    restarts: int = 0

    async def deposit(self, root: Root) -> None:
        """Stores the root as a locked object. Raises InvalidArgument if the bucket has no object lock."""
        bucket, folder = await self._open()
        if not await bucket.has_object_lock():
            hint = "use a bucket that was created with object lock enabled"
            raise InvalidArgument("audit.anchor_without_lock", f"{self.place} does not support object lock", hint=hint)
        key = f"{folder}{file_stem(root)}.json"
        await bucket.put(key, GivenBody(root_line(root).encode()))
        await bucket.retain(key, self.locked_until())

    async def held(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Yields the number and digest of each stored root, parsed from the object keys."""
        bucket, folder = await self._open()
        async with aclosing(bucket.iter_version_keys(folder)) as keys:
            async for key in keys:
                with suppress(ValueError):  # somebody keeps something else there
                    yield read_anchor(key)

    async def extend_locks(self, years: int, position: Position) -> Position | None:
        """Extends the object locks on one page of roots, including roots from before an audit log restart.

        Returns the position of the next page, or None at the end.
        """
        bucket, folder = await replace(self, restarts=0)._open()  # noqa: SLF001 - of the same class
        versions, position = await bucket.list_versions_page(folder.removesuffix("/"), position, RELOCK_PAGE)
        for item in versions:
            try:
                read_anchor(item.key)
            except ValueError:
                continue
            until = (
                item.modified_unix_ms + 1000 * years_to_seconds(years) if item.modified_unix_ms else self.locked_until()
            )
            await bucket.retain(item.key, until, version=item.version)
        return position or None

    async def _open(self) -> tuple[HttpBucket, str]:
        remote, _, rest = self.place.partition("/")
        bucket, _, prefix = rest.partition("/")
        if not bucket:
            raise InvalidArgument(
                "audit.anchor_place", "the anchor location must include a bucket", hint="write REMOTE/BUCKET[/PREFIX]"
            )
        return await self.remotes.bucket(
            remote, bucket
        ), f"{prefix.strip('/')}/{log_name(self.cluster, self.restarts)}/".lstrip("/")
