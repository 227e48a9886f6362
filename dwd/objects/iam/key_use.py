"""Records when each access key was last used in this region, to within an hour."""

import zlib
from collections import defaultdict
from functools import partial

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.net.middleware.request import Request
from dwd.runtime.worker import Progress

KIND = "key.used"
RECORDS = 256
"""The number of stored records that hold the last-use times. A hash of the access key selects its record.

The control Raft group stores only a limited number of records, so their number must not grow with the number of keys.
"""
RESOLUTION_MS = 3_600_000
KEYS_MAX = 100_000


@frozen
class Uses:
    unix_ms: dict[str, int]


async def read_last_uses(meta: MetaClient, clock: Clock) -> dict[str, int]:
    """Reads when each access key was last used, in Unix milliseconds by key id."""
    records = Records(KIND, Uses, meta=meta, clock=clock)
    return {key: used_ms async for record in records.each() for key, used_ms in record.value.unix_ms.items()}


class KeyUseRecorder:
    """A worker that collects the access keys seen in requests and periodically stores their last use."""

    name = "keys.last_use"
    idle_seconds = 60.0

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records(KIND, Uses, meta=meta, clock=clock)
        self._seen: set[str] = set()
        self._stored: dict[str, int] = {}

    def observe(self, request: Request) -> None:
        if request.credential not in self._seen and request.who.startswith("user/") and len(self._seen) < KEYS_MAX:
            self._seen.add(request.credential)

    async def work(self) -> Progress:
        """Stores the current time as the last use of each key seen, unless a recent use is already stored."""
        if not self._seen:
            return Progress.IDLE
        now_ms, keys_by_record = self._clock.unix_ms(), defaultdict[int, list[str]](list)
        self._stored = {key: used_ms for key, used_ms in self._stored.items() if now_ms - used_ms < RESOLUTION_MS}
        self._seen = set(filter(self._exists, self._seen - self._stored.keys()))
        for key in self._seen:
            keys_by_record[zlib.crc32(key.encode()) % RECORDS].append(key)
        for number, keys in keys_by_record.items():
            uses = dict.fromkeys(keys, now_ms)
            await self._records.update(str(number), partial(self._merge_uses, uses))
            self._stored |= uses
            self._seen -= uses.keys()
        return Progress.IDLE

    def _merge_uses(self, uses: dict[str, int], old: Uses | None) -> Uses:
        return Uses(
            unix_ms={key: used_ms for key, used_ms in (old.unix_ms if old else {}).items() if self._exists(key)} | uses
        )

    def _exists(self, key: str) -> bool:
        return self._meta.view.access_key(key).key is not None
