"""The worker that updates the cluster state gauges. Scrapes and queries read its last sample.

Each node reports gauges about itself. The leader of the control Raft group also reports the cluster-wide gauges, from
its local replica. The values are read from memory, so computing them does not wake idle Raft groups.
"""

import asyncio
import zlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from dwd.api.admin.context import DeviceReport
from dwd.api.admin.operators import get_operator_expiry_alarm
from dwd.api.admin.rpc.device_state import describe_device_state
from dwd.api.admin.rpc.raft_status import count_missing_groups
from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, group_kind, hex_id, job_name, stamp_ms
from dwd.base.work import Work
from dwd.blocks.healing.walker import Walker
from dwd.features.alerting.points import LEADER_SIGNALS
from dwd.features.alerting.signals import gauges
from dwd.features.alerting.signals.gauges import Values
from dwd.features.context import FeatureContext
from dwd.meta.client import MetaClient
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, OperatorRow
from dwd.meta.jobs.core.retries import is_retrying
from dwd.meta.records import Records
from dwd.net.pki.renewal import WARN, Alarm, Life, get_expiry_alarm
from dwd.objects.transfer.core.progress import decode_status
from dwd.objects.transfer.mirrors import Mirror, list_mirrors
from dwd.raft.core.quorum import majority
from dwd.raft.host.host_view import HostView
from dwd.runtime.observability.metrics import Gauge, Label, Reading
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress
from dwd.runtime.workers import WorkerState, WorkerStatus

SAVE_SECONDS = 1.0
SILENT_SECONDS = 60.0
"""How long to wait for unresponsive nodes that may hold a missing shard. After that, the shard counts as dead."""
QUIET_SECONDS = 30.0
"""The refresh interval of the gauges on an idle node.

Devices are checked more often, because only their state can change without a notification.
"""
STALE_SECONDS = 60.0
"""The maximum age of a reported sample. Without this limit, a paused worker would keep reporting good health."""
SAVED_AFTER_MS = 60_000
"""How long a job must make no progress before the stall is saved. Shorter stalls are not worth a write."""
_GRACE_STEP = 2
"""The step in which a CA rotation waits for operators. In its other steps, it waits for nodes and regions."""
DEVICE_STATES = ("failed", "read_only", "hung", "full")
GROUPS_IN_A_PIECE = 100


class StateWatch:
    """Samples the cluster's state. Wake it when the cluster topology changes, so that a dead node shows at once."""

    name = "alerts.signals"
    idle_seconds = 5.0

    def __init__(self, context: FeatureContext, *, waiting_jobs: Collection[str]) -> None:
        self._context, self._added = context, LEADER_SIGNALS.load_all()
        self._stalls = Stalls(waiting_jobs, context.meta, context.clock)
        self._dead_shards = 0
        self._asked_about: object = None
        self._unsure_since: float | None = None
        self._once_paused: set[str] = set()
        self._seen: Mapping[Gauge, list[tuple[float, Mapping[str, Label]]]] = {}
        self._sampled_at = 0.0
        self._quiet_period: object | None = None
        self._device_states: object = None

    @contextmanager
    def export_gauges(self) -> Iterator[None]:
        """Exports the gauges during the block."""
        with ExitStack() as stack:
            for instrument in (*gauges.OF_THE_LEADER, *gauges.OF_EACH_NODE):
                stack.callback(instrument.watch(partial(self._get_last_sample, instrument)))
            yield

    async def work(self) -> Progress:
        """Samples the state gauges, unless the cluster is idle and the last sample is still current."""
        context, samples = self._context, defaultdict(list)
        devices = list(device_gauges(await context.blocks.devices(recount=False)))
        period, is_recent = context.workers.quiet.period, context.clock.monotonic() - self._sampled_at < QUIET_SECONDS
        if is_recent and devices == self._device_states and period is not None and period is self._quiet_period:
            return Progress.IDLE
        self._quiet_period, self._device_states = period, devices
        topology, walker = context.meta.view.topology_or_none(), context.healing.walker
        down = {row.node for row in topology.nodes if row.liveness is Liveness.DOWN} if topology else set()
        groups = await run_in_steps(
            group_gauges(context.host, down, len(walker.list_uncounted_shards()), self._dead_shards)
        )
        for instrument, value, labels in (*groups, *devices, *self._sample_other_gauges(topology)):
            samples[instrument].append((float(value), labels))
        self._seen, self._sampled_at = dict(samples), context.clock.monotonic()
        if topology is not None and context.host.leads(CONTROL_GROUP):  # last, so that no gauge waits for others
            await self._update_dead_shards(topology, down)
            with suppress(DwError, TimeoutError):  # the next round tries again
                async with asyncio.timeout(SAVE_SECONDS):
                    await self._stalls.save(context.clock.unix_ms())
        else:
            self._dead_shards, self._asked_about, self._unsure_since = 0, None, None
        return Progress.IDLE

    async def _update_dead_shards(self, topology: Topology, down: set[NodeId]) -> None:
        """Counts the shards that have no live replica.

        Other nodes are queried again only while a shard is missing, or when one of two sets changes: the nodes that are
        down, or the shards that have no replica on this node.
        """
        shards = frozenset(shard.group for shard in topology.shard_map.ranges if down)
        elsewhere = shards.difference(self._context.host.groups())
        if self._dead_shards or self._asked_about != (elsewhere, down):
            living = [row.node for row in topology.nodes if row.node not in down]
            missing, unsure = await count_missing_groups(self._context, elsewhere, living)
            now = self._context.clock.monotonic()
            since = now if self._unsure_since is None else self._unsure_since
            self._unsure_since = since if unsure else None
            if unsure and now - since < SILENT_SECONDS:
                self._dead_shards, self._asked_about = min(self._dead_shards, missing), None
            else:
                self._dead_shards, self._asked_about = missing, (elsewhere, down)

    def _sample_other_gauges(self, topology: Topology | None) -> Values:
        context, now_ms = self._context, self._context.clock.unix_ms()
        yield from block_gauges(context.healing.walker)
        yield from of_certificate(context.certificate().life, now_ms)
        yield from worker_gauges(context.workers.snapshot(), self._once_paused)
        if topology is not None and context.host.leads(CONTROL_GROUP):
            yield from member_gauges(topology, now_ms)
            yield from operator_gauges(context.meta.view.operators().operators, now_ms)
            yield from mirror_gauges(list_mirrors(context.meta.view), now_ms)
            for signals in self._added:
                yield from signals(context)
            yield from self._stalls.compute_job_gauges(context.jobs.live(), now_ms)

    def _get_last_sample(self, instrument: Gauge) -> Reading:
        deposed = instrument in gauges.OF_THE_LEADER and not self._context.host.leads(CONTROL_GROUP)
        if deposed or self._context.clock.monotonic() - self._sampled_at > STALE_SECONDS:
            return ()
        return self._seen.get(instrument, ())


def member_gauges(topology: Topology, now_ms: int) -> Values:
    maintenance, failed_over = (
        list_absences(topology, AbsenceKind.MAINTENANCE),
        list_absences(topology, AbsenceKind.FAILOVER),
    )
    for row in topology.nodes:
        member = {"member": row.name}
        yield gauges.MEMBER_DOWN, row.liveness is Liveness.DOWN, member
        yield gauges.MEMBER_IN_MAINTENANCE, row.node in maintenance and maintenance[row.node].is_active(now_ms), member
        yield gauges.MEMBER_FAILED_OVER, row.node in failed_over, member
    yield gauges.VERSIONS, len({row.version_newest for row in topology.nodes}), {}


def operator_gauges(rows: Iterable[OperatorRow], now_ms: int) -> Values:
    """Yields, for each operator, whether the renewal of their client certificate is overdue.

    Like `dwctl status`, it ignores certificates that expired long ago.
    """
    for row in rows:
        recent = now_ms - row.expires_unix_ms < WARN.total_seconds() * 1000
        yield (
            gauges.OPERATOR_OVERDUE,
            recent and get_operator_expiry_alarm(row, now_ms) is not Alarm.NONE,
            {"operator": row.name},
        )


def mirror_gauges(mirrors: Iterable[Mirror], now_ms: int) -> Values:
    for mirror in mirrors:
        labels = {"job_id": job_name(mirror.job.job)}
        if (lag_seconds := mirror.following.lag_seconds(now_ms)) is not None:
            yield gauges.MIRROR_LAG, lag_seconds, labels
        yield gauges.MIRROR_OVERDUE, mirror.measure_overdue_seconds(now_ms), labels
        yield gauges.MIRROR_FAILED, mirror.troubles, labels
        yield gauges.MIRROR_FOREIGN_WRITES, max(mirror.findings.foreign, int(bool(mirror.findings.overlap))), labels


@frozen
class SavedStalls:
    since: dict[str, int]
    """When each stall began, in Unix milliseconds, keyed by the job and its progress."""


class Stalls:
    """Measures how long each job has made no progress.

    A job's timestamp does not show this, because lease renewals also update the timestamp.

    `waiting` names the kinds of jobs that wait by design. Those count as stalled only while they are paused or failing.
    """

    def __init__(self, waiting: Collection[str], meta: MetaClient, clock: Clock) -> None:
        self._waiting, self._meta = waiting, meta
        self._records = Records("job.stalls", SavedStalls, meta=meta, clock=clock)
        self._since: dict[str, int] = {}

    def compute_job_gauges(self, live: Iterable[JobRow], now_ms: int) -> Values:
        before, self._since = self._since | self._read_saved_stalls(), {}
        for row in live:
            since_ms = now_ms
            if key := self._make_progress_key(row, before):
                since_ms = self._since[key] = before.get(key, stamp_ms(row.updated))
            yield gauges.JOB_STALLED, max(0, now_ms - since_ms) / 1000, {"job_id": job_name(row.job), "kind": row.kind}

    async def save(self, now_ms: int) -> None:
        """Stores the long stalls in the control group for the next leader. Raises whatever a proposal raises."""
        long_stalls = {key: since for key, since in self._since.items() if now_ms - since >= SAVED_AFTER_MS}
        if long_stalls != self._read_saved_stalls():
            await self._records.put("all", SavedStalls(since=long_stalls))

    def _make_progress_key(self, row: JobRow, stalled: Collection[str]) -> str:
        """Returns a key that changes with the job's progress, or an empty string while the job waits by design.

        `stalled` holds the keys of the jobs that were already stalled. Such a job stays stalled even if its stored
        state shows no failure, because each retry clears the last failure.
        """
        paused = row.state is JobState.PAUSED
        key = f"{row.job} {paused} {row.step} {row.done} {zlib.crc32(row.cursor)}"
        if paused or row.kind not in self._waiting:
            return key
        if row.kind == "authority.rotate":
            return key if row.step != _GRACE_STEP or is_retrying(row.blocker) else ""
        if row.kind == "bucket.mirror":
            with suppress(ValueError, KeyError, TypeError):  # the job fails on a cursor that cannot be read
                status = decode_status(row.cursor)
                last_sync = f"{row.job} in sync at {status.in_step_ms}"
                if status.tally.failed or last_sync in stalled:
                    return last_sync
        return key if is_retrying(row.blocker) or key in stalled else ""

    def _read_saved_stalls(self) -> dict[str, int]:
        return next((record.value.since for record in self._records.read_local(self._meta.view)), {})


def group_gauges(host: HostView, down: Collection[NodeId], uncounted: int, dead: int = 0) -> Work[Values]:
    """Computes the Raft group gauges.

    `uncounted` is the number of shards that this node leads and whose blocks are not counted yet. `dead` is the number
    of shards without a live replica. Only the leader of the control Raft group reports that number.
    """
    leaderless: list[GroupId] = []
    at_risk = broken = 0
    for number, group in enumerate(host.groups(), 1):
        if number % GROUPS_IN_A_PIECE == 0:
            yield
        if not host.serves(group) and _is_broken(host, group):
            broken += 1
        elif not host.leader_node(group):
            leaderless.append(group)
        elif down and host.leads(group):
            voters = [member.node for member in host.status(group).configuration.voters()]
            at_risk += len(voters) > sum(node not in down for node in voters) <= majority(len(voters))
    counts = {
        gauges.CONTROL_LEADERLESS: not host.leader_node(CONTROL_GROUP),
        gauges.LEADERLESS: len(leaderless) + dead,
        gauges.AT_RISK: at_risk,
        gauges.BROKEN: broken,
        gauges.UNCOUNTED: uncounted + dead + sum(group_kind(group) == "shard" for group in leaderless),
        gauges.NODE_FULL: host.full() is not None,
    }
    return ((instrument, count, {}) for instrument, count in counts.items())


def device_gauges(reports: Iterable[DeviceReport]) -> Values:
    for report in reports:
        state, _ = describe_device_state(report)
        for candidate in DEVICE_STATES:
            yield gauges.DEVICE_STATE, state == candidate, {"device": hex_id(report.device), "state": candidate}


def block_gauges(walker: Walker) -> Values:
    counts = walker.sum_counts()
    yield gauges.BLOCKS_SHORT, counts.degraded, {"state": "degraded"}
    yield gauges.BLOCKS_SHORT, len(counts.exposed), {"state": "exposed"}
    yield gauges.BLOCKS_SHORT, counts.unreadable, {"state": "unreadable"}
    yield gauges.BLOCKS_WITHOUT_SECOND_COPY, counts.without_second_copy, {}
    yield gauges.BLOCKS_UNDERPROTECTED, walker.summarize_protection().underprotected_blocks, {}


def of_certificate(life: Life, now_ms: int) -> Values:
    """Yields, for each urgency level, whether the renewal of this node's certificate is overdue."""
    for level in (Alarm.SOON, Alarm.URGENT):
        yield gauges.CERTIFICATE_OVERDUE, get_expiry_alarm(life, now_ms) >= level, {"urgency": level.name.lower()}


def worker_gauges(workers: Iterable[WorkerStatus], once_paused: set[str]) -> Values:
    """Yields gauges for the few workers that have ever failed or been paused. Updates `once_paused`."""
    for worker in workers:
        paused = worker.state is WorkerState.PAUSED
        if paused:
            once_paused.add(worker.name)
        if worker.name in once_paused:
            yield gauges.WORKER_PAUSED, paused, {"worker": worker.name}
        if worker.failures:
            yield gauges.WORKER_FAILURES, 0 if paused else worker.failures_in_row, {"worker": worker.name}


def _is_broken(host: HostView, group: GroupId) -> bool:
    """Returns whether a replica has failed or is quarantined. A witness or a just-dropped replica is not broken."""
    try:
        status = host.status(group)
    except NotFound:
        return False
    return status.failed is not None or status.quarantined is not None
