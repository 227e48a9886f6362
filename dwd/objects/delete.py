"""Deletes an object, either unconditionally or only if it matches the client's conditions."""

from dwd.base.errors import Conflict, InvalidArgument, NotFound, Unavailable
from dwd.base.versions import CURRENT, Versioning
from dwd.base.writers import add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import DeleteObject, DeleteSeen
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.rows import Reservation
from dwd.objects.access.actions import Action
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import authorize_bucket, load_bucket_access
from dwd.objects.conditional import propose_write, reserve_and_commit, shard_precondition
from dwd.objects.consistency import begin_write, end_write, sync_strong_key
from dwd.objects.context import Context, object_info, propose
from dwd.objects.core.names import NULL, version_name
from dwd.objects.idempotency import await_original_receipt, build_dedup_token
from dwd.objects.values import NO_CONDITION, Caller, Deletion, Precondition, Sighting
from dwd.objects.version_ids import latest_version_selector, resolve_requested_version
from dwd.objects.versions import delete_version

TRIES = 5
"""The most attempts at a conditional delete while the object is being modified concurrently."""


async def delete(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    *,
    precondition: Precondition = NO_CONDITION,
    idempotency_key: str = "",
    deadline: float,
) -> Deletion:
    """Deletes the object, or adds a delete marker in a versioned bucket.

    Raises Conflict objects.precondition_failed or objects.idempotency_key_reused.
    """
    row = await authorize_bucket(context, caller, Action.DELETE_OBJECT, bucket, key, deadline=deadline)
    marks = row.versioning is Versioning.ENABLED and precondition == NO_CONDITION
    majority = await begin_write(
        context, caller, row, key, blind=marks, only_deletes=precondition == NO_CONDITION, deadline=deadline
    )
    condition = shard_precondition(precondition)
    proposing = propose_write(
        context,
        row,
        key,
        precondition,
        lambda now: DeleteObject(
            bucket=bucket,
            key=key,
            bucket_epoch=now.epoch,
            precondition=condition,
            versioning=now.versioning,
            marker_headers=add_writer(b"", identify_writer(caller)),
        ),
        deadline=deadline,
        once=build_dedup_token(
            caller, idempotency_key, row, key, "delete", condition.if_match, condition.if_none_match
        ),
    )
    try:
        receipt = await await_original_receipt(proposing)
    except NotFound as error:
        if error.code == "objects.no_such_key" and await _has_delete_marker(context, row, key, deadline=deadline):
            raise Conflict("objects.precondition_failed", "the object is already deleted") from None
        raise
    await end_write(majority, receipt.version_id)
    return Deletion(
        existed=receipt.existed, version=version_name(receipt.version_id), marker=receipt.version_id != CURRENT
    )


async def _has_delete_marker(context: Context, row: BucketRow, key: str, *, deadline: float) -> bool:
    """Returns whether the key's latest version is a delete marker."""
    if row.versioning is Versioning.OFF:
        return False
    query = HeadObject(bucket=row.name, key=key, version=latest_version_selector(row))
    latest = (await context.meta.read(query, deadline=deadline)).object
    return latest is not None and latest.marker


async def delete_if_matches(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    sighting: Sighting,
    *,
    version: str = "",
    bypass: bool = False,
    deadline: float,
) -> Deletion:
    """Deletes the object or version if it matches the client's conditions, given in `sighting`.

    If the object or version does not exist, the deletion succeeds.
    Raises Conflict objects.precondition_failed, InvalidArgument objects.null_is_not_fixed, or the errors of
    `delete_version`.
    """
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    access.require(Action.DELETE_OBJECT, key, version=version)
    if version == NULL and access.row.versioning is not Versioning.OFF:
        raise InvalidArgument("objects.null_is_not_fixed", "conditions on the null version are not supported")
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    majority = await begin_write(context, caller, access.row, key, name, deadline=deadline)

    async def delete_current(reservation: Reservation | None) -> Deletion:
        await sync_strong_key(context, access.row, key, deadline=deadline)
        row = (await context.meta.read(HeadObject(bucket=bucket, key=key, version=name), deadline=deadline)).object
        if row is None:
            await end_write(majority, name)
            return Deletion(existed=False, version=version)
        if row.marker or not sighting.matches(object_info(row)):
            raise Conflict("objects.precondition_failed", "the object does not match the delete conditions")
        if names_version:
            return await delete_version(context, caller, bucket, key, version, bypass=bypass, deadline=deadline)
        receipt = await propose(
            context,
            access.row,
            lambda now: DeleteSeen(
                bucket=bucket,
                key=key,
                bucket_epoch=now.epoch,
                versioning=now.versioning,
                seen=row.changed,
                marker_headers=add_writer(b"", identify_writer(caller)),
                reservation=reservation,
            ),
            deadline=deadline,
        )
        await end_write(majority, receipt.version_id)
        return Deletion(existed=True, version=version_name(receipt.version_id), marker=receipt.version_id != CURRENT)

    names_version = version not in {"", NULL}  # versions are immutable, so no other writer can change the outcome
    precondition = NO_CONDITION if names_version else Precondition(if_match=(sighting.etag or "*",))
    for _ in range(TRIES):
        try:
            return await reserve_and_commit(context, access.row, key, precondition, delete_current, deadline=deadline)
        except Conflict as error:
            if error.code != "meta.object_changed":
                raise
    raise Unavailable("objects.keeps_changing", "the object keeps being modified concurrently")
