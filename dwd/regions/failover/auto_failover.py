"""Fails over from a lost region if automatic failover is on, and reopens this region after it was fenced.

An unplanned failover fences the lost region, which closes it to writes. When that region returns, it reopens itself
once replication has caught up in both directions.
"""

import asyncio
from dataclasses import replace

import structlog

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.failovers import Failover, FailoverKind, Risk
from dwd.base.ids import CONTROL_GROUP, RegionId
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.queries import GetTopology
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.job_spec import describe_loss
from dwd.regions.failover.loss_counter import LossCounter
from dwd.regions.failover.waivers import is_waived
from dwd.regions.replication.anti_entropy import SyncCheck
from dwd.regions.replication.object_replicator import SENT_UNCOUNTED
from dwd.runtime.worker import Progress

EXACT_COUNT_SECONDS = 20.0
"""How long a fenced region tries to count its loss exactly. It sends none of its changes meanwhile."""
_RESHARDED = "geo.resharded"
_UNTRACKED = frozenset({"geo.not_shared", _RESHARDED})
_EXCHANGING = frozenset({RegionState.ACTIVE, RegionState.DRAINING})
_log = structlog.get_logger("dwd.failover")


class AutoFailover:
    """The `Worker` that starts automatic failovers and reopens this region after it was fenced.

    It runs on the leader of the control Raft group, which holds the cluster-wide state.
    """

    name = "failover.warden"
    idle_seconds = 1.0

    def __init__(self, parts: FailoverContext, counter: LossCounter | None = None) -> None:
        self._parts, self._counter = parts, counter
        self._epoch = 0
        self._marks: dict[tuple[RegionId, RegionId], int] = {}
        """For each (source, target) pair of regions, the timestamp up to which all changes must be replicated.

        This region reopens only after all pairs reach their timestamps. Fencing it again resets the timestamps.
        """
        self._proofs: dict[RegionId, SyncCheck] = {}
        self._held: set[RegionId] = set()
        """The lost regions for which an event has said that the lag limit prevents their failover."""

    async def work(self) -> Progress:
        """Reopens this region if it is fenced and back in sync, or takes over from a lost region when that is due."""
        parts = self._parts
        federation = parts.meta.view.federation()
        if federation is None or not parts.meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        if federation.own.state is RegionState.FENCED:
            await self._record_measured_rpo(federation)
            await self._readmit_if_synced(federation)
        elif transitions.may_auto_fail_over(federation.charter, parts.clock.unix_ms()):
            matrix = await parts.read_health_matrix()
            for region in federation.peers():
                if not (region.takes_writes and matrix.should_take_over(region)):
                    self._held.discard(region.number)
                elif not (hold := matrix.explain_lag_hold(region, federation.own)):
                    await self._take_over(matrix, region)
                elif region.number not in self._held:
                    await self._record_warning("region.failover_held", hold)
                    self._held.add(region.number)
        return Progress.IDLE

    async def _record_warning(self, kind: str, text: str) -> None:
        event = RecordEvent(kind=kind, text=text, severity=Severity.WARNING)
        await self._parts.meta.control(event, deadline=self._parts.soon())

    async def _record_measured_rpo(self, federation: Federation) -> None:
        """Replaces the failover's estimated loss with a count, unless replication has already resumed."""
        parts, config = self._parts, federation.charter
        if (record := federation.find_unassessed_failover()) is None:
            return
        target = config.region_by_number(record.target)
        status = await parts.gate.fetch_status(config, federation.own, target, without_accounts=True)
        backlog = transitions.measure_data_loss(record, status.arrears, parts.clock.unix_ms())
        if await self._has_resumed_sending(record):
            return
        verified = await self._verify_backlog(federation, record, backlog)
        if verified is None or await self._has_resumed_sending(record):
            higher = max(backlog, record.risk or backlog, key=lambda estimate: estimate.operations)
            risk = replace(higher, is_measured=True)
        else:
            risk = verified
        await parts.change_config(lambda newest: transitions.record_data_loss(newest, record.name, risk))
        text = f"Failover {record.name} left behind in {federation.own.name}: {describe_loss(risk)}"
        await parts.meta.control(RecordEvent(kind="region.loss_counted", text=text), deadline=parts.soon())

    async def _has_resumed_sending(self, record: Failover) -> bool:
        topology = await self._parts.meta.read(GetTopology(), deadline=self._parts.soon())
        return topology.setting(SENT_UNCOUNTED) == record.name

    async def _verify_backlog(self, federation: Federation, record: Failover, backlog: Risk) -> Risk | None:
        """Returns the exact loss, or else the backlog as an upper bound. Returns None if the backlog may lack changes.

        It may if either region runs on rolled-back disks, or if a shard does not track what the target lacks.
        """
        if self._counter is None:
            return None
        are_disks_current, is_tracked = False, True
        try:
            async with asyncio.timeout(EXACT_COUNT_SECONDS):
                while True:
                    try:
                        if not are_disks_current and await self._has_old_disks(federation, record):
                            return None
                        are_disks_current = True
                        if not backlog.operations:
                            return replace(backlog, is_exact=True)
                        return await self._counter.count(federation, record)
                    except DwError as error:
                        is_tracked = is_tracked and error.code not in _UNTRACKED
                        if not (error.retryable or error.code == _RESHARDED):
                            raise
                    await asyncio.sleep(self.idle_seconds)
        except InvariantViolation:
            raise
        except (DwError, TimeoutError) as error:
            _log.warning(
                "could not count the loss of a failover exactly",
                failover=record.name,
                error=repr(error),
                hint="see `dwctl failover history`",
            )
        return replace(backlog, is_upper_bound=True) if are_disks_current and is_tracked else None

    async def _has_old_disks(self, federation: Federation, record: Failover) -> bool:
        gate, config, own = self._parts.gate, federation.charter, federation.own
        target = config.region_by_number(record.target)
        return bool(await gate.why_behind(config, own, target) or await gate.why_behind(config, target, own))

    async def _readmit_if_synced(self, federation: Federation) -> None:
        """Reopens this fenced region once the replication backlogs are empty and its Merkle trees match the others'.

        Empty backlogs are not enough, because they do not show data that a region lost in a disk rollback.
        The region also stays closed while another region rejects its changes, unless an operator waives this condition.
        """
        parts, own = self._parts, federation.own
        if own.epoch != self._epoch:
            self._epoch, self._marks, self._proofs = own.epoch, {}, {}
        peers = [peer for peer in federation.peers() if peer.state in _EXCHANGING]
        settled = bool(peers)
        for source, target in (pair for peer in peers for pair in ((own, peer), (peer, own))):
            mark = self._marks.get((source.number, target.number), 0)
            status = await parts.gate.fetch_status(federation.charter, source, target, mark=mark, without_parked=True)
            self._marks[source.number, target.number] = status.mark
            settled = settled and status.is_caught_up
        for peer in peers:
            proof = self._proofs.setdefault(peer.number, SyncCheck(since_unix_ms=parts.clock.unix_ms()))
            settled = settled and await parts.anti_entropy.advance_sync_check(own, peer, proof)
        for peer in peers:  # on outdated disks, it refuses requests until its own catch-up has ended too
            settled = settled and not await parts.gate.why_behind(federation.charter, own, peer)
        if settled and not await self._has_refused_changes(federation, peers):
            await parts.change_config(lambda config: transitions.readmit(config, own, parts.clock.unix_ms()))

    async def _has_refused_changes(self, federation: Federation, peers: list[Region]) -> bool:
        """Returns whether this region must stay closed because another region rejected some of its changes.

        Rejected changes are kept as dead letters. Any remaining backlog counts too, because it may hold dead letters
        that were just requeued. The backlog is ignored while two regions have different buckets of the same name,
        because such buckets do not replicate.
        """
        parts, own = self._parts, federation.own
        for peer in peers:
            mark = self._marks[own.number, peer.number]
            standing = await parts.gate.fetch_status(federation.charter, own, peer, mark=mark, without_accounts=True)
            if standing.arrears.parked or (standing.arrears.operations and not standing.clashing):
                return not await is_waived(parts, own)
        return False

    async def _take_over(self, matrix: Matrix, lost: Region) -> None:
        own, now = matrix.federation.own, self._parts.clock.unix_ms()
        record = Failover(
            name=f"{own.name}/auto{matrix.federation.charter.revision}",
            manner=FailoverKind.AUTOMATIC,
            source=lost.number,
            target=own.number,
            by=f"region {own.name}",
            reason=f"unreachable from {len(matrix.observations(lost))} of {len(matrix.names)} regions",
            began_unix_ms=now,
            silent_ms=matrix.silent_ms(lost),
            risk=matrix.estimate_data_loss(lost, own),
        )
        lag_seconds_max = matrix.federation.charter.auto_failover_lag_seconds_max

        def fence_if_due(charter: FederationConfig) -> FederationConfig:
            due = transitions.may_auto_fail_over(charter, now) and charter.region_by_number(lost.number) == lost
            due = due and charter.auto_failover_lag_seconds_max == lag_seconds_max
            return transitions.fence(charter, record) if due else charter

        if transitions.find_failover(await self._parts.change_config(fence_if_due), record.name) is not None:
            await self._parts.finish_failover(record.name)
            for line in await self._parts.describe_stopped_buckets(lost, own):
                await self._record_warning("region.bucket_stopped", f"After the failover of {lost.name}, {line}")
