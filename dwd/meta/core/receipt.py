"""What a command leaves for whoever proposed it. One flat type, so that remembered results stay small and uniform."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, Stamp


@frozen
class Receipt:
    """A command that took effect at `index` with `stamp`. What the other fields mean stands at each command."""

    index: LogIndex
    stamp: Stamp
    existed: bool = False
    size: int = 0
    count: int = 0
    more: bool = False


@frozen
class BatchReceipt(Receipt):
    """Answers a batch of commands. Only the encoded outcomes, packed by `dwd.base.byte_lists`, have a meaning."""

    index: LogIndex = LogIndex(0)
    stamp: Stamp = Stamp(0)
    outcomes: bytes
