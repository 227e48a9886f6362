"""The Conflicts service, which lists and resolves conflicts between writes to one key in different regions.

An operator resolves a single conflict, or sets the strategy by which a bucket resolves its conflicts.
"""

import re
from collections.abc import AsyncIterator
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.objects import stream_object
from dwd.api.plugins.access import CONTENTS
from dwd.base.crdt.register import Register
from dwd.base.crdt.resolutions import origin_of
from dwd.base.errors import DwError, InvalidArgument, InvariantViolation, NotFound
from dwd.base.ids import stamp_ms
from dwd.base.regions import Federation, FederationConfig
from dwd.base.replication import REPLICATION, Strategy, encode_replication
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.conflict_commands import ConflictRecord, ConflictsPage, Keep
from dwd.meta.core.shard.replication.conflict_resolution import make_changed_error
from dwd.meta.core.shard.rows import ObjectRow
from dwd.net.rpc.guard import peer_of
from dwd.objects.at_rest import object_encryption
from dwd.objects.context import collect_yielding, read_current_bucket
from dwd.objects.core.checksums import unwrap_checksum
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import KEY
from dwd.objects.documents import store_document
from dwd.pb.admin.v1 import admin_pb2, conflicts_pb2_grpc
from dwd.pb.admin.v1 import conflicts_pb2 as pb
from dwd.regions.conflicts import inbox
from dwd.regions.conflicts.hook import Webhooks, merge_with_hook, missing_hook_error
from dwd.regions.conflicts.inbox import parse_conflict_id
from dwd.regions.conflicts.resolution import OpenConflict, default_conflict_suffix
from dwd.regions.conflicts.strategies import (
    explain_merge_obstacle,
    find_origin_region,
    plan_resolution,
    resolver_region,
)

PREVIEW_BYTES = 1_024
KEEP_DAYS_MAX = 3_650
_CHOICES = {keep.name.lower(): keep for keep in Keep}
_HOOK = re.compile(r"[\w.~/-]{0,256}", re.ASCII)


class ConflictsServicer(Servicer, conflicts_pb2_grpc.ConflictsServicer):
    async def CountConflicts(self, request: pb.CountConflictsRequest, context: Context) -> pb.CountConflictsReply:
        meta, deadline = self._context.meta, self._context.deadline()
        await self._context.regions.paxos.read_federation(deadline=deadline)
        reply = pb.CountConflictsReply()
        for count in await inbox.read_conflict_counts(meta, deadline=deadline):
            strategy = meta.view.replication(count.bucket).strategy
            reply.buckets.add(bucket=count.bucket, open=count.records, bytes=count.bytes, strategy=strategy.value)
        return reply

    async def ListConflicts(self, request: pb.ListConflictsRequest, context: Context) -> pb.ListConflictsReply:
        federation, row = await self._read_bucket(request.bucket)
        config, (after_id, _, after_key) = federation.charter, request.after.partition(":")
        if request.region not in {"", *(region.name for region in config.regions)}:
            config.region_by_name(request.region)  # raises; the losers of removed regions can still be listed
        query = ConflictsPage(
            bucket=row.name,
            prefix=request.prefix,
            after_key=after_key,
            after_dot=inbox.parse_conflict_id(after_id or "0"),
        )
        page = await inbox.read_conflicts_page(self._context.meta, query, deadline=self._context.deadline())
        infos = await collect_yielding(self._describe_conflict(row, record, config) for record in page.records)
        return pb.ListConflictsReply(
            conflicts=[info for info in infos if request.region in {"", info.loser.region}],
            next_after=f"{infos[-1].id}:{infos[-1].key}" if page.more else "",
        )

    async def ShowConflict(self, request: pb.ShowConflictRequest, context: Context) -> pb.ConflictInfo:
        federation, row = await self._read_bucket(request.bucket)
        record = await self._find_conflict(row, request.key, request.id)
        info = self._describe_conflict(row, record, federation.charter)
        for described, side in ((info.current, record.current_object), (info.loser, record.loser_row)):
            if self._context.role_of(peer_of(context)) not in CONTENTS:
                described.no_preview = "your role is not allowed to read objects"
            elif side is not None:
                described.preview, described.no_preview = await self._read_preview(row, side)
        return info

    async def GetConflictSide(
        self, request: pb.GetConflictSideRequest, context: Context
    ) -> AsyncIterator[admin_pb2.GetObjectReply]:
        """Streams the content of the current or the conflicting version."""
        _, row = await self._read_bucket(request.bucket)
        record = await self._find_conflict(row, request.key, request.id)
        side = record.current_object if request.current else record.loser_row
        if side is None:
            raise NotFound(
                "objects.no_such_key", "the current side is a deletion", hint="only the conflicting version has content"
            )
        objects, deadline = self._context.regions.objects, self._context.deadline()
        async for reply in stream_object(
            await inbox.open_conflict_version(objects, row, side, side.size, deadline=deadline)
        ):
            if reply.HasField("head") and not request.current:  # a record's row has its name in place of a time
                reply.head.modified_unix_ms = stamp_ms(origin_of(record.loser))
            yield reply

    async def ResolveConflict(self, request: pb.ResolveConflictRequest, context: Context) -> pb.ConflictOutcome:
        federation, row = await self._read_bucket(request.bucket)
        record, deadline = await self._find_conflict(row, request.key, request.id), self._context.deadline()
        case = OpenConflict(context=self._context.regions.objects, row=row, record=record, who=peer_of(context).name)
        new_key = await resolve(case, federation, request, self._context.regions.webhooks, deadline=deadline)
        return pb.ConflictOutcome(
            key=record.key,
            id=inbox.format_conflict_id(record.loser.dot),
            kept=request.keep,
            new_key=new_key,
            who=case.who,
            decided_unix_ms=self._context.clock.unix_ms(),
            loser_region=find_origin_region(record.loser, federation.charter).name,
            current_region=""
            if record.current is None
            else find_origin_region(record.current, federation.charter).name,
        )

    async def ListConflictDecisions(
        self, request: pb.ListConflictDecisionsRequest, context: Context
    ) -> pb.ListConflictDecisionsReply:
        federation, row = await self._read_bucket(request.bucket)
        names = {region.number: region.name for region in federation.charter.regions}
        reply = pb.ListConflictDecisionsReply()
        for decision in await inbox.read_decisions(self._context.meta, row.name, deadline=self._context.deadline()):
            reply.decisions.add(
                key=decision.key,
                id=inbox.format_conflict_id(decision.dot),
                kept=decision.keep.name.lower(),
                new_key=decision.key + decision.suffix if decision.suffix else "",
                who=decision.who,
                decided_unix_ms=stamp_ms(decision.decided),
                loser_region=names.get(decision.loser_region, ""),
                current_region=names.get(decision.current_region, ""),
            )
        return reply

    async def GetConflictStrategy(
        self, request: pb.GetConflictStrategyRequest, context: Context
    ) -> pb.ConflictStrategy:
        return self._describe_strategy(*await self._read_bucket(request.bucket))

    async def SetConflictStrategy(
        self, request: pb.SetConflictStrategyRequest, context: Context
    ) -> pb.ConflictStrategy:
        federation, row = await self._read_bucket(request.bucket)
        await set_strategy(
            self._context, row.name, name=request.strategy, hook=request.hook, keep_days=request.keep_days
        )
        return self._describe_strategy(federation, row)

    async def _read_bucket(self, name: str) -> tuple[Federation, BucketRow]:
        regions, deadline = self._context.regions, self._context.deadline()
        federation = await regions.paxos.read_federation(deadline=deadline)
        return federation, await read_current_bucket(regions.objects, name, deadline=deadline)

    async def _find_conflict(self, row: BucketRow, key: str, conflict_id: str) -> ConflictRecord:
        KEY.check(key)
        dot = inbox.parse_conflict_id(conflict_id) if conflict_id else None
        return await inbox.find_conflict(self._context.meta, row.name, key, dot, deadline=self._context.deadline())

    async def _read_preview(self, row: BucketRow, side: ObjectRow) -> tuple[bytes, str]:
        """Returns the first bytes of a version in the conflict, or why they cannot be read."""
        objects, deadline = self._context.regions.objects, self._context.deadline()
        try:
            return await inbox.read_conflict_version(objects, row, side, PREVIEW_BYTES, deadline=deadline), ""
        except InvariantViolation:
            raise
        except DwError as error:
            return b"", error.message

    def _describe_strategy(self, federation: Federation, row: BucketRow) -> pb.ConflictStrategy:
        settings = self._context.meta.view.replication(row.name)
        arbiter = resolver_region(federation.charter, settings)
        return pb.ConflictStrategy(
            bucket=row.name,
            strategy=settings.strategy.value,
            hook=settings.hook,
            keep_days=settings.conflict_keep_days,
            arbiter="" if arbiter is None else arbiter.name,
        )

    def _describe_conflict(self, row: BucketRow, record: ConflictRecord, config: FederationConfig) -> pb.ConflictInfo:
        plan = plan_resolution(record, self._context.meta.view.replication(row.name), config, row.versioning)
        current = _describe_side(record.current, record.current_object, config)
        conflicting = _describe_side(record.loser, record.loser_row, config)
        return pb.ConflictInfo(
            key=record.key,
            id=inbox.format_conflict_id(record.loser.dot),
            seen=inbox.format_conflict_id(record.current_stamp),
            current=current,
            loser=conflicting,
            differing=sorted({name for name, _ in set(current.metadata.items()) ^ set(conflicting.metadata.items())}),
            outlook=plan.words,
            expires_unix_ms=plan.due_unix_ms,
            overtaken=record.is_overtaken or record.has_later_version,
        )


async def resolve(
    case: OpenConflict,
    federation: Federation,
    choice: pb.ResolveConflictRequest,
    webhooks: Webhooks,
    *,
    deadline: float,
) -> str:
    """Resolves a conflict as chosen. Returns the conflicting version's new key if both versions are kept.

    Raises InvalidArgument, Unavailable and the errors of `OpenConflict`.
    """
    keep = _CHOICES.get(choice.keep)
    if keep is None or (choice.suffix and keep is not Keep.BOTH):
        raise InvalidArgument(
            "geo.conflict_choice",
            "the choice must be current, `loser`, both or merged; a suffix is valid only with both",
        )
    if not _HOOK.fullmatch(choice.hook) or (choice.hook and keep is not Keep.MERGED):
        raise InvalidArgument(
            "geo.conflict_choice", "a hook is valid only with merged, and must be REMOTE or REMOTE/PATH"
        )
    case.context.gate.require_open()
    if keep is Keep.BOTH:
        suffix = choice.suffix or default_conflict_suffix(case.record, federation.charter)
        await case.keep_both(suffix, deadline=deadline)
        return case.record.key + suffix
    if parse_conflict_id(choice.seen) != case.record.current_stamp:
        raise make_changed_error()
    if keep is not Keep.MERGED:
        await case.keep_one(keep, deadline=deadline)
    elif obstacle := explain_merge_obstacle(case.record):
        raise InvalidArgument(
            "geo.conflict_choice", f"cannot merge the conflict: {obstacle}", hint="keep one version, or both"
        )
    else:
        hook = choice.hook or case.context.meta.view.replication(case.row.name).hook
        await merge_with_hook(webhooks, hook, case, federation.charter, deadline=deadline)
    return ""


async def set_strategy(context: AdminContext, bucket: str, *, name: str, hook: str, keep_days: int) -> None:
    """Updates a bucket's conflict strategy with the non-empty arguments.

    Raises InvalidArgument or NotFound geo.hook_missing.
    """
    before = context.meta.view.replication(bucket)
    if name and name not in tuple(Strategy):
        raise InvalidArgument("geo.strategy", f"the strategy must be one of {', '.join(Strategy)}")
    if keep_days > KEEP_DAYS_MAX:
        raise InvalidArgument("geo.strategy", f"conflicting versions can be kept for at most {KEEP_DAYS_MAX} days")
    strategy = Strategy(name or before.strategy)
    if not _HOOK.fullmatch(hook) or (hook and strategy is not Strategy.MERGE):
        raise InvalidArgument(
            "geo.strategy", "a hook is valid only with the merge strategy, and must be REMOTE or REMOTE/PATH"
        )
    if strategy is Strategy.MERGE:
        hook = hook or before.hook
        remote = context.meta.view.remote(hook.partition("/")[0])
        if remote is None or not remote.endpoint:
            raise missing_hook_error(hook)
    after = replace(before, strategy=strategy, hook=hook, conflict_keep_days=keep_days or before.conflict_keep_days)
    await store_document(
        context.regions.objects, bucket, REPLICATION, encode_replication(after), deadline=context.deadline()
    )


def _describe_side(register: Register | None, row: ObjectRow | None, config: FederationConfig) -> pb.ConflictSide:
    side = pb.ConflictSide(deleted=True)
    if row is not None:
        side = pb.ConflictSide(
            size=row.size, etag=row.etag, checksum=unwrap_checksum(row.checksum), metadata=_collect_metadata(row)
        )
    if register is not None:
        side.region, side.written_unix_ms = find_origin_region(register, config).name, stamp_ms(origin_of(register))
    return side


def _collect_metadata(row: ObjectRow) -> dict[str, str]:
    headers, encryption = decode_headers(row.headers), object_encryption(row.sealing)
    unusual = {"storage-class": headers.storage_class, "access": headers.access, "named-key": encryption.named_key}
    return {
        "content-type": headers.content_type,
        "encryption": encryption.mode.name.lower().replace("_", "-"),
        **headers.system,
        **{name: value for name, value in unusual.items() if value},
        **{f"x-amz-meta-{name}": value for name, value in headers.user.items()},
        **{f"tag:{name}": value for name, value in headers.tags.items()},
    }
