"""Computes the gauges that each node reports about itself.

The values are read from memory, so computing them does not wake idle Raft groups.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from dwd.api.admin.context import DeviceReport
from dwd.api.admin.rpc.device_state import describe_device_state
from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, group_kind, hex_id
from dwd.base.work import Work
from dwd.blocks.healing.walker import Walker
from dwd.features.alerting.signals import gauges
from dwd.features.alerting.signals.gauges import Values
from dwd.net.pki.renewal import Alarm, Life, get_expiry_alarm
from dwd.raft.core.quorum import majority
from dwd.raft.host.host_view import HostView
from dwd.runtime.workers import WorkerState, WorkerStatus

DEVICE_STATES = ("failed", "read_only", "hung", "full")
GROUPS_IN_A_PIECE = 100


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
