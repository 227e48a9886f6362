"""Hands the votes of a stopping node to its metadata mirror, so that the other of two nodes keeps serving."""

import asyncio
from collections.abc import Collection
from contextlib import suppress

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, NodeId
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.vote_successor import find_vote_successor
from dwd.meta.view import ControlView
from dwd.raft.core.types import NO_REPLICA
from dwd.raft.host.host import Host
from dwd.raft.status import GroupStatus
from dwd.raft.telemetry import HANDED_OVER
from dwd.runtime.concurrency import for_each_concurrent

CATCH_UP_SECONDS = 10.0
"""How long a stop may wait for a mirror that responds, but is not ready yet. Supervisors allow for it (`[stop]`)."""
CONTACT_SECONDS = 2.0
RETRY_SECONDS = 0.1
GROUPS_AT_ONCE = 64
_DECLINED = "raft.no_heir"

_log = structlog.get_logger("dwd.meta")


async def hand_over_votes(host: Host, view: ControlView, clock: Clock, *, seconds: float) -> None:
    """Hands over the vote of every group in which this node is the only voter.

    It returns after about `seconds` if the mirror is gone, and at once if it is 0. A vote that was not handed over
    stays here, so its group stops until this node returns.
    """
    if seconds:
        await _StoppingVoter(host, view, clock, seconds).run()


class _StoppingVoter:
    def __init__(self, host: Host, view: ControlView, clock: Clock, seconds: float) -> None:
        self._host, self._view, self._clock, self._seconds = host, view, clock, seconds
        self._began = clock.monotonic()
        self._tried: set[GroupId] = set()
        self._errors: dict[GroupId, DwError] = {}

    async def run(self) -> None:
        while (waiting := self._list_waiting_groups()) and self._has_time(waiting):
            await for_each_concurrent(waiting, self._try_handover, at_once=GROUPS_AT_ONCE)
            if self._list_waiting_groups():
                await asyncio.sleep(RETRY_SECONDS)
        moved = {status.group for status in self._list_statuses(self._tried) if _has_other_leader(status)}
        if moved:
            HANDED_OVER.add(len(moved), reason="stop")
            _log.info("votes handed over", groups=len(moved), seconds=round(self._elapsed(), 3))
        if kept := {*self._tried, *(status.group for status in waiting)} - moved:
            _log.warning(
                "votes not handed over: these groups stop until this node returns",
                groups=sorted(kept),
                errors=sorted({error.message for group, error in self._errors.items() if group in kept}),
                hint="start this node again soon",
            )

    def _list_waiting_groups(self) -> list[GroupStatus]:
        """Returns the groups whose vote can be handed over, is being handed over, or waits for a split or merge."""
        topology = self._view.topology_or_none()
        if topology is None:
            return []
        declined = {group for group, error in self._errors.items() if error.code == _DECLINED}
        return [
            status
            for status in self._list_statuses(set(self._host.groups()) - declined)
            if _is_waiting(topology, status, was_tried=status.group in self._tried)
        ]

    def _list_statuses(self, groups: Collection[GroupId]) -> list[GroupStatus]:
        return [self._host.status(group) for group in sorted(groups) if self._host.serves(group)]

    def _has_time(self, waiting: list[GroupStatus]) -> bool:
        peers = (peer for status in waiting for peer in status.members if peer.member.replica != status.replica)
        is_mirror_running = any(peer.last_contact_seconds < CONTACT_SECONDS for peer in peers)
        return self._elapsed() < max(self._seconds, CATCH_UP_SECONDS if is_mirror_running else 0.0)

    async def _try_handover(self, status: GroupStatus) -> None:
        if not self._has_time([status]) or (successor := _find_successor(self._view.topology(), status)) is None:
            return
        self._tried.add(status.group)
        try:
            await self._host.hand_over_vote(status.group, successor, deadline=self._clock.monotonic() + self._seconds)
        except DwError as error:  # a handover that timed out may still complete
            self._errors[status.group] = error

    def _elapsed(self) -> float:
        return self._clock.monotonic() - self._began


def _is_waiting(topology: Topology, status: GroupStatus, *, was_tried: bool) -> bool:
    configuration, voters = status.configuration, status.configuration.voters()
    if len(voters) != 1 or len(configuration.members) == 1 or topology.shard_map.has_replaced(status.group):
        return False
    if voters[0].replica != status.replica:
        is_involved = was_tried or status.replica in configuration.outgoing or status.leader == status.replica
        return is_involved and not _has_other_leader(status)
    is_changing = configuration.is_joint or topology.shard_map.resharding_of(status.group) is not None
    return is_changing or _find_successor(topology, status) is not None


def _has_other_leader(status: GroupStatus) -> bool:
    """Returns whether another replica leads, and no longer needs this one."""
    return status.leader not in {NO_REPLICA, status.replica} and not status.configuration.is_joint


def _find_successor(topology: Topology, status: GroupStatus) -> NodeId | None:
    if status.alarm is not None:  # the mirror's state may differ, and be the wrong one
        return None
    with suppress(DwError):  # an unreadable pin must not keep the node from stopping
        member = find_vote_successor(topology, status.group, status.configuration)
        if member is not None and member.replica != status.replica:
            return member.node
    return None
