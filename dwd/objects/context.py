"""Provides the dependencies that object operations share, and helpers to look up buckets and commit metadata."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Executor
from dataclasses import dataclass, field, replace
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.base.header_format import EDITS_SEARCH_BYTES
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.notifications import KIND, RequestOrigin
from dwd.base.policy import Policy
from dwd.base.regions import RegionState
from dwd.base.versions import LATEST, UNLOCKED, Lock
from dwd.base.work import collect
from dwd.blocks.pins.registry import PinRegistry
from dwd.blocks.placement.goals import GOAL, with_goal
from dwd.blocks.placement.policies import class_policy
from dwd.blocks.ports import BlockStore
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.idempotency import Once
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import (
    CompleteUpload,
    CopyInsideShard,
    KeyedCommand,
    PutObject,
    PutPart,
    RestoreVersion,
    StageBlocks,
)
from dwd.meta.core.shard.queries import ObjectAnswer
from dwd.meta.core.shard.rows import ObjectRow
from dwd.net.middleware.current import get_writing_request
from dwd.objects.access_rules import Rules
from dwd.objects.at_rest import ObjectKeys, bucket_encryption, object_encryption
from dwd.objects.class_retention import extend_retention, retention_classes
from dwd.objects.core.checksums import parse_checksum
from dwd.objects.core.content_validator import ContentValidator
from dwd.objects.core.edits import UNEDITED, read_tag_history
from dwd.objects.core.headers import DEFAULT, decode_headers, decode_if_extended, decode_import_origin
from dwd.objects.core.names import version_name
from dwd.objects.core.object_lock import choose_version_lock, decode_rule
from dwd.objects.memory_budgets import MemoryBudgets
from dwd.objects.put_batcher import PutBatcher
from dwd.objects.quotas import Quotas
from dwd.objects.region_gate import RegionGate
from dwd.objects.regions_port import Change, RegionPorts, require_port
from dwd.objects.restores_port import RestoresSocket, find_restores
from dwd.objects.screen_port import Screen
from dwd.objects.values import BucketInfo, ObjectHeaders, ObjectInfo, ReplicationStatus
from dwd.runtime.tasks import Tasks
from dwd.runtime.turns import run_in_steps

KEPT_MAX = 256
DOCUMENTS_AT_ONCE = 4
"""The most objects validated against a JSON schema at once. A parsed document takes ten times its size in memory."""
BUCKET_LOOKS_MAX = 3
ROWS_A_PIECE = 32
"""The number of listing rows converted between yields to the event loop.

This many rows take a few milliseconds if each has hundreds of headers.
"""
_UNDER_QUOTA = (PutObject, CopyInsideShard, CompleteUpload)
ANONYMOUS = "Anonymous"
REQUEST_ID_CHARACTERS_MAX = 128


@dataclass(slots=True)
class ValidatorCache:
    """The content validators of one node."""

    documents: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(DOCUMENTS_AT_ONCE))
    _known: dict[tuple[str, Stamp], ContentValidator] = field(default_factory=dict)

    def get(self, bucket: str, changed: Stamp) -> ContentValidator | None:
        return self._known.get((bucket, changed))

    def keep(self, bucket: str, changed: Stamp, judge: ContentValidator) -> None:
        """Caches the validator for the bucket's rules as of the time `changed`. A full cache is cleared first."""
        if len(self._known) >= KEPT_MAX:
            self._known.clear()
        self._known[bucket, changed] = judge


@frozen
class Context:
    """The dependencies that all object operations on a node share.

    `inline_bytes_max` is the size of the largest object that is stored in the metadata instead of in blocks. `hashing`
    computes large digests off the event loop, and `tasks` owns read-ahead tasks. `budgets` limits the memory of blocks
    in flight. `rules` caches bucket access rules, `validators` caches content rules, and `quotas` limits what can be
    stored.
    """

    meta: MetaClient
    blocks: BlockStore
    keys: ObjectKeys
    clock: Clock
    hashing: Executor
    tasks: Tasks
    inline_bytes_max: int
    budgets: MemoryBudgets
    rules: Rules
    quotas: Quotas
    batcher: PutBatcher | None = None
    """Packs small objects into shared blocks. None disables this."""
    screen: Screen | None = None
    """Checks writes against data classification. It is None for dwd's internal writes, which are not checked."""
    validators: ValidatorCache = field(default_factory=ValidatorCache)
    regions: RegionPorts = field(default_factory=RegionPorts)
    restores: RestoresSocket = field(default_factory=RestoresSocket)
    pins: PinRegistry = field(default_factory=PinRegistry)
    s3_region: str = "us-east-1"

    @property
    def gate(self) -> RegionGate:
        return RegionGate(self.meta.view, self.clock, self.regions.lease)


async def bucket_row(context: Context, bucket: str, *, deadline: float) -> BucketRow:
    """Returns the bucket's row without authorization. Raises NotFound objects.no_such_bucket.

    This node's replica of the control Raft group is checked first. If the bucket is not there, the group is queried,
    so that a bucket just created through another node is found. Raises as `require_buckets_restored` does.
    """
    row = context.meta.view.bucket(bucket)
    if row is None or row.state is not BucketState.ACTIVE:
        try:
            row = await read_current_bucket(context, bucket, deadline=deadline)
        except NotFound:
            await require_buckets_restored(context, bucket, deadline=deadline)
            if (row := context.meta.view.bucket(bucket)) is None or row.state is not BucketState.ACTIVE:
                raise  # otherwise it has arrived during the check
    return row


async def require_buckets_restored(context: Context, bucket: str = "", *, deadline: float) -> None:
    """Raises Unavailable if a restore or another region may have yet to bring this bucket. "" stands for all."""
    if restores := find_restores(context.meta.view, context.restores, bucket):
        await restores.require_buckets(bucket)
    if context.restores.remote is not None:
        await context.restores.remote.require_buckets(bucket, deadline=deadline)


async def read_current_bucket(context: Context, bucket: str, *, deadline: float) -> BucketRow:
    """Reads the bucket's current row from the control group. Raises NotFound objects.no_such_bucket."""
    answer = await context.meta.read(GetBucket(name=bucket), deadline=deadline)
    if answer.bucket is None or answer.bucket.state is not BucketState.ACTIVE:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket!r} not found", hint="create it first", bucket=bucket)
    return answer.bucket


def require_region_not_removed(context: Context) -> None:
    """Raises Unavailable geo.region_removed if this region was removed from its federation.

    A removed region no longer learns of revoked credentials, so it cannot trust any client.
    """
    federation = context.meta.view.federation()
    if federation is not None and federation.own.state is RegionState.REMOVED:
        raise Unavailable(
            "geo.region_removed",
            (
                f"region {federation.own.name} was removed from its federation and does not serve clients; use "
                "another region"
            ),
            hint="an operator can detach it with `dwctl region secede`",
        )


async def propose(
    context: Context,
    row: BucketRow,
    make: Callable[[BucketRow], KeyedCommand],
    *,
    deadline: float,
    once: Once | None = None,
    over_quota: bool = False,
) -> Receipt:
    """Commits the command that `make` builds from the bucket's row, on the metadata shard of the command's key.

    If the shard reports that the row is outdated, the row is read again and the command is rebuilt. If the bucket's
    storage policy changed during the write, the blocks already written are still accepted. They are marked to be
    re-encoded under the new policy later.
    """
    written_under = row
    for _ in range(BUCKET_LOOKS_MAX):
        command, limited_shard = _mark_for_reencoding(context, make(row), row, written_under), None
        if isinstance(command, _UNDER_QUOTA) and not over_quota and context.quotas.is_limited(row):
            limited_shard = context.meta.view.group_of(row.name, command.key)
            room = await context.quotas.compute_shard_limit(row, command.key, deadline=deadline)
            command = command if room is None else replace(command, room=room)
        try:
            if context.meta.view.federation() is None or isinstance(command, RestoreVersion):
                return await _commit(context, row, command, once, deadline)
            return await context.gate.write(partial(_commit, context, row, command, once, deadline), deadline=deadline)
        except PermissionDenied as error:
            # If the key has moved, retry: the quota share belonged to a shard that has since been merged.
            if limited_shard is None or limited_shard == context.meta.view.group_of(row.name, command.key):
                raise context.quotas.annotate_error(error, row) from None
        except Conflict as error:
            if error.code == TOO_EARLY:
                raise upgrade_pending_error() from error
            if error.code != "meta.bucket_stale":
                raise
            row = await read_current_bucket(context, row.name, deadline=deadline)
    raise Unavailable(
        "objects.bucket_changing", f"bucket {row.name} keeps being modified concurrently", hint="try again"
    )


def _commit(
    context: Context, row: BucketRow, command: KeyedCommand, once: Once | None, deadline: float
) -> Awaitable[Receipt]:
    if (pact := context.meta.view.get_strong_config(row.name)) and isinstance(command, Change):
        return require_port(context.regions.strong_writes).write(pact, row, command, once=once, deadline=deadline)
    return context.meta.keyed(
        command, deadline=deadline, once=once, origin=build_notification_origin(context.meta, row)
    )


def _mark_for_reencoding(
    context: Context, command: KeyedCommand, row: BucketRow, written_under: BucketRow
) -> KeyedCommand:
    """Marks the command's blocks for later re-encoding if the bucket's storage policy changed during the write."""
    changed = row is not written_under and row.policy != written_under.policy
    if changed and isinstance(command, (PutObject, PutPart, StageBlocks)):
        policy = policy_for(context, row, command.storage_class)
        return replace(command, blocks=context.blocks.wanted(policy, command.blocks))
    return command


def upgrade_pending_error() -> Unavailable:
    """Returns the error for a feature that some nodes, or the key's shard, do not support yet."""
    return Unavailable(
        "objects.upgrade_under_way",
        "this feature is not available until the cluster upgrade is complete",
        hint="retry after every node runs the new version",
    )


def policy_for(context: Context, row: BucketRow, storage_class: str) -> Policy:
    """Returns the block storage policy for this bucket and storage class."""
    view = context.meta.view
    return class_policy(storage_class, with_goal(row.policy, view.bucket_setting(GOAL, row.name)), view.topology())


def lock_for(context: Context, row: BucketRow, key: str, headers: ObjectHeaders) -> Lock:
    """Returns the object lock for a new version. A version imported from another store gets no default retention.

    Raises InvalidArgument objects.bucket_without_lock.
    """
    rule = decode_rule(row.object_lock)
    if rule is None:
        if headers.lock is not None:
            raise InvalidArgument("objects.bucket_without_lock", "Bucket is missing Object Lock Configuration")
        return UNLOCKED
    now, classes = context.clock.unix_ms(), retention_classes(context.meta.view, row)
    lock = choose_version_lock(rule, headers.lock, now) if headers.origin is None else headers.lock or UNLOCKED
    return (
        extend_retention(lock, classes.retention_end_ms(classes.classify_object(key, headers.tags), now))
        if classes.retentions
        else lock
    )


def bucket_info(row: BucketRow) -> BucketInfo:
    return BucketInfo(
        name=row.name,
        owner=row.owner,
        policy=row.policy,
        created_unix_ms=stamp_ms(row.created),
        compression=row.at_rest.compression,
        encryption=bucket_encryption(row),
        versioning=row.versioning,
        locks=bool(row.object_lock),
    )


def object_info(
    row: ObjectRow, headers: ObjectHeaders | None = None, *, replication: ReplicationStatus | None = None
) -> ObjectInfo:
    """Builds the ObjectInfo for an object's row. Listings pass `headers` with only the fields that they show."""
    return ObjectInfo(
        bucket=row.bucket,
        key=row.key,
        size=row.size,
        etag=row.etag,
        modified_unix_ms=stamp_ms(row.modified),
        headers=decode_headers(row.headers) if headers is None else headers,
        checksum=parse_checksum(row.checksum),
        part_count=row.part_count,
        encryption=object_encryption(row.sealing),
        version=version_id(row),
        lock=row.lock,
        replication=replication,
        tag_history=read_tag_history(row.headers)
        if headers is None and EDITS_SEARCH_BYTES in row.headers
        else UNEDITED,
    )


def version_id(row: ObjectRow) -> str:
    """Returns the version ID that clients see. An imported version keeps its original ID."""
    return format_version_id(row.version, row.headers, row.modified)


def format_version_id(version: int, headers: bytes, modified: int) -> str:
    """Works like `version_id`, given the internal ID, the stored headers and the timestamp."""
    origin = decode_import_origin(headers, modified) if version > LATEST else None
    return version_name(version) if origin is None else origin.version


async def collect_yielding[Item](made: Iterable[Item], piece: int = ROWS_A_PIECE) -> tuple[Item, ...]:
    """Collects the items, yielding to the event loop after every `piece` of them."""
    return tuple(await run_in_steps(collect(made, piece)))


def listing_headers(row: ObjectRow) -> ObjectHeaders:
    """Returns the headers that listings show: the storage class and the restore expiration."""
    headers = decode_if_extended(row.headers)
    if not headers.storage_class:
        return DEFAULT
    return ObjectHeaders(storage_class=headers.storage_class, restored_until_ms=headers.restored_until_ms)


def require_object(answer: ObjectAnswer, bucket: str, key: str, version: str = "") -> ObjectRow:
    """Returns the object in a query result. `version` is the version ID that the client requested.

    Raises NotFound objects.no_such_key, objects.no_such_version or objects.is_delete_marker.
    """
    row = answer.object
    if row is None and version:
        raise NotFound("objects.no_such_version", "The specified version does not exist.", key=key, version_id=version)
    if row is None:
        raise NotFound("objects.no_such_key", f"object {key!r} not found in bucket {bucket!r}", bucket=bucket, key=key)
    if row.marker:
        code = "objects.is_delete_marker" if version else "objects.no_such_key"
        message = "The specified method is not allowed against a delete marker." if version else "no such key"
        raise NotFound(code, message, key=key, marker=True, version=version_id(row))
    return row


def build_notification_origin(meta: MetaClient, row: BucketRow) -> RequestOrigin | None:
    """Returns the request details to include in event notifications.

    Returns None for internal work, and for buckets without notification rules. Adding rules raises the bucket's
    `epoch`. If `row` has a higher epoch than this node's own record of the bucket, this node may not have seen new
    rules yet. The bucket is then assumed to have rules.
    """
    view = meta.view
    if KIND not in view.documents(row.name) and (local_row := view.bucket(row.name)) and local_row.epoch >= row.epoch:
        return None
    request = get_writing_request()
    if request is None or request.bucket != row.name:
        return None
    return RequestOrigin(
        action=request.action,
        principal=request.who.removeprefix("user/") or ANONYMOUS,
        address=request.address,
        request_id=request.id[:REQUEST_ID_CHARACTERS_MAX],
    )
