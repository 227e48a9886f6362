"""Names that only programs of earlier releases use. See `dwd.base.former_paths`."""

from __future__ import annotations

import asyncio

from dwd.base.errors import Conflict, DwError, VersionRefused
from dwd.node.blocks.device_opener import DeviceOpener, DeviceSetup
from dwd.node.blocks.devices import DeviceSet


async def open_devices(setup: DeviceSetup, opener: DeviceOpener) -> DeviceSet:
    """Opens every directory. Raises Conflict or VersionRefused if one belongs to another daemon or cluster."""
    await opener.scan_markers()
    errors = await asyncio.gather(*(opener.open(slot) for slot in opener.slots), return_exceptions=True)
    devices = DeviceSet(opener.slots, setup.starts)
    for error in errors:
        if error is not None and (isinstance(error, Conflict | VersionRefused) or not isinstance(error, DwError)):
            for device in devices.list_open_devices():
                await device.close()
            raise error
    return devices
