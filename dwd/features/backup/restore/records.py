"""Restores the saved records of the control Raft group, such as alert channels and schedules.

Records that would make this cluster contact other servers are restored paused, and stay inactive until they are
resumed.

Invariant: a record that already exists is not changed, unless its kind is declared as `merged`. The saved record is
then merged into it, which can only add protections, such as legal holds.
"""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace

from dwd.base.ids import Stamp
from dwd.base.json_form import to_json
from dwd.features.alerting.engine.core.values import Head
from dwd.features.alerting.engine.store import HEAD, OPEN
from dwd.features.backup.catalogue.entries import REPO_KIND
from dwd.features.backup.context import DrContext
from dwd.features.backup.control import decrypt_record, iter_local_records
from dwd.features.backup.core.control_kinds import PAUSED
from dwd.features.backup.core.saved_control import SavedControl, SavedRecord
from dwd.features.backup.saved_kinds import find_backup_rule
from dwd.meta.core.control.backup_rules import Resumed, Saved
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, RecordRow, SetRecord, SetRecords
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import retry_on_conflict
from dwd.net.pki.rewrap import RECORD_PURPOSE

_PAUSED = f"{PAUSED}/"


async def restore_records(dr: DrContext, job: RunningJob, control: SavedControl, *, drill: bool = False) -> None:
    """Adds the saved records that are missing. Their buckets must be there already."""
    rows = ((saved.created, dr.meta.view.bucket(saved.name), saved.owner) for saved in control.buckets)
    stamps = {created: row.created for created, row, owner in rows if row and dr.meta.view.has_owned(owner, row)}
    for saved in control.records.records if control.records else ():
        record = replace(saved, path=saved.path.removeprefix(_PAUSED))
        if (rule := find_backup_rule(record.path)) is None or (not rule.merged and await _is_present(dr, record)):
            continue
        if drill and not rule.in_drills:
            continue
        if rule.merged:
            await job.control(SetRecord(path=record.path, body=record.body))
        elif rule.resumed is not Resumed.AT_ONCE:
            await _add_if_absent(dr, job, replace(record, path=_PAUSED + record.path))
        elif moved := _rebind_to_bucket(record, rule, stamps):
            await _add_if_absent(dr, job, moved)


async def list_paused_records(dr: DrContext, when: Resumed | None = None) -> list[SavedRecord]:
    """Returns the paused records, each with the path that it will have once it is resumed."""
    await dr.meta.refresh_view(deadline=dr.deadline())
    records = [decrypt_record(dr, row) async for row in iter_local_records(dr, PAUSED)]
    named = (replace(record, path=record.path.removeprefix(_PAUSED)) for record in records)
    return [record for record in named if (rule := find_backup_rule(record.path)) and when in {None, rule.resumed}]


async def resume_paused_record(dr: DrContext, job: RunningJob, record: SavedRecord) -> None:
    """Activates a paused record, unless operators have since created one of the same name."""
    await _add_if_absent(dr, job, record, SetRecord(path=_PAUSED + record.path, body=b""))


async def discard_paused_record(job: RunningJob, record: SavedRecord) -> None:
    """Removes a paused record."""
    await job.control(SetRecord(path=_PAUSED + record.path, body=b""))


def paused_summary(paths: Iterable[str]) -> str:
    """Summarizes how many of these records are restored as paused, such as "alert channel (2), schedule (1)"."""
    rules = (find_backup_rule(path.removeprefix(_PAUSED)) for path in paths)
    counts = Counter(rule.noun for rule in rules if rule and rule.resumed is not Resumed.AT_ONCE)
    return ", ".join(f"{noun} ({count:,})" for noun, count in counts.items())


async def _is_present(dr: DrContext, record: SavedRecord) -> bool:
    """Returns whether the record already exists in this cluster.

    For a backup repository, the secret key must match too. The name alone is not enough: every restored cluster calls
    its source repository `origin`, so the saved `origin` may be a different repository.
    """
    row = await _find(dr, record.path)
    if row is None or not record.path.startswith(f"{REPO_KIND}/"):
        return row is not None
    return decrypt_record(dr, row).secret == record.secret


def _rebind_to_bucket(record: SavedRecord, rule: Saved, stamps: Mapping[Stamp, Stamp]) -> SavedRecord | None:
    """Makes a record refer to its restored bucket, or returns None if the bucket was not restored.

    Records identify a bucket by its creation timestamp, and `stamps` maps the old timestamps to the new ones. A record
    may keep a digest of its body as its secret. That digest is recomputed only if it was valid before.
    """
    if not rule.bucket_stamp:
        return record
    fields = json.loads(record.body)
    if (stamp := stamps.get(fields.get(rule.bucket_stamp))) is None:
        return None
    body = json.dumps(fields | {rule.bucket_stamp: stamp}).encode()
    is_sealed = record.secret == hashlib.sha256(record.body).digest()
    return replace(record, body=body, secret=hashlib.sha256(body).digest() if is_sealed else record.secret)


async def _add_if_absent(dr: DrContext, job: RunningJob, record: SavedRecord, *also: SetRecord) -> None:
    ring = dr.ring.for_purpose(RECORD_PURPOSE)

    async def attempt() -> None:
        changes = list(also)
        if await _find(dr, record.path) is None:
            sealed = record.secret and ring.seal(record.secret, context=record.path.encode())
            changes.append(SetRecord(path=record.path, body=record.body, expected=ABSENT, sealed=sealed))
            if record.path.startswith(OPEN):  # nodes read the state of alerts again only when its head changes
                head = await _find(dr, HEAD)
                body, revision = (head.body, head.revision) if head else (to_json(Head()), ABSENT)
                changes.append(SetRecord(path=HEAD, body=body, expected=revision))
        if changes:
            await job.control(SetRecords(records=tuple(changes)))

    await retry_on_conflict(record.path, attempt)


async def _find(dr: DrContext, path: str) -> RecordRow | None:
    answer = await dr.meta.read(ListRecords(prefix=path, limit=1), deadline=dr.deadline())
    return next((row for row in answer.records if row.path == path), None)
