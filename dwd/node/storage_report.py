"""Adds to this node's status which disks its directories are on, and which keys and metadata copies it has."""

import math
from pathlib import Path
from typing import Any

from dwd.base.disk_sets import DiskSet
from dwd.base.ids import hex_id
from dwd.cluster.decommission.rpc.node_reports import encode_disk_sets
from dwd.features.context import FeatureContext, per_node
from dwd.meta.copy_status import CopyStatus
from dwd.runtime.disks import find_disk_sets, read_machine_id

REREAD_SECONDS = 60.0
"""How long the disks under a directory are remembered. They change when a RAID loses a member, or a volume grows."""


class DiskLookup:
    """Remembers the disks under this node's directories."""

    def __init__(self, context: FeatureContext) -> None:
        self.machine = read_machine_id() or hex_id(context.node)
        self._clock, self._read_at = context.clock, -math.inf
        self._known: dict[tuple[Path, int], tuple[DiskSet, ...]] = {}
        self._file_systems = {path: path.stat().st_dev for path in (context.paths.data, context.paths.identity)}

    def find(self, path: Path, file_system_id: int | None = None) -> tuple[DiskSet, ...]:
        """Returns the disks under a device's directory, or under data_dir or identity_dir if the ID is omitted."""
        if (now := self._clock.monotonic()) - self._read_at > REREAD_SECONDS:
            self._known, self._read_at = {}, now
        key = (path, self._file_systems[path] if file_system_id is None else file_system_id)
        if key not in self._known:
            self._known[key] = find_disk_sets(*key, self.machine)
        return self._known[key]


disk_lookup = per_node(DiskLookup)


def add_storage(context: FeatureContext, reply: Any) -> None:
    """Fills in the NodeStatusReply's `storage`, the disks of its devices, and whether it is meant to have none."""
    reply.node.arbiter = not context.device_paths
    lookup, storage = disk_lookup(context), reply.storage
    storage.machine = lookup.machine
    storage.data_disks.extend(encode_disk_sets(lookup.find(context.paths.data)))
    storage.key_disks.extend(encode_disk_sets(lookup.find(context.paths.identity)))
    storage.keyring_version = context.keyring().active_version
    copy = context.get(CopyStatus)
    storage.metadata_copies.extend(map(hex_id, copy.list_current_devices()))
    storage.key_shares.extend(map(hex_id, copy.list_share_holders()))
    storage.whole_keys.extend(map(hex_id, copy.whole_keys))
    schedules = {hex_id(device): state.schedule for device, (state, _) in context.scrub.states().items()}
    for device in reply.devices:
        device.rotating = (schedule := schedules.get(device.id)) is not None and schedule.is_rotating
        if device.file_system_id and device.state not in {"hung", "failed"}:
            device.disks.extend(encode_disk_sets(lookup.find(Path(device.path), device.file_system_id)))
