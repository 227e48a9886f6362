"""What operators have announced about a node: it is in maintenance, failed over, or relieved of leading.

Each announcement is a row among the settings of the control group, so every node reads it from memory:

    absence.KIND.NODE   {"seconds": 1800, "closed": false, "job": 0, "by": "ann", "reason": "", "asked_ms": ...}

Invariant: its time runs from the stamp that the log gave the row. The clock of the node that was asked plays no part.
"""

from __future__ import annotations

import json
from dataclasses import asdict
from enum import StrEnum

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id, parse_hex_id, stamp_ms
from dwd.base.remarks import kept_remark
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import SettingRow

PREFIX = "absence."
VERSION = 15
"""From this version of the control group on, every node heeds absences and survival goals."""
FAILOVER_JOBS = "failover."
"""How the kinds of the jobs begin that fail over inside a region."""
REASON_CHARACTERS_MAX = 100


class AbsenceKind(StrEnum):
    MAINTENANCE = "maintenance"
    """What it holds is not rebuilt while it is down."""
    FAILOVER = "failover"
    """It leads nothing and serves no clients."""
    RELIEF = "relief"
    """The balancer gives it nothing to lead."""


@frozen
class Notice:
    """What is announced. `seconds` None means until further notice. `closed`: a failover refuses clients by now.

    `asked_ms` only tells two equal notices apart, so that removing the first cannot remove the second.
    """

    seconds: int | None = None
    closed: bool = False
    job: int = 0
    by: str = ""
    reason: str = ""
    asked_ms: int = 0


@frozen
class Absence:
    """A notice as the control group keeps it. `stored` is the text of its row."""

    kind: AbsenceKind
    node: NodeId
    notice: Notice
    since_ms: int
    stored: str

    @property
    def until_ms(self) -> int | None:
        return None if self.notice.seconds is None else self.since_ms + 1000 * self.notice.seconds

    def holds(self, now_ms: int) -> bool:
        return self.until_ms is None or now_ms < self.until_ms

    def withdrawal(self) -> SetSetting:
        """Returns the command that removes this notice. It is refused where another has taken its place."""
        return SetSetting(name=key_of(self.kind, self.node), value="", expected=self.stored)


def announcement(kind: AbsenceKind, node: NodeId, notice: Notice) -> SetSetting:
    """Returns the command that puts the notice in the place of any other of its kind."""
    return SetSetting(name=key_of(kind, node), value=json.dumps(asdict(notice), ensure_ascii=False))


def absences(topology: Topology, kind: AbsenceKind) -> dict[NodeId, Absence]:
    """Returns all of a kind, also those that have run out. A row that cannot be read counts as none."""
    prefix = f"{PREFIX}{kind}."
    found = (
        _read(kind, row, row.name.removeprefix(prefix)) for row in topology.settings if row.name.startswith(prefix)
    )
    return {one.node: one for one in found if one is not None}


def not_leading(topology: Topology, now_ms: int) -> frozenset[NodeId]:
    """Returns the nodes that are to be given no leadership now."""
    kinds = (AbsenceKind.FAILOVER, AbsenceKind.RELIEF)
    return frozenset(one.node for kind in kinds for one in absences(topology, kind).values() if one.holds(now_ms))


def check_reason(reason: str) -> str:
    """Returns the reason as it is kept. Raises InvalidArgument."""
    return kept_remark(reason, "node.bad_reason", most=REASON_CHARACTERS_MAX)


def key_of(kind: AbsenceKind, node: NodeId) -> str:
    return f"{PREFIX}{kind}.{hex_id(node)}"


def _read(kind: AbsenceKind, row: SettingRow, node: str) -> Absence | None:
    try:
        told = json.loads(row.value)
        notice = Notice(**{name: told.get(name, default) for name, default in asdict(Notice()).items()})
        return Absence(
            kind=kind, node=NodeId(parse_hex_id(node)), notice=notice, since_ms=stamp_ms(row.changed), stored=row.value
        )
    except (ValueError, AttributeError, InvalidArgument):
        return None
