"""The requests with which regions reserve a key for a conditional write."""

from __future__ import annotations

from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import SharedEntry
from dwd.regions.membership.ports import Ask


@frozen
class ReservationAnswer:
    """The deciding region's answer. It grants a reservation only if nothing is `missing` and there is no `rival`."""

    granted: Stamp = NO_DOT
    missing: tuple[SharedEntry, ...] = ()
    """The changes of the key that the deciding region has, and the caller lacks."""
    rival: Register | None = None
    """Another region's reservation, under which that region may have written or may still write."""


@frozen
class AskToReserve(Ask[ReservationAnswer]):
    """Asks the deciding region for a reservation. `state` is the caller's own answer to `query`."""

    query: GetKeyState
    state: KeyStateAnswer
    is_wanted: bool
    """False if the condition fails in the caller's region, which then only asks whether it is up to date."""
    settled: Stamp
    """A reservation that was revoked or found unusable. The caller has every write that was made under it."""


@frozen
class AskHolder(Ask[KeyStateAnswer]):
    """Asks the holder of a reservation for its versions of the key. It first gives up the reservation `revoke`."""

    query: GetKeyState
    revoke: Stamp = NO_DOT
