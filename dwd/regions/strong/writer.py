"""Writes to a strongly consistent bucket.

A write is first stored as a pending write (draft). Its data is then copied to a second region. Finally, the regions use
Paxos to accept or reject the write.

Invariant: a draft is proposed only after its data has been copied. So any proposer that finds the accepted value can
finish the write, even if the writer's region is lost.
"""

import asyncio
import hashlib
from contextlib import suppress
from dataclasses import replace

from dwd.base.crdt.register import NO_DOT
from dwd.base.errors import DwError, InvariantViolation, OutcomeUnknown
from dwd.base.ids import Stamp
from dwd.base.strong_buckets import Pact, PactState, strong_changing_error, strong_unsupported_error
from dwd.base.versions import CURRENT, NULL_VERSION, Versioning, draft_stamp, is_draft
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.idempotency import Once, extract_earlier_receipt, make_duplicate_error
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import (
    CompleteUpload,
    CopyInsideShard,
    DeleteObject,
    DeleteSeen,
    DeleteVersion,
    Precondition,
)
from dwd.meta.core.shard.put import Draftable
from dwd.meta.core.shard.strong.commands import DropDraft
from dwd.meta.core.shard.strong.rows import Fate
from dwd.objects.context import build_notification_origin
from dwd.objects.regions_port import DRAFTED_FIELD, Change
from dwd.regions.strong.core import decrees
from dwd.regions.strong.core.decrees import Motion
from dwd.regions.strong.payload_transfer import PayloadTransfer
from dwd.regions.strong.proposer import Proposer, contention_error
from dwd.regions.strong.unused_votes import UnusedVotes


class StrongWriter:
    """Commits writes to strongly consistent buckets by Paxos among the regions. Implements `StrongWrites`."""

    def __init__(self, *, meta: MetaClient, proposer: Proposer, payloads: PayloadTransfer, unused: UnusedVotes) -> None:
        self._meta, self._proposer, self._payloads = meta, proposer, payloads
        self._unused = unused

    async def write(self, pact: Pact, row: BucketRow, change: Change, *, once: Once | None, deadline: float) -> Receipt:
        """Stores the change as a pending write in the local shard, and then commits it across regions by Paxos."""
        if pact.state is not PactState.ACTIVE:
            raise strong_changing_error(row.name)
        if row.versioning is not Versioning.OFF:
            raise strong_unsupported_error(row.name, "versioning")
        command, seen = await self._make_draft_command(pact, change, deadline)
        key, condition = command.key, command.precondition
        if (once is not None or not isinstance(command, DeleteObject)) and (full := self._unused.get_limit_error(pact)):
            local = await self._proposer.read_local_state(pact, key, deadline=deadline)
            if not local.promised and local.shown.etag is None:
                raise full
        if once is not None:  # what is remembered is a draft, which means nothing outside of its strong config
            once = replace(once, key=hashlib.sha256(once.key + pact.era.to_bytes(8)).digest())
        try:
            drafting = replace(command, era=pact.era, precondition=decrees.ANY)
            receipt = await self._meta.keyed(
                drafting, once=once, origin=build_notification_origin(self._meta, row), deadline=deadline
            )
        except DwError as error:
            if earlier := extract_earlier_receipt(error):
                existed = await self.resume(pact, row, key, earlier.version_id, condition, deadline=deadline)
                raise make_duplicate_error(replace(earlier, existed=existed, count=CURRENT)) from None
            raise
        if not is_draft(receipt.version_id):
            return receipt  # an upload that was completed long ago
        motion = Motion(draft=draft_stamp(receipt.version_id), condition=condition, seen=seen)
        resumable = once is not None or isinstance(command, CompleteUpload)
        try:
            existed = await self._commit_draft(pact, row, key, motion, resumable=resumable, deadline=deadline)
        except DwError as error:
            error.fields[DRAFTED_FIELD] = True
            raise
        return replace(receipt, existed=existed, count=CURRENT)

    async def resume(
        self, pact: Pact, row: BucketRow, key: str, name: int, condition: Precondition, *, deadline: float
    ) -> bool:
        """Commits the pending write of an earlier attempt, and returns whether the object existed before.

        `name` is the version ID of the pending write.
        """
        if pact.state is not PactState.ACTIVE:
            raise strong_changing_error(row.name)
        motion = Motion(draft=draft_stamp(name), condition=condition)
        return await self._commit_draft(pact, row, key, motion, resumable=True, deadline=deadline)

    async def _make_draft_command(self, pact: Pact, change: Change, deadline: float) -> tuple[Draftable, Stamp]:
        """Returns the command that creates the draft, and the ID of the write that must still be the key's latest.

        The ID is NO_DOT if the change has no such condition.
        """
        if (isinstance(change, CompleteUpload) and change.precondition != decrees.ANY) or (
            isinstance(change, CopyInsideShard) and change.trashed
        ):
            # A draft consumes the upload, or marks the entry of the trash as restored. So check first.
            before = (await self._proposer.read_local_state(pact, change.key, deadline=deadline)).shown
            chosen = await self._proposer.read_chosen(pact, change.key, deadline=deadline)
            motion = Motion(draft=NO_DOT, condition=change.precondition)
            _raise_if_rejected(decrees.evaluate_proposal(before if chosen is None else chosen.decree, motion))
        if isinstance(change, Draftable):
            return change, NO_DOT
        by = change.marker_headers if isinstance(change, (DeleteSeen, DeleteVersion)) else b""
        deletion = DeleteObject(
            bucket=change.bucket, key=change.key, bucket_epoch=change.bucket_epoch, marker_headers=by
        )
        if isinstance(change, DeleteSeen):
            local = await self._proposer.read_local_state(pact, change.key, deadline=deadline)
            if local.changed != change.seen:
                _raise_if_rejected(Fate.NOT_AS_SEEN)
            return deletion, local.shown.dot
        if not isinstance(change, DeleteVersion):
            raise strong_unsupported_error(
                change.bucket, "editing an object's tags or ACL; upload the object again instead"
            )
        if change.version != NULL_VERSION:
            raise strong_unsupported_error(change.bucket, "versioning")
        return deletion, NO_DOT

    async def _commit_draft(
        self, pact: Pact, row: BucketRow, key: str, motion: Motion, *, resumable: bool, deadline: float
    ) -> bool:
        """Commits a pending write by Paxos, and returns whether the object existed before.

        `resumable` means that other requests may propose the same pending write.
        """
        proposed = asyncio.Event()
        try:
            outcome = await self._decide_draft(pact, row, key, motion, proposed, resumable=resumable, deadline=deadline)
        except InvariantViolation:
            raise
        except DwError as error:
            if resumable or proposed.is_set():
                message = f"the write may or may not take effect: {error.message}"
                raise OutcomeUnknown(
                    "geo.quorum_incomplete", message, hint="retry the write, or read the key to check"
                ) from error
            await self._drop_draft(row, key, motion.draft, deadline)
            raise
        _raise_if_rejected(outcome)
        return outcome is Fate.DONE_ON_OBJECT

    async def _decide_draft(
        self,
        pact: Pact,
        row: BucketRow,
        key: str,
        motion: Motion,
        proposed: asyncio.Event,
        *,
        resumable: bool,
        deadline: float,
    ) -> Fate:
        local = await self._proposer.read_local_state(pact, key, motion.draft, deadline=deadline)
        motion = replace(motion, etag=local.draft_etag, withdrawn=not local.has_draft)
        is_read = not (resumable or local.promised or decrees.would_change(local.shown, motion))
        if is_read and await self._proposer.read_chosen(pact, key, deadline=deadline) is None:
            await self._drop_draft(row, key, motion.draft, deadline)  # a vote would leave a row in every voter
            return decrees.evaluate_proposal(local.shown, motion)
        if motion.etag is not None:
            await self._payloads.replicate_draft(pact, row, key, motion.draft, deadline=deadline)
        chosen = await self._proposer.decide(pact, key, motion, moved=proposed.set, deadline=deadline)
        with suppress(DwError):  # the value is chosen anyway, and the next read applies it
            await self._meta.keyed(chosen, deadline=deadline)
        outcome = chosen.decree.outcome_of(motion.draft)
        if outcome is None:
            raise contention_error()
        return outcome

    async def _drop_draft(self, row: BucketRow, key: str, draft: Stamp, deadline: float) -> None:
        with suppress(DwError):  # else the reconciler withdraws it
            await self._meta.keyed(DropDraft(bucket=row.name, key=key, draft=draft), deadline=deadline)


def _raise_if_rejected(fate: Fate) -> None:
    if (error := decrees.outcome_error(fate)) is not None:
        raise error
