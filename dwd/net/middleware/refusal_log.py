"""Remembers the latest refused S3 requests of one process, by access key, for `dwctl why`.

Invariants: memory is bounded, and key IDs that do not exist never displace those that do.
Hazard: an ID that does not exist may be a secret that a client put into the wrong field.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import field, replace

from dwd.base.frozen import frozen

KEYS_MAX = 128
"""The most keys that are remembered. Existing and unknown keys each have this limit."""
CAUSES_MAX = 8
"""The most causes that are remembered for one key."""
BATCH_MAX = 100


@frozen
class Refusal:
    """The `count` requests of one key that were refused for one cause. The other fields describe the last of them."""

    key: str = field(repr=False)
    """The access key ID that the client sent, or empty for an unsigned request."""
    user: str
    """The authenticated user, or empty."""
    code: str
    message: str
    status: int
    s3_code: str
    operation: str
    bucket: str
    address: str
    host: str
    request_id: str
    unix_ms: int
    count: int = 1


class RefusalLog:
    """Keeps the most recently refused keys, each with its most recent causes."""

    def __init__(self) -> None:
        self.key_exists: Callable[[str], bool] = lambda _: False
        self._known = OrderedDict[str, dict[tuple[str, str], Refusal]]()
        self._unknown = OrderedDict[str, dict[tuple[str, str], Refusal]]()

    def __bool__(self) -> bool:
        return bool(self._known or self._unknown)

    def __iter__(self) -> Iterator[Refusal]:
        for causes in (*self._known.values(), *self._unknown.values()):
            yield from causes.values()

    def add(self, refusal: Refusal) -> None:
        key, cause = refusal.key, (refusal.code, refusal.message)
        is_known = key in self._known or refusal.user or not key or self.key_exists(key)
        keys = self._known if is_known else self._unknown
        causes = keys[key] = keys.pop(key, {})
        earlier = causes.pop(cause, None)
        causes[cause] = refusal if earlier is None else replace(refusal, count=earlier.count + refusal.count)
        if len(causes) > CAUSES_MAX:
            del causes[next(iter(causes))]
        if len(keys) > KEYS_MAX:
            _ = keys.popitem(last=False)

    def drain(self) -> list[Refusal]:
        """Removes and returns about BATCH_MAX refusals. A gateway worker passes them to its daemon."""
        refusals: list[Refusal] = []
        while self and len(refusals) < BATCH_MAX:
            refusals += (self._known or self._unknown).popitem(last=False)[1].values()
        return refusals
