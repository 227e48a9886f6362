"""Lists, permanently deletes and locks object versions, and changes their metadata."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.versions import Lock
from dwd.base.writers import add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import DeleteVersion, DescribeObject, LockVersion
from dwd.meta.core.shard.queries import HeadObject, ListVersions, VersionsAnswer
from dwd.meta.core.shard.rows import ObjectRow
from dwd.net.middleware.current import record_audit_change
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import NOTHING_SAID, Said, legal_hold_keys, retention_keys
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import authorize_bucket, load_bucket_access
from dwd.objects.class_retention import (
    classification_of,
    require_class_kept,
    require_deletable,
    retention_classes,
    rules_changed_error,
)
from dwd.objects.completeness import PageExtent, read_whole_page
from dwd.objects.consistency import (
    begin_listing,
    begin_write,
    end_write,
    read_at_consistency_level,
    require_listable,
    skipped_prefix,
    sync_strong_key,
)
from dwd.objects.context import Context, listing_headers, object_info, propose, require_object
from dwd.objects.core.edits import record_edit, record_lock_edit
from dwd.objects.core.headers import decode_headers, encode_headers
from dwd.objects.core.names import version_name
from dwd.objects.listing import convert_rows
from dwd.objects.restores_port import NOT_HERE_YET, OBJECT_LOST
from dwd.objects.values import Caller, Deletion, ObjectHeaders, ObjectInfo, VersionInfo, VersionPage, VersionRequest
from dwd.objects.version_ids import resolve_requested_version

DESCRIBE_TRIES = 5


async def list_versions(context: Context, caller: Caller, request: VersionRequest, *, deadline: float) -> VersionPage:
    """Returns one page of at most LIST_PAGE_MAX versions."""
    row = await authorize_bucket(context, caller, Action.LIST_BUCKET_VERSIONS, request.bucket, deadline=deadline)
    unavailable = await begin_listing(context, caller, row, request.prefix, request.after_key, deadline=deadline)
    after = request.after_version
    query = ListVersions(
        bucket=request.bucket,
        prefix=request.prefix,
        delimiter=request.delimiter,
        after_key=request.after_key,
        after_version=await resolve_requested_version(context, row, request.after_key, after, deadline=deadline)
        if after
        else 0,
        limit=min(request.limit, LIST_PAGE_MAX),
    )

    def measure(page: VersionsAnswer) -> PageExtent:
        return PageExtent(
            prefix=query.prefix,
            start=query.after_key + "\0" if query.after_key and not after else query.after_key,
            last=page.next_key if page.truncated else None,
            folded=page.prefixes + skipped_prefix(query.prefix, query.delimiter, query.after_key),
        )

    read = partial(context.meta.list_versions, query, deadline=deadline)
    answer = await read_whole_page(context, row, read, measure, with_versions=True, deadline=deadline)
    if unavailable:
        extent = measure(answer)
        require_listable(unavailable, prefixes=extent.folded, last=extent.last)
    return VersionPage(
        versions=await convert_rows(answer.versions, _describe_version),
        prefixes=answer.prefixes,
        truncated=answer.truncated,
        next_key=answer.next_key if answer.truncated else "",
        next_version=version_name(answer.next_version) if answer.truncated else "",
    )


def _describe_version(row: ObjectRow) -> VersionInfo:
    info = object_info(row, listing_headers(row))
    return VersionInfo(object=info, marker=row.marker, latest=row.latest, stored_headers=row.headers)


async def delete_version(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    version: str,
    *,
    bypass: bool = False,
    expected_stamp: int = 0,
    deadline: float,
) -> Deletion:
    """Permanently deletes one version.

    Raises PermissionDenied objects.locked, Conflict meta.object_changed and the errors of `require_deletable`.
    """
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    access.require(Action.DELETE_OBJECT, key, version=version)
    if bypass:
        access.require(Action.BYPASS_GOVERNANCE_RETENTION, key)
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    majority = await begin_write(context, caller, access.row, key, name, only_deletes=True, deadline=deadline)

    async def read_row() -> ObjectRow | None:
        return (await context.meta.read(HeadObject(bucket=bucket, key=key, version=name), deadline=deadline)).object

    row: ObjectRow | None = None
    if access.row.object_lock and (restores := context.restores.port) and (row := await read_row()) is None:
        await context.meta.refresh_view(deadline=deadline)  # this node then knows every restore that has started
        is_covered = await restores.cover(access.row, key)
        row = await restores.unplaced(access.row, key, name, deadline=deadline)
        if not is_covered and not context.meta.view.get_strong_config(bucket) and await read_row() is None:
            # Send no command: a restore that starts now would treat it as deleting its version, even a locked one.
            await context.gate.await_open(deadline=deadline)
            await end_write(majority, name)
            return Deletion(existed=False, version=version)
        if row and row.lock.forbids_deletion(context.clock.unix_ms(), bypass=bypass):
            hint = "retry after its retention expires and any legal hold is removed"
            raise PermissionDenied("objects.locked", "the version is locked and has not been restored yet", hint=hint)
    if (has_retention := retention_classes(context.meta.view, access.row).has_retention_or_hold) and row is None:
        row = await read_row()

    def build_command(current: BucketRow) -> DeleteVersion:
        classes = retention_classes(context.meta.view, current)
        if classes.has_retention_or_hold and not has_retention:
            raise rules_changed_error(bucket)
        if row is not None:
            require_deletable(classes, row, context.clock.unix_ms())
        return DeleteVersion(
            bucket=bucket,
            key=key,
            bucket_epoch=current.epoch,
            version=name,
            bypass=bypass,
            expected_stamp=expected_stamp,
            marker_headers=add_writer(b"", identify_writer(caller)),
        )

    receipt = await propose(context, access.row, build_command, deadline=deadline)
    await end_write(majority, name)
    return Deletion(existed=receipt.existed, version=version, marker=receipt.more)


async def update_headers(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    change: Callable[[ObjectHeaders], ObjectHeaders],
    *,
    version: str = "",
    action: Action = Action.PUT_OBJECT_TAGGING,
    said: Said = NOTHING_SAID,
    deadline: float,
) -> ObjectInfo:
    """Applies `change` to an object's headers, retrying on conflicts. Raises as `dwd.objects.read.head` does."""
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    query = HeadObject(bucket=bucket, key=key, version=name)
    try:
        majority = await begin_write(context, caller, access.row, key, name, deadline=deadline)
    except (Conflict, Unavailable) as error:
        if isinstance(error, Unavailable) and error.code not in {NOT_HERE_YET, OBJECT_LOST}:
            raise
        # The error reveals that another region or a backup has the object, which not everybody may learn.
        access.authorize_object(
            action,
            key,
            await read_at_consistency_level(context, access, key, name, query, deadline=deadline),
            version=version,
            said=said,
        )
        raise
    await sync_strong_key(context, access.row, key, deadline=deadline)
    for _ in range(DESCRIBE_TRIES):
        answer = await context.meta.read(query, deadline=deadline)
        row = access.authorize_object(action, key, answer, version=version, said=said)
        headers = change(decode_headers(row.headers))
        try:
            await propose(context, access.row, partial(_build_update, context, caller, row, headers), deadline=deadline)
        except Conflict as error:
            if error.code != "meta.object_changed":
                raise
            continue
        await end_write(majority, row.version)
        return object_info(row, headers)
    raise Unavailable("objects.object_changing", "the object keeps being modified concurrently", hint="try again")


def _build_update(
    context: Context, caller: Caller, row: ObjectRow, changed: ObjectHeaders, bucket: BucketRow
) -> DescribeObject:
    """Builds the command that replaces the headers.

    New tags are checked first, because tags can determine an object's data class and with it the object's retention.
    """
    if changed.tags != decode_headers(row.headers).tags:
        classification = classification_of(context.meta.view, bucket)
        require_class_kept(classification, caller, row, changed, context.clock.unix_ms())
        if context.screen is not None:
            context.screen.admit_tags(bucket.name, row.key, changed)
    headers = record_edit(row.headers, encode_headers(changed), identify_writer(caller), context.clock.unix_ms())
    return build_description(row, headers, bucket)


def build_description(row: ObjectRow, headers: bytes, bucket: BucketRow) -> DescribeObject:
    """Builds the command that gives the version these headers, unless it has changed since `row` was read."""
    return DescribeObject(
        bucket=bucket.name,
        key=row.key,
        bucket_epoch=bucket.epoch,
        version=row.version,
        headers=headers,
        seen=row.changed,
    )


async def lock_version(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    *,
    version: str = "",
    retention: Lock | None = None,
    hold: bool | None = None,
    bypass: bool = False,
    deadline: float,
) -> ObjectInfo:
    """Sets a version's retention, legal hold or both. See `Objects.lock_version` for the errors."""
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    if retention is not None:
        access.require(
            Action.PUT_OBJECT_RETENTION,
            key,
            said=retention_keys(retention.mode.name, retention.until_unix_ms, context.clock.unix_ms()),
        )
    if hold is not None:
        access.require(Action.PUT_OBJECT_LEGAL_HOLD, key, said=legal_hold_keys(hold=hold))
    if bypass:
        access.require(Action.BYPASS_GOVERNANCE_RETENTION, key)
    if not access.row.object_lock:
        raise InvalidArgument("objects.bucket_without_lock", "Bucket is missing Object Lock Configuration")
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    majority = await begin_write(context, caller, access.row, key, name, deadline=deadline)
    command = LockVersion(
        bucket=bucket,
        key=key,
        bucket_epoch=access.row.epoch,
        version=name,
        retention=retention,
        hold=hold,
        bypass=bypass,
    )
    locked = await _commit_lock(context, caller, access.row, command, deadline)
    await end_write(majority, locked)
    answer = await context.meta.read(HeadObject(bucket=bucket, key=key, version=locked), deadline=deadline)
    return object_info(require_object(answer, bucket, key, version))


async def _commit_lock(context: Context, caller: Caller, row: BucketRow, command: LockVersion, deadline: float) -> int:
    """Commits the lock and returns the version's internal id.

    It first records the editor for an undo, which ignores the record if the lock is then refused. The audit log gets
    the old and the new lock.
    """
    query, writer = HeadObject(bucket=row.name, key=command.key, version=command.version), identify_writer(caller)
    while True:  # until the deadline
        old = (await context.meta.read(query, deadline=deadline)).object
        before = old.lock if old else Lock()
        after = replace(command.retention or before, hold=before.hold if command.hold is None else command.hold)
        try:
            if old and not old.marker and after != before:
                headers = record_lock_edit(old.headers, before, writer, context.clock.unix_ms())
                await propose(context, row, partial(build_description, old, headers), deadline=deadline)
            receipt = await propose(context, row, partial(_build_lock, command, before), deadline=deadline)
        except Conflict as error:
            if error.code != "meta.object_changed":
                raise
        else:
            record_audit_change("lock", _describe_lock(before), _describe_lock(after))
            return receipt.version_id


def _build_lock(command: LockVersion, before: Lock, bucket: BucketRow) -> LockVersion:
    return replace(command, bucket_epoch=bucket.epoch, replaces=before)


def _describe_lock(lock: Lock) -> str:
    return f"{lock.mode.name.lower()} until_ms {lock.until_unix_ms}, hold {'on' if lock.hold else 'off'}"
