"""The requests with which regions reserve a key for a conditional write."""

from dwd.base.crdt.register import Register
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.shard.commands import Precondition
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import Reservation
from dwd.regions.membership.ports import Ask
from dwd.regions.replication.messages import Offered


@frozen
class KeyReport:
    """What a region has of a key."""

    state: KeyStateAnswer
    offered: tuple[Offered, ...] = ()
    """The deletions and small versions that the caller lacks, with their bytes. It must fetch the others."""


@frozen
class ReservationAnswer:
    """The deciding region's answer. The caller may use `granted` only once it has every change in `report`."""

    report: KeyReport
    granted: Reservation | None = None
    rival: Register | None = None
    """Another region's reservation, under which that region may have written or may still write."""


@frozen
class AskToReserve(Ask[ReservationAnswer]):
    """Asks the deciding region for a reservation. `state` is the caller's own answer to `query`."""

    query: GetKeyState
    state: KeyStateAnswer
    condition: Precondition
    holds: bool
    """Whether the condition holds in the caller's region."""
    settled: Stamp
    """A reservation that was revoked or found unusable. The caller has every write that was made under it."""


@frozen
class AskHolder(Ask[KeyReport]):
    """Asks the holder of a reservation for its versions of the key. `state` is the caller's own answer to `query`."""

    query: GetKeyState
    state: KeyStateAnswer
    ending: Register | None
    """A reservation under which the holder must first write, or which it must give up."""
