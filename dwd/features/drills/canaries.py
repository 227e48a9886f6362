"""Continuously writes small numbered test objects, called canaries, so that drills can measure data loss.

The control Raft group records when each write was acknowledged. A disaster recovery drill restores a backup, and
compares the restored canaries with these records. The records are not taken from the backup, so they are independent of
the restore under test.

Invariant: canary n + 1 is sent only after the acknowledgment of canary n is recorded, so at most one write is ever
unrecorded.
"""

from bisect import bisect_left
from contextlib import suppress
from dataclasses import replace
from functools import cached_property

from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.core.sample import CANARY_BUCKET
from dwd.features.drills.core.ring import SLOTS, canary_body
from dwd.meta.records import zero_padded_name
from dwd.meta.view import ControlView
from dwd.objects.bodies import GivenBody
from dwd.objects.context import read_current_bucket
from dwd.objects.service import ObjectService
from dwd.objects.transfer.own_bucket import TRANSFER
from dwd.objects.values import Caller, ObjectHeaders
from dwd.runtime.worker import Progress

BUCKET = CANARY_BUCKET
PAGE = 100
PAGES_KEPT = 1_000
EVERY_SECONDS_MAX = 3_600
LATE_MS = 30_000
_KIND = "drill.canary"


@frozen
class Notes:
    """A page of canary acknowledgment times in Unix ms, starting with canary number `first`.

    Canaries are disabled if `every_seconds` is 0.
    """

    first: int = 0
    acknowledged: tuple[int, ...] = ()
    every_seconds: int = 0
    switched_unix_ms: int = 0

    @property
    def count(self) -> int:
        return self.first + len(self.acknowledged)

    @property
    def last_unix_ms(self) -> int:
        return self.acknowledged[-1] if self.acknowledged else 0

    def is_overdue(self, now_unix_ms: int) -> bool:
        due = max(self.last_unix_ms, self.switched_unix_ms) + self.every_seconds * 1000
        return bool(self.every_seconds) and now_unix_ms > due + LATE_MS


class Canaries:
    """The worker that writes canaries. Object keys start with the cluster ID, because regions share the bucket."""

    name = "dr.canary"
    idle_seconds = 1.0

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr
        self._head, self._pages = dr.records(_KIND, Notes), dr.records("drill.canary_page", Notes)

    @cached_property
    def _objects(self) -> ObjectService:
        """An object service that skips the compliance checks on content, so that they cannot reject a canary."""
        return ObjectService(replace(self._dr.objects, screen=None))

    def key(self, slot: int) -> str:
        return f"{self._dr.cluster}/{slot:02}"

    async def read_latest_page(self) -> Notes:
        """Returns the newest page of acknowledgment times."""
        record = await self._head.find(self._dr.cluster)
        return record.value if record else Notes()

    async def switch(self, every_seconds: int, *, owner: str) -> Notes:
        """Sets the canary interval, and creates the canary bucket for `owner`. Raises InvalidArgument or Conflict."""
        dr = self._dr
        if every_seconds > EVERY_SECONDS_MAX:
            raise InvalidArgument("drill.canary_period", "the canary interval must be at most one hour", hint="try 10s")
        if every_seconds:
            with suppress(AlreadyExists):
                caller = Caller(user=owner, access_key="", admin=True)
                await self._objects.create_bucket(caller, BUCKET, deadline=dr.deadline())
            holder = (await read_current_bucket(dr.objects, BUCKET, deadline=dr.deadline())).owner
            if holder != owner and not ((user := dr.meta.view.user(holder)) and user.admin):
                raise Conflict(
                    "drill.canary_bucket", f"{BUCKET} belongs to {holder}", hint="ask its owner to delete the bucket"
                )
        now = dr.clock.unix_ms()
        return await self._head.update(
            dr.cluster, lambda old: replace(old or Notes(), every_seconds=every_seconds, switched_unix_ms=now)
        )

    async def work(self) -> Progress:
        """On the leader, writes the next canary if it is due."""
        meta = self._dr.meta
        if meta.leads(CONTROL_GROUP) and meta.view.has_records(_KIND):
            notes = await self.read_latest_page()
            if 0 < notes.every_seconds * 1000 <= self._dr.clock.unix_ms() - notes.last_unix_ms:
                await self.write(notes)
        return Progress.IDLE

    async def write(self, notes: Notes) -> None:
        """Writes the next canary and records its ack time. A write with an unknown outcome is repeated later."""
        dr, number = self._dr, notes.count
        if len(notes.acknowledged) == PAGE:
            await self._pages.put(zero_padded_name(notes.first // PAGE % PAGES_KEPT), notes)
        modified_unix_ms = await self.put(self.key(number % SLOTS), canary_body(number))
        acknowledged_ms = max(dr.clock.unix_ms(), modified_unix_ms, notes.last_unix_ms)

        def append_time(current: Notes | None) -> Notes:
            old = current or notes
            if old.count != number:
                return old
            if len(old.acknowledged) == PAGE:
                return replace(old, first=number, acknowledged=(acknowledged_ms,))
            return replace(old, acknowledged=(*old.acknowledged, acknowledged_ms))

        await self._head.update(dr.cluster, append_time)

    async def put(self, key: str, body: bytes) -> int:
        """Writes an object without recording it as a canary, and returns its modification time in Unix ms."""
        stream, deadline = GivenBody(body), self._dr.deadline()
        stored = await self._objects.put(TRANSFER, BUCKET, key, stream, headers=ObjectHeaders(), deadline=deadline)
        return stored.modified_unix_ms

    async def find_newest_before(self, unix_ms: int) -> tuple[int, int] | None:
        """Returns the number and time of the last canary acknowledged before `unix_ms`, if it is still on record."""
        page: Notes | None = await self.read_latest_page()
        while page is not None:
            if index := bisect_left(page.acknowledged, unix_ms):
                return page.first + index - 1, page.acknowledged[index - 1]
            page = await self._find_page(page.first - 1)
        return None

    async def read_ack_time(self, number: int) -> int | None:
        """Returns when a canary was acknowledged, in Unix ms, or None if that is not on record."""
        head = await self.read_latest_page()
        page = head if number >= head.first else await self._find_page(number)
        return page.acknowledged[number - page.first] if page and number < page.count else None

    async def _find_page(self, number: int) -> Notes | None:
        record = await self._pages.find(zero_padded_name(number // PAGE % PAGES_KEPT))
        return record.value if record and record.value.first <= number < record.value.count else None


def is_drill_bucket(view: ControlView, name: str) -> bool:
    """Returns whether this is the canary bucket, which must belong to an admin and have no object lock.

    Cluster configuration files ignore that bucket: exporting a file omits it, and applying a file never deletes it.
    """
    row = view.bucket(name) if name == BUCKET else None
    return bool(row and not row.object_lock and (owner := view.user(row.owner)) and owner.admin)
