"""Derives the cluster history events for commands about data placement (layouts), settings, buckets and shards.

Each public function takes a command and yields that command's events. It does not apply the command.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from dwd.base import subjects
from dwd.base.settings.keys import split_key
from dwd.base.units import join_first_few
from dwd.meta.core import absences
from dwd.meta.core.control import commands, quotas, reshardings
from dwd.meta.core.control.commands import NO_QUOTA, Holder, PublishResharding, SetBucketDocument, SetQuota
from dwd.meta.core.control.events import of_nodes, table
from dwd.meta.core.control.events.commands import Cause, RecordEvent, Severity
from dwd.meta.core.control.events.of_nodes import node_name
from dwd.meta.core.control.layouts import list_retiring_epochs
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.settings.table import read_setting
from dwd.meta.core.tx import Reader

LAYOUT_CAUSES = (
    *(f"device.{what}" for what in ("added", "reweighted", "draining", "undrained", "read_only", "lost", "retired")),
    *(f"node.{what}" for what in ("draining", "undrained", "moved", "removed")),
)
VALUE_CHARACTERS_MAX = 120

_MEMBERS = re.compile(r"raft\.(members|voters)\.(?P<group>[0-9]{1,19})")
_RECOVERY = "recovery."


def layout_applied_events(reader: Reader, command: commands.ApplyLayout) -> Iterator[RecordEvent]:
    causes = (Cause(kinds=("layout.staged",)),) if command.staged_hash else _find_layout_cause(reader)
    yield RecordEvent(kind="layout.applied", text=f"Layout {command.epoch} was applied", causes=causes)


def layout_staged_events(reader: Reader, command: commands.StageLayout) -> Iterator[RecordEvent]:
    text = f"Layout {command.epoch} waits for an operator to apply it"
    yield RecordEvent(kind="layout.staged", text=text, causes=_find_layout_cause(reader))


def layout_retired_events(reader: Reader, command: commands.RetireLayouts) -> Iterator[RecordEvent]:
    newest = (reader.row("SELECT max(epoch) FROM layouts") or (0,))[0] or 0
    text = f"No data lies by layouts before {min(command.below, newest)} any more"
    if command.keep:
        text = f"Layouts no longer in use: {join_first_few(list_retiring_epochs(reader, command))}"
    yield RecordEvent(kind="layout.retired", text=text, causes=(Cause(kinds=("layout.applied",)),))


def raw_setting_events(reader: Reader, command: commands.SetSetting) -> Iterator[RecordEvent]:
    before = read_setting(reader, command.name)
    if before == command.value:
        return
    if command.name.startswith(absences.PREFIX):
        yield from of_nodes.absence_events(reader, command)
    elif command.name.startswith(_RECOVERY):
        text = "The cluster was recovered from the loss of a quorum"
        yield RecordEvent(kind="cluster.recovered", text=text, severity=Severity.WARNING)
    elif members := _MEMBERS.fullmatch(command.name):
        group = int(members["group"])
        words = "were chosen" if command.value else "are left to the cluster again"
        yield RecordEvent(
            kind="group.pinned", text=f"The members of group {group} {words}", about=(subjects.group(group),)
        )
    else:
        yield _setting_event(reader, command.name, before, command.value)


def settings_changed_events(reader: Reader, command: ChangeSettings) -> Iterator[RecordEvent]:
    for edit in command.edits:
        if (before := read_setting(reader, edit.key)) != edit.value:
            event = _setting_event(reader, edit.key, before, edit.value)
            yield replace(event, text=event.text + (f" ({command.reason})" if command.reason else ""), by=command.by)


def _setting_event(reader: Reader, key: str, before: str, after: str) -> RecordEvent:
    setting, scope = split_key(key)
    name, about = key, [subjects.setting(setting)]
    if scope.node is not None:
        node = node_name(reader, scope.node)
        name, about = f"{setting} of {node}", [*about, subjects.node(node)]
    elif scope.bucket:
        name, about = f"{setting} of bucket {scope.bucket}", [*about, subjects.bucket(scope.bucket)]
    words = f"was set to {after[:VALUE_CHARACTERS_MAX]}" if after else "was unset"
    text = f"{name} {words}; it was {before[:VALUE_CHARACTERS_MAX]}" if before else f"{name} {words}"
    return RecordEvent(kind="setting.changed", text=text, about=tuple(about))


def resharding_events(reader: Reader, command: PublishResharding) -> Iterator[RecordEvent]:
    resharding = reshardings.find(reader, command.resharding)
    if resharding is None or resharding.published:
        return
    children = [child.group for child in resharding.children]
    old, new = (" and ".join(map(str, groups)) for groups in (resharding.parents, children))
    key = resharding.cut.replace(b"\0", b"/").decode(errors="replace")[:VALUE_CHARACTERS_MAX]
    split, job = len(children) > 1, subjects.job(resharding.job)
    yield RecordEvent(
        kind="shard.split" if split else "shard.merged",
        text=f"Shard {old} was split at {key} into {new}" if split else f"Shards {old} were merged into {new}",
        about=(*map(subjects.group, (*resharding.parents, *children)), job),
        causes=(Cause(about=job, kinds=("job.started",)),),
    )


def _find_layout_cause(reader: Reader) -> tuple[Cause, ...]:
    """Returns the latest device or node change as the cause, unless a layout was applied after it."""
    change, layout = Cause(kinds=LAYOUT_CAUSES), Cause(kinds=("layout.applied",))
    return (change,) if table.find(reader, change) > table.find(reader, layout) else ()


def bucket_created_events(_reader: Reader, command: commands.CreateBucket) -> Iterator[RecordEvent]:
    yield _bucket_event(command.name, "bucket.created", f"was created for {command.owner}")


def bucket_deleted_events(_reader: Reader, command: commands.FinishDeleteBucket) -> Iterator[RecordEvent]:
    yield _bucket_event(command.name, "bucket.deleted", "was deleted")


def bucket_policy_events(_reader: Reader, command: commands.SetBucketPolicy) -> Iterator[RecordEvent]:
    tier, criticality = command.tier.name.lower(), command.criticality.name.lower()
    words = f"has profile {command.profile}, tier {tier} and criticality {criticality}"
    yield _bucket_event(command.name, "bucket.changed", words)


def bucket_at_rest_events(_reader: Reader, command: commands.SetBucketAtRest) -> Iterator[RecordEvent]:
    encryption = command.at_rest.named_key or command.at_rest.encryption.name.lower()
    words = f"has compression {command.at_rest.compression or 'off'} and encryption {encryption}"
    yield _bucket_event(command.name, "bucket.changed", words)


def bucket_document_events(_reader: Reader, command: SetBucketDocument) -> Iterator[RecordEvent]:
    """Yields an event without the document's content, which may include webhook addresses."""
    words = f"has a new {command.kind} document" if command.document else f"has no {command.kind} document any more"
    yield _bucket_event(command.bucket, "bucket.changed", words)


def quota_events(reader: Reader, command: SetQuota) -> Iterator[RecordEvent]:
    read_quota = quotas.read_federation_quota if command.all_regions else quotas.read_quota
    if command.holder is Holder.BUCKET and read_quota(reader, command.holder, command.name) != command.quota:
        limits = {"bytes": command.quota.bytes, "objects": command.quota.objects}
        amounts = " and ".join(f"{limit:,} {unit}" for unit, limit in limits.items() if limit)
        words = "has no quota" if command.quota == NO_QUOTA else f"has a quota of {amounts}"
        yield _bucket_event(
            command.name, "bucket.changed", f"{words} over all regions" if command.all_regions else words
        )


def _bucket_event(bucket: str, kind: str, words: str) -> RecordEvent:
    return RecordEvent(kind=kind, text=f"Bucket {bucket} {words}", about=(subjects.bucket(bucket),))
