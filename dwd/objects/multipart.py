"""Multipart uploads: parts are block lists of their own; completing flips a pointer.

Etags as AWS makes them: MD5 of a part; of the whole, MD5 of the parts' raw MD5s, then "-" and their number.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from dwd.base import upload_ids
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import stamp_ms
from dwd.base.versions import CURRENT, is_draft
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.queries import FindCompleted, GetUpload, ListParts
from dwd.meta.core.shard.rows import PartRow, UploadRow
from dwd.net.keys.data_keys import new_stream_salt
from dwd.objects.access.acl import AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import NOT_CREATING
from dwd.objects.at_rest import Unsealer, check_customer_key, object_encryption, packing_level, protect
from dwd.objects.authorisation import visit
from dwd.objects.checksum_support import require_storable, storable, with_checksum, without_unstorable
from dwd.objects.completion import complete
from dwd.objects.consistency import begin_write, end_write, require_served
from dwd.objects.content_checks import require_same_rules, validate_upload, validator_for
from dwd.objects.context import Context, lock_for, propose
from dwd.objects.core.checksums import checksum_text, composite_etag, parse_checksum, parse_wanted, wanted_text
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import NEW_KEY, version_name
from dwd.objects.encryption import Encryption
from dwd.objects.listing import upload_info
from dwd.objects.new_objects import admit
from dwd.objects.part_access import authorize_part
from dwd.objects.put import kept_headers, shard_precondition
from dwd.objects.regions_port import Majority, plugged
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
from dwd.objects.write_screen import is_screened, screen_edges, screen_neighbours, screened_part
from dwd.runtime.turns import in_turns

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
    """Begin an upload; what is never completed is collected after the abandonment time. Raises InvalidArgument for a
    key S3 does not allow.
    """
    NEW_KEY.check(key)
    at = await visit(context, caller, bucket, deadline=deadline)
    row, headers = at.row, await admit(context, at, key, headers, acl, encryption, said=NOT_CREATING, deadline=deadline)
    require_served(context, caller, row)
    judge = await validator_for(context, row, deadline=deadline)
    if judge is not None:
        judge.admit_upload(key, headers, encryption)
    is_screened(context, bucket, key, headers)
    digits = f"{context.meta.random_id():016x}{context.meta.random_id():016x}"
    upload = upload_ids.upload_id(digits, context.meta.view.federation())
    protection = protect(context.keys, row, key, encryption, headers)
    sealing = protection.sealing()
    encoded = kept_headers(context, headers, initiator=at.initiator(headers))
    require_storable(context, checksum_kind)
    wanted = wanted_text(checksum_kind, composite=checksum_composite)
    receipt = await propose(
        context,
        row,
        lambda now: commands.CreateUpload(
            bucket=bucket,
            key=key,
            bucket_epoch=protection.require_current(now).epoch,
            upload=upload,
            headers=encoded,
            checksum=wanted,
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
    """Raises NotFound objects.no_such_upload before any byte is stored, InvalidArgument objects.invalid_part,
    objects.part_encryption; as Unsealer does where the customer's key is wanted; as `Quotas.admit_part` does.
    """
    row, begun = await upload_for_part(context, caller, bucket, key, upload_id, number, deadline=deadline)
    await context.keys.load(object_encryption(begun.sealing).named_key)
    unsealer = Unsealer(context.keys, row, key, begun.sealing, b"" if encryption is None else encryption.customer_key)
    sealed_as = _part_encryption(begun, encryption)
    await context.quotas.admit_part(row, body.length or 0, deadline=deadline)
    salt = new_stream_salt() if begun.sealing else b""
    said = decode_headers(begun.headers)
    packer, target = partial(unsealer.packer, packing_level(row, said), salt), Target(row, key, said.storage_class)
    upload = Upload(context, target, packer, inline=False, short_blocks=True, deadline=deadline)
    body = with_checksum(context, body, parse_wanted(begun.checksum)[0])
    stored = await upload.run(screened_part(context, begun, body))
    checksum, deadline = storable(context, body.checksum()), upload.deadline
    staged = stored.staged or context.meta.random_id()

    def command(now: BucketRow) -> commands.PutPart:
        return commands.PutPart(
            bucket=bucket,
            key=key,
            bucket_epoch=now.epoch,
            upload=upload_id,
            number=number,
            size=stored.size,
            etag=stored.etag,
            checksum=checksum_text(checksum),
            staged=staged,
            blocks=tuple(stored.blocks),
            salt=salt,
            storage_class=said.storage_class,
        )

    receipt = await upload.named_by(propose(context, row, command, deadline=deadline))
    if encryption is not None and encryption.customer_key and is_screened(context, bucket, key, said):
        _, near, _ = await _part_page(
            context, bucket, key, upload_id, after=max(0, number - 2), limit=3, deadline=deadline
        )
        await screen_neighbours(context, row, begun, near, encryption.customer_key, deadline=deadline)
    return PartInfo(
        number=number,
        size=stored.size,
        etag=stored.etag,
        modified_unix_ms=stamp_ms(receipt.stamp),
        checksum=checksum,
        encryption=sealed_as,
        kms=said.kms,
    )


def _part_encryption(upload: UploadRow, wanted: Encryption | None) -> Encryption:
    """Returns the upload's encryption. Raises InvalidArgument if the part asks for another."""
    sealed_as = object_encryption(upload.sealing)
    if wanted is not None and replace(wanted, customer_key=b"") != sealed_as:
        raise InvalidArgument("objects.part_encryption", "a part must use the same encryption as its upload")
    return sealed_as


async def upload_for_part(
    context: Context, caller: Caller, bucket: str, key: str, upload_id: str, number: int, *, deadline: float
) -> tuple[BucketRow, UploadRow]:
    """Returns the bucket and the upload, if the caller may give it a part of that number."""
    _check_part_number(number)
    context.gate.require_open()
    row = await authorize_part(context, caller, bucket, key, upload_id, deadline=deadline)
    require_served(context, caller, row)
    begun, _, _ = await _part_page(
        context, bucket, key, upload_id, after=commands.PARTS_MAX, limit=1, deadline=deadline
    )
    return row, begun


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
    """Raises InvalidArgument objects.invalid_part, objects.invalid_part_order, objects.part_too_small, and where the
    claim does not hold; NotFound objects.no_such_upload; Conflict objects.precondition_failed.
    """
    row = await authorize_part(context, caller, bucket, key, upload_id, completes=True, deadline=deadline)
    majority = await begin_write(context, caller, row, key, blind=precondition == NO_CONDITION, deadline=deadline)
    try:
        begun, stored = await _all_parts(context, bucket, key, upload_id, deadline=deadline)
    except NotFound:
        return await _completed_before(context, row, key, upload_id, parts, precondition, majority, deadline=deadline)
    upload = upload_info(begun)
    if claim.customer_key or upload.checksum_kind is not None:  # as S3 has it: checksums want the key once more
        check_customer_key(context.keys, row, key, begun.sealing, claim.customer_key)
    parts, claim = without_unstorable(context, parts, claim)
    made = await in_turns(complete(upload, parts, stored, claim))
    chosen, headers = [stored[one.number] for one in made.chosen], decode_headers(begun.headers)
    await _check_content(context, row, begun, chosen, claim.customer_key, deadline=deadline)
    receipt = await propose(
        context,
        row,
        lambda now: commands.CompleteUpload(
            bucket=bucket,
            key=key,
            bucket_epoch=require_same_rules(row, now).epoch,
            upload=upload_id,
            parts=made.chosen,
            etag=made.etag,
            checksum=checksum_text(made.checksum),
            precondition=shard_precondition(precondition),
            versioning=now.versioning,
            lock=lock_for(context, now, key, headers),
            imported=imported,
        ),
        deadline=deadline,
    )
    await end_write(majority, receipt.count)
    return ObjectInfo(
        bucket=bucket,
        key=key,
        size=made.size,
        etag=made.etag,
        modified_unix_ms=stamp_ms(receipt.stamp),
        headers=headers,
        checksum=made.checksum,
        part_count=len(made.chosen),
        encryption=upload.encryption,
        version=version_name(receipt.count),
    )


async def _check_content(
    context: Context, row: BucketRow, upload: UploadRow, parts: list[PartRow], customer_key: bytes, *, deadline: float
) -> None:
    """Applies the bucket's rules and screening to the object that the parts would make."""
    if (judge := await validator_for(context, row, deadline=deadline)) is not None:
        size = sum(part.size for part in parts)
        await validate_upload(context, judge, row, upload, size, parts[0].number, deadline=deadline)
    await screen_edges(context, row, upload, parts, customer_key, deadline=deadline)


async def _completed_before(
    context: Context,
    row: BucketRow,
    key: str,
    upload_id: str,
    parts: tuple[CompletedPart, ...],
    precondition: Precondition,
    majority: Majority | None,
    *,
    deadline: float,
) -> ObjectInfo:
    """What the upload became, for a client that asks again. Raises NotFound objects.no_such_upload."""
    bucket = row.name
    answer = await context.meta.read(FindCompleted(bucket=bucket, key=key, upload=upload_id), deadline=deadline)
    found = answer.completed
    if found is None or found.etag != composite_etag([part.etag for part in parts]):
        raise _no_such_upload(bucket, key, upload_id)
    if is_draft(found.version):
        pact, writes = context.meta.view.pact(bucket), plugged(context.regions.strong_writes)
        if pact is None:
            raise _no_such_upload(bucket, key, upload_id)
        await writes.resume(pact, row, key, found.version, shard_precondition(precondition), deadline=deadline)
        found = replace(found, version=CURRENT)
    await end_write(majority, found.version)
    context.gate.require_lease()
    return ObjectInfo(
        bucket=bucket,
        key=key,
        size=found.size,
        etag=found.etag,
        modified_unix_ms=stamp_ms(found.stamp),
        headers=ObjectHeaders(),
        checksum=parse_checksum(found.checksum),
        part_count=len(parts),
        version=version_name(found.version),
    )


def _check_part_number(number: int) -> None:
    if not 1 <= number <= commands.PARTS_MAX:
        raise InvalidArgument("objects.invalid_part", f"the part number must be between 1 and {commands.PARTS_MAX}")


def _no_such_upload(bucket: str, key: str, upload_id: str) -> NotFound:
    return NotFound("objects.no_such_upload", f"upload {upload_id[:64]!r} of {bucket}/{key} not found")


async def abort_upload(
    context: Context, caller: Caller, bucket: str, key: str, upload_id: str, *, deadline: float
) -> None:
    """Raises NotFound objects.no_such_upload."""
    at = await visit(context, caller, bucket, deadline=deadline)
    if at.rules is not None:
        found = (await context.meta.read(GetUpload(bucket=bucket, key=key, upload=upload_id), deadline=deadline)).upload
        at.require_upload(Action.ABORT_MULTIPART_UPLOAD, key, found)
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
    """Raises NotFound objects.no_such_upload."""
    at = await visit(context, caller, bucket, deadline=deadline)
    try:
        upload, rows, truncated = await _part_page(
            context, bucket, key, upload_id, after=after, limit=min(limit, PARTS_PER_LOOK), deadline=deadline
        )
    except NotFound:
        at.require_upload(Action.LIST_MULTIPART_UPLOAD_PARTS, key, None)
        raise
    at.require_upload(Action.LIST_MULTIPART_UPLOAD_PARTS, key, upload)
    if customer_key:
        check_customer_key(context.keys, at.row, key, upload.sealing, customer_key)
    owner = at.owner_of(decode_headers(upload.headers))
    return PartPage(
        upload=upload_info(upload, owner), parts=tuple(_part_info(row) for row in rows), truncated=truncated
    )


async def _all_parts(
    context: Context, bucket: str, key: str, upload_id: str, *, deadline: float
) -> tuple[UploadRow, dict[int, PartRow]]:
    found: dict[int, PartRow] = {}
    after = 0
    while True:
        upload, rows, truncated = await _part_page(
            context, bucket, key, upload_id, after=after, limit=PARTS_PER_LOOK, deadline=deadline
        )
        found.update((row.number, row) for row in rows)
        if not truncated or not rows:
            return upload, found
        after = rows[-1].number


async def _part_page(
    context: Context, bucket: str, key: str, upload_id: str, *, after: int, limit: int, deadline: float
) -> tuple[UploadRow, tuple[PartRow, ...], bool]:
    query = ListParts(bucket=bucket, key=key, upload=upload_id, after=after, limit=limit)
    answer = await context.meta.read(query, deadline=deadline)
    if answer.upload is None:
        raise _no_such_upload(bucket, key, upload_id)
    return answer.upload, answer.parts, answer.truncated


def _part_info(row: PartRow) -> PartInfo:
    return PartInfo(
        number=row.number,
        size=row.size,
        etag=row.etag,
        modified_unix_ms=stamp_ms(row.modified),
        checksum=parse_checksum(row.checksum),
    )
