"""Makes the shard map and the shards agree after a recovery from quorum loss (docs/architecture.md#shards).

Invariants:
* A shard closes before the map gives its keys to another, and reopens only once the map has reserved the IDs of its
  lost children. An interrupted repair can therefore be repeated.
* A shard that has the newest rows of some key is never counted as replaced before another shard has those rows.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, Unavailable, WrongShard
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, group_kind
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import join_first_few
from dwd.cluster.sharding.core.keys import key_text
from dwd.cluster.sharding.core.map_repair import NO_JOB, Mismatch, Span, find_mismatches, list_unmapped
from dwd.meta.client import MetaClient
from dwd.meta.codec import encode_envelope
from dwd.meta.core.apply import Envelope
from dwd.meta.core.control.commands import SHARD_BUSY, RepairShardMap
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.reshardings import choose_next_id
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.core.shard.drain import DRAIN_LIMIT_MAX
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.resharding.apply import data_voters
from dwd.meta.core.shard.resharding.commands import (
    REPAIR_VERSION,
    CloseShard,
    GetShardStanding,
    ReopenShard,
    ShardStanding,
    TrimShard,
)
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.quorum_loss.plan import BROKEN, NodeReport, ReplicaReport, make_plan
from dwd.runtime.concurrency import map_concurrent

SKIPPED_IDS = 10_000
"""How many shard IDs stay unused, because the lost nodes may have given them to shards that no survivor knows."""
RETRY_SECONDS = 60.0
PAUSE_SECONDS = 0.5
STILL_OPEN = "was still open beside its successors, which lack any writes that it accepted during the recovery"
_log = structlog.get_logger("dwd.sharding")


@frozen
class RepairReport:
    """What the operator must know about a repair, and the shards that it could not bring back."""

    warnings: tuple[str, ...]
    unavailable: tuple[GroupId, ...]


class MapRepairer:
    """Carries out one repair. `collect_reports` asks all surviving nodes for their replicas."""

    def __init__(
        self, meta: MetaClient, clock: Clock, collect_reports: Callable[[], Awaitable[Sequence[NodeReport]]]
    ) -> None:
        self._meta, self._clock, self._collect_reports = meta, clock, collect_reports
        self._retry_until = clock.monotonic() + RETRY_SECONDS
        self._warnings: dict[str, None] = {}

    async def run(self, *, skip_ids: bool) -> RepairReport:
        """Repairs what it can. Raises the errors of metadata reads and proposals once its retries are used up."""
        while True:
            try:
                unavailable = await self._repair(SKIPPED_IDS if skip_ids else 0)
            except DwError as error:
                if not error.retryable or self._clock.monotonic() > self._retry_until:
                    raise
                await asyncio.sleep(PAUSE_SECONDS)
            else:
                return RepairReport(warnings=tuple(self._warnings), unavailable=unavailable)

    async def _require_upgraded(self) -> None:
        """Raises Unavailable while an old store may still upgrade itself, which it can do again after a recovery."""
        if self._meta.version(CONTROL_GROUP) < REPAIR_VERSION:  # the recovery may have emptied the local replica
            await self._meta.refresh_view(deadline=self._make_deadline())
        if self._meta.version(CONTROL_GROUP) < REPAIR_VERSION and self._clock.monotonic() < self._retry_until:
            raise Unavailable("upgrade.old_store", "the store has not upgraded itself yet")

    async def _repair(self, skipped_ids: int) -> tuple[GroupId, ...]:
        await self._require_upgraded()
        shard_map = await self._read_map()
        stored, standings = await self._survey(shard_map)
        current = await self._read_map()
        if (current.epoch, current.last_group) != (shard_map.epoch, shard_map.last_group):
            raise _make_changed_error()
        mismatches = list(find_mismatches(shard_map, stored, standings))
        mapped, unmapped = {shard.group for shard in shard_map.ranges}, list_unmapped(shard_map, stored)
        is_supported = self._meta.version(CONTROL_GROUP) >= REPAIR_VERSION
        if is_supported and (mismatches or unmapped or skipped_ids):
            lost_children = (standing.closed_for + 1 for standing in standings.values())
            reservation = RepairShardMap(
                seen_epoch=shard_map.epoch,
                seen_last_group=shard_map.last_group,
                last_group=max(shard_map.last_group, *mapped, *stored, *lost_children) + skipped_ids,
                unplaced=tuple(sorted({*shard_map.unplaced, *unmapped})),
            )
            await self._meta.control(reservation, deadline=self._make_deadline())
        unavailable: list[GroupId] = []
        for mismatch in mismatches:
            groups = sorted(span.group for span in mismatch.shards)
            clients_wait = bool(self._meta.freshness.explain_unfit())
            for group in (span.group for span in mismatch.shards if span not in mismatch.owners):
                if group in mapped and group in standings and not (standings[group].closed_for or clients_wait):
                    self._warn(f"shard {group} {STILL_OPEN}")
            if is_supported and mismatch.is_repairable:
                await self._repair_range(mismatch, standings)
            else:
                if is_supported:
                    await self._close_superseded(mismatch, standings, mapped)
                unavailable += mapped.intersection(groups)
                self._warn(_describe_failure(mismatch, is_supported=is_supported))
        for group in sorted(unmapped - standings.keys()):
            self._warn(f"shard {group} is newer than the shard map, but does not respond; its replicas are kept")
            unavailable.append(group)
        return tuple(unavailable)

    async def _survey(self, shard_map: ShardMap) -> tuple[set[GroupId], dict[GroupId, ShardStanding]]:
        """Returns the shards whose rows some survivor may have, and the state of those that respond."""
        reports = await self._collect_reports()
        plan = make_plan(reports, (), ())
        replicas = (replica for report in reports if report.node in plan.nodes for replica in report.replicas)
        groups = {replica.group for replica in replicas if _may_have_shard_rows(replica)}
        stored = {group for group in groups if shard_map.resharding_of(group) or not shard_map.has_replaced(group)}
        live = sorted(stored.intersection(plan.alive))
        answers = zip(live, await map_concurrent(live, self._try_to_read_standing), strict=True)
        standings: dict[GroupId, ShardStanding] = {}
        for group, answer in answers:
            if isinstance(answer, ShardStanding):
                standings[group] = answer
            elif answer.retryable and self._clock.monotonic() + CALL_SECONDS < self._retry_until:
                raise answer
        return stored, standings

    async def _repair_range(self, mismatch: Mismatch, standings: Mapping[GroupId, ShardStanding]) -> None:
        shard_map, whole = await self._read_map(), {span.group: span for span in mismatch.shards}
        start, end = mismatch.owners[0].start, mismatch.owners[-1].end
        removed = tuple(shard for shard in shard_map.ranges if start <= shard.start < end)
        changes = tuple(change.id for change in shard_map.reshardings if change.start < end and start < change.end)
        if changes != mismatch.outdated or not removed or any(shard.group not in whole for shard in removed):
            raise _make_changed_error()
        await self._close_superseded(mismatch, standings, set(whole) - {owner.group for owner in mismatch.owners})
        last_group, added, begun = shard_map.last_group, list[ShardRange](), list[Resharding]()
        for owner in mismatch.owners:
            if owner in mismatch.shards:
                added.append(ShardRange(start=owner.start, group=owner.group))
            else:
                begun.append(await self._close_for_split(whole[owner.group], owner, last_group))
                added += (child for child in begun[-1].children if child.start == owner.start)
                last_group = begun[-1].children[-1].group
        repair = RepairShardMap(
            seen_epoch=shard_map.epoch,
            seen_last_group=shard_map.last_group,
            last_group=last_group,
            removed=removed,
            added=tuple(added),
            ended=mismatch.outdated,
            begun=tuple(begun),
            unplaced=tuple(group for group in shard_map.unplaced if group not in whole),
        )
        await self._meta.control(repair, deadline=self._make_deadline())
        for owner, shard in zip(mismatch.owners, added, strict=True):
            is_behind = owner.group != shard.group or bool(standings[owner.group].closed_for) or shard in removed
            self._warn(_describe_owner(owner, shard.group, is_behind=is_behind))
        for owner in mismatch.owners:
            if owner in mismatch.shards:
                await self._reopen(owner.group, ReopenShard(up_to=last_group))

    async def _close_superseded(
        self, mismatch: Mismatch, standings: Mapping[GroupId, ShardStanding], among: set[GroupId]
    ) -> None:
        """Closes the shards that have lost keys to a newer one, so that they accept no writes for those keys."""
        close = CloseShard(resharding=max(span.group for span in mismatch.shards))
        for span in mismatch.shards:
            if span not in mismatch.owners and span.group in among and span.group in standings:
                with suppress(WrongShard):  # it is closed already
                    await self._meta.shard(span.group, close, deadline=self._make_deadline())

    async def _close_for_split(self, parent: Span, kept: Span, last_group: int) -> Resharding:
        """Closes `parent` for a split, of which one child gets the keys `kept`. `Resharder` discards the other."""
        while (await self._read_standing(parent.group)).trimming and self._clock.monotonic() < self._retry_until:
            await self._meta.shard(parent.group, TrimShard(limit=DRAIN_LIMIT_MAX), deadline=self._make_deadline())
        split = choose_next_id(last_group)
        await self._reopen(parent.group, ReopenShard(up_to=last_group, close_for=split))
        voters = data_voters(decode_configuration((await self._read_standing(parent.group)).configuration))
        return Resharding(
            id=split,
            job=NO_JOB,
            parents=(parent.group,),
            start=parent.start,
            cut=kept.end if kept.start == parent.start else kept.start,
            end=parent.end,
            voters=tuple(voter.node for voter in voters.members),
            published=True,
        )

    async def _reopen(self, group: GroupId, command: ReopenShard) -> None:
        payload = encode_envelope(Envelope(session=0, sequence=0, lowest=0, version=REPAIR_VERSION, command=command))
        outcome, _ = await self._meta.propose_encoded(group, payload, deadline=self._make_deadline())
        if isinstance(outcome, DwError):
            raise outcome

    async def _read_map(self) -> ShardMap:
        return (await self._meta.read(GetTopology(), deadline=self._make_deadline())).shard_map

    async def _read_standing(self, group: GroupId) -> ShardStanding:
        return await self._meta.read_group(group, GetShardStanding(), deadline=self._make_deadline())

    async def _try_to_read_standing(self, group: GroupId) -> ShardStanding | DwError:
        try:
            return await self._read_standing(group)
        except DwError as error:
            return error

    def _warn(self, warning: str) -> None:
        self._warnings[warning] = None
        _log.warning("recovered shard map was out of date", detail=warning, hint="run `dwctl cluster verify`")

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _make_changed_error() -> Busy:
    return Busy(SHARD_BUSY, "the shard map keeps changing", hint="repeat the command")


def _may_have_shard_rows(replica: ReplicaReport) -> bool:
    if group_kind(replica.group) != "shard" or replica.unfit.startswith("witness"):
        return False
    return replica.last_index > 0 or replica.unfit.startswith(BROKEN)


def _describe_owner(owner: Span, serving: GroupId, *, is_behind: bool) -> str:
    if not is_behind:
        return f"shard {serving} was missing from the recovered shard map, and serves {_describe_keys(owner)} again"
    return (
        f"shard {serving} serves {_describe_keys(owner)} as they were before shard {owner.group} was split or merged; "
        "any writes that only its lost successors took are missing"
    )


def _describe_failure(mismatch: Mismatch, *, is_supported: bool) -> str:
    keys = _describe_keys(replace(mismatch.owners[0], end=mismatch.owners[-1].end))
    shards = join_first_few([f"shard {span.group}" for span in mismatch.shards])
    reason = "the surviving shards cannot be combined" if is_supported else "the store could not upgrade itself"
    return f"the shard map lacks a split or merge of {keys} ({shards}), and {reason}; restore a backup"


def _describe_keys(span: Span) -> str:
    start = f" from {key_text(span.start)}" if span.start else ""
    end = "" if span.end == LAST else f" before {key_text(span.end)}"
    return f"all keys{start}{end}"
