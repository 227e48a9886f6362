"""Updates bucket protections, such as legal holds and retention periods, when a command in this region affects them.

The update happens in the same transaction as the command.
"""

from collections.abc import Iterator
from dataclasses import replace

from dwd.base.formats.classification import ALL_BUCKETS, CLASSIFICATION, RECORDS_VERSION, Classification
from dwd.base.formats.compliance import Framework
from dwd.base.frozen import frozen
from dwd.base.settings.frameworks import parse_framework_key
from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.core.control.protections import regions, stored
from dwd.meta.core.control.protections.entries import describe_removed, merge_classifications
from dwd.meta.core.control.records.commands import SetRecord, SetRecords
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.settings.table import read_setting
from dwd.meta.core.control.state import Control
from dwd.meta.core.tx import At, Reader, has_version


@frozen
class Classified:
    """The labels, retention periods and legal holds stored for a bucket name before a command is applied."""

    name: str
    before: Classification
    seen: bool
    """Whether the command states the classification that it replaces, and so may remove protections.

    Other commands, such as restores, can only add protections.
    """


@frozen
class Switched:
    """A compliance framework that a command enables or disables."""

    name: str
    framework: Framework
    was_on: bool
    on: bool
    by: str


def find_affected(reader: Reader, command: commands.ClusterCommand) -> list[Classified | Switched]:
    """Returns the protections that a command will affect, in their state before the command is applied."""
    affected: list[Classified | Switched] = [
        Classified(name=name, before=before, seen=seen)
        for name, seen in _iter_affected_buckets(command)
        if has_version(reader, RECORDS_VERSION) and (before := stored.read(reader, name)) is not None
    ]
    if isinstance(command, ChangeSettings) and has_version(reader, RECORDS_VERSION):
        for key, value in {edit.key: edit.value for edit in command.edits}.items():
            if scope := parse_framework_key(key):
                name, was_on, on = scope.bucket or ALL_BUCKETS, read_setting(reader, key) == "on", value == "on"
                affected.append(Switched(name=name, framework=scope.framework, was_on=was_on, on=on, by=command.by))
    return affected


def finish_change(control: Control, one: Classified | Switched, at: At) -> None:
    """Merges, stores and replicates a protection after its command has succeeded.

    Also records in the event history which protections the command ended.
    """
    if isinstance(one, Switched):
        regions.replicate_framework(control, one.name, one.framework, at, on=one.on)
        if one.was_on and not one.on:
            stored.record_ended_protections(control, one.name, [f"enforcement of {one.framework.label}"], at, by=one.by)
    elif (written := stored.read(control.tx, one.name)) is not None:
        after = written if one.seen else merge_classifications(written, one.before)
        if one.name == ALL_BUCKETS:
            _change_all_buckets(control, one.before, after, at)
        else:
            cluster = stored.read_cluster_wide(control.tx)
            if one.seen:  # the caller may have copied a hold for all buckets that was released since
                after = replace(after, holds=tuple(h for h in after.holds if not h.everywhere or h in one.before.holds))
            after = _add_inherited(one.before, after, cluster)
            _store_and_replicate(control, one.name, one.before, after, at)
        stored.record_ended_protections(control, one.name, describe_removed(one.before, after), at)


def _iter_affected_buckets(command: commands.ClusterCommand) -> Iterator[tuple[str, bool]]:
    if isinstance(command, commands.CreateBucket | commands.FinishDeleteBucket):
        yield command.name, False
    elif isinstance(command, SetBucketDocument) and command.kind == CLASSIFICATION:
        yield command.bucket, command.replaces is not None
    elif isinstance(command, SetRecord | SetRecords):
        for record in command.records if isinstance(command, SetRecords) else (command,):
            if record.path.startswith(stored.FOLDER):
                yield record.path.removeprefix(stored.FOLDER), record.expected is not None


def _change_all_buckets(control: Control, before: Classification, after: Classification, at: At) -> None:
    """Applies a cluster-wide change, starting or ending legal holds in all buckets at once.

    Setting the buckets' retention periods is left to the caller, because a bucket may have its own period.
    """
    _ = stored.write(control, ALL_BUCKETS, after, at)
    changed = {item.data_class for item in {*before.holds} ^ {*after.holds}}
    changed |= {item.data_class for item in {*before.retentions} ^ {*after.retentions}}
    released = {(item.name, item.data_class) for item in before.holds} - {(h.name, h.data_class) for h in after.holds}
    for name in stored.list_classified_buckets(control.tx) if changed else ():
        old = stored.read(control.tx, name)
        if old is not None and changed & old.possible_classes():
            holds = tuple(
                item for item in old.holds if not (item.everywhere and (item.name, item.data_class) in released)
            )
            _store_and_replicate(control, name, old, _add_inherited(old, replace(old, holds=holds), after), at)
    regions.replicate_classification(control, ALL_BUCKETS, before, after, at)


def _add_inherited(before: Classification, after: Classification, cluster: Classification) -> Classification:
    """Returns `after` with the cluster-wide protections that the bucket inherits.

    These are the legal holds on its data classes, and the retention period of each newly added class for which the
    bucket sets no period.
    """
    classes = after.possible_classes()
    gained = classes - before.possible_classes() - {item.data_class for item in after.retentions if not item.everywhere}
    inherited = Classification(
        retentions=tuple(item for item in cluster.retentions if item.data_class in gained),
        holds=tuple(item for item in cluster.holds if item.data_class in classes),
    )
    return merge_classifications(after, inherited)


def _store_and_replicate(control: Control, name: str, before: Classification, after: Classification, at: At) -> None:
    regions.replicate_documents(control, name, stored.write(control, name, after, at), at)
    regions.replicate_classification(control, name, before, after, at)
