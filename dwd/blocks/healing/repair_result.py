"""The result of one attempt to repair a block."""

from dataclasses import dataclass, field
from enum import Enum

from dwd.base.errors import DwError
from dwd.base.ids import DeviceId


class Outcome(Enum):
    WHOLE = "whole"
    """Every fragment is where it belongs."""
    BETTER = "better"
    """The block was partly repaired. A fragment is still unreachable, or on a substitute for its assigned device."""
    WAITING = "waiting"
    """Nothing can be done until devices come back, or the assignment of blocks to devices changes."""
    WITHHELD = "withheld"
    """The lacking fragments add no protection, and their devices have reported that clients need the space."""
    GONE = "gone"
    """The block was deleted or changed meanwhile."""
    LATER = "later"
    """The block is requeued, usually because its repair could not start in time."""
    FAILED = "failed"
    """The repair failed. `RepairResult.error` has the reason."""


@dataclass(slots=True, kw_only=True)
class RepairResult:
    """What was done for one block. `read` and `written` are fragments as (index, device)."""

    outcome: Outcome = Outcome.WAITING
    decoded: bool = False
    """True if the whole block was read and decoded, and False if fragments were only copied."""
    read: set[tuple[int, DeviceId]] = field(default_factory=set)
    written: set[tuple[int, DeviceId]] = field(default_factory=set)
    read_bytes: int = 0
    written_bytes: int = 0
    error: DwError | None = None

    def fail(self, error: DwError) -> None:
        self.outcome, self.error = Outcome.FAILED, error
