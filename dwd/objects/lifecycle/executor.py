"""Executes the lifecycle actions that one page of a bucket scan found to be due.

Each action is sent as a command to the metadata shard (a Raft group) that stores the object. The object may have
changed since the scan, so the shard checks each version again when it applies the command.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import field, replace

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS
from dwd.base.writers import LIFECYCLE_RULE
from dwd.meta import events
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.batches import split_into_batches
from dwd.meta.core.shard.commands import MOVED_MAX, AbortUpload, Expired, ExpireVersions, Moved, MoveVersions
from dwd.objects.attribution import encode_marker_headers
from dwd.objects.core.edits import keep_edits
from dwd.objects.core.headers import decode_headers, encode_headers
from dwd.objects.core.lifecycle_actions import Kind
from dwd.objects.core.lifecycle_rules import LIFECYCLE
from dwd.objects.lifecycle.core.passes import hash_lifecycle_document
from dwd.objects.lifecycle.scanner import DueUpload, DueVersion, Page
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

MOVED_BYTES_MAX = 512 * 1024
"""The maximum total size of the object headers in one MoveVersions command, which changes storage classes."""
MOVED_DATA_BYTES_MAX = 4 * 1024**3
"""Limits the objects' total size in such a command, because the shard compares the blocks of copies."""

_ACTIONS = metrics.counter(
    "dwd.lifecycle.actions",
    "Versions and uploads that lifecycle rules acted on",
    "{version}",
    labels=("action",),
    needed_by=Audience.OWNERS,
)


@frozen
class ActionExecutor:
    """Executes actions on one bucket in one shard. `rules` is the digest of the rules that produced them."""

    meta: MetaClient
    clock: Clock
    bucket: BucketRow
    rules: str
    group: GroupId
    warned_days: dict[str, int] = field(default_factory=dict, compare=False)
    """For each storage class, the last day on which shared data was reported."""

    async def execute_page(self, page: Page) -> None:
        """Executes the page's expirations, transitions and upload aborts.

        Raises Conflict meta.bucket_stale if the bucket or its rules have changed, and Unavailable if this node's rules
        may be stale. The remaining actions are then skipped.
        """
        # Pages have the newest version of a key first, but the oldest has to go first: a version stays when fewer
        # newer ones exist than the scan counted.
        await self._expire([action for action in reversed(page.versions) if action.due.kind is not Kind.MOVE])
        moves = [action for action in page.versions if action.due.kind is Kind.MOVE]
        for storage_class in sorted({action.due.storage_class for action in moves}):
            await self._transition_versions(
                [action for action in moves if action.due.storage_class == storage_class], storage_class
            )
        await self._abort_uploads(page.uploads)

    async def _expire(self, due: Sequence[DueVersion]) -> None:
        now = self.clock.unix_ms()  # a shard knows the lock of a version, but not its data class's retention
        unlocked = (
            action for action in due if not (action.version.newer and action.version.object.lock.forbids_deletion(now))
        )
        for batch in split_into_batches(unlocked, lambda action: action.version.object.size):
            command = ExpireVersions(
                bucket=self.bucket.name,
                bucket_epoch=self.bucket.epoch,
                versioning=self.bucket.versioning,
                marker_headers=encode_marker_headers(self.bucket.versioning, LIFECYCLE_RULE),
                versions=tuple(
                    Expired(
                        key=action.version.object.key,
                        version=action.version.object.version,
                        seen=action.version.object.changed,
                        newer=action.version.newer,
                    )
                    for action in batch
                ),
            )
            receipt = await self._propose_if_rules_unchanged(command)
            _ACTIONS.add(receipt.count, action="expired")

    async def _transition_versions(self, due: Sequence[DueVersion], storage_class: str) -> None:
        for batch in _batch_moves(due, storage_class):
            command = MoveVersions(
                bucket=self.bucket.name,
                bucket_epoch=self.bucket.epoch,
                storage_class=storage_class,
                versions=tuple(batch),
            )
            receipt = await self._propose_if_rules_unchanged(command)
            _ACTIONS.add(receipt.count, action="moved")
            if receipt.more:
                await self._report_shared_data(storage_class)

    async def _report_shared_data(self, storage_class: str) -> None:
        bucket, day = self.bucket.name, self.clock.unix_ms() // DAY_MS
        if self.warned_days.get(storage_class) != day:
            event = RecordEvent(
                kind="bucket.transition_incomplete",
                text=f"Objects in bucket {bucket} changed to {storage_class}, but data that they share with copies "
                "waits for those to change too or be deleted; to move it now, upload the objects again",
                about=(subjects.bucket(bucket),),
                severity=Severity.WARNING,
                key=f"transition {bucket} {storage_class} {day}",
            )
            await events.record(self.meta, event, deadline=self.clock.monotonic() + CALL_SECONDS)
            self.warned_days[storage_class] = day

    async def _abort_uploads(self, due: Sequence[DueUpload]) -> None:
        for action in due:
            command = AbortUpload(bucket=action.upload.bucket, key=action.upload.key, upload=action.upload.upload)
            with suppress(NotFound):
                await self._propose_if_rules_unchanged(command)
                _ACTIONS.add(1, action="aborted")

    async def _propose_if_rules_unchanged(self, command: ExpireVersions | MoveVersions | AbortUpload) -> Receipt:
        """Proposes the command if the rules are unchanged.

        The rules are checked each time, because a page takes many commands and each may be slow.
        """
        await self.meta.freshness.ensure()
        if hash_lifecycle_document(self.meta.view.documents(self.bucket.name).get(LIFECYCLE, b"")) != self.rules:
            raise Conflict("meta.bucket_stale", f"the rules of bucket {self.bucket.name} have changed")
        return await self.meta.shard(self.group, command, deadline=self.clock.monotonic() + CALL_SECONDS)


def _build_move(action: DueVersion, storage_class: str) -> Moved:
    row = action.version.object
    headers = encode_headers(replace(decode_headers(row.headers), storage_class=storage_class, restored_until_ms=0))
    return Moved(key=row.key, version=row.version, seen=row.changed, headers=keep_edits(row.headers, headers))


def _batch_moves(due: Sequence[DueVersion], storage_class: str) -> Iterator[list[Moved]]:
    """Yields batches that each fit into one command."""
    batch: list[Moved] = []
    size = data = 0
    for action in due:
        move = _build_move(action, storage_class)
        is_full = len(batch) == MOVED_MAX or data > MOVED_DATA_BYTES_MAX
        if batch and (is_full or size + len(move.headers) > MOVED_BYTES_MAX):
            yield batch
            batch, size, data = [], 0, 0
        batch.append(move)
        size, data = size + len(move.headers), data + action.version.object.size
    if batch:
        yield batch
