"""The configured device directories of this node, and the state of each."""

from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState
from dwd.node.data_dir.starts import StartTokens
from dwd.node.device_processes.device import DeviceProcess
from dwd.node.membership.announce import LocalDevice, weight_of

OwnDevice = Device | DeviceProcess


@frozen
class KnownDevice:
    """Records which device a directory last held, and on which mount."""

    device: DeviceId | None
    """The device that belongs in the directory, or None if that device has moved or the record was lost."""
    mount: Path
    """The mount point of its file system: the directory itself, or one above it."""
    inner_path: str = ""
    """The directory's path within that file system. It is empty if unknown."""
    displaced: tuple[DeviceId, ...] = ()
    """The devices that the directory held earlier, until they are found elsewhere or marked as lost."""
    excluded: bool = False
    """Whether the disk is kept out of the cluster.

    That happens if it is a clone of another node's device, or if it is retired and its data is not needed.
    """


class Content(Enum):
    """What a directory was last seen to contain."""

    UNKNOWN = auto()
    """The directory has not been read, or contains something that this node cannot use."""
    DEVICE = auto()
    MISSING = auto()
    """The device is missing, and the directory cannot be formatted: it is unmounted, absent or has other files."""
    EMPTY = auto()
    """The directory has been empty since the node started, as a replacement disk would be."""
    EMPTIED = auto()
    """The directory became empty while the node was running."""
    MOUNT_POINT = auto()
    """The directory is empty, and seems to be a mount point whose disk is not mounted."""


@dataclass(slots=True, kw_only=True, eq=False)
class DeviceDir:
    """A configured device directory. If `device` is None, the directory is out of service for `reason`.

    `id` is the device that the directory contains, or should contain if the device is missing. No two directories share
    an `id`.
    """

    path: Path
    share: float
    zone: str
    rack: str
    id: DeviceId | None
    device: OwnDevice | None = None
    reason: str = ""
    given_up: tuple[DeviceId, ...] = ()
    """Devices that this directory held earlier and whose data can be rebuilt.

    Each stays listed until the cluster has marked it as lost.
    """
    capacity_bytes: int = 0
    suspect: str = ""
    """Why the device may be missing fragments. It is cleared once the cluster has been told."""
    content: Content = Content.UNKNOWN
    is_hung: bool = False
    may_format: bool = False
    """Allows the next attempt at opening to format the directory, if it is still empty."""
    has_old_token: bool = False
    """Whether a new random token must be written to the directory, to mark it as the newest copy of its device.

    An old token shows that fragments may be missing. So it is kept until the cluster knows the device is suspect.
    """
    rejected: str = ""
    """Why the cluster does not use the device that is open here."""
    added_list: tuple[Path, ...] = ()
    """The list of added directories that was last written to the device. See `dwd.node.config.added_devices`."""
    is_starting: bool = True
    """True until the first attempt at opening has ended. Only that attempt formats a newly configured directory."""

    @property
    def is_empty(self) -> bool:
        return self.content in {Content.EMPTY, Content.EMPTIED, Content.MOUNT_POINT}


class DeviceSet:
    """All devices of this node, in the order of the settings."""

    def __init__(self, slots: list[DeviceDir], starts: StartTokens | None = None) -> None:
        """Creates the set.

        After `clear_suspicion`, the directory needs a new token (see `DeviceDir.has_old_token`). If `starts` is given,
        `clear_suspicion` writes the token itself, and may block. The daemon omits `starts`, and its device monitor
        writes the token.
        """
        self.slots = slots
        self._starts = starts

    def list_open_devices(self) -> tuple[OwnDevice, ...]:
        return tuple(slot.device for slot in self.slots if slot.device is not None)

    def clear_suspicion(self, device: DeviceId) -> None:
        """Clears a device's `suspect` state, after the cluster has been told to check its fragments."""
        for slot in self.slots:
            if slot.id == device and slot.suspect:
                if self._starts is not None:
                    self._starts.renew(slot.path)
                slot.suspect, slot.has_old_token = "", self._starts is None

    def describe_devices(self) -> tuple[LocalDevice, ...]:
        """Describes each device that is here or is expected here."""
        return tuple(_describe(slot, slot.id) for slot in self.slots if slot.id is not None and not slot.rejected)

    def list_unused(self) -> dict[str, str]:
        """Returns the directories that `describe_devices` leaves out, each with the reason."""
        return {str(slot.path): slot.rejected or slot.reason for slot in self.slots if slot.id is None or slot.rejected}


def _describe(slot: DeviceDir, device: DeviceId) -> LocalDevice:
    failed, read_only = slot.reason, ""
    if slot.device is not None:
        failed = "" if slot.device.serves else slot.device.reason or slot.device.state.value
        read_only = slot.device.reason if slot.device.state is DeviceState.READ_ONLY else ""
    return LocalDevice(
        device=device,
        weight=weight_of(slot.capacity_bytes, slot.share),
        capacity_bytes=slot.capacity_bytes,
        failed=failed,
        missing=slot.is_empty or slot.content is Content.MISSING,
        hung=slot.is_hung,
        read_only=read_only,
        suspect=slot.suspect,
        given_up=slot.given_up,
        zone=slot.zone,
        rack=slot.rack,
    )
