"""Explains why a node is unreachable, cannot store data, or is not allowed to lead Raft groups."""

from collections.abc import Iterator

from dwd.api.admin.snapshot import ClusterSnapshot, NodeSnapshot
from dwd.api.admin.why import device
from dwd.api.admin.why.explanation import RECOVER, Explanation, Reason
from dwd.base import subjects
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import format_duration, format_time

GONE = frozenset({"retired", "lost"})


def explain(snapshot: ClusterSnapshot, node: NodeSnapshot, jobs: tuple[Reason, ...] = ()) -> Explanation:
    words = [node.state, *(["full"] if node.full else []), *([node.standing] if node.standing != "active" else [])]
    words += [*(["in maintenance"] if node.maintenance_until_unix_ms else []), *(["failed over"] * node.failed_over)]
    reasons = [
        *_explain_daemon(snapshot, node),
        *_explain_disk_and_clock(node),
        *_explain_replicas(snapshot, node),
        *_explain_devices(snapshot, node),
    ]
    reasons += _explain_operator_actions(node)
    if node.standing == "drained":
        advice = f"dwctl node undrain {node.name}, or to remove it: dwctl node remove {node.name}"
        reasons.append(Reason(about=f"node {node.name}, which was drained,", waits_for="an operator", next=advice))
    status = ", ".join(words)
    about = (subjects.node(node.name),)
    return Explanation(id=node.name, what="node", standing=status, reasons=(*reasons, *jobs), subjects=about)


def _explain_daemon(snapshot: ClusterSnapshot, node: NodeSnapshot) -> Iterator[Reason]:
    if node.up:
        return
    last_contact = "" if node.silent_seconds is None else f"; last seen {format_duration(node.silent_seconds)} ago"
    check_hint = f"check that dwd is running on the node and is reachable at {node.address}"
    lost_hint = (
        f"if it is permanently lost: dwctl node remove {node.name}" if snapshot.has_leader(CONTROL_GROUP) else RECOVER
    )
    is_expected = node.failed_over or node.maintenance_until_unix_ms
    yield Reason(
        about=f"node {node.name}",
        waits_for=f"its daemon, which is not responding at {node.address}{last_contact}",
        next=f"start it again when maintenance is complete; {lost_hint}"
        if is_expected
        else f"{check_hint}; {lost_hint}",
    )
    if node.autopilot:
        what = f"its turn to remove {node.name}: {node.autopilot}"
        yield Reason(about="autopilot", waits_for=what, next="dwctl topology autopilot")


def _explain_operator_actions(node: NodeSnapshot) -> Iterator[Reason]:
    about = f"node {node.name}"
    if node.maintenance_until_unix_ms:
        what = f"the end of its maintenance at {format_time(node.maintenance_until_unix_ms)}"
        what += f" ({node.maintenance_reason})" if node.maintenance_reason else ""
        advice = f"to end it now: dwctl node maintenance off {node.name}"
        yield Reason(about=about, waits_for=f"{what}; until then its data is not rebuilt", next=advice)
    if node.failed_over:
        what = "an operator to fail it back; until then it leads no groups and serves no clients"
        yield Reason(about=about, waits_for=what, next=f"dwctl failover node {node.name} --return")
    for name in node.unapplied:
        what = f"{node.name} to apply it: {node.unapplied_why}"
        yield Reason(about=f"setting {name}", waits_for=what, next=f"dwctl settings explain {name}")


def _explain_disk_and_clock(node: NodeSnapshot) -> Iterator[Reason]:
    if node.full:
        yield Reason(
            about=f"node {node.name}",
            waits_for=f"free space on its data disk, full for {format_duration(node.full_seconds)} ({node.full})",
            next="delete objects, or free space on the file system of its data_dir",
        )
    if node.clock_off:
        direction = "ahead of" if node.clock_offset_seconds > 0 else "behind"
        yield Reason(
            about=f"node {node.name}",
            waits_for=f"its clock, which is {abs(node.clock_offset_seconds):.1f} s {direction} the other nodes",
            next="synchronize its clock, for example with NTP; until then it cannot lead any group",
        )
    if node.disk_slow:
        yield Reason(about=f"node {node.name}", waits_for="its log disk, which is slow; it transfers leadership away")


def _explain_replicas(snapshot: ClusterSnapshot, node: NodeSnapshot) -> Iterator[Reason]:
    for group in snapshot.groups:
        for member, state in group.members:
            if member == node.name and state == "quarantined":
                yield Reason(
                    about=f"its replica of {group.name}",
                    waits_for=f"a snapshot from the leader: it is quarantined ({group.quarantined})",
                )
            if member == node.name and state in {"missing", "failed"}:
                yield Reason(about=f"its replica of {group.name}, {state},", waits_for="the leader to re-create it")


def _explain_devices(snapshot: ClusterSnapshot, node: NodeSnapshot) -> Iterator[Reason]:
    devices = [entry for entry in snapshot.devices if entry.node == node.id]
    if node.up:
        for entry in devices:
            yield from device.list_wait_reasons(snapshot, entry)
    may_be_arbiter = node.is_arbiter or (not node.up and not devices)
    if not may_be_arbiter and all(entry.state in GONE for entry in devices):
        why = (
            f"all its devices are {', '.join(sorted({entry.state for entry in devices}))}" if devices else "it has none"
        )
        yield Reason(
            about=f"node {node.name}",
            waits_for=f"a device: {why}, so it stores no data",
            next="add a new directory under [[device]] in its configuration file and restart it",
        )
