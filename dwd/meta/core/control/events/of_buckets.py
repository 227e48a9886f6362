"""The events that commands about buckets imply."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base import subjects
from dwd.meta.core.control import commands, quotas
from dwd.meta.core.control.commands import NO_QUOTA, Holder, SetBucketDocument, SetQuota
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.tx import Reader


def create_bucket(_reader: Reader, command: commands.CreateBucket) -> Iterator[RecordEvent]:
    yield _event(command.name, "bucket.created", f"was created for {command.owner}")


def finish_delete_bucket(_reader: Reader, command: commands.FinishDeleteBucket) -> Iterator[RecordEvent]:
    yield _event(command.name, "bucket.deleted", "was deleted")


def set_policy(_reader: Reader, command: commands.SetBucketPolicy) -> Iterator[RecordEvent]:
    tier, criticality = command.tier.name.lower(), command.criticality.name.lower()
    words = f"has profile {command.profile}, tier {tier} and criticality {criticality}"
    yield _event(command.name, "bucket.changed", words)


def set_at_rest(_reader: Reader, command: commands.SetBucketAtRest) -> Iterator[RecordEvent]:
    encryption = command.at_rest.named_key or command.at_rest.encryption.name.lower()
    words = f"has compression {command.at_rest.compression or 'off'} and encryption {encryption}"
    yield _event(command.name, "bucket.changed", words)


def set_document(_reader: Reader, command: SetBucketDocument) -> Iterator[RecordEvent]:
    """The document itself stays out of the history: it may hold the addresses of webhooks."""
    words = f"has a new {command.kind} document" if command.document else f"has no {command.kind} document any more"
    yield _event(command.bucket, "bucket.changed", words)


def set_quota(reader: Reader, command: SetQuota) -> Iterator[RecordEvent]:
    present = quotas.federal_quota if command.all_regions else quotas.quota
    if command.holder is Holder.BUCKET and present(reader, command.holder, command.name) != command.quota:
        limits = {"bytes": command.quota.bytes, "objects": command.quota.objects}
        told = " and ".join(f"{limit:,} {unit}" for unit, limit in limits.items() if limit)
        words = "has no quota" if command.quota == NO_QUOTA else f"has a quota of {told}"
        yield _event(command.name, "bucket.changed", f"{words} over all regions" if command.all_regions else words)


def _event(bucket: str, kind: str, words: str) -> RecordEvent:
    return RecordEvent(kind=kind, text=f"Bucket {bucket} {words}", about=(subjects.bucket(bucket),))
