"""Manages the audit archive: a bucket that holds segments (ranges of audit records) and signed timestamps.

Its objects have a compliance-mode object lock. It is an ordinary bucket, so it is healed, replicated and backed up like
any other. It is created on first use. The archive's state is stored in the control Raft group.

Invariant: listings return only objects that this module wrote, although administrators can write into any bucket. Each
key ends in an authentication tag derived from the audit log's secret, so nobody else can make a valid key. Overwriting
a key has no effect, because only its oldest version is read, and the lock protects that version.
"""

import hmac
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict
from dwd.base.frozen import frozen
from dwd.base.replication import REPLICATION, encode_replication
from dwd.base.units import years_to_seconds
from dwd.base.versions import Lock, LockMode, Versioning
from dwd.features.audit.recording.ports import AuditReader
from dwd.features.audit.retention.settings import RETENTION_YEARS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateUser, SetUserState
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.rows import Standing
from dwd.meta.records import Kept, Records
from dwd.meta.view import ControlView
from dwd.objects.bodies import GivenBody
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.ports import Objects
from dwd.objects.transfer.own_bucket import TRANSFER
from dwd.objects.values import Caller, ObjectHeaders, ObjectInfo, VersionRequest

BUCKET_PREFIX = "dwd-audit-"
VAULT_KIND = "audit.vault"
CALL_SECONDS = 30.0
COMPRESSION_LEVEL = 3
_NAME = "state"
_TAG_DIGITS = 16


@frozen
class Branch:
    """A new archive folder, started after a recovery from quorum loss or a restart of the audit log.

    The log may then reuse sequence numbers that are already archived. The folder holds the records from `first` on, and
    its key prefix contains `name`.
    """

    name: str
    first: int


@frozen
class ArchiveState:
    bucket: str = ""
    """The archive bucket's name. It is random, so that no user can create the bucket first."""
    sealed: int = 0
    """The sequence number of the last record that is archived in a segment."""
    years: int = 0
    """The longest retention that was ever set."""
    hold: str = ""
    """The reason of a legal hold, while there is one."""
    relock_after: str | None = None
    """The object key after which `update_locks` resumes, or None if all locks are up to date.

    Later objects may still have locks based on the previous `years` and `hold`.
    """
    expired: int = 0
    """The sequence number of the last record whose segment was deleted because its retention ended."""
    recoveries: int = 0
    """How many cluster recoveries and log restarts had happened when the archive was last compared with the log."""
    branches: tuple[Branch, ...] = ()


def is_audit_archive(view: ControlView, name: str) -> bool:
    """Returns whether the bucket is the audit archive of this cluster, of another region, or of a backup."""
    row = view.bucket(name[:64]) if name.startswith(BUCKET_PREFIX) and name.isascii() else None
    return row is not None and row.owner == name


class Archive:
    """The archive bucket. Every call raises whatever the object API and `Records` raise."""

    def __init__(self, *, meta: MetaClient, objects: Objects, reader: AuditReader, clock: Clock) -> None:
        self._meta, self._objects, self._reader, self._clock = meta, objects, reader, clock
        self._records = Records(VAULT_KIND, ArchiveState, meta=meta, clock=clock)
        self._tag_secret = b""

    def state(self) -> ArchiveState:
        """Returns the archive state from this node's replica of the control group. It may be slightly out of date."""
        return next((record.value for record in self._records.read_local(self._meta.view)), ArchiveState())

    async def fetch_state(self) -> ArchiveState:
        """Reads the up-to-date archive state from the control group."""
        record = await self._records.find(_NAME)
        return record.value if record else ArchiveState()

    def is_protected(self, entry: ObjectInfo) -> bool:
        """Returns whether the object must be kept even after its object lock ends.

        A legal hold can require this, and so can the retention rules of the bucket's data classification.
        """
        return entry.lock.hold or self._meta.view.classification(entry.bucket).has_retention_or_hold

    def retention_years(self) -> int:
        """Returns the retention period in years: the greater of the current setting and any period applied before."""
        return max(self.state().years, RETENTION_YEARS.effective_value(self._meta.view.topology()))

    async def open(self) -> Kept[ArchiveState]:
        """Creates the bucket if needed, applies the retention setting, and returns the current state."""
        record = await self._records.find(_NAME)
        old = record.value if record else ArchiveState()
        bucket = old.bucket or f"{BUCKET_PREFIX}{self._meta.random_id():016x}"
        new = replace(old, bucket=bucket, years=max(old.years, self.retention_years()))
        if record is None or new != old:
            record = await self._replace_state(record, replace(new, relock_after="" if old.bucket else None))
        if (row := self._meta.view.bucket(bucket)) is None or not row.object_lock:
            await self._create_bucket(bucket)
        await self._restrict_regions(bucket)
        return record

    async def record_archived(self, before: ArchiveState, last: int) -> int:
        """Records that the log is archived up to sequence number `last`.

        Returns the last archived sequence number, which is higher if another node is ahead.
        """

        def advance(old: ArchiveState | None) -> ArchiveState:
            old = old or ArchiveState()
            return replace(old, sealed=max(last, old.sealed)) if old.branches == before.branches else old

        return (await self._records.update(_NAME, advance)).sealed

    async def start_new_folder(self, kept: Kept[ArchiveState], first: int, recoveries: int) -> None:
        """Starts a new folder for the records from `first` on. Raises Conflict if the state has changed."""
        old, branch = kept.value, Branch(name=f"{self._meta.random_id():016x}", first=first)
        new = replace(old, sealed=first - 1, expired=min(old.expired, first - 1), recoveries=recoveries)
        await self._replace_state(kept, replace(new, branches=(*old.branches, branch)))

    async def delete(self, entry: ObjectInfo, expired: int) -> None:
        """Deletes an object whose lock has ended, and marks the records up to `expired` as deleted. Raises Conflict."""
        record = await self.open()
        if record.value.hold or record.value.relock_after is not None:
            raise Conflict("audit.locks_changed", "the locks on the audit archive were changed concurrently")
        await self._replace_state(record, replace(record.value, expired=max(expired, record.value.expired)))
        await self._objects.delete_version(TRANSFER, entry.bucket, entry.key, entry.version, deadline=self._deadline())

    async def set_hold(self, reason: str) -> ArchiveState:
        """Records a legal hold on all present and future archive objects, or releases the hold if `reason` is empty.

        `update_locks` later applies the change to the existing objects.
        """

        def apply_hold(old: ArchiveState | None) -> ArchiveState:
            old = old or ArchiveState()
            changes = bool(old.bucket) and bool(old.hold) != bool(reason)
            return replace(old, hold=reason, relock_after="" if changes else old.relock_after)

        return await self._records.update(_NAME, apply_hold)

    async def put(self, state: ArchiveState, stem: str, suffix: str, content: bytes) -> ObjectInfo:
        """Stores a locked object under the key `<stem>.<authentication tag>.<suffix>`."""
        until = self._clock.unix_ms() + 1000 * years_to_seconds(state.years)
        lock = Lock(mode=LockMode.COMPLIANCE, until_unix_ms=until, hold=bool(state.hold))
        key, body, headers = await self._make_tagged_key(stem, suffix), GivenBody(content), ObjectHeaders(lock=lock)
        entry = await self._objects.put(TRANSFER, state.bucket, key, body, headers=headers, deadline=self._deadline())
        now = (await self.open()).value
        # `update_locks` may have passed this key before it was there.
        if (now.years, now.hold) != (state.years, state.hold):
            await self._lock(replace(entry, lock=lock), now)
        return entry

    async def iter_objects(self, prefix: str = "", *, after: str = "") -> AsyncGenerator[ObjectInfo]:
        """Yields what `put` stored, in key order, ignoring later versions and delete markers."""
        if not (bucket := self.state().bucket or (await self.fetch_state()).bucket):
            return
        request = VersionRequest(bucket=bucket, prefix=prefix, after_key=after, limit=200)
        oldest: ObjectInfo | None = None
        while True:
            page = await self._objects.list_versions(TRANSFER, request, deadline=self._deadline())
            for entry in (version.object for version in page.versions if not version.marker):
                if oldest is not None and oldest.key != entry.key:
                    yield oldest
                oldest = entry if await self._has_valid_tag(entry.key) else None
            if not page.truncated:
                break
            request = replace(request, after_key=page.next_key, after_version=page.next_version)
        if oldest is not None:
            yield oldest

    async def read(self, entry: ObjectInfo) -> bytes:
        opened = await self._objects.open(
            TRANSFER, entry.bucket, entry.key, version=entry.version, deadline=self._deadline()
        )
        async with aclosing(opened.chunks()) as chunks:
            return b"".join([bytes(chunk) async for chunk in chunks])

    async def update_locks(self, count: int) -> None:
        """Applies the current retention and legal hold to the next `count` objects."""
        record = await self.open()
        state, after = record.value, None
        if state.relock_after is None:
            return
        async with aclosing(self.iter_objects(after=state.relock_after)) as entries:
            async for entry in entries:
                await self._lock(entry, state)
                if not (count := count - 1):
                    after = entry.key
                    break
        await self._replace_state(record, replace(state, relock_after=after))

    async def _replace_state(self, old: Kept[ArchiveState] | None, new: ArchiveState) -> Kept[ArchiveState]:
        """Replaces the state. Raises Conflict meta.record_changed after a concurrent write."""
        revision = await self._records.put(_NAME, new, expected=old.revision if old else ABSENT)
        return Kept(name=_NAME, value=new, revision=revision, sealed=b"")

    async def _lock(self, entry: ObjectInfo, state: ArchiveState) -> None:
        until = entry.modified_unix_ms + 1000 * years_to_seconds(state.years)
        longer = until > max(entry.lock.until_unix_ms, self._clock.unix_ms())
        await self._objects.lock_version(
            TRANSFER,
            entry.bucket,
            entry.key,
            version=entry.version,
            retention=Lock(mode=LockMode.COMPLIANCE, until_unix_ms=until) if longer else None,
            hold=bool(state.hold),
            deadline=self._deadline(),
        )

    async def _create_bucket(self, bucket: str) -> None:
        """Creates the bucket in idempotent steps. Its owner is a user of the same name, who cannot sign in."""
        objects, owner = self._objects, Caller(user=bucket, access_key="", admin=True)
        with suppress(AlreadyExists):
            await self._meta.control(CreateUser(name=bucket, admin=False), deadline=self._deadline())
        await self._meta.control(SetUserState(name=bucket, standing=Standing.DISABLED), deadline=self._deadline())
        with suppress(AlreadyExists):
            encryption = Encryption(mode=EncryptionMode.CLUSTER)
            await objects.create_bucket(
                owner, bucket, compression=COMPRESSION_LEVEL, encryption=encryption, deadline=self._deadline()
            )
        await objects.set_versioning(TRANSFER, bucket, Versioning.ENABLED, deadline=self._deadline())
        await objects.set_document(TRANSFER, bucket, OBJECT_LOCK, encode_rule(LockRule()), deadline=self._deadline())

    async def _restrict_regions(self, archive: str) -> None:
        """Takes from the archive every other region that some bucket excludes, because records name its objects."""
        view = self._meta.view
        if (federation := view.federation()) is None:
            return
        before = view.replication(archive)
        stored = [region for region in federation.charter.members() if before.is_stored_in(region)]
        allowed, is_limited = stored, False
        for bucket in view.buckets_with_document(REPLICATION):
            if not is_audit_archive(view, bucket):
                settings = view.replication(bucket)
                is_limited |= bool(settings.regions)
                allowed = [region for region in allowed if settings.is_full_replica(region)]
        names = {federation.own.name, *(region.name for region in allowed)}
        if any(region.name not in names for region in stored) or (is_limited and not before.regions):
            after = replace(before, regions=tuple(sorted(names)), rules=())
            document = encode_replication(after.plan_seeding(before, federation, self._clock.unix_ms()))
            await self._objects.set_document(TRANSFER, archive, REPLICATION, document, deadline=self._deadline())

    async def _has_valid_tag(self, key: str) -> bool:
        tagged, _, suffix = key.rpartition(".")
        return hmac.compare_digest(
            key.encode(), (await self._make_tagged_key(tagged.rpartition(".")[0], suffix)).encode()
        )

    async def _make_tagged_key(self, stem: str, suffix: str) -> str:
        self._tag_secret = self._tag_secret or self._reader.tag_secret()
        tag = hmac.digest(self._tag_secret, f"{stem}.{suffix}".encode(), "sha256").hex()[:_TAG_DIGITS]
        return f"{stem}.{tag}.{suffix}"

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
