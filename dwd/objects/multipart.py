"""Implements multipart uploads. Each part has its own block list, so completion changes only metadata.

ETags follow AWS. A part's ETag is its MD5. The object's is the MD5 of the parts' raw MD5s, then "-" and the part count.
"""

from dataclasses import replace
from functools import partial

from dwd.base import upload_ids
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import stamp_ms
from dwd.base.writers import add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.queries import GetUpload, ListParts
from dwd.meta.core.shard.rows import PartRow, UploadRow
from dwd.net.keys.data_keys import new_stream_salt
from dwd.objects.access.acl import AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import NOT_CREATING
from dwd.objects.at_rest import (
    Unsealer,
    check_customer_key,
    choose_compression_level,
    choose_protection,
    object_encryption,
)
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.checksum_support import (
    with_checksum,
)
from dwd.objects.completion import assemble_parts
from dwd.objects.conditional import propose_write, shard_precondition
from dwd.objects.consistency import begin_write, end_write, require_region_can_serve
from dwd.objects.content_checks import load_validator, require_same_rules, validate_upload
from dwd.objects.context import Context, lock_for, propose
from dwd.objects.core.checksums import (
    checksum_text,
    encode_checksum_spec,
    parse_checksum_spec,
)
from dwd.objects.core.headers import decode_headers, encode_without_writer
from dwd.objects.core.names import NEW_KEY, version_name
from dwd.objects.encryption import Encryption
from dwd.objects.listing import build_part_info, upload_info
from dwd.objects.new_objects import authorize_new_object
from dwd.objects.part_access import authorize_part
from dwd.objects.retried_completion import no_such_upload_error, replay_completion
from dwd.objects.upload import Target, Upload
from dwd.objects.upload_port import Body
from dwd.objects.values import (
    NO_CLAIM,
    NO_CONDITION,
    Caller,
    ChecksumKind,
    Claim,
    CompletedPart,
    ObjectHeaders,
    ObjectInfo,
    PartInfo,
    PartPage,
    Precondition,
    UploadInfo,
)
from dwd.objects.write_screen import screen_adjacent_parts, screen_new_object, screen_part_body, screen_part_boundaries
from dwd.runtime.turns import run_in_steps

PARTS_PER_LOOK = 1_000


async def create_upload(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    *,
    headers: ObjectHeaders,
    checksum_kind: ChecksumKind | None,
    checksum_composite: bool = True,
    encryption: Encryption | None = None,
    acl: AclSpec | None = None,
    deadline: float,
) -> UploadInfo:
    """Starts a multipart upload. An abandoned upload is eventually garbage-collected.

    Raises InvalidArgument for a key that S3 does not allow.
    """
    NEW_KEY.check(key)
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    row = access.row
    headers = await authorize_new_object(
        context, access, key, headers, acl, encryption, said=NOT_CREATING, deadline=deadline
    )
    require_region_can_serve(context, caller, row)
    validator = await load_validator(context, row, deadline=deadline)
    if validator is not None:
        validator.check_upload(key, headers, encryption)
    screen_new_object(context, bucket, key, headers)
    digits = f"{context.meta.random_id():016x}{context.meta.random_id():016x}"
    upload = upload_ids.build_upload_id(digits, context.meta.view.federation())
    protection = choose_protection(context.keys, row, key, encryption, headers)
    sealing = protection.build_key_envelope()
    encoded = encode_without_writer(headers, initiator=access.choose_recorded_initiator(headers))
    checksum = encode_checksum_spec(checksum_kind, composite=checksum_composite)
    receipt = await propose(
        context,
        row,
        lambda current: commands.CreateUpload(
            bucket=bucket,
            key=key,
            bucket_epoch=protection.require_current(current).epoch,
            upload=upload,
            headers=add_writer(encoded, identify_writer(caller)),
            checksum=checksum,
            sealing=sealing,
        ),
        deadline=deadline,
    )
    return UploadInfo(
        upload_id=upload,
        bucket=bucket,
        key=key,
        initiated_unix_ms=stamp_ms(receipt.stamp),
        checksum_kind=checksum_kind,
        checksum_composite=checksum_composite,
        encryption=protection.encryption(),
        kms=headers.kms,
    )


async def put_part(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    upload_id: str,
    number: int,
    body: Body,
    *,
    encryption: Encryption | None = None,
    deadline: float,
) -> PartInfo:
    """Stores one part. The upload is looked up before any data is stored. See `Uploads.put_part` for the errors."""
    row, pending = await prepare_part_upload(context, caller, bucket, key, upload_id, number, deadline=deadline)
    await context.keys.prefetch_named_key(object_encryption(pending.sealing).named_key)
    unsealer = Unsealer(context.keys, row, key, pending.sealing, b"" if encryption is None else encryption.customer_key)
    part_encryption = _check_part_encryption(pending, encryption)
    await context.quotas.require_room_for_part(row, body.length or 0, deadline=deadline)
    salt = new_stream_salt() if pending.sealing else b""
    headers = decode_headers(pending.headers)
    packer = partial(unsealer.packer, choose_compression_level(row, headers), salt)
    target = Target(row, key, headers.storage_class)
    upload = Upload(context, target, packer, inline=False, short_blocks=True, deadline=deadline)
    body = with_checksum(context, body, parse_checksum_spec(pending.checksum)[0])
    stored = await upload.run(screen_part_body(context, pending, body))
    checksum, deadline = body.checksum(), upload.deadline
    staged = stored.staged or context.meta.random_id()

    def build_command(current: BucketRow) -> commands.PutPart:
        return commands.PutPart(
            bucket=bucket,
            key=key,
            bucket_epoch=current.epoch,
            upload=upload_id,
            number=number,
            size=stored.size,
            etag=stored.etag,
            checksum=checksum_text(checksum),
            staged=staged,
            blocks=tuple(stored.blocks),
            salt=salt,
            storage_class=headers.storage_class,
        )

    receipt = await upload.commit_or_discard(propose(context, row, build_command, deadline=deadline))
    if encryption is not None and encryption.customer_key and screen_new_object(context, bucket, key, headers):
        _, neighbors, _ = await _read_parts(
            context, bucket, key, upload_id, after=max(0, number - 2), limit=3, deadline=deadline
        )
        await screen_adjacent_parts(context, row, pending, neighbors, encryption.customer_key, deadline=deadline)
    return PartInfo(
        number=number,
        size=stored.size,
        etag=stored.etag,
        modified_unix_ms=stamp_ms(receipt.stamp),
        checksum=checksum,
        encryption=part_encryption,
        kms=headers.kms,
    )


def _check_part_encryption(upload: UploadRow, requested: Encryption | None) -> Encryption:
    """Returns the upload's encryption. Raises InvalidArgument if the part asks for another."""
    encryption = object_encryption(upload.sealing)
    if requested is not None and replace(requested, customer_key=b"") != encryption:
        raise InvalidArgument("objects.part_encryption", "a part must use the same encryption as its upload")
    return encryption


async def prepare_part_upload(
    context: Context, caller: Caller, bucket: str, key: str, upload_id: str, number: int, *, deadline: float
) -> tuple[BucketRow, UploadRow]:
    """Checks that the caller may upload this part, and returns the bucket and upload rows."""
    _check_part_number(number)
    context.gate.require_open()
    row = await authorize_part(context, caller, bucket, key, upload_id, deadline=deadline)
    require_region_can_serve(context, caller, row)
    upload = (await context.meta.read(GetUpload(bucket=bucket, key=key, upload=upload_id), deadline=deadline)).upload
    if upload is None:
        raise no_such_upload_error(bucket, key, upload_id)
    return row, upload


async def complete_upload(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    upload_id: str,
    parts: tuple[CompletedPart, ...],
    *,
    claim: Claim = NO_CLAIM,
    precondition: Precondition = NO_CONDITION,
    imported: commands.Imported | None = None,
    deadline: float,
) -> ObjectInfo:
    """Assembles the listed parts into an object. See `Uploads.complete_upload` for the errors."""
    row = await authorize_part(context, caller, bucket, key, upload_id, completes=True, deadline=deadline)
    majority = await begin_write(context, caller, row, key, blind=precondition == NO_CONDITION, deadline=deadline)
    try:
        pending, stored = await _read_all_parts(context, bucket, key, upload_id, deadline=deadline)
    except NotFound:
        return await replay_completion(context, row, key, upload_id, parts, precondition, majority, deadline=deadline)
    upload = upload_info(pending)
    if claim.customer_key or upload.checksum_kind is not None:  # as in S3, checksums need the key again
        check_customer_key(context.keys, row, key, pending.sealing, claim.customer_key)
    assembled = await run_in_steps(assemble_parts(upload, parts, stored, claim))
    chosen, headers = [stored[part.number] for part in assembled.chosen], decode_headers(pending.headers)
    await _check_content(context, row, pending, chosen, claim.customer_key, deadline=deadline)
    receipt = await propose_write(
        context,
        row,
        key,
        precondition,
        lambda current: commands.CompleteUpload(
            bucket=bucket,
            key=key,
            bucket_epoch=require_same_rules(row, current).epoch,
            upload=upload_id,
            parts=assembled.chosen,
            etag=assembled.etag,
            checksum=checksum_text(assembled.checksum),
            precondition=shard_precondition(precondition),
            versioning=current.versioning,
            lock=lock_for(context, current, key, headers),
            imported=imported,
        ),
        deadline=deadline,
    )
    await end_write(majority, receipt.version_id)
    return ObjectInfo(
        bucket=bucket,
        key=key,
        size=assembled.size,
        etag=assembled.etag,
        modified_unix_ms=stamp_ms(receipt.stamp),
        headers=headers,
        checksum=assembled.checksum,
        part_count=len(assembled.chosen),
        encryption=upload.encryption,
        version=version_name(receipt.version_id),
    )


async def _check_content(
    context: Context, row: BucketRow, upload: UploadRow, parts: list[PartRow], customer_key: bytes, *, deadline: float
) -> None:
    """Runs the bucket's validation rules and content screening on the object that the parts would form."""
    if (validator := await load_validator(context, row, deadline=deadline)) is not None:
        size = sum(part.size for part in parts)
        await validate_upload(context, validator, row, upload, size, parts[0].number, deadline=deadline)
    await screen_part_boundaries(context, row, upload, parts, customer_key, deadline=deadline)


def _check_part_number(number: int) -> None:
    if not 1 <= number <= commands.PARTS_MAX:
        raise InvalidArgument("objects.invalid_part", f"the part number must be between 1 and {commands.PARTS_MAX}")


async def abort_upload(
    context: Context, caller: Caller, bucket: str, key: str, upload_id: str, *, deadline: float
) -> None:
    """Discards an incomplete upload. Raises NotFound objects.no_such_upload."""
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    if access.rules is not None:
        row = (await context.meta.read(GetUpload(bucket=bucket, key=key, upload=upload_id), deadline=deadline)).upload
        access.authorize_upload(Action.ABORT_MULTIPART_UPLOAD, key, row)
    await context.meta.keyed(commands.AbortUpload(bucket=bucket, key=key, upload=upload_id), deadline=deadline)


async def list_parts(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    upload_id: str,
    *,
    after: int = 0,
    limit: int = PARTS_PER_LOOK,
    customer_key: bytes = b"",
    deadline: float,
) -> PartPage:
    """Returns one page of an upload's parts. Raises NotFound objects.no_such_upload."""
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    try:
        upload, rows, truncated = await _read_parts(
            context, bucket, key, upload_id, after=after, limit=min(limit, PARTS_PER_LOOK), deadline=deadline
        )
    except NotFound:
        access.authorize_upload(Action.LIST_MULTIPART_UPLOAD_PARTS, key, None)
        raise
    access.authorize_upload(Action.LIST_MULTIPART_UPLOAD_PARTS, key, upload)
    if customer_key:
        check_customer_key(context.keys, access.row, key, upload.sealing, customer_key)
    owner = access.owner_of(decode_headers(upload.headers))
    return PartPage(upload=upload_info(upload, owner), parts=tuple(map(build_part_info, rows)), truncated=truncated)


async def _read_all_parts(
    context: Context, bucket: str, key: str, upload_id: str, *, deadline: float
) -> tuple[UploadRow, dict[int, PartRow]]:
    parts: dict[int, PartRow] = {}
    after = 0
    while True:
        upload, rows, truncated = await _read_parts(
            context, bucket, key, upload_id, after=after, limit=PARTS_PER_LOOK, deadline=deadline
        )
        parts.update((row.number, row) for row in rows)
        if not truncated or not rows:
            return upload, parts
        after = rows[-1].number


async def _read_parts(
    context: Context, bucket: str, key: str, upload_id: str, *, after: int, limit: int, deadline: float
) -> tuple[UploadRow, tuple[PartRow, ...], bool]:
    query = ListParts(bucket=bucket, key=key, upload=upload_id, after=after, limit=limit)
    answer = await context.meta.read(query, deadline=deadline)
    if answer.upload is None:
        raise no_such_upload_error(bucket, key, upload_id)
    return answer.upload, answer.parts, answer.truncated
