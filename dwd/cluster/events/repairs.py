"""Reports a series of block repairs (a run) as two events, one at its start and one at its end.

A run ends when the repair queue is empty and no block was repaired for QUIET_SECONDS. A run of fewer than BULK_BLOCKS
blocks produces no events. It appears only in the repair log (`dwctl heal list`), which lists every block.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from dwd.base import subjects
from dwd.base.ids import GroupId, NodeId
from dwd.base.units import format_duration
from dwd.blocks.healing.core.needs import Cause as Need
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.queries import Topology

BULK_BLOCKS = 16
QUIET_SECONDS = 10.0
GROUPS_MAX = 1_000
RECENT_MS = 3_600_000
_RETURN = Cause(kinds=("node.up", "device.recovered", "device.added"), within_ms=RECENT_MS)
_NEEDS = {
    Need.MISSING: ("rebuild missing fragments", (_RETURN,)),
    Need.DEAD: ("rebuild data from failed devices", (Cause(kinds=("device.lost", "device.failed", "node.down")),)),
    Need.LOAN: ("move fragments back to their assigned devices", (_RETURN,)),
    Need.WEAKER: ("restore full redundancy of blocks stored on too few devices", (_RETURN,)),
    Need.MOVE: ("move blocks to their new devices", (Cause(kinds=("layout.applied",)),)),
}
"""For each kind of repair, its description and its possible causes."""


@dataclass(slots=True, kw_only=True)
class _Run:
    began: float
    last: float
    """When a block was last repaired."""
    needs: Counter[Need] = field(default_factory=Counter)
    groups: set[GroupId] = field(default_factory=set)
    kind: str = ""
    """Empty until the start is reported, and then "repair" or "rebalance"."""


class Repairs:
    """The event `Source` for repairs. It consumes `untold`, the counts of unreported repairs.

    `waiting` returns the number of blocks that are still queued.
    """

    def __init__(
        self, *, node: NodeId, untold: Counter[tuple[Need, GroupId]], waiting: Callable[[], int], boot: int
    ) -> None:
        self._node, self._untold, self._waiting, self._boot = node, untold, waiting, boot
        self._run: _Run | None = None
        self._event_count = 0

    def look(self, now: float) -> None:
        """Adds the repairs since the last call to the current run."""
        for (need, group), blocks in (+self._untold).items():
            self._run = self._run or _Run(began=now, last=now)
            self._run.last = now
            self._run.needs[need] += blocks
            self._run.groups.add(group)
        self._untold.clear()

    def take(self, now: float, topology: Topology) -> RecordEvent | None:
        """Returns the event for the start or end of a run of repairs, or None if neither is due."""
        run, row = self._run, topology.node(self._node)
        if run is None or row is None:
            return None
        node, blocks = subjects.node(row.name), run.needs.total()
        if not run.kind and blocks >= BULK_BLOCKS:
            need = run.needs.most_common(1)[0][0]
            run.kind = "rebalance" if need is Need.MOVE else "repair"
            words, causes = _NEEDS[need]
            return self._build_event(run, "began", f"{row.name} started to {words}", node, causes)
        if now - run.last < QUIET_SECONDS or self._waiting():
            return None
        self._run = None
        if not run.kind:
            return None
        moved = run.needs[Need.MOVE]
        done = " and ".join(f"{verb} {n:,}" for verb, n in (("repaired", blocks - moved), ("moved", moved)) if n)
        unit = "block" if (moved or blocks) == 1 else "blocks"  # agrees with the last number
        text = f"{row.name} {done} {unit} in about {format_duration(max(1.0, run.last - run.began))}"
        return self._build_event(run, "ended", text, node, (Cause(about=node, kinds=(f"{run.kind}.began",)),))

    def _build_event(self, run: _Run, what: str, text: str, node: str, causes: tuple[Cause, ...]) -> RecordEvent:
        self._event_count += 1
        return RecordEvent(
            kind=f"{run.kind}.{what}",
            text=text,
            about=(node, *map(subjects.group, sorted(run.groups)[:GROUPS_MAX])),
            causes=causes,
            key=f"repair/{self._node}/{self._boot}/{self._event_count}",
        )
