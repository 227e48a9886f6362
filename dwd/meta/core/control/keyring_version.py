"""Checks that the secrets in a command are encrypted with the current version of the cluster's keyring."""

from dwd.base.errors import Busy
from dwd.meta.core.control.state import Control
from dwd.meta.core.tx import Reader
from dwd.net.keys.boxes import OVERHEAD_BYTES, box_version


def read_keyring_version(reader: Reader) -> int:
    """Returns the current version of the keyring, or 0 before the cluster is initialized."""
    row = reader.row("SELECT keyring_version FROM cluster")
    return 0 if row is None else int(row[0])


def require_current_key(control: Control, box: bytes) -> None:
    """Raises Busy meta.keyring_stale unless the ciphertext `box` uses the current keyring version."""
    if len(box) >= OVERHEAD_BYTES:
        require_keyring(control, box_version(box))


def require_keyring(control: Control, version: int) -> None:
    """Raises Busy meta.keyring_stale unless `version` is current, or is 0 for unspecified."""
    present = read_keyring_version(control.tx)
    if version and present and version != present:
        raise Busy("meta.keyring_stale", "the keys of the cluster were rotated a moment ago", hint="try again")
