"""Extracts the objects of a backup to plain files, without a cluster. The daemon must not use this blocking code.

An object is written to `<bucket>/<key>`. If that path is unsafe or already taken, the object is written to
`_keys/<digest>` instead, where the digest is the SHA-256 of `<bucket>/<key>`. The original path is then stored in
`_keys/<digest>.key`. What cannot be extracted is listed in `_missing.jsonl`.

Invariant: the output directory starts empty, and no symbolic link is created in it. A path without ".." therefore
cannot lead out of it.
"""

import hashlib
import json
import tempfile
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import AlreadyExists, Corrupt, PermissionDenied
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.base.versions import is_hidden_version
from dwd.features.backup.core.saved import SavedVersion, Scope, VersionName
from dwd.features.backup.repository.reader import Reader, read_named_key_states
from dwd.features.backup.repository.salvage.entries import MissingEntry
from dwd.features.backup.repository.view import View
from dwd.meta.core.control.rows import Standing
from dwd.net.keys.data_keys import Scheme, decode_key_envelope, stream_cipher
from dwd.objects.core.packing import SEALED, PackedBlock
from dwd.runtime.files import Buffer
from dwd.runtime.private_files import PRIVATE_DIRECTORY
from dwd.runtime.system_errors import translate_os_error

ODD_KEYS = "_keys"
MISSING_FILE = "_missing.jsonl"
DEPTH_MAX = 100


async def current_objects(view: View, scope: Scope, *, with_data: bool = True) -> AsyncIterator[SavedVersion]:
    """Yields the current objects: the newest version of each key, unless that version is a delete marker."""
    newest = None
    async for version in view.versions(scope) if with_data else view.list_versions(scope):
        if newest is not None and (newest.name.bucket, newest.name.key) != (version.name.bucket, version.name.key):
            if not newest.content.marker:
                yield newest
            newest = None
        later = newest is None or version.content.modified >= newest.content.modified
        if later and not is_hidden_version(version.name.version):
            newest = version
    if newest is not None and not newest.content.marker:
        yield newest


async def read_plaintext(view: View, version: SavedVersion) -> AsyncIterator[Buffer]:
    """Yields a version's decrypted and decompressed data.

    Raises Corrupt, or PermissionDenied if the data is encrypted with a customer-provided key (SSE-C).
    """
    if version.damage:
        raise version.damage.with_traceback(None)
    if version.lacks_data:
        raise Corrupt("backup.incomplete", "its data was unreadable at backup time", hint="try another backup")
    sealing = decode_key_envelope(version.content.sealing)
    if sealing.scheme is Scheme.CUSTOMER:
        raise PermissionDenied(
            "backup.customer_key", "it is encrypted with a customer-provided key (SSE-C)", hint="restore it instead"
        )

    def unpack(data: bytes, packing: int, plain: int, within: int = 0, salt: bytes = b"") -> Buffer:
        if not packing:
            return data
        cipher = stream_cipher(sealing.box, salt) if packing & SEALED else None
        packed = PackedBlock(packing=packing, length=len(data), plain_length=plain, position=within, cipher=cipher)
        return packed.unpack(data, 0, plain, None)

    if version.inline is not None:
        yield unpack(version.inline, sealing.inline_packing, version.content.size)
    for block in version.blocks:
        data = await view.read_block_of(version, block)
        yield unpack(data, block.packing, block.plain or block.length, block.within, block.salt)


async def read_disabled_keys(reader: Reader, view: View) -> set[str]:
    """Returns the names of the encryption keys whose most recently saved state is not ENABLED.

    Raises whatever `read_named_key_states` raises.
    """
    states = await read_named_key_states(reader, view.manifest)
    return {name for name, state in states.items() if state is not Standing.ENABLED}


def named_key_of(version: SavedVersion) -> str:
    """Returns the name of a version's named encryption key, or "" if it has none. Raises Corrupt or VersionRefused."""
    return decode_key_envelope(version.content.sealing).name


def create_empty_directory(directory: Path) -> None:
    """Creates the directory if it is missing. Raises AlreadyExists if it is not empty, or StorageFailed."""
    try:
        directory.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        if any(entry.name not in SYSTEM_ENTRIES for entry in directory.iterdir()):
            raise AlreadyExists("backup.not_empty", f"{directory} is not empty", hint="choose a new directory")
    except OSError as error:
        raise translate_os_error(error, f"creating {directory}") from error


async def extract(view: View, version: SavedVersion, directory: Path) -> Path:
    """Writes one object, whole or not at all, and returns its file. Raises as `read_plaintext`, and StorageFailed."""
    try:
        with tempfile.TemporaryDirectory(prefix="_", dir=directory) as drafts:
            draft = Path(drafts) / "object"
            with draft.open("wb") as stream:
                async for chunk in read_plaintext(view, version):
                    stream.write(chunk)
                if stream.tell() != version.content.size:
                    raise Corrupt("backup.wrong_size", "the total size of its blocks does not match the object size")
            return _move_into_place(draft, directory, version.name)
    except OSError as error:
        raise translate_os_error(error, f"writing to {directory}") from error


def record_missing(directory: Path, entry: MissingEntry) -> None:
    """Adds a line to the list of what was not extracted. Raises StorageFailed."""
    try:
        with (directory / MISSING_FILE).open("a", encoding="ascii") as stream:
            stream.write(json.dumps(entry._asdict()) + "\n")
    except OSError as error:
        raise translate_os_error(error, f"writing to {directory}") from error


def _move_into_place(draft: Path, directory: Path, name: VersionName) -> Path:
    whole = f"{name.bucket}/{name.key}"
    steps = whole.split("/")
    if whole.isprintable() and len(steps) <= DEPTH_MAX and not whole.startswith("_") and not {"", ".", ".."} & {*steps}:
        with suppress(OSError):
            file = directory / whole
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch(exist_ok=False)
            return draft.replace(file)
    file = directory / ODD_KEYS / hashlib.sha256(whole.encode()).hexdigest()
    file.parent.mkdir(exist_ok=True)
    file.with_suffix(".key").write_bytes(whole.encode())
    return draft.replace(file)
