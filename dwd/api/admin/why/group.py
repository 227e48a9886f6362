"""Explains a Raft group's problems with its leader and members."""

from collections.abc import Iterator

from dwd.api.admin.snapshot import ClusterSnapshot, GroupSnapshot
from dwd.api.admin.why.explanation import RECOVER, Explanation, Reason
from dwd.base import subjects
from dwd.base.ids import group_kind

FINE = frozenset({"leader", "replicate", "unknown"})
BEHIND = frozenset({"probe", "snapshot"})


def explain(snapshot: ClusterSnapshot, group: GroupSnapshot, jobs: tuple[Reason, ...] = ()) -> Explanation:
    led = f"led by {group.leader}" if group.leader else "no leader"
    return Explanation(
        id=str(group.group),
        what="shard" if group_kind(group.group) == "shard" else "group",
        standing=led,
        reasons=(*list_wait_reasons(snapshot, group), *jobs),
        subjects=(subjects.group(group.group),),
    )


def list_group_wait_reasons(snapshot: ClusterSnapshot, number: int) -> tuple[Reason, ...]:
    """Returns what a group is waiting for, even if no responding node has a replica of it."""
    return tuple(list_wait_reasons(snapshot, snapshot.group(number) or GroupSnapshot(group=number, leader="")))


def list_wait_reasons(snapshot: ClusterSnapshot, group: GroupSnapshot) -> Iterator[Reason]:
    """Yields what the group and its replicas are waiting for."""
    if not group.leader:
        yield _explain_missing_leader(snapshot, group)
    elif not snapshot.is_up(group.leader):
        yield Reason(about=group.name, waits_for=f"its leader {group.leader} to respond, or for a new leader")
    for name, state in group.members:
        about = f"{group.name}, replica on {name},"
        if not snapshot.is_up(name):
            if group.leader and name != group.leader:
                what = "its node, which is not responding"
                yield Reason(about=about, waits_for=what, next=f"dwctl why {name}")
        elif state == "quarantined":
            yield Reason(about=about, waits_for=f"a snapshot from the leader: it is quarantined ({group.quarantined})")
        elif state in BEHIND:
            yield Reason(about=about, waits_for="missing log entries or a snapshot; it is catching up")
        elif state not in FINE:
            yield Reason(about=f"{about} {state},", waits_for="the leader to re-create it")
    if group.alarm:
        yield Reason(about=group.name, waits_for=f"an operator: {group.alarm}", next="dwctl raft status")


def _explain_missing_leader(snapshot: ClusterSnapshot, group: GroupSnapshot) -> Reason:
    if group.waits_for:
        return Reason(about=group.name, waits_for=f"a leader, which needs {group.waits_for}", next=group.next)
    silent = [name for name, _ in group.members if not snapshot.is_up(name)]
    cause = f" while {', '.join(silent)} {'is' if len(silent) == 1 else 'are'} unreachable" if silent else ""
    advice = f"start the unreachable nodes; {RECOVER}" if silent else "dwctl raft status"
    return Reason(about=group.name, waits_for=f"a leader{cause}", next=advice)
