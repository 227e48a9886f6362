"""Splits the node's key (sealing.key) among its devices, so that two disks rebuild it and one reveals nothing.

    DEVICE/key-shares    a `KeyShares` as JSON (0600)

Each pair of devices has two shares of its own: a pad, and the key XOR that pad. Shamir's scheme would need only one
share on each device, but any two disks that were ever discarded would then reveal the key. Here a device erases its
share for a partner that is gone, which makes the partner's share worthless. Two devices on one disk form no pair.

The pads are derived from the key, so each device's file can be written on its own, and again after a crash.
"""

import hmac
import os
from collections.abc import Collection, Iterator
from dataclasses import field
from pathlib import Path

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.base.json_form import from_json, to_json
from dwd.net.keys.node_encryption import KEY_BYTES, NodeKeyPair, key_pair_of
from dwd.node.metadata_copy.manifest import compute_key_fingerprint
from dwd.runtime.files import Files
from dwd.runtime.private_files import write_private
from dwd.runtime.system_errors import translate_os_error

FORMAT = 1
FILE = "key-shares"


@frozen
class Holding:
    """What a device has of the key: a share for each of its `partners`, and perhaps the whole key."""

    partners: frozenset[DeviceId] = frozenset()
    is_whole: bool = False


@frozen
class Share:
    partner: DeviceId
    value: bytes = field(repr=False)


@frozen
class KeyShares:
    """The content of one device's file. `whole_key` is empty unless the device has the whole key."""

    device: DeviceId
    shares: tuple[Share, ...]
    whole_key: bytes = field(repr=False)
    format: int = FORMAT

    @property
    def holding(self) -> Holding:
        return Holding(partners=frozenset(share.partner for share in self.shares), is_whole=bool(self.whole_key))


def split_key(key: NodeKeyPair, device: DeviceId, holding: Holding) -> KeyShares:
    """Returns the file content that gives the device this holding."""

    def make_share(partner: DeviceId) -> Share:
        low, high = sorted((device, partner))
        pad = hmac.digest(key.private, b"dwd key share\0" + low.to_bytes(8) + high.to_bytes(8), "sha256")
        return Share(partner=partner, value=pad if device == low else _xor(pad, key.private))

    shares = tuple(map(make_share, sorted(holding.partners)))
    return KeyShares(device=device, shares=shares, whole_key=key.private if holding.is_whole else b"")


def rebuild_key(stored: Collection[KeyShares], fingerprint: str) -> NodeKeyPair | None:
    """Returns the key with this fingerprint, or None if the shares do not give it. Damaged shares are skipped."""
    keys = (key_pair_of(private) for private in _list_possible_keys(stored) if len(private) == KEY_BYTES)
    return next((key for key in keys if compute_key_fingerprint(key) == fingerprint), None)


def read_shares(files: Files, device: Path) -> KeyShares | None:
    """Returns None if the device's file is absent or unreadable as JSON. Raises StorageFailed."""
    try:
        return from_json(KeyShares, files.read(device / FILE)) if files.exists(device / FILE) else None
    except Corrupt:
        return None


def write_shares(files: Files, device: Path, shares: KeyShares) -> None:
    """Replaces the device's file durably, and then overwrites the former content. Raises StorageFailed or NoSpace."""
    path = device / FILE
    if not files.exists(path):
        write_private(path, to_json(shares))
        return
    try:
        with path.open("r+b") as former:  # `Files` refuses to sync a file that has been replaced
            write_private(path, to_json(shares))
            former.write(bytes(os.fstat(former.fileno()).st_size))
            former.flush()
            os.fsync(former.fileno())
    except OSError as error:
        raise translate_os_error(error, f"overwriting {path}") from error


def _list_possible_keys(stored: Collection[KeyShares]) -> Iterator[bytes]:
    yield from (content.whole_key for content in stored)
    values = {(content.device, share.partner): share.value for content in stored for share in content.shares}
    for (device, partner), value in values.items():
        if (other := values.get((partner, device))) is not None:
            yield _xor(value, other)


def _xor(left: bytes, right: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(left, right, strict=False))
