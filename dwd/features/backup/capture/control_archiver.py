"""Writes the control state, such as buckets and users, to a policy's archive: whole, or as changes to a snapshot.

Invariant: changes refer only to a snapshot that no prune has planned to delete. The caller ensures that with
`start_over` after each prune. `announce` protects the snapshot during an upload, which may arrive late.
"""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.errors import DwError
from dwd.base.ids import Stamp
from dwd.base.json_form import to_json
from dwd.base.units import KIB, MIB
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.control_changes import find_changes
from dwd.features.backup.core.control_json import encode_control, subtract_fingerprints, wrap_fingerprint
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.repository.chain import Announce
from dwd.features.backup.repository.core.segments import ControlEntry
from dwd.features.backup.repository.writer import Writer
from dwd.runtime.turns import run_in_steps

WHOLE_BYTES_MAX = 256 * KIB
"""A state up to this size is always written whole, so that each of its files can be restored without another."""
CHECK_SECONDS = 600.0
"""How long changes are written to a base before it is read again. Damage to it makes all of them useless."""
CHANGED_ITEMS_MAX = 500
CHANGES_BYTES_MAX = MIB


@dataclass(slots=True)
class _Base:
    entry: ControlEntry
    control: SavedControl
    digest: bytes
    fingerprint: int
    bytes_left: int
    """Each file repeats all changes since the base. Once they add up to its size, a new snapshot costs less."""
    check_at: float


class ControlArchiver:
    """Serves one archive, for as long as this node leads the control group."""

    def __init__(self, dr: DrContext, policy: str, archive: int, scope: Scope) -> None:
        self._dr, self._policy, self._archive, self._scope = dr, policy, archive, scope
        self._base: _Base | None = None

    def start_over(self) -> None:
        self._base = None

    async def write(self, writer: Writer, stamp: Stamp, control: SavedControl, announce: Announce) -> bytes:
        """Archives the state as of `stamp`, and returns the digest by which `ControlDrift` recognizes it."""
        if (base := self._base) and await self._write_changes(writer, stamp, control, base, announce):
            return wrap_fingerprint(base.fingerprint + await run_in_steps(subtract_fingerprints(control, base.control)))
        self._base, dr = None, self._dr
        encoded, digest = await run_in_steps(encode_control(control, dr.fingerprints))
        fingerprint = dr.fingerprints.get(digest)
        entry = await writer.archive_control_state(self._policy, self._archive, stamp, encoded)
        is_large = len(encoded) > WHOLE_BYTES_MAX and not self._scope.bucket
        if is_large and fingerprint:
            self._base = _Base(entry, control, digest, fingerprint, len(encoded), dr.deadline(CHECK_SECONDS))
        return digest

    async def _write_changes(
        self, writer: Writer, stamp: Stamp, control: SavedControl, base: _Base, announce: Announce
    ) -> bool:
        changes, items = await run_in_steps(find_changes(base.control, base.digest, control))
        if items > CHANGED_ITEMS_MAX or len(encoded := to_json(changes)) > min(base.bytes_left, CHANGES_BYTES_MAX):
            return False
        if self._dr.clock.monotonic() >= base.check_at:
            try:
                await writer.repository.check(base.entry.path)
            except DwError:  # if that is an outage, the new snapshot fails too
                return False
            base.check_at = self._dr.deadline(CHECK_SECONDS)
        base.bytes_left -= len(encoded)
        return await writer.archive_control_changes(base.entry, stamp, encoded, announce)
