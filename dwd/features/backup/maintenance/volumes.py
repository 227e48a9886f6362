"""Exports and imports a repository as volumes, such as removable disks, to carry it across an air gap.

Each volume can be verified on its own. It holds these files:

    volume-0001/LABEL.txt         a description for people
                INVENTORY.json    the volume's files, with sizes and SHA-256
                INVENTORY.sig     Ed25519 signature of ("INVENTORY.json", 0x00, "DWDB", format u16, the inventory)
                config/, packs/   and so on, as in the repository; every volume has the newest configuration

Invariant: an import writes the repository's configuration last. The destination therefore cannot be opened until all
volumes are imported.
"""

import hashlib
import secrets
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

from dwd.base.errors import AlreadyExists, Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import KIB, format_bytes
from dwd.features.backup.maintenance.repo_scan import RepoScan
from dwd.features.backup.repository.core.authentication import authenticate_file
from dwd.features.backup.repository.core.damage import MISSING, make_damaged_error
from dwd.features.backup.repository.core.keys import HEAD, SIGNATURE_BYTES, verify_signed_file
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.as_of import AsOfTarget
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.targets.port import Target

INVENTORY, SIGNATURE, LABEL = "INVENTORY.json", "INVENTORY.sig", "LABEL.txt"
FILES_MAX = 200_000
FILE_OVERHEAD_BYTES = 5 * KIB
"""The space reserved for each file beyond its size. It covers the last disk block and the line in the inventory."""
VOLUME_OVERHEAD_BYTES = 128 * KIB


@frozen
class Item:
    path: str
    size: int
    sha256: str


@frozen
class Inventory:
    """Lists the files in one volume of an export. `volume` is its number, and `volumes` is the total count."""

    export: str
    fingerprint: str
    made: str
    backups: int
    volumes: int
    volume: int = 0
    files: tuple[Item, ...] = ()

    @property
    def label(self) -> str:
        size = format_bytes(sum(item.size for item in self.files))
        return f"export {self.export}, volume {self.volume} of {self.volumes}: {len(self.files)} files ({size})"


async def export_volumes(repository: Repository, to: Path, volume_bytes: int, *, made: str) -> AsyncIterator[Inventory]:
    """Exports the repository, and yields each volume's inventory once the volume is written and read back.

    Raises AlreadyExists, InvalidArgument or Corrupt.
    """
    await require_empty(DirectoryTarget(to))
    scan = RepoScan(repository)
    chain = await scan.scan_all({})
    # An earlier state cannot be pruned, so its copy keeps the holes in the chain.
    holes = {error.fields.get("file") for error in chain.damage if error.code == MISSING}
    for path, finding in scan.findings.items():
        if path not in holes or not isinstance(repository.target, AsOfTarget):
            hint = "repair the backup, or remove it with `dwctl backup prune --forget`"
            raise Corrupt("backup.export_damaged", finding, hint=hint, file=path)
    config = (await repository.reload()).path
    inventory = Inventory(
        export=secrets.token_hex(8),
        fingerprint=repository.fingerprint,
        made=made,
        backups=len(chain.manifests),
        volumes=sum([1 async for _ in _split_into_volumes(scan, volume_bytes)]),
    )
    async for paths in _split_into_volumes(scan, volume_bytes):
        volume, items = DirectoryTarget(to / f"volume-{inventory.volume + 1:04}"), []
        for path in (config, *paths):
            stored = await repository.target.get(path)
            authenticate_file(repository.key, path, stored)
            await _copy(volume, path, stored)
            items.append(Item(path=path, size=len(stored), sha256=hashlib.sha256(stored).hexdigest()))
        inventory = replace(inventory, volume=inventory.volume + 1, files=tuple(items))
        await _copy(volume, INVENTORY, listed := to_json(inventory))
        await _copy(volume, SIGNATURE, repository.key.sign(INVENTORY, HEAD + listed)[-SIGNATURE_BYTES:])
        label = (
            f"dwd {inventory.label}\nrepository {inventory.fingerprint}, {inventory.backups} backups, created "
            f"{made}\nread it with: dwctl backup import VOLUME --identity FILE --to LOCATION\n"
        )
        await _copy(volume, LABEL, label.encode())
        yield inventory


async def import_volume(volume: Repository, to: Target | None) -> tuple[Inventory, list[int]]:
    """Verifies a volume, and copies it to the destination `to` if one is given.

    The call is idempotent, and volumes may come in any order. Returns the volume's inventory, and the numbers of the
    volumes that the destination still lacks. Raises Corrupt or AlreadyExists.
    """
    listed = await volume.target.get(INVENTORY)
    verify_signed_file(volume.key.public, INVENTORY, HEAD + listed + await volume.target.get(SIGNATURE))
    inventory = from_json(Inventory, listed)
    receipts = f"imports/{inventory.export}/"
    if to is not None and not await to.exists(f"{receipts}begun"):
        await require_empty(to)
        await to.put(f"{receipts}begun", [inventory.made.encode()])
    config, *items = inventory.files
    configuration = await _read_verified(volume, config)
    for item in items:
        stored = await _read_verified(volume, item)
        if to is not None:
            await _copy(to, item.path, stored)
    if to is None:
        return inventory, []
    await to.put(f"{receipts}{inventory.volume}", [inventory.label.encode()])
    arrived = {file.path async for file in to.files(receipts)}
    lacking = [number for number in range(1, inventory.volumes + 1) if f"{receipts}{number}" not in arrived]
    if not lacking:
        await _copy(to, config.path, configuration)
    return inventory, lacking


async def require_empty(target: Target) -> None:
    """Raises AlreadyExists if a destination has files."""
    async for file in target.files():
        if not file.path.startswith("partial/"):
            raise AlreadyExists("backup.not_empty", "the destination is not empty", hint="choose an empty destination")


async def _split_into_volumes(scan: RepoScan, volume_bytes: int) -> AsyncIterator[list[str]]:
    paths: list[str] = []
    used = VOLUME_OVERHEAD_BYTES
    async for file in scan.iter_needed_files():
        size = file.size + FILE_OVERHEAD_BYTES
        if VOLUME_OVERHEAD_BYTES + size > volume_bytes:
            message = f"{file.path} requires a volume size of at least {format_bytes(VOLUME_OVERHEAD_BYTES + size)}"
            raise InvalidArgument("backup.volume_size", message, hint="raise --volume-size")
        if file.path.startswith("config/"):
            continue
        if used + size > volume_bytes or len(paths) == FILES_MAX:
            yield paths
            paths, used = [], VOLUME_OVERHEAD_BYTES
        paths.append(file.path)
        used += size
    yield paths


async def _read_verified(volume: Repository, item: Item) -> bytes:
    stored = await volume.target.get(item.path)
    if hashlib.sha256(stored).hexdigest() != item.sha256:
        raise make_damaged_error(item.path, "does not match the inventory")
    return stored


async def _copy(to: Target, path: str, stored: bytes) -> None:
    await to.put(path, [stored])
    if await to.get(path) != stored:
        raise make_damaged_error(path, "differs from the source when read back from the destination")
