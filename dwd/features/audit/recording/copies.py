"""Lets S3 requests that change a bucket answer without a commit of the audit log.

The command that makes the change also stores a copy of the request's audit record, in the control group. The record is
then as durable as the change, and reaches the log in the node's next batch. The node deletes the copy after that. If it
crashes first, the leader of the audit log finds the copy, and appends it unless the log has the record. It does the
same when a request fails after its command was committed, because the record of the failure does not show the change.

Invariant: a copy is deleted only after the audit log has a record of its change, or a notice of the loss.
Hazard: a record appears twice if its node spooled it, and then stayed away for longer than ORPHAN_SECONDS.
"""

from dwd.base.clock import Clock
from dwd.base.formats.audit.copies import COPIES, KIND, AuditCopy
from dwd.base.formats.audit.events import Outcome, decode_event, encode_event
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.hook.request_auditor import build_audit_event
from dwd.features.audit.recording.ports import AuditReader
from dwd.features.audit.recording.recorder import Recorder
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ListRecords, SetRecord, SetRecords
from dwd.net.middleware.request import Audit, Interface, Request
from dwd.runtime.worker import UNTIL_CHANGE, Progress

COPIES_MAX = 2_000
"""With this many copies in the cluster, or in this node's queue for deletion, requests wait for the audit log."""
ORPHAN_SECONDS = 30.0
"""How long the leader leaves a copy to the node that made it."""
RECOVERED_AT_ONCE = 100


class AuditCopies:
    """Makes this node's copies and deletes them. On the audit log's leader, it also recovers those of crashed nodes."""

    name = "audit.copies"
    idle_seconds = 2.0

    def __init__(self, meta: MetaClient, recorder: Recorder, reader: AuditReader, clock: Clock) -> None:
        self._meta, self._recorder, self._reader, self._clock = meta, recorder, reader, clock
        self._queued: list[str] = []
        """The paths of the copies whose records the recorder has been given."""
        self._first_seen: dict[str, float] = {}

    @property
    def quiet_seconds(self) -> float:
        return 0.0 if self._queued or self._first_seen else UNTIL_CHANGE

    def copy_record(self, request: Request) -> AuditCopy | None:
        """Returns the record that the request has if it succeeds now, or None if it must wait for the log."""
        if request.door is not Interface.S3 or request.audit is Audit.STRICT or request.canary or request.recorded:
            return None
        if not self._recorder.available() or max(len(self._queued), self._meta.view.count_records(KIND)) >= COPIES_MAX:
            return None
        name = request.audit_copy.name if request.audit_copy else f"{self._meta.random_id():016x}"
        return AuditCopy(name=name, event=encode_event(build_audit_event(request, Outcome.OK, self._clock.unix_ms())))

    def observe(self, request: Request) -> None:
        """Queues the copy of a successful request for deletion. `RequestAuditor` must observe the request first."""
        if request.audit_copy and not request.code:
            self._queued.append(COPIES + request.audit_copy.name)

    async def work(self) -> Progress:
        if paths := self._queued[:COPIES_MAX]:
            await self._recorder.flush()
            await self._delete(paths)
            del self._queued[: len(paths)]
        if not (self._reader.leads() and self._recorder.available()):
            self._first_seen = {}
            return Progress.IDLE
        now = self._clock.monotonic()
        self._first_seen = {path: self._first_seen.get(path, now) for path in self._meta.view.list_record_paths(COPIES)}
        orphans = [path for path, seen in self._first_seen.items() if now - seen >= ORPHAN_SECONDS][:RECOVERED_AT_ONCE]
        if not orphans:
            return Progress.IDLE
        await self._reader.head(fresh=True)
        for path in orphans:
            await self._recover(path)
        await self._delete(orphans)
        return Progress.BUSY

    async def _recover(self, path: str) -> None:
        answer = await self._meta.read(ListRecords(prefix=path, limit=1), deadline=self._deadline())
        for row in answer.records:
            if not await self._is_logged(row.body):
                await self._recorder.record(row.body)

    async def _is_logged(self, encoded: bytes) -> bool:
        event = decode_event(encoded)
        query = Query(
            since_ms=event.at_ms,
            until_ms=event.at_ms + DAY_MS,
            request_id=event.request_id,
            user=event.user,
            bucket=event.bucket,
            action=event.action,
            outcome=event.outcome,
        )
        page = await self._reader.query(query, limit=1)
        while page.cursor and not page.records:
            page = await self._reader.query(query, cursor=page.cursor, limit=1)
        return bool(page.records)

    async def _delete(self, paths: list[str]) -> None:
        deletions = tuple(SetRecord(path=path, body=b"") for path in paths)
        await self._meta.control(SetRecords(records=deletions), deadline=self._deadline())

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
