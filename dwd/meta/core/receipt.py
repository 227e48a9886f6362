"""The result of a successful command. It is one flat type, so that stored results stay small and uniform."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, Stamp


@frozen
class Receipt:
    """Confirms that a command took effect at `index` and `stamp`. Each command defines the other fields."""

    index: LogIndex
    stamp: Stamp
    existed: bool = False
    size: int = 0
    count: int = 0
    more: bool = False


@frozen
class BatchReceipt(Receipt):
    """The result of a batch of commands. Only `outcomes`, packed by `dwd.base.byte_lists`, is meaningful."""

    index: LogIndex = LogIndex(0)
    stamp: Stamp = Stamp(0)
    outcomes: bytes
