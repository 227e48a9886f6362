"""Implements PutObject. An object exists once the Raft command that carries its metadata has committed.

A small object's data is stored inline, in that command. A large object's data is first written to blocks.
"""

from dwd.base.ids import stamp_ms
from dwd.base.writers import add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import commands
from dwd.objects.access.acl import AclSpec
from dwd.objects.at_rest import Protection, choose_protection
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.conditional import propose_write, shard_precondition
from dwd.objects.consistency import begin_write, end_write
from dwd.objects.content_checks import with_validation
from dwd.objects.context import Context, lock_for
from dwd.objects.core.checksums import checksum_text
from dwd.objects.core.headers import encode_without_writer
from dwd.objects.core.names import NEW_KEY, version_name
from dwd.objects.encryption import Encryption
from dwd.objects.idempotency import await_original_receipt, build_dedup_token
from dwd.objects.new_objects import authorize_new_object
from dwd.objects.regions_port import Majority
from dwd.objects.upload import Stored, Target, Upload
from dwd.objects.upload_port import Body
from dwd.objects.values import NO_CONDITION, Caller, Checksum, ObjectHeaders, ObjectInfo, Precondition

RENEW_MAJORITY_SECONDS = 5.0


async def put(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    body: Body,
    *,
    headers: ObjectHeaders,
    precondition: Precondition = NO_CONDITION,
    encryption: Encryption | None = None,
    idempotency_key: str = "",
    acl: AclSpec | None = None,
    imported: commands.Imported | None = None,
    deadline: float,
) -> ObjectInfo:
    """Stores an object. Raises InvalidArgument for a key that S3 does not allow; see also `Objects.put`."""
    row, headers = await _authorize_put(context, caller, bucket, key, headers, acl, encryption, deadline=deadline)
    majority = await begin_write(context, caller, row, key, blind=precondition == NO_CONDITION, deadline=deadline)
    body = await with_validation(context, row, key, headers, body, deadline=deadline)
    encoded = encode_without_writer(headers)
    protection = choose_protection(context.keys, row, key, encryption, headers)
    target = Target(row, key, headers.storage_class)
    upload = Upload(context, target, protection.packer, batcher=context.batcher, short_blocks=True, deadline=deadline)
    stored = await upload.run(body)
    if majority is not None and upload.deadline - deadline > RENEW_MAJORITY_SECONDS:
        majority = await _restart_quorum_write(context, caller, target, upload)
    deadline = upload.deadline
    checksum, (inline, sealing) = body.checksum(), protection.seal(stored.inline)

    def build_command(row: BucketRow) -> commands.PutObject:
        return commands.PutObject(
            versioning=row.versioning,
            lock=lock_for(context, row, key, headers),
            bucket=bucket,
            key=key,
            bucket_epoch=protection.require_current(row).epoch,
            size=stored.size,
            etag=stored.etag,
            headers=add_writer(encoded, identify_writer(caller)),
            checksum=checksum_text(checksum),
            inline=inline,
            blocks=tuple(stored.blocks),
            member=stored.member,
            bundle_key=stored.bundle_key,
            staged=stored.staged,
            precondition=shard_precondition(precondition),
            sealing=sealing,
            storage_class=headers.storage_class,
            imported=imported,
        )

    request_fields = (stored.size, stored.etag, encoded, precondition.if_match, precondition.if_none_match)
    once = build_dedup_token(caller, idempotency_key, row, key, "put", *request_fields)
    receipt = await await_original_receipt(
        upload.commit(
            lambda: propose_write(context, row, key, precondition, build_command, deadline=deadline, once=once)
        )
    )
    await end_write(majority, receipt.version_id)
    return _build_object_info(protection, stored, headers, checksum, receipt)


async def _restart_quorum_write(context: Context, caller: Caller, target: Target, upload: Upload) -> Majority | None:
    """Starts the cross-region quorum write again, because a slow request body has extended the deadline."""
    try:
        return await begin_write(context, caller, target.row, target.key, blind=True, deadline=upload.deadline)
    except BaseException:
        await upload.discard()
        raise


def _build_object_info(
    protection: Protection, stored: Stored, headers: ObjectHeaders, checksum: Checksum | None, receipt: Receipt
) -> ObjectInfo:
    return ObjectInfo(
        bucket=protection.row.name,
        key=protection.key,
        size=stored.size,
        etag=stored.etag,
        modified_unix_ms=stamp_ms(receipt.stamp),
        headers=headers,
        checksum=checksum,
        part_count=0,
        encryption=protection.encryption(),
        version=version_name(receipt.version_id),
        replaced=receipt.existed,
    )


async def _authorize_put(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    headers: ObjectHeaders,
    acl: AclSpec | None,
    encryption: Encryption | None,
    *,
    deadline: float,
) -> tuple[BucketRow, ObjectHeaders]:
    """Checks that the caller may write the key. Returns the bucket row and the headers to store."""
    NEW_KEY.check(key)
    if context.meta.view.federation() is not None:
        context.gate.require_open()
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    return access.row, await authorize_new_object(context, access, key, headers, acl, encryption, deadline=deadline)
