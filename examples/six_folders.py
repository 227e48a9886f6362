"""Stores a file on six folders with the block store of dwd alone, and reads it back although two of them are gone.

    python -m examples.six_folders put FILE DIR        erasure codes FILE into the folders DIR/disk-1 ... DIR/disk-6
    rm -r DIR/disk-2 DIR/disk-5
    python -m examples.six_folders get DIR FILE        reads it back from the four that are left

No daemon, no metadata group and no network takes part. What a cluster keeps in metadata (which folder is which device,
the layout, the rows of the blocks) lies in DIR/catalogue.json.
"""

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from dwd.base.blocks import Handoff, Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.exits import exit_code, report
from dwd.base.ids import BlockId, ClusterId, DeviceId, LayoutEpoch, NodeId, hex_id, parse_hex_id
from dwd.base.policy import Goal, Policy
from dwd.base.units import MIB
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.marker import format_device, read_marker
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.placement.core.layout import Layout, decode_layout, encode_layout
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, layout_devices
from dwd.blocks.store import ErasureBlockStore
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.os_files import OsFiles

CLUSTER = ClusterId("0" * 32)
FOLDERS = 6
PROFILE = "rs-4-2"
"""Four fragments of data and two of parity for each block: any two may be lost."""
PIECE_BYTES = MIB
SECONDS = 30.0
OWNER = Owner(bucket="example", key="file")


@dataclass(frozen=True, slots=True, kw_only=True)
class Folders:
    """The folders as the block store sees them: each one is a node with one device. Implements `Topology`."""

    views: Mapping[DeviceId, DeviceView]
    planned: Layout

    @property
    def local_node(self) -> NodeId:
        return NodeId(1)

    def devices(self) -> Mapping[DeviceId, DeviceView]:
        return self.views

    def layout(self) -> Layout:
        return self.planned

    def layout_of(self, epoch: LayoutEpoch) -> Layout | None:
        return self.planned if epoch == self.planned.epoch else None

    def goal(self, bucket: str) -> Goal:
        del bucket
        return Goal.NONE


@asynccontextmanager
async def store_on(root: Path, devices: list[DeviceId], layout: Layout | None) -> AsyncIterator[ErasureBlockStore]:
    """Open the folders that are still there, and the store over all of them. Without a layout, plan one."""
    clock: Clock = SystemClock()
    here = LocalFragments(clock)
    with ThreadPoolExecutor(FOLDERS) as pool:
        try:
            views = {}
            for number, device in enumerate(devices, 1):
                folder = root / f"disk-{number}"
                if folder.exists():
                    here.add(await opened(folder, pool, clock))
                health = DeviceHealth.UP if folder.exists() else DeviceHealth.LOST
                views[device] = DeviceView(
                    device=device, node=NodeId(number), zone="", rack="", weight=1, health=health
                )
            planned = layout or plan_layout(layout_devices(list(views.values())), epoch=LayoutEpoch(1), partitions=64)
            topology = Folders(views=views, planned=planned)
            store = ErasureBlockStore(topology=topology, fragments=here, clock=clock, rng=SystemRng())
            try:
                yield store
            finally:
                await store.close()
        finally:
            await here.close()


async def opened(folder: Path, pool: ThreadPoolExecutor, clock: Clock) -> Device:
    """Open one folder as a device. Raises StorageFailed and Corrupt."""
    files = OsFiles()
    device = Device(
        files=files,
        path=folder,
        marker=read_marker(files, folder, CLUSTER),
        pool=pool,
        clock=clock,
        on_failed=say_failed,
        options=DeviceOptions(volume_bytes=64 * MIB, allocate_bytes=MIB),
    )
    await device.open()
    return device


def say_failed(_device: DeviceId, error: DwError) -> None:
    """Tell whoever looks on that a folder failed; the store reads from the others."""
    _ = sys.stderr.write(report(error))


async def put(source: Path, root: Path) -> None:
    """Store the file block by block, then write down where the blocks are."""
    devices = [
        format_device(OsFiles(), root / f"disk-{number}", CLUSTER, SystemRng()).device
        for number in range(1, FOLDERS + 1)
    ]
    rows = []
    async with store_on(root, devices, None) as store:
        layout = store.reader.topology.layout()
        with source.open("rb") as file:
            while piece := file.read(PIECE_BYTES):
                deadline = SystemClock().monotonic() + SECONDS
                block = await store.write(piece, policy=Policy(profile=PROFILE), owner=OWNER, deadline=deadline)
                rows.append(row_of(block))
    catalogue = {
        "devices": [hex_id(device) for device in devices],
        "layout": encode_layout(layout).hex(),
        "blocks": rows,
    }
    OsFiles().write_durably(root / "catalogue.json", json.dumps(catalogue).encode())


async def get(root: Path, target: Path) -> None:
    """Read the file back from whatever folders are left. Raises Unavailable or Corrupt when too many are gone."""
    catalogue = json.loads((root / "catalogue.json").read_bytes())
    devices = [DeviceId(parse_hex_id(text)) for text in catalogue["devices"]]
    layout = decode_layout(bytes.fromhex(catalogue["layout"]))
    async with store_on(root, devices, layout) as store:
        with target.open("wb") as file:
            for row in catalogue["blocks"]:
                block = block_of(row, layout.epoch)
                deadline = SystemClock().monotonic() + SECONDS
                for view in await store.read(block, owner=OWNER, offset=0, length=block.length, deadline=deadline):
                    _ = file.write(view)


def row_of(block: StoredBlock) -> dict[str, object]:
    """What the catalogue keeps of a block, as JSON."""
    return {
        "block": block.block.hex(),
        "profile": block.profile,
        "length": block.length,
        "crc32c": block.crc32c,
        "handoffs": [[handoff.index, hex_id(handoff.device)] for handoff in block.handoffs],
        "missing": block.missing,
    }


def block_of(row: dict[str, Any], epoch: LayoutEpoch) -> StoredBlock:
    """The reverse of `row_of`."""
    return StoredBlock(
        block=BlockId(bytes.fromhex(row["block"])),
        profile=row["profile"],
        length=row["length"],
        crc32c=row["crc32c"],
        layout_epoch=epoch,
        handoffs=tuple(Handoff(index=at, device=DeviceId(parse_hex_id(on))) for at, on in row["handoffs"]),
        missing=tuple(row["missing"]),
    )


def main(arguments: list[str]) -> int:
    """Do what the arguments say. Returns the exit code."""
    match arguments:
        case ["put", source, root]:
            work = put(Path(source), Path(root))
        case ["get", root, target]:
            work = get(Path(root), Path(target))
        case _:
            sys.stderr.write(__doc__ or "")
            return 2
    try:
        asyncio.run(work)
    except DwError as error:
        sys.stderr.write(report(error))
        return exit_code(error)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
