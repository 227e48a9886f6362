"""Applies the commands that add, update and remove nodes and devices."""

from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument, NotFound, PermissionDenied, SafetyRefused
from dwd.base.ids import ID_BITS, DeviceId, NodeId, hex_id
from dwd.base.settings.keys import Scope
from dwd.meta.core.control.commands import (
    AddDevice,
    AddNode,
    RemoveNode,
    ReturnDevice,
    SetDeviceDraining,
    SetDeviceState,
    SetNodeLiveness,
    SetNodeStanding,
    UpdateNode,
)
from dwd.meta.core.control.keyring_version import require_keyring
from dwd.meta.core.control.rows import DeviceState, Liveness, NodeStanding
from dwd.meta.core.control.settings import table as settings
from dwd.meta.core.control.state import Control, Part, check_blob, check_name, check_text
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At
from dwd.meta.core.versions import OLDEST

NODES_MAX = 1_000
DEVICES_PER_NODE_MAX = 256
REMOVED_MAX = 1_000
"""The number of removed nodes to remember. Older ones are forgotten, and then count as unknown."""
FINAL_STATES = (DeviceState.LOST, DeviceState.RETIRED)


def _require_node(control: Control, node: NodeId) -> None:
    if control.tx.row("SELECT 1 FROM nodes WHERE node = ?", (node,)) is None:
        raise NotFound("meta.no_such_node", f"node {hex_id(node)} is not of this cluster")


def add_node(control: Control, command: AddNode, at: At) -> Receipt:
    if not 0 < command.node < 1 << ID_BITS:
        raise InvalidArgument("meta.node_id", "a node id is a positive number of 63 bits")
    check_name(command.name, "a node's name")
    addresses, domain = command.addresses, command.domain
    check_text(addresses.grpc, addresses.s3, addresses.admin, domain.region, domain.zone, domain.rack)
    check_blob(command.sealing_key, command.sealed_keyring)
    require_keyring(control, command.keyring_version)
    same_name = control.tx.row("SELECT node FROM nodes WHERE name = ?", (command.name,))
    if same_name is not None and same_name[0] != command.node:
        raise AlreadyExists("meta.node_name_taken", f"another node is named {command.name}")
    if control.tx.row("SELECT 1 FROM removed_nodes WHERE node = ?", (command.node,)) is not None:
        raise PermissionDenied(
            "meta.node_removed",
            f"node {hex_id(command.node)} was removed from the cluster",
            hint="empty its directories and join it as a new node, with a new token",
        )
    existing = control.tx.row(
        "SELECT joined, sealing_key, version_newest, standing, standing_since FROM nodes WHERE node = ?",
        (command.node,),
    )
    if existing is not None and existing[1] != command.sealing_key:
        raise PermissionDenied("meta.node_is_another", f"node {hex_id(command.node)} is a member with another key")
    count = control.tx.row("SELECT count(*) FROM nodes") or (0,)
    if existing is None and count[0] >= NODES_MAX:
        raise Busy("meta.nodes", f"a region may have {NODES_MAX} nodes")

    control.tx.run(
        "INSERT OR REPLACE INTO nodes VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            command.node,
            command.name,
            addresses.grpc,
            addresses.s3,
            addresses.admin,
            domain.region,
            domain.zone,
            domain.rack,
            command.sealing_key,
            command.sealed_keyring,
            Liveness.UP,
            at.stamp,
            at.stamp if existing is None else existing[0],
            OLDEST if existing is None else existing[2],
            NodeStanding.ACTIVE if existing is None else existing[3],
            at.stamp if existing is None else existing[4],
        ),
    )
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=existing is not None)


def update_node(control: Control, command: UpdateNode, at: At) -> Receipt:
    addresses, domain = command.addresses, command.domain
    check_text(addresses.grpc, addresses.s3, addresses.admin, domain.region, domain.zone, domain.rack)
    _require_node(control, command.node)
    control.tx.run(
        "UPDATE nodes SET grpc = ?, s3 = ?, admin = ?, region = ?, zone = ?, rack = ?, version_newest = ?"
        " WHERE node = ?",
        (
            addresses.grpc,
            addresses.s3,
            addresses.admin,
            domain.region,
            domain.zone,
            domain.rack,
            max(OLDEST, command.version_newest),
            command.node,
        ),
    )
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def remove_node(control: Control, command: RemoveNode, at: At) -> Receipt:
    holding = control.tx.row(
        "SELECT device FROM devices WHERE node = ? AND state NOT IN (?, ?) LIMIT 1", (command.node, *FINAL_STATES)
    )
    if holding is not None:
        raise SafetyRefused(
            "meta.node_holds_data",
            f"device {hex_id(holding[0])} of the node still holds data",
            hint="drain the node, or declare its devices lost",
        )
    row = control.tx.row("SELECT name, standing FROM nodes WHERE node = ?", (command.node,))
    if row is not None and row[1] == NodeStanding.ACTIVE:
        raise SafetyRefused("meta.node_is_active", f"node {row[0]} is active", hint="drain it first")
    if row is not None:
        _record_removed_node(control, command.node, row[0], at)
    control.tx.run("DELETE FROM nodes WHERE node = ?", (command.node,))
    settings.delete_overrides(control, Scope(node=command.node))
    existed = row is not None
    control.tx.run("DELETE FROM devices WHERE node = ?", (command.node,))
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=existed)


def _record_removed_node(control: Control, node: NodeId, name: str, at: At) -> None:
    control.tx.run("INSERT OR REPLACE INTO removed_nodes VALUES (?, ?, ?)", (node, name, at.stamp))
    control.tx.run(
        "DELETE FROM removed_nodes WHERE node IN"
        " (SELECT node FROM removed_nodes ORDER BY removed DESC, node LIMIT -1 OFFSET ?)",
        (REMOVED_MAX,),
    )


def set_node_standing(control: Control, command: SetNodeStanding, at: At) -> Receipt:
    row = control.tx.row("SELECT name, standing FROM nodes WHERE node = ?", (command.node,))
    if row is None:
        raise NotFound("meta.no_such_node", f"node {hex_id(command.node)} is not of this cluster")
    name, standing = row
    if command.standing is NodeStanding.DRAINED and standing == NodeStanding.ACTIVE:
        raise Conflict("meta.node_not_draining", f"node {name} is active, so it is not drained")
    others = control.tx.row("SELECT 1 FROM nodes WHERE node <> ? AND standing = ?", (command.node, NodeStanding.ACTIVE))
    if command.standing is not NodeStanding.ACTIVE and others is None:
        raise SafetyRefused(
            "meta.last_active_node", f"node {name} is the last active one", hint="add a node, or undrain another"
        )
    if standing != command.standing:
        control.tx.run(
            "UPDATE nodes SET standing = ?, standing_since = ? WHERE node = ?",
            (command.standing, at.stamp, command.node),
        )
        control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def set_node_liveness(control: Control, command: SetNodeLiveness, at: At) -> Receipt:
    _require_node(control, command.node)
    control.tx.run(
        "UPDATE nodes SET liveness = ?1, liveness_since = ?2 WHERE node = ?3 AND liveness <> ?1",
        (command.liveness, at.stamp, command.node),
    )
    if control.tx.changed():
        control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def add_device(control: Control, command: AddDevice, at: At) -> Receipt:
    if not 0 < command.device < 1 << ID_BITS:
        raise InvalidArgument("meta.device_id", "a device id is a positive number of 63 bits")
    if command.weight < 0 or command.capacity_bytes < 0:
        raise InvalidArgument("meta.device_weight", "weight and capacity are not negative")
    check_text(command.rack, command.zone)
    _require_node(control, command.node)
    existing = _find_device(control, command.device)
    if existing is not None and existing[0] != command.node:
        raise Conflict("meta.device_elsewhere", "a device of this id belongs to another node", node=existing[0])

    if existing is None:
        _check_device_limit(control, command.node)
        control.tx.run(
            "INSERT INTO devices VALUES (?, ?, ?, ?, ?, ?, '', ?, ?, 0)",
            (
                command.device,
                command.node,
                command.weight,
                command.capacity_bytes,
                DeviceState.ACTIVE,
                at.stamp,
                command.rack,
                command.zone,
            ),
        )
    else:
        control.tx.run(
            "UPDATE devices SET weight = ?, capacity_bytes = ?, rack = ?, zone = ? WHERE device = ?",
            (command.weight, command.capacity_bytes, command.rack, command.zone, command.device),
        )
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=existing is not None)


def set_device_state(control: Control, command: SetDeviceState, at: At) -> Receipt:
    check_text(command.reason)
    if command.state is DeviceState.DRAINING:
        raise InvalidArgument("meta.device_state", "draining is wished for, not reported: SetDeviceDraining")
    row = _require_device(control, command.device)
    retiring = row[1] == DeviceState.LOST and command.state is DeviceState.RETIRED
    if row[1] in FINAL_STATES and row[1] != command.state and not retiring:
        raise Conflict("meta.device_gone", "the device was given up; what comes back must join as a new one")
    if row[1] != command.state:
        control.tx.run(
            "UPDATE devices SET state = ?, state_since = ?, reason = ? WHERE device = ?",
            (command.state, at.stamp, command.reason, command.device),
        )
        control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def set_device_draining(control: Control, command: SetDeviceDraining, at: At) -> Receipt:
    row = _require_device(control, command.device)
    if row[1] in FINAL_STATES:
        raise Conflict("meta.device_gone", "the device was given up: there is nothing to drain")
    control.tx.run(
        "UPDATE devices SET draining = ?1 WHERE device = ?2 AND draining <> ?1", (command.draining, command.device)
    )
    if control.tx.changed():
        control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def reactivate_device(control: Control, command: ReturnDevice, at: At) -> Receipt:
    _require_node(control, command.node)
    owner, state = _require_device(control, command.device)
    if owner == command.node and state not in FINAL_STATES:
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    is_retired = state == DeviceState.RETIRED
    if is_retired and not command.even_retired:
        raise Conflict("meta.device_gone", "the device is retired")
    if control.tx.row("SELECT 1 FROM nodes WHERE node = ? AND standing <> ?", (command.node, NodeStanding.ACTIVE)):
        raise Conflict("meta.device_gone", "a node that is leaving takes no device back")
    if owner != command.node:
        owner_is_up = control.tx.row("SELECT 1 FROM nodes WHERE node = ? AND liveness = ?", (owner, Liveness.UP))
        if owner_is_up and state not in {DeviceState.FAILED, *FINAL_STATES}:
            raise Conflict("meta.device_elsewhere", "the device works on another node", node=owner)
        _check_device_limit(control, command.node)

    control.tx.run(
        "UPDATE devices SET node = ?, state = ?, state_since = ?, reason = '', draining = max(draining, ?)"
        " WHERE device = ?",
        (command.node, DeviceState.ACTIVE, at.stamp, is_retired, command.device),
    )
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=True)


def _check_device_limit(control: Control, node: NodeId) -> None:
    count = control.tx.row("SELECT count(*) FROM devices WHERE node = ?", (node,)) or (0,)
    if count[0] >= DEVICES_PER_NODE_MAX:
        raise Busy("meta.devices", f"a node may have {DEVICES_PER_NODE_MAX} devices")


def _require_device(control: Control, device: DeviceId) -> tuple[int, int]:
    row = _find_device(control, device)
    if row is None:
        raise NotFound("meta.no_such_device", f"device {hex_id(device)} is not of this cluster")
    return row


def _find_device(control: Control, device: DeviceId) -> tuple[int, int] | None:
    """Returns the device's node and state, or None if it is unknown."""
    row = control.tx.row("SELECT node, state FROM devices WHERE device = ?", (device,))
    return None if row is None else (row[0], row[1])
