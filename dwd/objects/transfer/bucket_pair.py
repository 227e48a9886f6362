"""Parses and opens the two buckets of a transfer: one in this cluster and one on a remote."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_bytes
from dwd.base.units import MIB
from dwd.objects.ports import Objects
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.transfer.own_bucket import TRANSFER, OwnBucket
from dwd.objects.transfer.prefix_view import PrefixView
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.pacing import TokenBucket

CALL_SECONDS = 20.0
NAMES = frozenset({"remote", "there", "prefix", "here", "rate"})


@frozen
class BucketPair:
    """`there` is the remote bucket and `here` the local one. `rate` is in bytes per second, or 0 for no limit."""

    remote: str
    there: str
    prefix: str
    here: str
    rate: int = 0

    @property
    def url(self) -> str:
        """Returns the remote location as users write it."""
        return f"s3://{self.there}/{self.prefix}".rstrip("/") + f" on {self.remote}"


def read_pair(kind: str, arguments: Mapping[str, str], more: frozenset[str] = frozenset()) -> BucketPair:
    """Parses job arguments. `more` names the others that the kind accepts. Raises InvalidArgument."""
    unknown = set(arguments) - NAMES - more
    missing = [name for name in ("remote", "there", "here") if not arguments.get(name)]
    if unknown or missing:
        wrong = f"no {', '.join(sorted(unknown))}" if unknown else f"a {missing[0]}"
        raise InvalidArgument("transfer.arguments", f"{kind} takes {wrong}")
    return BucketPair(
        remote=arguments["remote"],
        there=arguments["there"],
        prefix=arguments.get("prefix", ""),
        here=arguments["here"],
        rate=parse_bytes(arguments["rate"]) if arguments.get("rate") else 0,
    )


class BucketOpener:
    """Opens buckets of either side."""

    def __init__(self, *, objects: Objects, remotes: Remotes, clock: Clock) -> None:
        self._objects = objects
        self._remotes = remotes
        self.clock = clock

    async def there(self, between: BucketPair) -> RemoteBucket:
        """Raises NotFound for a remote that is not known."""
        return await self._remotes.bucket(between.remote, between.there)

    async def here(self, between: BucketPair) -> RemoteBucket:
        """Raises NotFound if the bucket does not exist."""
        return await self.own(between.here)

    async def own(self, bucket: str, root: str = "") -> RemoteBucket:
        """Returns the keys of a bucket of this cluster that lie below `root`. Raises NotFound."""
        deadline = self.clock.monotonic() + CALL_SECONDS
        _ = await self._objects.bucket(TRANSFER, bucket, deadline=deadline)
        whole = OwnBucket(self._objects, self.clock, bucket)
        return PrefixView(whole, root) if root else whole

    def rate(self, bytes_per_second: int) -> TokenBucket | None:
        if not bytes_per_second:
            return None
        return TokenBucket(self.clock, rate=bytes_per_second, burst=max(bytes_per_second, MIB))
