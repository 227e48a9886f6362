"""Resolves a conflict between two regions' writes, as an operator or the bucket's strategy has decided.

Each resolution is committed to the shard with a single CloseConflict command.
"""

from dataclasses import replace

import structlog

from dwd.base.conflict_keys import conflict_suffix
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.regions import FederationConfig
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict, ConflictRecord, Keep, MergedObject
from dwd.meta.core.shard.replication.conflict_resolution import make_changed_error
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.at_rest import choose_protection, encryption_context, object_encryption
from dwd.objects.bodies import GivenBody
from dwd.objects.content_checks import with_validation
from dwd.objects.context import Context, lock_for
from dwd.objects.core.headers import DEFAULT, decode_headers, encode_headers
from dwd.objects.core.names import NEW_KEY
from dwd.objects.encryption import NOT_ENCRYPTED
from dwd.objects.upload import Target, Upload
from dwd.objects.values import ObjectHeaders, inherit_headers
from dwd.regions.conflicts.inbox import create_decryptor, format_conflict_id
from dwd.regions.conflicts.strategies import find_origin_region
from dwd.runtime.observability.metrics import Audience, counter

_RESOLVED = counter(
    "dwd.conflicts.resolved",
    "Conflicts resolved, by the version kept",
    "{conflict}",
    labels=("kept",),
    needed_by=Audience.OWNERS,
)
_log = structlog.get_logger("dwd.conflicts")


def default_conflict_suffix(record: ConflictRecord, charter: FederationConfig) -> str:
    """Returns the default key suffix for the losing version. It is unique among the key's conflicts."""
    return conflict_suffix(find_origin_region(record.loser, charter).name, record.loser.dot)


@frozen
class OpenConflict:
    """An unresolved conflict, with one method for each way to resolve it.

    `record` is the conflict as it was read, and `who` names the operator or strategy that resolves it. Every method
    raises the errors of the CloseConflict command.
    """

    context: Context
    row: BucketRow
    record: ConflictRecord
    who: str
    automatic: bool = False

    async def keep_one(self, keep: Keep, *, deadline: float) -> None:
        """Keeps either the current version or the losing version, and drops the other."""
        await self._commit_resolution(self._build_command(keep), deadline)

    async def keep_both(self, suffix: str, *, deadline: float) -> None:
        """Keeps both versions by moving the losing version to its object key plus `suffix`.

        No data block is copied. Only the wrapped encryption key and any data stored in the metadata row are
        re-encrypted, because their encryption is bound to the object key.
        """
        meta, bucket, loser = self.context.meta, self.row.name, self.record.loser_row
        key = loser.key + suffix
        NEW_KEY.check(key)
        if meta.view.group_of(bucket, key) != meta.view.group_of(bucket, loser.key):
            raise InvalidArgument(
                "geo.conflict_other_shard",
                "the key with that suffix belongs to another shard",
                hint="choose another --suffix, or save the conflicting version with `dwctl geo conflict get`",
            )
        sealing = create_decryptor(self.context, self.row, loser).build_copy_envelope(key)
        query = GetObject(bucket=bucket, key=loser.key, version=loser.version, limit=1)
        inline = (await meta.read(query, deadline=deadline)).inline
        if inline is not None:
            sealer = self.context.keys.bucket(self.row).inline
            inline = sealer.seal(
                sealer.open(inline, context=encryption_context(bucket, loser.key)),
                context=encryption_context(bucket, key),
            )
        await self._commit_resolution(
            replace(self._build_command(Keep.BOTH, suffix=suffix), inline=inline, sealing=sealing), deadline
        )

    async def keep_merged(self, data: bytes, like: ObjectRow, *, deadline: float) -> None:
        """Replaces both versions with `data`, which must fit in one block.

        The new object takes its headers and encryption from the row `like`.
        """
        context, row, key = self.context, self.row, self.record.key
        original, encryption = decode_headers(like.headers), object_encryption(like.sealing)
        headers = replace(inherit_headers(original), access=original.access, kms=original.kms)
        body = await with_validation(context, row, key, headers, GivenBody(data), deadline=deadline)
        protection = choose_protection(
            context.keys, row, key, None if encryption == NOT_ENCRYPTED else encryption, headers
        )
        upload = Upload(context, Target(row, key), protection.packer, deadline=deadline)
        stored = await upload.run(body)
        inline, sealing = protection.seal(stored.inline)
        (block,) = stored.blocks or (None,)
        merged = MergedObject(size=stored.size, etag=stored.etag, headers=encode_headers(headers), block=block)
        command = replace(
            self._build_command(Keep.MERGED, headers=headers), merged=merged, inline=inline, sealing=sealing
        )
        await upload.commit_or_discard(self._commit_resolution(command, deadline))

    def _build_command(self, keep: Keep, *, suffix: str = "", headers: ObjectHeaders | None = None) -> CloseConflict:
        """Builds the CloseConflict command.

        The object lock is derived from the tags in `headers`, which default to the losing version's headers.
        """
        tags = (headers or decode_headers(self.record.loser_row.headers)).tags
        return CloseConflict(
            bucket=self.row.name,
            key=self.record.key,
            bucket_epoch=self.row.epoch,
            versioning=self.row.versioning,
            dot=self.record.loser.dot,
            seen=self.record.current_stamp,
            keep=keep,
            suffix=suffix,
            who=self.who,
            automatic=self.automatic,
            lock=lock_for(self.context, self.row, self.record.key + suffix, replace(DEFAULT, tags=tags)),
        )

    async def _commit_resolution(self, command: CloseConflict, deadline: float) -> Receipt:
        room = await self.context.quotas.compute_shard_limit(self.row, command.key, resolving=True, deadline=deadline)
        try:
            receipt = await self.context.meta.keyed(replace(command, room=room), deadline=deadline)
        except Conflict as error:
            if error.code == "meta.bucket_stale":
                raise make_changed_error() from error
            raise
        resolution = command.keep.name.lower()
        _RESOLVED.add(kept=resolution)
        _log.info(
            "conflict resolved",
            bucket=command.bucket,
            object=command.key,
            id=format_conflict_id(command.dot),
            kept=resolution,
            who=self.who,
        )
        return receipt
