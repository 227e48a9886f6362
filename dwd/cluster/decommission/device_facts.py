"""Helpers for device jobs: they resolve the device argument and collect what nodes report about devices."""

import json
from collections.abc import Collection, Mapping
from typing import Protocol

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId, hex_id, parse_hex_id
from dwd.meta.core.control.lookup import node_name, resolve_device
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow
from dwd.meta.jobs.kinds import JobPlan

DEVICE = "device"


@frozen
class ScrubProgress:
    """The scrub progress of one device.

    `order` is the id of the queried scrub request, or "" if the device has not begun that scrub. `answered` means that
    the device's node replied and that the device is serving. `found` counts the damaged fragments.
    """

    device: DeviceId
    node: NodeId
    answered: bool
    used_bytes: int = 0
    order: str = ""
    done: bool = False
    done_bytes: int = 0
    total_bytes: int = 0
    fragments: int = 0
    found: int = 0


@frozen
class NewDevice:
    """A directory that a node adds. `neighbors` are those of the node's devices on the same file system."""

    path: str
    device: DeviceId | None
    neighbors: tuple[str, ...]


class DeviceFleet(Protocol):
    async def add_device(
        self, node: NodeId, path: str, *, replaces: DeviceId | None = None, dry_run: bool = False
    ) -> NewDevice:
        """Has the node use a directory, or that of `replaces` if `path` is empty. Safe to repeat."""
        ...

    async def devices(self, order: str) -> Mapping[DeviceId, ScrubProgress]:
        """Fetches every registered device's progress on the scrub request with the id `order`."""
        ...

    async def order_scrub(
        self, node: NodeId, order: str, devices: Collection[DeviceId], *, full_speed: bool, cancel: bool = False
    ) -> None:
        """Starts or cancels a scrub on the node. Safe to repeat. Raises Unavailable if the node does not respond."""
        ...


def resolve_device_argument(topology: Topology, arguments: Mapping[str, str]) -> DeviceRow:
    """Finds the device whose id or id prefix is in the job argument `device`. Raises InvalidArgument or NotFound."""
    text = arguments.get(DEVICE, "")
    if set(arguments) - {DEVICE} or not text:
        raise InvalidArgument("device.arguments", f"the job takes exactly one argument: {DEVICE}")
    return resolve_device(topology, text)


def format_device_name(topology: Topology, row: DeviceRow) -> str:
    return f"device {hex_id(row.device)} of {node_name(topology, row.node)}"


def encode_device_details(row: DeviceRow, name: str, *, forced: bool = False) -> bytes:
    facts = {"device": hex_id(row.device), "name": name, "forced": forced}
    return json.dumps(facts, separators=(",", ":")).encode()


def decode_device(plan: JobPlan) -> tuple[DeviceId, str]:
    """Returns the device's id and its display name."""
    facts = json.loads(plan.details)
    return DeviceId(parse_hex_id(facts["device"])), facts["name"]


def is_forced(plan: JobPlan) -> bool:
    """Returns whether the operator overrode a failed safety check with `--force`."""
    forced: bool = json.loads(plan.details)["forced"]
    return forced
