"""Completes this region's commands that touch a protection, in their own transaction."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from dwd.base.formats.classification import ALL_BUCKETS, CLASSIFICATION, RECORDS_VERSION, Classification
from dwd.base.formats.compliance import Framework
from dwd.base.frozen import frozen
from dwd.base.settings.frameworks import scope_of
from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.core.control.protections import regions, stored
from dwd.meta.core.control.protections.entries import ended, united
from dwd.meta.core.control.records.commands import SetRecord, SetRecords
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.settings.table import stored_text
from dwd.meta.core.control.state import Control
from dwd.meta.core.tx import At, Reader, has_version


@frozen
class Classified:
    """The classification of a name before a command."""

    name: str
    before: Classification
    seen: bool
    """The command names what it replaces. Any other command, such as one of a restore, can only add."""


@frozen
class Switched:
    """A framework that a command enables or disables."""

    name: str
    framework: Framework
    was_on: bool
    on: bool
    by: str


def touched_by(reader: Reader, command: commands.ClusterCommand) -> list[Classified | Switched]:
    """Returns the protections that a command is about to touch, as they are before it."""
    found: list[Classified | Switched] = [
        Classified(name=name, before=before, seen=seen)
        for name, seen in _names(command)
        if has_version(reader, RECORDS_VERSION) and (before := stored.read(reader, name)) is not None
    ]
    if isinstance(command, ChangeSettings) and has_version(reader, RECORDS_VERSION):
        for key, value in {edit.key: edit.value for edit in command.edits}.items():
            if scope := scope_of(key):
                name, was_on, on = scope.bucket or ALL_BUCKETS, stored_text(reader, key) == "on", value == "on"
                found.append(Switched(name=name, framework=scope.framework, was_on=was_on, on=on, by=command.by))
    return found


def complete(control: Control, one: Classified | Switched, at: At) -> None:
    """Runs after the command has succeeded."""
    if isinstance(one, Switched):
        regions.share_framework(control, one.name, one.framework, at, on=one.on)
        if one.was_on and not one.on:
            stored.record_ends(control, one.name, [f"enforcement of {one.framework.label}"], at, by=one.by)
    elif (written := stored.read(control.tx, one.name)) is not None:
        after = written if one.seen else united(written, one.before)
        if one.name == ALL_BUCKETS:
            _change_all_buckets(control, one.before, after, at)
        else:
            cluster = stored.of_cluster(control.tx)
            if one.seen:  # the caller may have copied a hold for all buckets that was released since
                after = replace(after, holds=tuple(h for h in after.holds if not h.everywhere or h in one.before.holds))
            after = _inheriting(one.before, after, cluster)
            _keep(control, one.name, one.before, after, at)
        stored.record_ends(control, one.name, ended(one.before, after), at)


def _names(command: commands.ClusterCommand) -> Iterator[tuple[str, bool]]:
    if isinstance(command, commands.CreateBucket | commands.FinishDeleteBucket):
        yield command.name, False
    elif isinstance(command, SetBucketDocument) and command.kind == CLASSIFICATION:
        yield command.bucket, command.replaces is not None
    elif isinstance(command, SetRecord | SetRecords):
        for one in command.records if isinstance(command, SetRecords) else (command,):
            if one.path.startswith(stored.FOLDER):
                yield one.path.removeprefix(stored.FOLDER), one.expected is not None


def _change_all_buckets(control: Control, before: Classification, after: Classification, at: At) -> None:
    """A hold begins and ends in all buckets at once. The caller sets retentions, for a bucket may have its own."""
    _ = stored.write(control, ALL_BUCKETS, after, at)
    changed = {one.data_class for one in {*before.holds} ^ {*after.holds}}
    changed |= {one.data_class for one in {*before.retentions} ^ {*after.retentions}}
    released = {(one.name, one.data_class) for one in before.holds} - {(h.name, h.data_class) for h in after.holds}
    for name in stored.names(control.tx) if changed else ():
        old = stored.read(control.tx, name)
        if old is not None and changed & old.possible():
            holds = tuple(one for one in old.holds if not (one.everywhere and (one.name, one.data_class) in released))
            _keep(control, name, old, _inheriting(old, replace(old, holds=holds), after), at)
    regions.share(control, ALL_BUCKETS, before, after, at)


def _inheriting(before: Classification, after: Classification, cluster: Classification) -> Classification:
    """Adds the cluster's holds, and its retention of each class that is new here and brings none of its own."""
    classes = after.possible()
    gained = classes - before.possible() - {one.data_class for one in after.retentions if not one.everywhere}
    inherited = Classification(
        retentions=tuple(one for one in cluster.retentions if one.data_class in gained),
        holds=tuple(one for one in cluster.holds if one.data_class in classes),
    )
    return united(after, inherited)


def _keep(control: Control, name: str, before: Classification, after: Classification, at: At) -> None:
    regions.share_documents(control, name, stored.write(control, name, after, at), at)
    regions.share(control, name, before, after, at)
