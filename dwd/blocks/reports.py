"""Buffers reports of damaged fragments for repair, in bounded memory with one entry per block.

Losing a report loses no data, because a scan of the metadata finds the same damage. Reports only speed up repair.
"""

from collections.abc import Callable, Iterable

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId
from dwd.runtime import changes
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

REPORTS_MAX = 10_000

_DROPPED = metrics.counter(
    "dwd.blocks.reports.dropped",
    "Bad fragment reports dropped because there were too many",
    "{block}",
    needed_by=Audience.DEVELOPERS,
)
_BAD = metrics.counter(
    "dwd.blocks.bad_fragments",
    "Fragments found missing or corrupt during reads",
    "{fragment}",
    labels=("cause",),
    needed_by=Audience.ON_CALL,
)


@frozen
class Report:
    """A report that some of a block's fragments are missing or corrupt on the devices that should hold them."""

    block: StoredBlock
    owner: Owner
    indexes: frozenset[int]
    cause: str


class Reports:
    def __init__(self, on_report: Callable[[], None] | None = None) -> None:
        self._reports: dict[BlockId, Report] = {}
        self.on_report = on_report

    def add(self, block: StoredBlock, owner: Owner, index: int, cause: str) -> None:
        _BAD.add(1, cause=cause)
        existing = self._reports.get(block.block)
        if existing is None and len(self._reports) >= REPORTS_MAX:
            _DROPPED.add(1)
            return
        indexes = (existing.indexes if existing else frozenset()) | {index}
        self._reports[block.block] = Report(block=block, owner=owner, indexes=indexes, cause=cause)
        changes.notify()
        if self.on_report is not None:
            self.on_report()

    def take(self, limit: int) -> list[Report]:
        """Removes and returns up to `limit` reports, oldest first."""
        return [self._reports.pop(block) for block in list(self._reports)[:limit]]

    def put_back(self, reports: Iterable[Report]) -> None:
        """Requeues reports that could not be delivered, unless the block has a newer report."""
        for report in reports:
            if report.block.block not in self._reports and len(self._reports) < REPORTS_MAX:
                self._reports[report.block.block] = report

    def __len__(self) -> int:
        return len(self._reports)
