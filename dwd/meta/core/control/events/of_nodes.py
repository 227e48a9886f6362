"""Derives the cluster history events for commands about nodes and devices.

A function that takes a command yields that command's events. It does not apply the command.
"""

from collections.abc import Iterator
from dataclasses import replace

from dwd.base import subjects
from dwd.base.ids import DeviceId, NodeId, hex_id
from dwd.meta.core.absences import AbsenceKind, absence_setting_name
from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.events.commands import Cause, RecordEvent, Severity
from dwd.meta.core.control.rows import DeviceState, Liveness, NodeStanding
from dwd.meta.core.control.settings.table import read_setting
from dwd.meta.core.tx import Reader

_STANDINGS = {
    NodeStanding.ACTIVE: ("node.undrained", "is active again"),
    NodeStanding.DRAINING: ("node.draining", "is being drained"),
    NodeStanding.DRAINED: ("node.drained", "is drained"),
}
_ANNOUNCED = {AbsenceKind.MAINTENANCE: "maintenance.began", AbsenceKind.FAILOVER: "failover.began"}
"""Maps each kind of planned node absence (maintenance or failover) to the event that begins it.

If a node goes down during such an absence, that event is recorded as the cause.
"""
_STATES = {
    DeviceState.ACTIVE: ("device.recovered", "serves again", Severity.INFO),
    DeviceState.FAILED: ("device.failed", "failed", Severity.WARNING),
    DeviceState.READ_ONLY: ("device.read_only", "takes no more writes", Severity.WARNING),
    DeviceState.LOST: ("device.lost", "was given up", Severity.WARNING),
    DeviceState.RETIRED: ("device.retired", "was retired", Severity.INFO),
}


def node_name(reader: Reader, node: int) -> str:
    """Returns the node's name, or its ID if it is not a member."""
    row = reader.row("SELECT name FROM nodes WHERE node = ?", (node,))
    return hex_id(node) if row is None else str(row[0])


def node_joined_event(name: str) -> RecordEvent:
    return RecordEvent(kind="node.joined", text=f"{name} joined the cluster", about=(subjects.node(name),))


def node_down_event(name: str) -> RecordEvent:
    about = (subjects.node(name),)
    return RecordEvent(kind="node.down", text=f"{name} stopped answering", about=about, severity=Severity.WARNING)


def node_added_events(reader: Reader, command: commands.AddNode) -> Iterator[RecordEvent]:
    if reader.row("SELECT 1 FROM nodes WHERE node = ?", (command.node,)) is None:
        yield node_joined_event(command.name)
    else:
        yield from liveness_events(reader, commands.SetNodeLiveness(node=command.node, liveness=Liveness.UP))


def node_moved_events(reader: Reader, command: commands.UpdateNode) -> Iterator[RecordEvent]:
    for name, *before in reader.rows("SELECT name, grpc, zone, rack FROM nodes WHERE node = ?", (command.node,)):
        after = {"address": command.addresses.grpc, "zone": command.domain.zone, "rack": command.domain.rack}
        changes = [
            f"{what} {old or 'none'} to {new or 'none'}"
            for old, (what, new) in zip(before, after.items(), strict=True)
            if old != new
        ]
        if changes:
            text = f"{name} moved from {', from '.join(changes)}"
            yield RecordEvent(kind="node.moved", text=text, about=(subjects.node(name),))


def node_removed_events(reader: Reader, command: commands.RemoveNode) -> Iterator[RecordEvent]:
    for (name,) in reader.rows("SELECT name FROM nodes WHERE node = ?", (command.node,)):
        yield RecordEvent(kind="node.removed", text=f"{name} was removed", about=(subjects.node(name),))


def liveness_events(reader: Reader, command: commands.SetNodeLiveness) -> Iterator[RecordEvent]:
    row = reader.row("SELECT name FROM nodes WHERE node = ? AND liveness <> ?", (command.node, command.liveness))
    if row is None:
        return
    node = subjects.node(row[0])
    if command.liveness is Liveness.DOWN:
        announced = (
            kind
            for absence, kind in _ANNOUNCED.items()
            if read_setting(reader, absence_setting_name(absence, command.node))
        )
        yield replace(node_down_event(row[0]), causes=tuple(Cause(about=node, kinds=(kind,)) for kind in announced))
    else:
        causes = (Cause(about=node, kinds=("node.down",)),)
        yield RecordEvent(kind="node.up", text=f"{row[0]} answers again", about=(node,), causes=causes)


def node_drain_events(reader: Reader, command: commands.SetNodeStanding) -> Iterator[RecordEvent]:
    name, (kind, words) = node_name(reader, command.node), _STANDINGS[command.standing]
    yield RecordEvent(kind=kind, text=f"{name} {words}", about=(subjects.node(name),))


def device_added_events(reader: Reader, command: commands.AddDevice) -> Iterator[RecordEvent]:
    name, about = _describe_device(reader, command.device, command.node)
    stored = reader.row("SELECT weight FROM devices WHERE device = ?", (command.device,))
    if stored is None:
        causes = (Cause(about=about[1], kinds=("node.joined",), within_ms=60_000),)
        yield RecordEvent(kind="device.added", text=f"{name} was added", about=about, causes=causes)
    elif stored[0] != command.weight:
        text = f"{name} has weight {command.weight}, after {stored[0]}"
        yield RecordEvent(kind="device.reweighted", text=text, about=about)


def device_state_events(reader: Reader, command: commands.SetDeviceState) -> Iterator[RecordEvent]:
    row = reader.row("SELECT node FROM devices WHERE device = ?", (command.device,))
    if row is None or command.state not in _STATES:
        return
    (name, about), (kind, words, severity) = _describe_device(reader, command.device, row[0]), _STATES[command.state]
    failure = Cause(about=about[0], kinds=("device.failed", "device.read_only"))
    yield RecordEvent(
        kind=kind,
        text=f"{name} {words}: {command.reason}" if command.reason else f"{name} {words}",
        about=about,
        severity=severity,
        causes=(failure,) if command.state is DeviceState.ACTIVE else (),
    )


def device_drain_events(reader: Reader, command: commands.SetDeviceDraining) -> Iterator[RecordEvent]:
    row = reader.row("SELECT node FROM devices WHERE device = ?", (command.device,))
    if row is not None:
        name, about = _describe_device(reader, command.device, row[0])
        kind, words = ("draining", "is being drained") if command.draining else ("undrained", "takes data again")
        yield RecordEvent(kind=f"device.{kind}", text=f"{name} {words}", about=about)


def device_returned_events(reader: Reader, command: commands.ReturnDevice) -> Iterator[RecordEvent]:
    name, about = _describe_device(reader, command.device, command.node)
    causes = (Cause(about=about[0], kinds=("device.failed", "device.lost")),)
    yield RecordEvent(kind="device.recovered", text=f"{name} was found and serves again", about=about, causes=causes)


def _describe_device(reader: Reader, device: DeviceId, node: NodeId) -> tuple[str, tuple[str, str]]:
    """Returns the device's display name, and the labels by which events refer to the device and to its node."""
    name = node_name(reader, node)
    return f"Device {hex_id(device)[:8]} of {name}", (subjects.device(device), subjects.node(name))


def absence_events(reader: Reader, command: SetSetting) -> Iterator[RecordEvent]:
    """Yields the events for a setting that fails a node over, or makes the node stop leading Raft groups.

    A failover causes an event when it is set and when it is removed, but not when it is updated. Maintenance events are
    recorded elsewhere.
    """
    for node, name in list(reader.rows("SELECT node, name FROM nodes")):
        about = (subjects.node(name),)
        if command.name == absence_setting_name(AbsenceKind.RELIEF, node) and command.value:
            yield RecordEvent(kind="failover.relieved", text=f"{name} hands over all that it leads", about=about)
        elif command.name != absence_setting_name(AbsenceKind.FAILOVER, node):
            continue
        elif not command.value:
            yield RecordEvent(kind="failover.ended", text=f"{name} leads and serves clients again", about=about)
        elif not read_setting(reader, command.name):
            yield RecordEvent(kind="failover.began", text=f"{name} gives up its leaderships and clients", about=about)
